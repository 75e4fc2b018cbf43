//! The console's routes for past changes.

use std::time::Instant;

use coracle_api::console::{Data, Deletions, GetDeletions, GetPast, Past, PastChange};
use coracle_api::moment::MomentRequest;
use coracle_core::auth::Caller;
use coracle_core::mvcc::{Sought, Summary};

use super::Console;
use super::keys::{SCAN_PAUSE, SCAN_PAUSE_MIN, below};
use super::site::Refusal;

/// The revisions on each side of a moment.
const REVISIONS: usize = 100;

impl Console {
    pub(super) async fn past(&self, by: &Caller, get: GetPast) -> Result<Past, Refusal> {
        self.member.authenticator().require_user(by).await?;
        let _scanning = self.scanning.lock().await;
        let current = self.member.progress().revision;
        let revision = match get.time {
            Some(time) => {
                let unix_millis = Some((time.max(0) as u64).saturating_mul(1_000));
                let request = MomentRequest { unix_millis, serializable: true, revision: 0 };
                self.member.inspector().moment(by, request).await?.revision
            }
            None => get.revision.unwrap_or(current).clamp(1, current.max(1)),
        };
        let [earlier, later] = [get.earlier, get.later].map(|count| count.min(REVISIONS));
        let sought = Sought::Around { revision, earlier, later };
        let found = match earlier + later {
            0 => Vec::new(),
            _ => self.member.inspector().past(by, below(&get.prefix), sought).await?,
        };
        Ok(Past {
            revision,
            time: self.time_of(revision),
            compact_revision: self.member.info().compact_revision.max(0),
            changes: found.into_iter().map(|summary| self.past_change(summary)).collect(),
        })
    }

    pub(super) async fn deletions(
        &self,
        by: &Caller,
        get: GetDeletions,
    ) -> Result<Deletions, Refusal> {
        self.member.authenticator().require_user(by).await?;
        let _scanning = self.scanning.lock().await;
        let (began, mut changes) = (Instant::now(), Vec::new());
        for mut summary in
            self.member.inspector().past(by, below(&get.prefix), Sought::Deletions).await?
        {
            // `/a/item1` and `/a/item2` are reported as `/a/` if that folder has no keys left.
            if let Some(slash) = summary.prefix.iter().rposition(|byte| *byte == b'/') {
                let folder = below(&summary.prefix[..=slash]);
                let readable = self.member.inspector().readable(by, folder.clone()).await?;
                if readable == [folder] && self.count(by, &readable).await? == 0 {
                    summary.prefix.truncate(get.prefix.len().max(slash + 1));
                }
            }
            changes.push(self.past_change(summary));
        }
        let pause = (began.elapsed() * SCAN_PAUSE).max(SCAN_PAUSE_MIN);
        Ok(Deletions { changes, refresh_after_ms: pause.as_millis() as u64 })
    }

    /// When `revision` was made, in seconds since 1970.
    pub(super) fn time_of(&self, revision: i64) -> Option<i64> {
        self.member.cluster_clock().time_of(revision).ok().map(|millis| (millis / 1_000) as i64)
    }

    fn past_change(&self, summary: Summary) -> PastChange {
        let Summary { first_revision: revision, last_revision, puts, deletions, .. } = summary;
        let keys = summary.keys.iter().map(|key| key[..].into()).collect();
        let (time, prefix) = (self.time_of(revision), Data(summary.prefix));
        PastChange { revision, last_revision, time, puts, deletions, prefix, keys }
    }
}
