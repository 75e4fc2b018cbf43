//! Collects the messages of a step. They are sent after the step's rows have been written.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_core::sync::Mutex;
use coracle_gateway::pages::{JSON, content};
use http::{HeaderValue, Response};
use openraft_rt::AsyncRuntime;

use crate::budget::Budget;

/// The largest piece of a response, in bytes. A shorter response is sent whole.
const PIECE_BYTES: usize = 64 * 1024;
/// Further pieces wait for the next step, in bytes.
const STEP_BYTES: usize = 512 * 1024;
/// A response of which the client takes nothing for this long is ended if others need its memory.
const STALL: Duration = Duration::from_secs(5);

/// The number that the host gave to an HTTP request.
pub type CallId = u32;

/// A message that the host must send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A complete response.
    Answer {
        call: CallId,
        answer: Answer,
    },
    /// The beginning of a response that is sent in pieces.
    Begin {
        call: CallId,
    },
    Piece {
        call: CallId,
        data: Bytes,
    },
    End {
        call: CallId,
    },
    /// A response in pieces ends before it is complete.
    Abort {
        call: CallId,
    },
    /// A message for member `to`. The answer must have the number `message`.
    ToPeer {
        message: u64,
        to: u32,
        data: Vec<u8>,
    },
    /// The answer to a message that another member sent.
    PeerAnswer {
        message: u64,
        data: Vec<u8>,
    },
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: u16,
    /// The headers, by name.
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
}

impl From<Response<Bytes>> for Answer {
    fn from(response: Response<Bytes>) -> Answer {
        let (head, body) = response.into_parts();
        let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let headers = head.headers.iter().map(|(name, value)| (name.to_string(), text(value)));
        Answer { status: head.status.as_u16(), headers: headers.collect(), body }
    }
}

/// The outputs of a step. Clones share their content.
#[derive(Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    outputs: Vec<Output>,
    /// The bytes of the responses among them, and the tasks that wait until they are taken.
    bytes: usize,
    crowded: Vec<Waker>,
    /// For each response in pieces: how many bytes the host accepts now, and the task that waits
    /// for more.
    rooms: BTreeMap<CallId, Room>,
}

#[derive(Default)]
struct Room {
    bytes: usize,
    waiting: Option<Waker>,
}

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    pub(crate) fn push(&self, output: Output) {
        let mut state = self.lock();
        state.bytes += match &output {
            Output::Answer { answer, .. } => answer.body.len(),
            Output::Piece { data, .. } => data.len(),
            _ => 0,
        };
        state.outputs.push(output);
    }

    /// Whether responses wait for the next step.
    pub(crate) fn is_crowded(&self) -> bool {
        !self.lock().crowded.is_empty()
    }

    pub(crate) fn has_outputs(&self) -> bool {
        !self.lock().outputs.is_empty()
    }

    /// Returns all messages since the last call.
    pub(crate) fn take(&self) -> Vec<Output> {
        let mut state = self.lock();
        state.bytes = 0;
        state.crowded.drain(..).for_each(Waker::wake);
        std::mem::take(&mut state.outputs)
    }

    /// The host accepts this many bytes of the response to `call`, or one piece if that is longer.
    pub(crate) fn set_room(&self, call: CallId, bytes: usize) {
        let mut state = self.lock();
        let room = state.rooms.entry(call).or_default();
        room.bytes = bytes;
        room.waiting.take_if(|_| bytes > 0).into_iter().for_each(Waker::wake);
    }

    /// The call has ended.
    pub(crate) fn forget(&self, call: CallId) {
        self.lock().rooms.remove(&call);
    }

    /// Waits until this step can take `bytes` more, and the client of `call` too, if there is one.
    async fn room(&self, call: Option<CallId>, bytes: usize) {
        poll_fn(|cx| {
            let State { bytes: used, crowded, rooms, .. } = &mut *self.lock();
            let room = call.map(|call| rooms.entry(call).or_default());
            match room {
                Some(Room { bytes: 0, waiting }) => *waiting = Some(cx.waker().clone()),
                _ if *used >= STEP_BYTES => crowded.push(cx.waker().clone()),
                room => {
                    room.into_iter().for_each(|room| room.bytes = room.bytes.saturating_sub(bytes));
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        })
        .await;
    }
}

/// Sends one response.
pub(crate) struct Reply {
    pub(crate) call: CallId,
    outbox: Outbox,
    /// Counts what waits for the client.
    budget: Arc<Budget>,
    has_begun: bool,
}

impl Reply {
    pub(crate) fn new(call: CallId, outbox: Outbox, budget: Arc<Budget>) -> Reply {
        Reply { call, outbox, budget, has_begun: false }
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun
    }

    pub(crate) fn whole(&self, answer: impl Into<Answer>) {
        self.outbox.push(Output::Answer { call: self.call, answer: answer.into() });
    }

    /// Sends `answer` or, if the response has begun, breaks it off.
    pub(crate) fn fail(&self, answer: impl Into<Answer>) {
        match self.has_begun {
            true => self.outbox.push(Output::Abort { call: self.call }),
            false => self.whole(answer),
        }
    }

    /// Sends the next part of a unary response.
    pub(crate) async fn json(&mut self, json: String, is_last: bool) -> Result<(), Error> {
        if is_last && !self.has_begun && json.len() <= PIECE_BYTES {
            self.outbox.room(None, 0).await;
            self.whole(content(JSON, json));
            return Ok(());
        }
        self.pieces(json).await?;
        if is_last {
            self.end();
        }
        Ok(())
    }

    pub(crate) fn begin(&mut self) {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.outbox.push(Output::Begin { call: self.call });
        }
    }

    /// Sends `text` as fast as the client reads it.
    pub(crate) async fn pieces(&mut self, text: String) -> Result<(), Error> {
        self.begin();
        let _hold = self.budget.hold(text.capacity());
        let mut text = Bytes::from(text);
        while !text.is_empty() {
            let data = text.split_to(text.len().min(PIECE_BYTES));
            let room =
                || StepRuntime::timeout(STALL, self.outbox.room(Some(self.call), data.len()));
            while room().await.is_err() {
                if self.budget.is_exhausted() {
                    let text = "the response was ended because the client read it too slowly";
                    return Err(Error::Other(Code::ResourceExhausted, text.to_owned()));
                }
            }
            self.outbox.push(Output::Piece { call: self.call, data });
        }
        Ok(())
    }

    pub(crate) fn end(&self) {
        self.outbox.push(Output::End { call: self.call });
    }
}
