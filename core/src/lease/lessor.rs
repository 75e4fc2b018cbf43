//! The lessor: all leases, their keys and, on the leader, their clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::ops::Bound;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;

use super::clock::Clock;
use super::renewals::{Renewals, Renewed};
use super::start::{Due, Start};
use crate::api::coraclepb::LeaseRecord;
use crate::api::etcdserverpb::LeaseCheckpoint;
use crate::error::Error;
use crate::limits::{MAX_LEASE_TTL, STEP_KEYS};
use crate::sync::Mutex;

/// About how many bytes of memory the deletion of `key` takes until it is stored, with its event.
pub fn key_weight(key: &[u8]) -> usize {
    520 + 2 * key.len()
}

/// All leases of the cluster. It has its own lock, and every call is short.
///
/// Times are durations since an arbitrary start of the host's monotonic clock, TTLs are in seconds.
pub struct Lessor {
    state: Mutex<State>,
}

impl Default for Lessor {
    fn default() -> Lessor {
        Lessor { state: Mutex::default() }.with_step(STEP_KEYS)
    }
}

#[derive(Default)]
struct State {
    leases: BTreeMap<i64, Lease>,
    /// Only on the leader ("primary" in etcd).
    clock: Option<Clock>,
    /// On a new leader that has not started its clock yet.
    elected: Option<Elected>,
    /// While that clock lacks deadlines of leases from earlier terms.
    start: Option<Start>,
    /// What is left to free of earlier clocks.
    stopped_clocks: Vec<Box<dyn Iterator<Item = ()> + Send>>,
    /// How many leases or keys a call visits.
    step: usize,
    /// How many clocks were started. A task that waits for a lease which an earlier clock reported
    /// as expired stops waiting.
    clocks: u64,
    /// Leases that were granted on the leader since the last call with the time. They have no
    /// deadline yet.
    unclocked: VecDeque<i64>,
    /// The number of leases granted since the start.
    grants: u64,
    /// Leases whose checkpoint was returned to be proposed, but is not applied yet.
    checkpointing: BTreeSet<i64>,
    /// Leases whose checkpoint is cleared by an entry that is committed, but not applied yet.
    cleared: BTreeSet<i64>,
    /// Tasks that wait until an expired lease is revoked.
    waiting: BTreeMap<i64, Vec<Waker>>,
    /// After [`Lessor::resume`]: leases whose deadlines have changed since the host stored them.
    unstored: Option<BTreeSet<i64>>,
    /// After [`Lessor::record_renewals`].
    renewals: Option<Renewals>,
}

struct Elected {
    term: u64,
    at: Duration,
}

#[derive(Default)]
struct Lease {
    ttl: i64,
    /// How many leases were granted here before this one; all leases from before the start count as
    /// one.
    granted: u64,
    /// Seconds left at the last checkpoint; 0 means the full TTL.
    remaining_ttl: i64,
    /// The log index of that checkpoint; 0 if it was applied before the start.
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
    /// caller waits for [`Lessor::settled`] and answers with a TTL of 0.
    Expired,
    /// There is no such lease; the answer is a TTL of 0.
    NotFound,
    /// This member is not the leader, which has the clock.
    NotPrimary,
}

/// A lease at one moment, for a host that only displays it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseView {
    pub id: i64,
    /// The granted TTL in seconds.
    pub granted: i64,
    /// The time that is left; `None` on a member without the clock.
    pub left: Option<Duration>,
    /// The attached keys, sorted.
    pub keys: Vec<Bytes>,
}

/// Orders the leases in a list: on the leader by deadline, and among equal ones by when they were
/// granted; on other members by ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeasePlace {
    deadline: Duration,
    granted: u64,
    pub id: i64,
}

/// A lease and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    /// The granted TTL in seconds.
    pub granted: i64,
    /// Whole seconds left, rounded down; 0 after it has expired. On a member without the clock, the
    /// time with which it would start as leader.
    pub remaining: i64,
}

