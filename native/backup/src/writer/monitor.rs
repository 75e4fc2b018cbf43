//! Monitors the cluster's backup on a member without `--backup-to`.
//!
//! If all members lose that flag, nothing else would notice that the backup has stopped.

use std::time::Duration;

use coracle_api::console::Backup;
use coracle_core::sync::Mutex;

use super::lag::LagMeter;
use super::{BackupSource, WARNING_INTERVAL};

/// The lag limit, equal to the threshold of the usual alert. This member does not know its peers'
/// `--backup-max-lag`.
const MAX_LAG: Duration = Duration::from_secs(60);

pub struct BackupMonitor {
    source: Box<dyn BackupSource>,
    state: Mutex<MonitorState>,
}

#[derive(Default)]
struct MonitorState {
    meter: LagMeter,
    warned_at: Option<Duration>,
}

impl BackupMonitor {
    pub fn new(source: Box<dyn BackupSource>) -> BackupMonitor {
        BackupMonitor { source, state: Mutex::default() }
    }

    /// Returns the backup's status without blocking, or `None` if the cluster has never had a
    /// backup or its operator has ended it. The lag's resolution is the interval between calls.
    pub fn observe(&self) -> Option<Backup> {
        let mut state = self.state.lock();
        let Some(mark) = self.source.mark().filter(|mark| !mark.is_ended) else {
            *state = MonitorState::default();
            return None;
        };
        let lag = state.meter.observe(&*self.source);
        let now = self.source.monotonic_now();
        if (!self.source.has_peers() || lag.since_last_mark > MAX_LAG)
            && state.warned_at.is_none_or(|at| now - at >= WARNING_INTERVAL)
        {
            state.warned_at = Some(now);
            tracing::warn!(
                lag_seconds = lag.age.as_secs(),
                "no member continues the backup, and this one has no --backup-to; add the flag, \
                 or run `coracle ctl backup end`"
            );
        }
        Some(Backup {
            lag_ms: lag.millis(),
            max_lag_ms: MAX_LAG.as_millis() as u64,
            revision: mark.saved.map_or(0, |saved| saved.revision),
            lacks_flag: true,
            ..Backup::default()
        })
    }
}
