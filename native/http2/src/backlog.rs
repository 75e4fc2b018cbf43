//! Limits the response data that is queued for a client.
//!
//! The server cannot stop reading from a client whose flow-control windows are exhausted, because
//! the WINDOW_UPDATE frames that reopen them follow its requests on the same connection. The server
//! stops accepting new requests instead.

/// The limits apply only if more streams than this have queued data, so that a few large responses,
/// or a few streams that the client does not read, do not block its other requests.
const EXEMPT_STREAMS: usize = 16;
/// At this backlog size, batching stops: a stream adds a message only to an empty queue.
const BATCHING_LIMIT_BYTES: usize = 1024 * 1024;
/// At this backlog size, new requests are held back.
const BACKPRESSURE_BYTES: usize = 64 * 1024 * 1024;
/// At this backlog size, new unary responses are dropped and their streams reset. Only requests
/// that were accepted before the backlog reached [`BACKPRESSURE_BYTES`] can grow it this far.
const LOAD_SHEDDING_BYTES: usize = 512 * 1024 * 1024;

/// Totals over the send queues of all streams.
#[derive(Default)]
pub(crate) struct Backlog {
    bytes: usize,
    /// Number of streams whose queue is not empty.
    streams: usize,
}

impl Backlog {
    /// Records that the length of one queue has changed.
    pub(crate) fn update(&mut self, before: usize, after: usize) {
        self.bytes = self.bytes + after - before;
        self.streams = self.streams + usize::from(after > 0) - usize::from(before > 0);
    }

    pub(crate) fn streams(&self) -> usize {
        self.streams
    }

    pub(crate) fn allows_batching(&self) -> bool {
        self.bytes < BATCHING_LIMIT_BYTES
    }

    pub(crate) fn should_defer_requests(&self) -> bool {
        self.streams > EXEMPT_STREAMS && self.bytes >= BACKPRESSURE_BYTES
    }

    pub(crate) fn should_drop_responses(&self) -> bool {
        self.streams > EXEMPT_STREAMS && self.bytes >= LOAD_SHEDDING_BYTES
    }
}
