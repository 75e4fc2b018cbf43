//! A stream's receive buffer: request data that the host has not consumed yet.

use std::mem;

/// The buffer for a message is at most this many times as large as the part that has arrived, so
/// that announcing a large message reserves little memory.
const GROWTH_FACTOR: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct ReceiveBuffer {
    bytes: Vec<u8>,
    /// The host needs this many bytes before it can continue.
    needed: usize,
    /// How many of `bytes` were already returned to the flow-control window.
    released: usize,
}

impl ReceiveBuffer {
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Whether enough bytes are buffered for the host to continue.
    pub(crate) fn has_enough(&self) -> bool {
        self.bytes.len() >= self.needed.max(1)
    }

    /// Appends a part of a frame, of which `following` bytes have not arrived yet.
    pub(crate) fn append(&mut self, data: &[u8], following: usize) {
        let (length, more) = (self.bytes.len(), data.len() + following);
        if length >= self.needed {
            self.bytes.reserve(more);
        } else if length + more > self.bytes.capacity() {
            // Derive the capacity from the final size, so that growing copies only a small part of
            // the message.
            let mut capacity = self.needed.max(length + more);
            while capacity / GROWTH_FACTOR > length + more {
                capacity /= GROWTH_FACTOR;
            }
            self.bytes.reserve_exact(capacity - length);
        }
        self.bytes.extend_from_slice(data);
    }

    /// Returns unconsumed bytes to the front of the buffer. The host needs `needed` bytes to
    /// continue.
    pub(crate) fn put_back(&mut self, bytes: Vec<u8>, needed: usize) {
        self.released += bytes.len();
        self.needed = needed;
        let later = mem::replace(&mut self.bytes, bytes);
        self.append(&later, 0);
    }

    /// Returns how many more bytes to release to the flow-control window. The bytes that the host
    /// is waiting for are released early, because it may need more than fits into the window.
    pub(crate) fn release(&mut self) -> usize {
        let count = self.bytes.len().min(self.needed).saturating_sub(self.released);
        self.released += count;
        count
    }

    /// Takes all buffered bytes, and also returns how many of them were not yet released to the
    /// flow-control window.
    pub(crate) fn take(&mut self) -> (Vec<u8>, usize) {
        let ReceiveBuffer { bytes, released, .. } = mem::take(self);
        let unreleased = bytes.len() - released;
        (bytes, unreleased)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffer_grows_incrementally_with_little_copying() {
        for (needed, chunk) in [(100_000, 16_384), (1_500_000, 16_384), (1_500_000, 10)] {
            let mut unread = ReceiveBuffer::default();
            unread.put_back(vec![0; 5], needed);
            let mut copied = 0;
            while !unread.has_enough() {
                let (length, capacity) = (unread.bytes.len(), unread.bytes.capacity());
                assert!(capacity <= (GROWTH_FACTOR + 1) * length, "{capacity} for {length}");
                unread.append(&vec![0; chunk.min(needed - length)], 0);
                copied += if unread.bytes.capacity() == capacity { 0 } else { length };
            }
            assert!(copied < needed / 10, "{copied} of {needed}");
            assert_eq!(unread.bytes.capacity(), needed);
        }
    }
}
