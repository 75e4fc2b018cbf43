//! Put, delete, transaction and compaction behave as in etcd.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::*;
use crate::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::api::etcdserverpb::request_op::Request;
use crate::api::etcdserverpb::response_op::Response;
use crate::api::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use crate::api::mvccpb::KeyValue;
use crate::backend::{Backend, BackendOptions};
use crate::mvcc::Store;
use crate::platform::MemoryDisk;
use crate::sync::Mutex;

/// A fake lessor with leases 1 and 2, and the keys attached to them.
struct FakeLessor(Mutex<BTreeMap<i64, BTreeSet<Bytes>>>);

impl LeaseAttachments for FakeLessor {
    fn exists(&self, id: i64) -> bool {
        self.0.lock().contains_key(&id)
    }

    fn attach(&self, id: i64, key: Bytes) {
        let added = self.0.lock().get_mut(&id).unwrap().insert(key);
        assert!(added, "attached once");
    }

    fn first_key_from(&self, id: i64, from: &[u8]) -> Option<Bytes> {
        self.0.lock().get(&id)?.iter().find(|key| key[..] >= *from).cloned()
    }

    fn detach(&self, id: i64, key: &[u8]) {
        let removed = self.0.lock().get_mut(&id).unwrap().remove(key);
        assert!(removed, "detached only if attached");
    }
}

struct Fixture {
    store: Store,
    leases: FakeLessor,
}

impl Fixture {
    fn new() -> Fixture {
        let disk = Arc::new(MemoryDisk::default());
        let backend = Backend::open(disk, BackendOptions::default()).unwrap();
        let (store, _) = Store::open(Arc::new(backend)).unwrap();
        let leases = FakeLessor(Mutex::new([(1, BTreeSet::new()), (2, BTreeSet::new())].into()));
        Fixture { store, leases }
    }

    fn context(&self) -> ApplyContext<'_> {
        ApplyContext { store: &self.store, leases: &self.leases, is_awaited: true }
    }

    fn attached_keys(&self, id: i64) -> Vec<Bytes> {
        self.leases.0.lock()[&id].iter().cloned().collect()
    }

    fn put(&self, request: PutRequest) -> Result<PutResponse, Error> {
        put(&self.context(), &request).unwrap().map(|(response, _)| response)
    }

    fn set(&self, key: &'static str, value: &'static str) -> i64 {
        let response = self.put(PutRequest { key: key.into(), value: value.into(), ..default() });
        response.unwrap().header.unwrap().revision
    }

    fn delete(&self, key: &'static str, range_end: &'static str) -> DeleteRangeResponse {
        let (key, range_end) = (key.into(), range_end.into());
        let request = DeleteRangeRequest { key, range_end, prev_kv: true };
        delete_range(&self.context(), &request).unwrap().unwrap().0
    }

    fn get(&self, key: &str) -> Option<KeyValue> {
        self.store.value_at(key.as_bytes(), self.store.current_revision()).unwrap()
    }

    fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        txn(&self.context(), &request).unwrap().map(|(response, _)| response)
    }

    /// Whether a transaction with these compares succeeds, both as a write and as a read.
    fn compares_succeed(&self, compare: Vec<Compare>) -> bool {
        let request = TxnRequest { compare, ..default() };
        let written = self.txn(request.clone()).unwrap().succeeded;
        let holds = |compare| txn::evaluate_compare(&self.store.view(), compare).unwrap().unwrap();
        let read = request.compare.iter().all(holds);
        assert_eq!(written, read);
        written
    }
}

fn default<T: Default>() -> T {
    T::default()
}

fn put_op(key: &'static str, value: &'static str) -> RequestOp {
    op(Request::RequestPut(PutRequest { key: key.into(), value: value.into(), ..default() }))
}

