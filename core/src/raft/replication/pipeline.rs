//! Pipelines openraft's messages to one member, without waiting for each response (rule 14).
//!
//! openraft provides a stream of messages, and reads how far the member's log matches. When the
//! pipeline ends, openraft begins a new one after the last entry that was acknowledged. A
//! heartbeat, and each step of the search for the last common entry, is a pipeline of one message.
//!
//! Messages can be lost or reordered:
//!
//! - The response to a later message also acknowledges all earlier ones.
//! - Entries that arrive out of order wait at the member. If that takes too long, it rejects them.
//!   openraft would mistake that for a shorter log, so the pipeline just ends, and the entries are
//!   resent.
//! - A member stops if a message without entries refers to an entry that it lacks
//!   (`node/replication/append_receiver.rs`). So such a message refers to the last acknowledged
//!   entry, not the last one that was sent.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{BoxFuture, select};
use futures_util::stream::{BoxStream, unfold};
use futures_util::{FutureExt, StreamExt};
use openraft::AsyncRuntime;
use openraft::network::RPCTypes;
use openraft::raft::{AppendError, AppendResult};

use super::append::{AppendCallResult, AppendMessage, AppendOutcome, append, heartbeat};
use super::lazy::{is_spare, lazy_delay, wait_for_client};
use super::notices::DeferredNotice;
use super::window::{SMALL_MESSAGE_BYTES, SendOutcome, send_spacing};
use crate::limits::MAX_PIPELINE_DEPTH;
use crate::platform::TransportError;
use crate::raft::network::{Network, RpcResult, unexpected_response};
use crate::raft::storage::log::entry_bytes;
use crate::raft::types::{LogId, TypeConfig, Vote};
use crate::raft::workarounds::build_tail_append;

/// The transport's timeout for entries, effectively unlimited. The pipeline applies its own
/// timeout, which depends on the messages ahead in the queue.
const TRANSPORT_TIMEOUT: Duration = Duration::from_secs(3_600);

/// What is reported to openraft about a response.
pub(in crate::raft) type ReplicationReport<R> = RpcResult<R, AppendResult<TypeConfig<R>>>;
type AppendFuture = BoxFuture<'static, AppendCallResult>;

/// An in-flight message whose response openraft needs.
#[derive(Clone, Copy)]
struct SentMessage {
    kind: MessageKind,
    vote: Vote,
    prev_log_id: Option<LogId>,
    last_log_id: Option<LogId>,
    bytes: usize,
    sent_at: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MessageKind {
    Heartbeat,
    Entries,
    /// Entries that were sent while earlier ones were still in flight.
    Pipelined,
    /// A message with the log's last entries, sent instead of openraft's first message to avoid its
    /// binary search ([`build_tail_append`]).
    Tail,
}

enum PipelineEvent {
    /// openraft's next message; `None` after its last one.
    Message(Option<AppendMessage>),
    Response(SentMessage, AppendCallResult),
    MaySend,
    /// The oldest message timed out while this process was paused.
    Resumed,
    /// The deferred commit notice is due, because no entries have followed.
    NoticeDue,
}

pub(in crate::raft) struct Pipeline<'a, R: AsyncRuntime> {
    network: &'a mut Network<R>,
    /// openraft's messages; `None` once the pipeline sends no more.
    input: Option<BoxStream<'static, AppendMessage>>,
    has_sent_message: bool,
    last_acked: Option<LogId>,
    last_acked_at: Duration,
    resumed_at: Duration,
    /// The first message, if it has no entries.
    heartbeat: Option<(SentMessage, AppendFuture)>,
    /// The in-flight messages with entries, oldest first.
    entries: VecDeque<(SentMessage, AppendFuture)>,
    /// In-flight commit notices, which only carry the commit index. A lost notice is not resent,
    /// because the next heartbeat carries the index too.
    notices: VecDeque<AppendFuture>,
    deferred_notice: Option<DeferredNotice>,
    /// When the last two messages with entries were sent, the newer one first.
    entries_sent_at: [Duration; 2],
    /// Whether the last acknowledgement was of a small message, and no majority needed it.
    is_spare: bool,
}

