//! Limits the rate at which a client resets its streams ("rapid reset").
//!
//! After a stall, the server reads the resets of all calls that timed out in the meantime in one
//! burst. A token bucket allows such bursts, because the allowance accumulates over time.

use std::time::{Duration, Instant};

use crate::error::Reason;

/// The cost of one reset in the token bucket, which allows 50,000 resets per second.
const RESET_COST: Duration = Duration::from_micros(20);
/// The initial allowance of a connection, and the maximum allowance.
const INITIAL_ALLOWANCE: Duration = RESET_COST.saturating_mul(10_000);
const MAX_ALLOWANCE: Duration = RESET_COST.saturating_mul(1_000_000);

pub(crate) struct ResetLimiter {
    allowance: Duration,
    last_refill: Instant,
}

impl ResetLimiter {
    pub(crate) fn new(now: Instant) -> ResetLimiter {
        ResetLimiter { allowance: INITIAL_ALLOWANCE, last_refill: now }
    }

    pub(crate) fn refill(&mut self, now: Instant) {
        self.allowance =
            MAX_ALLOWANCE.min(self.allowance + now.saturating_duration_since(self.last_refill));
        self.last_refill = now;
    }

    /// Counts a reset; fails if the allowance is used up.
    pub(crate) fn charge_reset(&mut self) -> Result<(), Reason> {
        self.allowance = self.allowance.checked_sub(RESET_COST).ok_or(Reason::EnhanceYourCalm)?;
        Ok(())
    }
}
