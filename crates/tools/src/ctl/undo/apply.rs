//! Applies a saved plan, with several keys in each transaction, and then looks at the keys again.

use std::fs;
use std::path::Path;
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
use super::plan::{PlanReader, PlanWriter, begun};
use crate::utl::backup::Progress;

/// The time that other programs get to react before the keys are read again. Kubernetes' garbage
/// collector first asks its API server for each owner.
const REACTION: Duration = Duration::from_secs(1);
const KUBERNETES_REACTION: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Tally {
    done: u64,
    already: u64,
    skipped: u64,
    denied: u64,
    too_large: u64,
    /// Keys that another program has deleted, or created, again.
    reverted: u64,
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
            return Ok(());
        };
        let asked =
            self.undo.client.range(RangeRequest { key, count_only: true, ..<_>::default() });
        let header = self.ask(asked).await?.header.unwrap_or_default();
        let made = plan.made;
        let is_same = header.cluster_id == made.cluster_id && header.revision >= made.revision;
        ensure!(is_same, "the plan was made for another cluster; check --endpoints");
        fs::write(begun(self.plan), "").context("cannot write beside the plan")?;
        let applied = self.apply_all(&mut plan, &entries).await;
        let Tally { done, already, skipped, denied, too_large, reverted } =
            applied.context("the undo is unfinished; repeat this command")?;
        self.print(&format!(
            "Keys brought back: {done}, already back: {already}, skipped: {skipped}."
        ));
        ensure!(
            denied == 0,
            "the undo is unfinished (keys denied: {denied}); repeat it as a user with more rights"
        );
        ensure!(
            too_large == 0,
            "the undo is unfinished (values too large: {too_large}); raise --max-request-bytes, or \
             delete their lines from the plan, and repeat it"
        );
        ensure!(
            reverted == 0,
            "another program has reverted a part of the undo (keys: {reverted}); stop it, such as \
             Kubernetes' controller manager, and repeat this command. That covers only the lines \
             `create` of the plan; for the other keys, make a new preview"
        );
        // A finished plan would bring back a key that is deleted again later.
        PlanWriter::create(self.plan, &made)?.save()?;
        Ok(fs::remove_file(begun(self.plan))?)
    }

    async fn apply_all(&self, plan: &mut PlanReader, entries: &[Entry]) -> Result<Tally> {
        let mut tally = Tally::default();
        let mut progress = Progress::new();
        let mut batches = batches(entries);
        let mut count = 0;
        for batch in &mut batches {
            count += batch.len();
            let mut are_back = self.apply_batch(&read(plan, batch)?, &mut tally).await?.into_iter();
            batch.retain(|_| are_back.next() == Some(true));
            progress.report(|| format!("{count} of {} keys", entries.len()))?;
        }
        if tally.done > 0 {
            let has_objects = entries.iter().any(Entry::is_object);
            tokio::time::sleep(if has_objects { KUBERNETES_REACTION } else { REACTION }).await;
        }
        progress = Progress::new();
        for batch in batches.iter().filter(|batch| !batch.is_empty()) {
            tally.reverted += self.look_again(&read(plan, batch)?).await?;
            progress.report(|| "reading the keys again".to_owned())?;
        }
        Ok(tally)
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

    /// Returns for each step whether its key now has the earlier state.
    async fn apply_batch(&self, steps: &[Step], tally: &mut Tally) -> Result<Vec<bool>> {
        let mut responses = self.together(steps.iter().map(Step::txn)).await.into_iter();
        let mut are_back = Vec::new();
        for step in steps {
            let response = match responses.next() {
                Some(response) => Ok(response),
                None => self.ask(self.undo.client.txn(step.txn())).await,
            };
            let (count, reason) = match response.map(|response| step.outcome(&response)) {
                Ok(Outcome::Done) => (&mut tally.done, None),
                Ok(Outcome::AlreadyDone) => (&mut tally.already, None),
                Ok(Outcome::WrittenMeanwhile) => {
                    (&mut tally.skipped, Some("it was written after the preview"))
                }
                Err(error) if error.is(Error::LeaseNotFound) => {
                    (&mut tally.skipped, Some(LEASE_ENDED))
                }
                Err(error) if error.is_too_large() => {
                    (&mut tally.too_large, Some("it needs a higher --max-request-bytes"))
                }
                Err(error) if error.is(Error::PermissionDenied) => {
                    (&mut tally.denied, Some("you may not write it, or another key of its lease"))
                }
                Err(error) => return Err(error).with_context(|| quote(&step.key)),
            };
            *count += 1;
            are_back.push(reason.is_none());
            if let Some(reason) = reason {
                self.print(&format!("skip   {}: {reason}", quote(&step.key)));
            }
        }
        Ok(are_back)
    }

    /// Names the keys whose step was reverted, and returns their number.
    async fn look_again(&self, steps: &[Step]) -> Result<u64> {
        let object = |step: &Step| step.value.as_ref().and_then(Metadata::of);
        let look = |step: &Step| {
            let keys_only = object(step).is_none();
            let range = RangeRequest { key: step.key.clone(), keys_only, ..<_>::default() };
            let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
            TxnRequest { success, ..TxnRequest::default() }
        };
        let mut responses = self.together(steps.iter().map(look)).await.into_iter();
        let mut reverted = 0;
        for step in steps {
            let response = match responses.next() {
                Some(response) => response,
                None => self.ask(self.undo.client.txn(look(step))).await?,
            };
            let is_dying =
                |object: Option<Metadata>| object.is_some_and(|it| it.is_being_deleted());
            let what = match (&step.value, found(response)) {
                (None, Some(_)) => "it was created again after the undo",
                (Some(_), None) if step.lease != 0 => {
                    self.print(&format!("gone   {}: its lease may have ended", quote(&step.key)));
                    continue;
                }
                (Some(_), None) => "it was deleted again after the undo",
                (Some(_), Some(now))
                    if is_dying(Metadata::of(&now.value)) && !is_dying(object(step)) =>
                {
                    "Kubernetes is deleting it again"
                }
                _ => continue,
            };
            reverted += 1;
            let word = if step.value.is_some() { "gone" } else { "again" };
            self.print(&format!("{word:6} {}: {what}", quote(&step.key)));
        }
        Ok(reverted)
    }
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
