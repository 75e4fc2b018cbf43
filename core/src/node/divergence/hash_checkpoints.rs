//! Proposes the marks at which members begin their digests again, and hashes the data at each.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Comparison, Peer};
use crate::api::coraclepb::finding::Kind;
use crate::api::coraclepb::{ComparisonMark, StoredHash};
use crate::lineage::Mark;
use crate::mvcc::{HashKvSteps, Store};
use crate::node::failure::storage::Healing;
use crate::node::leader::proposals::Propose;
use crate::node::leader::state::Leadership;
use crate::platform::Runtime;
use crate::platform::{Worker, in_steps};

/// The shortest pause between two marks of one leader, in election timeouts.
const PAUSE_TIMEOUTS: u32 = 5;

pub(in crate::node) struct Marks {
    pub comparison: Arc<Comparison>,
    pub leadership: Arc<Leadership>,
    pub healing: Arc<Healing>,
    pub store: Arc<Store>,
    pub worker: Arc<dyn Worker>,
    pub election_timeout: Duration,
    /// `--compare-interval`
    pub interval: Duration,
    pub runtime: Runtime,
}

/// The leader's lineage at one moment.
#[derive(Clone, Copy, Default)]
struct Own {
    applied: u64,
    origin: u64,
    digest_start: Option<u64>,
    marked_unix_millis: u64,
}

impl Marks {
    /// On the leader: proposes a mark whenever one is needed.
    pub(in crate::node) async fn propose(&self, proposer: &dyn Propose) {
        let mut earlier = self.own();
        let mut has_led = false;
        loop {
            self.runtime.sleep(self.election_timeout).await;
            let own = self.own();
            // A member that has not reached the entry that changed these does not lack them.
            let is_steady =
                (own.origin, own.digest_start) == (earlier.origin, earlier.digest_start);
            let since = std::mem::replace(&mut earlier, own).applied;
            let role = self.leadership.role();
            let is_settled = std::mem::replace(&mut has_led, role.is_leader) && role.is_leader;
            let is_postponed = self.comparison.postpones_marks.load(Ordering::Relaxed);
            if is_settled
                && is_steady
                && !is_postponed
                && let Some(mark) = self.due(own, since)
            {
                assert!(own.origin == 0 || mark.origin == own.origin, "a known origin stays");
                // After a failure, a later round proposes it again.
                let _ = proposer.propose_mark(role.term, mark).await;
                self.runtime.sleep(self.election_timeout * PAUSE_TIMEOUTS).await;
            }
        }
    }

    fn own(&self) -> Own {
        let lineage = self.comparison.lineage.state();
        Own {
            applied: lineage.applied,
            origin: lineage.record.origin,
            digest_start: lineage.digest_start,
            marked_unix_millis: lineage.record.marked_unix_millis,
        }
    }

    /// The mark that is needed now. Only members that have applied the entry `since` can need one.
    fn due(&self, own: Own, since: u64) -> Option<ComparisonMark> {
        let Comparison { members, platform, .. } = &*self.comparison;
        let mut others = members.list();
        others.retain(|member| member.id != self.comparison.own.member_id);
        let state = self.comparison.state.lock();
        let peers = others.iter().filter(|member| state.ledger.of(member.id).is_none());
        let peers = peers.filter_map(|member| state.peers.get(&member.id));
        let peers: Vec<&Peer> = peers.filter(|peer| peer.applied.is_some()).collect();
        let mut current = peers.iter().filter(|peer| peer.applied >= Some(since)).peekable();
        current.peek()?;

        // A member that applied the first command under an older release lacks the origin. So the
        // leader invents one only if all members have answered that they have none.
        let equal = peers.iter().filter(|peer| peer.agreement.entries.is_some());
        let known = [own.origin].into_iter().chain(equal.map(|it| it.origin)).find(|it| *it != 0);
        let has_none = |peer: &&Peer| peer.origin == 0 && peer.applied >= Some(since);
        let invents = peers.len() == others.len() && peers.iter().all(has_none);
        let gives_origin = own.origin == 0 && (known.is_some() || invents);

        let is_lacking = own.digest_start.is_none()
            || current.any(|it| {
                it.digest_start != own.digest_start || (it.origin == 0 && own.origin != 0)
            });
        let age = Duration::from_millis(platform.unix_millis().abs_diff(own.marked_unix_millis));
        let is_old = !self.interval.is_zero() && age >= self.interval;
        // A member that has restarted since a difference can take a side only at a new mark.
        let is_undecided = self.comparison.is_refusing()
            && state.ledger.differences.iter().any(|it| {
                matches!(it.finding.kind(), Kind::Changes | Kind::Stored)
                    && own.digest_start <= Some(it.finding.index)
            });
        // After a rollback, this leader may lack entries of its own term that a peer has applied.
        // That looks like a lag until it has another entry in their place.
        let is_overtaken =
            own.applied == since && peers.iter().any(|peer| peer.applied > Some(own.applied));
        (gives_origin || is_lacking || is_old || is_undecided || is_overtaken).then(|| {
            ComparisonMark {
                origin: known.or_else(|| invents.then(|| platform.random())).unwrap_or(0),
                unix_millis: platform.unix_millis(),
            }
        })
    }

    /// Hashes the keys at each mark that this member applies.
    pub(in crate::node) async fn hash(&self) {
        let lineage = &self.comparison.lineage;
        loop {
            lineage.marked.notified().await;
            let Some(Mark { index, revision, others }) = lineage.state().unhashed.take() else {
                continue;
            };
            let store = self.store.clone();
            // The scrub checks large values against their checksums.
            let mut steps = HashKvSteps::new(revision).trusting_checksums();
            match in_steps(&self.worker, move || steps.step(&store)).await {
                Ok(Ok(hash)) => {
                    let (compact_revision, keys) = (hash.compact_revision, hash.hash);
                    lineage.state().stored =
                        Some(StoredHash { index, compact_revision, keys, others });
                    crate::log!(info, index, revision, "hashed the stored data for a comparison");
                }
                Ok(Err(error)) => {
                    crate::log!(info, index, %error, "skipped a comparison of the stored data");
                }
                Err(fatal) => drop(self.healing.report(fatal)),
            }
        }
    }
}
