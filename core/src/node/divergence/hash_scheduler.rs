//! Proposes hash checkpoints, at which members restart their digests, and hashes the stored data at
//! each checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{DivergenceDetector, PeerLineage};
use crate::api::coraclepb::divergence_evidence::Kind;
use crate::api::coraclepb::{ComparisonMark, StoredHash};
use crate::lineage::HashCheckpoint;
use crate::mvcc::{HashKvSteps, Store};
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::leader::proposals::Propose;
use crate::node::leader::state::LeaderState;
use crate::platform::Runtime;
use crate::platform::{Worker, run_in_steps};

/// The minimum interval between two hash checkpoints of one leader, in election timeouts.
const MIN_CHECKPOINT_INTERVAL_FACTOR: u32 = 5;

pub(in crate::node) struct HashScheduler {
    pub detector: Arc<DivergenceDetector>,
    pub leader_state: Arc<LeaderState>,
    pub failure_policy: Arc<StorageFailurePolicy>,
    pub store: Arc<Store>,
    pub worker: Arc<dyn Worker>,
    pub election_timeout: Duration,
    /// `--compare-interval`
    pub interval: Duration,
    pub runtime: Runtime,
}

/// A point-in-time copy of the leader's lineage state.
#[derive(Clone, Copy, Default)]
struct LeaderLineage {
    applied: u64,
    origin: u64,
    digest_start: Option<u64>,
    checkpoint_unix_millis: u64,
}

impl HashScheduler {
    /// On the leader: proposes a hash checkpoint whenever one is needed.
    pub(in crate::node) async fn propose_checkpoints(&self, proposer: &dyn Propose) {
        let mut earlier = self.leader_lineage();
        let mut has_led = false;
        loop {
            self.runtime.sleep(self.election_timeout).await;
            let own = self.leader_lineage();
            // Skip the round after a change of origin or digest start, because a peer that differs
            // may just not have applied the change yet.
            let is_steady =
                (own.origin, own.digest_start) == (earlier.origin, earlier.digest_start);
            let since = std::mem::replace(&mut earlier, own).applied;
            let role = self.leader_state.role();
            let is_settled = std::mem::replace(&mut has_led, role.is_leader) && role.is_leader;
            let is_postponed = self.detector.postpones_checkpoints.load(Ordering::Relaxed);
            if is_settled
                && is_steady
                && !is_postponed
                && let Some(checkpoint) = self.needed_checkpoint(own, since)
            {
                assert!(own.origin == 0 || checkpoint.origin == own.origin, "a known origin stays");
                // On failure, a later round retries.
                let _ = proposer.propose_hash_checkpoint(role.term, checkpoint).await;
                self.runtime.sleep(self.election_timeout * MIN_CHECKPOINT_INTERVAL_FACTOR).await;
            }
        }
    }

    fn leader_lineage(&self) -> LeaderLineage {
        let lineage = self.detector.lineage.state();
        LeaderLineage {
            applied: lineage.applied,
            origin: lineage.record.origin,
            digest_start: lineage.digest_start,
            checkpoint_unix_millis: lineage.record.marked_unix_millis,
        }
    }

    /// The hash checkpoint to propose now, if any. Only peers that have applied index `since` can
    /// trigger one.
    fn needed_checkpoint(&self, own: LeaderLineage, since: u64) -> Option<ComparisonMark> {
        let DivergenceDetector { members, platform, .. } = &*self.detector;
        let mut others = members.list();
        others.retain(|member| member.id != self.detector.identity.member_id);
        let state = self.detector.state.lock();
        let peers = others.iter().filter(|member| state.divergence_log.find(member.id).is_none());
        let peers = peers.filter_map(|member| state.peers.get(&member.id));
        let peers: Vec<&PeerLineage> = peers.filter(|peer| peer.applied.is_some()).collect();
        let mut current = peers.iter().filter(|peer| peer.applied >= Some(since)).peekable();
        current.peek()?;

        // A member that applied the first command before 0.4.0 lacks the origin, although others
        // may have it. The leader therefore generates an origin only if all members have reported
        // that they have none.
        let equal = peers.iter().filter(|peer| peer.agreement.entries_match_index.is_some());
        let known = [own.origin].into_iter().chain(equal.map(|it| it.origin)).find(|it| *it != 0);
        let has_none = |peer: &&PeerLineage| peer.origin == 0 && peer.applied >= Some(since);
        let invents = peers.len() == others.len() && peers.iter().all(has_none);
        let gives_origin = own.origin == 0 && (known.is_some() || invents);

        let is_lacking = own.digest_start.is_none()
            || current.any(|it| {
                it.digest_start != own.digest_start || (it.origin == 0 && own.origin != 0)
            });
        let age =
            Duration::from_millis(platform.unix_millis().abs_diff(own.checkpoint_unix_millis));
        let is_old = !self.interval.is_zero() && age >= self.interval;
        // A member that has restarted since a divergence needs a new checkpoint before its data can
        // be compared with either side.
        let is_undecided = self.detector.is_rejecting()
            && state.divergence_log.differences.iter().any(|it| {
                matches!(it.finding.kind(), Kind::Changes | Kind::Stored)
                    && own.digest_start <= Some(it.finding.index)
            });
        // After its data directory was rolled back, this leader may lack entries of its own term
        // that a peer has applied. That is indistinguishable from lag until the leader appends a
        // different entry at the same index.
        let is_overtaken =
            own.applied == since && peers.iter().any(|peer| peer.applied > Some(own.applied));
        (gives_origin || is_lacking || is_old || is_undecided || is_overtaken).then(|| {
            ComparisonMark {
                origin: known.or_else(|| invents.then(|| platform.random())).unwrap_or(0),
                unix_millis: platform.unix_millis(),
            }
        })
    }

    /// Hashes the stored keys at each hash checkpoint that this member applies.
    pub(in crate::node) async fn hash_at_checkpoints(&self) {
        let lineage = &self.detector.lineage;
        loop {
            lineage.checkpoint_applied.notified().await;
            let Some(HashCheckpoint { index, revision, non_key_hash }) =
                lineage.state().pending_checkpoint.take()
            else {
                continue;
            };
            let store = self.store.clone();
            // Large values need not be read: the scrub verifies them against their checksums.
            let mut steps = HashKvSteps::new(revision).trusting_checksums();
            match run_in_steps(&self.worker, move || steps.step(&store)).await {
                Ok(Ok(hash)) => {
                    let (compact_revision, keys) = (hash.compact_revision, hash.hash);
                    lineage.state().stored_hash =
                        Some(StoredHash { index, compact_revision, keys, others: non_key_hash });
                    crate::log!(info, index, revision, "hashed the stored data for a comparison");
                }
                Ok(Err(error)) => {
                    crate::log!(info, index, %error, "skipped a comparison of the stored data");
                }
                Err(fatal) => drop(self.failure_policy.report(fatal)),
            }
        }
    }
}
