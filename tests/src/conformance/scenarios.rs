//! Fixed sequences for cases that random ones rarely reach or that depend on elapsed time.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;

use super::operation::Operation;

/// As both `key` and `range_end`, selects all keys.
const ALL_KEYS: &[u8] = b"\0";
/// A value size such that two values exceed the transport's limit for one watch response.
const LARGE_VALUE_BYTES: usize = 1_100_000;

fn put(key: &'static str, value: impl Into<Bytes>, lease: i64) -> Operation {
    let (key, value) = (Bytes::from_static(key.as_bytes()), value.into());
    Operation::Put(PutRequest { key, value, lease, prev_kv: true, ..Default::default() })
}

fn watch(stream: usize, request: WatchCreateRequest) -> Operation {
    let request = WatchCreateRequest {
        key: Bytes::from_static(ALL_KEYS),
        range_end: Bytes::from_static(ALL_KEYS),
        ..request
    };
    Operation::WatchCreate { stream, request }
}

/// WATCH-08: a response that is too large for one message is split if the watcher allows fragments,
/// and is sent whole otherwise. The events are the same in both cases.
pub fn large_watch_responses() -> Vec<Operation> {
    let mut operations = Vec::new();
    for round in 0..4u8 {
        operations.push(put("large", vec![b'a' + round; LARGE_VALUE_BYTES], 0));
        operations.push(put("small", "x", 0));
    }
    for (stream, fragment, prev_kv) in [(0, true, false), (0, true, true), (1, false, false)] {
        let request =
            WatchCreateRequest { start_revision: 2, fragment, prev_kv, ..Default::default() };
        operations.push(watch(stream, request));
    }
    operations.push(Operation::Settle);
    operations.push(put("large", vec![b'z'; LARGE_VALUE_BYTES], 0));
    operations
}

/// LEASE-04: when a lease expires, its keys are deleted in one revision, in the order of the keys.
/// Keys of renewed leases, and keys that were detached from the lease, remain.
pub fn lease_expiry() -> Vec<Operation> {
    let grant = |id, ttl| Operation::LeaseGrant(LeaseGrantRequest { id, ttl });
    vec![
        grant(7, 1),
        grant(8, 600),
        put("c", "3", 7),
        put("a", "1", 7),
        put("b", "2", 7),
        put("kept", "k", 7),
        put("kept", "k", 8),
        watch(0, WatchCreateRequest { prev_kv: true, ..Default::default() }),
        Operation::AwaitAbsence(Bytes::from_static(b"b")),
        Operation::LeaseTimeToLive(LeaseTimeToLiveRequest { id: 7, keys: true }),
        Operation::LeaseTimeToLive(LeaseTimeToLiveRequest { id: 8, keys: true }),
        Operation::LeaseKeepAlive(LeaseKeepAliveRequest { id: 7 }),
        Operation::LeaseLeases,
        put("a", "again", 0),
    ]
}

/// WATCH-03: a new watcher receives thousands of past revisions completely, in many responses.
pub fn long_catch_up() -> Vec<Operation> {
    const REVISIONS: usize = 2_500;
    let mut operations: Vec<Operation> =
        (0..REVISIONS).map(|number| put("counter", number.to_string(), 0)).collect();
    for (start_revision, prev_kv) in [(1, true), (1_200, false)] {
        operations
            .push(watch(0, WatchCreateRequest { start_revision, prev_kv, ..Default::default() }));
    }
    operations.push(Operation::Settle);
    operations
}
