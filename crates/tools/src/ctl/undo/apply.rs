//! Applies a saved plan, with several keys in each transaction, and then looks at the keys again.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_api::error::Error;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::response_op::Response;
use coracle_api::etcdserverpb::{RangeRequest, RequestOp, TxnRequest, TxnResponse};
use coracle_api::go::quote;
use coracle_api::mvccpb::KeyValue;
use coracle_api::undo::{LEASE_ENDED, Outcome, Step};

use super::Session;
use super::kubernetes::Metadata;
use super::order::{Entry, batches};
use super::plan::{PlanReader, PlanWriter, begun, has_skipped_lines};
use crate::utl::backup::Progress;

/// The time that other programs get to react before the keys are read again. Kubernetes' garbage
/// collector first asks its API server for each owner.
const REACTION: Duration = Duration::from_secs(1);
const KUBERNETES_REACTION: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Tally {
    /// Keys that this run has written, and that were still back at the second look.
    done: u64,
    already: u64,
    /// Keys that were written or deleted after the preview.
    newer: u64,
    lease_ended: u64,
    denied: u64,
    too_large: u64,
    /// Keys that another program has deleted, or created, again.
    reverted: u64,
    /// Keys that had another value at the second look.
    written_again: u64,
    /// Keys that were gone at the second look, perhaps with their leases.
    expired: u64,
    /// The offsets of the steps whose keys are not back at the end.
    left: Vec<u64>,
}

impl Tally {
    /// Counts each key of the plan once.
    fn summary(&self) -> String {
        let Tally { done, already, .. } = self;
        let skipped = self.newer + self.lease_ended + self.denied + self.too_large;
        let again = match self.reverted + self.written_again + self.expired {
            0 => String::new(),
            count => format!(", changed again: {count}"),
        };
        format!("Keys reverted: {done}, already reverted: {already}, skipped: {skipped}{again}.")
    }