fn range_op(key: &'static str, revision: i64) -> RequestOp {
    op(Request::RequestRange(RangeRequest { key: key.into(), revision, ..default() }))
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn compare(
    key: &'static str,
    target: CompareTarget,
    result: CompareResult,
    union: TargetUnion,
) -> Compare {
    Compare {
        key: key.into(),
        target: target as i32,
        result: result as i32,
        target_union: Some(union),
        ..default()
    }
}

#[test]
fn put_01_ignore_flags_require_an_existing_key() {
    let fixture = Fixture::new();
    for (ignore_value, ignore_lease) in [(true, false), (false, true)] {
        let request = PutRequest { key: "a".into(), ignore_value, ignore_lease, ..default() };
        assert_eq!(fixture.put(request), Err(Error::KeyNotFound));
    }
    assert_eq!(fixture.store.current_revision(), 1);
}

#[test]
fn put_02_a_key_has_one_lease_at_most() {
    let fixture = Fixture::new();
    let with = |lease| fixture.put(PutRequest { key: "a".into(), lease, ..default() });
    assert_eq!(with(3), Err(Error::LeaseNotFound));
    with(1).unwrap();
    with(1).unwrap();
    assert_eq!(fixture.attached_keys(1), ["a"]);
    with(2).unwrap();
    assert_eq!((fixture.attached_keys(1), fixture.attached_keys(2)), (vec![], vec!["a".into()]));
    let keep = PutRequest { key: "a".into(), value: "v".into(), ignore_lease: true, ..default() };
    fixture.put(keep).unwrap();
    assert_eq!((fixture.get("a").unwrap().lease, fixture.attached_keys(2)), (2, vec!["a".into()]));
    with(0).unwrap();
    assert_eq!((fixture.get("a").unwrap().lease, fixture.attached_keys(2)), (0, vec![]));
    with(1).unwrap();
    fixture.delete("a", "");
    assert_eq!(fixture.attached_keys(1), Vec::<Bytes>::new());
}

#[test]
fn put_03_put_04_returns_prev_kv_and_accepts_empty_values() {
    let fixture = Fixture::new();
    let with = |value: &'static str| PutRequest {
        key: "a".into(),
        value: value.into(),
        prev_kv: true,
        ..default()
    };
    assert_eq!(fixture.put(with("1")).unwrap().prev_kv, None);
    let first = fixture.get("a");
    assert_eq!(fixture.put(with("")).unwrap().prev_kv, first);
    assert_eq!(fixture.get("a").unwrap().value, "");
    fixture.set("a", "2");
    fixture.put(PutRequest { key: "a".into(), ignore_value: true, ..default() }).unwrap();
    let kv = fixture.get("a").unwrap();
    assert_eq!((kv.value.as_ref(), kv.version, kv.mod_revision), (&b"2"[..], 4, 5));
}

#[test]
fn del_01_counts_deleted_keys_and_bumps_the_revision_only_if_any() {
    let fixture = Fixture::new();
    for key in ["a", "b", "c"] {
        fixture.set(key, "1");
    }
    let response = fixture.delete("a", "c");
    let keys: Vec<_> = response.prev_kvs.iter().map(|kv| kv.key.clone()).collect();
    assert_eq!((response.deleted, response.header.unwrap().revision), (2, 5));
    assert_eq!(keys, ["a", "b"]);
    let response = fixture.delete("a", "c");
    assert_eq!((response.deleted, response.header.unwrap().revision), (0, 5));
    assert_eq!(fixture.delete("\0", "\0").deleted, 1, "DEL-02");
}

#[test]
fn txn_01_compares_support_every_target_and_operator() {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    use CompareTarget::{Create, Mod, Value, Version};
    let fixture = Fixture::new();
    fixture.set("a", "1");
    fixture.set("a", "2");
    for (target, union, expected) in [
        (Version, TargetUnion::Version(2), [true, false, false, false]),
        (Create, TargetUnion::CreateRevision(1), [false, true, false, true]),
        (Mod, TargetUnion::ModRevision(9), [false, false, true, true]),
        (Value, TargetUnion::Value("2".into()), [true, false, false, false]),
        (CompareTarget::Lease, TargetUnion::Lease(0), [true, false, false, false]),
        // A compare value of the wrong type for the target counts as zero or empty.
        (Version, TargetUnion::Lease(2), [false, true, false, true]),
        (Value, TargetUnion::Version(2), [false, true, false, true]),
    ] {
        let holds = [Equal, Greater, Less, NotEqual].map(|result| {
            fixture.compares_succeed(vec![compare("a", target, result, union.clone())])
        });
        assert_eq!(holds, expected, "{target:?} {union:?}");
    }
    assert!(fixture.compares_succeed(vec![]));
    let yes = compare("a", Version, Equal, TargetUnion::Version(2));
    let no = compare("a", Version, Equal, TargetUnion::Version(1));
    assert!(!fixture.compares_succeed(vec![yes, no]));
}

#[test]
fn txn_02_missing_keys_compare_as_zero_and_fail_value_compares() {
    let fixture = Fixture::new();
    let zero = compare("a", CompareTarget::Mod, CompareResult::Equal, TargetUnion::ModRevision(0));
    assert!(fixture.compares_succeed(vec![zero]));
    for result in [CompareResult::Equal, CompareResult::NotEqual, CompareResult::Less] {
        let value = compare("a", CompareTarget::Value, result, TargetUnion::Value("".into()));
        assert!(!fixture.compares_succeed(vec![value]));
    }
}

#[test]
fn txn_03_a_compare_of_a_range_holds_for_every_key() {
    let fixture = Fixture::new();
    let empty = |result, union| Compare {
        range_end: "z".into(),
        ..compare("a", CompareTarget::Create, result, union)
    };
    let none = empty(CompareResult::Equal, TargetUnion::CreateRevision(0));
    assert!(fixture.compares_succeed(vec![none.clone()]));
    fixture.set("b", "1");
    fixture.set("c", "1");
    assert!(!fixture.compares_succeed(vec![none]));
    let below = |revision| empty(CompareResult::Less, TargetUnion::CreateRevision(revision));
    assert!(fixture.compares_succeed(vec![below(4)]));
    assert!(!fixture.compares_succeed(vec![below(3)]));
}

