//! The lessor: all leases, their keys and, on the leader, their clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::ops::Bound;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;

use super::clock::LeaseClock;
use super::promotion::{LeaseDeadline, Promotion};
use super::renewals::{RenewalRecord, Renewals};
use crate::api::coraclepb::LeaseRecord;
use crate::api::etcdserverpb::LeaseCheckpoint;
use crate::error::Error;
use crate::limits::{MAX_LEASE_TTL, STEP_KEYS};
use crate::sync::Mutex;

/// Estimates the bytes of memory that deleting `key` holds until the deletion is flushed, including
/// its watch event.
pub fn key_weight(key: &[u8]) -> usize {
    520 + 2 * key.len()
}

/// All leases of the cluster. The lessor has its own lock, which every call holds only briefly.
///
/// Times are durations since an arbitrary start of the host's monotonic clock, TTLs are in seconds.
pub struct Lessor {
    state: Mutex<LessorState>,
}

impl Default for Lessor {
    fn default() -> Lessor {
        Lessor { state: Mutex::default() }.with_step_keys(STEP_KEYS)
    }
}

#[derive(Default)]
struct LessorState {
    leases: BTreeMap<i64, Lease>,
    /// The lease deadlines. Only the leader ("primary" in etcd) has a clock.
    clock: Option<LeaseClock>,
    /// Set on a new leader until it starts its clock.
    pending_promotion: Option<PendingPromotion>,
    /// Set while the new clock still lacks the deadlines of leases from earlier terms.
    promotion: Option<Promotion>,
    /// The clocks of earlier terms, which are freed incrementally.
    stopped_clocks: Vec<Box<dyn Iterator<Item = ()> + Send>>,
    /// Maximum number of leases or keys that one call visits.
    batch_size: usize,
    /// The number of clocks started so far. When it changes, tasks stop waiting for leases that an
    /// earlier clock reported as expired.
    clock_generation: u64,
    /// Leases that were granted on the leader since the last tick, and so have no deadline yet.
    without_deadline: VecDeque<i64>,
    /// The number of leases granted since startup.
    grant_count: u64,
    /// Leases whose checkpoint was returned for proposal, but is not applied yet.
    pending_checkpoints: BTreeSet<i64>,
    /// Leases whose checkpoint is cleared by an entry that is committed, but not applied yet.
    cleared_checkpoints: BTreeSet<i64>,
    /// Tasks that wait until an expired lease is revoked.
    revocation_waiters: BTreeMap<i64, Vec<Waker>>,
    /// Leases whose deadlines have changed since the host persisted them. Set by
    /// [`Lessor::resume`].
    unpersisted_deadlines: Option<BTreeSet<i64>>,
    /// The time of each lease's last renewal. Set by [`Lessor::start_tracking_renewals`].
    renewals: Option<Renewals>,
}

struct PendingPromotion {
    term: u64,
    elected_at: Duration,
}

#[derive(Default)]
struct Lease {
    ttl: i64,
    /// The sequence number of this lease's grant. All leases loaded at startup share one number.
    grant_sequence: u64,
    /// Seconds left at the last checkpoint; 0 means the full TTL.
    remaining_ttl: i64,
    /// The log index of the last checkpoint; 0 if it was applied before startup.
    checkpoint_index: u64,
    keys: BTreeSet<Bytes>,
}

/// The result of renewing a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The lease has its full TTL again, in seconds. With `clear_checkpoint` the caller must
    /// propose a checkpoint with a remaining time of 0; otherwise a new leader would use the old
    /// checkpoint.
    Renewed { ttl: i64, clear_checkpoint: bool },
    /// The lease has expired, but its revocation is not applied yet. It must not be renewed: the
    /// caller awaits [`Lessor::wait_revoked`] and responds with a TTL of 0.
    Expired,
    /// The lease does not exist; the response is a TTL of 0.
    NotFound,
    /// This member is not the leader, so it has no lease clock.
    NotPrimary,
}

