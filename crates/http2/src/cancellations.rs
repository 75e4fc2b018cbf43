//! Limits the rate at which a client resets its streams ("rapid reset").
//!
//! After a stall, the server reads all calls that have timed out in the meantime at once. The
//! allowance therefore accumulates over time, in a token bucket.

use std::time::{Duration, Instant};

use crate::error::Reason;

/// The time that earns one reset: 50,000 per second.
const COST: Duration = Duration::from_micros(20);
/// The allowance of a new connection, and the largest one.
const INITIAL: Duration = COST.saturating_mul(10_000);
const MOST: Duration = COST.saturating_mul(1_000_000);

pub(crate) struct Cancellations {
    allowance: Duration,
    updated: Instant,
}

impl Cancellations {
    pub(crate) fn new(now: Instant) -> Cancellations {
        Cancellations { allowance: INITIAL, updated: now }
    }

    pub(crate) fn set_time(&mut self, now: Instant) {
        self.allowance = MOST.min(self.allowance + now.saturating_duration_since(self.updated));
        self.updated = now;
    }

    /// Counts a reset; fails if the allowance is used up.
    pub(crate) fn add(&mut self) -> Result<(), Reason> {
        self.allowance = self.allowance.checked_sub(COST).ok_or(Reason::EnhanceYourCalm)?;
        Ok(())
    }
}
