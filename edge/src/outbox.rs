//! Collects the messages of a step. They are sent after the step's rows have been written.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_core::sync::Mutex;
use coracle_gateway::responses::{JSON, ok_response};
use http::{HeaderValue, Response};
use openraft_rt::AsyncRuntime;

use crate::budget::MemoryBudget;

/// Maximum size of a response chunk, in bytes. A shorter response is sent whole.
const CHUNK_BYTES: usize = 64 * 1024;
/// Maximum response bytes per step; further chunks wait for the next step.
const MAX_BYTES_PER_STEP: usize = 512 * 1024;
/// A response whose client reads nothing for this long is aborted if other calls need its memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The ID that the host assigned to an HTTP request.
pub type CallId = u32;

/// A message that the host must send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A complete response.
    Response {
        call: CallId,
        response: HttpResponse,
    },
    /// The start of a chunked response.
    Begin {
        call: CallId,
    },
    Chunk {
        call: CallId,
        data: Bytes,
    },
    End {
        call: CallId,
    },
    /// Aborts a chunked response before it is complete.
    Abort {
        call: CallId,
    },
    /// A message for member `to`. Its response must carry the ID `message`.
    ToPeer {
        message: u64,
        to: u32,
        data: Vec<u8>,
    },
    /// The response to a message that another member sent.
    PeerResponse {
        message: u64,
        data: Vec<u8>,
    },
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    pub status: u16,
    /// The headers, by name.
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
}

impl From<Response<Bytes>> for HttpResponse {
    fn from(response: Response<Bytes>) -> HttpResponse {
        let (head, body) = response.into_parts();
        let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let headers = head.headers.iter().map(|(name, value)| (name.to_string(), text(value)));
        HttpResponse { status: head.status.as_u16(), headers: headers.collect(), body }
    }
}

/// The outputs of a step. Clones share their content.
#[derive(Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    outputs: Vec<Output>,
    /// The total response bytes in `outputs`, and the tasks that are blocked until the host takes
    /// them.
    bytes: usize,
    blocked_tasks: Vec<Waker>,
    /// The flow-control window of each chunked response: how many bytes the host accepts now, and
    /// the task that waits for more.
    windows: BTreeMap<CallId, ResponseWindow>,
}

#[derive(Default)]
struct ResponseWindow {
    bytes: usize,
    waker: Option<Waker>,
}

impl Outbox {
    pub(crate) fn push(&self, output: Output) {
        let mut state = self.0.lock();
        state.bytes += match &output {
            Output::Response { response, .. } => response.body.len(),
            Output::Chunk { data, .. } => data.len(),
            _ => 0,
        };
        state.outputs.push(output);
    }

    /// Whether any responses are blocked until the next step.
    pub(crate) fn has_blocked_responses(&self) -> bool {
        !self.0.lock().blocked_tasks.is_empty()
    }

    pub(crate) fn has_outputs(&self) -> bool {
        !self.0.lock().outputs.is_empty()
    }

    /// Returns all messages since the last call.
    pub(crate) fn take(&self) -> Vec<Output> {
        let mut state = self.0.lock();
        state.bytes = 0;
        state.blocked_tasks.drain(..).for_each(Waker::wake);
        std::mem::take(&mut state.outputs)
    }

    /// Sets the flow-control window of the response to `call`. A single chunk may exceed the
    /// window.
    pub(crate) fn set_window(&self, call: CallId, bytes: usize) {
        let mut state = self.0.lock();
        let window = state.windows.entry(call).or_default();
        window.bytes = bytes;
        window.waker.take_if(|_| bytes > 0).into_iter().for_each(Waker::wake);
    }

    /// Removes the window of a call that has ended.
    pub(crate) fn remove_window(&self, call: CallId) {
        self.0.lock().windows.remove(&call);
    }

    /// Waits until `bytes` more fit into this step's output limit and, if `call` is given, into its
    /// flow-control window.
    async fn wait_for_capacity(&self, call: Option<CallId>, bytes: usize) {
        poll_fn(|cx| {
            let State { bytes: used, blocked_tasks, windows, .. } = &mut *self.0.lock();
            let window = call.map(|call| windows.entry(call).or_default());
            match window {
                Some(ResponseWindow { bytes: 0, waker }) => *waker = Some(cx.waker().clone()),
                _ if *used >= MAX_BYTES_PER_STEP => blocked_tasks.push(cx.waker().clone()),
                window => {
                    window
                        .into_iter()
                        .for_each(|window| window.bytes = window.bytes.saturating_sub(bytes));
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        })
        .await;
    }
}

/// Sends the response to one request.
pub(crate) struct Responder {
    pub(crate) call: CallId,
    outbox: Outbox,
    /// Accounts for the response data that is waiting for the client.
    budget: Arc<MemoryBudget>,
    has_started: bool,
}

impl Responder {
    pub(crate) fn new(call: CallId, outbox: Outbox, budget: Arc<MemoryBudget>) -> Responder {
        Responder { call, outbox, budget, has_started: false }
    }

    pub(crate) fn has_started(&self) -> bool {
        self.has_started
    }

    pub(crate) fn send_whole(&self, response: impl Into<HttpResponse>) {
        self.outbox.push(Output::Response { call: self.call, response: response.into() });
    }

    /// Sends the error `response` or, if a response has already started, aborts it.
    pub(crate) fn fail(&self, response: impl Into<HttpResponse>) {
        match self.has_started {
            true => self.outbox.push(Output::Abort { call: self.call }),
            false => self.send_whole(response),
        }
    }

    /// Sends the next part of a unary response.
    pub(crate) async fn send_json(&mut self, json: String, is_last: bool) -> Result<(), Error> {
        if is_last && !self.has_started && json.len() <= CHUNK_BYTES {
            self.outbox.wait_for_capacity(None, 0).await;
            self.send_whole(ok_response(JSON, json));
            return Ok(());
        }
        self.send_chunked(json).await?;
        if is_last {
            self.end();
        }
        Ok(())
    }

    pub(crate) fn begin(&mut self) {
        if !std::mem::replace(&mut self.has_started, true) {
            self.outbox.push(Output::Begin { call: self.call });
        }
    }

    /// Sends `text` as fast as the client reads it.
    pub(crate) async fn send_chunked(&mut self, text: String) -> Result<(), Error> {
        self.begin();
        let _reservation = self.budget.reserve(text.capacity());
        let mut text = Bytes::from(text);
        while !text.is_empty() {
            let data = text.split_to(text.len().min(CHUNK_BYTES));
            let window = || {
                StepRuntime::timeout(
                    STALL_TIMEOUT,
                    self.outbox.wait_for_capacity(Some(self.call), data.len()),
                )
            };
            while window().await.is_err() {
                if self.budget.is_exhausted() {
                    let text = "the response was ended because the client read it too slowly";
                    return Err(Error::Other(Code::ResourceExhausted, text.to_owned()));
                }
            }
            self.outbox.push(Output::Chunk { call: self.call, data });
        }
        Ok(())
    }

    pub(crate) fn end(&self) {
        self.outbox.push(Output::End { call: self.call });
    }
}
