//! Elections while this member may lack entries that it has acknowledged.
//!
//! Its log may be an older copy, restored while it was down. With its vote, a leader that lacks
//! committed entries could be elected, or this member could become that leader. So until a leader
//! has shown that this member has all committed entries, it only takes part in electing the member
//! with the longest log that it can find: if one of the running members still has the entries, that
//! member becomes leader. If it does not within [`VETO_TIMEOUTS`], for example because its disk
//! hangs, any candidate will do that has all entries which a voter has reported as committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use openraft::AsyncRuntime;

use super::consensus::Consensus;
use super::election::LOOKS;
use super::network::NetworkFactory;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::etcdserverpb::Member;
use crate::platform::{PeerTarget, TransportError};

/// For how many election timeouts this member refuses candidates in favour of a longer log.
const VETO_TIMEOUTS: u32 = 10;

/// Returns the members that vote by the last membership in this member's log.
type Voters = Box<dyn Fn() -> BTreeSet<u64> + Send + Sync>;

/// The end of a log, as Raft compares them.
type Place = Option<(u64, u64)>;

/// What this member has learned about its log since it started.
#[derive(Default)]
pub struct Completeness {
    started: OnceLock<Started>,
    /// Whether a leader has shown that this member has all committed entries, or its log is new.
    is_whole: AtomicBool,
    /// The last answers of the other voters, and when they arrived. A member that refuses
    /// connections counts as one without entries.
    ends: Mutex<BTreeMap<u64, (Place, Duration)>>,
    /// The last entry that another voter has reported as committed.
    committed: Mutex<Place>,
    /// When it first refused a candidate in favour of a longer log.
    first_veto: OnceLock<Duration>,
}

struct Started {
    at: Duration,
    /// Only these members can become leaders. The member table may be behind the log.
    voters: Voters,
}

/// The position by which Raft compares the ends of logs.
fn place(last: Option<pb::LogId>) -> Place {
    last.map(|last| (last.term, last.index))
}

/// Whether the receiver of `message` has all entries that its sender knows to be committed.
pub(super) fn completes(message: &pb::AppendEntries) -> bool {
    let last = message.entries.last().map_or(message.prev_log_id, |entry| entry.log_id);
    message.leader_commit.is_some() && place(last) >= place(message.leader_commit)
}

impl Completeness {
    /// Called once, when Raft has started.
    pub(super) fn watch_voters(&self, voters: Voters, at: Duration) {
        // A second call would bring the same function.
        let _ = self.started.set(Started { at, voters });
    }

    fn committed(&self) -> MutexGuard<'_, Place> {
        self.committed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ends(&self) -> MutexGuard<'_, BTreeMap<u64, (Place, Duration)>> {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NetworkFactory {
    /// Records that this member has all committed entries.
    pub(super) fn note_whole(&self) {
        self.completeness.is_whole.store(true, Ordering::Relaxed);
    }

    /// Whether this member is known to have all entries that it has acknowledged.
    pub(super) fn is_whole(&self) -> bool {
        self.completeness.is_whole.load(Ordering::Relaxed)
    }

    /// How long an answer counts, and how long this member waits for the first ones after its
    /// start. Where a round trip takes longer, no leader can be elected.
    fn patience(&self) -> Duration {
        self.options.election_timeout * 2
    }

    fn other_voters(&self) -> Vec<Member> {
        let started = self.completeness.started.get();
        let voters = started.map_or_else(BTreeSet::new, |started| (started.voters)());
        let votes = |member: &Member| match voters.is_empty() {
            // Raft reports no voters before it has read the log.
            true => !member.is_learner,
            false => voters.contains(&member.id),
        };
        let members = self.members.list().into_iter();
        members.filter(|member| member.id != self.own.member_id && votes(member)).collect()
    }

    /// The ends of the logs of all running voters except this member and `candidate`; `None` while
    /// answers are missing.
    fn other_ends(&self, candidate: u64) -> Option<Vec<Place>> {
        let now = self.meters.now();
        let started = self.completeness.started.get().map_or(now, |started| started.at);
        let waits = now.saturating_sub(started) < self.patience();
        let known = self.completeness.ends();
        let mut ends = Vec::new();
        for voter in self.other_voters().iter().filter(|voter| voter.id != candidate) {
            match known.get(&voter.id) {
                Some((end, at)) if now.saturating_sub(*at) < self.patience() => ends.push(*end),
                _ if waits => return None,
                _ => {}
            }
        }
        Some(ends)
    }

    /// Whether this member can already tell which logs are longer than its own.
    pub(super) fn may_stand(&self) -> bool {
        self.is_whole() || self.other_ends(self.own.member_id).is_some()
    }

    /// Whether this member may help the sender of `request`, which may be itself, to become leader.
    pub(super) async fn may_elect<R: AsyncRuntime>(&self, request: &pb::VoteRequest) -> bool {
        let candidate = request.vote.map_or(0, |vote| vote.node_id);
        // The candidate cannot wait longer than an election timeout.
        for _ in 0..LOOKS / 4 {
            if self.is_whole() || request.leadership_transfer {
                return true;
            }
            if let Some(ends) = self.other_ends(candidate) {
                let theirs = place(request.last_log_id);
                let is_longest = ends.into_iter().all(|end| end <= theirs);
                return theirs >= *self.completeness.committed()
                    && (is_longest || self.has_veto_ended());
            }
            R::sleep(self.options.election_timeout / LOOKS).await;
        }
        false
    }

    /// Starts the veto's time at the first call.
    fn has_veto_ended(&self) -> bool {
        let first = self.completeness.first_veto.get_or_init(|| self.meters.now());
        self.meters.since(*first) >= self.options.election_timeout * VETO_TIMEOUTS
    }

    /// Asks a voter for the end of its log. The request changes nothing there.
    async fn ask_for_end(self, id: u64, target: PeerTarget) {
        let vote = pb::Vote { node_id: self.own.member_id, ..Default::default() };
        let question = pb::VoteRequest { vote: Some(vote), ..Default::default() };
        let request = pb::PeerRequest { request: Some(Request::PreVote(question)), asker: None };
        let end = match self.transport.call(target, request, self.patience()).await {
            Ok(pb::PeerResponse { response: Some(Response::PreVote(answer)) }) => {
                let mut committed = self.completeness.committed();
                *committed = place(answer.committed).max(*committed);
                place(answer.last_log_id)
            }
            Ok(_) | Err(TransportError::Timeout(_)) => return,
            Err(_) => None,
        };
        self.completeness.ends().insert(id, (end, self.meters.now()));
    }
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Asks the other voters for the ends of their logs, until this member is known to have all
    /// committed entries.
    pub async fn compare_logs(&self) {
        while !self.network.is_whole() {
            for voter in self.network.other_voters() {
                let id = voter.id;
                let target = self.network.members.target(voter);
                drop(R::spawn(self.network.clone().ask_for_end(id, target)));
            }
            R::sleep(self.options.election_timeout / 2).await;
        }
    }
}
