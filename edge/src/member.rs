//! The member in a Durable Object, as a function of its inputs and the time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::platform::step::Executor;
use coracle_core::sync::Mutex;
use futures_channel::mpsc;
use futures_util::future::{AbortHandle, Abortable};
use prost::Message;

use crate::body::{Body, BodyFlow};
use crate::context::{Context, SharedStream, StartupChannels};
use crate::disk::{PageDisk, RowStore};
use crate::hibernation::HibernationPolicy;
use crate::memory::MemoryGauge;
use crate::metadata::{self, MetadataWriter};
use crate::node::NODE_TAG;
use crate::outbox::{CallId, Outbox, Output, Responder};
use crate::request::RequestHead;
use crate::settings::MemberSettings;
use crate::summary::StatusSummary;
use crate::{http, peer_messages, restore, startup};

/// openraft pauses this long between two writes. The host's clock has millisecond resolution, and
/// is frozen in the test store, so a step skips this pause instead of waiting.
const RAFT_WRITE_PAUSE: Duration = Duration::from_micros(1);

/// A member and its open requests.
pub struct Member {
    executor: Executor,
    outbox: Outbox,
    context: Arc<Context>,
    calls: BTreeMap<CallId, OpenCall>,
    stop_reason: Arc<Mutex<Option<String>>>,
    metadata: MetadataWriter,
    hibernation: HibernationPolicy,
    is_hibernating: bool,
    /// Whether a request has arrived since the last step.
    has_new_request: bool,
}

struct OpenCall {
    body: mpsc::UnboundedSender<Bytes>,
    flow: Arc<BodyFlow>,
    abort: AbortHandle,
}

impl Member {
    /// Opens the member whose files are in `rows`. `now_millis` is the wall-clock time. Its node
    /// starts when a request needs it, or by [`Member::start`].
    pub fn new(
        rows: Box<dyn RowStore>,
        settings: MemberSettings,
        now_millis: u64,
        gauge: MemoryGauge,
    ) -> Member {
        let disk = Arc::new(PageDisk::open(rows));
        if disk.is_restored() {
            metadata::reset_after_restore(disk.rows());
        }
        if settings.members == 1 {
            disk.defer();
        }
        let outbox = Outbox::default();
        let (stored, is_blank) = (StatusSummary::read(disk.rows()), disk.is_blank());
        let summary =
            if is_blank && settings.is_named { Some(StatusSummary::BLANK) } else { stored.clone() };
        let (context, StartupChannels { start_requested, identity, started }) =
            Context::new(settings, disk, outbox.clone(), summary, now_millis, gauge);
        let (executor, context) = (context.executor.clone(), Arc::new(context));
        let stop_reason = Arc::new(Mutex::new(None));
        let (why, running) = (stop_reason.clone(), context.clone());
        executor.spawn(NODE_TAG, async move {
            if start_requested.await.is_ok() {
                let reason =
                    startup::run(running, identity, started).await.unwrap_or_else(|reason| reason);
                *why.lock() = Some(reason);
            }
        });
        if context.settings.members > 1 && !is_blank {
            context.start();
        }
        let (calls, hibernation, is_hibernating, has_new_request) = Default::default();
        let metadata = MetadataWriter::new(stored);
        Member {
            executor,
            outbox,
            context,
            calls,
            stop_reason,
            metadata,
            hibernation,
            is_hibernating,
            has_new_request,
        }
    }

    /// Starts the node without a request, because an alarm is due.
    pub fn start(&mut self) {
        self.context.start();
    }

    /// Handles a new request. Its body follows, and ends with [`Member::end_body`].
    pub fn start_request(&mut self, call: CallId, head: RequestHead) {
        let (body, chunks) = mpsc::unbounded();
        let (abort, registration) = AbortHandle::new_pair();
        let flow = Arc::<BodyFlow>::default();
        self.calls.insert(call, OpenCall { body, flow: flow.clone(), abort });
        // Monitoring (GET) requests do not keep the member awake.
        self.has_new_request |= head.method != "GET";
        let reply =
            Responder::new(call, self.outbox.clone(), self.context.memory.responses.clone());
        let work = http::serve(self.context.clone(), head, Body::new(chunks, flow), reply);
        self.executor.spawn(NODE_TAG, async move {
            // A cancelled call needs no response, because the client has disconnected.
            let _ = Abortable::new(work, registration).await;
        });
    }

