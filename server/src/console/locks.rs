//! Finds locks and elections, with their holders and waiters.
//!
//! Most clients build them from ordinary keys, so the member recognises them only by their layout:
//! each contender has a key `NAME/LEASE` attached to that lease, and the oldest key under `NAME/`
//! holds the lock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::console::{self, Contender, Data, LeaseInfo, ListLocks, Lock, Locks};
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::auth::{Caller, Permissions};
use coracle_core::error::Error;
use coracle_core::key_range::KeyRange;
use coracle_core::node::Node;
use coracle_core::platform::yield_now;
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::MemberReporter;
use super::activity::caller_user_name;
use super::callers::parse;
use super::cluster::REPORT_TIMEOUT;
use super::keys::{prefix_range, range_request};
use super::preview::preview;
use super::site::json;
use crate::activity::{HostQuery, RecordedResponse};
use crate::front::call::Call;
use crate::front::credentials;

/// Maximum number of locks in a response, and of waiters listed per lock.
const MAX_LOCKS: usize = 100;
const MAX_WAITERS: i64 = 10;
/// A longer key is not considered a contender, and a prefix with more keys is not considered a
/// lock.
const MAX_KEY_BYTES: usize = 1_024;
const MAX_KEYS_PER_LOCK: i64 = 50_000;
/// The search yields to other calls after visiting this many leases and keys.
const YIELD_INTERVAL: usize = 4_096;
/// The web UI waits this many times a search's duration before repeating it, and at least
/// `MIN_SEARCH_INTERVAL`.
const SEARCH_INTERVAL_FACTOR: u32 = 50;
const MIN_SEARCH_INTERVAL: Duration = Duration::from_secs(1);

impl MemberReporter {
    /// Handles [`coracle_api::console::LOCKS_RPC`].
    pub(crate) async fn handle_locks_rpc(self: Arc<Self>, member: Arc<Node>, call: Call) {
        let by = credentials(&call);
        call.unary(async |query| Ok(json(&self.locks(&member, &by, parse(query)?).await?))).await;
    }

    pub(super) async fn locks(
        &self,
        member: &Node,
        by: &Caller,
        query: ListLocks,
    ) -> Result<Locks, Error> {
        member.authenticator().require_user(by).await?;
        let rights = member.inspector().permissions(by).await?;
        let search_guard = self.lock_search.lock().await;
        let began = Instant::now();
        let names = lock_names(member, &query.prefix, rights.as_deref()).await;
        let mut locks = Vec::new();
        for name in names.iter().take(MAX_LOCKS) {
            match read_lock(member, by, name).boxed().await {
                Ok(lock) => locks.extend(lock),
                // Skip the lock, because a partial view of its keys would show the wrong holder.
                Err(Error::PermissionDenied) => {}
                Err(error) => return Err(error),
            }
            yield_now().await;
        }
        drop(search_guard);
        let refresh_after_ms =
            (began.elapsed() * SEARCH_INTERVAL_FACTOR).max(MIN_SEARCH_INTERVAL).as_millis() as u64;
        if !locks.is_empty() {
            let only_user = rights.map(|_| caller_user_name(member, by)).transpose()?;
            self.identify_contenders(member, &mut locks, only_user.as_deref()).await;
        }
        Ok(Locks { locks, has_more: names.len() > MAX_LOCKS, refresh_after_ms })
    }

    /// Fills in the client behind each contender. Queries all members, because each knows only the
    /// leases that are renewed through it.
    async fn identify_contenders(
        &self,
        member: &Node,
        locks: &mut [Lock],
        only_user: Option<&str>,
    ) {
        let mut contenders = Vec::new();
        for Lock { holder, waiters, .. } in locks {
            contenders.push(holder);
            contenders.extend(waiters);
        }
        let leases = contenders.iter().filter_map(|it| it.lease.clone()).collect();
        let host_query = json(&HostQuery::LeaseHolders(leases));
        let query_peer = |id| member.inspector().query_host(id, host_query.clone(), REPORT_TIMEOUT);
        let responses = join_all(member.peer_ids().into_iter().map(query_peer)).await;
        let own = self.handle_query(member, &host_query, None);
        let read = |json: Bytes| {
            serde_json::from_slice::<RecordedResponse<Vec<LeaseInfo>>>(&json).ok()?.recorded
        };
        let responses = responses.into_iter().flatten().flatten().chain([own]);
        let mut held: Vec<_> = responses.filter_map(read).flatten().collect();
        // Sort by time, so that each lease's latest renewal wins in the map below.
        held.sort_by_key(|lease| lease.at_ms);
        let callers: BTreeMap<_, _> = held.into_iter().map(|it| (it.id, it.who)).collect();
        for contender in contenders {
            let who = contender.lease.as_ref().and_then(|lease| callers.get(lease));
            contender.who = who.filter(|who| only_user.is_none_or(|it| it == who.user)).cloned();
        }
    }
}

