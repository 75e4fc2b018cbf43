//! The console's routes for keys, their history and leases.

use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::console::{
    Changes, Data, Edit, EditResult, Event, GetChanges, GetHistory, GetKey, GetUsage, KeyHistory,
    KeyList, KeyListItem, KeyValue, Lease, LeaseList, ListKeys, ListLeases, PrefixStats, Usage,
    Version,
};
use coracle_core::api::etcdserverpb::compare::TargetUnion;
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest, PutRequest,
    RangeRequest, RangeResponse, RequestOp, TxnRequest,
};
use coracle_core::api::mvccpb::{self, event::EventType};
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::key_range::{Interval, intersection};
use coracle_core::mvcc::{PrefixUsage, Revision};
use coracle_core::platform::yield_now;
use futures_util::future::try_join_all;

use super::Console;
use super::preview::preview;
use super::site::RouteError;

/// Maximum lengths of the lists in responses.
const MAX_ITEMS: usize = 100;
const MAX_EVENTS: usize = 100;
const MAX_VERSIONS: usize = 50;
const MAX_LEASES: usize = 25;
const MAX_LEASE_KEYS: usize = 5;
/// A page of keys is truncated once this many bytes have been read.
const MAX_PAGE_BYTES: usize = 4 << 20;
/// The web UI waits this many times a scan's duration before repeating it, and at least
/// `MIN_SCAN_INTERVAL`.
pub(super) const SCAN_INTERVAL_FACTOR: u32 = 400;
pub(super) const MIN_SCAN_INTERVAL: Duration = Duration::from_secs(3);

impl Console {
    pub(super) async fn list_keys(
        &self,
        by: &Caller,
        list: ListKeys,
    ) -> Result<KeyList, RouteError> {
        let ranges =
            self.member.inspector().readable_ranges(by, prefix_range(&list.prefix)).await?;
        let (revision, count) =
            (self.member.progress().revision, self.count_keys(by, &ranges).await?);
        let (mut items, mut bytes) = (Vec::new(), 0);
        // Each item takes one lookup: after listing a child prefix, the scan jumps past all of its
        // keys.
        let mut from = Some(list.from.map(|from| Bytes::from(from.0)).unwrap_or_default());
        while let Some(start) = from.take()
            && let Some(kv) = self.first_key(by, &ranges, start).await?
        {
            if items.len() >= MAX_ITEMS || bytes >= MAX_PAGE_BYTES {
                return Ok(KeyList { revision, count, items, next: Some(kv.key[..].into()) });
            }
            bytes += kv.key.len() + kv.value.len();
            if let Some(prefix) = child_prefix(&list.prefix, &kv.key) {
                let whole = prefix_range(prefix);
                let parts: Vec<_> =
                    ranges.iter().filter_map(|range| intersection(range, &whole)).collect();
                let count = self.count_keys(by, &parts).await?;
                items.push(KeyListItem::Folder { prefix: prefix.into(), count });
                from = whole.1;
            } else {
                from = Some([&kv.key[..], &[0]].concat().into());
                items.push(KeyListItem::Key(kv_with_preview(&kv)));
            }
            yield_now().await;
        }
        Ok(KeyList { revision, count, items, next: None })
    }

    /// The first key in `ranges` at or after `start`.
    async fn first_key(
        &self,
        by: &Caller,
        ranges: &[Interval],
        start: Bytes,
    ) -> Result<Option<mvccpb::KeyValue>, Error> {
        let rest = (start, None);
        for range in ranges.iter().filter_map(|range| intersection(range, &rest)) {
            let request = RangeRequest { limit: 1, ..range_request(range) };
            if let Some(kv) = self.member.range(by, request).await?.kvs.pop() {
                return Ok(Some(kv));
            }
        }
        Ok(None)
    }

    pub(super) async fn count_keys(&self, by: &Caller, ranges: &[Interval]) -> Result<u64, Error> {
        let mut count = 0;
        for range in ranges {
            let request = RangeRequest { count_only: true, ..range_request(range.clone()) };
            count += self.member.range(by, request).await?.count as u64;
        }
        Ok(count)
    }