/// A point-in-time view of a lease, for display by the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseView {
    pub id: i64,
    /// The granted TTL in seconds.
    pub granted_ttl: i64,
    /// The remaining time; `None` on a member without the lease clock.
    pub remaining: Option<Duration>,
    /// The attached keys, sorted.
    pub keys: Vec<Bytes>,
}

/// The sort key for listing leases: on the leader by deadline, then by grant order; on other
/// members by ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseSortKey {
    deadline: Duration,
    grant_sequence: u64,
    pub id: i64,
}

/// A lease's granted and remaining TTL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    /// The granted TTL in seconds.
    pub granted: i64,
    /// Whole seconds left, rounded down; 0 once the lease has expired. A member without the lease
    /// clock reports the time that the lease would get if the member became leader.
    pub remaining: i64,
}

/// Operations on the replicated state, which every member calls in the same order.
impl Lessor {
    /// Creates a lessor from the stored `records` and the `attachments` of keys to leases. It
    /// starts as non-primary.
    pub fn open(
        records: impl IntoIterator<Item = LeaseRecord>,
        attachments: impl IntoIterator<Item = (i64, Bytes)>,
    ) -> Lessor {
        let lessor = Lessor::default();
        lessor.restore(records, attachments);
        lessor
    }

    /// Derives the batch size from `keys`; see [`STEP_KEYS`]. A batch is only a quarter of `keys`,
    /// because renewals wait for the lessor's lock.
    pub fn with_step_keys(self, keys: usize) -> Lessor {
        self.state.lock().batch_size = (keys / 4).max(2);
        self
    }

    /// Replaces all leases after a raft snapshot is installed. The lessor is non-primary
    /// afterwards.
    pub fn restore(
        &self,
        records: impl IntoIterator<Item = LeaseRecord>,
        attachments: impl IntoIterator<Item = (i64, Bytes)>,
    ) {
        let waiting = self.state.lock().stop_clock();
        waiting.for_each(Waker::wake);
        // Build the new leases, and free the old ones, outside the lock.
        let mut restored = LessorState::default();
        for LeaseRecord { id, ttl, remaining_ttl } in records {
            restored.leases.insert(id, Lease { ttl, remaining_ttl, ..Lease::default() });
        }
        for (id, key) in attachments {
            restored.attach(id, key);
        }
        let mut state = self.state.lock();
        std::mem::swap(&mut state.leases, &mut restored.leases);
        // The snapshot may contain renewal marks that this member has not seen.
        state.renewals.iter_mut().for_each(|renewals| renewals.retain(|_| false));
        state.record_renewal_marks();
    }

    /// Creates lease `id` for `ttl` seconds. The caller has chosen the ID, and raised the TTL to
    /// the cluster's minimum, before proposing.
    pub fn grant(&self, id: i64, ttl: i64) -> Result<(), Error> {
        if id == 0 {
            return Err(Error::LeaseNotFound);
        }
        if ttl > MAX_LEASE_TTL {
            return Err(Error::LeaseTTLTooLarge);
        }
        let mut state = self.state.lock();
        if state.leases.contains_key(&id) {
            return Err(Error::LeaseExist);
        }
        state.grant_count += 1;
        let grant_sequence = state.grant_count;
        state.leases.insert(id, Lease { ttl, grant_sequence, ..Lease::default() });
        if state.clock.is_some() {
            state.without_deadline.push_back(id);
        }
        Ok(())
    }

    /// Creates a lease of a standby's primary, or changes its TTL.
    pub(crate) fn upsert(&self, LeaseRecord { id, ttl, remaining_ttl }: LeaseRecord) {
        let mut state = self.state.lock();
        let lease = state.leases.entry(id).or_default();
        (lease.ttl, lease.remaining_ttl) = (ttl, remaining_ttl);
    }

    /// Removes lease `id` and returns its keys, sorted. The caller must delete them in one
    /// revision.
    pub fn revoke(&self, id: i64) -> Result<BTreeSet<Bytes>, Error> {
        let mut state = self.state.lock();
        let lease = state.leases.remove(&id).ok_or(Error::LeaseNotFound)?;
        state.pending_checkpoints.remove(&id);
        state.cleared_checkpoints.remove(&id);
        state.unpersisted_deadlines.as_mut().map(|unpersisted| unpersisted.insert(id));
        state.renewals.iter_mut().for_each(|renewals| renewals.remove(id));
        if let Some(clock) = &mut state.clock {
            clock.remove(id);
        }
        let waiting = state.revocation_waiters.remove(&id);
        drop(state);
        waiting.into_iter().flatten().for_each(Waker::wake);
        Ok(lease.keys)
    }

