//! Compares the keys at two points in time page by page, prints the differences, and saves the
//! plan.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use anyhow::Result;
use coracle_api::etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest};
use coracle_api::go::quote;
use coracle_api::mvccpb::KeyValue;
use coracle_api::undo::{Decision, decide};

use super::UndoSession;
use super::plan::{PlanWriter, PlannedStep};
use crate::utl::backup::{Backup, Progress, RestoreTarget, RestoredBackup};

/// Maximum keys per page. The page size is reduced after a page larger than `PAGE_BYTES`.
const PAGE_KEYS: i64 = 256;
const PAGE_BYTES: usize = 4 << 20;

/// Pages through the keys of the range at one revision, in order.
struct KeyPager {
    /// The restored backup to read from, or `None` to read from the cluster.
    backup: Option<RestoredBackup>,
    next_request: Option<RangeRequest>,
    page: VecDeque<KeyValue>,
}

impl KeyPager {
    async fn peek(&mut self, session: &UndoSession<'_>) -> Result<Option<&KeyValue>> {
        if let Some(request) = self.next_request.take_if(|_| self.page.is_empty()) {
            let response = match &self.backup {
                Some(backup) => backup.replay.store().range(&request)??,
                None => session.with_timeout(session.undo.client.range(request.clone())).await?,
            };
            let is_large = response.kvs.iter().map(|kv| kv.value.len()).sum::<usize>() > PAGE_BYTES;
            let limit =
                if is_large { request.limit / 2 } else { request.limit * 2 }.clamp(1, PAGE_KEYS);
            let after = |last: &KeyValue| RangeRequest {
                key: [&last.key, &[0][..]].concat().into(),
                limit,
                ..request
            };
            self.next_request = response.kvs.last().filter(|_| response.more).map(after);
            self.page = response.kvs.into();
        }
        Ok(self.page.front())
    }
}

impl UndoSession<'_> {
    pub(super) async fn preview(&self) -> Result<()> {
        let (key, range_end) = self.undo.range.clone();
        let range = RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            limit: 1,
            ..<_>::default()
        };
        let header = async || {
            self.with_timeout(self.undo.client.range(range.clone()))
                .await
                .map(|it| it.header.unwrap_or_default())
        };
        let backup = self.restore(header().await?.cluster_id).await?;
        let earlier = backup.as_ref().map_or(self.undo.revision, |it| it.position.revision);
        // Fetch the header again: a restore may take so long that the previous revision is
        // compacted.
        let header = header().await?;
        let mut plan = PlanWriter::create(self.plan, &header)?;
        let keys = |backup, revision| KeyPager {
            backup,
            next_request: Some(RangeRequest { revision, ..range.clone() }),
            page: VecDeque::new(),
        };
        let counts =
            self.compare(keys(backup, earlier), keys(None, header.revision), &mut plan).await?;
        if counts.is_empty() {
            let hint = if range.range_end.is_empty() {
                " Add --prefix for the keys below it."
            } else {
                ""
            };
            self.print(&format!("Nothing differs from revision {earlier}.{hint}"));
            return Ok(());
        }
        plan.save()?;
        let counts: Vec<_> =
            counts.iter().map(|(verb, count)| format!("{count} to {verb}")).collect();
        let empty = if earlier == 1 { ", before the cluster's first write" } else { "" };
        self.print(&format!(
            "Reverting to revision {earlier}{empty}: {}. Nothing has been changed yet.",
            counts.join(", ")
        ));
        let path = self.plan.display();
        let flag =
            if self.undo.parsed.is_set("plan") { format!(" --plan={path}") } else { String::new() };
        self.print(&format!("The plan is in {path}; apply it with `undo --apply{flag}`."));
        self.print("To leave a key alone, delete its line from the plan first.");
        Ok(())
    }

    async fn restore(&self, cluster_id: u64) -> Result<Option<RestoredBackup>> {
        let parsed = self.undo.parsed;
        if !parsed.is_set("from-backup") {
            return Ok(None);
        }
        let target =
            self.undo.time.map_or(RestoreTarget::Revision(self.undo.revision), RestoreTarget::Time);
        let [address, generation, identity] =
            ["from-backup", "history", "identity"].map(|it| parsed.text(it).to_owned());
        tokio::task::spawn_blocking(move || {
            let mut backup = Backup::open(&address, &generation, &identity)?;
            if generation.is_empty() {
                backup.select_cluster(cluster_id)?;
            }
            backup.restore_for_reading(target).map(Some)
        })
        .await?
    }

    /// Compares the two key sets, adds the steps to `plan`, and returns the number of keys per
    /// action.
    async fn compare(
        &self,
        mut then: KeyPager,
        mut now: KeyPager,
        plan: &mut PlanWriter,
    ) -> Result<BTreeMap<&'static str, u64>> {
        let (mut counts, mut leases, mut progress) =
            (BTreeMap::new(), BTreeMap::new(), Progress::new());
        for compared in 0_u64.. {
            let (order, key) = match (then.peek(self).await?, now.peek(self).await?) {
                (None, None) => break,
                (Some(then), Some(now)) => {
                    (then.key.cmp(&now.key), (&then.key).min(&now.key).clone())
                }
                (Some(then), None) => (Ordering::Less, then.key.clone()),
                (None, Some(now)) => (Ordering::Greater, now.key.clone()),
            };
            let then = then.page.pop_front_if(|_| order.is_le());
            let now = now.page.pop_front_if(|_| order.is_ge());
            let [id, current] = [&then, &now].map(|kv| kv.as_ref().map_or(0, |kv| kv.lease));
            if id != 0 && id != current && !leases.contains_key(&id) {
                let request =
                    self.undo.client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false });
                leases.insert(id, self.with_timeout(request).await?.ttl >= 0);
            }
            progress.report(|| format!("compared {compared} keys"))?;
            let create_revision = then.as_ref().map_or(0, |kv| kv.create_revision);
            let mut push =
                |step, protection| plan.push(&PlannedStep { step, create_revision, protection });
            let (verb, note) =
                match decide(then.as_ref(), now.as_ref(), leases.get(&id) != Some(&false)) {
                    Decision::Unchanged => continue,
                    Decision::Skip(reason) => ("skip", format!(": {reason}")),
                    Decision::Protected(step, protection) => {
                        push(step, Some(protection))?;
                        ("skip", format!(": {protection}"))
                    }
                    Decision::Change(step) => {
                        let verb = step.verb();
                        push(step, None)?;
                        (verb, if id == 0 { String::new() } else { format!(" with lease {id:x}") })
                    }
                };
            *counts.entry(verb).or_default() += 1;
            self.print(&format!("{verb:6} {}{note}", quote(&key)));
        }
        Ok(counts)
    }
}
