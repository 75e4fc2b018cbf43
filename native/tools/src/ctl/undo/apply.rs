//! Applies a saved plan, with several keys per transaction, and then rereads the keys to verify
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_api::error::Error;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::response_op::Response;
use coracle_api::etcdserverpb::{RangeRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse};
use coracle_api::go::quote;
use coracle_api::mvccpb::KeyValue;
use coracle_api::undo::{LEASE_EXPIRED, Outcome, Protection, Step};
use coracle_ctl::client::RpcError;

use super::UndoSession;
use super::kubernetes::ObjectMeta;
use super::order::{PlanEntry, batches};
use super::plan::{PlanReader, PlanWriter, PlannedStep, is_skipped_lines_file, started_marker};
use crate::utl::backup::Progress;

/// How long to wait before rechecking the keys, so that programs that watch them can react. The
/// delay is longer for Kubernetes, whose garbage collector first queries its API server for each
/// owner.
const REACTION_DELAY: Duration = Duration::from_secs(1);
const KUBERNETES_REACTION_DELAY: Duration = Duration::from_secs(3);

#[derive(Default)]
struct UndoCounts {
    /// Keys that this run wrote, and that were still restored at the recheck.
    restored: u64,
    already_restored: u64,
    /// Keys that were written or deleted after the preview.
    changed_since_preview: u64,
    lease_expired: u64,
    denied: u64,
    too_large: u64,
    /// Why each protected key was skipped, by its step's plan offset.
    protected: BTreeMap<u64, Protection>,
    /// Whether `--overwrite` would write one of the protected keys from the skipped file.
    has_forcible_keys: bool,
    /// Keys that another program deleted or created again after the undo.
    reverted_again: u64,
    /// Keys that had a different value at the recheck.
    overwritten: u64,
    /// Keys that no longer existed at the recheck, perhaps because their leases expired.
    expired: u64,
    /// The plan offsets of the steps whose keys are not restored at the end.
    remaining_offsets: Vec<u64>,
}

impl UndoCounts {
    /// Formats a summary that counts each key of the plan once.
    fn summary(&self) -> String {
        let UndoCounts { restored, already_restored, .. } = self;
        let skipped = self.changed_since_preview
            + self.lease_expired
            + self.denied
            + self.too_large
            + self.protected.len() as u64;
        let again = match self.reverted_again + self.overwritten + self.expired {
            0 => String::new(),
            count => format!(", changed again: {count}"),
        };
        format!(
            "Keys reverted: {restored}, already reverted: {already_restored}, \
             skipped: {skipped}{again}."
        )
    }

    /// Fails if the plan must be kept for a retry.
    fn check_finished(&self, may_skip_newer: bool) -> Result<()> {
        let UndoCounts {
            changed_since_preview: newer,
            denied,
            too_large,
            reverted_again: counteracted,
            ..
        } = *self;
        ensure!(
            denied == 0,
            "the undo is unfinished (keys denied: {denied}); retry as a user with more permissions"
        );
        ensure!(
            too_large == 0,
            "the undo is unfinished (values too large: {too_large}); raise --max-request-bytes or \
             delete their lines from the plan, then retry"
        );
        ensure!(
            counteracted == 0,
            "another program has reverted part of the undo (keys: {counteracted}); stop that \
             program, for example the Kubernetes controller manager, and rerun this command"
        );
        ensure!(
            newer == 0 || may_skip_newer,
            "the undo is unfinished (keys with newer writes: {newer}), and the plan keeps their \
             values; delete the lines of the keys that should stay as they are, and rerun this \
             command with --overwrite"
        );
        Ok(())
    }
}

/// The outcome of the transaction for one step of the plan.
enum StepResult {
    Written,
    AlreadyRestored,
    Skipped,
}

