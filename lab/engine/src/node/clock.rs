//! A node's clock, which the user can make run fast or slow.

use std::time::Duration;

use crate::protocol::Nanos;

/// The rate of a correct clock, in thousandths.
pub(crate) const NORMAL_RATE: u32 = 1000;

/// Converts between virtual time and the time that the node measures since its start.
pub(super) struct Clock {
    /// The virtual time at which the current rate took effect. The next field is the same instant
    /// in local time.
    rate_set_at: Nanos,
    rate_set_at_local: Nanos,
    rate_permille: u64,
}

impl Default for Clock {
    fn default() -> Clock {
        Clock::starting_at(0)
    }
}

impl Clock {
    pub(super) fn starting_at(now: Nanos) -> Clock {
        Clock { rate_set_at: now, rate_set_at_local: 0, rate_permille: NORMAL_RATE.into() }
    }

    /// Makes the clock run at `permille` thousandths of the correct speed from `now` on.
    pub(super) fn set_rate(&mut self, now: Nanos, permille: u32) {
        self.rate_set_at_local = self.local_nanos(now);
        self.rate_set_at = now;
        self.rate_permille = permille.max(1).into();
    }

    fn local_nanos(&self, now: Nanos) -> Nanos {
        self.rate_set_at_local
            + mul_div(now.saturating_sub(self.rate_set_at), self.rate_permille, NORMAL_RATE.into())
    }

    pub(super) fn to_local(&self, now: Nanos) -> Duration {
        Duration::from_nanos(self.local_nanos(now))
    }

    /// The earliest virtual time at which the clock reads `local`.
    pub(super) fn to_virtual(&self, local: Duration) -> Nanos {
        let local = u64::try_from(local.as_nanos()).unwrap_or(Nanos::MAX);
        let ahead = local.saturating_sub(self.rate_set_at_local);
        let mut at = self.rate_set_at + mul_div(ahead, NORMAL_RATE.into(), self.rate_permille);
        if self.local_nanos(at) < local {
            at += 1;
        }
        at
    }
}

fn mul_div(nanos: Nanos, by: u64, over: u64) -> Nanos {
    u64::try_from(u128::from(nanos) * u128::from(by) / u128::from(over)).unwrap_or(Nanos::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_a_skewed_clock_are_converted_in_both_directions() {
        for permille in [1, 333, 500, 999, 1000, 1001, 1500, 3000] {
            let mut clock = Clock::starting_at(1_000);
            clock.set_rate(5_000_000, permille);
            for local in [4_999_000, 5_000_001, 77_777_777, 9_000_000_000] {
                let local = Duration::from_nanos(local);
                let at = clock.to_virtual(local);
                assert!(clock.to_local(at) >= local, "{permille}");
                assert!(at <= 5_000_000 || clock.to_local(at - 1) < local, "{permille}");
            }
        }
    }
}