/// The replicated part: the same calls in the same order on every member.
impl Lessor {
    /// The lessor for the stored `records`, with the `attachments` of keys in the key space. This
    /// member is not primary.
    pub fn open(
        records: impl IntoIterator<Item = LeaseRecord>,
        attachments: impl IntoIterator<Item = (i64, Bytes)>,
    ) -> Lessor {
        let lessor = Lessor::default();
        lessor.restore(records, attachments);
        lessor
    }

    /// Sets the work of one step; see [`STEP_KEYS`]. The lessor's steps are a quarter of that,
    /// because renewals wait for its lock.
    pub fn with_step(self, keys: usize) -> Lessor {
        self.state.lock().step = (keys / 4).max(2);
        self
    }

    /// Replaces all leases after a raft snapshot. This member is not primary then.
    pub fn restore(
        &self,
        records: impl IntoIterator<Item = LeaseRecord>,
        attachments: impl IntoIterator<Item = (i64, Bytes)>,
    ) {
        let waiting = self.state.lock().stop_clock();
        waiting.for_each(Waker::wake);
        // The new leases are built, and the former ones freed, without the lock.
        let mut restored = State::default();
        for LeaseRecord { id, ttl, remaining_ttl } in records {
            restored.leases.insert(id, Lease { ttl, remaining_ttl, ..Lease::default() });
        }
        for (id, key) in attachments {
            restored.attach(id, key);
        }
        let mut state = self.state.lock();
        std::mem::swap(&mut state.leases, &mut restored.leases);
        // The snapshot may contain marks that this member has not seen.
        state.renewals.iter_mut().for_each(|renewals| renewals.retain(|_| false));
        state.record_marks();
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
        state.grants += 1;
        let granted = state.grants;
        state.leases.insert(id, Lease { ttl, granted, ..Lease::default() });
        if state.clock.is_some() {
            state.unclocked.push_back(id);
        }
        Ok(())
    }