    /// Attaches `key` to lease `id`, which the caller has checked. As in etcd, an unknown lease is
    /// ignored (lease 0 means "no lease").
    pub fn attach(&self, id: i64, key: Bytes) {
        self.state.lock().attach(id, key);
    }

    /// Detaches `key` from lease `id`, if it was attached.
    pub fn detach(&self, id: i64, key: &[u8]) {
        if let Some(lease) = self.state.lock().leases.get_mut(&id) {
            lease.keys.remove(key);
        }
    }

    /// Returns the first key of lease `id` at or after `from`. An unknown lease has no keys.
    pub fn first_key_from(&self, id: i64, from: &[u8]) -> Option<Bytes> {
        let state = self.state.lock();
        let bounds = (Bound::Included(from), Bound::Unbounded);
        state.leases.get(&id)?.keys.range::<[u8], _>(bounds).next().cloned()
    }

    /// Passes one batch of the keys of lease `id` to `visit`, in order, starting at `from`. Returns
    /// the first key of the next batch, if any.
    pub fn visit_keys(&self, id: i64, from: &[u8], visit: &mut dyn FnMut(&Bytes)) -> Option<Bytes> {
        let state = self.state.lock();
        let bounds = (Bound::Included(from), Bound::Unbounded);
        let mut keys = state.leases.get(&id)?.keys.range::<[u8], _>(bounds);
        keys.by_ref().take(state.batch_size).for_each(visit);
        keys.next().cloned()
    }

    /// Whether `predicate` returns true for every key of lease `id`. Holds the lock throughout.
    pub fn all_keys_match(&self, id: i64, predicate: &mut dyn FnMut(&[u8]) -> bool) -> bool {
        let state = self.state.lock();
        state.leases.get(&id).is_none_or(|lease| lease.keys.iter().all(|key| predicate(key)))
    }

    /// Whether the total [weight](key_weight) of the keys of lease `id` exceeds `most`.
    pub fn key_weight_exceeds(&self, id: i64, most: usize) -> bool {
        let mut weight = 0;
        !self.all_keys_match(id, &mut |key| {
            weight += key_weight(key);
            weight <= most
        })
    }

    /// Returns the smallest lease ID that is at least `least`.
    pub fn first_id_from(&self, least: i64) -> Option<i64> {
        self.state.lock().leases.range(least..).next().map(|(id, _)| *id)
    }

    /// The number of keys of lease `id`.
    pub fn key_count(&self, id: i64) -> usize {
        self.state.lock().leases.get(&id).map_or(0, |lease| lease.keys.len())
    }

    /// Whether lease `id` was granted and is not revoked.
    pub fn exists(&self, id: i64) -> bool {
        self.state.lock().leases.contains_key(&id)
    }

    /// Applies a checkpoint: lease `id` had `remaining_ttl` seconds left; 0 clears the checkpoint.
    /// An unknown lease has been revoked in the meantime, and is ignored.
    pub fn checkpoint(&self, id: i64, remaining_ttl: i64) {
        let mut state = self.state.lock();
        state.pending_checkpoints.remove(&id);
        state.cleared_checkpoints.remove(&id);
        if let Some(lease) = state.leases.get_mut(&id) {
            lease.remaining_ttl = remaining_ttl;
        }
    }

    /// Records `index` as the log index of the checkpoint that was just applied to lease `id`.
    pub fn set_checkpoint_index(&self, id: i64, index: u64) {
        let LessorState { leases, renewals, .. } = &mut *self.state.lock();
        let Some(lease) = leases.get_mut(&id) else { return };
        lease.checkpoint_index = index;
        if let Some(renewals) = renewals.as_mut().filter(|_| lease.has_renewal_mark()) {
            renewals.record_mark(id, index);
        }
    }