    /// Declares the length of the next request in a body, so that the call reserves only that much
    /// memory.
    pub fn announce_length(&mut self, call: CallId, length: usize) {
        if let Some(call) = self.calls.get(&call) {
            call.flow.announced_length.store(length, Ordering::Relaxed);
        }
    }

    /// Receives a chunk of a request's body.
    pub fn push_body(&mut self, call: CallId, chunk: Bytes) {
        if let Some(call) = self.calls.get(&call) {
            self.has_new_request = true;
            call.flow.unread_bytes.fetch_add(chunk.len(), Ordering::Relaxed);
            // Fails if the call has ended without reading its body.
            let _ = call.body.unbounded_send(chunk);
        }
    }

    /// How many bytes of a request's body the host should pass on before the next step; `None` if
    /// the call has ended.
    pub fn body_window(&self, call: CallId) -> Option<usize> {
        self.calls.get(&call).map(|call| call.flow.available_window())
    }

    pub fn end_body(&mut self, call: CallId) {
        if let Some(call) = self.calls.get(&call) {
            call.body.close_channel();
        }
    }

    /// Cancels a request whose client has disconnected.
    pub fn cancel(&mut self, call: CallId) {
        if let Some(call) = self.calls.remove(&call) {
            call.abort.abort();
        }
        self.remove_call(call);
    }

    fn remove_call(&mut self, call: CallId) {
        self.calls.remove(&call);
        self.outbox.remove_window(call);
        self.context.streams().remove(&call);
    }

    /// Sets how many bytes of a response the host can accept now.
    pub fn set_response_window(&mut self, call: CallId, bytes: usize) {
        if self.calls.contains_key(&call) {
            self.outbox.set_window(call, bytes);
        }
    }

    /// Handles a message from another member. The response is sent as [`Output::PeerResponse`].
    pub fn on_peer_message(&mut self, message: u64, data: Vec<u8>) {
        let (context, outbox) = (self.context.clone(), self.outbox.clone());
        self.executor.spawn(NODE_TAG, async move {
            let data = peer_messages::handle_message(&context, message, data.into()).await;
            outbox.push(Output::PeerResponse { message, data });
        });
    }

    /// Receives the response to [`Output::ToPeer`], or `None` if the message could not be
    /// delivered.
    pub fn on_peer_response(&mut self, message: u64, data: Option<Vec<u8>>) {
        self.context.peers.on_response(message, data);
    }

    /// Runs all tasks that are due at this wall-clock time, and writes the changed files and
    /// metadata. Returns when the member must run again without a new input; `None` if it
    /// hibernates.
    pub fn step(&mut self, now_millis: u64) -> Option<u64> {
        let now = Duration::from_millis(now_millis.saturating_sub(self.context.start_millis));
        if std::mem::take(&mut self.has_new_request) {
            self.hibernation.record_request(now);
        }
        self.executor.advance_to(now);
        if self.context.running_node().is_some() {
            peer_messages::notify_memory_pressure(&self.context);
        }
        let next = loop {
            self.executor.run_until_idle();
            match self.executor.next_timer() {
                Some(timer) if timer <= self.executor.now() + RAFT_WRITE_PAUSE => {
                    self.executor.advance_to(timer)
                }
                next => break next,
            }
        };
        self.is_hibernating = match self.context.running_node() {
            Some(node) if !self.is_replaced() => {
                restore::remove_abandoned(&self.context);
                self.context.memory.isolate.set_key_count(node.reporter().key_count());
                self.hibernation.record_last_log_index(&self.context, &node);
                let is_hibernating =
                    self.may_hibernate() && self.hibernation.should_hibernate(&self.context, &node);
                self.metadata.store(&self.context, &node, is_hibernating);
                is_hibernating
            }
            _ => !self.has_started(),
        };
        self.context.disk.commit();
        if self.outbox.has_blocked_responses() {
            return Some(now_millis);
        }
        let next = self.context.unix_millis(next.filter(|_| !self.is_hibernating)?);
        Some(self.next_hibernation_check(now_millis).map_or(next, |chance| chance.min(next)))
    }

