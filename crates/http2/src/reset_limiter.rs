//! Limits the rate at which a client resets its streams ("rapid reset").
//!
//! After a stall, the server reads all calls that have timed out in the meantime at once. The
//! allowance therefore accumulates over time, in a token bucket.

use std::time::{Duration, Instant};

use crate::error::Reason;

/// The cost of one reset in the token bucket, which allows 50,000 resets per second.
const RESET_COST: Duration = Duration::from_micros(20);
/// The initial allowance of a connection, and the maximum allowance.
const INITIAL_ALLOWANCE: Duration = RESET_COST.saturating_mul(10_000);
const MAX_ALLOWANCE: Duration = RESET_COST.saturating_mul(1_000_000);

pub(crate) struct ResetLimiter {
    allowance: Duration,
    updated: Instant,
}

impl ResetLimiter {
    pub(crate) fn new(now: Instant) -> ResetLimiter {
        ResetLimiter { allowance: INITIAL_ALLOWANCE, updated: now }
    }

    pub(crate) fn refill(&mut self, now: Instant) {
        self.allowance =
            MAX_ALLOWANCE.min(self.allowance + now.saturating_duration_since(self.updated));
        self.updated = now;
    }

    /// Counts a reset; fails if the allowance is used up.
    pub(crate) fn add(&mut self) -> Result<(), Reason> {
        self.allowance = self.allowance.checked_sub(RESET_COST).ok_or(Reason::EnhanceYourCalm)?;
        Ok(())
    }
}
