//! A connection's output buffer, and the client's settings that limit it.

use crate::frame::{self, put, put_head};
use crate::hpack::HeaderBlock;

/// DATA frames are added to the output until it has this many unwritten bytes. A larger limit would
/// delay other streams' messages, and a smaller one would need more system calls. It is one frame
/// less than 256 kB, so that a write usually fits into four of the kernel's segments of nearly 64
/// kB.
const MAX_BUFFERED_DATA: usize = 240 * 1024;
/// Maximum size of a DATA frame, even if the client accepts more. A stream sends one frame each
/// time it is scheduled.
pub(crate) const MAX_DATA_FRAME: usize = DEFAULT_MAX_FRAME_SIZE as usize;
/// Backpressure threshold: with this many unwritten bytes, the host stops reading. Response data
/// alone never reaches it.
const HIGH_WATER_MARK: usize = 2 * MAX_BUFFERED_DATA;
/// An empty buffer larger than this is freed, unless data is queued.
const MAX_IDLE_CAPACITY: usize = 64 * 1024;
/// The initial flow-control window, and the lowest allowed maximum frame size (RFC 9113, 6.5.2).
pub(crate) const DEFAULT_WINDOW: u32 = 65_535;
pub(crate) const DEFAULT_MAX_FRAME_SIZE: u32 = 16_384;

/// Output and settings that all streams share.
pub(crate) struct Outgoing {
    pub(crate) bytes: Vec<u8>,
    /// How many of `bytes` the host has written.
    written: usize,
    /// The connection's send window.
    pub(crate) window: i64,
    /// The initial send window of a new stream.
    pub(crate) stream_window: i64,
    /// The largest frame that the client accepts.
    pub(crate) max_frame: usize,
    /// Whether the next header block must start with a dynamic table size update of 0, because the
    /// client has reduced the table size below the default (RFC 7541, 4.2).
    pub(crate) needs_table_size_update: bool,
    /// Whether headers or data were sent since the host last checked.
    pub(crate) has_responded: bool,
}

impl Outgoing {
    pub(crate) fn new() -> Outgoing {
        Outgoing {
            bytes: Vec::new(),
            written: 0,
            window: i64::from(DEFAULT_WINDOW),
            stream_window: i64::from(DEFAULT_WINDOW),
            max_frame: DEFAULT_MAX_FRAME_SIZE as usize,
            needs_table_size_update: false,
            has_responded: false,
        }
    }

    pub(crate) fn unwritten(&self) -> &[u8] {
        &self.bytes[self.written..]
    }

    pub(crate) fn is_below_high_water_mark(&self) -> bool {
        self.bytes.len() - self.written < HIGH_WATER_MARK
    }

    pub(crate) fn can_buffer_data(&self) -> bool {
        self.bytes.len() - self.written < MAX_BUFFERED_DATA
    }

    /// Returns whether the output buffer is low enough to refill. If so, first moves the unwritten
    /// bytes to the start of the buffer.
    pub(crate) fn begin_refill(&mut self) -> bool {
        let is_low = self.bytes.len() - self.written < MAX_BUFFERED_DATA / 4;
        if is_low {
            self.discard_written();
        }
        is_low
    }

    /// Records that the host has written `count` more bytes.
    pub(crate) fn mark_written(&mut self, count: usize) {
        self.written = (self.written + count).min(self.bytes.len());
        // Also discard a large written prefix; otherwise the buffer would grow without bound for a
        // slow client that never drains it.
        if self.written == self.bytes.len() || self.written > HIGH_WATER_MARK {
            self.discard_written();
        }
    }

    fn discard_written(&mut self) {
        self.bytes.drain(..self.written);
        self.written = 0;
    }

    /// Frees the buffer if it is large and empty.
    pub(crate) fn shrink(&mut self) {
        if self.bytes.is_empty() && self.bytes.capacity() > MAX_IDLE_CAPACITY {
            self.bytes = Vec::new();
        }
    }

    /// Sends a header block, in several frames if it does not fit into one.
    pub(crate) fn put_block(&mut self, stream: u32, block: &[u8], end_stream: bool) {
        self.has_responded = true;
        let end = if end_stream { frame::END_STREAM } else { 0 };
        if std::mem::take(&mut self.needs_table_size_update) {
            // Prepend a dynamic table size update to 0, which stays valid whatever limit the client
            // sets later.
            let block = [&[0x20], block].concat();
            return self.put_fragments(stream, &block, end);
        }
        if block.len() > self.max_frame {
            return self.put_fragments(stream, block, end);
        }
        put(&mut self.bytes, frame::HEADERS, end | frame::END_HEADERS, stream, block);
    }

    fn put_fragments(&mut self, stream: u32, block: &[u8], end: u8) {
        let (first, rest) = block.split_at(block.len().min(self.max_frame));
        let last = |is_last| if is_last { frame::END_HEADERS } else { 0 };
        put(&mut self.bytes, frame::HEADERS, end | last(rest.is_empty()), stream, first);
        let mut fragments = rest.chunks(self.max_frame).peekable();
        while let Some(fragment) = fragments.next() {
            let flags = last(fragments.peek().is_none());
            put(&mut self.bytes, frame::CONTINUATION, flags, stream, fragment);
        }
    }

    /// Writes the header of a DATA frame. The caller appends `length` bytes of data.
    pub(crate) fn put_data_head(&mut self, stream: u32, length: usize, end_stream: bool) {
        self.has_responded = true;
        self.window -= length as i64;
        // Grow the buffer to its full size at once, because each reallocation copies it.
        if self.bytes.len() + length > self.bytes.capacity().max(MAX_IDLE_CAPACITY / 2) {
            self.bytes
                .reserve((MAX_BUFFERED_DATA + 2 * MAX_DATA_FRAME).saturating_sub(self.bytes.len()));
        }
        let end = if end_stream { frame::END_STREAM } else { 0 };
        put_head(&mut self.bytes, frame::DATA, end, stream, length);
    }

    pub(crate) fn put_window_update(&mut self, stream: u32, increment: i64) {
        let increment = u32::try_from(increment).unwrap_or_default().to_be_bytes();
        put(&mut self.bytes, frame::WINDOW_UPDATE, 0, stream, &increment);
    }
}

/// The header block of a 431 response, for a request whose headers are too large (RFC 6585, 5).
pub(crate) fn headers_too_large() -> HeaderBlock {
    HeaderBlock::with_status(431)
}
