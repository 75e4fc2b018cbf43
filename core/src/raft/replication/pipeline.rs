//! Sends openraft's messages to one member without waiting for each answer (rule 14).
//!
//! openraft provides a stream of messages, and reads how far the member's log matches. When the
//! pipeline ends, openraft begins a new one after the last entry that was acknowledged. A
//! heartbeat, and each step of the search for the last common entry, is a pipeline of one message.
//!
//! Messages can be lost, and can overtake each other:
//!
//! - The answer to a later message also acknowledges all earlier ones.
//! - Entries that arrive before earlier ones wait at the member. If that takes too long, or if it
//!   runs an older release, it refuses them. openraft would take that for a shorter log, so the
//!   pipeline only ends, and the entries are sent again.
//! - A member stops if a message without entries names an entry that it lacks
//!   (`node/replication/append_receiver.rs`). So such a message names the last acknowledged
//!   entry, not the last one that was sent.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, unfold};
use futures_util::{FutureExt, StreamExt};
use openraft::AsyncRuntime;
use openraft::network::RPCTypes;
use openraft::raft::{AppendError, AppendResult};

use super::append::{Answer, Answered, Append};
use super::notices::Deferred;
use super::window::{Fate, spacing};
use crate::limits::MAX_PIPELINED;
use crate::platform::TransportError;
use crate::raft::network::{Network, RpcResult, unexpected};
use crate::raft::storage::log::entry_bytes;
use crate::raft::types::{LogId, TypeConfig, Vote};

/// The transport's time limit for entries. The pipeline has its own, which depends on the messages
/// before them.
const TRANSPORT_LIMIT: Duration = Duration::from_secs(3_600);

/// What openraft learns from an answer.
pub(in crate::raft) type Report<R> = RpcResult<R, AppendResult<TypeConfig<R>>>;
type Call = BoxFuture<'static, Answered>;

/// A message whose answer openraft needs.
#[derive(Clone, Copy)]
struct Sent {
    kind: Kind,
    vote: Vote,
    previous: Option<LogId>,
    end: Option<LogId>,
    bytes: usize,
    at: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Heartbeat,
    Entries,
    /// Entries that were sent while earlier ones were unanswered.
    Pipelined,
    /// The end of the log, in place of openraft's message ([`Peer::tail_instead_of`]).
    ///
    /// [`Peer::tail_instead_of`]: crate::raft::network::Peer::tail_instead_of
    Tail,
}

enum Event {
    /// openraft's next message; `None` after its last one.
    Message(Option<Append>),
    Answer(Sent, Answered),
    MaySend,
    /// The oldest message's time limit has passed while this process was paused.
    Resumed,
    /// No entries have come for the deferred notice.
    NoticeDue,
}

pub(in crate::raft) struct Pipeline<'a, R: AsyncRuntime> {
    network: &'a mut Network<R>,
    /// `None` if no further message is sent.
    input: Option<BoxStream<'static, Append>>,
    has_begun: bool,
    acknowledged: Option<LogId>,
    acknowledged_at: Duration,
    resumed_at: Duration,
    /// The first message, if it has no entries.
    heartbeat: Option<(Sent, Call)>,
    /// The unanswered messages with entries, oldest first.
    entries: VecDeque<(Sent, Call)>,
    /// Messages that only carry the commit index. The next heartbeat replaces a lost one.
    notices: VecDeque<Call>,
    deferred: Option<Deferred>,
}

