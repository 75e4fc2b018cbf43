//! Flood protection: limits the rate of frames that make no progress.
//!
//! Every frame costs the server some work, including frames that no request needs: pings, settings,
//! empty data, window updates. Normal clients send few of them compared to their requests and the
//! data that they receive. A client that sends too many in a second is disconnected with
//! `ENHANCE_YOUR_CALM`.

use std::time::{Duration, Instant};

use crate::error::Reason;

/// Maximum total cost in one period; an ordinary frame costs 1.
const MAX_COST_PER_PERIOD: u32 = 10_000;
const PERIOD: Duration = Duration::from_secs(1);
/// The cost of a stream that the server had to reset because of an error. It exceeds that of a
/// frame, because a header block was decoded.
pub(crate) const STREAM_ERROR_COST: u32 = 8;

pub(crate) struct FloodLimiter {
    cost_in_period: u32,
    /// The start of the current period, and the time of the current input.
    period_start: Instant,
    now: Instant,
}

impl FloodLimiter {
    pub(crate) fn new(now: Instant) -> FloodLimiter {
        FloodLimiter { cost_in_period: 0, period_start: now, now }
    }

    pub(crate) fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    pub(crate) fn charge(&mut self, count: u32) -> Result<(), Reason> {
        if self.now.saturating_duration_since(self.period_start) >= PERIOD {
            self.period_start = self.now;
            self.cost_in_period = 0;
        }
        self.cost_in_period = self.cost_in_period.saturating_add(count);
        (self.cost_in_period <= MAX_COST_PER_PERIOD).ok_or(Reason::EnhanceYourCalm)
    }

    /// Records useful work, such as a request, which refunds the cost of two frames.
    pub(crate) fn record_progress(&mut self) {
        self.cost_in_period = self.cost_in_period.saturating_sub(2);
    }
}
