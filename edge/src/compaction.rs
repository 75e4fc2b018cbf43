//! Automatic compaction. The node's own schedule begins anew at each start, so it would never be
//! due in a member that sleeps; this one is stored.

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::etcdserverpb::CompactionRequest;
use coracle_core::auth::Caller;
use coracle_core::platform::step::StepRuntime;
use openraft_rt::AsyncRuntime;

use crate::member::{Context, EdgeNode};

const NOTE: &str = "compaction";
const TICK: Duration = Duration::from_secs(1);
/// As in etcd: the time between two compactions by revision, and the longest between two periodic
/// ones, in milliseconds.
const REVISION_INTERVAL: u64 = 300_000;
const HOUR: u64 = 3_600_000;
/// The revision is recorded so many times within the retention.
const SAMPLES: u64 = 10;

/// How much history the store keeps.
#[derive(Clone, Copy, Debug, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Retention {
    Millis(u64),
    Revisions(i64),
}

/// Times are Unix milliseconds.
#[derive(Clone, Default, PartialEq, serde::Deserialize, serde::Serialize)]
struct Schedule {
    compacted_at: u64,
    /// Times with the store's revision at each, the oldest first.
    samples: Vec<(u64, i64)>,
}

impl Schedule {
    /// Records the store's revision, and returns the one to compact to if that is due.
    fn due(
        &mut self,
        retention: Retention,
        now: u64,
        (compacted, current): (i64, i64),
    ) -> Option<i64> {
        let (revision, interval) = match retention {
            Retention::Revisions(count) => (current - count, REVISION_INTERVAL),
            Retention::Millis(millis) => {
                self.samples.retain(|(_, revision)| *revision > compacted);
                let is_new = |(at, revision): &(u64, i64)| {
                    *revision < current && now >= at + millis / SAMPLES
                };
                if current > compacted && self.samples.last().is_none_or(is_new) {
                    self.samples.push((now, current));
                }
                let old = self.samples.iter().rfind(|(at, _)| at.saturating_add(millis) <= now)?;
                (old.1, millis.min(HOUR))
            }
        };
        (revision > compacted.max(1) && now >= self.compacted_at + interval).then_some(revision)
    }
}

/// Compacts while this member leads. The others keep their schedules, so that they can continue.
pub(crate) async fn run(context: Arc<Context>, node: Arc<EdgeNode>, retention: Retention) {
    let rows = context.disk.rows();
    let stored = rows.read_note(NOTE).and_then(|json| serde_json::from_slice(&json).ok());
    let mut schedule: Schedule = stored.unwrap_or_default();
    loop {
        let (before, info, now) =
            (schedule.clone(), node.info(), context.unix_millis(context.now()));
        let due = schedule.due(retention, now, (info.compact_revision, info.revision));
        if let Some(revision) = due.filter(|_| info.is_leader) {
            let request = CompactionRequest { revision, physical: false };
            // After a failure, the next tick tries again.
            if node.compact(&Caller::Internal, request).await.is_ok() {
                schedule.compacted_at = now;
            }
        }
        if schedule != before {
            rows.write_note(NOTE, serde_json::json!(schedule).to_string().as_bytes());
        }
        StepRuntime::sleep(TICK).await;
    }
}