/// The first lock names in sorted order: up to `MAX_LOCKS`, plus one extra to signal that the list
/// is truncated.
async fn lock_names(
    member: &Node,
    prefix: &[u8],
    rights: Option<&Permissions>,
) -> BTreeSet<Vec<u8>> {
    let mut lock_names = BTreeSet::new();
    let mut next_lease = member.lessor().first_id_from(i64::MIN);
    let mut from = Bytes::new();
    let mut work = 0;
    while let Some(lease) = next_lease {
        let next_key = member.lessor().visit_keys(lease, &from, &mut |key| {
            work += 1;
            if let Some(name) = lock_name_of(key, lease).filter(|name| name.starts_with(prefix))
                && rights.is_none_or(|rights| rights.may_read(&KeyRange::Key(key)))
                && lock_names.insert(name.to_vec())
                && lock_names.len() > MAX_LOCKS + 1
            {
                lock_names.pop_last();
            }
        });
        if next_key.is_none() {
            next_lease = lease.checked_add(1).and_then(|next| member.lessor().first_id_from(next));
        }
        from = next_key.unwrap_or_default();
        work += 1;
        if work >= YIELD_INTERVAL {
            work = 0;
            yield_now().await;
        }
    }
    lock_names
}

fn lock_name_of(key: &[u8], lease: i64) -> Option<&[u8]> {
    console::lock_name_of(key, lease).filter(|_| key.len() <= MAX_KEY_BYTES)
}

/// Reads the holder and waiters of the lock `name`. Returns `None` if it has been released in the
/// meantime.
async fn read_lock(member: &Node, by: &Caller, name: &[u8]) -> Result<Option<Lock>, Error> {
    let queue = range_request(prefix_range(&[name, b"/"].concat()));
    let counting = RangeRequest { count_only: true, ..queue.clone() };
    if member.range(by, counting).await?.count > MAX_KEYS_PER_LOCK {
        return Ok(None);
    }
    let oldest = RangeRequest {
        sort_target: SortTarget::Create as i32,
        sort_order: SortOrder::Ascend as i32,
        limit: 1 + MAX_WAITERS,
        ..queue.clone()
    };
    let found = member.range(by, oldest).await?;
    let Some((first, rest)) = found.kvs.split_first() else { return Ok(None) };
    // Any older key blocks the lock, but plain keys and keys of nested locks are not waiters.
    let waits = |kv: &&KeyValue| lock_name_of(&kv.key, kv.lease) == Some(name);
    let (rest, others): (Vec<_>, Vec<_>) = rest.iter().partition(waits);
    let compacted = member.info().compact_revision;
    let contender = |kv: &KeyValue, since: i64| Contender {
        key: kv.key[..kv.key.len().min(MAX_KEY_BYTES)].into(),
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
        holder: contender(first, acquisition_revision(member, older, revisions).await),
        waiters: rest.into_iter().map(|kv| contender(kv, kv.create_revision)).collect(),
        waiter_count: found.count as u64 - 1 - others.len() as u64,
    }))
}

fn seconds_since(member: &Node, revision: i64) -> Option<u64> {
    let clock = member.cluster_clock();
    Some(clock.cluster_time().saturating_sub(clock.revision_time(revision).ok()?) / 1_000)
}

/// Binary-searches for the revision at which the last of the `older` keys was deleted, which is
/// when the holder acquired the lock. None of these keys exists at the end of `revisions`.
async fn acquisition_revision(
    member: &Node,
    older: RangeRequest,
    mut revisions: std::ops::Range<i64>,
) -> i64 {
    // Try the earliest revision first, because most holders never waited.
    let mut request =
        RangeRequest { revision: revisions.start, keys_only: true, limit: 1, ..older };
    while !revisions.is_empty() {
        // If the probed revision has been compacted meanwhile, continue with later revisions.
        match member.inspector().peek_keys(&request).is_ok_and(|(found, _)| found.kvs.is_empty()) {
            true => revisions.end = request.revision,
            false => revisions.start = request.revision + 1,
        }
        request.revision = revisions.start.midpoint(revisions.end);
        yield_now().await;
    }
    revisions.end
}