/// The steps of a batch that are not skipped before any write.
#[derive(Default)]
struct Screened {
    /// The steps to execute, and their plan offsets.
    steps: Vec<Step>,
    offsets: Vec<u64>,
    /// The plan offsets of the keys that need no write.
    restored: Vec<u64>,
    /// What to print after taking a key from its holder, by its step's plan offset.
    forced: BTreeMap<u64, String>,
}

/// The state of a key when it is reread after the undo.
enum RecheckResult {
    Restored,
    /// The key no longer exists, perhaps because its lease expired.
    Expired,
    /// The key has a different value, which may be a legitimate write.
    Overwritten,
    Counteracted,
}

/// An index of a plan's steps, built in one pass over the file.
#[derive(Default)]
struct PlanIndex {
    entries: Vec<PlanEntry>,
    last_key: Option<Bytes>,
}

impl PlanIndex {
    fn build(plan: &mut PlanReader) -> Result<PlanIndex> {
        let mut survey = PlanIndex::default();
        while let (offset, Some(planned)) = (plan.offset()?, plan.next()?) {
            survey.entries.push(PlanEntry::new(offset, &planned));
            survey.last_key = Some(planned.step.key);
        }
        Ok(survey)
    }
}

/// The steps of each transaction that `undo --apply` would send for the plan at `path`. Tests read
/// plans with it, because it needs no cluster.
pub fn planned_transactions(path: &Path) -> Result<Vec<Vec<Step>>> {
    let mut plan = PlanReader::open(path)?;
    let entries = PlanIndex::build(&mut plan)?.entries;
    batches(&entries).iter().map(|batch| read_steps(&mut plan, batch)).collect()
}

