//! Divergence detection: members compare their applied state, and reject clients if it differs.
//!
//! Every request and response between members carries the sender's lineage summary, a short form of
//! its [lineage](crate::lineage). The receiver compares it with its own before Raft sees the
//! message. So detection needs no extra messages while the members agree.
//!
//! When two members diverge:
//!
//! 1. No entries, votes, snapshots or read indexes pass between them, so neither changes the
//!    other's files.
//! 2. Each queries all other members (`resolver.rs`), and rejects clients until a majority of the
//!    voters agrees with it (`divergence_log.rs`). Meanwhile it still runs Raft with the members
//!    that have not diverged, because a lagging member must catch up before it can agree with
//!    either side. It sends them no snapshot, which would overwrite their data, and accepts none,
//!    which would overwrite its own.
//! 3. Nothing is repaired, because the minority may have the only good data. An operator decides,
//!    and creates the file [`REPLACE_FILE`] for the member that should take the cluster's state.
//! 4. A diverged member that is not in the member table is dropped from the divergence log once a
//!    majority disagrees with it and it has stopped sending messages.

mod divergence_log;
mod entries;
mod hash_scheduler;
mod resolver;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use self::divergence_log::{DIVERGENCE_LOG_FILES, Divergence, DivergenceLog};
pub(super) use self::entries::find_committed_conflict;
pub(super) use self::hash_scheduler::HashScheduler;
pub(super) use self::resolver::DivergenceResolver;
pub(super) use self::transport::DivergenceTransport;
use crate::api::coraclepb::divergence_evidence::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{DivergenceEvidence, LineageSummary, LogId};
use crate::cluster::{MemberIdentity, Members};
use crate::error::{Code, Error};
use crate::limits::MAX_UNLISTED_PEERS;
use crate::lineage::Lineage;
use crate::lineage::compare::{Agreement, compare};
use crate::mvcc::Store;
use crate::notify::Notify;
use crate::platform::Runtime;
use crate::platform::{Clock, Platform};
use crate::recovery::Recoveries;
use crate::sync::Mutex;

/// The marker file that tells a member to quarantine its data and fetch the cluster's state.
pub const REPLACE_FILE: &str = "replace-data";
/// The error message of a member that rejects clients because of a divergence. Its status reports
/// the same message.
pub const DIVERGENCE_MESSAGE: &str = "etcdserver: this member's data differs from another \
    member's, and no majority agrees with it; use another member, and run `coracle ctl diagnose`";
/// A peer that is not in the member table is evicted after this many election timeouts without a
/// message.
const PEER_EXPIRY_FACTOR: u32 = 5;
/// How often a waiting request polls whether a majority has agreed with this member.
const VERDICT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Tracks whether the other members' data agrees with this member's.
pub(super) struct DivergenceDetector {
    identity: MemberIdentity,
    members: Arc<Members>,
    lineage: Arc<Lineage>,
    recoveries: Arc<Recoveries>,
    store: Arc<Store>,
    platform: Arc<dyn Platform>,
    clock: Clock,
    started_at: Duration,
    /// How long requests wait for a majority to agree after a divergence is detected.
    grace_period: Duration,
    /// The former members that `--force-new-cluster` removes from the cluster.
    lost_members: BTreeSet<u64>,
    state: Mutex<DetectorState>,
    is_rejecting: AtomicBool,
    /// Set while too many voters report another cluster ID; see `task/cluster_id_monitor.rs`.
    pub(super) has_cluster_id_mismatch: AtomicBool,
    /// Suspends hash checkpoints while another check compares the stored data, so that the result
    /// does not depend on a race between the two.
    pub(super) postpones_checkpoints: AtomicBool,
    /// Notified when the divergence log has changed.
    changed: Notify,
    runtime: Runtime,
}

struct DetectorState {
    divergence_log: DivergenceLog,
    is_dirty: bool,
    /// The end of the grace period, until which requests wait for a majority to agree.
    grace_deadline: Duration,
    peers: BTreeMap<u64, PeerLineage>,
    wipe_status: WipeStatus,
    /// Whether a snapshot has been rejected since this member started rejecting clients.
    has_rejected_snapshot: bool,
}

/// The contents of a peer's last lineage summary.
#[derive(Clone, Default)]
struct PeerLineage {
    /// The peer's applied index. `None` if it responded without a lineage summary, as a member does
    /// while it repairs itself.
    applied: Option<u64>,
    origin: u64,
    digest_start: Option<u64>,
    agreement: Agreement,
    last_contact: Duration,
}

