//! Applies a saved plan, with several keys in each transaction.

use std::fs;

use anyhow::{Context, Result, ensure};
use coracle_api::error::Error;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::response_op::Response;
use coracle_api::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use coracle_api::go::quote;
use coracle_api::undo::{LEASE_ENDED, Outcome, Step};
use prost::Message;

use super::Session;
use super::plan::{PlanReader, PlanWriter, begun};
use crate::utl::backup::Progress;

/// These are well within a member's default limits for a transaction.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 256 << 10;

#[derive(Default)]
struct Tally {
    done: u64,
    already: u64,
    skipped: u64,
    denied: u64,
}

impl Session<'_> {
    pub(super) async fn apply(&self) -> Result<()> {
        // The first pass finds damage before anything is written.
        let ((made, mut plan), mut total, mut key) = (PlanReader::open(self.plan)?, 0, None);
        while let Some(step) = plan.step()? {
            (total, key) = (total + 1, Some(step.key));
        }
        let Some(key) = key else {
            self.print("The plan has nothing left to do.");
            return Ok(());
        };
        let asked =
            self.undo.client.range(RangeRequest { key, count_only: true, ..<_>::default() });
        let header = self.ask(asked).await?.header.unwrap_or_default();
        let is_same = header.cluster_id == made.cluster_id && header.revision >= made.revision;
        ensure!(is_same, "the plan was made for another cluster; check --endpoints");
        fs::write(begun(self.plan), "").context("cannot write beside the plan")?;
        let applied = self.apply_all(PlanReader::open(self.plan)?.1, total).await;
        let Tally { done, already, skipped, denied } =
            applied.context("the undo is unfinished; repeat this command")?;
        self.print(&format!(
            "Keys brought back: {done}, already back: {already}, skipped: {skipped}."
        ));
        ensure!(
            denied == 0,
            "the undo is unfinished (keys denied: {denied}); repeat it as a user with more rights"
        );
        // A finished plan would bring back a key that is deleted again later.
        fs::remove_file(begun(self.plan))?;
        let mut empty = PlanWriter::create(self.plan)?;
        empty.push(&made)?;
        empty.save(self.plan)
    }

    async fn apply_all(&self, mut plan: PlanReader, total: u64) -> Result<Tally> {
        let (mut tally, mut progress, mut batch, mut bytes) =
            (Tally::default(), Progress::new(), Vec::new(), 0);
        for number in 1..=total {
            batch.extend(plan.step()?.inspect(|step| bytes += step.encoded_len()));
            if batch.len() >= BATCH_KEYS || bytes >= BATCH_BYTES || number == total {
                self.apply_batch(&std::mem::take(&mut batch), &mut tally).await?;
                bytes = 0;
                progress.report(|| format!("{number} of {total} keys"))?;
            }
        }
        Ok(tally)
    }

    async fn apply_batch(&self, steps: &[Step], tally: &mut Tally) -> Result<()> {
        let nested =
            steps.iter().map(|step| RequestOp { request: Some(Request::RequestTxn(step.txn())) });
        let together = self
            .ask(self.undo.client.txn(TxnRequest { success: nested.collect(), ..<_>::default() }));
        // After any error, each key is tried alone: one may lack its lease, or the limits be low.
        let mut responses = together.await.unwrap_or_default().responses.into_iter();
        for step in steps {
            let response = match responses.next().and_then(|it| it.response) {
                Some(Response::ResponseTxn(response)) => Ok(response),
                _ => self.ask(self.undo.client.txn(step.txn())).await,
            };
            let (count, reason) = match response.map(|response| step.outcome(&response)) {
                Ok(Outcome::Done) => (&mut tally.done, None),
                Ok(Outcome::AlreadyDone) => (&mut tally.already, None),
                Ok(Outcome::WrittenMeanwhile) => {
                    (&mut tally.skipped, Some("it was written after the preview"))
                }
                Err(error) if error.message == Error::LeaseNotFound.message() => {
                    (&mut tally.skipped, Some(LEASE_ENDED))
                }
                Err(error) if error.message == Error::RequestTooLarge.message() => {
                    (&mut tally.skipped, Some("it needs a higher --max-request-bytes"))
                }
                Err(error) if error.message == Error::PermissionDenied.message() => {
                    (&mut tally.denied, Some("you may not write it, or another key of its lease"))
                }
                Err(error) => return Err(error).with_context(|| quote(&step.key)),
            };
            *count += 1;
            if let Some(reason) = reason {
                self.print(&format!("skip   {}: {reason}", quote(&step.key)));
            }
        }
        Ok(())
    }
}