impl UndoSession<'_> {
    pub(super) async fn apply(&self) -> Result<()> {
        // The first pass detects a corrupt plan before anything is written.
        let mut plan = PlanReader::open(self.plan)?;
        let PlanIndex { entries, last_key } = PlanIndex::build(&mut plan)?;
        let Some(key) = last_key else {
            self.print("The plan has nothing left to do.");
            if is_skipped_lines_file(self.plan) {
                self.print("To write a key whose line starts with `#`, remove the `#`.");
            }
            return self.remove_started_marker();
        };
        let request =
            self.undo.client.range(RangeRequest { key, count_only: true, ..<_>::default() });
        let header = self.with_timeout(request).await?.header.unwrap_or_default();
        let origin = plan.origin;
        let is_same = header.cluster_id == origin.cluster_id && header.revision >= origin.revision;
        ensure!(is_same, "the plan was made for another cluster; check --endpoints");
        // On a retry, a newer write may be another program's reaction to the earlier attempt, so
        // such keys cannot simply be skipped.
        let is_retry = started_marker(self.plan).exists() || is_skipped_lines_file(self.plan);
        fs::write(started_marker(self.plan), "").context("cannot write to the plan's directory")?;
        let applied = self.apply_all(&mut plan, &entries).await;
        let mut counts = applied.context("the undo is unfinished; rerun this command")?;
        self.print(&counts.summary());
        counts.check_finished(!is_retry && !self.is_overwrite_enabled())?;
        counts.remaining_offsets.sort_unstable();
        let kept = self.finish(&mut plan, &counts);
        if let Some(path) = kept.context("cannot finish the plan; it keeps its values")? {
            let path = path.display();
            self.print(&format!("The values of the keys that were not reverted are in {path}."));
            let command = format!("`undo --apply --overwrite --plan={path}`");
            if counts.changed_since_preview + counts.overwritten > 0 {
                self.print(&format!("To write them, run {command}."));
            }
            if counts.has_forcible_keys {
                self.print(&format!(
                    "Its `# skip` lines are for keys that clients may use as locks. To write one \
                     anyway, remove its `#` and run {command}."
                ));
            }
        }
        self.remove_started_marker()
    }

    fn is_overwrite_enabled(&self) -> bool {
        self.undo.parsed.is_enabled("overwrite")
    }

    fn remove_started_marker(&self) -> Result<()> {
        let begun = started_marker(self.plan);
        if begun.exists() {
            fs::remove_file(begun)?;
        }
        Ok(())
    }

    /// Empties the plan, so that reapplying it cannot restore a key that is deleted later. Returns
    /// the file in which the unapplied steps are saved, if there are any.
    fn finish(&self, plan: &mut PlanReader, counts: &UndoCounts) -> Result<Option<PathBuf>> {
        let left = &counts.remaining_offsets;
        let mut rest = PlanWriter::create(self.plan, &plan.origin)?;
        for offset in left {
            let protection = counts.protected.get(offset).copied();
            let step = PlannedStep { protection, ..plan.read_at(*offset)? };
            match protection {
                Some(_) => rest.push_commented_out(&step)?,
                None => rest.push(&step)?,
            }
        }
        if is_skipped_lines_file(self.plan) {
            if rest.keep_commented_out_steps()? == 0 && left.is_empty() {
                fs::remove_file(self.plan)?;
                return Ok(None);
            }
            rest.save()?;
            return Ok(Some(self.plan.to_owned()));
        }
        let kept = if left.is_empty() { None } else { Some(rest.save_as_skipped()?) };
        PlanWriter::create(self.plan, &plan.origin)?.save()?;
        Ok(kept)
    }

    async fn apply_all(&self, plan: &mut PlanReader, entries: &[PlanEntry]) -> Result<UndoCounts> {
        let mut counts = UndoCounts::default();
        let mut progress = Progress::new();
        let mut batches = batches(entries);
        let mut count = 0;
        let mut written = BTreeSet::new();
        for batch in &mut batches {
            count += batch.len();
            let Screened { steps, offsets, restored, forced } =
                self.screen(plan, batch, &mut counts).await?;
            *batch = restored;
            let applied = self.apply_batch(&steps, &mut counts).await?;
            for (offset, applied) in offsets.into_iter().zip(applied) {
                match applied {
                    StepResult::Written => {
                        if let Some(line) = forced.get(&offset) {
                            self.print(line);
                        }
                        written.insert(offset);
                        batch.push(offset);
                    }
                    StepResult::AlreadyRestored => batch.push(offset),
                    StepResult::Skipped => counts.remaining_offsets.push(offset),
                }
            }
            progress.report(|| format!("{count} of {} keys", entries.len()))?;
        }
        if !written.is_empty() {
            let has_objects = entries.iter().any(PlanEntry::is_object);
            tokio::time::sleep(if has_objects {
                KUBERNETES_REACTION_DELAY
            } else {
                REACTION_DELAY
            })
            .await;
        }
        progress = Progress::new();
        for batch in batches.iter().filter(|batch| !batch.is_empty()) {
            let steps = read_steps(plan, batch)?;
            let found = self.read_keys(&steps).await?;
            for ((step, now), offset) in steps.iter().zip(found).zip(batch) {
                match self.recheck(step, now?) {
                    RecheckResult::Restored if written.contains(offset) => counts.restored += 1,
                    RecheckResult::Restored => counts.already_restored += 1,
                    RecheckResult::Expired => {
                        counts.remaining_offsets.push(*offset);
                        counts.expired += 1;
                    }
                    RecheckResult::Overwritten => {
                        counts.remaining_offsets.push(*offset);
                        counts.overwritten += 1;
                    }
                    RecheckResult::Counteracted => counts.reverted_again += 1,
                }
            }
            progress.report(|| "reading the keys again".to_owned())?;
        }
        Ok(counts)
    }

    /// Reads the keys of the steps at the offsets in `batch`, and skips the protected ones. A plan
    /// cannot be trusted with that: it may be of format 2, and `--overwrite` accepts newer writes.
    /// Each step's comparison then fails if its key changes after this read.
    async fn screen(
        &self,
        plan: &mut PlanReader,
        batch: &[u64],
        counts: &mut UndoCounts,
    ) -> Result<Screened> {
        let (mut steps, mut reported) = (Vec::new(), Vec::new());
        for offset in batch {
            let planned = plan.read_at(*offset)?;
            steps.push(planned.step);
            reported.push(planned.protection);
        }
        let found = self.read_keys(&steps).await?;
        let may_force = self.is_overwrite_enabled() && is_skipped_lines_file(self.plan);
        let mut screened = Screened::default();
        for (((mut step, reported), now), &offset) in
            steps.into_iter().zip(reported).zip(found).zip(batch)
        {
            let Ok(now) = now else {
                self.print_skip(&step, "you lack permission to read it");
                counts.denied += 1;
                counts.remaining_offsets.push(offset);
                continue;
            };
            if step.is_done(now.as_ref()) {
                screened.restored.push(offset);
                continue;
            }
            let current_lease = now.as_ref().map_or(0, |now| now.lease);
            let protection = Protection::of(&step.key, step.lease, current_lease).or(reported);
            // The operator can override only what the skipped file has told them.
            let is_forced = may_force && protection == reported && step.can_be_forced();
            if let Some(protection) = protection.filter(|_| !is_forced) {
                self.print_skip(&step, &protection.to_string());
                counts.protected.insert(offset, protection);
                counts.has_forcible_keys |= step.can_be_forced();
                counts.remaining_offsets.push(offset);
                continue;
            }
            if let Some(Protection::Held { lease }) =
                Protection::of(&step.key, step.lease, current_lease)
            {
                let line = format!("took   {} from lease {lease:x}", quote(&step.key));
                screened.forced.insert(offset, line);
            }
            if self.is_overwrite_enabled() {
                step.seen = now.map_or(0, |now| now.mod_revision);
            }
            screened.steps.push(step);
            screened.offsets.push(offset);
        }
        Ok(screened)
    }

    /// Sends `txns` nested in one transaction, and returns their responses, or an empty list on any
    /// error. The caller then retries each one separately, because one key's lease may have
    /// expired, or the batch may exceed the member's limits.
    async fn send_batched(&self, txns: impl Iterator<Item = TxnRequest>) -> Vec<TxnResponse> {
        let nested = txns.map(|txn| RequestOp { request: Some(Request::RequestTxn(txn)) });
        let outer = TxnRequest { success: nested.collect(), ..TxnRequest::default() };
        let responses =
            self.with_timeout(self.undo.client.txn(outer)).await.unwrap_or_default().responses;
        let inner = responses.into_iter().map_while(|it| match it.response {
            Some(Response::ResponseTxn(response)) => Some(response),
            _ => None,
        });
        inner.collect()
    }

    /// Applies `steps`, and counts and prints the skipped keys. The other keys are counted at the
    /// recheck.
    async fn apply_batch(
        &self,
        steps: &[Step],
        counts: &mut UndoCounts,
    ) -> Result<Vec<StepResult>> {
        if steps.is_empty() {
            return Ok(Vec::new());
        }
        let mut responses = self.send_batched(steps.iter().map(Step::txn)).await.into_iter();
        let mut applied = Vec::new();
        for step in steps {
            let response = match responses.next() {
                Some(response) => Ok(response),
                None => self.with_timeout(self.undo.client.txn(step.txn())).await,
            };
            let skip = |count: &mut u64, reason: &str| {
                *count += 1;
                self.print_skip(step, reason);
                StepResult::Skipped
            };
            applied.push(match response.map(|response| step.outcome(&response)) {
                Ok(Outcome::Done) => StepResult::Written,
                Ok(Outcome::AlreadyDone) => StepResult::AlreadyRestored,
                Ok(Outcome::Conflict) => {
                    skip(&mut counts.changed_since_preview, "it was written after the preview")
                }
                Err(error) if error.is(Error::LeaseNotFound) => {
                    skip(&mut counts.lease_expired, LEASE_EXPIRED)
                }
                Err(error) if error.is_too_large() => {
                    skip(&mut counts.too_large, "it needs a higher --max-request-bytes")
                }
                Err(error) if error.is(Error::PermissionDenied) => skip(
                    &mut counts.denied,
                    "you lack permission to write it or another key on its lease",
                ),
                Err(error) => return Err(error).with_context(|| quote(&step.key)),
            });
        }
        Ok(applied)
    }

    fn print_skip(&self, step: &Step, reason: &str) {
        self.print(&format!("skip   {}: {reason}", quote(&step.key)));
    }

    /// Reads the current state of each step's key. The inner error is a denied permission.
    async fn read_keys(&self, steps: &[Step]) -> Result<Vec<Result<Option<KeyValue>, RpcError>>> {
        let read_txn = |step: &Step| {
            // Not `keys_only`, whose results may lack the lease.
            let range = RangeRequest { key: step.key.clone(), ..<_>::default() };
            let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
            TxnRequest { success, ..TxnRequest::default() }
        };
        let mut responses = self.send_batched(steps.iter().map(read_txn)).await.into_iter();
        let mut keys = Vec::new();
        for step in steps {
            let response = match responses.next() {
                Some(response) => Ok(response),
                None => self.with_timeout(self.undo.client.txn(read_txn(step))).await,
            };
            match response {
                Err(error) if !error.is(Error::PermissionDenied) => {
                    return Err(error).with_context(|| quote(&step.key));
                }
                response => keys.push(response.map(first_key_value)),
            }
        }
        Ok(keys)
    }

    /// Classifies a key's state after the undo, and prints the key if it is no longer restored.
    fn recheck(&self, step: &Step, now: Option<KeyValue>) -> RecheckResult {
        let is_dying = |object: Option<ObjectMeta>| object.is_some_and(|it| it.is_being_deleted());
        let what = match (&step.value, now) {
            (None, Some(_)) => "it was recreated after the undo",
            (Some(_), None) if step.lease != 0 => {
                self.print(&format!("gone   {}: its lease may have expired", quote(&step.key)));
                return RecheckResult::Expired;
            }
            (Some(_), None) => "it was deleted again after the undo",
            (Some(_), Some(now))
                if is_dying(ObjectMeta::from_value(&now.value)) && !is_dying(object_meta(step)) =>
            {
                "Kubernetes is deleting it again"
            }
            (Some(value), Some(now)) if now.value != value => {
                self.print(&format!("newer  {}: it was written after the undo", quote(&step.key)));
                return RecheckResult::Overwritten;
            }
            _ => return RecheckResult::Restored,
        };
        let word = if step.value.is_some() { "gone" } else { "again" };
        self.print(&format!("{word:6} {}: {what}", quote(&step.key)));
        RecheckResult::Counteracted
    }
}

fn object_meta(step: &Step) -> Option<ObjectMeta> {
    step.value.as_ref().and_then(ObjectMeta::from_value)
}

fn read_steps(plan: &mut PlanReader, offsets: &[u64]) -> Result<Vec<Step>> {
    offsets.iter().map(|offset| Ok(plan.read_at(*offset)?.step)).collect()
}

fn first_key_value(response: TxnResponse) -> Option<KeyValue> {
    response.responses.into_iter().find_map(ResponseOp::into_first_kv)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_counts_every_key_once() {
        let skipped = UndoCounts {
            changed_since_preview: 1,
            lease_expired: 2,
            denied: 4,
            too_large: 8,
            ..<_>::default()
        };
        assert_eq!(skipped.summary(), "Keys reverted: 0, already reverted: 0, skipped: 15.");
        let lost = UndoCounts {
            restored: 3,
            reverted_again: 1,
            overwritten: 2,
            expired: 4,
            ..<_>::default()
        };
        assert_eq!(
            lost.summary(),
            "Keys reverted: 3, already reverted: 0, skipped: 0, changed again: 7."
        );
    }
}
