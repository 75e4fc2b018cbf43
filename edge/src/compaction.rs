//! Automatic compaction with a persistent schedule. The node's own schedule resets at each start,
//! so it would never be due in a member that hibernates.

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::etcdserverpb::CompactionRequest;
use coracle_core::auth::Caller;
use coracle_core::platform::step::StepRuntime;
use openraft_rt::AsyncRuntime;

use crate::context::Context;
use crate::node::EdgeNode;
use crate::settings::Retention;

const METADATA_KEY: &str = "compaction";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// As in etcd: the interval of compaction by revision, and the maximum interval of periodic
/// compaction, in milliseconds.
const REVISION_INTERVAL_MS: u64 = 300_000;
const PERIODIC_INTERVAL_MAX_MS: u64 = 3_600_000;
/// How many times the revision is sampled within the retention period.
const SAMPLES_PER_PERIOD: u64 = 10;

/// The persistent compaction schedule. Times are Unix milliseconds.
#[derive(Clone, Default, PartialEq, serde::Deserialize, serde::Serialize)]
struct Schedule {
    compacted_at: u64,
    /// Samples of (time, store revision), oldest first.
    samples: Vec<(u64, i64)>,
}

impl Schedule {
    /// Samples the store's revision, and returns the revision to compact to if a compaction is due.
    fn revision_to_compact(
        &mut self,
        retention: Retention,
        now: u64,
        (compacted, current): (i64, i64),
    ) -> Option<i64> {
        let (revision, interval) = match retention {
            Retention::Revisions(count) => (current - count, REVISION_INTERVAL_MS),
            Retention::Millis(millis) => {
                self.samples.retain(|(_, revision)| *revision > compacted);
                let is_new = |(at, revision): &(u64, i64)| {
                    *revision < current && now >= at + millis / SAMPLES_PER_PERIOD
                };
                if current > compacted && self.samples.last().is_none_or(is_new) {
                    self.samples.push((now, current));
                }
                let old = self.samples.iter().rfind(|(at, _)| at.saturating_add(millis) <= now)?;
                (old.1, millis.min(PERIODIC_INTERVAL_MAX_MS))
            }
        };
        (revision > compacted.max(1) && now >= self.compacted_at + interval).then_some(revision)
    }
}

/// Compacts while this member is the leader. Followers keep their schedules current, so that they
/// can take over.
pub(crate) async fn run(context: Arc<Context>, node: Arc<EdgeNode>, retention: Retention) {
    let rows = context.disk.rows();
    let stored =
        rows.read_metadata(METADATA_KEY).and_then(|json| serde_json::from_slice(&json).ok());
    let mut schedule: Schedule = stored.unwrap_or_default();
    loop {
        let (before, info, now) =
            (schedule.clone(), node.info(), context.unix_millis(context.now()));
        let due =
            schedule.revision_to_compact(retention, now, (info.compact_revision, info.revision));
        if let Some(revision) = due.filter(|_| info.is_leader) {
            let request = CompactionRequest { revision, physical: false };
            // After a failure, the next tick retries.
            if node.compact(&Caller::Internal, request).await.is_ok() {
                schedule.compacted_at = now;
            }
        }
        if schedule != before {
            rows.write_metadata(METADATA_KEY, serde_json::json!(schedule).to_string().as_bytes());
        }
        StepRuntime::sleep(CHECK_INTERVAL).await;
    }
}