    /// Removes lease `id` and returns its keys, sorted. The caller must delete them in one
    /// revision.
    pub fn revoke(&self, id: i64) -> Result<BTreeSet<Bytes>, Error> {
        let mut state = self.state.lock();
        let lease = state.leases.remove(&id).ok_or(Error::LeaseNotFound)?;
        state.checkpointing.remove(&id);
        state.cleared.remove(&id);
        state.unstored.as_mut().map(|unstored| unstored.insert(id));
        state.renewals.iter_mut().for_each(|renewals| renewals.remove(id));
        if let Some(clock) = &mut state.clock {
            clock.remove(id);
        }
        let waiting = state.waiting.remove(&id);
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

    /// The first key of lease `id` from `from` on. An unknown lease has no keys.
    pub fn first_key_from(&self, id: i64, from: &[u8]) -> Option<Bytes> {
        let state = self.state.lock();
        let bounds = (Bound::Included(from), Bound::Unbounded);
        state.leases.get(&id)?.keys.range::<[u8], _>(bounds).next().cloned()
    }

    /// Passes one step's keys of lease `id` to `visit`, in order, from `from` on. Returns the key
    /// at which the next step begins, if there is one.
    pub fn visit_keys(&self, id: i64, from: &[u8], visit: &mut dyn FnMut(&Bytes)) -> Option<Bytes> {
        let state = self.state.lock();
        let bounds = (Bound::Included(from), Bound::Unbounded);
        let mut keys = state.leases.get(&id)?.keys.range::<[u8], _>(bounds);
        keys.by_ref().take(state.step).for_each(visit);
        keys.next().cloned()
    }

    /// Whether `holds` returns true for every key of lease `id`. It holds the lock meanwhile.
    pub fn every_key(&self, id: i64, holds: &mut dyn FnMut(&[u8]) -> bool) -> bool {
        let state = self.state.lock();
        state.leases.get(&id).is_none_or(|lease| lease.keys.iter().all(|key| holds(key)))
    }

    /// Whether the keys of lease `id` [weigh](key_weight) more than `most` together.
    pub fn outweighs(&self, id: i64, most: usize) -> bool {
        let mut weight = 0;
        !self.every_key(id, &mut |key| {
            weight += key_weight(key);
            weight <= most
        })
    }

    /// The smallest ID of a lease from `least` on.
    pub fn first_from(&self, least: i64) -> Option<i64> {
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

    /// Records that lease `id` had `remaining_ttl` seconds left; 0 removes the record. An unknown
    /// lease was revoked meanwhile, and is ignored.
    pub fn checkpoint(&self, id: i64, remaining_ttl: i64) {
        let mut state = self.state.lock();
        state.checkpointing.remove(&id);
        state.cleared.remove(&id);
        if let Some(lease) = state.leases.get_mut(&id) {
            lease.remaining_ttl = remaining_ttl;
        }
    }

    /// Records that entry `index` contains the checkpoint that lease `id` has just got.
    pub fn set_checkpoint_index(&self, id: i64, index: u64) {
        let State { leases, renewals, .. } = &mut *self.state.lock();
        let Some(lease) = leases.get_mut(&id) else { return };
        lease.checkpoint_index = index;
        if let Some(renewals) = renewals.as_mut().filter(|_| lease.is_marked()) {
            renewals.mark(id, index);
        }
    }

    /// The record of lease `id`, to be stored after a grant or a checkpoint.
    pub fn record(&self, id: i64) -> Option<LeaseRecord> {
        self.state.lock().leases.get(&id).map(|lease| lease.record(id))
    }

    /// The records of all leases, ordered by ID.
    pub fn records(&self) -> Vec<LeaseRecord> {
        self.state.lock().leases.iter().map(|(&id, lease)| lease.record(id)).collect()
    }

    pub fn count(&self) -> usize {
        self.state.lock().leases.len()
    }

    /// The number of leases that were granted since the start.
    pub fn grants(&self) -> u64 {
        self.state.lock().grants
    }

    /// Adds one step's leases to `places`, from the ID `from` on. Returns the ID at which the next
    /// step begins, if there is one.
    pub fn list(&self, from: i64, places: &mut Vec<LeasePlace>) -> Option<i64> {
        let state = self.state.lock();
        let place = |(&id, lease): (&i64, &Lease)| match state.clock {
            Some(_) => {
                let deadline = state.deadline(id, lease).unwrap_or(Duration::MAX);
                LeasePlace { deadline, granted: lease.granted, id }
            }
            None => LeasePlace { deadline: Duration::ZERO, granted: 0, id },
        };
        let mut leases = state.leases.range(from..);
        places.extend(leases.by_ref().take(state.step).map(place));
        leases.next().map(|(id, _)| *id)
    }
}

/// The leader's part: the clock.
impl Lessor {
    /// Records that this member has become the leader of `term`, and stops the clock of an earlier
    /// term.
    pub fn note_elected(&self, term: u64, now: Duration) {
        self.demote();
        self.state.lock().elected = Some(Elected { term, at: now });
    }

    /// Starts the clock of `term`, whose leader has applied the entries of all earlier terms.
    /// Returns false if it has already started, or the term has ended.
    ///
    /// Every lease gets its remaining time, counted from `extend` (one election timeout) after the
    /// election, because clients must first find the leader; or from `now`, if that is later. With
    /// many leases, [`Lessor::advance`] does most of that.
    pub fn promote(&self, term: u64, now: Duration, extend: Duration) -> bool {
        let mut state = self.state.lock();
        let Some(elected) = state.elected.take_if(|elected| elected.term == term) else {
            return false;
        };
        let at = elected.at.max(now.saturating_sub(extend));
        state.clock = Some(Clock::default());
        state.clocks += 1;
        state.start = Some(Start::new(at, extend, state.grants, state.leases.len()));
        state.continue_start();
        true
    }

    /// Stops the clock because this member does not lead any more, and wakes all tasks in
    /// [`Lessor::settled`].
    pub fn demote(&self) {
        let mut state = self.state.lock();
        state.elected = None;
        let waiting = state.stop_clock();
        drop(state);
        waiting.for_each(Waker::wake);
    }

    /// Takes one step of what other calls have left: setting deadlines, and freeing earlier clocks.
    /// Returns whether more is left.
    pub fn advance(&self, now: Duration) -> bool {
        self.state.lock().advance(now)
    }

    /// Whether this member has the clock.
    pub fn is_primary(&self) -> bool {
        self.state.lock().clock.is_some()
    }

    /// Starts the time of leases that were granted since the last call, unless they are more than
    /// one step. All other calls with the time do so, too.
    pub fn tick(&self, now: Duration) {
        self.state.lock().tick(now);
    }

    /// Renews lease `id`: it ends after its full TTL from `now` on.
    pub fn renew(&self, id: i64, now: Duration) -> Renewal {
        let mut state = self.state.lock();
        state.tick(now);
        let State { leases, clock, checkpointing, cleared, unstored, renewals, .. } = &mut *state;
        let Some(clock) = clock else { return Renewal::NotPrimary };
        let Some(lease) = leases.get(&id) else { return Renewal::NotFound };
        if clock.deadline(id).is_some_and(|deadline| deadline <= now) {
            return Renewal::Expired;
        }
        clock.set(id, now, now.saturating_add(seconds(lease.ttl)));
        unstored.as_mut().map(|unstored| unstored.insert(id));
        renewals.iter_mut().for_each(|renewals| renewals.renew(id));
        let has_checkpoint = lease.remaining_ttl > 0 || checkpointing.contains(&id);
        Renewal::Renewed {
            ttl: lease.ttl,
            clear_checkpoint: has_checkpoint && !cleared.contains(&id),
        }
    }

    /// For a renewal that has arrived and may take as long as `limit`: gives lease `id` its full
    /// TTL if it would expire meanwhile. That is safe without a quorum, because the holder is not
    /// told.
    pub fn hold(&self, id: i64, now: Duration, limit: Duration) {
        let State { leases, clock: Some(clock), .. } = &mut *self.state.lock() else { return };
        let Some((lease, deadline)) = leases.get(&id).zip(clock.deadline(id)) else { return };
        let renewed = now.saturating_add(seconds(lease.ttl));
        if now < deadline && deadline < renewed.min(now.saturating_add(limit)) {
            clock.set(id, now, renewed);
        }
    }

    /// Records that the entry which clears the checkpoint of lease `id` is committed, so that
    /// further renewals need none while it waits to be applied.
    pub fn note_cleared(&self, id: i64) {
        let mut state = self.state.lock();
        let is_stored = state.leases.get(&id).is_some_and(|lease| lease.remaining_ttl > 0);
        if state.clock.is_some() && (is_stored || state.checkpointing.contains(&id)) {
            state.cleared.insert(id);
        }
    }

    /// For how long the oldest expired lease has waited for its revocation; zero without a clock.
    pub fn expiry_lag(&self, now: Duration) -> Duration {
        let first = self.state.lock().clock.as_ref().and_then(Clock::first_deadline);
        first.map_or(Duration::ZERO, |deadline| now.saturating_sub(deadline))
    }

    /// Waits until lease `id` is gone, or until the clock by which it expired has stopped because
    /// the leader changed.
    pub async fn settled(&self, id: i64) {
        let clock = self.state.lock().clocks;
        poll_fn(|context| self.poll_settled(id, clock, context)).await;
    }

    /// The time and keys of lease `id`; `None` if it does not exist.
    pub fn time_to_live(&self, id: i64, now: Duration) -> Option<TimeToLive> {
        let mut state = self.state.lock();
        state.tick(now);
        let lease = state.leases.get(&id)?;
        let left = match state.deadline(id, lease) {
            Some(deadline) => deadline.saturating_sub(now),
            None => lease.left(),
        };
        Some(TimeToLive {
            granted: lease.ttl,
            remaining: i64::try_from(left.as_secs()).unwrap_or(i64::MAX),
        })
    }

    /// Returns all leases as they are at `now`, by identifier. Unlike the other calls with a time,
    /// this one changes nothing.
    pub fn look(&self, now: Duration) -> Vec<LeaseView> {
        let state = self.state.lock();
        // A lease that was just granted has no deadline yet, because its time begins later.
        let left = |id: i64, lease: &Lease| {
            let deadline = state.clock.as_ref().map(|_| state.deadline(id, lease))?;
            Some(deadline.map_or(lease.left(), |deadline| deadline.saturating_sub(now)))
        };
        let view = |(&id, lease): (&i64, &Lease)| LeaseView {
            id,
            granted: lease.ttl,
            left: left(id, lease),
            keys: lease.keys.iter().cloned().collect(),
        };
        state.leases.iter().map(view).collect()
    }

    /// Up to `limit` expired leases whose revocation must be proposed, the earliest first. A lease
    /// that still exists some seconds later is returned again, because its proposal was lost.
    pub fn expired(&self, now: Duration, limit: usize) -> Vec<i64> {
        let mut state = self.state.lock();
        state.tick(now);
        state.clock.as_mut().map_or_else(Vec::new, |clock| clock.take_expired(now, limit))
    }

    /// Whether lease `id` exists, and has expired by the current clock.
    pub fn has_expired(&self, id: i64, now: Duration) -> bool {
        let deadline = self.state.lock().clock.as_ref().and_then(|clock| clock.deadline(id));
        deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Up to `limit` checkpoints to propose: one every five minutes for each lease with more time
    /// left than that.
    pub fn due_checkpoints(&self, now: Duration, limit: usize) -> Vec<LeaseCheckpoint> {
        let mut state = self.state.lock();
        state.tick(now);
        let State { leases, clock, checkpointing, cleared, renewals, .. } = &mut *state;
        let due = clock.as_mut().map_or_else(Vec::new, |clock| clock.take_checkpoints(now, limit));
        due.iter().for_each(|(id, _)| _ = cleared.remove(id));
        due.into_iter()
            // The time that `promote` added is not part of the TTL, so nothing of the TTL is used
            // up yet.
            .filter(|(id, left)| leases.get(id).is_some_and(|lease| *left < lease.ttl))
            // A checkpoint would replace the mark, which is more exact.
            .filter(|(id, _)| renewals.is_none() || !leases[id].is_marked())
            .inspect(|(id, _)| _ = checkpointing.insert(*id))
            .map(|(id, remaining_ttl)| LeaseCheckpoint { id, remaining_ttl })
            .collect()
    }

    fn poll_settled(&self, id: i64, clock: u64, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if state.clock.is_none() || state.clocks != clock || !state.leases.contains_key(&id) {
            return Poll::Ready(());
        }
        let wakers = state.waiting.entry(id).or_default();
        if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
            wakers.push(context.waker().clone());
        }
        Poll::Pending
    }
}

/// For the only member of a cluster, whose host stores the deadlines. No other leader can have
/// renewed a lease while that member did not run.
impl Lessor {
    /// Sets the deadlines that the host has stored. Other leases keep their full time.
    pub fn resume(&self, now: Duration, stored: BTreeMap<i64, Duration>) {
        let mut state = self.state.lock();
        while state.advance(now) {}
        let State { leases, clock: Some(clock), unstored, .. } = &mut *state else { return };
        let is_stale = |id: &&i64| leases.contains_key(id) != stored.contains_key(id);
        *unstored = Some(leases.keys().chain(stored.keys()).filter(is_stale).copied().collect());
        for (id, deadline) in stored.iter().filter(|(id, _)| leases.contains_key(id)) {
            clock.set(*id, now, *deadline);
        }
    }

    /// The deadlines that have changed since [`Lessor::resume`] or the last call; `None` for a
    /// lease that has ended.
    pub fn take_unstored(&self, now: Duration) -> Vec<(i64, Option<Duration>)> {
        let mut state = self.state.lock();
        while state.advance(now) {}
        let State { clock, unstored: Some(unstored), .. } = &mut *state else { return Vec::new() };
        let deadline = |id| (id, clock.as_ref().and_then(|clock| clock.deadline(id)));
        std::mem::take(unstored).into_iter().map(deadline).collect()
    }

    /// When [`Lessor::expired`] next returns a lease.
    pub fn next_expiry(&self) -> Option<Duration> {
        self.state.lock().clock.as_ref()?.next_report()
    }
}

/// For the members of a cluster whose hosts store the times of renewals; see [`Renewals`].
impl Lessor {
    /// Begins with the `stored` times. The host must then call [`Lessor::take_renewals`] and store
    /// the result before it stores the member's files or sends its messages.
    pub fn record_renewals(&self, stored: BTreeMap<i64, Renewed>) {
        let mut state = self.state.lock();
        state.renewals = Some(Renewals::new(stored));
        state.record_marks();
    }

    pub fn records_renewals(&self) -> bool {
        self.state.lock().renewals.is_some()
    }

    /// The times that have changed since the last call; `None` for one that must be removed.
    pub fn take_renewals(&self, now_millis: u64) -> Vec<(i64, Option<Renewed>)> {
        self.state.lock().renewals.as_mut().map_or_else(Vec::new, |it| it.take_unstored(now_millis))
    }

    /// Records that the leader has renewed lease `id`. Returns false if this member does not.
    pub fn hear_renewal(&self, id: i64) -> bool {
        let State { clock: None, renewals: Some(renewals), .. } = &mut *self.state.lock() else {
            return false;
        };
        renewals.renew(id);
        true
    }

    /// Whether lease `id` is marked, and no other checkpoint is proposed for it.
    pub fn is_marked(&self, id: i64) -> bool {
        let state = self.state.lock();
        state.leases.get(&id).is_some_and(Lease::is_marked) && !state.checkpointing.contains(&id)
    }

    /// Up to `limit` marks to propose, for the leases without a checkpoint.
    pub fn due_marks(&self, limit: usize) -> Vec<LeaseCheckpoint> {
        let State { leases, clock: Some(_), checkpointing, renewals: Some(_), .. } =
            &mut *self.state.lock()
        else {
            return Vec::new();
        };
        let unmarked = leases.iter().filter(|(_, lease)| lease.remaining_ttl == 0).take(limit);
        unmarked
            .inspect(|(id, _)| _ = checkpointing.insert(**id))
            .map(|(&id, lease)| LeaseCheckpoint { id, remaining_ttl: lease.ttl })
            .collect()
    }

    /// On a new leader that has applied the entries of all earlier terms: ends each marked lease
    /// its TTL after its last renewal. Its holder could not renew it during the election, so it
    /// gets `extend` from `now` on, but in all no more than twice `extend` beyond its TTL.
    pub fn continue_marked(&self, now: Duration, now_millis: u64, extend: Duration) {
        let mut state = self.state.lock();
        while state.start.is_some() {
            state.continue_start();
        }
        let State { leases, clock: Some(clock), renewals: Some(renewals), .. } = &mut *state else {
            return;
        };
        // A release that does not store these times may have revoked leases.
        renewals.retain(|id| leases.contains_key(&id));
        for (&id, lease) in leases.iter().filter(|(_, lease)| lease.is_marked()) {
            let Some(millis) = renewals.millis(id) else { continue };
            let passed = Duration::from_millis(now_millis.saturating_sub(millis));
            let left = seconds(lease.ttl).saturating_sub(passed);
            let most = seconds(lease.ttl).saturating_add(2 * extend).saturating_sub(passed);
            let deadline = now.saturating_add(extend.clamp(left, most));
            if clock.deadline(id).is_some_and(|former| deadline < former) {
                clock.set(id, now, deadline);
            }
        }
    }
}

impl State {
    fn record_marks(&mut self) {
        let Some(renewals) = &mut self.renewals else { return };
        for (id, lease) in self.leases.iter().filter(|(_, lease)| lease.is_marked()) {
            renewals.mark(*id, lease.checkpoint_index);
        }
    }

    fn attach(&mut self, id: i64, key: Bytes) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.keys.insert(key);
        }
    }

