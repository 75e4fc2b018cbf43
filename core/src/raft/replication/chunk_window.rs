//! Flow control for snapshot transfers: how many bytes may be unacknowledged.
//!
//! A fixed window would either leave a high-latency link idle, or fill the queue of a slow link and
//! delay the heartbeats. So the window starts at one chunk, and doubles with each round trip as
//! long as chunks take little longer than a small request. Both members hold the chunks in flight
//! in memory, so it stops at twice what the receiver can write in a round trip.

use std::time::Duration;

/// The chunks beyond what the link holds, which keep both disks busy.
const SPARE_CHUNKS: f64 = 2.0;

pub(super) struct ChunkWindow {
    bytes: u64,
    chunk_bytes: u64,
    /// The shortest round trip so far.
    min_round_trip: Duration,
    /// The window shrinks if a chunk takes this much longer than the shortest round trip, and grows
    /// if the extra delay is less than half of this.
    congestion_threshold: Duration,
}

impl ChunkWindow {
    pub(super) fn new(
        chunk_bytes: usize,
        min_round_trip: Duration,
        congestion_threshold: Duration,
    ) -> Self {
        ChunkWindow {
            bytes: 0,
            chunk_bytes: chunk_bytes as u64,
            min_round_trip,
            congestion_threshold,
        }
    }

    /// Whether the window allows another chunk while `unacknowledged` bytes are in flight.
    pub(super) fn has_capacity(&self, unacknowledged: u64) -> bool {
        unacknowledged <= self.bytes
    }

    /// Records a response. The receiver accepts chunks that begin at most `advertised` bytes after
    /// the next one that it needs, and writes one per `write_time`, which is zero if unknown.
    pub(super) fn acknowledge(&mut self, took: Duration, write_time: Duration, advertised: u64) {
        self.min_round_trip = self.min_round_trip.min(took);
        let needed = match write_time.is_zero() {
            true => f64::INFINITY,
            false => 2.0 * self.min_round_trip.div_duration_f64(write_time) + SPARE_CHUNKS,
        };
        let bytes = match took - self.min_round_trip {
            delay if delay < self.congestion_threshold / 2 => self.bytes + self.chunk_bytes,
            delay if delay < self.congestion_threshold => self.bytes,
            _ => self.bytes.saturating_sub(self.chunk_bytes),
        };
        self.bytes = bytes.min(advertised).min((needed * self.chunk_bytes as f64) as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_adapts_to_latency_and_the_advertised_limit() {
        let millis = Duration::from_millis;
        let mut window = ChunkWindow::new(10, millis(100), millis(500));
        assert!(window.has_capacity(0) && !window.has_capacity(1));
        for (took, advertised, expected) in [
            (110, 0, 0),
            (5_000, 25, 0),
            (110, 25, 10),
            (110, 25, 20),
            (110, 25, 25),
            (400, 99, 25),
            (700, 99, 15),
        ] {
            window.acknowledge(millis(took), Duration::ZERO, advertised);
            assert_eq!(window.bytes, expected, "{took} ms");
        }
    }

    #[test]
    fn window_holds_only_what_the_receiver_can_write_in_two_round_trips() {
        let millis = Duration::from_millis;
        for (round_trip, expected) in [(0, 2), (10, 12), (100, 32)] {
            let mut window = ChunkWindow::new(1, millis(round_trip), millis(500));
            (0..100).for_each(|_| window.acknowledge(millis(round_trip + 2), millis(2), 32));
            assert_eq!(window.bytes, expected, "{round_trip} ms");
        }
    }
}
