//! The console's routes for keys, their history and leases.

use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::console::{
    Changes, Data, Edit, Edited, Event, GetChanges, GetHistory, GetKey, GetUsage, History, Item,
    KeyList, KeyValue, Lease, LeaseList, ListKeys, ListLeases, Prefix, Usage, Version,
};
use coracle_core::api::etcdserverpb::compare::{CompareTarget, TargetUnion};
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
use super::site::Refusal;

/// The lengths of lists.
const ITEMS: usize = 100;
const EVENTS: usize = 100;
const VERSIONS: usize = 50;
const LEASES: usize = 25;
const LEASE_KEYS: usize = 5;
/// A page of keys ends early after it has read this much.
const PAGE_BYTES: usize = 4 << 20;
/// The page repeats a scan after this many times its duration, and not before the minimum.
pub(super) const SCAN_PAUSE: u32 = 400;
pub(super) const SCAN_PAUSE_MIN: Duration = Duration::from_secs(3);

impl Console {
    pub(super) async fn list_keys(&self, by: &Caller, list: ListKeys) -> Result<KeyList, Refusal> {
        let ranges = self.member.inspector().readable(by, below(&list.prefix)).await?;
        let (revision, count) = (self.member.progress().revision, self.count(by, &ranges).await?);
        let (mut items, mut bytes) = (Vec::new(), 0);
        // Each item takes one lookup: a folder is skipped, however many keys it has.
        let mut from = Some(list.from.map(|from| Bytes::from(from.0)).unwrap_or_default());
        while let Some(start) = from.take()
            && let Some(kv) = self.first(by, &ranges, start).await?
        {
            if items.len() >= ITEMS || bytes >= PAGE_BYTES {
                return Ok(KeyList { revision, count, items, next: Some(kv.key[..].into()) });
            }
            bytes += kv.key.len() + kv.value.len();
            if let Some(prefix) = folder(&list.prefix, &kv.key) {
                let whole = below(prefix);
                let parts: Vec<_> =
                    ranges.iter().filter_map(|range| intersection(range, &whole)).collect();
                let count = self.count(by, &parts).await?;
                items.push(Item::Folder { prefix: prefix.into(), count });
                from = whole.1;
            } else {
                from = Some([&kv.key[..], &[0]].concat().into());
                items.push(Item::Key(listed(&kv)));
            }
            yield_now().await;
        }
        Ok(KeyList { revision, count, items, next: None })
    }

    /// The first key in `ranges` from `start` on.
    async fn first(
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

    pub(super) async fn count(&self, by: &Caller, ranges: &[Interval]) -> Result<u64, Error> {
        let mut count = 0;
        for range in ranges {
            let request = RangeRequest { count_only: true, ..range_request(range.clone()) };
            count += self.member.range(by, request).await?.count as u64;
        }
        Ok(count)
    }

    pub(super) async fn key(&self, by: &Caller, get: GetKey) -> Result<Option<KeyValue>, Refusal> {
        let (key, revision) = (get.key.0.into(), get.revision);
        let request = RangeRequest { key, revision, serializable: true, ..Default::default() };
        Ok(only(&self.member.range(by, request).await?))
    }

    pub(super) async fn history(&self, by: &Caller, get: GetHistory) -> Result<History, Refusal> {
        let before = get.before.unwrap_or(i64::MAX);
        let mut changes =
            self.member.inspector().changes_of_key(by, &get.key, before, VERSIONS + 1).await?;
        let compact_revision = self.member.info().compact_revision.max(0);
        // The index has the compacted changes until the compaction reaches their key.
        changes.truncate(changes.partition_point(|it| it.main > compact_revision) + 1);
        let version = |it: &Revision| Version {
            revision: it.main,
            is_deletion: it.is_tombstone(),
            time: self.time_of(it.main),
        };
        Ok(History {
            versions: changes.iter().take(VERSIONS).map(version).collect(),
            has_more: changes.len() > VERSIONS,
            compact_revision,
        })
    }

    pub(super) async fn changes(&self, by: &Caller, get: GetChanges) -> Result<Changes, Refusal> {
        let after = get.after.unwrap_or(i64::MAX);
        let latest =
            self.member.inspector().latest_events(by, below(&get.prefix), after, EVENTS).await?;
        let event = |event: &mvccpb::Event| {
            let is_deletion = event.r#type() == EventType::Delete;
            Some(Event { is_deletion, kv: listed(event.kv.as_ref()?) })
        };
        let events = latest.events.iter().filter_map(event).collect();
        // The demo may have asked another member before, which was ahead of this one.
        let revision = latest.revision.max(get.after.unwrap_or(0));
        Ok(Changes { revision, events, has_gap: latest.has_gap })
    }

    pub(super) async fn usage(&self, by: &Caller, get: GetUsage) -> Result<Usage, Refusal> {
        self.member.authenticator().require_user(by).await?;
        let _scanning = self.scanning.lock().await;
        let began = Instant::now();
        let usage = self.member.inspector().usage(by, get.is_exact).await?;
        let prefix = |PrefixUsage { prefix, keys, bytes, writes }| Prefix {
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
            refresh_after_ms: (began.elapsed() * SCAN_PAUSE).max(SCAN_PAUSE_MIN).as_millis() as u64,
        })
    }