    /// The record of lease `id`, to be stored after a grant or a checkpoint.
    pub fn lease_record(&self, id: i64) -> Option<LeaseRecord> {
        self.state.lock().leases.get(&id).map(|lease| lease.to_record(id))
    }

    /// The records of all leases, ordered by ID.
    pub fn lease_records(&self) -> Vec<LeaseRecord> {
        self.state.lock().leases.iter().map(|(&id, lease)| lease.to_record(id)).collect()
    }

    pub fn count(&self) -> usize {
        self.state.lock().leases.len()
    }

    /// The number of leases granted since startup.
    pub fn grant_count(&self) -> u64 {
        self.state.lock().grant_count
    }

    /// Appends one batch of leases to `sort_keys`, starting at ID `from`. Returns the first ID of
    /// the next batch, if any.
    pub fn list(&self, from: i64, sort_keys: &mut Vec<LeaseSortKey>) -> Option<i64> {
        let state = self.state.lock();
        let sort_key = |(&id, lease): (&i64, &Lease)| match state.clock {
            Some(_) => {
                let deadline = state.deadline(id, lease).unwrap_or(Duration::MAX);
                LeaseSortKey { deadline, grant_sequence: lease.grant_sequence, id }
            }
            None => LeaseSortKey { deadline: Duration::ZERO, grant_sequence: 0, id },
        };
        let mut leases = state.leases.range(from..);
        sort_keys.extend(leases.by_ref().take(state.batch_size).map(sort_key));
        leases.next().map(|(id, _)| *id)
    }
}

/// Leader-only operations on the lease clock.
impl Lessor {
    /// Records that this member has become the leader of `term`, and stops the clock of an earlier
    /// term.
    pub fn record_elected(&self, term: u64, now: Duration) {
        self.demote();
        self.state.lock().pending_promotion = Some(PendingPromotion { term, elected_at: now });
    }

    /// Starts the clock of `term`, whose leader has applied the entries of all earlier terms.
    /// Returns false if it has already started, or the term has ended.
    ///
    /// Each lease's remaining time starts to run `extend` (one election timeout) after the
    /// election, because clients must first find the leader, or at `now` if that is later. With
    /// many leases, [`Lessor::advance`] sets most of the deadlines.
    pub fn promote(&self, term: u64, now: Duration, extend: Duration) -> bool {
        let mut state = self.state.lock();
        let Some(elected) = state.pending_promotion.take_if(|elected| elected.term == term) else {
            return false;
        };
        let at = elected.elected_at.max(now.saturating_sub(extend));
        state.clock = Some(LeaseClock::default());
        state.clock_generation += 1;
        state.promotion = Some(Promotion::new(at, extend, state.grant_count, state.leases.len()));
        state.continue_promotion();
        true
    }

    /// Stops the clock because this member is no longer the leader, and wakes all tasks in
    /// [`Lessor::wait_revoked`].
    pub fn demote(&self) {
        let mut state = self.state.lock();
        state.pending_promotion = None;
        let waiting = state.stop_clock();
        drop(state);
        waiting.for_each(Waker::wake);
    }

    /// Does one batch of deferred work: setting deadlines and freeing earlier clocks. Returns
    /// whether more work remains.
    pub fn advance(&self, now: Duration) -> bool {
        self.state.lock().advance(now)
    }

    /// Whether this member runs the lease clock.
    pub fn is_primary(&self) -> bool {
        self.state.lock().clock.is_some()
    }

    /// Sets the deadlines of the leases granted since the last tick, unless they exceed one batch.
    /// The other methods that take `now` also tick.
    pub fn tick(&self, now: Duration) {
        self.state.lock().tick(now);
    }

