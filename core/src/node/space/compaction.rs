//! `--auto-compaction-mode=space`: discards the oldest history when the quota needs its space, but
//! none that is younger than the retention.
//!
//! This mode does not read the stored times, which some revisions lack. So after its start, a
//! member takes all history for new.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Defragmenter, SpaceKeeper};
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::CompactionRequest;
use crate::auth::Identity;
use crate::humanize::humanize_bytes;
use crate::journal::{self, Action};
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::node::leader::proposals::Propose;
use crate::platform::on_worker;

/// A compaction begins when the data takes this share of the quota, and aims at the second one, in
/// percent. The rest is for the writes meanwhile.
const BEGIN: u64 = 70;
const AIM: u64 = 55;
/// How often the revision is noted within one retention. While the retention's history does not
/// fit, this is also how often the member compacts.
const NOTES: u32 = 20;

/// The revisions at some times, from the newest that is older than the retention.
struct Notes {
    retention: Duration,
    notes: VecDeque<(Duration, i64)>,
}

impl Notes {
    /// Notes the `current` revision; returns the newest one that may be compacted.
    fn advance(&mut self, now: Duration, current: i64) -> i64 {
        if self.notes.back().is_none_or(|(at, _)| now - *at >= self.retention / NOTES) {
            self.notes.push_back((now, current));
        }
        let old = self.notes.partition_point(|(at, _)| now - *at >= self.retention);
        self.notes.drain(..old.saturating_sub(1));
        if old > 0 { self.notes[0].1 } else { 0 }
    }
}

/// How many of `revisions` must go if all have the same size.
fn surplus(revisions: i64, in_use: u64, quota: u64) -> i64 {
    if in_use <= quota / 100 * BEGIN {
        return 0;
    }
    (revisions as f64 * (in_use - quota / 100 * AIM) as f64 / in_use as f64).ceil() as i64
}

impl SpaceKeeper {
    pub(in crate::node) async fn compact(&self, retention: Duration, proposer: &dyn Propose) {
        let Defragmenter { store, backend, worker, healing, .. } = &self.defragmenter;
        let quota = self.quota.bytes().try_into().unwrap_or(DEFAULT_QUOTA_BYTES as u64);
        let mut notes = Notes { retention, notes: VecDeque::new() };
        // The compaction whose effect the measured size includes.
        let mut measured = 0;
        loop {
            self.runtime.sleep(self.config.heartbeat_interval).await;
            let (compacted, current) = (store.compact_revision().max(0), store.current_revision());
            let allowed = notes.advance(self.clock.now(), current);
            if !self.leadership.role().is_leader || allowed <= compacted {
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
                match on_worker(worker, flush).await {
                    Ok(true) => measured = compacted,
                    Ok(false) => continue,
                    Err(fatal) => return healing.fail(fatal),
                }
            }
            let in_use = backend.size_in_use();
            let revision = allowed.min(compacted + surplus(current - compacted, in_use, quota));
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
