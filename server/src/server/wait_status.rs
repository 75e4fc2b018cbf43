//! Backs off between startup attempts, and reports what the member is waiting for: in the log, to
//! systemd, and on the metrics ports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_api::hidden::escape_hidden;
use coracle_core::node::Node;
use coracle_core::sync::Mutex;

use crate::system::sd_notify::notify_status;

const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The minimum interval between two reports with different reasons. `REPEAT_INTERVAL` applies if
/// the reason is unchanged.
const NEW_REASON_INTERVAL: Duration = Duration::from_secs(2);
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// A one-line status of the current wait. The systemd status is cleared when the last clone is
/// dropped.
#[derive(Clone, Default)]
pub(super) struct WaitStatus(Arc<StatusLine>);

#[derive(Default)]
struct StatusLine(Mutex<String>);

impl WaitStatus {
    pub(super) fn set(&self, text: &str) {
        // Escape control characters: names come from other processes, and a line break would start
        // another message to systemd.
        let text = escape_hidden(text);
        notify_status(&text);
        *self.0.0.lock() = text;
    }

    pub(super) fn get(&self) -> String {
        self.0.0.lock().clone()
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if !self.0.lock().is_empty() {
            notify_status("");
        }
    }
}

pub(super) struct WaitReporter {
    pub(super) status: WaitStatus,
    started_at: Instant,
    reported_at: Instant,
    last_report: String,
}

impl WaitReporter {
    pub(super) fn new(status: WaitStatus) -> WaitReporter {
        let started_at = Instant::now();
        WaitReporter { status, started_at, reported_at: started_at, last_report: String::new() }
    }

    /// Reports, with rate limiting, that the member is waiting; `message` says for what. The short
    /// waits of a normal start are not reported.
    pub(super) fn report(&mut self, message: &str, reason: &impl ToString) {
        let reason = reason.to_string();
        let line = format!("{message}: {reason}");
        let interval = if line == self.last_report { REPEAT_INTERVAL } else { NEW_REASON_INTERVAL };
        if self.reported_at.elapsed() >= interval {
            self.reported_at = Instant::now();
            self.status.set(&line);
            tracing::warn!(reason, "{message}");
            self.last_report = line;
        }
    }

    /// Replaces the status of the last wait with that of the long-running `step`.
    pub(super) fn report_progress(&mut self, step: &str) {
        self.status.set(step);
        self.last_report.clear();
    }

    pub(super) async fn back_off(&self) {
        tokio::time::sleep(self.retry_delay()).await;
    }

    /// The backoff before the next attempt.
    pub(super) fn retry_delay(&self) -> Duration {
        (self.started_at.elapsed() / 20).clamp(MIN_RETRY_DELAY, MAX_RETRY_DELAY)
    }
}

/// Shows in the systemd status why the running `member` serves no keys yet, until it does. The node
/// logs the wait itself.
pub(super) async fn report_startup_wait(member: Arc<Node>) {
    let status = WaitStatus::default();
    let report = async {
        loop {
            // Sleep first, to skip the short waits of a normal start.
            tokio::time::sleep(NEW_REASON_INTERVAL).await;
            let Some(wait) = member.reporter().startup_wait() else { return };
            let line = format!("{wait}; {}", wait.remedy());
            if line != status.get() {
                status.set(&line);
            }
        }
    };
    tokio::select! {
        () = report => {}
        _ = member.stopped() => {}
    }
}
