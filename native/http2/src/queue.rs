//! A stream's send queue: response data that is not in the output yet.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

/// The buffer for small messages grows up to about this size.
const TAIL_BYTES: usize = 4096;

/// A FIFO queue of data chunks, none of them empty.
#[derive(Debug, Default)]
pub(crate) struct SendQueue {
    chunks: VecDeque<Bytes>,
    /// A buffer that coalesces the small messages queued after `chunks`.
    tail: Vec<u8>,
    len: usize,
}

impl SendQueue {
    /// The number of bytes.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn push(&mut self, chunk: Bytes) {
        if !chunk.is_empty() {
            self.flush_tail();
            self.len += chunk.len();
            self.chunks.push_back(chunk);
        }
    }

    /// Queues the bytes that `write` appends; `length` is an estimate of their size.
    pub(crate) fn append(&mut self, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
        // Start a new tail buffer instead of growing a large one, which would copy it.
        if self.tail.len() + length > self.tail.capacity().max(TAIL_BYTES) {
            self.flush_tail();
        }
        let before = self.tail.len();
        self.tail.reserve(length);
        write(&mut self.tail);
        self.len += self.tail.len() - before;
    }

    fn flush_tail(&mut self) {
        if !self.tail.is_empty() {
            self.chunks.push_back(std::mem::take(&mut self.tail).into());
        }
    }

    /// Moves the first `count` bytes to the end of `output`. Each chunk is freed once it is fully
    /// consumed.
    pub(crate) fn move_to(&mut self, output: &mut Vec<u8>, mut count: usize) {
        self.flush_tail();
        while count > 0
            && let Some(chunk) = self.chunks.front_mut()
        {
            let part = count.min(chunk.len());
            output.extend_from_slice(&chunk[..part]);
            chunk.advance(part);
            if chunk.is_empty() {
                self.chunks.pop_front();
            }
            count -= part;
            self.len -= part;
        }
    }
}