    /// The next time at which a step may find that the member can hibernate. The platform bills the
    /// time until then.
    fn next_hibernation_check(&self, now_millis: u64) -> Option<u64> {
        let idle_at = self.hibernation.earliest_hibernation();
        if self.context.settings.members > 1 {
            None
        } else if idle_at > self.context.now() {
            Some(self.context.unix_millis(idle_at))
        } else {
            // A call is open until the host has taken its response.
            self.outbox.has_outputs().then_some(now_millis)
        }
    }

    /// Returns the outputs since the last call. The host may send them when the rows are durable.
    pub fn outputs(&mut self) -> Vec<Output> {
        let mut outputs = self.outbox.take();
        if let Some(last) = self.context.final_output() {
            let end = outputs.iter().position(|output| last.matches(output)).map_or(0, |at| at + 1);
            outputs.truncate(end);
        }
        for output in &outputs {
            if let Output::Response { call, .. } | Output::End { call } | Output::Abort { call } =
                output
            {
                self.remove_call(*call);
            }
        }
        outputs
    }

    /// Whether the member may hibernate: it is the only member, and its only open requests are idle
    /// WebSocket streams. Otherwise the host must keep the object in memory.
    pub fn may_hibernate(&self) -> bool {
        let streams = self.context.streams();
        let is_idle = |call| streams.get(call).is_some_and(|stream| stream.lock().is_idle);
        let is_alone = self.context.settings.members == 1 || !self.has_started();
        is_alone && self.calls.iter().all(|(id, call)| is_idle(id) && call.flow.is_empty())
    }

    /// The state of a stream to keep during hibernation, for [`RequestHead::saved`].
    pub fn saved_stream(&self, call: CallId) -> Option<Vec<u8>> {
        let stream = self.context.streams().get(&call)?.clone();
        let saved = stream.lock().watch.as_ref().map(|watch| watch.save().encode_to_vec());
        Some(saved.unwrap_or_default())
    }

    /// When a hibernating member must wake up, in Unix milliseconds.
    pub fn alarm_at(&self) -> Option<u64> {
        let streams = self.context.streams();
        let due_at =
            |stream: &SharedStream| stream.lock().watch.as_ref()?.save().progress_deadline();
        let expiry = self.context.running_node()?.lessor().next_expiry();
        streams
            .values()
            .filter_map(due_at)
            .chain(expiry.map(|at| self.context.unix_millis(at)))
            .chain(restore::upload_expiry(&self.context))
            .min()
    }

    /// The member's memory claim: the bytes that other stores in the isolate must not use.
    pub fn memory_claim(&self) -> usize {
        self.context.memory.claim(0)
    }

    /// The member's claim, or the larger claim that it is waiting for before it starts.
    pub fn required_memory(&self) -> usize {
        self.memory_claim().max(self.context.memory.isolate.awaited_claim())
    }

    /// Sets the member's allowance: the bytes that other stores in the isolate have not claimed, or
    /// `None` if there are no others.
    pub fn set_allowance(&mut self, bytes: Option<usize>) {
        self.context.memory.isolate.set_allowance(bytes);
    }

    /// Whether the node has started.
    pub fn has_started(&self) -> bool {
        self.context.has_started()
    }

    /// The store's revision, once the node runs.
    pub fn revision(&self) -> Option<i64> {
        Some(self.context.running_node()?.progress().revision)
    }

    /// Whether a snapshot was restored. After its outputs are sent, the host must replace this
    /// member by a new one that reads the rows.
    pub fn is_replaced(&self) -> bool {
        self.context.final_output().is_some()
    }

    /// Why the member has stopped, if it has. The host must then start the object again.
    pub fn stop_reason(&self) -> Option<String> {
        self.stop_reason.lock().clone()
    }
}

impl Drop for Member {
    /// Cancels the tasks and the node. They form reference cycles, so they would not be freed
    /// otherwise.
    fn drop(&mut self) {
        self.executor.crash(NODE_TAG);
        self.context.streams().clear();
    }
}
