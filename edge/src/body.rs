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

use crate::budget::{Hold, SMALL_BYTES};
use crate::calls::Call;
use crate::http::within;
use crate::memory::{COPIES, Memory};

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
    /// Read, but not yet a whole request.
    buffered: AtomicUsize,
    /// How much may be unread besides [`SMALL_BYTES`].
    window: AtomicUsize,
    /// The length of the next request; 0 if the host does not know it.
    pub(crate) announced: AtomicUsize,
}

impl Flow {
    /// Whether no part of a request waits, which the end of the object would lose.
    pub(crate) fn is_empty(&self) -> bool {
        self.unread.load(Ordering::Relaxed) + self.buffered.load(Ordering::Relaxed) == 0
    }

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
    memory: Option<Arc<Memory>>,
    /// The memory for a large request.
    hold: Option<Hold>,
    /// The length of JSON for which `hold` was taken; 0 if that was for the previous request.
    covered: usize,
}

impl Body {
    pub(crate) fn new(pieces: mpsc::UnboundedReceiver<Bytes>, flow: Arc<Flow>) -> Body {
        let (reader, ended, memory, hold, covered) = Default::default();
        Body { pieces, flow, reader, ended, memory, hold, covered }
    }

    /// Accepts large requests, when `memory` has room for them.
    pub(crate) fn allow_large(&mut self, memory: Arc<Memory>) {
        self.memory = Some(memory);
    }

    /// Whether the client has sent nothing that is not handled yet, and may send more.
    pub(crate) fn is_between_requests(&self) -> bool {
        self.reader.buffered() == 0 && !self.ended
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
        // What has arrived of the following requests stays in the budget too.
        if self.covered == 0 && self.reader.buffered() < SMALL_BYTES {
            self.hold = None;
        }
        let json = loop {
            let value = self.reader.take();
            let length = self.reader.buffered();
            self.flow.buffered.store(length, Ordering::Relaxed);
            if let Some(value) = value {
                break value;
            }
            if self.ended {
                match self.reader.rest() {
                    Some(rest) => break rest,
                    None => return Ok(None),
                }
            }
            if length == 0 {
                // Only white space was left.
                (self.hold, self.covered) = (None, 0);
            } else if length >= SMALL_BYTES && length > self.covered {
                self.wait_for_memory(length).await?;
            }
            // The window ends with the request, because the next one has no memory yet.
            let window = self.covered.saturating_sub(length).min(LARGE_WINDOW);
            self.flow.window.store(window, Ordering::Relaxed);
            let limit = self.hold.as_ref().map(|_| PIECE_LIMIT);
            match within(limit, async { Ok(self.next_piece().await) }).await? {
                Some(piece) => {
                    let pushed = self.reader.push(&piece, JSON_MAX);
                    pushed.map_err(|text| Error::Other(Code::ResourceExhausted, text))?;
                }
                None => self.ended = true,
            }
        };
        self.covered = 0;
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

    /// Takes the memory for a request of which `length` bytes have arrived.
    async fn wait_for_memory(&mut self, length: usize) -> Result<(), Error> {
        let Some(memory) = &self.memory else {
            let text = format!("a request without credentials may have {SMALL_BYTES} bytes");
            return Err(Error::Other(Code::ResourceExhausted, text));
        };
        // Two requests that wait with their holds could block each other.
        (self.hold, self.covered) = (None, 0);
        // A request that continues in further messages of a socket is longer than announced.
        let announced =
            Some(self.flow.announced.load(Ordering::Relaxed)).filter(|it| *it >= length);
        let bytes = COPIES * announced.unwrap_or(MESSAGE_MAX).min(JSON_MAX);
        let hold = memory.requests.acquire(bytes).await?;
        memory.check_requests()?;
        self.hold = Some(hold);
        self.covered = announced.unwrap_or(JSON_MAX);
        Ok(())
    }
}
