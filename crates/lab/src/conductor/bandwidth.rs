//! One direction of a link with little bandwidth.
//!
//! Native members send large messages on other connections than heartbeats. So there are two queues
//! that share the bandwidth: a small message is slowed down by a large one, but does not wait for
//! its end.

use crate::protocol::{MILLISECOND, Nanos};

const SECOND: Nanos = 1_000 * MILLISECOND;
/// A message that fits into one Ethernet frame is small.
const SMALL_BYTES: usize = 1_500;
/// A queue is full if a new message would wait longer than this.
const LONGEST_WAIT: Nanos = 2 * SECOND;

pub(super) struct Bottleneck {
    bytes_per_second: u32,
    /// When the queue of small messages will be empty.
    small: Nanos,
    /// The same for large messages.
    large: Nanos,
}

impl Bottleneck {
    /// `bytes_per_second` is not 0.
    pub(super) fn new(bytes_per_second: u32) -> Bottleneck {
        Bottleneck { bytes_per_second, small: 0, large: 0 }
    }

    /// Queues a message. Returns the time until its last byte is sent, or `None` if its queue is
    /// full.
    pub(super) fn send(&mut self, now: Nanos, bytes: usize) -> Option<Nanos> {
        let (own, other) = match bytes <= SMALL_BYTES {
            true => (&mut self.small, &mut self.large),
            false => (&mut self.large, &mut self.small),
        };
        let start = now.max(*own);
        if start - now > LONGEST_WAIT {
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
