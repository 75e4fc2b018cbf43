//! The data of one response that is not in the output yet.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

/// Pieces of data in their order. None of them is empty.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    pieces: VecDeque<Bytes>,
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
            self.len += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Moves the first `count` bytes to the end of `output`. A piece is dropped with its last byte.
    pub(crate) fn move_to(&mut self, output: &mut Vec<u8>, mut count: usize) {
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
