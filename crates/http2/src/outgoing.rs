//! The bytes for the client, and what limits them.

use crate::frame::{self, put, put_head};
use crate::hpack::Block;

/// Data is added to the output up to this number of unwritten bytes. More would delay the messages
/// of other streams, and less would need more system calls. It is one frame less than 256 kB, so
/// that a write usually fits into four of the kernel's segments of nearly 64 kB.
const DATA_BYTES: usize = 240 * 1024;
/// The largest frame of data, whatever the client accepts: a stream sends one in its turn.
pub(crate) const DATA_FRAME: usize = DEFAULT_FRAME as usize;
/// From this number of unwritten bytes on, the host does not read. Data alone never reaches it.
const HIGH_WATER: usize = 2 * DATA_BYTES;
/// An empty buffer larger than this is freed, unless data waits.
const KEEP_BYTES: usize = 64 * 1024;
/// The initial flow-control window, and the smallest value of the largest frame (RFC 9113, 6.5.2).
pub(crate) const DEFAULT_WINDOW: u32 = 65_535;
pub(crate) const DEFAULT_FRAME: u32 = 16_384;

/// Output and settings that all streams share.
pub(crate) struct Outgoing {
    pub(crate) bytes: Vec<u8>,
    /// How many of `bytes` the host has written.
    written: usize,
    /// How much data the client accepts on the whole connection.
    pub(crate) window: i64,
    /// How much it accepts on a new stream.
    pub(crate) stream_window: i64,
    /// The largest frame that it accepts.
    pub(crate) max_frame: usize,
    /// Whether the next header block must say that this server's table is empty: the client has
    /// made it smaller than the default (RFC 7541, 4.2).
    pub(crate) owes_table_size: bool,
    /// Whether headers or data were sent since the host last asked.
    pub(crate) has_answered: bool,
}

impl Outgoing {
    pub(crate) fn new() -> Outgoing {
        Outgoing {
            bytes: Vec::new(),
            written: 0,
            window: i64::from(DEFAULT_WINDOW),
            stream_window: i64::from(DEFAULT_WINDOW),
            max_frame: DEFAULT_FRAME as usize,
            owes_table_size: false,
            has_answered: false,
        }
    }

    pub(crate) fn unwritten(&self) -> &[u8] {
        &self.bytes[self.written..]
    }

    pub(crate) fn has_room(&self) -> bool {
        self.bytes.len() - self.written < HIGH_WATER
    }

    pub(crate) fn has_room_for_data(&self) -> bool {
        self.bytes.len() - self.written < DATA_BYTES
    }

    /// Whether most of the output is written. If so, the rest is moved to the buffer's beginning.
    pub(crate) fn begin_refill(&mut self) -> bool {
        let is_low = self.bytes.len() - self.written < DATA_BYTES / 4;
        if is_low {
            self.discard_written();
        }
        is_low
    }

    /// The host has written `count` bytes more.
    pub(crate) fn wrote(&mut self, count: usize) {
        self.written = (self.written + count).min(self.bytes.len());
        // Without the second case, a client that reads slowly would make the buffer grow.
        if self.written == self.bytes.len() || self.written > HIGH_WATER {
            self.discard_written();
        }
    }

    fn discard_written(&mut self) {
        self.bytes.drain(..self.written);
        self.written = 0;
    }

    /// Frees the buffer if it is large and empty.
    pub(crate) fn shrink(&mut self) {
        if self.bytes.is_empty() && self.bytes.capacity() > KEEP_BYTES {
            self.bytes = Vec::new();
        }
    }

    /// Sends a header block, in several frames if it does not fit into one.
    pub(crate) fn put_block(&mut self, stream: u32, block: &[u8], ends: bool) {
        self.has_answered = true;
        let end = if ends { frame::END_STREAM } else { 0 };
        if std::mem::take(&mut self.owes_table_size) {
            // A table size of 0, which stays valid whatever the client sets later.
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

    /// Begins a frame of `length` bytes of data, which the caller appends.
    pub(crate) fn put_data_head(&mut self, stream: u32, length: usize, ends: bool) {
        self.has_answered = true;
        self.window -= length as i64;
        // Grows to the full size in one step, because each step copies the buffer.
        if self.bytes.len() + length > self.bytes.capacity().max(KEEP_BYTES / 2) {
            self.bytes.reserve((DATA_BYTES + 2 * DATA_FRAME).saturating_sub(self.bytes.len()));
        }
        let end = if ends { frame::END_STREAM } else { 0 };
        put_head(&mut self.bytes, frame::DATA, end, stream, length);
    }

    pub(crate) fn put_window_update(&mut self, stream: u32, increment: i64) {
        let increment = u32::try_from(increment).unwrap_or_default().to_be_bytes();
        put(&mut self.bytes, frame::WINDOW_UPDATE, 0, stream, &increment);
    }
}

/// The block of a response to a request whose head is too large (RFC 6585, 5).
pub(crate) fn too_large() -> Block {
    Block::of_status(431)
}