/// Whether this member's empty data directory is new, or may have been wiped.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum WipeStatus {
    /// The member started without data or after a restore, and has not accepted a leader yet.
    New,
    /// A peer knows that this member had data before. Holds the log ID that the peer has applied.
    Wiped(LogId),
    HasData,
}

/// Whether messages to and from a peer are accepted, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerVerdict {
    Accept,
    /// The two members have diverged.
    Diverged,
    /// The lineage summary omits Raft terms that this member needs for the comparison. The response
    /// tells the sender which ones.
    Incomplete,
    /// This member has lost its data.
    Wiped,
}

/// This member's divergence status, as reported to the operator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DivergenceStatus {
    pub is_rejecting: bool,
    pub divergences: Vec<Divergence>,
}

/// The inputs of [`DivergenceDetector::new`].
pub(super) struct DetectorParams {
    pub identity: MemberIdentity,
    pub members: Arc<Members>,
    pub lineage: Arc<Lineage>,
    pub recoveries: Arc<Recoveries>,
    pub store: Arc<Store>,
    pub platform: Arc<dyn Platform>,
    pub election_timeout: Duration,
    /// With `--force-new-cluster`: the other members in the table.
    pub lost_members: Option<BTreeSet<u64>>,
    pub wipe_status: WipeStatus,
    pub runtime: Runtime,
}

/// Whether `request` changes nothing, and is therefore allowed between diverged members.
pub(super) fn is_read_only(request: &Request) -> bool {
    use Request::*;
    matches!(request, Ping(_) | Members(_) | HashKv(_) | Report(_) | FetchValues(_))
}

/// The error returned to clients by a member that may have diverged. Its status code makes them
/// retry on another member.
pub(super) fn divergence_error() -> Error {
    Error::Other(Code::Unavailable, DIVERGENCE_MESSAGE.to_owned())
}

impl DivergenceDetector {
    pub(super) fn new(host: DetectorParams) -> DivergenceDetector {
        let DetectorParams {
            identity,
            members,
            lineage,
            recoveries,
            store,
            platform,
            election_timeout,
            lost_members,
            wipe_status,
            runtime,
        } = host;
        let mut divergence_log = DivergenceLog::load(&*platform.disk(), identity.member_id);
        // With `--force-new-cluster`, the operator has chosen this member's data.
        let is_dirty =
            lost_members.is_some() && !std::mem::take(&mut divergence_log.differences).is_empty();
        let lost_members = lost_members.unwrap_or_default();
        let is_rejecting = AtomicBool::new(divergence_log.tally(&members.list(), &lost_members));
        let state = DetectorState {
            divergence_log,
            is_dirty,
            grace_deadline: Duration::ZERO,
            peers: BTreeMap::new(),
            wipe_status,
            has_rejected_snapshot: false,
        };
        let clock = Clock::from_platform(&platform);
        DivergenceDetector {
            runtime,
            identity,
            members,
            lineage,
            recoveries,
            store,
            started_at: clock.now(),
            clock,
            platform,
            grace_period: election_timeout,
            lost_members,
            state: Mutex::new(state),
            is_rejecting,
            has_cluster_id_mismatch: AtomicBool::new(false),
            postpones_checkpoints: AtomicBool::new(false),
            changed: Notify::default(),
        }
    }

    /// Whether this member has diverged from a voter, and no majority agrees with it yet.
    pub(super) fn is_rejecting(&self) -> bool {
        self.is_rejecting.load(Ordering::Acquire)
    }

    /// Whether this member [rejects clients](DivergenceDetector::is_rejecting), and the grace
    /// period for its peers to respond is over.
    fn has_diverged(&self) -> bool {
        self.is_rejecting() && self.clock.now() >= self.state.lock().grace_deadline
    }

    pub(super) fn has_stopped_serving(&self) -> bool {
        self.has_cluster_id_mismatch.load(Ordering::Acquire) || self.has_diverged()
    }

    /// Fails if this member rejects clients. Right after a divergence is detected, it first waits
    /// for the other members' responses, so that clients of the majority see no errors.
    pub(super) async fn admit(&self) -> Result<(), Error> {
        while self.is_rejecting() && !self.has_stopped_serving() {
            self.runtime.sleep(VERDICT_POLL_INTERVAL).await;
        }
        self.rejection().map_or(Ok(()), Err)
    }

    /// The error with which all reads and writes are rejected while this member may have the wrong
    /// data.
    pub(super) fn rejection(&self) -> Option<Error> {
        self.has_stopped_serving().then(divergence_error)
    }

    pub(super) fn status(&self) -> DivergenceStatus {
        let is_rejecting = self.has_diverged();
        DivergenceStatus {
            is_rejecting,
            divergences: self.state.lock().divergence_log.differences.clone(),
        }
    }

