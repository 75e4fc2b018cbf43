//! The clock with which a node measures all durations and deadlines.

use std::sync::Arc;
use std::time::Duration;

use super::Platform;

/// A handle for [`Platform::monotonic`].
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> Duration + Send + Sync>);

impl Clock {
    pub fn from_platform(platform: &Arc<dyn Platform>) -> Clock {
        let platform = platform.clone();
        Clock::new(move || platform.monotonic())
    }

    /// A clock that always returns zero, for offline work on a member's files.
    pub fn stopped() -> Clock {
        Clock::new(|| Duration::ZERO)
    }

    pub(crate) fn new(now: impl Fn() -> Duration + Send + Sync + 'static) -> Clock {
        Clock(Arc::new(now))
    }

    /// The time since an arbitrary start; never decreases.
    pub fn now(&self) -> Duration {
        (self.0)()
    }

    /// The time since `start`, a result of [`Clock::now`].
    pub fn since(&self, start: Duration) -> Duration {
        self.now().saturating_sub(start)
    }
}
