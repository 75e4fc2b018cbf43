//! Measures the room for a log that is kept for lagging members.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::backend::Backend;
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::Disk;
use crate::raft::LogRoom;
use crate::raft::storage::log::LOG_END_FILE;

pub(in crate::node) struct LogRoomGauge {
    backend: Arc<Backend>,
    disk: Arc<dyn Disk>,
    config: Arc<NodeConfig>,
    /// The size of the database's files at the last measurement.
    disk_bytes: AtomicU64,
}

impl LogRoomGauge {
    pub(in crate::node) fn new(handles: &Handles) -> LogRoomGauge {
        let backend = handles.state.backend.clone();
        let (disk, config) = (handles.platform.disk(), handles.config.clone());
        LogRoomGauge { disk_bytes: backend.disk_bytes().into(), backend, disk, config }
    }

    /// `None` if the log is not kept for lagging members, or the free space is unknown.
    ///
    /// The database must be able to reach its quota, and to be defragmented. As it grows, so does
    /// the reserve, and the log is purged. A separate volume for the log gets the same reserve,
    /// because two file systems can share one pool.
    pub(in crate::node) fn measure(&self) -> Option<LogRoom> {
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
        // Files above twice the quota raise the alarm.
        let is_near_alarm = quota.is_some_and(|quota| disk_bytes / 7 > quota / 4);
        Some(LogRoom {
            free,
            reserve: growth.saturating_add(in_use),
            snapshot: in_use,
            headroom: quota.map_or(u64::MAX, |quota| quota.saturating_sub(self.backend.size())),
            is_database_bloating: has_grown && is_near_alarm,
        })
    }
}
