//! Records a run of `coracle test --faults`, and holds the requests with which it provokes races.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::time::Instant;

use bytes::Bytes;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use coracle_checks::history::{Aim, HeldWrite, History};
use coracle_checks::record::{Blob, CallId, Event, Kind, Micros};
use coracle_core::sync::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};

use crate::supervised::channel::Reply;

/// Further watches start without a race.
const HELD_WATCHES: usize = 256;

/// A recorded call.
#[derive(Clone, Copy)]
pub(crate) struct Recorded {
    pub(crate) call: CallId,
    pub(crate) copy: usize,
    pub(crate) member: usize,
}

/// A request to create a watch, which passes when this is dropped.
pub(crate) struct HeldWatch {
    pub(crate) of: Recorded,
    pub(crate) request: WatchCreateRequest,
    _reply: Reply,
}

/// A write of a lock's holder, which passes when `reply` is dropped.
pub(crate) struct Caught {
    pub(crate) write: HeldWrite,
    pub(crate) member: usize,
    pub(crate) method: String,
    pub(crate) request: Bytes,
    pub(crate) reply: Reply,
}

struct Trap {
    aim: Aim,
    catch: oneshot::Sender<Caught>,
}

#[derive(Default)]
struct State {
    history: History,
    calls: usize,
    /// Receives each event as a line of JSON.
    file: Option<BufWriter<File>>,
    watches: Option<mpsc::Sender<HeldWatch>>,
    trap: Option<Trap>,
}

pub(crate) struct Recorder {
    began: Instant,
    state: Mutex<State>,
}

impl Recorder {
    pub(crate) fn new(file: Option<File>) -> Recorder {
        let state = State { file: file.map(BufWriter::new), ..State::default() };
        Recorder { began: Instant::now(), state: Mutex::new(state) }
    }

    pub(crate) fn time_of(&self, instant: Instant) -> Micros {
        instant.saturating_duration_since(self.began).as_micros() as Micros
    }

    pub(crate) fn record(&self, kind: Kind) {
        let mut state = self.state.lock();
        let event = Event { at: self.time_of(Instant::now()), kind };
        if let Some(file) = &mut state.file {
            // `finish` reports a failure, which persists.
            _ = serde_json::to_writer(&mut *file, &event).map(|()| file.write_all(b"\n"));
        }
        state.history.apply(event);
    }

    /// Looks at the history as of now.
    pub(crate) fn ask<T>(&self, question: impl FnOnce(&History) -> T) -> T {
        let mut state = self.state.lock();
        state.history.advance(self.time_of(Instant::now()));
        question(&state.history)
    }

    /// Ends the record at this revision of the store.
    pub(crate) fn finish(&self, revision: i64) -> io::Result<()> {
        self.record(Kind::Stopped { revision });
        let file = self.state.lock().file.take();
        file.map_or(Ok(()), |mut file| file.flush())
    }

    /// Records `begin`, which is a [`Kind::Begin`], and returns the call's number.
    pub(super) fn begin(&self, begin: Kind) -> CallId {
        self.record(begin);
        let mut state = self.state.lock();
        state.calls += 1;
        state.calls - 1
    }

    /// Records a request. Returns `reply` unless the request is held.
    pub(super) fn request(
        &self,
        of: Recorded,
        method: &str,
        request: &Bytes,
        reply: Reply,
    ) -> Option<Reply> {
        self.record(Kind::Request { call: of.call, message: kept(method, request) });
        let mut state = self.state.lock();
        if let Some(watches) = state.watches.as_ref().filter(|_| method == "Watch")
            && let Ok(WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) }) =
                Message::decode(request.clone())
        {
            _ = watches.try_send(HeldWatch { of, request, _reply: reply });
            return None;
        }
        let State { trap, history, .. } = &mut *state;
        let aim = trap.as_ref().filter(|it| !it.catch.is_closed()).map(|it| &it.aim);
        let write =
            aim.and_then(|aim| history.write_under_lock(of.call).filter(|it| aim.accepts(it)));
        let Some((write, trap)) = write.and_then(|write| Some((write, trap.take()?))) else {
            return Some(reply);
        };
        let (method, request) = (method.to_owned(), request.clone());
        _ = trap.catch.send(Caught { write, member: of.member, method, request, reply });
        None
    }

    pub(crate) fn response(&self, call: CallId, method: &str, response: &Bytes, is_lost: bool) {
        self.record(Kind::Response { call, message: kept(method, response), is_lost });
    }

    /// Holds each new watch and passes it to the receiver, until that is closed.
    pub(crate) fn hold_watches(&self) -> mpsc::Receiver<HeldWatch> {
        let (watches, held) = mpsc::channel(HELD_WATCHES);
        self.state.lock().watches = Some(watches);
        held
    }

    /// Holds the next write of a lock's holder, unless the receiver is dropped first.
    pub(crate) fn catch_write(&self, aim: Aim) -> oneshot::Receiver<Caught> {
        let (catch, caught) = oneshot::channel();
        self.state.lock().trap = Some(Trap { aim, catch });
        caught
    }
}

/// The record needs no snapshots, and must not contain passwords or tokens.
fn kept(method: &str, message: &Bytes) -> Blob {
    let is_left_out = ["Auth", "User", "Snapshot"].iter().any(|start| method.starts_with(start));
    Blob(if is_left_out { Bytes::new() } else { message.clone() })
}
