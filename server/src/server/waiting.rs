//! Spaces the attempts of a start, and reports what the member waits for: in the log, to systemd,
//! and on the metrics ports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_api::hidden::visible;
use coracle_core::sync::Mutex;

use crate::system::sd_notify::notify_status;

const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The time between two reports with different reasons, and with the same reason.
const NEWS_INTERVAL: Duration = Duration::from_secs(2);
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// One line about the current wait. systemd's copy is cleared when the last clone is dropped.
#[derive(Clone, Default)]
pub(super) struct WaitStatus(Arc<Line>);

#[derive(Default)]
struct Line(Mutex<String>);

impl WaitStatus {
    pub(super) fn set(&self, text: &str) {
        // Names come from other processes, and a line break would start another message to systemd.
        let text = visible(text);
        notify_status(&text);
        *self.0.0.lock() = text;
    }

    pub(super) fn get(&self) -> String {
        self.0.0.lock().clone()
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if !self.0.lock().is_empty() {
            notify_status("");
        }
    }
}

pub(super) struct Waiting {
    pub(super) status: WaitStatus,
    began: Instant,
    reported_at: Instant,
    reported: String,
}

impl Waiting {
    pub(super) fn new(status: WaitStatus) -> Waiting {
        let began = Instant::now();
        Waiting { status, began, reported_at: began, reported: String::new() }
    }

    /// `message` says what the member waits for. Waits of an ordinary start are too short to show.
    pub(super) fn report(&mut self, message: &str, reason: &impl ToString) {
        let reason = reason.to_string();
        let line = format!("{message}: {reason}");
        let interval = if line == self.reported { REPEAT_INTERVAL } else { NEWS_INTERVAL };
        if self.reported_at.elapsed() >= interval {
            self.reported_at = Instant::now();
            self.status.set(&line);
            tracing::warn!(reason, "{message}");
            self.reported = line;
        }
    }

    /// Shows a long step that has ended the last wait.
    pub(super) fn proceed(&mut self, step: &str) {
        self.status.set(step);
        self.reported.clear();
    }

    pub(super) async fn pause(&self) {
        tokio::time::sleep(self.interval()).await;
    }

    /// The pause before the next attempt.
    pub(super) fn interval(&self) -> Duration {
        (self.began.elapsed() / 20).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
    }
}