    /// Renews lease `id`, so that it expires a full TTL after `now`.
    pub fn renew(&self, id: i64, now: Duration) -> Renewal {
        let mut state = self.state.lock();
        state.tick(now);
        let LessorState {
            leases,
            clock,
            pending_checkpoints,
            cleared_checkpoints,
            unpersisted_deadlines,
            renewals,
            ..
        } = &mut *state;
        let Some(clock) = clock else { return Renewal::NotPrimary };
        let Some(lease) = leases.get(&id) else { return Renewal::NotFound };
        if clock.deadline(id).is_some_and(|deadline| deadline <= now) {
            return Renewal::Expired;
        }
        clock.set(id, now, now.saturating_add(ttl_duration(lease.ttl)));
        unpersisted_deadlines.as_mut().map(|unpersisted| unpersisted.insert(id));
        renewals.iter_mut().for_each(|renewals| renewals.renew(id));
        let has_checkpoint = lease.remaining_ttl > 0 || pending_checkpoints.contains(&id);
        Renewal::Renewed {
            ttl: lease.ttl,
            clear_checkpoint: has_checkpoint && !cleared_checkpoints.contains(&id),
        }
    }

    /// Keeps lease `id` from expiring while a renewal is in flight for up to `limit`: if the lease
    /// would expire in that time, it gets its full TTL. This is safe without a quorum, because the
    /// extension is not acknowledged to the lease holder.
    pub fn extend_for_renewal(&self, id: i64, now: Duration, limit: Duration) {
        let LessorState { leases, clock: Some(clock), .. } = &mut *self.state.lock() else {
            return;
        };
        let Some((lease, deadline)) = leases.get(&id).zip(clock.deadline(id)) else { return };
        let renewed = now.saturating_add(ttl_duration(lease.ttl));
        if now < deadline && deadline < renewed.min(now.saturating_add(limit)) {
            clock.set(id, now, renewed);
        }
    }

    /// Records that the entry which clears the checkpoint of lease `id` is committed, so that
    /// further renewals need not propose another one while it waits to be applied.
    pub fn record_checkpoint_cleared(&self, id: i64) {
        let mut state = self.state.lock();
        let is_stored = state.leases.get(&id).is_some_and(|lease| lease.remaining_ttl > 0);
        if state.clock.is_some() && (is_stored || state.pending_checkpoints.contains(&id)) {
            state.cleared_checkpoints.insert(id);
        }
    }

    /// How long the oldest expired lease has been waiting for its revocation; zero without a clock.
    pub fn expiry_lag(&self, now: Duration) -> Duration {
        let first = self.state.lock().clock.as_ref().and_then(LeaseClock::first_deadline);
        first.map_or(Duration::ZERO, |deadline| now.saturating_sub(deadline))
    }

    /// Waits until lease `id` is revoked, or until a leader change stops the clock that expired it.
    pub async fn wait_revoked(&self, id: i64) {
        let clock = self.state.lock().clock_generation;
        poll_fn(|context| self.poll_revoked(id, clock, context)).await;
    }

    /// Returns the granted and remaining TTL of lease `id`; `None` if it does not exist.
    pub fn time_to_live(&self, id: i64, now: Duration) -> Option<TimeToLive> {
        let mut state = self.state.lock();
        state.tick(now);
        let lease = state.leases.get(&id)?;
        let left = match state.deadline(id, lease) {
            Some(deadline) => deadline.saturating_sub(now),
            None => lease.remaining_time(),
        };
        Some(TimeToLive {
            granted: lease.ttl,
            remaining: i64::try_from(left.as_secs()).unwrap_or(i64::MAX),
        })
    }

    /// Returns all leases as of `now`, ordered by ID. Unlike the other methods that take `now`, it
    /// has no side effects.
    pub fn inspect(&self, now: Duration) -> Vec<LeaseView> {
        let state = self.state.lock();
        // A lease that was just granted has no deadline until the next tick.
        let left = |id: i64, lease: &Lease| {
            let deadline = state.clock.as_ref().map(|_| state.deadline(id, lease))?;
            Some(deadline.map_or(lease.remaining_time(), |deadline| deadline.saturating_sub(now)))
        };
        let view = |(&id, lease): (&i64, &Lease)| LeaseView {
            id,
            granted_ttl: lease.ttl,
            remaining: left(id, lease),
            keys: lease.keys.iter().cloned().collect(),
        };
        state.leases.iter().map(view).collect()
    }

