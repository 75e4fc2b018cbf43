//! Request bodies, with backpressure: the host passes data on only as fast as the member consumes
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::error::{Code, Error};
use coracle_core::limits::{GRPC_OVERHEAD_BYTES, MAX_REQUEST_BYTES};
use coracle_gateway::{JsonSplitter, MalformedMessage};
use futures_channel::mpsc;
use futures_util::StreamExt;

use crate::budget::{Reservation, SMALL_BYTES};
use crate::call_metrics::Call;
use crate::memory::{CONVERSION_FACTOR, MemoryTracker};
use crate::rpc::with_timeout;

/// Maximum size of an encoded message, in bytes.
const MESSAGE_MAX: usize = MAX_REQUEST_BYTES + GRPC_OVERHEAD_BYTES;
/// Maximum size of a message in JSON: base64 adds a third, and the field names need space too.
const JSON_MAX: usize = 2 * MESSAGE_MAX;
/// How many bytes of a large body may be buffered for the member.
const LARGE_WINDOW_BYTES: usize = 512 * 1024;
/// Timeout for the next chunk of a large request, because other requests may be waiting for its
/// memory.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// Flow-control state of one body, shared by the host and the member. Sizes are in bytes.
#[derive(Default)]
pub(crate) struct BodyFlow {
    /// Bytes that the host has passed on and the member has not read yet.
    pub(crate) unread_bytes: AtomicUsize,
    /// Bytes that were read but do not form a complete request yet.
    buffered: AtomicUsize,
    /// How many bytes may be unread in addition to [`SMALL_BYTES`].
    window: AtomicUsize,
    /// The length of the next request; 0 if the host does not know it.
    pub(crate) announced_length: AtomicUsize,
}

impl BodyFlow {
    /// Whether no partial request is buffered, which would be lost if the object were evicted.
    pub(crate) fn is_empty(&self) -> bool {
        self.unread_bytes.load(Ordering::Relaxed) + self.buffered.load(Ordering::Relaxed) == 0
    }

    /// How many more bytes the host may pass on.
    pub(crate) fn available_window(&self) -> usize {
        let window = SMALL_BYTES + self.window.load(Ordering::Relaxed);
        window.saturating_sub(self.unread_bytes.load(Ordering::Relaxed))
    }
}

/// A request's body, which may not have arrived completely.
pub(crate) struct Body {
    chunks: mpsc::UnboundedReceiver<Bytes>,
    flow: Arc<BodyFlow>,
    reader: JsonSplitter,
    is_eof: bool,
    /// The member's memory accounting; `None` if the caller may send only small requests.
    memory: Option<Arc<MemoryTracker>>,
    /// The memory reserved for a large request.
    reservation: Option<Reservation>,
    /// The JSON length that `reservation` covers; 0 if it was made for the previous request.
    reserved_length: usize,
}

impl Body {
    pub(crate) fn new(chunks: mpsc::UnboundedReceiver<Bytes>, flow: Arc<BodyFlow>) -> Body {
        let (reader, is_eof, memory, reservation, reserved_length) = Default::default();
        Body { chunks, flow, reader, is_eof, memory, reservation, reserved_length }
    }

    /// Allows large requests, which wait until they can reserve their size in `memory`.
    pub(crate) fn allow_large(&mut self, memory: Arc<MemoryTracker>) {
        self.memory = Some(memory);
    }

    /// Whether the body is idle: all received data has been handled, and the client may send more.
    pub(crate) fn is_between_requests(&self) -> bool {
        self.reader.buffered() == 0 && !self.is_eof
    }

    /// The next chunk of an uploaded file, or `None` at its end.
    pub(crate) async fn next_upload(&mut self) -> Option<Bytes> {
        self.flow.window.store(LARGE_WINDOW_BYTES, Ordering::Relaxed);
        self.next_chunk().await
    }

    async fn next_chunk(&mut self) -> Option<Bytes> {
        let chunk = self.chunks.next().await?;
        self.flow.unread_bytes.fetch_sub(chunk.len(), Ordering::Relaxed);
        Some(chunk)
    }

