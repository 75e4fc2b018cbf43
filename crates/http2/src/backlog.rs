//! Limits the responses that wait for a client.
//!
//! The server cannot stop reading from a client whose windows are closed, because the frames that
//! open them arrive behind its requests. It stops beginning new requests instead.

/// The data of this many streams is not limited here, so that some large responses, or some
/// streams that the client does not read, do not stop its other requests.
const FEW_STREAMS: usize = 16;
/// From this many bytes on, a stream adds a message only to an empty queue.
const GATHER_BYTES: usize = 1024 * 1024;
/// From this many bytes on, new requests wait.
const HOLD_BYTES: usize = 64 * 1024 * 1024;
/// From this many bytes on, whole responses are dropped. Only requests that began before the
/// backlog reached [`HOLD_BYTES`] can add so much.
const DROP_BYTES: usize = 512 * 1024 * 1024;

/// The sum of the queues of all streams.
#[derive(Default)]
pub(crate) struct Backlog {
    bytes: usize,
    /// Streams whose queue is not empty.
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

    pub(crate) fn lets_streams_gather(&self) -> bool {
        self.bytes < GATHER_BYTES
    }

    pub(crate) fn holds_requests(&self) -> bool {
        self.streams > FEW_STREAMS && self.bytes >= HOLD_BYTES
    }

    pub(crate) fn drops_responses(&self) -> bool {
        self.streams > FEW_STREAMS && self.bytes >= DROP_BYTES
    }
}