    /// Up to `limit` expired leases whose revocation must be proposed, the earliest first. A lease
    /// that still exists some seconds later is returned again, because its proposal was lost.
    pub fn take_expired(&self, now: Duration, limit: usize) -> Vec<i64> {
        let mut state = self.state.lock();
        state.tick(now);
        state.clock.as_mut().map_or_else(Vec::new, |clock| clock.take_expired(now, limit))
    }

    /// Whether lease `id` exists, and has expired according to the current lease clock.
    pub fn has_expired(&self, id: i64, now: Duration) -> bool {
        let deadline = self.state.lock().clock.as_ref().and_then(|clock| clock.deadline(id));
        deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Returns up to `limit` checkpoints to propose: one every five minutes for each lease with
    /// more than five minutes left.
    pub fn due_checkpoints(&self, now: Duration, limit: usize) -> Vec<LeaseCheckpoint> {
        let mut state = self.state.lock();
        state.tick(now);
        let LessorState {
            leases, clock, pending_checkpoints, cleared_checkpoints, renewals, ..
        } = &mut *state;
        let due = clock.as_mut().map_or_else(Vec::new, |clock| clock.take_checkpoints(now, limit));
        due.iter().for_each(|(id, _)| _ = cleared_checkpoints.remove(id));
        due.into_iter()
            // Skip leases that still have their full TTL, which is possible because of the grace
            // period that `promote` adds.
            .filter(|(id, left)| leases.get(id).is_some_and(|lease| *left < lease.ttl))
            // A checkpoint would replace the renewal mark, which is more precise.
            .filter(|(id, _)| renewals.is_none() || !leases[id].has_renewal_mark())
            .inspect(|(id, _)| _ = pending_checkpoints.insert(*id))
            .map(|(id, remaining_ttl)| LeaseCheckpoint { id, remaining_ttl })
            .collect()
    }

    fn poll_revoked(&self, id: i64, clock: u64, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if state.clock.is_none()
            || state.clock_generation != clock
            || !state.leases.contains_key(&id)
        {
            return Poll::Ready(());
        }
        let wakers = state.revocation_waiters.entry(id).or_default();
        if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
            wakers.push(context.waker().clone());
        }
        Poll::Pending
    }
}

/// Persisted deadlines, for a single-member cluster whose host stores them. No other leader can
/// have renewed a lease while that member was down.
impl Lessor {
    /// Restores the deadlines that the host has persisted. Leases without a stored deadline keep
    /// their full remaining TTL.
    pub fn resume(&self, now: Duration, stored: BTreeMap<i64, Duration>) {
        let mut state = self.state.lock();
        while state.advance(now) {}
        let LessorState { leases, clock: Some(clock), unpersisted_deadlines, .. } = &mut *state
        else {
            return;
        };
        let is_stale = |id: &&i64| leases.contains_key(id) != stored.contains_key(id);
        *unpersisted_deadlines =
            Some(leases.keys().chain(stored.keys()).filter(is_stale).copied().collect());
        for (id, deadline) in stored.iter().filter(|(id, _)| leases.contains_key(id)) {
            clock.set(*id, now, *deadline);
        }
    }

    /// The deadlines that have changed since [`Lessor::resume`] or the last call; `None` for a
    /// revoked lease.
    pub fn take_unpersisted(&self, now: Duration) -> Vec<(i64, Option<Duration>)> {
        let mut state = self.state.lock();
        while state.advance(now) {}
        let LessorState { clock, unpersisted_deadlines: Some(unpersisted), .. } = &mut *state
        else {
            return Vec::new();
        };
        let deadline = |id| (id, clock.as_ref().and_then(|clock| clock.deadline(id)));
        std::mem::take(unpersisted).into_iter().map(deadline).collect()
    }

    /// The time at which [`Lessor::take_expired`] will next return a lease.
    pub fn next_expiry(&self) -> Option<Duration> {
        self.state.lock().clock.as_ref()?.next_expiry_report()
    }
}

