//! Decides whether a peer's state may replace the files of a corrupt member.
//!
//! The peer may have lost data itself, and this member may have the only copy. So the state must
//! extend what this member knows to be committed. If the member cannot read enough of its files to
//! tell, a second member must have the same entries as the peer.

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::peers::RepairPeers;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{LineageSummary, LogId, PeerResponse, Vote, VoteRequest};
use crate::lineage::LineageState;
use crate::lineage::compare::compare;

/// Maximum attempts to get a confirmation from a second member, which may be lagging.
const MAX_CONFIRMATION_ATTEMPTS: u32 = 8;

/// What a corrupt member can still read of its own lineage.
#[derive(Default)]
pub(super) struct LocalLineage {
    /// The applied lineage, if the database is readable.
    pub applied: Option<LineageState>,
    /// The last committed entry, if the log is intact.
    pub committed: Option<LogId>,
    /// The lineage from the file `members`. It lacks the latest entries, so it can prove a
    /// divergence but not continuity.
    pub from_member_file: LineageState,
}

/// The replicated state that a peer offers for a repair.
#[derive(Clone, Copy)]
pub(super) struct StateOffer<'a> {
    pub applied: LogId,
    pub summary: &'a LineageSummary,
    /// Whether the member keeps its log, which then has to match the state.
    pub keeps_log: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Continuity {
    /// The state, together with the log if it is kept, contains every entry that the member knows
    /// to be committed.
    Verified,
    /// Nothing contradicts the state, but a second member must confirm it.
    Unknown,
}

impl LocalLineage {
    /// The lineage summary that the member sends to its peers.
    pub(super) fn summary(&self) -> LineageSummary {
        self.applied.as_ref().unwrap_or(&self.from_member_file).summary_for(0)
    }

    /// Checks whether `offer` extends this member's lineage. The error is a message for the
    /// operator.
    pub(super) fn check_offer(&self, offer: StateOffer<'_>) -> Result<Continuity, String> {
        let logged = self.committed.map(LineageState::from_last_entry);
        let readable = || self.applied.iter().chain(&logged);
        offer.check(&self.from_member_file)?;
        let mut is_proven = readable().next().is_some();
        for own in readable() {
            is_proven &= offer.check(own)?;
        }
        Ok(if is_proven { Continuity::Verified } else { Continuity::Unknown })
    }
}

impl StateOffer<'_> {
    /// Fails if the offered state contradicts `own`. Otherwise returns whether it is known to
    /// extend `own`.
    fn check(&self, own: &LineageState) -> Result<bool, String> {
        let agreement = compare(own, self.summary).map_err(|finding| {
            format!("its data differs from this member's: {}", finding.describe())
        })?;
        match own.applied > self.applied.index {
            // A state that is behind the retained log is acceptable here; the repair compares the
            // two later.
            true if self.keeps_log => Ok(true),
            true => Err(format!(
                "its data ends at entry {}, and this member has the committed entry {}",
                self.applied.index, own.applied
            )),
            false => Ok(own.applied == 0 || agreement.entries_match_index >= Some(own.applied)),
        }
    }
}

/// Whether a member other than `source` confirms that it has the entries of `offer`. `own_id` is
/// the requesting member.
pub(super) async fn is_confirmed(
    peers: &RepairPeers,
    own_id: u64,
    source: u64,
    offer: StateOffer<'_>,
) -> bool {
    // Query with a pre-vote for term 0: it has no side effects, and the response carries the
    // member's lineage summary.
    let vote = Some(Vote { node_id: own_id, ..Vote::default() });
    let request = Request::PreVote(VoteRequest { vote, ..VoteRequest::default() });
    for _ in 0..MAX_CONFIRMATION_ATTEMPTS {
        let others = peers.targets.iter().filter(|target| target.id != source);
        let mut responses: FuturesUnordered<_> =
            others.map(|target| peers.call(target, request.clone(), peers.timeout)).collect();
        while let Some(response) = responses.next().await {
            if response.is_ok_and(|response| confirms_offer(&response, offer)) {
                return true;
            }
        }
        peers.runtime.sleep(peers.timeout / MAX_CONFIRMATION_ATTEMPTS).await;
    }
    false
}

fn confirms_offer(response: &PeerResponse, offer: StateOffer<'_>) -> bool {
    let PeerResponse { response: Some(Response::PreVote(_)), summary: Some(second) } = response
    else {
        return false;
    };
    compare(&LineageState::from_summary(offer.summary), second)
        .is_ok_and(|agreement| agreement.entries_match_index >= Some(offer.applied.index))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::coraclepb::TermStart;

    fn log_id(term: u64, index: u64) -> LogId {
        LogId { term, index, node_id: 0 }
    }

    /// A lineage summary in which term 1 starts at entry 1, and term 2 at entry `second`.
    fn summary(origin: u64, second: u64, applied: u64) -> LineageSummary {
        let start = |term, index| TermStart { term, index, ..TermStart::default() };
        LineageSummary {
            origin,
            applied,
            terms: vec![start(1, 1), start(2, second)],
            ..LineageSummary::default()
        }
    }

    #[test]
    fn an_offered_state_must_extend_the_readable_lineage() {
        use Continuity::*;
        let own = || LineageState::from_summary(&summary(7, 10, 20));
        let database = LocalLineage { applied: Some(own()), ..LocalLineage::default() };
        let log = LocalLineage { committed: Some(log_id(2, 20)), ..LocalLineage::default() };
        let note = LocalLineage {
            from_member_file: LineageState::from_record(own().record),
            ..LocalLineage::default()
        };
        for (case, own, theirs, index, expected) in [
            ("the same cluster", &database, summary(7, 10, 30), 30, Some(Verified)),
            ("another cluster", &database, summary(8, 10, 30), 30, None),
            ("a rolled-back majority", &database, summary(7, 9, 30), 30, None),
            ("fewer entries", &database, summary(7, 10, 15), 15, None),
            ("the log has the rest", &log, summary(7, 10, 15), 15, Some(Verified)),
            ("another term at its commit", &log, summary(7, 25, 30), 30, None),
            ("nothing is readable", &note, summary(7, 10, 30), 30, Some(Unknown)),
            ("the note shows another cluster", &note, summary(8, 10, 30), 30, None),
        ] {
            let keeps_log = own.committed.is_some();
            let offer = StateOffer { applied: log_id(2, index), summary: &theirs, keeps_log };
            assert_eq!(own.check_offer(offer).ok(), expected, "{case}");
        }
    }
}