impl<'a, R: AsyncRuntime> Pipeline<'a, R> {
    pub(in crate::raft) fn run(
        network: &'a mut Network<R>,
        input: BoxStream<'static, Append>,
    ) -> BoxStream<'a, Report<R>> {
        let pipeline = Box::new(Pipeline {
            network,
            input: Some(input),
            has_begun: false,
            acknowledged: None,
            acknowledged_at: Duration::ZERO,
            resumed_at: Duration::ZERO,
            heartbeat: None,
            entries: VecDeque::new(),
            notices: VecDeque::new(),
            deferred: None,
        });
        Box::pin(unfold(Some(pipeline), |pipeline| async {
            let mut pipeline = pipeline?;
            let report = pipeline.next_report().await?;
            let continues = matches!(report, Ok(Ok(_)));
            Some((report, continues.then_some(pipeline)))
        }))
    }

    async fn next_report(&mut self) -> Option<Report<R>> {
        while self.input.is_some() || self.heartbeat.is_some() || !self.entries.is_empty() {
            match self.next_event().await {
                Event::Message(Some(message)) if self.is_stored(&message) => {
                    self.acknowledged = message.end();
                    return Some(Ok(Ok(self.acknowledged)));
                }
                Event::Message(Some(message)) => self.send(message),
                Event::Message(None) => self.input = None,
                Event::Answer(sent, Ok(Answer::Stored)) => {
                    self.acknowledge(sent);
                    if self.delays_overdue_purge() {
                        // The stream ends after the unanswered messages, and a snapshot follows.
                        self.input = None;
                    }
                    return Some(Ok(Ok(self.acknowledged)));
                }
                Event::Answer(sent, Ok(Answer::Conflict)) if sent.kind == Kind::Pipelined => {
                    self.adjust_window(sent, Fate::Reordered(self.entries.len()));
                    self.entries.retain(|(other, _)| other.end < sent.end);
                    self.input = None;
                }
                Event::Answer(sent, Ok(Answer::Conflict)) => {
                    return Some(self.conflict(sent).await);
                }
                Event::Answer(_, Ok(Answer::HigherVote(vote))) => {
                    return Some(Ok(Err(AppendError::HigherVote(vote))));
                }
                Event::Answer(sent, Err(error)) => return Some(self.fail(sent, error).await),
                Event::MaySend => {}
                Event::Resumed => self.resumed_at = self.network.peer.context.now(),
                Event::NoticeDue => {
                    if let Some(Deferred { notice, .. }) = self.deferred.take() {
                        self.network.peer.with_contact(|it| it.notices.note_notice_sent());
                        self.send_notice(notice);
                    }
                }
            }
        }
        None
    }

    /// Waits for an answer, for the oldest message's time limit, or for a message that may be sent.
    async fn next_event(&mut self) -> Event {
        let (context, window) = (&self.network.peer.context, self.network.window);
        let has_room =
            self.entries.len() < window.messages && self.bytes() < context.options.window_bytes;
        let (now, oldest) = (context.now(), self.entries.front().map(|(sent, _)| *sent));
        let spaced =
            self.entries.back().map_or(now, |(last, _)| last.at + spacing(self.entries.len()));
        let (is_early, acknowledged_at) = (has_room && now < spaced, self.acknowledged_at);
        let resumed_at = self.resumed_at;
        let mut timer = pin!(async {
            let Some(oldest) = oldest else { return std::future::pending().await };
            if is_early {
                R::sleep(spaced - now).await;
                return Event::MaySend;
            }
            let begun = oldest.at.max(acknowledged_at);
            let limit = window.time_limit(oldest.bytes).max(context.options.earliest_resend);
            let due = begun.max(resumed_at) + limit;
            R::sleep(due.saturating_sub(now)).await;
            // The answer may be waiting unread, so the limit begins again, once (rule 23).
            let was_paused = context.since(due) > context.timeouts.heartbeat;
            if was_paused && resumed_at <= begun && context.options.tolerates_slowness {
                return Event::Resumed;
            }
            Event::Answer(oldest, Err(TransportError::Timeout(limit)))
        });
        poll_fn(|cx| {
            self.notices.retain_mut(|call| call.poll_unpin(cx).is_pending());
            for (sent, call) in self.heartbeat.iter_mut().chain(&mut self.entries) {
                if let Poll::Ready(answer) = call.poll_unpin(cx) {
                    return Poll::Ready(Event::Answer(*sent, answer));
                }
            }
            if let Some(input) = self.input.as_mut().filter(|_| has_room && !is_early)
                && let Poll::Ready(message) = input.poll_next_unpin(cx)
            {
                return Poll::Ready(Event::Message(message));
            }
            if self.deferred.as_mut().is_some_and(|it| it.timer.poll_unpin(cx).is_ready()) {
                return Poll::Ready(Event::NoticeDue);
            }
            timer.poll_unpin(cx)
        })
        .await
    }

    fn delays_overdue_purge(&self) -> bool {
        let next = self.acknowledged.map_or(0, |last| last.index + 1);
        next < self.network.peer.context.state().purging.overdue_before
    }

    /// Whether the member has acknowledged the message's entries in an earlier pipeline.
    fn is_stored(&self, message: &Append) -> bool {
        let peer = &self.network.peer;
        !self.has_begun
            && !message.entries.is_empty()
            && message.end() <= peer.context.state().acknowledged.last(peer.id, message.vote)
    }

    fn send(&mut self, mut message: Append) {
        let (peer, Append { vote, previous, .. }) = (self.network.peer.clone(), &message);
        let (vote, previous, end, at) = (*vote, *previous, message.end(), peer.context.now());
        let mut sent = Sent { kind: Kind::Entries, vote, previous, end, bytes: 0, at };
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        if is_first {
            self.acknowledged = previous;
        }
        let sent_up_to = self.entries.back().map_or(self.acknowledged, |(last, _)| last.end);
        assert_eq!(previous, sent_up_to, "each message continues the one before it");

        if message.entries.is_empty() && is_first {
            sent.kind = Kind::Heartbeat;
            self.heartbeat = Some((sent, peer.heartbeat(message).boxed()));
            return;
        }
        // This message has the newer commit index.
        let (replaced, delay) = (self.deferred.take(), peer.context.options.commit_notice_delay);
        if message.entries.is_empty() {
            if peer.with_contact(|contact| contact.notices.defers(at)) {
                let timer = replaced.map_or_else(|| R::sleep(delay).boxed(), |it| it.timer);
                self.deferred = Some(Deferred { notice: message, timer });
            } else {
                self.send_notice(message);
            }
            return;
        }
        peer.with_contact(|contact| contact.notices.note_entries_sent(at, delay));
        if !self.entries.is_empty() {
            (sent.kind, message.is_pipelined) = (Kind::Pipelined, true);
        } else if is_first
            && !self.network.has_refused_tail
            && let Some(tail) = peer.tail_instead_of(&message)
        {
            (sent.kind, message, self.input) = (Kind::Tail, tail, None);
        }
        if peer.context.options.separates_terms && message.keep_older_terms() {
            self.input = None;
        }
        sent.end = end.min(message.end());
        sent.bytes = message.entries.iter().map(entry_bytes).sum();
        self.entries.push_back((sent, peer.append(message, TRANSPORT_LIMIT).boxed()));
        self.note_backlog();
    }

    fn send_notice(&mut self, mut notice: Append) {
        notice.previous = self.acknowledged;
        if self.notices.len() < MAX_PIPELINED {
            let peer = self.network.peer.clone();
            let limit = peer.context.timeouts.answer;
            self.notices.push_back(peer.append(notice, limit).boxed());
        }
    }

    fn acknowledge(&mut self, sent: Sent) {
        assert!(sent.end >= self.acknowledged);
        self.heartbeat = None;
        self.network.refusals.end();
        if sent.kind != Kind::Heartbeat {
            (self.acknowledged, self.acknowledged_at) = (sent.end, self.network.peer.context.now());
            self.entries.retain(|(other, _)| other.end > sent.end);
            self.adjust_window(sent, Fate::Answered(self.acknowledged_at - sent.at));
            self.note_backlog();
        }
    }

    async fn conflict(&mut self, sent: Sent) -> Report<R> {
        let peer = self.network.peer.clone();
        self.adjust_window(sent, Fate::Answered(peer.context.since(sent.at)));
        if sent.kind == Kind::Tail {
            self.network.has_refused_tail = true;
            return Err(unexpected("the member lacks the end of the log"));
        }
        self.pause_after_refusal(sent).await;
        if peer.context.state().acknowledged.was_lost(peer.id, sent.vote, sent.previous) {
            // openraft assumes that a member keeps what it has acknowledged.
            return Err(unexpected("the member has lost entries that it had acknowledged"));
        }
        let lacked =
            sent.previous.ok_or_else(|| unexpected("a conflict before the first entry"))?;
        // The protocol between members has no field for a hint.
        Ok(Err(AppendError::Conflict { log_id: lacked, hint: None }))
    }

    async fn fail(&mut self, sent: Sent, error: TransportError) -> Report<R> {
        let is_late = matches!(error, TransportError::Timeout(_));
        self.adjust_window(sent, if is_late { Fate::TimedOut } else { Fate::Failed });
        if matches!(error, TransportError::Broken(_)) {
            self.pause_after_refusal(sent).await;
        }
        Err(self.network.peer.rpc_error(RPCTypes::AppendEntries, error))
    }

    async fn pause_after_refusal(&mut self, sent: Sent) {
        if sent.kind != Kind::Heartbeat {
            let pause = self.network.refusals.pause(sent.vote, sent.previous);
            if !pause.is_zero() {
                R::sleep(pause).await;
            }
        }
    }

    fn adjust_window(&mut self, sent: Sent, fate: Fate) {
        let Network { peer, window, .. } = self.network;
        let (contact, timeouts) = (peer.with_contact(|contact| *contact), &peer.context.timeouts);
        let now = peer.context.now();
        let is_heard = contact.silence(now) < timeouts.election;
        // Unlike a heartbeat, entries wait for the member's disk.
        let store_time = contact.store_time.get(now).min(timeouts.longest_round_trip);
        let round_trip = is_heard.then_some(contact.round_trip.max(store_time));
        *window = window.after(fate, sent.bytes, round_trip, timeouts);
    }

    fn bytes(&self) -> usize {
        self.entries.iter().map(|(sent, _)| sent.bytes).sum()
    }

    fn note_backlog(&self) {
        let peer = &self.network.peer;
        let backlog = self.entries.front().map(|(oldest, _)| (oldest.at, self.bytes()));
        peer.with_contact(|contact| contact.note_backlog(backlog, peer.context.now()));
    }
}
