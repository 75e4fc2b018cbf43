//! Decides whether a peer's state may replace the files of a damaged member.
//!
//! The peer may have lost data itself, and this member may have the only copy. So the state must
//! continue what this member knows to be committed. If the member cannot read enough of its files
//! to tell, a second member must have the same entries as the peer.

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::peers::Peers;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{LogId, Past, PeerResponse, Vote, VoteRequest};
use crate::lineage::LineageState;
use crate::lineage::compare::compare;

/// How often a member asks for a second member's confirmation, which may lag.
const CONFIRMATION_ROUNDS: u32 = 8;

/// What a damaged member can still read of its past.
#[derive(Default)]
pub(super) struct OwnPast {
    /// From the database.
    pub applied: Option<LineageState>,
    /// From an intact log.
    pub committed: Option<LogId>,
    /// From the file `members`. It lacks the latest entries, so it can only show a difference.
    pub noted: LineageState,
}

/// A state that a peer offers.
#[derive(Clone, Copy)]
pub(super) struct Offer<'a> {
    pub applied: LogId,
    /// `None` from an older release.
    pub past: Option<&'a Past>,
    /// Whether the member keeps its log, which then has to match the state.
    pub keeps_log: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Continuity {
    /// The state, with the log if that is kept, has all that the member knows to be committed.
    Continues,
    /// Nothing contradicts the state, but a second member must confirm it.
    Unknown,
}

impl OwnPast {
    /// The past that the member tells its peers.
    pub(super) fn told(&self) -> Past {
        self.applied.as_ref().unwrap_or(&self.noted).past_for(0)
    }

    /// The error is for the operator.
    pub(super) fn judge(&self, offer: Offer<'_>) -> Result<Continuity, String> {
        let only_last = LineageState::only(offer.applied).past_for(0);
        let theirs = offer.past.unwrap_or(&only_last);
        let logged = self.committed.map(LineageState::only);
        let readable = || self.applied.iter().chain(&logged);
        offer.check(&self.noted, theirs)?;
        let mut is_shown = readable().next().is_some();
        for own in readable() {
            is_shown &= offer.check(own, theirs)?;
        }
        // An older release cannot tell more than the last entry of its state.
        let is_older_with_log = offer.past.is_none() && offer.keeps_log;
        Ok(if is_shown || is_older_with_log { Continuity::Continues } else { Continuity::Unknown })
    }
}

impl Offer<'_> {
    /// Fails if this state, which has the past `theirs`, contradicts `own`. Otherwise returns
    /// whether it is known to continue it.
    fn check(&self, own: &LineageState, theirs: &Past) -> Result<bool, String> {
        let agreement = compare(own, theirs).map_err(|finding| {
            format!("its data differs from this member's: {}", finding.describe())
        })?;
        match own.applied > self.applied.index {
            // The repair compares a log that it keeps with a state that is behind it.
            true if self.keeps_log => Ok(true),
            true => Err(format!(
                "its data ends at entry {}, and this member has the committed entry {}",
                self.applied.index, own.applied
            )),
            false => Ok(own.applied == 0 || agreement.entries >= Some(own.applied)),
        }
    }
}

/// Whether another member than `source` has the entries of `offer`. `own_id` asks.
pub(super) async fn is_confirmed(
    peers: &Peers,
    own_id: u64,
    source: u64,
    offer: Offer<'_>,
) -> bool {
    // A pre-vote for term 0 changes nothing, and every release answers with the end of its log.
    let vote = Some(Vote { node_id: own_id, ..Vote::default() });
    let question = Request::PreVote(VoteRequest { vote, ..VoteRequest::default() });
    for _ in 0..CONFIRMATION_ROUNDS {
        let others = peers.targets.iter().filter(|target| target.id != source);
        let mut answers: FuturesUnordered<_> =
            others.map(|target| peers.call(target, question.clone(), peers.patience)).collect();
        while let Some(answer) = answers.next().await {
            if answer.is_ok_and(|answer| confirms(&answer, offer)) {
                return true;
            }
        }
        peers.runtime.sleep(peers.patience / CONFIRMATION_ROUNDS).await;
    }
    false
}

fn confirms(answer: &PeerResponse, offer: Offer<'_>) -> bool {
    let Some(Response::PreVote(log)) = &answer.response else { return false };
    let LogId { term, index, .. } = offer.applied;
    let Some(second) = &answer.past else {
        return log.last_log_id.is_some_and(|last| last.term == term && last.index >= index);
    };
    let offered =
        offer.past.map_or_else(|| LineageState::only(offer.applied), LineageState::of_past);
    compare(&offered, second).is_ok_and(|agreement| agreement.entries >= Some(index))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::coraclepb::TermStart;

    fn entry(term: u64, index: u64) -> LogId {
        LogId { term, index, node_id: 0 }
    }

    /// Term 1 begins at entry 1, and term 2 at entry `second`.
    fn past(origin: u64, second: u64, applied: u64) -> Past {
        let start = |term, index| TermStart { term, index, ..TermStart::default() };
        Past { origin, applied, terms: vec![start(1, 1), start(2, second)], ..Past::default() }
    }

    #[test]
    fn a_state_must_continue_what_the_member_can_read() {
        use Continuity::*;
        let own = || LineageState::of_past(&past(7, 10, 20));
        let database = OwnPast { applied: Some(own()), ..OwnPast::default() };
        let log = OwnPast { committed: Some(entry(2, 20)), ..OwnPast::default() };
        let note = OwnPast { noted: LineageState::of_record(own().record), ..OwnPast::default() };
        for (case, own, theirs, index, expected) in [
            ("the same cluster", &database, Some(past(7, 10, 30)), 30, Some(Continues)),
            ("another cluster", &database, Some(past(8, 10, 30)), 30, None),
            ("a rolled-back majority", &database, Some(past(7, 9, 30)), 30, None),
            ("fewer entries", &database, Some(past(7, 10, 15)), 15, None),
            ("an older release", &database, None, 30, Some(Unknown)),
            ("an older release with fewer entries", &database, None, 15, None),
            ("the log has the rest", &log, Some(past(7, 10, 15)), 15, Some(Continues)),
            ("another term at its commit", &log, Some(past(7, 25, 30)), 30, None),
            ("the log and an older release", &log, None, 30, Some(Continues)),
            ("nothing is readable", &note, Some(past(7, 10, 30)), 30, Some(Unknown)),
            ("the note shows another cluster", &note, Some(past(8, 10, 30)), 30, None),
        ] {
            let keeps_log = own.committed.is_some();
            let offer = Offer { applied: entry(2, index), past: theirs.as_ref(), keeps_log };
            assert_eq!(own.judge(offer).ok(), expected, "{case}");
        }
    }
}
