//! Records the requests and faults of `coracle test`, and delays some requests to provoke races.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use coracle_checks::history::{History, ProtectedWrite, WriteFilter};
use coracle_checks::keys::KeyRange;
use coracle_checks::record::{Blob, CallId, Event, EventKind, Impairment, Micros, Target};
use coracle_checks::rules::run_checks;
use coracle_core::sync::Mutex;
use coracle_server::supervised::channel::Reply;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

/// The maximum number of held reads and watches. Further requests pass without delay.
const MAX_HELD_READS: usize = 256;
/// The size of the record without `--faults`, where a test may never ask for it.
const MAX_SCRIPTED_BYTES: usize = 64 << 20;
/// Together with the longest TTL, this is longer than any rule waits for a copy.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(32);
const MAX_RECORD_LAG: Duration = Duration::from_secs(1);
const REVISION_POLL_INTERVAL: Duration = Duration::from_millis(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A recorded call.
#[derive(Clone, Copy)]
pub(crate) struct RecordedCall {
    pub(crate) call: CallId,
    pub(crate) copy: usize,
    pub(crate) member: usize,
}

/// A held watch or page of a list. Dropping this value releases the request to the member.
pub(crate) struct HeldRead {
    pub(crate) recorded: RecordedCall,
    /// Where the client would miss a change that is made now.
    pub(crate) range: KeyRange,
    _reply: Reply,
}

/// An intercepted write. Dropping `reply` releases the write to the member.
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
    reads: Option<mpsc::Sender<HeldRead>>,
    interceptor: Option<WriteInterceptor>,
}

pub(crate) struct Recorder {
    started_at: Instant,
    /// The wall-clock time of `started_at`.
    pub(crate) unix_seconds: i64,
    /// Whether the faults come from `coracle fault`, and not from `--faults`.
    pub(crate) is_scripted: bool,
    state: Mutex<RecorderState>,
}

impl Recorder {
    pub(crate) fn new(file: Option<File>) -> Recorder {
        let state = RecorderState { file: file.map(BufWriter::new), ..RecorderState::default() };
        let unix_seconds = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs() as i64);
        Recorder {
            started_at: Instant::now(),
            unix_seconds,
            is_scripted: false,
            state: Mutex::new(state),
        }
    }

    pub(crate) fn scripted(copies: usize) -> Recorder {
        let recorder = Recorder { is_scripted: true, ..Recorder::new(None) };
        recorder.restart(1, copies);
        recorder
    }

    /// Begins a new record after `revision`, if the faults are scripted. Returns whether it did.
    pub(super) fn restart(&self, revision: i64, copies: usize) -> bool {
        if self.is_scripted {
            let history = History::starting_after(revision, MAX_SCRIPTED_BYTES);
            *self.state.lock() = RecorderState { history, ..RecorderState::default() };
            (0..copies).for_each(|copy| self.record(EventKind::Started { copy }));
        }
        self.is_scripted
    }

    /// Records a fault that is over as soon as it has happened.
    pub(crate) fn record_moment(&self, target: Target, impairment: Impairment) {
        self.record(EventKind::Struck { target, impairment });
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

    /// Waits briefly until the record has the changes up to `revision`.
    pub(crate) async fn reach(&self, revision: i64) {
        let deadline = Instant::now() + MAX_RECORD_LAG;
        while self.with_history(History::revision) < revision && Instant::now() < deadline {
            sleep(REVISION_POLL_INTERVAL).await;
        }
    }

    /// Waits until no check is pending, because a copy may still recover in time to pass it.
    pub(crate) async fn await_verdict(&self) {
        let limit =
            VERDICT_TIMEOUT + Duration::from_micros(self.with_history(History::longest_ttl));
        let is_decided = |history: &History| run_checks(history).iter().all(|it| !it.is_pending);
        wait_until(limit, || self.with_history(is_decided)).await;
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
        if let Some(reads) = state.reads.as_ref().filter(|reads| !reads.is_closed())
            && let Some(range) = state.history.vulnerable_range(recorded.call, request)
        {
            _ = reads.try_send(HeldRead { recorded, range, _reply: reply });
            return None;
        }
        let RecorderState { interceptor, history, .. } = &mut *state;
        let filter = interceptor.as_ref().filter(|it| !it.sender.is_closed()).map(|it| &it.filter);
        let write = filter.and_then(|filter| history.selected_write(recorded.call, filter));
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

    /// Holds each request before which the client would miss a change, and sends it to the returned
    /// receiver, until that is closed.
    pub(crate) fn hold_reads(&self) -> mpsc::Receiver<HeldRead> {
        let (reads, held) = mpsc::channel(MAX_HELD_READS);
        self.state.lock().reads = Some(reads);
        held
    }

    /// Intercepts the next matching write, unless the receiver is dropped first.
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
    let is_redacted = ["Auth", "User", "Snapshot"].iter().any(|start| method.starts_with(start));
    Blob(if is_redacted { Bytes::new() } else { message.clone() })
}

/// Polls until `condition` is true, and returns whether that happened within `limit`. Polling uses
/// at most a tenth of the thread's time, because the thread also relays the program's requests.
pub(crate) async fn wait_until(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        let began = Instant::now();
        match condition() {
            true => return true,
            false if began >= deadline => return false,
            false => sleep(CHECK_INTERVAL.max(began.elapsed() * 10)).await,
        }
    }
}
