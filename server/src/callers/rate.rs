//! A token bucket that can go into debt, so that a request may exceed one second's worth of tokens,
//! and a response can be charged once its size is known.

use std::time::Duration;

use coracle_core::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// The burst size: an idle caller accumulates this many seconds' worth of tokens.
pub(super) const BURST_SECONDS: f64 = 0.2;
/// How often a waiting call checks whether its rule has changed.
const MAX_SLEEP_SECONDS: f64 = 0.1;

pub(super) struct TokenBucket {
    pub(super) per_second: f64,
    bucket: Mutex<BucketState>,
    /// Held by the first waiting call. tokio's mutex is FIFO, so calls are served in arrival order.
    wait_lock: tokio::sync::Mutex<()>,
    refunded: Notify,
}

struct BucketState {
    tokens: f64,
    refilled_at: Instant,
}

impl TokenBucket {
    pub(super) fn new(per_second: f64) -> TokenBucket {
        let bucket =
            BucketState { tokens: per_second * BURST_SECONDS, refilled_at: Instant::now() };
        TokenBucket {
            per_second,
            bucket: Mutex::new(bucket),
            wait_lock: Default::default(),
            refunded: Notify::new(),
        }
    }

    /// Takes `amount` tokens if the current debt will be repaid within `seconds`. Returns the
    /// number of seconds until it is repaid.
    pub(super) fn take_within(&self, seconds: f64, amount: f64) -> f64 {
        let mut bucket = self.bucket.lock();
        let now = Instant::now();
        let earned = (now - bucket.refilled_at).as_secs_f64() * self.per_second;
        bucket.tokens = (bucket.tokens + earned).min(self.per_second * BURST_SECONDS);
        bucket.refilled_at = now;
        let wait = (-bucket.tokens).max(0.0) / self.per_second;
        if wait <= seconds {
            bucket.tokens -= amount;
        }
        wait
    }

    pub(super) fn is_full(&self) -> bool {
        let bucket = self.bucket.lock();
        bucket.tokens / self.per_second + bucket.refilled_at.elapsed().as_secs_f64()
            >= BURST_SECONDS
    }

    /// Takes `amount` tokens unconditionally. A negative `amount` is a refund.
    pub(super) fn charge(&self, amount: f64) {
        self.bucket.lock().tokens -= amount;
        if amount < 0.0 {
            self.refunded.notify_one();
        }
    }

    /// Waits until there is no debt, then takes `amount` tokens. Takes nothing if cancelled.
    /// Returns false once `applies` reports that the limit no longer applies.
    pub(super) async fn take(&self, amount: f64, applies: impl Fn() -> bool) -> bool {
        let _first = self.wait_lock.lock().await;
        while applies() {
            let wait = self.take_within(0.0, amount);
            if wait <= 0.0 {
                return true;
            }
            let pause = Duration::from_secs_f64(wait.min(MAX_SLEEP_SECONDS));
            _ = timeout(pause, self.refunded.notified()).await;
        }
        false
    }
}
