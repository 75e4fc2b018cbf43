//! Follows the history's deletions in the store, so that a restored one is no longer reported.

use std::collections::BTreeMap;

use coracle_core::mvcc::{DeletionScan, DeletionStatus};
use coracle_core::node::Node;
use coracle_core::sync::Mutex;
use coracle_ctl::prefix_range;

use super::history::History;

/// Limits the CPU time of one update. Each step visits about a thousand keys.
const MAX_STEPS: usize = 64;

/// The scan of each outstanding deletion, by revision.
#[derive(Default)]
pub(super) struct DeletionTracker(BTreeMap<i64, DeletionScan>);

impl DeletionTracker {
    pub(super) fn update(&mut self, member: &Node, history: &Mutex<History>) {
        let mut scans = std::mem::take(&mut self.0);
        let deletions = history.lock().outstanding_deletions();
        let mut steps = 0;
        for deletion in deletions {
            let start = || {
                let (from, end) = prefix_range(&deletion.prefix);
                DeletionScan::new(
                    deletion.revision,
                    (from.into(), (end != [0]).then(|| end.into())),
                )
            };
            let mut scan = scans.remove(&deletion.revision).unwrap_or_else(start);
            let mut status = DeletionStatus::Scanning;
            while status == DeletionStatus::Scanning && steps < MAX_STEPS {
                status = member.inspector().step_deletion_scan(&mut scan);
                steps += usize::from(status == DeletionStatus::Scanning);
            }
            match status {
                DeletionStatus::Restored => history.lock().mark_restored(deletion.revision),
                _ => _ = self.0.insert(deletion.revision, scan),
            }
        }
    }
}
