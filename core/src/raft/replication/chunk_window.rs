//! Flow control for snapshot transfers: how many bytes may be unacknowledged.
//!
//! A fixed window would either leave a high-latency link idle, or fill the queue of a slow link and
//! delay the heartbeats. So the window starts at one chunk, and doubles with each round trip as
//! long as chunks take little longer than a small request.

use std::time::Duration;

pub(super) struct ChunkWindow {
    bytes: u64,
    chunk_bytes: u64,
    /// The shortest round trip so far.
    round_trip: Duration,
    /// The window shrinks if a chunk takes this much longer than `round_trip`, and grows if the
    /// delay is less than half of this.
    congestion: Duration,
}

impl ChunkWindow {
    pub(super) fn new(chunk_bytes: usize, round_trip: Duration, congestion: Duration) -> Self {
        ChunkWindow { bytes: 0, chunk_bytes: chunk_bytes as u64, round_trip, congestion }
    }

    /// Whether another chunk may follow `unacknowledged` bytes.
    pub(super) fn has_room(&self, unacknowledged: u64) -> bool {
        unacknowledged <= self.bytes
    }

    /// Records a response. The receiver accepts chunks that begin at most `advertised` bytes after
    /// the next one that it needs; members of older releases advertise 0.
    pub(super) fn acknowledge(&mut self, took: Duration, advertised: u64) {
        self.round_trip = self.round_trip.min(took);
        let bytes = match took - self.round_trip {
            delay if delay < self.congestion / 2 => self.bytes + self.chunk_bytes,
            delay if delay < self.congestion => self.bytes,
            _ => self.bytes.saturating_sub(self.chunk_bytes),
        };
        self.bytes = bytes.min(advertised);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_delay_and_the_receiver() {
        let millis = Duration::from_millis;
        let mut window = ChunkWindow::new(10, millis(100), millis(500));
        assert!(window.has_room(0) && !window.has_room(1));
        for (took, advertised, expected) in [
            (110, 0, 0),
            (5_000, 25, 0),
            (110, 25, 10),
            (110, 25, 20),
            (110, 25, 25),
            (400, 99, 25),
            (700, 99, 15),
        ] {
            window.acknowledge(millis(took), advertised);
            assert_eq!(window.bytes, expected, "{took} ms");
        }
    }
}
