//! `--auto-compaction-mode=space`: compacts the oldest history when the database nears its quota,
//! but never history that is younger than the retention.
//!
//! This mode does not use the stored timestamps, which some revisions lack. So after startup, a
//! member treats all history as new.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Defragmenter, SpaceReclaimer};
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::CompactionRequest;
use crate::api::identity::Identity;
use crate::humanize::humanize_bytes;
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::node::leader::proposals::Propose;
use crate::platform::journal::{self, Action};
use crate::platform::run_on_worker;

/// A compaction starts when the data reaches this percentage of the quota, and aims for
/// `TARGET_PERCENT`. The rest of the quota is headroom for concurrent writes.
const TRIGGER_PERCENT: u64 = 70;
const TARGET_PERCENT: u64 = 55;
/// How often the revision is sampled per retention period. While the retained history does not fit,
/// this is also how often the member compacts.
const SAMPLES_PER_RETENTION: u32 = 20;

/// Timestamped samples of the revision, starting with the newest sample that is older than the
/// retention.
struct RevisionSamples {
    retention: Duration,
    samples: VecDeque<(Duration, i64)>,
}

impl RevisionSamples {
    /// Samples the `current` revision. Returns the newest revision that may be compacted.
    fn advance(&mut self, now: Duration, current: i64) -> i64 {
        if self
            .samples
            .back()
            .is_none_or(|(at, _)| now - *at >= self.retention / SAMPLES_PER_RETENTION)
        {
            self.samples.push_back((now, current));
        }
        let old = self.samples.partition_point(|(at, _)| now - *at >= self.retention);
        self.samples.drain(..old.saturating_sub(1));
        if old > 0 { self.samples[0].1 } else { 0 }
    }
}

/// How many of `revisions` must be compacted to reach the target, assuming that all have the same
/// size.
fn excess_revisions(revisions: i64, in_use: u64, quota: u64) -> i64 {
    if in_use <= quota / 100 * TRIGGER_PERCENT {
        return 0;
    }
    (revisions as f64 * (in_use - quota / 100 * TARGET_PERCENT) as f64 / in_use as f64).ceil()
        as i64
}

impl SpaceReclaimer {
    pub(in crate::node) async fn compact(&self, retention: Duration, proposer: &dyn Propose) {
        let Defragmenter { store, backend, worker, failure_policy, .. } = &self.defragmenter;
        let quota = self.quota.bytes().try_into().unwrap_or(DEFAULT_QUOTA_BYTES as u64);
        let mut samples = RevisionSamples { retention, samples: VecDeque::new() };
        // The last compaction that is reflected in the measured size.
        let mut measured = 0;
        loop {
            self.runtime.sleep(self.config.heartbeat_interval).await;
            let (compacted, current) = (store.compact_revision().max(0), store.current_revision());
            let allowed = samples.advance(self.clock.now(), current);
            if !self.leader_state.role().is_leader || allowed <= compacted {
                continue;
            }
            if measured != compacted {
                let (store, backend) = (store.clone(), backend.clone());
                let flush = move || {
                    if store.compaction_pending() {
                        Ok(false)
                    } else {
                        backend.flush().map(|()| true)
                    }
                };
                match run_on_worker(worker, flush).await {
                    Ok(true) => measured = compacted,
                    Ok(false) => continue,
                    Err(fatal) => return failure_policy.fail(fatal),
                }
            }
            let in_use = backend.size_in_use();
            let revision =
                allowed.min(compacted + excess_revisions(current - compacted, in_use, quota));
            let request =
                CommandRequest::Compaction(CompactionRequest { revision, physical: false });
            if revision > compacted && proposer.propose(&Identity::Internal, request).await.is_ok()
            {
                let [in_use, quota] = [in_use, quota].map(humanize_bytes);
                let text =
                    format!("compacted to revision {revision}, with {in_use} of {quota} in use");
                journal::record(&*self.platform, Action::Compact, text);
            }
        }
    }
}
