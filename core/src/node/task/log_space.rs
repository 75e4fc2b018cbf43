//! Measures the disk space available for retaining log entries for lagging members.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::backend::Backend;
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::Disk;
use crate::raft::LogSpace;
use crate::raft::storage::log::LOG_END_FILE;

pub(in crate::node) struct LogSpaceGauge {
    backend: Arc<Backend>,
    disk: Arc<dyn Disk>,
    config: Arc<NodeConfig>,
    /// The size of the database's files at the last measurement.
    disk_bytes: AtomicU64,
}

impl LogSpaceGauge {
    pub(in crate::node) fn new(handles: &Handles) -> LogSpaceGauge {
        let backend = handles.state.backend.clone();
        let (disk, config) = (handles.platform.disk(), handles.config.clone());
        LogSpaceGauge { disk_bytes: backend.disk_bytes().into(), backend, disk, config }
    }

    /// Measures the space available to the log. `None` if the log is not retained for lagging
    /// members, or the free space is unknown.
    ///
    /// Space is reserved for the database to reach its quota and to be defragmented. As the
    /// database grows, so does the reserve, and the log is purged. A separate volume for the log
    /// gets the same reserve, because two file systems can share one pool.
    pub(in crate::node) fn measure(&self) -> Option<LogSpace> {
        if !self.config.keeps_log_for_lagging {
            return None;
        }
        let free = self.disk.free_bytes(LOG_END_FILE)?;
        let (in_use, disk_bytes) = (self.backend.size_in_use(), self.backend.disk_bytes());
        let quota = self.backend.options().quota_bytes;
        let growth = quota.map_or(DEFAULT_QUOTA_BYTES as u64, |quota| {
            quota.saturating_sub(self.backend.size().min(disk_bytes))
        });
        let has_grown = self.disk_bytes.swap(disk_bytes, Ordering::Relaxed) < disk_bytes;
        // The NOSPACE alarm is raised when the files exceed twice the quota.
        let is_near_alarm = quota.is_some_and(|quota| disk_bytes / 7 > quota / 4);
        Some(LogSpace {
            free,
            reserve: growth.saturating_add(in_use),
            snapshot: in_use,
            headroom: quota.map_or(u64::MAX, |quota| quota.saturating_sub(self.backend.size())),
            is_database_bloating: has_grown && is_near_alarm,
        })
    }
}
