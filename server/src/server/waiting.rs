//! Spaces the attempts of a start, and logs what the member waits for.

use std::time::{Duration, Instant};

const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The time between two reports with different reasons, and with the same reason.
const NEWS_INTERVAL: Duration = Duration::from_secs(2);
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Waiting {
    message: &'static str,
    began: Instant,
    reported_at: Instant,
    reported: String,
}

impl Waiting {
    pub(super) fn new(message: &'static str) -> Waiting {
        let began = Instant::now();
        Waiting { message, began, reported_at: began, reported: String::new() }
    }

    pub(super) fn report(&mut self, reason: String) {
        let interval = if reason == self.reported { REPEAT_INTERVAL } else { NEWS_INTERVAL };
        if self.reported_at.elapsed() >= interval {
            tracing::warn!(reason, "{}", self.message);
            self.reported_at = Instant::now();
            self.reported = reason;
        }
    }

    pub(super) async fn pause(&self) {
        tokio::time::sleep(self.interval()).await;
    }

    /// The pause before the next attempt.
    pub(super) fn interval(&self) -> Duration {
        (self.began.elapsed() / 20).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
    }
}