    /// Fails if the plan must stay for another attempt.
    fn check_finished(&self, may_skip_newer: bool) -> Result<()> {
        let Tally { newer, denied, too_large, reverted, .. } = *self;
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
            reverted == 0,
            "another program has reverted part of the undo (keys: {reverted}); stop that program, \
             for example the Kubernetes controller manager, and rerun this command"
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

/// What a step's transaction has done.
enum Applied {
    Written,
    AlreadyBack,
    Skipped,
}

/// What a second look at a key shows.
enum Afterwards {
    Back,
    /// It is gone, perhaps with its lease.
    Expired,
    /// It has another value, which may be a good write.
    Written,
    Reverted,
}

/// The result of reading a whole plan once.
#[derive(Default)]
struct Survey {
    entries: Vec<Entry>,
    last_key: Option<Bytes>,
}

impl Survey {
    fn of(plan: &mut PlanReader) -> Result<Survey> {
        let mut survey = Survey::default();
        while let (offset, Some(planned)) = (plan.offset()?, plan.next()?) {
            survey.entries.push(Entry::new(offset, &planned));
            survey.last_key = Some(planned.step.key);
        }
        Ok(survey)
    }
}

/// The steps of each transaction that `undo --apply` would send for the plan at `path`. Tests read
/// plans with it, because it needs no cluster.
pub fn planned_transactions(path: &Path) -> Result<Vec<Vec<Step>>> {
    let mut plan = PlanReader::open(path)?;
    let entries = Survey::of(&mut plan)?.entries;
    batches(&entries).iter().map(|batch| read(&mut plan, batch)).collect()
}

impl Session<'_> {
    pub(super) async fn apply(&self) -> Result<()> {
        // The first pass finds damage before anything is written.
        let mut plan = PlanReader::open(self.plan)?;
        let Survey { entries, last_key } = Survey::of(&mut plan)?;
        let Some(key) = last_key else {
            self.print("The plan has nothing left to do.");
            return self.remove_begun();
        };
        let asked =
            self.undo.client.range(RangeRequest { key, count_only: true, ..<_>::default() });
        let header = self.ask(asked).await?.header.unwrap_or_default();
        let made = plan.made;
        let is_same = header.cluster_id == made.cluster_id && header.revision >= made.revision;
        ensure!(is_same, "the plan was made for another cluster; check --endpoints");
        // After an earlier attempt, a newer write may be a program's reaction to that attempt.
        let is_repetition = begun(self.plan).exists() || has_skipped_lines(self.plan);
        fs::write(begun(self.plan), "").context("cannot write to the plan's directory")?;
        let applied = self.apply_all(&mut plan, &entries).await;
        let mut tally = applied.context("the undo is unfinished; rerun this command")?;
        self.print(&tally.summary());
        tally.check_finished(!is_repetition && !self.overwrites())?;
        tally.left.sort_unstable();
        let kept = self.finish(&mut plan, &tally.left);
        if let Some(path) = kept.context("cannot finish the plan; it keeps its values")? {
            let path = path.display();
            self.print(&format!("The values of the keys that were not reverted are in {path}."));
            if tally.newer + tally.written_again > 0 {
                self.print(&format!(
                    "To write them, run `undo --apply --overwrite --plan={path}`."
                ));
            }
        }
        self.remove_begun()
    }

    fn overwrites(&self) -> bool {
        self.undo.parsed.is_on("overwrite")
    }

    fn remove_begun(&self) -> Result<()> {
        let begun = begun(self.plan);
        if begun.exists() {
            fs::remove_file(begun)?;
        }
        Ok(())
    }

    /// Empties the plan, which would otherwise bring back a key that is deleted again later.
    /// Returns the file that keeps the steps at the offsets `left`, if there are any.
    fn finish(&self, plan: &mut PlanReader, left: &[u64]) -> Result<Option<PathBuf>> {
        let mut rest = PlanWriter::create(self.plan, &plan.made)?;
        left.iter().try_for_each(|offset| rest.push(&plan.read_at(*offset)?))?;
        if has_skipped_lines(self.plan) {
            if rest.keep_struck_lines()? == 0 && left.is_empty() {
                fs::remove_file(self.plan)?;
                return Ok(None);
            }
            rest.save()?;
            return Ok(Some(self.plan.to_owned()));
        }
        let kept = if left.is_empty() { None } else { Some(rest.save_as_skipped()?) };
        PlanWriter::create(self.plan, &plan.made)?.save()?;
        Ok(kept)
    }

    async fn apply_all(&self, plan: &mut PlanReader, entries: &[Entry]) -> Result<Tally> {
        let mut tally = Tally::default();
        let mut progress = Progress::new();
        let mut batches = batches(entries);
        let mut count = 0;
        let mut written = BTreeSet::new();
        for batch in &mut batches {
            count += batch.len();
            let mut steps = read(plan, batch)?;
            if self.overwrites() {
                self.accept_newer_writes(&mut steps).await?;
            }
            let applied = self.apply_batch(&steps, &mut tally).await?;
            for (offset, applied) in std::mem::take(batch).into_iter().zip(applied) {
                match applied {
                    Applied::Written => {
                        written.insert(offset);
                        batch.push(offset);
                    }
                    Applied::AlreadyBack => batch.push(offset),
                    Applied::Skipped => tally.left.push(offset),
                }
            }
            progress.report(|| format!("{count} of {} keys", entries.len()))?;
        }
        if !written.is_empty() {
            let has_objects = entries.iter().any(Entry::is_object);
            tokio::time::sleep(if has_objects { KUBERNETES_REACTION } else { REACTION }).await;
        }
        progress = Progress::new();
        for batch in batches.iter().filter(|batch| !batch.is_empty()) {
            let steps = read(plan, batch)?;
            let found = self.read_keys(&steps).await?;
            for ((step, now), offset) in steps.iter().zip(found).zip(batch) {
                match self.look_again(step, now) {
                    Afterwards::Back if written.contains(offset) => tally.done += 1,
                    Afterwards::Back => tally.already += 1,
                    Afterwards::Expired => {
                        tally.left.push(*offset);
                        tally.expired += 1;
                    }
                    Afterwards::Written => {
                        tally.left.push(*offset);
                        tally.written_again += 1;
                    }
                    Afterwards::Reverted => tally.reverted += 1,
                }
            }
            progress.report(|| "reading the keys again".to_owned())?;
        }
        Ok(tally)
    }

    /// Makes each step expect its key as it is now, unless the key is already back.
    async fn accept_newer_writes(&self, steps: &mut [Step]) -> Result<()> {
        let found = self.read_keys(steps).await?;
        for (step, now) in steps.iter_mut().zip(found) {
            let wanted = step.value.as_ref().map(|value| (value, step.lease));
            // As in a preview, a newer key with a lease is not deleted.
            let is_held = step.value.is_none() && now.as_ref().is_some_and(|now| now.lease != 0);
            if !is_held && now.as_ref().map(|now| (&now.value, now.lease)) != wanted {
                step.seen = now.map_or(0, |now| now.mod_revision);
            }
        }
        Ok(())
    }

    /// The responses to `txns` from one transaction, or none after any error. Each is then tried
    /// alone: one key may lack its lease, or the member's limits may be low.
    async fn together(&self, txns: impl Iterator<Item = TxnRequest>) -> Vec<TxnResponse> {
        let nested = txns.map(|txn| RequestOp { request: Some(Request::RequestTxn(txn)) });
        let outer = TxnRequest { success: nested.collect(), ..TxnRequest::default() };
        let responses = self.ask(self.undo.client.txn(outer)).await.unwrap_or_default().responses;
        let inner = responses.into_iter().map_while(|it| match it.response {
            Some(Response::ResponseTxn(response)) => Some(response),
            _ => None,
        });
        inner.collect()
    }

    /// Counts and names the keys that it skips. The others are counted at the second look.
    async fn apply_batch(&self, steps: &[Step], tally: &mut Tally) -> Result<Vec<Applied>> {
        let mut responses = self.together(steps.iter().map(Step::txn)).await.into_iter();
        let mut applied = Vec::new();
        for step in steps {
            let response = match responses.next() {
                Some(response) => Ok(response),
                None => self.ask(self.undo.client.txn(step.txn())).await,
            };
            let skip = |count: &mut u64, reason: &str| {
                *count += 1;
                self.print(&format!("skip   {}: {reason}", quote(&step.key)));
                Applied::Skipped
            };
            applied.push(match response.map(|response| step.outcome(&response)) {
                Ok(Outcome::Done) => Applied::Written,
                Ok(Outcome::AlreadyDone) => Applied::AlreadyBack,
                Ok(Outcome::WrittenMeanwhile) => {
                    skip(&mut tally.newer, "it was written after the preview")
                }
                Err(error) if error.is(Error::LeaseNotFound) => {
                    skip(&mut tally.lease_ended, LEASE_ENDED)
                }
                Err(error) if error.is_too_large() => {
                    skip(&mut tally.too_large, "it needs a higher --max-request-bytes")
                }
                Err(error) if error.is(Error::PermissionDenied) => skip(
                    &mut tally.denied,
                    "you lack permission to write it or another key on its lease",
                ),
                Err(error) => return Err(error).with_context(|| quote(&step.key)),
            });
        }
        Ok(applied)
    }

    /// The key of each step as it is now.
    async fn read_keys(&self, steps: &[Step]) -> Result<Vec<Option<KeyValue>>> {
        let look = |step: &Step| {
            let keys_only = step.value.is_none();
            let range = RangeRequest { key: step.key.clone(), keys_only, ..<_>::default() };
            let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
            TxnRequest { success, ..TxnRequest::default() }
        };
        let mut responses = self.together(steps.iter().map(look)).await.into_iter();
        let mut keys = Vec::new();
        for step in steps {
            keys.push(found(match responses.next() {
                Some(response) => response,
                None => self.ask(self.undo.client.txn(look(step))).await?,
            }));
        }
        Ok(keys)
    }

    /// Names the key if it is no longer back.
    fn look_again(&self, step: &Step, now: Option<KeyValue>) -> Afterwards {
        let is_dying = |object: Option<Metadata>| object.is_some_and(|it| it.is_being_deleted());
        let what = match (&step.value, now) {
            (None, Some(_)) => "it was recreated after the undo",
            (Some(_), None) if step.lease != 0 => {
                self.print(&format!("gone   {}: its lease may have expired", quote(&step.key)));
                return Afterwards::Expired;
            }
            (Some(_), None) => "it was deleted again after the undo",
            (Some(_), Some(now))
                if is_dying(Metadata::of(&now.value)) && !is_dying(object(step)) =>
            {
                "Kubernetes is deleting it again"
            }
            (Some(value), Some(now)) if now.value != value => {
                self.print(&format!("newer  {}: it was written after the undo", quote(&step.key)));
                return Afterwards::Written;
            }
            _ => return Afterwards::Back,
        };
        let word = if step.value.is_some() { "gone" } else { "again" };
        self.print(&format!("{word:6} {}: {what}", quote(&step.key)));
        Afterwards::Reverted
    }
}

fn object(step: &Step) -> Option<Metadata> {
    step.value.as_ref().and_then(Metadata::of)
}

fn read(plan: &mut PlanReader, offsets: &[u64]) -> Result<Vec<Step>> {
    offsets.iter().map(|offset| Ok(plan.read_at(*offset)?.step)).collect()
}

fn found(response: TxnResponse) -> Option<KeyValue> {
    response.responses.into_iter().find_map(|it| match it.response {
        Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_counts_every_key_once() {
        let skipped = Tally { newer: 1, lease_ended: 2, denied: 4, too_large: 8, ..<_>::default() };
        assert_eq!(skipped.summary(), "Keys reverted: 0, already reverted: 0, skipped: 15.");
        let lost = Tally { done: 3, reverted: 1, written_again: 2, expired: 4, ..<_>::default() };
        assert_eq!(
            lost.summary(),
            "Keys reverted: 3, already reverted: 0, skipped: 0, changed again: 7."
        );
    }
}
