//! The console's routes for past changes.

use std::time::Instant;

use coracle_api::console::{
    Data, Deletions, GetDeletions, GetPastChanges, PastChange, PastChanges,
};
use coracle_api::moment::MomentRequest;
use coracle_core::auth::Caller;
use coracle_core::mvcc::{ChangeQuery, ChangeSummary};

use super::Console;
use super::keys::{MIN_SCAN_INTERVAL, SCAN_INTERVAL_FACTOR, prefix_range};
use super::site::RouteError;

/// Maximum number of revisions listed on each side of the requested one.
const MAX_REVISIONS: usize = 100;

impl Console {
    pub(super) async fn past_changes(
        &self,
        by: &Caller,
        get: GetPastChanges,
    ) -> Result<PastChanges, RouteError> {
        self.member.authenticator().require_user(by).await?;
        let _scanning = self.scan_lock.lock().await;
        let current = self.member.progress().revision;
        let revision = match get.time {
            Some(time) => {
                let unix_millis = Some((time.max(0) as u64).saturating_mul(1_000));
                let request = MomentRequest { unix_millis, serializable: true, revision: 0 };
                self.member.inspector().moment(by, request).await?.revision
            }
            None => get.revision.unwrap_or(current).clamp(1, current.max(1)),
        };
        let [earlier, later] = [get.earlier, get.later].map(|count| count.min(MAX_REVISIONS));
        let sought = ChangeQuery::Around { revision, earlier, later };
        let found = match earlier + later {
            0 => Vec::new(),
            _ => {
                self.member
                    .inspector()
                    .change_summaries(by, prefix_range(&get.prefix), sought)
                    .await?
            }
        };
        Ok(PastChanges {
            revision,
            time: self.revision_time(revision),
            compact_revision: self.member.info().compact_revision.max(0),
            changes: found.into_iter().map(|summary| self.past_change(summary)).collect(),
        })
    }

    pub(super) async fn deletions(
        &self,
        by: &Caller,
        get: GetDeletions,
    ) -> Result<Deletions, RouteError> {
        self.member.authenticator().require_user(by).await?;
        let _scanning = self.scan_lock.lock().await;
        let (began, mut changes) = (Instant::now(), Vec::new());
        for mut summary in self
            .member
            .inspector()
            .change_summaries(by, prefix_range(&get.prefix), ChangeQuery::Deletions)
            .await?
        {
            // `/a/item1` and `/a/item2` are reported as `/a/` if that prefix has no keys left.
            if let Some(slash) = summary.prefix.iter().rposition(|byte| *byte == b'/') {
                let parent_range = prefix_range(&summary.prefix[..=slash]);
                let readable =
                    self.member.inspector().readable_ranges(by, parent_range.clone()).await?;
                if readable == [parent_range] && self.count_keys(by, &readable).await? == 0 {
                    summary.prefix.truncate(get.prefix.len().max(slash + 1));
                }
            }
            changes.push(self.past_change(summary));
        }
        let pause = (began.elapsed() * SCAN_INTERVAL_FACTOR).max(MIN_SCAN_INTERVAL);
        Ok(Deletions { changes, refresh_after_ms: pause.as_millis() as u64 })
    }

    /// When `revision` was created, in Unix seconds.
    pub(super) fn revision_time(&self, revision: i64) -> Option<i64> {
        self.member
            .cluster_clock()
            .revision_time(revision)
            .ok()
            .map(|millis| (millis / 1_000) as i64)
    }

    fn past_change(&self, summary: ChangeSummary) -> PastChange {
        let ChangeSummary { first_revision: revision, last_revision, puts, deletions, .. } =
            summary;
        let keys = summary.keys.iter().map(|key| key[..].into()).collect();
        let (time, prefix) = (self.revision_time(revision), Data(summary.prefix));
        PastChange { revision, last_revision, time, puts, deletions, prefix, keys }
    }
}
