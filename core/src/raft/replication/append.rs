//! Sends one `AppendEntries` to a member, and records the response.

use std::time::Duration;

use futures_util::FutureExt;
use openraft::AsyncRuntime;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::platform::TransportError;
use crate::raft::hedge::hedged_request;
use crate::raft::network::Peer;
use crate::raft::runtime;
use crate::raft::types::{Entry, LogId, Vote};
use crate::trace::{Event, Note};

/// The Raft paper's `AppendEntries` request.
#[derive(Clone)]
pub(in crate::raft) struct AppendMessage {
    pub vote: Vote,
    pub prev_log_id: Option<LogId>,
    pub entries: Vec<Entry>,
    pub commit: Option<LogId>,
    /// Whether the preceding entry is in a message that is still in flight.
    pub is_pipelined: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum AppendOutcome {
    /// The member has stored everything up to the end of the message.
    Stored,
    /// The member lacks the previous entry.
    Conflict,
    HigherVote(Vote),
}

pub(in crate::raft) type AppendCallResult = Result<AppendOutcome, TransportError>;

impl AppendMessage {
    /// Removes the entries of the leader's own term if entries of older terms precede them. Returns
    /// whether it removed any.
    pub(super) fn trim_current_term(&mut self) -> bool {
        let term = self.vote.leader_id.term;
        let older = self.entries.partition_point(|entry| entry.log_id.leader_id.term < term);
        older > 0 && self.entries.drain(older..).count() > 0
    }

    /// The last entry that the receiver has if it accepts this message.
    pub(super) fn last_log_id(&self) -> Option<LogId> {
        self.entries.last().map(|entry| entry.log_id).or(self.prev_log_id)
    }
}

pub(super) async fn append<R: AsyncRuntime>(
    peer: Peer<R>,
    message: AppendMessage,
    timeout: Duration,
) -> AppendCallResult {
    let (context, end, has_entries) =
        (&peer.context, message.last_log_id(), !message.entries.is_empty());
    let AppendMessage { vote, prev_log_id: previous, entries, commit, is_pipelined } = message;
    assert_eq!(vote.leader_id.voted_for, context.host.identity.member_id);
    assert!(vote.committed, "only a leader sends entries");
    context.log.only_voter().record_commit_sent(commit.map_or(0, |commit| commit.index));
    // As a follower, this member may have heard of a commit beyond its log. If those entries
    // were then lost everywhere, the receiver would try to apply entries that do not exist.
    let commit = commit.filter(|commit| {
        commit.index < context.log.first_index()
            || context.log.term_at(commit.index) == Some(commit.leader_id.term)
            || commit.leader_id.term == vote.leader_id.term
    });
    let mut request = pb::AppendEntries {
        vote: Some(vote.into()),
        prev_log_id: previous.map(Into::into),
        entries: entries.into_iter().map(Into::into).collect(),
        leader_commit: commit.map(Into::into),
        pipelined: is_pipelined,
        ..Default::default()
    };
    let stamp = {
        let mut state = context.state();
        if state.followers.has_stepped_down(vote.leader_id.term) {
            return Err(TransportError::Unreachable("this leader has resigned".to_owned()));
        }
        request.quorum_silence_millis = state.followers.quorum_silence.as_millis() as u64;
        request.call_back = state.followers.requests_reachability_check;
        request.cannot_commit = state.followers.is_commit_stalled;
        request.keep_from = state.keep_from.filter(|_| context.options.keeps_log_for_lagging);
        state.read_confirmations.next_stamp(vote.leader_id.term, context.now())
    };

    if let Some(end) = end.filter(|_| has_entries) {
        peer.with_contact(|contact| contact.store_time.record_sent(end.index, context.now()));
    }

    let malformed = || TransportError::Broken("not the answer to append entries".to_owned());
    let response = peer.call(Request::AppendEntries(request), timeout).await;
    let response = response.inspect_err(|_| {
        peer.with_contact(|contact| contact.record_failure(context.now(), &context.timeouts));
    })?;
    let Response::AppendEntries(response) = response else { return Err(malformed()) };
    let outcome = match (response.kind(), response.vote) {
        (Kind::Success, _) => AppendOutcome::Stored,
        (Kind::Conflict, _) => AppendOutcome::Conflict,
        (Kind::HigherVote, Some(higher)) => AppendOutcome::HigherVote(higher.into()),
        // A member stores a message completely or not at all.
        (Kind::HigherVote, None) | (Kind::PartialSuccess, _) => return Err(malformed()),
    };

    peer.with_contact(|contact| {
        contact.last_heard = context.now();
        contact.cannot_reach_leader = response.cannot_call_leader;
        contact.has_watchers = response.has_watchers;
    });
    if outcome == AppendOutcome::Stored {
        let stored = end.map_or(0, |end| end.index);
        peer.with_contact(|contact| contact.store_time.record_acked(stored, context.now()));
        if let (true, Some(LogId { index: upto, .. })) = (has_entries, end) {
            let note = Note::Acknowledged { member: peer.id, upto };
            context.host.trace.emit(|| Event::Note(note));
        }
        let promise = Duration::from_millis(response.lease_millis);
        let mut state = context.state();
        state.ack_tracker.record(peer.id, vote, end);
        state.read_confirmations.record_response(peer.id, stamp, promise);
    }
    Ok(outcome)
}

/// Sends a heartbeat, and resends it until a response arrives: otherwise, after one lost
/// message, the follower would get no heartbeat for the whole timeout.
pub(in crate::raft) async fn heartbeat<R: AsyncRuntime>(
    peer: Peer<R>,
    message: AppendMessage,
) -> AppendCallResult {
    assert!(message.entries.is_empty());
    let (timeouts, start) = (&peer.context.timeouts, peer.context.now());
    let send = || {
        let mut message = message.clone();
        // Refresh the commit index on each resend, because over a slow link it advances while
        // the first copy is in flight.
        let newest = empty_append(&peer, message.vote.leader_id.term).commit;
        message.commit = message.commit.max(newest);
        append(peer.clone(), message, timeouts.longest_round_trip).boxed()
    };
    let outcome = hedged_request(runtime::<R>(), timeouts.heartbeat, timeouts.resend, send).await?;
    let round_trip = peer.context.since(start).min(timeouts.longest_round_trip);
    peer.with_contact(|contact| contact.round_trip = round_trip);
    Ok(outcome)
}

/// A message without entries, from this member as the leader of `term`.
pub(in crate::raft) fn empty_append<R: AsyncRuntime>(peer: &Peer<R>, term: u64) -> AppendMessage {
    let vote = Vote::new_committed(term, peer.context.host.identity.member_id);
    // Until a leader has committed an entry of its own, its commit index may be stale.
    let commit = peer.context.log.hard_state().1.filter(|entry| entry.leader_id.term == term);
    let prev_log_id = peer.context.state().ack_tracker.last_acked(peer.id, vote);
    AppendMessage { vote, prev_log_id, entries: Vec::new(), commit, is_pipelined: false }
}