impl<'a, R: AsyncRuntime> Pipeline<'a, R> {
    pub(in crate::raft) fn run(
        network: &'a mut Network<R>,
        input: BoxStream<'static, AppendMessage>,
    ) -> BoxStream<'a, ReplicationReport<R>> {
        let pipeline = Box::new(Pipeline {
            network,
            input: Some(input),
            has_sent_message: false,
            last_acked: None,
            last_acked_at: Duration::ZERO,
            resumed_at: Duration::ZERO,
            heartbeat: None,
            entries: VecDeque::new(),
            notices: VecDeque::new(),
            deferred_notice: None,
            entries_sent_at: [Duration::ZERO; 2],
            is_spare: false,
        });
        Box::pin(unfold(Some(pipeline), |pipeline| async {
            let mut pipeline = pipeline?;
            let report = pipeline.next_report().await?;
            let continues = matches!(report, Ok(Ok(_)));
            Some((report, continues.then_some(pipeline)))
        }))
    }

    async fn next_report(&mut self) -> Option<ReplicationReport<R>> {
        while self.input.is_some() || self.heartbeat.is_some() || !self.entries.is_empty() {
            match self.next_event().await {
                PipelineEvent::Message(Some(message)) if self.is_already_acked(&message) => {
                    self.last_acked = message.last_log_id();
                    return Some(Ok(Ok(self.last_acked)));
                }
                PipelineEvent::Message(Some(message)) => self.send(message),
                PipelineEvent::Message(None) => self.input = None,
                PipelineEvent::Response(sent, Ok(AppendOutcome::Stored)) => {
                    self.acknowledge(sent);
                    if self.blocks_overdue_log_purge() {
                        // Stop sending: the pipeline ends after the in-flight messages, and the
                        // member then gets a snapshot.
                        self.input = None;
                    }
                    return Some(Ok(Ok(self.last_acked)));
                }
                PipelineEvent::Response(sent, Ok(AppendOutcome::Conflict))
                    if sent.kind == MessageKind::Pipelined =>
                {
                    self.adjust_window(sent, SendOutcome::Reordered(self.entries.len()));
                    self.entries.retain(|(other, _)| other.last_log_id < sent.last_log_id);
                    self.input = None;
                }
                PipelineEvent::Response(sent, Ok(AppendOutcome::Conflict)) => {
                    return Some(self.handle_conflict(sent).await);
                }
                PipelineEvent::Response(_, Ok(AppendOutcome::HigherVote(vote))) => {
                    return Some(Ok(Err(AppendError::HigherVote(vote))));
                }
                PipelineEvent::Response(sent, Err(error)) => {
                    return Some(self.handle_failure(sent, error).await);
                }
                PipelineEvent::MaySend => {}
                PipelineEvent::Resumed => self.resumed_at = self.network.peer.context.now(),
                PipelineEvent::NoticeDue => {
                    if let Some(DeferredNotice { notice, .. }) = self.deferred_notice.take() {
                        self.network.peer.with_contact(|it| it.notice_policy.record_notice_sent());
                        self.send_notice(notice);
                    }
                }
            }
        }
        None
    }

    /// Waits for a response, for the oldest message to time out, or for a message that may be sent.
    async fn next_event(&mut self) -> PipelineEvent {
        let (context, window) = (&self.network.peer.context, self.network.window);
        let has_room = self.entries.len() < window.max_in_flight
            && self.in_flight_bytes() < context.options.window_bytes;
        let (now, oldest) = (context.now(), self.entries.front().map(|(sent, _)| *sent));
        let spaced = self
            .entries
            .back()
            .map_or(now, |(last, _)| last.sent_at + send_spacing(self.entries.len()));
        let lazy_wait = self.lazy_wait(now).filter(|_| has_room);
        let is_early = lazy_wait.is_some() || (has_room && now < spaced);
        let (acknowledged_at, resumed_at) = (self.last_acked_at, self.resumed_at);
        let peer = &self.network.peer;
        let mut timer = pin!(async {
            if let Some(wait) = lazy_wait {
                select(pin!(R::sleep(wait)), pin!(wait_for_client(peer))).await;
                return PipelineEvent::MaySend;
            }
            let Some(oldest) = oldest else { return std::future::pending().await };
            if is_early {
                R::sleep(spaced - now).await;
                return PipelineEvent::MaySend;
            }
            let begun = oldest.sent_at.max(acknowledged_at);
            let limit = window.timeout_for(oldest.bytes).max(context.options.min_resend_delay);
            let due = begun.max(resumed_at) + limit;
            R::sleep(due.saturating_sub(now)).await;
            // After a pause of this process the response may be waiting unread, so restart the
            // timeout, but only once (rule 23).
            let was_paused = context.since(due) > context.timeouts.heartbeat;
            if was_paused && resumed_at <= begun {
                return PipelineEvent::Resumed;
            }
            PipelineEvent::Response(oldest, Err(TransportError::Timeout(limit)))
        });
        poll_fn(|cx| {
            self.notices.retain_mut(|call| call.poll_unpin(cx).is_pending());
            for (sent, call) in self.heartbeat.iter_mut().chain(&mut self.entries) {
                if let Poll::Ready(result) = call.poll_unpin(cx) {
                    return Poll::Ready(PipelineEvent::Response(*sent, result));
                }
            }
            if let Some(input) = self.input.as_mut().filter(|_| has_room && !is_early)
                && let Poll::Ready(message) = input.poll_next_unpin(cx)
            {
                return Poll::Ready(PipelineEvent::Message(message));
            }
            if self.deferred_notice.as_mut().is_some_and(|it| it.timer.poll_unpin(cx).is_ready()) {
                return Poll::Ready(PipelineEvent::NoticeDue);
            }
            timer.poll_unpin(cx)
        })
        .await
    }

    /// How much longer the next message waits because the member is a spare. A write after a pause
    /// does not start a wait, which would only delay its commit notice.
    fn lazy_wait(&self, now: Duration) -> Option<Duration> {
        let [last, previous] = self.entries_sent_at;
        let delay = self.is_spare.then(|| lazy_delay(&self.network.peer))?;
        let wait = (last + delay).saturating_sub(now).min(delay);
        (!wait.is_zero() && last < previous + delay * 2).then_some(wait)
    }

    fn blocks_overdue_log_purge(&self) -> bool {
        let next = self.last_acked.map_or(0, |last| last.index + 1);
        next < self.network.peer.context.state().purge_plan.overdue_before
    }

    /// Whether the member has acknowledged the message's entries in an earlier pipeline.
    fn is_already_acked(&self, message: &AppendMessage) -> bool {
        let peer = &self.network.peer;
        !self.has_sent_message
            && !message.entries.is_empty()
            && message.last_log_id()
                <= peer.context.state().ack_tracker.last_acked(peer.id, message.vote)
    }

    fn send(&mut self, mut message: AppendMessage) {
        let (peer, AppendMessage { vote, prev_log_id, .. }) = (self.network.peer.clone(), &message);
        let (vote, prev_log_id, last_log_id, sent_at) =
            (*vote, *prev_log_id, message.last_log_id(), peer.context.now());
        let mut sent = SentMessage {
            kind: MessageKind::Entries,
            vote,
            prev_log_id,
            last_log_id,
            bytes: 0,
            sent_at,
        };
        let is_first = !std::mem::replace(&mut self.has_sent_message, true);
        if is_first {
            self.last_acked = prev_log_id;
        }
        let sent_up_to = self.entries.back().map_or(self.last_acked, |(last, _)| last.last_log_id);
        assert_eq!(prev_log_id, sent_up_to, "each message continues the one before it");

        if message.entries.is_empty() && is_first {
            sent.kind = MessageKind::Heartbeat;
            self.heartbeat = Some((sent, heartbeat(peer, message).boxed()));
            return;
        }
        // This message supersedes a deferred notice, because its commit index is newer.
        let replaced = self.deferred_notice.take();
        let delay = peer.context.options.commit_notice_delay.max(lazy_delay(&peer));
        if message.entries.is_empty() {
            if peer.with_contact(|contact| contact.notice_policy.should_defer(sent_at)) {
                let timer = replaced.map_or_else(|| R::sleep(delay).boxed(), |it| it.timer);
                self.deferred_notice = Some(DeferredNotice { notice: message, timer });
            } else {
                self.send_notice(message);
            }
            return;
        }
        peer.with_contact(|contact| contact.notice_policy.record_entries_sent(sent_at, delay));
        self.entries_sent_at = [sent_at, self.entries_sent_at[0]];
        if !self.entries.is_empty() {
            (sent.kind, message.is_pipelined) = (MessageKind::Pipelined, true);
        } else if is_first
            && !self.network.has_rejected_tail
            && let Some(tail) = build_tail_append(&peer, &message)
        {
            (sent.kind, message, self.input) = (MessageKind::Tail, tail, None);
        }
        if peer.context.options.splits_appends_by_term && message.trim_current_term() {
            self.input = None;
        }
        sent.last_log_id = last_log_id.min(message.last_log_id());
        sent.bytes = message.entries.iter().map(entry_bytes).sum();
        self.entries.push_back((sent, append(peer, message, TRANSPORT_TIMEOUT).boxed()));
        self.record_backlog();
    }

    fn send_notice(&mut self, mut notice: AppendMessage) {
        notice.prev_log_id = self.last_acked;
        if self.notices.len() < MAX_PIPELINE_DEPTH {
            let peer = self.network.peer.clone();
            let limit = peer.context.timeouts.response;
            self.notices.push_back(append(peer, notice, limit).boxed());
        }
    }

    fn acknowledge(&mut self, sent: SentMessage) {
        assert!(sent.last_log_id >= self.last_acked);
        self.heartbeat = None;
        self.network.rejection_backoff.reset();
        if sent.kind != MessageKind::Heartbeat {
            (self.last_acked, self.last_acked_at) =
                (sent.last_log_id, self.network.peer.context.now());
            self.entries.retain(|(other, _)| other.last_log_id > sent.last_log_id);
            self.is_spare = sent.bytes < SMALL_MESSAGE_BYTES
                && is_spare(&self.network.peer, sent.vote, sent.last_log_id);
            self.adjust_window(sent, SendOutcome::Responded(self.last_acked_at - sent.sent_at));
            self.record_backlog();
        }
    }

    async fn handle_conflict(&mut self, sent: SentMessage) -> ReplicationReport<R> {
        let peer = self.network.peer.clone();
        self.adjust_window(sent, SendOutcome::Responded(peer.context.since(sent.sent_at)));
        if sent.kind == MessageKind::Tail {
            self.network.has_rejected_tail = true;
            return Err(unexpected_response("the member lacks the end of the log"));
        }
        self.back_off_after_rejection(sent).await;
        if peer.context.state().ack_tracker.has_lost_entry(peer.id, sent.vote, sent.prev_log_id) {
            // Report an error instead of a conflict, because openraft assumes that a member never
            // loses acknowledged entries.
            return Err(unexpected_response(
                "the member has lost entries that it had acknowledged",
            ));
        }
        let missing = sent
            .prev_log_id
            .ok_or_else(|| unexpected_response("a conflict before the first entry"))?;
        // No hint is passed, because the peer protocol has no field for a conflict hint.
        Ok(Err(AppendError::Conflict { log_id: missing, hint: None }))
    }

    async fn handle_failure(
        &mut self,
        sent: SentMessage,
        error: TransportError,
    ) -> ReplicationReport<R> {
        let is_late = matches!(error, TransportError::Timeout(_));
        self.adjust_window(sent, if is_late { SendOutcome::TimedOut } else { SendOutcome::Failed });
        if matches!(error, TransportError::Broken(_)) {
            self.back_off_after_rejection(sent).await;
        }
        Err(self.network.peer.rpc_error(RPCTypes::AppendEntries, error))
    }

    async fn back_off_after_rejection(&mut self, sent: SentMessage) {
        if sent.kind != MessageKind::Heartbeat {
            let pause = self.network.rejection_backoff.next_delay(sent.vote, sent.prev_log_id);
            if !pause.is_zero() {
                R::sleep(pause).await;
            }
        }
    }

    fn adjust_window(&mut self, sent: SentMessage, outcome: SendOutcome) {
        let Network { peer, window, .. } = self.network;
        let (contact, timeouts) = (peer.with_contact(|contact| *contact), &peer.context.timeouts);
        let now = peer.context.now();
        let is_heard = contact.overdue_for(now) < timeouts.election;
        // Include the member's sync latency, because entries, unlike heartbeats, wait for its disk.
        let store_time = contact.store_time.estimate(now).min(timeouts.longest_round_trip);
        let round_trip = is_heard.then_some(contact.round_trip.max(store_time));
        *window = window.adjusted(outcome, sent.bytes, round_trip, timeouts);
    }

    fn in_flight_bytes(&self) -> usize {
        self.entries.iter().map(|(sent, _)| sent.bytes).sum()
    }

    fn record_backlog(&self) {
        let peer = &self.network.peer;
        let backlog =
            self.entries.front().map(|(oldest, _)| (oldest.sent_at, self.in_flight_bytes()));
        peer.with_contact(|contact| contact.record_backlog(backlog, peer.context.now()));
    }
}