    /// Returns the tasks that wait in [`Lessor::settled`].
    fn stop_clock(&mut self) -> impl Iterator<Item = Waker> + use<> {
        if let Some(clock) = self.clock.take() {
            let checkpointing = std::mem::take(&mut self.checkpointing).into_iter().map(drop);
            self.stopped_clocks.push(Box::new(clock.into_parts().chain(checkpointing)));
        }
        self.start = None;
        self.unclocked.clear();
        self.cleared.clear();
        std::mem::take(&mut self.waiting).into_values().flatten()
    }

    /// When `lease` ends; for an inherited one that has no deadline yet, when it ends at least.
    fn deadline(&self, id: i64, lease: &Lease) -> Option<Duration> {
        self.clock.as_ref()?.deadline(id).or_else(|| {
            let start = self.start.as_ref().filter(|start| lease.granted <= start.grants)?;
            Some(start.earliest_deadline(lease.left()))
        })
    }

    fn advance(&mut self, now: Duration) -> bool {
        self.start_new_leases(now);
        self.continue_start();
        let step = self.step;
        self.stopped_clocks.pop_if(|parts| parts.nth(step).is_none());
        !self.unclocked.is_empty() || self.start.is_some() || !self.stopped_clocks.is_empty()
    }

    /// Takes one step of [`Start`]: it first sorts all inherited leases, and then sets their
    /// deadlines.
    fn continue_start(&mut self) {
        let State { leases, clock: Some(clock), start: Some(start), step, .. } = self else {
            return;
        };
        if let Some(from) = start.unvisited {
            let mut rest = leases.range(from..);
            rest.by_ref().take(*step).for_each(|(id, lease)| start.add(*id, lease.left()));
            start.unvisited = rest.next().map(|(id, _)| *id);
        }
        for _ in 0..if start.unvisited.is_none() { *step } else { 0 } {
            let Some(Due { deadline, id }) = start.take_next() else {
                self.start = None;
                return;
            };
            // It may have been renewed or revoked meanwhile, and its ID granted again.
            let is_inherited = leases.get(&id).is_some_and(|lease| lease.granted <= start.grants);
            if is_inherited && clock.deadline(id).is_none() {
                clock.set(id, start.at, start.spread(deadline));
            }
        }
    }

