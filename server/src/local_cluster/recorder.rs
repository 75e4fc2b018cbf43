//! Records a run of `coracle test --faults`, and delays selected requests to provoke races.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::time::Instant;

use bytes::Bytes;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use coracle_checks::history::{History, ProtectedWrite, WriteFilter};
use coracle_checks::record::{Blob, CallId, Event, EventKind, Micros};
use coracle_core::sync::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};

use crate::supervised::channel::Reply;

/// The maximum number of held watch requests. Further watch requests pass without delay.
const MAX_HELD_WATCHES: usize = 256;

/// A recorded call.
#[derive(Clone, Copy)]
pub(crate) struct RecordedCall {
    pub(crate) call: CallId,
    pub(crate) copy: usize,
    pub(crate) member: usize,
}

/// A held request to create a watch. Dropping this value releases the request to the member.
pub(crate) struct HeldWatch {
    pub(crate) recorded: RecordedCall,
    pub(crate) request: WatchCreateRequest,
    _reply: Reply,
}

/// An intercepted write by a lock holder. Dropping `reply` releases the write to the member.
pub(crate) struct InterceptedWrite {
    pub(crate) write: ProtectedWrite,
    pub(crate) member: usize,
    pub(crate) method: String,
    pub(crate) request: Bytes,
    pub(crate) reply: Reply,
}

struct WriteInterceptor {
    filter: WriteFilter,
    sender: oneshot::Sender<InterceptedWrite>,
}

#[derive(Default)]
struct RecorderState {
    history: History,
    call_count: usize,
    /// The output file, to which each event is written as a line of JSON.
    file: Option<BufWriter<File>>,
    watches: Option<mpsc::Sender<HeldWatch>>,
    interceptor: Option<WriteInterceptor>,
}

pub(crate) struct Recorder {
    started_at: Instant,
    state: Mutex<RecorderState>,
}

impl Recorder {
    pub(crate) fn new(file: Option<File>) -> Recorder {
        let state = RecorderState { file: file.map(BufWriter::new), ..RecorderState::default() };
        Recorder { started_at: Instant::now(), state: Mutex::new(state) }
    }

    pub(crate) fn micros_since_start(&self, instant: Instant) -> Micros {
        instant.saturating_duration_since(self.started_at).as_micros() as Micros
    }

    pub(crate) fn record(&self, kind: EventKind) {
        let mut state = self.state.lock();
        let event = Event { at: self.micros_since_start(Instant::now()), kind };
        if let Some(file) = &mut state.file {
            // Ignore a write error here: it will recur in `finish`, which reports it.
            _ = serde_json::to_writer(&mut *file, &event).map(|()| file.write_all(b"\n"));
        }
        state.history.apply(event);
    }

    /// Advances the history to the current time, and runs `read` on it.
    pub(crate) fn with_history<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        let mut state = self.state.lock();
        state.history.advance(self.micros_since_start(Instant::now()));
        read(&state.history)
    }

    /// Ends the recording at the store's `revision`, and flushes the file.
    pub(crate) fn finish(&self, revision: i64) -> io::Result<()> {
        self.record(EventKind::Stopped { revision });
        let file = self.state.lock().file.take();
        file.map_or(Ok(()), |mut file| file.flush())
    }

    /// Records `begin`, which is a [`EventKind::Begin`], and returns the call's number.
    pub(super) fn record_call_start(&self, begin: EventKind) -> CallId {
        self.record(begin);
        let mut state = self.state.lock();
        state.call_count += 1;
        state.call_count - 1
    }

    /// Records a request. Returns `reply` unless the request is held.
    pub(super) fn record_request(
        &self,
        recorded: RecordedCall,
        method: &str,
        request: &Bytes,
        reply: Reply,
    ) -> Option<Reply> {
        self.record(EventKind::Request { call: recorded.call, message: redacted(method, request) });
        let mut state = self.state.lock();
        if let Some(watches) = state.watches.as_ref().filter(|_| method == "Watch")
            && let Ok(WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) }) =
                Message::decode(request.clone())
        {
            _ = watches.try_send(HeldWatch { recorded, request, _reply: reply });
            return None;
        }
        let RecorderState { interceptor, history, .. } = &mut *state;
        let filter = interceptor.as_ref().filter(|it| !it.sender.is_closed()).map(|it| &it.filter);
        let write = filter.and_then(|filter| {
            history.write_under_lock(recorded.call).filter(|it| filter.accepts(it))
        });
        let Some((write, interceptor)) = write.and_then(|write| Some((write, interceptor.take()?)))
        else {
            return Some(reply);
        };
        let (method, request) = (method.to_owned(), request.clone());
        _ = interceptor.sender.send(InterceptedWrite {
            write,
            member: recorded.member,
            method,
            request,
            reply,
        });
        None
    }

    pub(crate) fn record_response(
        &self,
        call: CallId,
        method: &str,
        response: &Bytes,
        is_lost: bool,
    ) {
        self.record(EventKind::Response { call, message: redacted(method, response), is_lost });
    }

    /// Holds each new watch request and sends it to the returned receiver, until the receiver is
    /// closed.
    pub(crate) fn hold_watches(&self) -> mpsc::Receiver<HeldWatch> {
        let (watches, held) = mpsc::channel(MAX_HELD_WATCHES);
        self.state.lock().watches = Some(watches);
        held
    }

    /// Intercepts the next matching write by a lock holder, unless the receiver is dropped first.
    pub(crate) fn intercept_write(
        &self,
        filter: WriteFilter,
    ) -> oneshot::Receiver<InterceptedWrite> {
        let (sender, receiver) = oneshot::channel();
        self.state.lock().interceptor = Some(WriteInterceptor { filter, sender });
        receiver
    }
}

/// The part of `message` to record. Snapshots are not needed, and passwords and tokens must not be
/// recorded.
fn redacted(method: &str, message: &Bytes) -> Blob {
    let is_left_out = ["Auth", "User", "Snapshot"].iter().any(|start| method.starts_with(start));
    Blob(if is_left_out { Bytes::new() } else { message.clone() })
}
