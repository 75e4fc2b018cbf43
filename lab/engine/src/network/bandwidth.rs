//! One direction of a link with limited bandwidth.
//!
//! The native server sends large messages and heartbeats on separate connections. So there are two
//! queues that share the bandwidth: a large message slows down a small one, but does not block it.

use crate::protocol::{MILLISECOND, Nanos};

const SECOND: Nanos = 1_000 * MILLISECOND;
/// The maximum size of a small message: one Ethernet frame.
const SMALL_MESSAGE_BYTES_MAX: usize = 1_500;
/// A queue is full if a new message would wait longer than this.
const QUEUE_DELAY_MAX: Nanos = 2 * SECOND;

pub(super) struct Bottleneck {
    bytes_per_second: u32,
    /// When the queue of small messages will be empty.
    small_busy_until: Nanos,
    /// When the queue of large messages will be empty.
    large_busy_until: Nanos,
}

impl Bottleneck {
    /// Creates a link with empty queues. `bytes_per_second` must not be 0.
    pub(super) fn new(bytes_per_second: u32) -> Bottleneck {
        Bottleneck { bytes_per_second, small_busy_until: 0, large_busy_until: 0 }
    }

    /// Queues a message. Returns the time until its last byte is sent, or `None` if its queue is
    /// full.
    pub(super) fn send(&mut self, now: Nanos, bytes: usize) -> Option<Nanos> {
        let (own, other) = match bytes <= SMALL_MESSAGE_BYTES_MAX {
            true => (&mut self.small_busy_until, &mut self.large_busy_until),
            false => (&mut self.large_busy_until, &mut self.small_busy_until),
        };
        let start = now.max(*own);
        if start - now > QUEUE_DELAY_MAX {
            return None;
        }
        let alone = bytes as u64 * SECOND / u64::from(self.bytes_per_second);
        // While both queues send, each has half of the bandwidth.
        let shared = other.saturating_sub(start).min(alone);
        *other += shared;
        *own = start + alone + shared;
        Some(*own - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_messages_share_the_bandwidth_with_large_ones() {
        let mut link = Bottleneck::new(10_000);
        assert_eq!(link.send(0, 10_000), Some(SECOND));
        assert_eq!(link.send(0, 100), Some(20 * MILLISECOND));
        assert_eq!(link.send(0, 10_000), Some(2_010 * MILLISECOND));
        assert_eq!(link.send(0, 10_000), None);
        assert_eq!(link.send(3 * SECOND, 100), Some(10 * MILLISECOND));
    }
}
