//! Counts what clients do without any progress.
//!
//! Every frame costs the server some work, also those that no request needs: pings, settings, empty
//! data, window updates. Normal clients send few of them compared to their requests and the data
//! that they receive. A client that sends too many in a second is disconnected with
//! `ENHANCE_YOUR_CALM`.

use std::time::{Duration, Instant};

use crate::error::Reason;

/// The largest number in one period.
const MOST: u32 = 10_000;
const PERIOD: Duration = Duration::from_secs(1);
/// What a stream counts that the server had to reset because of an error. It costs more than a
/// frame: a decoded header block.
pub(crate) const STREAM: u32 = 8;

pub(crate) struct Nuisances {
    count: u32,
    /// The beginning of the current period, and the time of the current input.
    since: Instant,
    now: Instant,
}

impl Nuisances {
    pub(crate) fn new(now: Instant) -> Nuisances {
        Nuisances { count: 0, since: now, now }
    }

    pub(crate) fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    pub(crate) fn add(&mut self, count: u32) -> Result<(), Reason> {
        if self.now.saturating_duration_since(self.since) >= PERIOD {
            self.since = self.now;
            self.count = 0;
        }
        self.count = self.count.saturating_add(count);
        if self.count > MOST { Err(Reason::EnhanceYourCalm) } else { Ok(()) }
    }

    /// Records progress, which makes up for two frames.
    pub(crate) fn progress(&mut self) {
        self.count = self.count.saturating_sub(2);
    }
}
