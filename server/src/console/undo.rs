//! The console's routes that restore keys to an earlier revision, with the same rules as `coracle
//! ctl undo`.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use coracle_api::console::{Data, PlanUndo, Search, Undo, UndoAction, UndoPlan, UndoStep};
use coracle_api::undo::{Decision, Outcome, Step, decide};
use coracle_core::api::etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest};
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::platform::yield_now;
use futures_util::future::try_join_all;

use super::Console;
use super::bulk::check_batch_size;
use super::site::RouteError;

/// Total size of the values that are written concurrently in one batch.
const WRITE_BATCH_BYTES: usize = 1 << 20;

/// Caches, for the duration of a request, whether each lease exists.
type LeaseCache = HashMap<i64, bool>;

impl Console {
    pub(super) async fn plan_undo(
        &self,
        by: &Caller,
        plan: PlanUndo,
    ) -> Result<UndoPlan, RouteError> {
        let (keys, next) = self.candidate_keys(by, &plan).await?;
        let (mut steps, mut leases) = (Vec::new(), LeaseCache::new());
        let rights = self.member.inspector().permissions(by).await?;
        for key in keys {
            let skip = |reason: String| (UndoAction::Skip, Some(reason), 0);
            let (action, reason, seen) =
                match self.decide_key_undo(by, &key, plan.revision, &mut leases).await? {
                    Decision::Unchanged => continue,
                    Decision::Change(step) => self
                        .denial_reason(rights.as_deref(), &key, step.lease)
                        .map_or((step.action(), None, step.seen), |reason| skip(reason.into())),
                    Decision::Protected(_, protection) => skip(protection.to_string()),
                    Decision::Skip(reason) => skip(reason.into()),
                };
            // Read after the decision, so that a write in between counts as a later change.
            let latest = self.member.inspector().changes_of_key(by, &key, i64::MAX, 1).await?;
            let changed_at = latest.first().map_or(0, |change| change.main);
            steps.push(UndoStep { key, action, reason, seen, changed_at });
        }
        Ok(UndoPlan { steps, next })
    }

    /// A page of the keys that exist now or existed at the plan's revision, and the first key of
    /// the next page.
    async fn candidate_keys(
        &self,
        by: &Caller,
        plan: &PlanUndo,
    ) -> Result<(BTreeSet<Data>, Option<Data>), RouteError> {
        if plan.is_key {
            return Ok(([plan.prefix.clone()].into(), None));
        }
        let now =
            Search { prefix: plan.prefix.clone(), from: plan.from.clone(), ..Search::default() };
        let then = self.search(by, Search { revision: plan.revision, ..now.clone() }).await?;
        let now = self.search(by, now).await?;
        let next = then.next.into_iter().chain(now.next).min();
        let keys = then.kvs.into_iter().chain(now.kvs).map(|kv| kv.key);
        Ok((keys.filter(|key| next.as_ref().is_none_or(|next| key < next)).collect(), next))
    }

    async fn decide_key_undo(
        &self,
        by: &Caller,
        key: &[u8],
        revision: i64,
        leases: &mut LeaseCache,
    ) -> Result<Decision, Error> {
        yield_now().await;
        let key = Bytes::copy_from_slice(key);
        let now = RangeRequest { key, serializable: true, ..Default::default() };
        let then = self.member.range(by, RangeRequest { revision, ..now.clone() }).await?.kvs.pop();
        let now = self.member.range(by, now).await?.kvs.pop();
        let id = then.as_ref().map_or(0, |kv| kv.lease);
        if id != 0 && then != now && !leases.contains_key(&id) {
            let request = LeaseTimeToLiveRequest { id, keys: false };
            leases.insert(id, self.member.lease_time_to_live(by, request).await?.ttl >= 0);
        }
        Ok(decide(then.as_ref(), now.as_ref(), leases.get(&id) == Some(&true)))
    }

    pub(super) async fn undo(&self, by: &Caller, undo: Undo) -> Result<Vec<Data>, RouteError> {
        check_batch_size(undo.keys.len())?;
        let (mut writes, mut bytes, mut leases) = (Vec::new(), 0, LeaseCache::new());
        let mut skipped = Vec::new();
        for (key, seen) in undo.keys {
            match self.decide_key_undo(by, &key, undo.revision, &mut leases).await? {
                Decision::Unchanged => {}
                Decision::Change(step) if step.seen == seen => {
                    bytes += step.value.as_ref().map_or(0, Bytes::len);
                    writes.push(self.execute_step(by, step));
                }
                _ => skipped.push(Some(key)),
            }
            if bytes >= WRITE_BATCH_BYTES {
                skipped.extend(try_join_all(std::mem::take(&mut writes)).await?);
                bytes = 0;
            }
        }
        skipped.extend(try_join_all(writes).await?);
        Ok(skipped.into_iter().flatten().collect())
    }

    /// Executes one undo step. Returns the key if it was skipped.
    async fn execute_step(&self, by: &Caller, step: Step) -> Result<Option<Data>, Error> {
        match self.member.kv().guarded_write(by, step.txn()).await {
            Ok(response) if step.outcome(&response) != Outcome::Conflict => Ok(None),
            Ok(_)
            | Err(Error::LeaseNotFound | Error::PermissionDenied | Error::RequestTooLarge) => {
                Ok(Some(step.key[..].into()))
            }
            Err(error) => Err(error),
        }
    }
}