    /// Builds the lineage summary that this member sends to `member`.
    pub(super) fn summary_for(&self, member: u64) -> Box<LineageSummary> {
        let state = self.state.lock();
        // A peer that sends no summary runs no Raft, and needs no term boundaries; a peer that has
        // not been in contact yet needs all of them.
        let theirs = state.peers.get(&member).map_or(0, |peer| peer.applied.unwrap_or(u64::MAX));
        let divergence = state.divergence_log.find(member);
        let finding = divergence.map(|divergence| divergence.finding);
        let has_majority = divergence.is_some_and(|divergence| divergence.is_outvoted);
        let copy = state.divergence_log.copy;
        drop(state);
        let sender = finding.and_then(|_| self.members.get(self.identity.member_id)).map(Box::new);
        let receiver_has_run = self.members.has_started(member);
        let cluster_id = self.identity.cluster_id;
        let summary = self.lineage.state().summary_for(theirs);
        Box::new(LineageSummary {
            cluster_id,
            copy,
            receiver_has_run,
            finding,
            sender,
            has_majority,
            recovery_marks: self.recoveries.marks_for_peers(),
            ..summary
        })
    }

    /// Compares this member's lineage with the `summary` in a message from `member`. Unless they
    /// have diverged, adopts its recovery marks.
    pub(super) fn check_summary(
        &self,
        member: u64,
        summary: Option<&LineageSummary>,
    ) -> PeerVerdict {
        let Some(summary) =
            summary.filter(|summary| summary.cluster_id == self.identity.cluster_id)
        else {
            return self.verdict_for(member);
        };
        let lineage = self.lineage.state();
        let compared = compare(&lineage, summary);
        let applied = lineage.applied;
        // Only a leader's entries have a term.
        let has_no_entries = lineage.last_log_id().term == 0;
        drop(lineage);

        let mut state = self.state.lock();
        if state.wipe_status == WipeStatus::New && has_no_entries && summary.receiver_has_run {
            let term = summary.terms.last().map_or(0, |last| last.term);
            state.wipe_status =
                WipeStatus::Wiped(LogId { term, index: summary.applied, node_id: 0 });
            self.changed.notify();
        }
        let peer = PeerLineage {
            applied: Some(summary.applied),
            origin: summary.origin,
            digest_start: summary.digest.map(|digest| digest.start),
            agreement: compared.clone().unwrap_or_default(),
            last_contact: self.clock.now(),
        };
        if !self.record_peer(&mut state, member, peer) {
            return PeerVerdict::Incomplete;
        }
        if compared.is_err()
            || summary.finding.is_some()
            || !state.divergence_log.differences.is_empty()
        {
            if state.divergence_log.has_conflicting_majority(member, summary) {
                state.peers.values_mut().for_each(|peer| peer.agreement = Agreement::default());
            }
            let now = self.platform.unix_millis();
            self.update_log(&mut state, |divergence_log| {
                divergence_log.record_comparison(member, summary, &compared, now)
            });
        }
        let begins_later = summary.terms.first().is_some_and(|first| first.index > applied);
        let verdict = state.verdict_for(member);
        if verdict == PeerVerdict::Accept && compared.is_err() {
            assert!(self.members.is_removed(member), "nothing passes between differing members");
        }
        drop(state);
        if verdict == PeerVerdict::Accept && !self.members.is_removed(member) {
            self.recoveries.adopt(&summary.recovery_marks, self.store.current_revision());
        }
        match verdict {
            PeerVerdict::Accept if applied > 0 && begins_later && summary.omits_earlier_terms => {
                PeerVerdict::Incomplete
            }
            verdict => verdict,
        }
    }

    /// Whether messages to and from `member` are accepted, based on the summaries received so far.
    pub(super) fn verdict_for(&self, member: u64) -> PeerVerdict {
        self.state.lock().verdict_for(member)
    }

    /// Whether `member` has diverged from this member. If so, it receives no entries and does not
    /// count towards a quorum.
    pub(super) fn has_diverged_from(&self, member: u64) -> bool {
        self.verdict_for(member) == PeerVerdict::Diverged
    }

    /// Forgets the lineage of `member`, which responded without a summary. It may be replacing its
    /// data, so its earlier agreement no longer counts.
    fn record_missing_summary(&self, member: u64) {
        self.record_peer(&mut self.state.lock(), member, PeerLineage::default());
    }

