//! Validates messages and stored numbers, and rejects those that no correct member writes.
//!
//! openraft assumes everything that is checked here, and panics otherwise. The checks are
//! stateless, so they do not detect a member that is consistently wrong; `node/divergence` does
//! that.

use super::convert::Malformed;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;

/// Upper bound for terms and indexes. No cluster reaches it, and sums of valid numbers do not
/// overflow.
const MAX_TERM_OR_INDEX: u64 = 1 << 62;

pub(crate) fn check_term_or_index(term_or_index: u64) -> Result<(), Malformed> {
    require(term_or_index <= MAX_TERM_OR_INDEX, "a term or an index is impossibly high")
}

pub(crate) fn check_log_id(id: pb::LogId) -> Result<(), Malformed> {
    check_term_or_index(id.term.max(id.index))
}

/// Checks a request to the member `own_id`.
pub(crate) fn check_request(request: &Request, own_id: u64) -> Result<(), Malformed> {
    match request {
        Request::AppendEntries(append) => check_append(append, own_id),
        Request::Vote(asked) => {
            let is_candidate = |vote: pb::Vote| !vote.committed && vote.node_id != own_id;
            require(asked.vote.is_none_or(is_candidate), "a vote request from no candidate")?;
            check_numbers(asked.vote, &[asked.last_log_id])
        }
        Request::PreVote(asked) => check_numbers(asked.vote, &[asked.last_log_id]),
        Request::TransferLeader(transfer) => check_numbers(transfer.from, &[transfer.last_log_id]),
        // Only the last chunk reaches openraft.
        Request::Snapshot(chunk) if chunk.done => {
            let membership = chunk.membership.as_ref().and_then(|it| it.log_id);
            let index = |id: Option<pb::LogId>| id.map(|id| id.index);
            require(index(membership) <= index(chunk.last_log_id), "a membership after its state")?;
            let ids = [membership, chunk.last_log_id];
            chunk.vote.map_or(Ok(()), |vote| check_leader(vote, own_id, ids.into_iter().flatten()))
        }
        Request::Snapshot(chunk) => check_numbers(chunk.vote, &[chunk.last_log_id]),
        _ => Ok(()),
    }
}

pub(crate) fn check_response(response: &Response) -> Result<(), Malformed> {
    match response {
        Response::AppendEntries(answer) => check_numbers(answer.vote, &[answer.matching]),
        Response::Vote(answer) | Response::PreVote(answer) => {
            check_numbers(answer.vote, &[answer.last_log_id, answer.committed])
        }
        Response::Snapshot(answer) => check_numbers(answer.vote, &[]),
        _ => Ok(()),
    }
}

fn check_append(append: &pb::AppendEntries, own_id: u64) -> Result<(), Malformed> {
    // A missing vote or log ID is reported where the message is converted.
    let Some(vote) = append.vote else { return Ok(()) };
    let entries = append.entries.iter().filter_map(|entry| entry.log_id);
    let sent = append.prev_log_id.into_iter().chain(entries.clone());
    check_leader(vote, own_id, sent.clone().chain(append.leader_commit))?;
    let first = append.prev_log_id.map_or(0, |previous| previous.index + 1);
    require(entries.zip(first..).all(|(id, index)| id.index == index), "entries with a gap")?;
    if let Some(commit) = append.leader_commit {
        let fits = |id| are_log_ids_compatible(id, commit);
        require(sent.clone().all(fits), "a commit that is not in the leader's log")?;
    }
    Ok(())
}

/// Checks the vote of a leader, and the IDs of entries in its log.
fn check_leader(
    vote: pb::Vote,
    own_id: u64,
    ids: impl Iterator<Item = pb::LogId>,
) -> Result<(), Malformed> {
    check_term_or_index(vote.term)?;
    require(vote.committed && vote.node_id != own_id, "entries from no leader")?;
    let mut before = None;
    for id in ids {
        check_log_id(id)?;
        require(id.term <= vote.term, "an entry of a later term than its leader's")?;
        let is_in_order =
            before.replace(id).is_none_or(|before| are_log_ids_compatible(before, id));
        require(is_in_order, "an entry of an earlier term than the one before it")?;
    }
    Ok(())
}

/// Whether both entries can be in the same log, whose terms never decrease.
fn are_log_ids_compatible(one: pb::LogId, other: pb::LogId) -> bool {
    one.term == other.term || one.term.cmp(&other.term) == one.index.cmp(&other.index)
}

fn check_numbers(vote: Option<pb::Vote>, ids: &[Option<pb::LogId>]) -> Result<(), Malformed> {
    check_term_or_index(vote.unwrap_or_default().term)?;
    ids.iter().flatten().copied().try_for_each(check_log_id)
}

fn require(condition: bool, reason: &'static str) -> Result<(), Malformed> {
    if condition { Ok(()) } else { Err(Malformed(reason)) }
}
