//! A token bucket that can go into debt, so that a request may be larger than a second's amount,
//! and a response can be charged after it is known.

use std::time::Duration;

use coracle_core::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// An idle caller saves up the amount of this many seconds.
pub(super) const BURST_SECONDS: f64 = 0.2;
/// A waiting call looks this often whether its rule has changed.
const LONGEST_SLEEP_SECONDS: f64 = 0.1;

pub(super) struct Rate {
    pub(super) per_second: f64,
    bucket: Mutex<Bucket>,
    /// Held by the first of the waiting calls. tokio's lock is passed on in the order of arrival.
    first: tokio::sync::Mutex<()>,
    refunded: Notify,
}

struct Bucket {
    tokens: f64,
    at: Instant,
}

impl Rate {
    pub(super) fn new(per_second: f64) -> Rate {
        let bucket = Bucket { tokens: per_second * BURST_SECONDS, at: Instant::now() };
        Rate {
            per_second,
            bucket: Mutex::new(bucket),
            first: Default::default(),
            refunded: Notify::new(),
        }
    }

    /// Takes `amount` if the debt is repaid within `seconds`. Returns the seconds until then.
    pub(super) fn take_within(&self, seconds: f64, amount: f64) -> f64 {
        let mut bucket = self.bucket.lock();
        let now = Instant::now();
        let earned = (now - bucket.at).as_secs_f64() * self.per_second;
        bucket.tokens = (bucket.tokens + earned).min(self.per_second * BURST_SECONDS);
        bucket.at = now;
        let wait = (-bucket.tokens).max(0.0) / self.per_second;
        if wait <= seconds {
            bucket.tokens -= amount;
        }
        wait
    }

    pub(super) fn is_full(&self) -> bool {
        let bucket = self.bucket.lock();
        bucket.tokens / self.per_second + bucket.at.elapsed().as_secs_f64() >= BURST_SECONDS
    }

    /// A negative `amount` is a refund.
    pub(super) fn charge(&self, amount: f64) {
        self.bucket.lock().tokens -= amount;
        if amount < 0.0 {
            self.refunded.notify_one();
        }
    }

    /// Waits until there is no debt, and takes `amount`; a dropped call takes nothing. Returns
    /// false when the rate no longer `applies`.
    pub(super) async fn take(&self, amount: f64, applies: impl Fn() -> bool) -> bool {
        let _first = self.first.lock().await;
        while applies() {
            let wait = self.take_within(0.0, amount);
            if wait <= 0.0 {
                return true;
            }
            let pause = Duration::from_secs_f64(wait.min(LONGEST_SLEEP_SECONDS));
            _ = timeout(pause, self.refunded.notified()).await;
        }
        false
    }
}