    /// Records a peer's lineage. Returns false if the peer is not in the member table, and too many
    /// such peers are tracked already.
    fn record_peer(&self, state: &mut DetectorState, member: u64, peer: PeerLineage) -> bool {
        if !state.peers.contains_key(&member) && self.members.get(member).is_none() {
            state.peers.retain(|id, _| !self.members.is_removed(*id));
            let unlisted = state.peers.keys().filter(|id| self.members.get(**id).is_none());
            if unlisted.count() >= MAX_UNLISTED_PEERS {
                return false;
            }
        }
        state.peers.insert(member, peer);
        true
    }

    /// Records that the leader `member` has a conflicting entry at `index`, which is committed
    /// here.
    pub(super) fn record_conflict(
        &self,
        member: u64,
        summary: Option<&LineageSummary>,
        index: u64,
    ) {
        let summary = summary.cloned().unwrap_or_default();
        let finding = DivergenceEvidence::new(Kind::Entries, index);
        let now = self.platform.unix_millis();
        self.update_log(&mut self.state.lock(), |divergence_log| {
            divergence_log.add(member, &summary, finding, now)
        });
    }

    /// Records that this member is about to accept a message from a leader with this `summary`, and
    /// so no longer counts as new. From then on, it may publish its name.
    pub(super) fn record_leader(&self, summary: Option<&LineageSummary>) {
        let mut state = self.state.lock();
        if state.wipe_status != WipeStatus::New {
            return;
        }
        state.wipe_status = WipeStatus::HasData;
        drop(state);
        // Adopt the leader's origin. If the others applied the first command before 0.4.0, they
        // dropped its origin. This member is about to apply it, but the cluster has a different
        // origin from that command's.
        let mut lineage = self.lineage.state();
        if lineage.record.origin == 0 {
            lineage.record.origin = summary.map_or(0, |summary| summary.origin);
        }
    }

    /// Whether this member may replace its state with a snapshot.
    ///
    /// This does not depend on whether the sender has diverged, because the evidence against a
    /// member is cleared when it is repaired.
    pub(super) fn accepts_snapshots(&self) -> bool {
        if !self.is_rejecting() {
            return true;
        }
        if self.has_stopped_serving()
            && !std::mem::replace(&mut self.state.lock().has_rejected_snapshot, true)
        {
            crate::log!(
                warn,
                remedy = "if the other members have the right data, run `coracle utl replace-data`",
                "this member takes no snapshot from the leader, because its data may differ"
            );
        }
        false
    }

    /// Re-evaluates the divergences against the current member table, and evicts peers that are not
    /// in it and have stopped sending messages.
    fn reevaluate(&self) {
        let mut state = self.state.lock();
        self.update_log(&mut state, |_| ());
        // Evict no peer while rejecting clients: one voter fewer could turn this member's minority
        // into a majority.
        if self.is_rejecting() {
            return;
        }
        let is_gone = |id: &u64| {
            let heard_at = state.peers.get(id).map_or(self.started_at, |peer| peer.last_contact);
            self.members.get(*id).is_none()
                && self.clock.since(heard_at) >= self.grace_period * PEER_EXPIRY_FACTOR
        };
        let diverged = state.divergence_log.differences.iter().map(|it| it.member.id);
        let gone: Vec<u64> = diverged.filter(is_gone).collect();
        state.peers.retain(|id, _| !gone.contains(id));
        self.update_log(&mut state, |it| it.differences.retain(|it| !gone.contains(&it.member.id)));
    }

    /// Updates the divergence log, and re-evaluates whether this member rejects clients.
    fn update_log(&self, state: &mut DetectorState, change: impl FnOnce(&mut DivergenceLog)) {
        let before = state.divergence_log.clone();
        change(&mut state.divergence_log);
        state.divergence_log.differences.retain(|it| !self.members.is_removed(it.member.id));
        for (member, peer) in &state.peers {
            state.divergence_log.record_agreement(*member, &peer.agreement);
        }
        let must_reject = state.divergence_log.tally(&self.members.list(), &self.lost_members);
        assert!(
            !must_reject || !state.divergence_log.differences.is_empty(),
            "a refusal has evidence"
        );
        assert_eq!(
            state.divergence_log.copy, before.copy,
            "only a repair gives a member other data"
        );
        if must_reject && !self.is_rejecting() {
            state.grace_deadline = self.clock.now() + self.grace_period;
            state.has_rejected_snapshot = false;
        }
        self.is_rejecting.store(must_reject, Ordering::Release);
        if state.divergence_log != before {
            state.is_dirty = true;
            self.changed.notify();
        }
    }
}

impl DetectorState {
    fn verdict_for(&self, member: u64) -> PeerVerdict {
        match self.wipe_status {
            WipeStatus::Wiped(_) => PeerVerdict::Wiped,
            _ if self.divergence_log.find(member).is_some() => PeerVerdict::Diverged,
            _ => PeerVerdict::Accept,
        }
    }
}