    pub(super) async fn key(
        &self,
        by: &Caller,
        get: GetKey,
    ) -> Result<Option<KeyValue>, RouteError> {
        let (key, revision) = (get.key.0.into(), get.revision);
        let request = RangeRequest { key, revision, serializable: true, ..Default::default() };
        Ok(first_kv(&self.member.range(by, request).await?))
    }

    pub(super) async fn history(
        &self,
        by: &Caller,
        get: GetHistory,
    ) -> Result<KeyHistory, RouteError> {
        let before = get.before.unwrap_or(i64::MAX);
        let mut changes =
            self.member.inspector().changes_of_key(by, &get.key, before, MAX_VERSIONS + 1).await?;
        let compact_revision = self.member.info().compact_revision.max(0);
        // The key index retains compacted changes until the compaction reaches their key.
        changes.truncate(changes.partition_point(|it| it.main > compact_revision) + 1);
        let version = |it: &Revision| Version {
            revision: it.main,
            is_deletion: it.is_tombstone(),
            time: self.revision_time(it.main),
        };
        Ok(KeyHistory {
            versions: changes.iter().take(MAX_VERSIONS).map(version).collect(),
            has_more: changes.len() > MAX_VERSIONS,
            compact_revision,
        })
    }

    pub(super) async fn changes(
        &self,
        by: &Caller,
        get: GetChanges,
    ) -> Result<Changes, RouteError> {
        let after = get.after.unwrap_or(i64::MAX);
        let latest = self
            .member
            .inspector()
            .latest_events(by, prefix_range(&get.prefix), after, MAX_EVENTS)
            .await?;
        let event = |event: &mvccpb::Event| {
            let is_deletion = event.r#type() == EventType::Delete;
            Some(Event { is_deletion, kv: kv_with_preview(event.kv.as_ref()?) })
        };
        let events = latest.events.iter().filter_map(event).collect();
        // Never return a revision below the client's cursor, which may come from a member that is
        // ahead of this one, as in the demo.
        let revision = latest.revision.max(get.after.unwrap_or(0));
        Ok(Changes { revision, events, has_gap: latest.has_gap })
    }

    pub(super) async fn usage(&self, by: &Caller, get: GetUsage) -> Result<Usage, RouteError> {
        self.member.authenticator().require_user(by).await?;
        let _scanning = self.scan_lock.lock().await;
        let began = Instant::now();
        let usage = self.member.inspector().usage(by, get.is_exact).await?;
        let prefix = |PrefixUsage { prefix, keys, bytes, writes }| PrefixStats {
            prefix: prefix[..].into(),
            keys,
            bytes,
            writes,
        };
        Ok(Usage {
            by_bytes: usage.by_bytes.into_iter().map(prefix).collect(),
            by_writes: usage.by_writes.into_iter().map(prefix).collect(),
            total: prefix(usage.total),
            is_estimate: usage.is_estimate,
            revisions: usage.revisions,
            refresh_after_ms: (began.elapsed() * SCAN_INTERVAL_FACTOR)
                .max(MIN_SCAN_INTERVAL)
                .as_millis() as u64,
        })
    }

