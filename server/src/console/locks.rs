//! Finds locks and elections, with their holders and waiters.
//!
//! Most clients build them from ordinary keys, so the member knows them only by their form: each
//! contender has the key `NAME/LEASE` with that lease, and the oldest key below `NAME/` holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::console::{Contender, Data, HeldLease, ListLocks, Lock, Locks};
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::auth::{Caller, Rights};
use coracle_core::error::Error;
use coracle_core::key_range::KeyRange;
use coracle_core::node::Node;
use coracle_core::platform::yield_now;
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::Reporter;
use super::activity::own_name;
use super::callers::parse;
use super::cluster::REPORT_LIMIT;
use super::keys::{below, range_request};
use super::preview::preview;
use super::site::json;
use crate::activity::{Question, Recorded};
use crate::front::call::Call;
use crate::front::credentials;

/// The lengths of the lists.
const LOCKS: usize = 100;
const WAITERS: i64 = 10;
/// Longer keys are not taken for contenders, and larger folders not for queues.
const KEY_BYTES: usize = 1_024;
const QUEUE_KEYS: i64 = 50_000;
/// After this many leases and keys, the thread serves other calls.
const STEP: usize = 4_096;
/// The page repeats a search after this many times its duration, and not before the minimum.
const PAUSE: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_secs(1);

impl Reporter {
    /// Answers [`coracle_api::console::LOCKS_RPC`].
    pub(crate) async fn answer_locks(self: Arc<Self>, member: Arc<Node>, call: Call) {
        let by = credentials(&call);
        call.unary(async |asked| Ok(json(&self.locks(&member, &by, parse(asked)?).await?))).await;
    }

    pub(super) async fn locks(
        &self,
        member: &Node,
        by: &Caller,
        asked: ListLocks,
    ) -> Result<Locks, Error> {
        member.authenticator().require_user(by).await?;
        let rights = member.inspector().rights(by).await?;
        let finding = self.finding_locks.lock().await;
        let began = Instant::now();
        let names = names(member, &asked.prefix, rights.as_deref()).await;
        let mut locks = Vec::new();
        for name in names.iter().take(LOCKS) {
            match read_lock(member, by, name).boxed().await {
                Ok(lock) => locks.extend(lock),
                // A part of the queue would show the wrong holder.
                Err(Error::PermissionDenied) => {}
                Err(error) => return Err(error),
            }
            yield_now().await;
        }
        drop(finding);
        let refresh_after_ms = (began.elapsed() * PAUSE).max(PAUSE_MIN).as_millis() as u64;
        if !locks.is_empty() {
            let only_user = rights.map(|_| own_name(member, by)).transpose()?;
            self.name_callers(member, &mut locks, only_user.as_deref()).await;
        }
        Ok(Locks { locks, has_more: names.len() > LOCKS, refresh_after_ms })
    }

    /// Asks all members, because each knows only the leases that are renewed through it.
    async fn name_callers(&self, member: &Node, locks: &mut [Lock], only_user: Option<&str>) {
        let mut contenders = Vec::new();
        for Lock { holder, waiters, .. } in locks {
            contenders.push(holder);
            contenders.extend(waiters);
        }
        let leases = contenders.iter().filter_map(|it| it.lease.clone()).collect();
        let question = json(&Question::LeaseHolders(leases));
        let ask = |id| member.inspector().ask_host(id, question.clone(), REPORT_LIMIT);
        let answers = join_all(member.others().into_iter().map(ask)).await;
        let own = self.answer_question(member, &question, None);
        let read =
            |json: Bytes| serde_json::from_slice::<Recorded<Vec<HeldLease>>>(&json).ok()?.recorded;
        let answers = answers.into_iter().flatten().flatten().chain([own]);
        let mut held: Vec<_> = answers.filter_map(read).flatten().collect();
        // The latest renewal replaces earlier ones.
        held.sort_by_key(|lease| lease.at_ms);
        let callers: BTreeMap<_, _> = held.into_iter().map(|it| (it.id, it.who)).collect();
        for contender in contenders {
            let who = contender.lease.as_ref().and_then(|lease| callers.get(lease));
            contender.who = who.filter(|who| only_user.is_none_or(|it| it == who.user)).cloned();
        }
    }
}

