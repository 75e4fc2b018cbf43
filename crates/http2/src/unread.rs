//! The data of one request that the host has not taken.

use std::mem;

/// The buffer for a message is at most this many times as large as the part that has arrived, so
/// that announcing a large message reserves little memory.
const GROWTH: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Unread {
    bytes: Vec<u8>,
    /// The host needs this many bytes before it can continue.
    wanted: usize,
    /// How many of the bytes the client may send again already.
    released: usize,
}

impl Unread {
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Whether the host can continue with these bytes.
    pub(crate) fn is_enough(&self) -> bool {
        self.bytes.len() >= self.wanted.max(1)
    }

    /// Appends a part of a frame, of which `following` bytes have not arrived yet.
    pub(crate) fn append(&mut self, data: &[u8], following: usize) {
        let (length, more) = (self.bytes.len(), data.len() + following);
        if length >= self.wanted {
            self.bytes.reserve(more);
        } else if length + more > self.bytes.capacity() {
            // Divides the final size, so that growing copies only a small part of the message.
            let mut capacity = self.wanted.max(length + more);
            while capacity / GROWTH > length + more {
                capacity /= GROWTH;
            }
            self.bytes.reserve_exact(capacity - length);
        }
        self.bytes.extend_from_slice(data);
    }

    /// Puts bytes that the host has taken before the others.
    pub(crate) fn put_back(&mut self, bytes: Vec<u8>, wanted: usize) {
        self.released += bytes.len();
        self.wanted = wanted;
        let later = mem::replace(&mut self.bytes, bytes);
        self.append(&later, 0);
    }

    /// Returns how many further bytes the client may send again. These are the bytes that the host
    /// waits for, because it may want more than fits into the window.
    pub(crate) fn release(&mut self) -> usize {
        let count = self.bytes.len().min(self.wanted).saturating_sub(self.released);
        self.released += count;
        count
    }

    /// Takes all bytes; also returns how many of them were not released.
    pub(crate) fn take(&mut self) -> (Vec<u8>, usize) {
        let Unread { bytes, released, .. } = mem::take(self);
        let held = bytes.len() - released;
        (bytes, held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_message_is_hardly_copied_and_reserves_memory_as_it_arrives() {
        for (wanted, piece) in [(100_000, 16_384), (1_500_000, 16_384), (1_500_000, 10)] {
            let mut unread = Unread::default();
            unread.put_back(vec![0; 5], wanted);
            let mut copied = 0;
            while !unread.is_enough() {
                let (length, capacity) = (unread.bytes.len(), unread.bytes.capacity());
                assert!(capacity <= (GROWTH + 1) * length, "{capacity} for {length}");
                unread.append(&vec![0; piece.min(wanted - length)], 0);
                copied += if unread.bytes.capacity() == capacity { 0 } else { length };
            }
            assert!(copied < wanted / 10, "{copied} of {wanted}");
            assert_eq!(unread.bytes.capacity(), wanted);
        }
    }
}