#[test]
fn txn_06_operations_see_earlier_writes_but_nested_compares_do_not() {
    let fixture = Fixture::new();
    fixture.set("a", "1");
    let changed = TxnRequest {
        compare: vec![compare(
            "a",
            CompareTarget::Value,
            CompareResult::Equal,
            TargetUnion::Value("2".into()),
        )],
        failure: vec![put_op("saw", "old")],
        ..default()
    };
    let response = fixture.txn(TxnRequest {
        success: vec![
            range_op("a", 0),
            put_op("a", "2"),
            range_op("a", 0),
            op(Request::RequestTxn(changed)),
        ],
        ..default()
    });
    let response = response.unwrap();
    assert_eq!(response.header.unwrap().revision, 3);
    let revision_and_value = |n: usize| match &response.responses[n].response {
        Some(Response::ResponseRange(range)) => {
            (range.header.unwrap().revision, range.kvs[0].value.clone())
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(revision_and_value(0), (2, "1".into()));
    assert_eq!(revision_and_value(2), (3, "2".into()));
    let Some(Response::ResponseTxn(nested)) = &response.responses[3].response else { panic!() };
    assert!(!nested.succeeded);
    assert_eq!(nested.header, Some(default()), "HDR-01");
    assert_eq!(fixture.get("saw").unwrap().mod_revision, 3);
}

#[test]
fn txn_07_txn_08_a_rejected_transaction_changes_nothing() {
    let fixture = Fixture::new();
    fixture.set("a", "1");
    fixture.set("a", "2");
    let rejected = |last: RequestOp| {
        let nested = TxnRequest { success: vec![last], ..default() };
        let success = vec![put_op("x", "1"), op(Request::RequestTxn(nested))];
        let result = fixture.txn(TxnRequest { success, ..default() });
        assert_eq!((fixture.store.current_revision(), fixture.get("x")), (3, None));
        result.err()
    };
    let put = |put: PutRequest| op(Request::RequestPut(PutRequest { key: "b".into(), ..put }));
    assert_eq!(rejected(range_op("a", 4)), Some(Error::FutureRev));
    assert_eq!(rejected(put(PutRequest { lease: 9, ..default() })), Some(Error::LeaseNotFound));
    let put_ignoring_value = PutRequest { ignore_value: true, ..default() };
    assert_eq!(rejected(put(put_ignoring_value)), Some(Error::KeyNotFound));
    assert_eq!(rejected(range_op("a", -2)), Some(Error::Compacted));
    compact(&fixture.context(), &CompactionRequest { revision: 3, physical: false }).unwrap();
    assert_eq!(rejected(range_op("a", 2)), Some(Error::Compacted));
    assert_eq!(rejected(range_op("a", -1)), Some(Error::Compacted));
}

#[test]
fn txn_put_with_ignore_value_after_a_delete_is_rejected() {
    // etcd 3.5 panics here: its duplicate key check ignores open-ended deletes.
    let fixture = Fixture::new();
    fixture.set("a", "1");
    let all = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
    let put_ignoring_value = PutRequest { key: "a".into(), ignore_value: true, ..default() };
    let success =
        vec![op(Request::RequestDeleteRange(all)), op(Request::RequestPut(put_ignoring_value))];
    assert_eq!(fixture.txn(TxnRequest { success, ..default() }), Err(Error::KeyNotFound));
    assert_eq!(fixture.get("a").unwrap().value, "1");
}

#[test]
fn txn_10_read_only_transactions_are_recognized() {
    let only = |success| TxnRequest { success, ..default() };
    assert!(is_read_only(&only(vec![])));
    assert!(is_read_only(&only(vec![range_op("a", 0)])));
    assert!(!is_read_only(&only(vec![range_op("a", 0), put_op("a", "1")])));
    assert!(!is_read_only(&only(vec![op(Request::RequestTxn(default()))])));
    let fixture = Fixture::new();
    fixture.set("a", "1");
    let reads = TxnRequest { failure: vec![put_op("a", "2")], ..only(vec![range_op("a", 0)]) };
    assert!(!is_read_only(&reads), "whichever way it goes");
    let (request, view) = (only(vec![range_op("a", 0)]), fixture.store.view());
    let ranges = read_only_ranges(&fixture.store, view, &request, 0).unwrap().unwrap();
    let range = view.range(ranges[0]).unwrap().unwrap();
    assert_eq!((range.count, range.header.unwrap().revision), (1, 2));
}

#[test]
fn cmp_01_compaction_rejects_compacted_and_future_revisions() {
    let fixture = Fixture::new();
    fixture.set("a", "1");
    let at = |revision| {
        let result = compact(&fixture.context(), &CompactionRequest { revision, physical: false });
        result.map(|response| response.header.unwrap().revision)
    };
    assert_eq!(at(-1), Err(Error::Compacted));
    assert_eq!(at(0), Ok(2), "once, on a store never compacted");
    assert_eq!(at(0), Err(Error::Compacted));
    assert_eq!(at(3), Err(Error::FutureRev));
    assert_eq!(at(2), Ok(2));
    assert_eq!(fixture.get("a").unwrap().value, "1", "KV-02: the compact revision is readable");
}