/// The first names, and one more if there are more.
async fn names(member: &Node, prefix: &[u8], rights: Option<&Rights>) -> BTreeSet<Vec<u8>> {
    let mut names = BTreeSet::new();
    let mut next_lease = member.lessor().first_from(i64::MIN);
    let mut from = Bytes::new();
    let mut work = 0;
    while let Some(lease) = next_lease {
        let next_key = member.lessor().visit_keys(lease, &from, &mut |key| {
            work += 1;
            if let Some(name) = name_in(key, lease).filter(|name| name.starts_with(prefix))
                && rights.is_none_or(|rights| rights.may_read(&KeyRange::Key(key)))
                && names.insert(name.to_vec())
                && names.len() > LOCKS + 1
            {
                names.pop_last();
            }
        });
        if next_key.is_none() {
            next_lease = lease.checked_add(1).and_then(|next| member.lessor().first_from(next));
        }
        from = next_key.unwrap_or_default();
        work += 1;
        if work >= STEP {
            work = 0;
            yield_now().await;
        }
    }
    names
}

/// The name of the lock for which `key` contends. Some clients write the lease in decimal.
fn name_in(key: &[u8], lease: i64) -> Option<&[u8]> {
    if key.len() > KEY_BYTES {
        return None;
    }
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let end = str::from_utf8(&key[slash + 1..]).ok()?;
    let is_lease = |radix| i64::from_str_radix(end, radix) == Ok(lease);
    (is_lease(16) || is_lease(10)).then_some(&key[..slash])
}

/// `None` if the lock has become free meanwhile.
async fn read_lock(member: &Node, by: &Caller, name: &[u8]) -> Result<Option<Lock>, Error> {
    let queue = range_request(below(&[name, b"/"].concat()));
    let counting = RangeRequest { count_only: true, ..queue.clone() };
    if member.range(by, counting).await?.count > QUEUE_KEYS {
        return Ok(None);
    }
    let oldest = RangeRequest {
        sort_target: SortTarget::Create as i32,
        sort_order: SortOrder::Ascend as i32,
        limit: 1 + WAITERS,
        ..queue.clone()
    };
    let found = member.range(by, oldest).await?;
    let Some((first, rest)) = found.kvs.split_first() else { return Ok(None) };
    // Any older key blocks the lock, but plain keys and those of nested locks do not wait for it.
    let waits = |kv: &&KeyValue| name_in(&kv.key, kv.lease) == Some(name);
    let (rest, others): (Vec<_>, Vec<_>) = rest.iter().partition(waits);
    let compacted = member.info().compact_revision;
    let contender = |kv: &KeyValue, since: i64| Contender {
        key: kv.key[..kv.key.len().min(KEY_BYTES)].into(),
        value: preview(&kv.key, &kv.value)[..].into(),
        lease: (kv.lease != 0).then(|| format!("{:016x}", kv.lease)),
        who: None,
        seconds: seconds_since(member, since.max(compacted)),
        is_longer: kv.create_revision < compacted && since <= compacted,
    };
    let revisions = first.create_revision.max(compacted)..found.header.unwrap_or_default().revision;
    let older = RangeRequest { max_create_revision: first.create_revision - 1, ..queue };
    Ok(Some(Lock {
        name: Data::from(name),
        holder: contender(first, first_revision_without(member, older, revisions).await),
        waiters: rest.into_iter().map(|kv| contender(kv, kv.create_revision)).collect(),
        waiter_count: found.count as u64 - 1 - others.len() as u64,
    }))
}

fn seconds_since(member: &Node, revision: i64) -> Option<u64> {
    let clock = member.cluster_clock();
    Some(clock.cluster_time().saturating_sub(clock.time_of(revision).ok()?) / 1_000)
}

/// Finds by bisection when the last of the `older` keys was deleted, which gave the holder the
/// lock. None of them exists at the end of `revisions`.
async fn first_revision_without(
    member: &Node,
    older: RangeRequest,
    mut revisions: std::ops::Range<i64>,
) -> i64 {
    // Most holders have not waited.
    let mut request =
        RangeRequest { revision: revisions.start, keys_only: true, limit: 1, ..older };
    while !revisions.is_empty() {
        // A revision that was compacted meanwhile counts as too early.
        match member.inspector().look_at_keys(&request).is_ok_and(|(found, _)| found.kvs.is_empty())
        {
            true => revisions.end = request.revision,
            false => revisions.start = request.revision + 1,
        }
        request.revision = revisions.start.midpoint(revisions.end);
        yield_now().await;
    }
    revisions.end
}
