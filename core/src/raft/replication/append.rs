//! Sends one `AppendEntries` to a member, and records what the answer proves.

use std::time::Duration;

use futures_util::FutureExt;
use openraft::AsyncRuntime;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::platform::TransportError;
use crate::raft::ask::ask_until_answered;
use crate::raft::network::Peer;
use crate::raft::runtime;
use crate::raft::types::{Entry, LogId, Vote};
use crate::trace::{Event, Note};

/// The paper's `AppendEntries`.
#[derive(Clone)]
pub(in crate::raft) struct Append {
    pub vote: Vote,
    pub previous: Option<LogId>,
    pub entries: Vec<Entry>,
    pub commit: Option<LogId>,
    /// Whether `previous` is in a message that is still unanswered.
    pub is_pipelined: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Answer {
    /// The member has stored everything up to the end of the message.
    Stored,
    /// It lacks the previous entry.
    Conflict,
    HigherVote(Vote),
}

pub(in crate::raft) type Answered = Result<Answer, TransportError>;

impl Append {
    /// Removes the leader's own entries if older ones precede them. Returns whether it did.
    pub(super) fn keep_older_terms(&mut self) -> bool {
        let term = self.vote.leader_id.term;
        let older = self.entries.partition_point(|entry| entry.log_id.leader_id.term < term);
        older > 0 && self.entries.drain(older..).count() > 0
    }

    /// The last entry that the receiver has if it accepts this message.
    pub(super) fn end(&self) -> Option<LogId> {
        self.entries.last().map(|entry| entry.log_id).or(self.previous)
    }
}

impl<R: AsyncRuntime> Peer<R> {
    pub(super) async fn append(self, message: Append, timeout: Duration) -> Answered {
        let (context, end, has_entries) =
            (&self.context, message.end(), !message.entries.is_empty());
        let Append { vote, previous, entries, commit, is_pipelined } = message;
        assert_eq!(vote.leader_id.voted_for, context.host.own.member_id);
        assert!(vote.committed, "only a leader sends entries");
        context.log.only_voter().tell(commit.map_or(0, |commit| commit.index));
        let mut request = pb::AppendEntries {
            vote: Some(vote.into()),
            prev_log_id: previous.map(Into::into),
            entries: entries.into_iter().map(Into::into).collect(),
            leader_commit: commit.map(Into::into),
            pipelined: is_pipelined,
            ..Default::default()
        };
        let ticket = {
            let mut state = context.state();
            if state.followers.has_resigned(vote.leader_id.term) {
                return Err(TransportError::Unreachable("this leader has resigned".to_owned()));
            }
            request.quorum_silence_millis = state.followers.quorum_silence.as_millis() as u64;
            request.call_back = state.followers.call_back;
            request.cannot_commit = state.followers.cannot_commit;
            request.keep_from = state.keep_from.filter(|_| context.options.keeps_log_for_lagging);
            state.confirmations.ticket(vote.leader_id.term, context.now())
        };

        if let Some(end) = end.filter(|_| has_entries && context.options.tolerates_slowness) {
            self.with_contact(|contact| contact.store_time.note_sent(end.index, context.now()));
        }

        let malformed = || TransportError::Broken("not the answer to append entries".to_owned());
        let response = self.call(Request::AppendEntries(request), timeout).await;
        let response = response.inspect_err(|_| {
            self.with_contact(|contact| contact.note_failure(context.now(), &context.timeouts));
        })?;
        let Response::AppendEntries(response) = response else { return Err(malformed()) };
        let answer = match (response.kind(), response.vote) {
            (Kind::Success, _) => Answer::Stored,
            (Kind::Conflict, _) => Answer::Conflict,
            (Kind::HigherVote, Some(higher)) => Answer::HigherVote(higher.into()),
            // Members of all releases store a message as a whole.
            (Kind::HigherVote, None) | (Kind::PartialSuccess, _) => return Err(malformed()),
        };

        self.with_contact(|contact| {
            contact.heard = context.now();
            contact.cannot_call = response.cannot_call_leader;
        });
        if answer == Answer::Stored {
            let stored = end.map_or(0, |end| end.index);
            self.with_contact(|contact| contact.store_time.note_stored(stored, context.now()));
            if let (true, Some(LogId { index: upto, .. })) = (has_entries, end) {
                let note = Note::Acknowledged { member: self.id, upto };
                context.host.trace.emit(|| Event::Note(note));
            }
            let promise = Duration::from_millis(response.lease_millis);
            let mut state = context.state();
            state.acknowledged.note(self.id, vote, end);
            state.confirmations.note_answer(self.id, ticket, promise);
        }
        Ok(answer)
    }

    /// Sends a message without entries, and repeats it until there is an answer: otherwise one lost
    /// message would silence the leader for the whole time limit.
    pub(in crate::raft) async fn heartbeat(self, message: Append) -> Answered {
        assert!(message.entries.is_empty());
        let (timeouts, start) = (&self.context.timeouts, self.context.now());
        let ask = || {
            let mut message = message.clone();
            if self.context.options.tolerates_slowness {
                // Over a slow link, entries are committed while the first copy is under way.
                let newest = self.empty_append(message.vote.leader_id.term).commit;
                message.commit = message.commit.max(newest);
            }
            self.clone().append(message, timeouts.longest_round_trip).boxed()
        };
        let answer =
            ask_until_answered(runtime::<R>(), timeouts.heartbeat, timeouts.repeat, ask).await?;
        let round_trip = self.context.since(start).min(timeouts.longest_round_trip);
        self.with_contact(|contact| contact.round_trip = round_trip);
        Ok(answer)
    }

    /// A message without entries, from this member as the leader of `term`.
    pub(in crate::raft) fn empty_append(&self, term: u64) -> Append {
        let vote = Vote::new_committed(term, self.context.host.own.member_id);
        // Until a leader has committed an entry of its own, its commit index may be outdated.
        let commit = self.context.log.hard_state().1.filter(|entry| entry.leader_id.term == term);
        let previous = self.context.state().acknowledged.last(self.id, vote);
        Append { vote, previous, entries: Vec::new(), commit, is_pipelined: false }
    }
}