    fn tick(&mut self, now: Duration) {
        // Otherwise a series of calls would do all of it, without a pause.
        if self.unclocked.len() <= self.step {
            self.start_new_leases(now);
        }
    }

    /// Sets the deadlines of one step's new leases. They start late rather than early: a lease may
    /// live slightly longer than promised, but not shorter.
    fn start_new_leases(&mut self, now: Duration) {
        let State { leases, clock: Some(clock), unclocked, unstored, step, .. } = self else {
            return;
        };
        for id in unclocked.drain(..unclocked.len().min(*step)) {
            unstored.as_mut().map(|unstored| unstored.insert(id));
            if let Some(lease) = leases.get(&id).filter(|_| clock.deadline(id).is_none()) {
                clock.set(id, now, now.saturating_add(seconds(lease.ttl)));
            }
        }
    }
}

impl Lease {
    /// See [`Renewals`]. Other checkpoints have less than the TTL.
    fn is_marked(&self) -> bool {
        self.remaining_ttl == self.ttl
    }

    fn left(&self) -> Duration {
        seconds(if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl })
    }

    fn record(&self, id: i64) -> LeaseRecord {
        LeaseRecord { id, ttl: self.ttl, remaining_ttl: self.remaining_ttl }
    }
}

/// A TTL as a duration; negative ones count as 0.
fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}