/// Persisted renewal times, for a cluster whose hosts store them; see [`Renewals`].
impl Lessor {
    /// Starts tracking renewal times, beginning with the `stored` ones. The host must then call
    /// [`Lessor::take_renewals`] and persist the result before it persists the member's files or
    /// sends its messages.
    pub fn start_tracking_renewals(&self, stored: BTreeMap<i64, RenewalRecord>) {
        let mut state = self.state.lock();
        state.renewals = Some(Renewals::new(stored));
        state.record_renewal_marks();
    }

    pub fn tracks_renewals(&self) -> bool {
        self.state.lock().renewals.is_some()
    }

    /// Returns the renewal times that have changed since the last call; `None` means delete the
    /// record.
    pub fn take_renewals(&self, now_millis: u64) -> Vec<(i64, Option<RenewalRecord>)> {
        self.state
            .lock()
            .renewals
            .as_mut()
            .map_or_else(Vec::new, |it| it.take_unpersisted(now_millis))
    }

    /// Records on a follower that the leader has renewed lease `id`. Returns false if this member
    /// runs the clock itself or does not track renewals.
    pub fn record_leader_renewal(&self, id: i64) -> bool {
        let LessorState { clock: None, renewals: Some(renewals), .. } = &mut *self.state.lock()
        else {
            return false;
        };
        renewals.renew(id);
        true
    }

    /// Whether lease `id` has a renewal mark, and no other checkpoint is in flight for it.
    pub fn has_renewal_mark(&self, id: i64) -> bool {
        let state = self.state.lock();
        state.leases.get(&id).is_some_and(Lease::has_renewal_mark)
            && !state.pending_checkpoints.contains(&id)
    }

    /// Returns up to `limit` renewal marks to propose, for the leases without a checkpoint.
    pub fn due_renewal_marks(&self, limit: usize) -> Vec<LeaseCheckpoint> {
        let LessorState { leases, clock: Some(_), pending_checkpoints, renewals: Some(_), .. } =
            &mut *self.state.lock()
        else {
            return Vec::new();
        };
        let unmarked = leases.iter().filter(|(_, lease)| lease.remaining_ttl == 0).take(limit);
        unmarked
            .inspect(|(id, _)| _ = pending_checkpoints.insert(**id))
            .map(|(&id, lease)| LeaseCheckpoint { id, remaining_ttl: lease.ttl })
            .collect()
    }

    /// Makes each marked lease expire one TTL after its last renewal. Called on a new leader that
    /// has applied the entries of all earlier terms. The holder could not renew during the
    /// election, so a lease gets at least `extend` from `now`, but in total no more than twice
    /// `extend` beyond its TTL.
    pub fn resume_marked_leases(&self, now: Duration, now_millis: u64, extend: Duration) {
        let mut state = self.state.lock();
        while state.promotion.is_some() {
            state.continue_promotion();
        }
        let LessorState { leases, clock: Some(clock), renewals: Some(renewals), .. } = &mut *state
        else {
            return;
        };
        // Drop the records of leases that no longer exist: in data written before 0.2.0, a
        // revocation leaves the record behind.
        renewals.retain(|id| leases.contains_key(&id));
        for (&id, lease) in leases.iter().filter(|(_, lease)| lease.has_renewal_mark()) {
            let Some(millis) = renewals.last_renewal_millis(id) else { continue };
            let passed = Duration::from_millis(now_millis.saturating_sub(millis));
            let left = ttl_duration(lease.ttl).saturating_sub(passed);
            let most = ttl_duration(lease.ttl).saturating_add(2 * extend).saturating_sub(passed);
            let deadline = now.saturating_add(extend.clamp(left, most));
            if clock.deadline(id).is_some_and(|former| deadline < former) {
                clock.set(id, now, deadline);
            }
        }
    }
}

impl LessorState {
    fn record_renewal_marks(&mut self) {
        let Some(renewals) = &mut self.renewals else { return };
        for (id, lease) in self.leases.iter().filter(|(_, lease)| lease.has_renewal_mark()) {
            renewals.record_mark(*id, lease.checkpoint_index);
        }
    }