    pub(super) async fn leases(
        &self,
        by: &Caller,
        list: ListLeases,
    ) -> Result<LeaseList, RouteError> {
        let all = self.member.lease_leases(by, LeaseLeasesRequest {}).await?.leases;
        let is_later = |id: &i64| list.after.is_none_or(|after| *id > after);
        let mut ids: Vec<i64> = all.iter().map(|lease| lease.id).filter(is_later).collect();
        ids.sort_unstable();
        let rights = self.member.inspector().permissions(by).await?;
        let rights = rights.as_deref();
        let lease = |&id: &i64| async move {
            let request = LeaseTimeToLiveRequest { id, keys: true };
            let mut found = self.member.lease_time_to_live(by, request).await?;
            found.keys.sort_unstable();
            let keys = found.keys.iter().take(MAX_LEASE_KEYS).map(|key| key[..].into()).collect();
            let (ttl, granted_ttl) = (found.ttl, found.granted_ttl);
            let (key_count, can_manage) = (found.keys.len() as u64, self.may_use_lease(rights, id));
            Ok::<_, Error>(Lease { id, ttl, granted_ttl, keys, key_count, can_manage })
        };
        let mut leases = try_join_all(ids.iter().take(MAX_LEASES).map(lease)).await?;
        // Drop leases that have expired or been revoked in the meantime.
        leases.retain(|lease| lease.granted_ttl > 0);
        Ok(LeaseList { count: all.len() as u64, leases, has_more: ids.len() > MAX_LEASES })
    }

    pub(super) async fn edit(&self, by: &Caller, edit: Edit) -> Result<EditResult, RouteError> {
        let response =
            self.member.kv().guarded_write(by, edit_txn(std::slice::from_ref(&edit))).await?;
        if response.succeeded {
            return Ok(EditResult::Done { revision: response.header.unwrap_or_default().revision });
        }
        // A serializable read returns the conflicting value, because this member has already
        // applied the transaction.
        let current = GetKey { key: edit.key, revision: 0 };
        Ok(EditResult::Conflict(self.key(by, current).await?))
    }
}

/// Builds one transaction that compares the keys' mod revisions and applies the edits atomically.
pub(super) fn edit_txn(edits: &[Edit]) -> TxnRequest {
    let mut request = TxnRequest::default();
    for Edit { key, value, mod_revision, lease } in edits {
        let key = Bytes::copy_from_slice(key);
        request.compare.push(Compare::equal(key.clone(), TargetUnion::ModRevision(*mod_revision)));
        let write = match value {
            Some(Data(value)) => Operation::RequestPut(PutRequest {
                key,
                value: value.clone().into(),
                lease: *lease,
                ignore_lease: *mod_revision != 0,
                ..Default::default()
            }),
            None => Operation::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        };
        request.success.push(RequestOp { request: Some(write) });
    }
    request
}

/// The range of keys that start with `prefix`.
pub(super) fn prefix_range(prefix: &[u8]) -> Interval {
    let end = prefix.iter().rposition(|byte| *byte < u8::MAX);
    let end = end.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat().into());
    // Use the smallest key, because a request with an empty key is invalid.
    let from = if prefix.is_empty() { &[0] } else { prefix };
    (Bytes::copy_from_slice(from), end)
}

/// The part of `key` up to and including its first slash after `prefix`. A leading slash is
/// ignored, because most keys would share that one prefix.
fn child_prefix<'k>(prefix: &[u8], key: &'k [u8]) -> Option<&'k [u8]> {
    let skipped = prefix.len().max(1);
    let slash = key.get(skipped..)?.iter().position(|byte| *byte == b'/')?;
    Some(&key[..=skipped + slash])
}

pub(super) fn range_request((key, end): Interval) -> RangeRequest {
    let range_end = end.unwrap_or(Bytes::from_static(&[0]));
    RangeRequest { key, range_end, serializable: true, ..Default::default() }
}

fn first_kv(response: &RangeResponse) -> Option<KeyValue> {
    response.kvs.first().map(|kv| console_kv(kv, &kv.value))
}

fn kv_with_preview(kv: &mvccpb::KeyValue) -> KeyValue {
    console_kv(kv, &preview(&kv.key, &kv.value))
}

/// Converts `kv` to the console's type, with `value` in place of its own value.
pub(super) fn console_kv(kv: &mvccpb::KeyValue, value: &[u8]) -> KeyValue {
    let mvccpb::KeyValue { create_revision, mod_revision, version, lease, .. } = *kv;
    let (key, size) = (kv.key[..].into(), kv.value.len() as u64);
    KeyValue { key, value: value.into(), size, create_revision, mod_revision, version, lease }
}
