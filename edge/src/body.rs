//! The body of a request, which the host passes on only as fast as the member wants it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::error::{Code, Error};
use coracle_core::limits::{GRPC_OVERHEAD_BYTES, MAX_REQUEST_BYTES};
use coracle_gateway::Reader;
use futures_channel::mpsc;
use futures_util::StreamExt;

use crate::budget::{Budget, Hold, SMALL_BYTES};
use crate::calls::Call;
use crate::http::within;
use crate::memory::COPIES;

/// The largest message, in bytes.
const MESSAGE_MAX: usize = MAX_REQUEST_BYTES + GRPC_OVERHEAD_BYTES;
/// The same in JSON: base64 needs a third more, and the names need space too.
const JSON_MAX: usize = 2 * MESSAGE_MAX;
/// How much of a large body may wait for the member, in bytes.
const LARGE_WINDOW: usize = 512 * 1024;
/// A client must send the next piece of a large request within this time, because others wait.
const PIECE_LIMIT: Duration = Duration::from_secs(10);

/// What the host and the member know about the flow of one body, in bytes.
#[derive(Default)]
pub(crate) struct Flow {
    /// Passed on, and not read yet.
    pub(crate) unread: AtomicUsize,
    /// How much may be unread besides [`SMALL_BYTES`].
    window: AtomicUsize,
    /// The length of the next request; 0 if the host does not know it.
    pub(crate) announced: AtomicUsize,
}

impl Flow {
    /// How much more the host may pass on.
    pub(crate) fn room(&self) -> usize {
        let window = SMALL_BYTES + self.window.load(Ordering::Relaxed);
        window.saturating_sub(self.unread.load(Ordering::Relaxed))
    }
}

/// A request's body, which may not have arrived completely.
pub(crate) struct Body {
    pieces: mpsc::UnboundedReceiver<Bytes>,
    flow: Arc<Flow>,
    reader: Reader,
    ended: bool,
    /// `None` if the caller may send only small requests.
    budget: Option<Arc<Budget>>,
    /// The bytes of the current request so far, and the memory for it if it is large.
    length: usize,
    hold: Option<Hold>,
}

impl Body {
    pub(crate) fn new(pieces: mpsc::UnboundedReceiver<Bytes>, flow: Arc<Flow>) -> Body {
        let (reader, ended, budget, length, hold) = Default::default();
        Body { pieces, flow, reader, ended, budget, length, hold }
    }

    /// Accepts large requests, when `budget` has room for them.
    pub(crate) fn allow_large(&mut self, budget: Arc<Budget>) {
        self.budget = Some(budget);
    }

    /// Whether the client has sent nothing that is not handled yet, and may send more.
    pub(crate) fn is_between_requests(&self) -> bool {
        self.length == 0 && !self.ended
    }

    /// The next piece of a file, or `None` at its end.
    pub(crate) async fn next_upload(&mut self) -> Option<Bytes> {
        self.flow.window.store(LARGE_WINDOW, Ordering::Relaxed);
        self.next_piece().await
    }

    async fn next_piece(&mut self) -> Option<Bytes> {
        let piece = self.pieces.next().await?;
        self.flow.unread.fetch_sub(piece.len(), Ordering::Relaxed);
        Some(piece)
    }

    /// The next encoded request of `call`; `None` at the end of the body. Its memory counts until
    /// the next call. Dropping the future loses nothing.
    pub(crate) async fn next(&mut self, call: &Call<'_>) -> Result<Option<Bytes>, Error> {
        let next = self.read(call).await;
        if next.is_err() {
            call.receive_failed();
        }
        next
    }

    async fn read(&mut self, call: &Call<'_>) -> Result<Option<Bytes>, Error> {
        if self.length == 0 {
            self.hold = None;
        }
        let json = loop {
            if let Some(value) = self.reader.take() {
                break value;
            }
            if self.ended {
                match self.reader.rest() {
                    Some(rest) => break rest,
                    None => return Ok(None),
                }
            }
            if self.length >= SMALL_BYTES && self.hold.is_none() {
                self.wait_for_memory().await?;
            }
            let limit = self.hold.as_ref().map(|_| PIECE_LIMIT);
            match within(limit, async { Ok(self.next_piece().await) }).await? {
                Some(piece) => {
                    // The line break after a request does not begin another one.
                    let is_gap = self.length == 0 && piece.trim_ascii().is_empty();
                    self.length += if is_gap { 0 } else { piece.len() };
                    let pushed = self.reader.push(&piece, JSON_MAX);
                    pushed.map_err(|text| Error::Other(Code::ResourceExhausted, text))?;
                }
                None => self.ended = true,
            }
        };
        self.length = 0;
        self.flow.window.store(0, Ordering::Relaxed);
        let request = call.read(&json)?;
        if request.len() > MESSAGE_MAX {
            let length = request.len();
            let text =
                format!("grpc: received message larger than max ({length} vs. {MESSAGE_MAX})");
            return Err(Error::Other(Code::ResourceExhausted, text));
        }
        Ok(Some(request))
    }

    async fn wait_for_memory(&mut self) -> Result<(), Error> {
        let Some(budget) = &self.budget else {
            let text = format!("a request without credentials may have {SMALL_BYTES} bytes");
            return Err(Error::Other(Code::ResourceExhausted, text));
        };
        let announced = Some(self.flow.announced.load(Ordering::Relaxed)).filter(|it| *it > 0);
        let length = announced.unwrap_or(MESSAGE_MAX).min(JSON_MAX);
        self.hold = Some(budget.acquire(COPIES * length).await?);
        self.flow.window.store(LARGE_WINDOW, Ordering::Relaxed);
        Ok(())
    }
}