    pub(super) async fn leases(&self, by: &Caller, list: ListLeases) -> Result<LeaseList, Refusal> {
        let all = self.member.lease_leases(by, LeaseLeasesRequest {}).await?.leases;
        let is_later = |id: &i64| list.after.is_none_or(|after| *id > after);
        let mut ids: Vec<i64> = all.iter().map(|lease| lease.id).filter(is_later).collect();
        ids.sort_unstable();
        let lease = |&id: &i64| async move {
            let request = LeaseTimeToLiveRequest { id, keys: true };
            let mut found = self.member.lease_time_to_live(by, request).await?;
            found.keys.sort_unstable();
            let keys = found.keys.iter().take(LEASE_KEYS).map(|key| key[..].into()).collect();
            let (ttl, granted_ttl) = (found.ttl, found.granted_ttl);
            Ok::<_, Error>(Lease { id, ttl, granted_ttl, keys, key_count: found.keys.len() as u64 })
        };
        let mut leases = try_join_all(ids.iter().take(LEASES).map(lease)).await?;
        // These have ended meanwhile.
        leases.retain(|lease| lease.granted_ttl > 0);
        Ok(LeaseList { count: all.len() as u64, leases, has_more: ids.len() > LEASES })
    }

    pub(super) async fn edit(&self, by: &Caller, edit: Edit) -> Result<Edited, Refusal> {
        let response =
            self.member.kv().guarded_write(by, transaction(std::slice::from_ref(&edit))).await?;
        if response.succeeded {
            return Ok(Edited::Done { revision: response.header.unwrap_or_default().revision });
        }
        // This member has applied the transaction, and so the change that it has met.
        let current = GetKey { key: edit.key, revision: 0 };
        Ok(Edited::Conflict(self.key(by, current).await?))
    }
}

/// One transaction compares the revisions and writes, so no change can come in between.
pub(super) fn transaction(edits: &[Edit]) -> TxnRequest {
    let mut request = TxnRequest::default();
    for Edit { key, value, mod_revision } in edits {
        let key = Bytes::copy_from_slice(key);
        request.compare.push(Compare {
            key: key.clone(),
            target: CompareTarget::Mod as i32,
            target_union: Some(TargetUnion::ModRevision(*mod_revision)),
            ..Default::default()
        });
        let write = match value {
            Some(Data(value)) => Operation::RequestPut(PutRequest {
                key,
                value: value.clone().into(),
                ignore_lease: *mod_revision != 0,
                ..Default::default()
            }),
            None => Operation::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        };
        request.success.push(RequestOp { request: Some(write) });
    }
    request
}

/// The keys that begin with `prefix`.
pub(super) fn below(prefix: &[u8]) -> Interval {
    let end = prefix.iter().rposition(|byte| *byte < u8::MAX);
    let end = end.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat().into());
    // The smallest key: a request with an empty one is invalid.
    let from = if prefix.is_empty() { &[0] } else { prefix };
    (Bytes::copy_from_slice(from), end)
}

/// The beginning of `key` up to its first slash after `prefix`. A slash at the beginning of a key
/// does not count, because most keys would be in that one folder.
fn folder<'k>(prefix: &[u8], key: &'k [u8]) -> Option<&'k [u8]> {
    let skipped = prefix.len().max(1);
    let slash = key.get(skipped..)?.iter().position(|byte| *byte == b'/')?;
    Some(&key[..=skipped + slash])
}

pub(super) fn range_request((key, end): Interval) -> RangeRequest {
    let range_end = end.unwrap_or(Bytes::from_static(&[0]));
    RangeRequest { key, range_end, serializable: true, ..Default::default() }
}

fn only(response: &RangeResponse) -> Option<KeyValue> {
    response.kvs.first().map(|kv| shown(kv, &kv.value))
}

fn listed(kv: &mvccpb::KeyValue) -> KeyValue {
    shown(kv, &preview(&kv.key, &kv.value))
}

/// `kv` with `value` in place of its own.
pub(super) fn shown(kv: &mvccpb::KeyValue, value: &[u8]) -> KeyValue {
    let mvccpb::KeyValue { create_revision, mod_revision, version, lease, .. } = *kv;
    let (key, size) = (kv.key[..].into(), kv.value.len() as u64);
    KeyValue { key, value: value.into(), size, create_revision, mod_revision, version, lease }
}
