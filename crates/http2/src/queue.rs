//! The data of one response that is not in the output yet.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

/// The buffer for small messages grows up to about this size.
const TAIL_BYTES: usize = 4096;

/// Pieces of data in their order. None of them is empty.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    pieces: VecDeque<Bytes>,
    /// Small messages behind the pieces, which share one buffer.
    tail: Vec<u8>,
    len: usize,
}

impl Queue {
    /// The number of bytes.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.close_tail();
            self.len += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Adds the bytes that `write` appends, which are about `length`.
    pub(crate) fn append(&mut self, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
        // Growing a long buffer would copy it.
        if self.tail.len() + length > self.tail.capacity().max(TAIL_BYTES) {
            self.close_tail();
        }
        let before = self.tail.len();
        self.tail.reserve(length);
        write(&mut self.tail);
        self.len += self.tail.len() - before;
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            self.pieces.push_back(std::mem::take(&mut self.tail).into());
        }
    }

    /// Moves the first `count` bytes to the end of `output`. A piece is dropped with its last byte.
    pub(crate) fn move_to(&mut self, output: &mut Vec<u8>, mut count: usize) {
        self.close_tail();
        while count > 0
            && let Some(piece) = self.pieces.front_mut()
        {
            let part = count.min(piece.len());
            output.extend_from_slice(&piece[..part]);
            piece.advance(part);
            if piece.is_empty() {
                self.pieces.pop_front();
            }
            count -= part;
            self.len -= part;
        }
    }
}