    fn attach(&mut self, id: i64, key: Bytes) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.keys.insert(key);
        }
    }

    /// Stops the clock, and returns the wakers of the tasks in [`Lessor::wait_revoked`].
    fn stop_clock(&mut self) -> impl Iterator<Item = Waker> + use<> {
        if let Some(clock) = self.clock.take() {
            let checkpointing = std::mem::take(&mut self.pending_checkpoints).into_iter().map(drop);
            self.stopped_clocks.push(Box::new(clock.into_drop_steps().chain(checkpointing)));
        }
        self.promotion = None;
        self.without_deadline.clear();
        self.cleared_checkpoints.clear();
        std::mem::take(&mut self.revocation_waiters).into_values().flatten()
    }

    /// When `lease` expires. For an inherited lease that has no deadline yet, this is a lower
    /// bound.
    fn deadline(&self, id: i64, lease: &Lease) -> Option<Duration> {
        self.clock.as_ref()?.deadline(id).or_else(|| {
            let start = self
                .promotion
                .as_ref()
                .filter(|start| lease.grant_sequence <= start.grant_count)?;
            Some(start.earliest_deadline(lease.remaining_time()))
        })
    }

    fn advance(&mut self, now: Duration) -> bool {
        self.start_new_leases(now);
        self.continue_promotion();
        let step = self.batch_size;
        self.stopped_clocks.pop_if(|parts| parts.nth(step).is_none());
        !self.without_deadline.is_empty()
            || self.promotion.is_some()
            || !self.stopped_clocks.is_empty()
    }

    /// Runs one batch of the [`Promotion`], which first sorts all inherited leases and then sets
    /// their deadlines.
    fn continue_promotion(&mut self) {
        let LessorState { leases, clock: Some(clock), promotion: Some(start), batch_size, .. } =
            self
        else {
            return;
        };
        if let Some(from) = start.next_unvisited {
            let mut rest = leases.range(from..);
            rest.by_ref()
                .take(*batch_size)
                .for_each(|(id, lease)| start.add(*id, lease.remaining_time()));
            start.next_unvisited = rest.next().map(|(id, _)| *id);
        }
        for _ in 0..if start.next_unvisited.is_none() { *batch_size } else { 0 } {
            let Some(LeaseDeadline { deadline, id }) = start.pop_earliest() else {
                self.promotion = None;
                return;
            };
            // The lease may have been renewed or revoked since the promotion began, and its ID
            // reused.
            let is_inherited =
                leases.get(&id).is_some_and(|lease| lease.grant_sequence <= start.grant_count);
            if is_inherited && clock.deadline(id).is_none() {
                clock.set(id, start.started_at, start.stagger_deadline(deadline));
            }
        }
    }

    fn tick(&mut self, now: Duration) {
        // Leave a backlog of more than one batch to `advance`, because consecutive ticks would
        // drain it without yielding.
        if self.without_deadline.len() <= self.batch_size {
            self.start_new_leases(now);
        }
    }

    /// Sets the deadlines of one batch of new leases. They start late rather than early: a lease
    /// may live slightly longer than its TTL, but never shorter.
    fn start_new_leases(&mut self, now: Duration) {
        let LessorState {
            leases,
            clock: Some(clock),
            without_deadline,
            unpersisted_deadlines,
            batch_size,
            ..
        } = self
        else {
            return;
        };
        for id in without_deadline.drain(..without_deadline.len().min(*batch_size)) {
            unpersisted_deadlines.as_mut().map(|unpersisted| unpersisted.insert(id));
            if let Some(lease) = leases.get(&id).filter(|_| clock.deadline(id).is_none()) {
                clock.set(id, now, now.saturating_add(ttl_duration(lease.ttl)));
            }
        }
    }
}

impl Lease {
    /// Whether the checkpoint is a renewal mark (see [`Renewals`]). Ordinary checkpoints hold less
    /// than the full TTL.
    fn has_renewal_mark(&self) -> bool {
        self.remaining_ttl == self.ttl
    }

    fn remaining_time(&self) -> Duration {
        ttl_duration(if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl })
    }

    fn to_record(&self, id: i64) -> LeaseRecord {
        LeaseRecord { id, ttl: self.ttl, remaining_ttl: self.remaining_ttl }
    }
}

/// A TTL as a duration; negative ones count as 0.
fn ttl_duration(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}