    /// The next encoded request of `call`; `None` at the end of the body. Its memory stays reserved
    /// until this method is called again. Cancel-safe.
    pub(crate) async fn next(&mut self, call: &Call<'_>) -> Result<Option<Bytes>, Error> {
        let next = self.read(call).await;
        if next.is_err() {
            call.receive_failed();
        }
        next
    }

    /// The encoded request of a unary `call`. Its memory stays reserved until the body is dropped.
    pub(crate) async fn single(
        &mut self,
        call: &Call<'_>,
        is_socket: bool,
    ) -> Result<Bytes, Error> {
        let request = self.next(call).await?.unwrap_or_default();
        // The rest needs no reservation, because no chunk of it is kept. It has one timeout as a
        // whole, so that endless whitespace cannot hold the request's reservation.
        let limit = self.reservation.as_ref().map(|_| CHUNK_TIMEOUT);
        let invalid =
            |error: MalformedMessage| Error::Other(Code::InvalidArgument, error.to_string());
        let check_rest = async {
            while self.reader.check_trailing_text(call.method, is_socket).map_err(invalid)?
                && !self.is_eof
            {
                self.buffer_chunk().await?;
            }
            Ok(request)
        };
        with_timeout(limit, check_rest).await.inspect_err(|_| call.receive_failed())
    }

    async fn buffer_chunk(&mut self) -> Result<(), Error> {
        let Some(chunk) = self.next_chunk().await else {
            self.is_eof = true;
            return Ok(());
        };
        let pushed = self.reader.push(&chunk, JSON_MAX);
        pushed.map_err(|text| Error::Other(Code::ResourceExhausted, text))
    }

    async fn read(&mut self, call: &Call<'_>) -> Result<Option<Bytes>, Error> {
        // Keep the reservation while at least `SMALL_BYTES` of pipelined requests are buffered.
        if self.reserved_length == 0 && self.reader.buffered() < SMALL_BYTES {
            self.reservation = None;
        }
        let json = loop {
            let value = self.reader.take();
            let length = self.reader.buffered();
            self.flow.buffered.store(length, Ordering::Relaxed);
            if let Some(value) = value {
                break value;
            }
            if self.is_eof {
                match self.reader.take_remainder() {
                    Some(rest) => break rest,
                    None => return Ok(None),
                }
            }
            if length == 0 {
                // Only white space was left.
                (self.reservation, self.reserved_length) = (None, 0);
            } else if length >= SMALL_BYTES && length > self.reserved_length {
                self.wait_for_memory(length).await?;
            }
            // The window stops at the end of this request, because the next one has no reservation
            // yet.
            let window = self.reserved_length.saturating_sub(length).min(LARGE_WINDOW_BYTES);
            self.flow.window.store(window, Ordering::Relaxed);
            let limit = self.reservation.as_ref().map(|_| CHUNK_TIMEOUT);
            with_timeout(limit, self.buffer_chunk()).await?;
        };
        self.reserved_length = 0;
        self.flow.window.store(0, Ordering::Relaxed);
        let request = call.read_request(&json)?;
        if request.len() > MESSAGE_MAX {
            let length = request.len();
            let text =
                format!("grpc: received message larger than max ({length} vs. {MESSAGE_MAX})");
            return Err(Error::Other(Code::ResourceExhausted, text));
        }
        Ok(Some(request))
    }

    /// Reserves memory for a request of which `length` bytes have arrived.
    async fn wait_for_memory(&mut self, length: usize) -> Result<(), Error> {
        let Some(memory) = &self.memory else {
            let text = format!("a request without credentials may have {SMALL_BYTES} bytes");
            return Err(Error::Other(Code::ResourceExhausted, text));
        };
        // Release first: two requests that wait while holding reservations could deadlock.
        (self.reservation, self.reserved_length) = (None, 0);
        // Ignore an announced length that is too short: a request may span several WebSocket
        // messages.
        let announced_length =
            Some(self.flow.announced_length.load(Ordering::Relaxed)).filter(|it| *it >= length);
        let bytes = CONVERSION_FACTOR * announced_length.unwrap_or(MESSAGE_MAX).min(JSON_MAX);
        let reservation = memory.requests.acquire(bytes).await?;
        memory.check_requests()?;
        self.reservation = Some(reservation);
        self.reserved_length = announced_length.unwrap_or(JSON_MAX);
        Ok(())
    }
}
