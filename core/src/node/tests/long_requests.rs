//! Tests long reads and large deletions: their results, and that other requests make progress
//! meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use prost::Message;

use super::cluster::{Cluster, TestNode};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::auth::Caller;
use crate::error::{Code, Error};
use crate::limits::{RANGE_STEP_BYTES, STEP_KEYS, WATCH_RESPONSE_EVENTS};
use crate::node::{LongResponse, NodeWatch, Response};
use crate::platform::step::Tag;
use crate::platform::{Disk, yield_now};

type TestWatch = NodeWatch;

const CALLER: &Caller = &Caller::Internal;

/// Puts `count` keys with `prefix`, 100 in each revision; `length` gives the size of each value.
fn put_keys(cluster: &Cluster, tag: Tag, prefix: &str, count: usize, length: fn(usize) -> usize) {
    for first in (0..count).step_by(100) {
        let put = |n: usize| pb::PutRequest {
            key: format!("{prefix}{n:05}").into(),
            value: vec![n as u8; length(n)].into(),
            ..Default::default()
        };
        let op = |n| pb::RequestOp { request: Some(Op::RequestPut(put(n))) };
        let success = (first..count.min(first + 100)).map(op).collect();
        let (node, txn) =
            (cluster.nodes[&tag].clone(), pb::TxnRequest { success, ..Default::default() });
        cluster.run_on(tag, async move { node.txn(CALLER, txn).await }).unwrap();
    }
}

fn flush(cluster: &Cluster) {
    cluster.run(Duration::from_secs(2));
}

fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

fn start_long_range(cluster: &Cluster, request: pb::RangeRequest) -> LongResponse {
    let node = cluster.nodes[&1].clone();
    match cluster.run_on(1, async move { node.kv().range_chunked(CALLER, request).await }).unwrap()
    {
        Response::Long(response) => *response,
        Response::Whole(_) => panic!("the response is short"),
    }
}

/// Reads all chunks of `response`, checks their sizes, and decodes the message.
fn decode_chunks<T: Message + Default>(mut response: LongResponse) -> Result<T, Error> {
    let mut bytes = Vec::new();
    while let Some(piece) = response.next_piece()? {
        assert!(piece.len() < 3 * RANGE_STEP_BYTES);
        bytes.extend_from_slice(&piece);
    }
    assert_eq!(bytes.len(), response.encoded_len());
    Ok(T::decode(Bytes::from(bytes)).unwrap())
}

fn collect_response<T: Message + Default>(response: Response<T>) -> T {
    match response {
        Response::Whole(whole) => whole,
        Response::Long(long) => decode_chunks(*long).unwrap(),
    }
}

#[test]
fn kv_01_chunked_response_equals_the_unchunked_one() {
    let cluster = Cluster::new(1);
    let mixed = |n| [0, 40, 9_000, 1_400, 3_000][n % 5];
    put_keys(&cluster, 1, "k", 1_200, mixed);
    flush(&cluster);
    // These values are not flushed, so they stay in memory.
    put_keys(&cluster, 1, "k", 300, |n| n * 9);
    let mut requests = Vec::new();
    for limit in [0, 1, 128, 129, 130, 257, 700, 1_199, 1_200, 1_201] {
        for revision in [0, 10] {
            let plain = pb::RangeRequest { limit, revision, ..all_keys() };
            requests.push(pb::RangeRequest { keys_only: true, ..plain.clone() });
            requests.push(pb::RangeRequest { sort_order: 2, ..plain.clone() });
            requests.push(pb::RangeRequest { min_mod_revision: 8, ..plain.clone() });
            requests.push(plain);
        }
    }
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        for request in &requests {
            let found =
                collect_response(node.kv().range_chunked(CALLER, request.clone()).await.unwrap());
            assert!(found == node.range(CALLER, request.clone()).await.unwrap(), "{request:?}");
        }
        let op = |request: &pb::RangeRequest| pb::RequestOp {
            request: Some(Op::RequestRange(request.clone())),
        };
        let txn = pb::TxnRequest {
            success: requests[..20].iter().map(op).collect(),
            ..Default::default()
        };
        let found = collect_response(node.kv().txn_chunked(CALLER, txn.clone()).await.unwrap());
        assert!(found.succeeded && found == node.txn(CALLER, txn).await.unwrap());
    });
}

#[test]
fn del_02_long_write_responses_are_chunked() {
    let cluster = Cluster::new(1);
    let node = cluster.nodes[&1].clone();
    let deletion = pb::DeleteRangeRequest { prev_kv: true, ..delete("k") };
    let op = |request| pb::RequestOp { request: Some(request) };
    let nested = pb::TxnRequest {
        success: vec![op(Op::RequestDeleteRange(deletion.clone()))],
        ..Default::default()
    };
    let put = pb::PutRequest { key: "other".into(), ..Default::default() };
    let success = [Op::RequestRange(all_keys()), Op::RequestPut(put), Op::RequestTxn(nested)];
    let txn = pb::TxnRequest { success: success.map(op).into(), ..Default::default() };
    // A second cluster with the same history provides the expected response.
    let twin = Cluster::new(1);
    let other = twin.nodes[&1].clone();
    for cluster in [&cluster, &twin] {
        put_keys(cluster, 1, "k", 100, |_| 9_000);
    }
    let (request, receiver) = (txn.clone(), node.clone());
    let found =
        cluster.run_on(1, async move { receiver.kv().txn_chunked(CALLER, request).await }).unwrap();
    assert!(matches!(found, Response::Long(_)));
    assert!(
        collect_response(found)
            == twin.run_on(1, async move { other.txn(CALLER, txn).await }).unwrap()
    );
    put_keys(&cluster, 1, "k", 100, |_| 9_000);
    cluster.run_on(1, async move {
        let before = node.range(CALLER, all_keys()).await.unwrap().kvs;
        let found =
            collect_response(node.kv().delete_range_chunked(CALLER, deletion).await.unwrap());
        assert!(found.deleted == 100 && found.prev_kvs == before);
    });
}

#[test]
fn other_tasks_run_between_the_steps_of_a_long_range() {
    let cluster = Cluster::new(1);
    put_keys(&cluster, 1, "k", 500, |_| 10_000);
    let (node, turns) = (cluster.nodes[&1].clone(), Arc::new(AtomicUsize::new(0)));
    let counted = turns.clone();
    drop(cluster.spawn_on(1, async move {
        while counted.fetch_add(1, Ordering::Relaxed) < 1_000 {
            yield_now().await;
        }
    }));
    let during = cluster.run_on(1, async move {
        let before = turns.load(Ordering::Relaxed);
        node.range(CALLER, pb::RangeRequest { serializable: true, ..all_keys() }).await.unwrap();
        turns.load(Ordering::Relaxed) - before
    });
    assert!(during >= 5_000_000 / RANGE_STEP_BYTES / 3, "{during} turns");
}

#[test]
fn cmp_03_response_in_progress_survives_a_compaction() {
    let cluster = Cluster::new(1);
    put_keys(&cluster, 1, "k", 300, |_| 10_000);
    flush(&cluster);
    let (slow, quick) =
        (start_long_range(&cluster, all_keys()), start_long_range(&cluster, all_keys()));
    let expected: pb::RangeResponse = decode_chunks(quick).unwrap();
    for _ in 0..3 {
        put_keys(&cluster, 1, "k", 300, |_| 9_000);
        let node = cluster.nodes[&1].clone();
        let compact = pb::CompactionRequest {
            revision: node.handles.state.store.current_revision(),
            physical: true,
        };
        cluster.run_on(1, async move { node.compact(CALLER, compact).await }).unwrap();
        flush(&cluster);
    }
    assert!(decode_chunks(slow) == Ok(expected));
}

#[test]
fn long_response_waits_for_memory_budget_and_evicts_a_stalled_one() {
    let cluster = Cluster::with_config(1, |config| config.limits.response_budget_bytes = 2 << 20);
    put_keys(&cluster, 1, "k", 3_000, |_| 1_000);
    flush(&cluster);
    // A range that is sorted by value is held in memory.
    let sorted = || pb::RangeRequest { sort_order: 2, sort_target: 4, ..all_keys() };
    let stalled = start_long_range(&cluster, sorted());
    let begin = cluster.executor.now();
    let page = start_long_range(&cluster, pb::RangeRequest { limit: 300, ..sorted() });
    let plain = start_long_range(&cluster, all_keys());
    let descending = start_long_range(&cluster, pb::RangeRequest { sort_order: 2, ..all_keys() });
    let descending = decode_chunks::<pb::RangeResponse>(descending).unwrap().kvs;
    assert!(cluster.executor.now() - begin < Duration::from_secs(1), "these do not wait");
    let waiting = start_long_range(&cluster, sorted());
    assert!(cluster.executor.now() - begin >= crate::limits::RESPONSE_STALL_TIMEOUT);
    assert_eq!(decode_chunks::<pb::RangeResponse>(stalled).err(), Some(Error::client_too_slow()));
    let [mut waiting, page, plain] =
        [waiting, page, plain].map(|long| decode_chunks::<pb::RangeResponse>(long).unwrap().kvs);
    assert!(waiting.len() == 3_000 && page == waiting[..300]);
    waiting.sort_by(|one, other| one.key.cmp(&other.key));
    assert!(plain == waiting && descending.iter().rev().eq(&plain));
}

#[test]
fn only_reads_that_need_too_much_memory_are_rejected() {
    let cluster = Cluster::with_config(1, |config| config.limits.max_response_bytes = 2 << 20);
    put_keys(&cluster, 1, "k", 500, |_| 10_000);
    flush(&cluster);
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        for sort_target in 0..5 {
            let range = pb::RangeRequest { sort_order: 2, sort_target, ..all_keys() };
            let success = vec![pb::RequestOp { request: Some(Op::RequestRange(range)) }; 3];
            let txn = pb::TxnRequest { success, ..Default::default() };
            let error = node.kv().txn_chunked(CALLER, txn).await.err();
            let is_rejected = error.is_some_and(|error| error.message().contains("in pages"));
            assert_eq!(is_rejected, sort_target == 4, "{sort_target}");
        }
    });
}

#[test]
fn keys_only_range_unrelated_watch_and_compaction_skip_large_values() {
    let cluster = Cluster::new(1);
    put_keys(&cluster, 1, "k", 2_000, |_| 12_000);
    cluster.put(1, "quiet", "v");
    flush(&cluster);
    // Truncate the value file, so that reading any of these values would stop the member.
    let values = Disk::open(cluster.disk(1), "values-0000000000000001", false);
    values.unwrap().set_len(0).unwrap();
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        let keys =
            node.range(CALLER, pb::RangeRequest { keys_only: true, ..all_keys() }).await.unwrap();
        assert_eq!((keys.kvs.len(), &keys.kvs[7].key[..]), (2_000, &b"k00007"[..]));
        let mut watch = node.watch(Caller::Internal).await;
        watch.request(watch_from("q", "r", 2));
        assert!(watch.next().await.unwrap().created);
        assert_eq!(watch.next().await.unwrap().events.len(), 1);
        let compact = pb::CompactionRequest { revision: 10, physical: true };
        node.compact(CALLER, compact).await.unwrap();
    });
}

fn watch_from(key: &'static str, range_end: &'static str, start_revision: i64) -> pb::WatchRequest {
    let (key, range_end) = (key.into(), range_end.into());
    let create = pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

fn delete(prefix: &'static str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key: prefix.into(),
        range_end: format!("{prefix}~").into(),
        prev_kv: false,
    }
}

#[test]
fn del_01_a_large_deletion_is_applied_by_the_worker() {
    let cluster = Cluster::with_config(3, |config| config.limits.step_keys = 200);
    let leader = cluster.leader();
    put_keys(&cluster, leader, "k", 300, |_| 1);
    put_keys(&cluster, leader, "few", 10, |_| 1);
    flush(&cluster);
    let slow = Duration::from_millis(150);
    cluster.slow_down(leader, "backend", slow);
    let took = |request| {
        let (node, begin) = (cluster.nodes[&leader].clone(), cluster.executor.now());
        let deleted =
            cluster.run_on(leader, async move { node.delete_range(CALLER, request).await });
        (deleted.unwrap().deleted, cluster.executor.now() - begin >= slow)
    };
    assert_eq!([took(delete("few")), took(delete("k"))], [(10, false), (300, true)]);
    assert!(cluster.leader() == leader && cluster.is_available(leader));
}

#[test]
fn del_02_only_the_responding_member_reads_prev_kvs_of_a_large_delete() {
    let cluster = Cluster::with_config(3, |config| {
        (config.limits.step_keys, config.backend_cache_bytes) = (200, 90_000)
    });
    let leader = cluster.leader();
    let [receiver, other] = cluster.others(leader)[..] else { panic!("not three members") };
    put_keys(&cluster, leader, "k", 300, |n| if n < 3 { 100_000 } else { 1 });
    flush(&cluster);
    // Truncate the value file, so that reading a large value would stop this member.
    cluster.disk(other).open("values-0000000000000001", false).unwrap().set_len(0).unwrap();
    let (node, request) =
        (cluster.nodes[&receiver].clone(), pb::DeleteRangeRequest { prev_kv: true, ..delete("k") });
    let deleted = cluster.run_on(receiver, async move { node.delete_range(CALLER, request).await });
    assert_eq!(deleted.unwrap().prev_kvs.len(), 300);
    flush(&cluster);
    assert!(cluster.nodes[&other].stopped().now_or_never().is_none());
    assert_eq!([receiver, other].map(|tag| cluster.nodes[&tag].info().keys), [0, 0]);
}

#[test]
fn watch_06_previous_values_of_a_large_revision_are_read_in_steps() {
    let cluster = Cluster::new(1);
    put_keys(&cluster, 1, "k", 1_500, |_| 10_000);
    flush(&cluster);
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        let mut request = watch_from("k", "l", 0);
        if let Some(RequestUnion::CreateRequest(create)) = &mut request.request_union {
            create.prev_kv = true;
        }
        let mut watches = [node.watch(Caller::Internal).await, node.watch(Caller::Internal).await];
        for watch in &mut watches {
            watch.request(request.clone());
            assert!(watch.next().await.unwrap().created);
        }
        let before = node.range(CALLER, all_keys()).await.unwrap().kvs;
        node.delete_range(CALLER, delete("k")).await.unwrap();
        let [one, other] = &mut watches;
        assert!(one.next().now_or_never().is_none(), "one step is not enough");
        let (one, other) = futures_util::join!(one.next(), other.next());
        let [one, other] = [one, other].map(|response| {
            let events = response.unwrap().events.into_iter();
            events.map(|event| event.prev_kv.unwrap()).collect::<Vec<_>>()
        });
        assert!(one == before && other == before);
    });
}

#[test]
fn watch_08_oversized_revision_reaches_only_matching_watchers_in_full() {
    const KEYS: usize = STEP_KEYS + 100;
    let cluster = Cluster::new(1);
    put_keys(&cluster, 1, "watched", KEYS, |_| 0);
    put_keys(&cluster, 1, "unwatched", KEYS, |_| 0);
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        let first = node.handles.state.store.current_revision() + 1;
        let mut watch = node.watch(Caller::Internal).await;
        watch.request(watch_from("w", "x", 0));
        let put = pb::PutRequest { key: "w".into(), ..Default::default() };
        node.put(CALLER, put.clone()).await.unwrap();
        for prefix in ["unwatched", "watched"] {
            node.delete_range(CALLER, delete(prefix)).await.unwrap();
        }
        node.put(CALLER, put).await.unwrap();
        let mut late = node.watch(Caller::Internal).await;
        late.request(watch_from("u", "v", first));
        for (mut watch, expected) in
            [(watch, vec![(0, 1), (2, KEYS), (3, 1)]), (late, vec![(1, KEYS)])]
        {
            let mut revisions = Vec::new();
            while revisions.len() < expected.iter().map(|(_, events)| events).sum() {
                let events = watch.next().await.unwrap().events;
                revisions
                    .extend(events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
            }
            let groups = revisions.chunk_by(|one, next| one == next);
            assert_eq!(
                groups.map(|same| (same[0] - first, same.len())).collect::<Vec<_>>(),
                expected
            );
        }
    });
}

/// Creates a watcher of the keys `k…` with `prev_kv`, and consumes its `created` response.
async fn watch_with_prev_kv(node: &Arc<TestNode>, start: i64, fragment: bool) -> TestWatch {
    let mut request = watch_from("k", "l", start);
    if let Some(RequestUnion::CreateRequest(create)) = &mut request.request_union {
        (create.prev_kv, create.fragment) = (true, fragment);
    }
    let mut watch = node.watch(Caller::Internal).await;
    watch.respond_in_chunks();
    watch.request(request);
    assert!(watch.next().await.unwrap().created);
    watch
}

/// Reads the next response, reassembled from chunks of a bounded size.
async fn next_reassembled_response(watch: &mut TestWatch) -> Result<pb::WatchResponse, Error> {
    let first = watch.next().await.unwrap();
    assert!(first.events.len() <= WATCH_RESPONSE_EVENTS);
    let mut bytes = first.encode_to_vec();
    let length = bytes.len() + watch.unsent_bytes();
    while watch.unsent_bytes() > 0 {
        let piece = watch.next_chunk()?;
        assert!(piece.len() < 2 * RANGE_STEP_BYTES);
        bytes.extend(piece);
    }
    assert_eq!(bytes.len(), length);
    Ok(pb::WatchResponse::decode(Bytes::from(bytes)).unwrap())
}

#[test]
fn watch_08_large_revision_is_sent_in_chunks_or_fragments() {
    // The hub holds the events of the smaller revision in memory, but not those of the larger.
    for keys in [WATCH_RESPONSE_EVENTS + 500, 3 * WATCH_RESPONSE_EVENTS] {
        let cluster = Cluster::with_config(1, |config| config.limits.watch_ring_revisions = 2);
        put_keys(&cluster, 1, "k", keys, |n| n % 300);
        let node = cluster.nodes[&1].clone();
        cluster.run_on(1, async move {
            let before = node.range(CALLER, all_keys()).await.unwrap().kvs;
            let deleted = node.handles.state.store.current_revision() + 1;
            let mut watches = Vec::new();
            for fragment in [false, true] {
                watches.push(watch_with_prev_kv(&node, 0, fragment).await);
            }
            node.delete_range(CALLER, delete("k")).await.unwrap();
            for round in 0..2 {
                for mut watch in watches.drain(..) {
                    let mut responses = vec![next_reassembled_response(&mut watch).await.unwrap()];
                    while responses.last().unwrap().fragment {
                        responses.push(next_reassembled_response(&mut watch).await.unwrap());
                    }
                    let events = responses.into_iter().flat_map(|response| response.events);
                    let events =
                        events.filter(|it| it.kv.as_ref().unwrap().mod_revision == deleted);
                    assert!(events.map(|it| it.prev_kv.unwrap()).eq(before.clone()), "{round}");
                }
                for _ in 0..3 {
                    let put = pb::PutRequest { key: "k".into(), ..Default::default() };
                    node.put(CALLER, put).await.unwrap();
                }
                node.handles.state.backend.flush().unwrap();
                for fragment in [false, true] {
                    watches.push(watch_with_prev_kv(&node, deleted, fragment).await);
                }
            }
        });
    }
}

#[test]
fn watch_08_a_compaction_retains_a_large_revision_for_watchers_that_keep_up() {
    let cluster = Cluster::new(1);
    put_keys(&cluster, 1, "k", STEP_KEYS + 100, |_| 1);
    let node = cluster.nodes[&1].clone();
    let writer = node.clone();
    let mut watch = cluster.run_on(1, async move {
        let watch = watch_with_prev_kv(&writer, 0, false).await;
        writer.delete_range(CALLER, delete("k")).await.unwrap();
        let put = pb::PutRequest { key: "other".into(), ..Default::default() };
        let revision = writer.put(CALLER, put).await.unwrap().header.unwrap().revision;
        writer.compact(CALLER, pb::CompactionRequest { revision, physical: false }).await.unwrap();
        watch
    });
    flush(&cluster);
    let events = cluster
        .run_on(1, async move { next_reassembled_response(&mut watch).await })
        .unwrap()
        .events;
    assert_eq!(events.iter().filter(|event| event.prev_kv.is_some()).count(), STEP_KEYS + 100);
    flush(&cluster);
    assert!(!node.handles.state.store.compaction_pending());
}

#[test]
fn watch_08_compaction_mid_response_fails_the_stream() {
    let cluster = Cluster::new(1);
    put_keys(&cluster, 1, "k", 3 * WATCH_RESPONSE_EVENTS, |n| n % 300);
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        let mut sending = watch_with_prev_kv(&node, 0, false).await;
        let mut measuring = watch_with_prev_kv(&node, 0, false).await;
        let revision =
            node.delete_range(CALLER, delete("k")).await.unwrap().header.unwrap().revision;
        sending.next().await.unwrap();
        (0..3).for_each(|_| assert!(measuring.next().now_or_never().is_none()));
        node.compact(CALLER, pb::CompactionRequest { revision, physical: true }).await.unwrap();
        let lost = std::iter::repeat_with(|| sending.next_chunk()).take(100).find_map(Result::err);
        assert_eq!(lost.unwrap().code(), Code::Unavailable);
        let events = next_reassembled_response(&mut measuring).await.unwrap().events;
        assert_eq!(events.len(), 3 * WATCH_RESPONSE_EVENTS);
        assert!(events.iter().all(|event| event.prev_kv.is_none()));
    });
}

#[test]
fn watch_08_oversized_revision_is_delivered_in_order_before_progress() {
    let cluster = Cluster::with_config(1, |config| config.limits.step_keys = 4);
    ["a", "b", "c"].into_iter().for_each(|prefix| put_keys(&cluster, 1, prefix, 9, |_| 1));
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        let mut watch = node.watch(Caller::Internal).await;
        for (key, end) in [("b00007", "c00002"), ("a00004", ""), ("a1", "a2"), ("d", "e")] {
            watch.request(watch_from(key, end, 0));
            assert!(watch.next().await.unwrap().created);
        }
        let op = |prefix| pb::RequestOp { request: Some(Op::RequestDeleteRange(delete(prefix))) };
        let success = ["c", "a", "b"].map(op).into();
        node.txn(CALLER, pb::TxnRequest { success, ..Default::default() }).await.unwrap();
        let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
        watch.request(pb::WatchRequest { request_union: Some(progress) });
        for expected in [&["c00000", "c00001", "b00007", "b00008"][..], &["a00004"], &[]] {
            let events = watch.next().await.unwrap().events;
            assert_eq!(Vec::from_iter(events.into_iter().map(|it| it.kv.unwrap().key)), expected);
        }
    });
}

#[test]
fn lease_07_lease_and_key_lists_are_complete_when_read_in_small_steps() {
    let cluster = Cluster::with_config(1, |config| config.limits.step_keys = 4);
    let node = cluster.nodes[&1].clone();
    cluster.run_on(1, async move {
        let keys = Vec::from_iter((1..10).map(|n| Bytes::from(format!("k{n}"))));
        for (id, key) in (1..).zip(keys.clone()) {
            node.lease_grant(CALLER, pb::LeaseGrantRequest { id, ttl: 100 - id }).await.unwrap();
            node.put(CALLER, pb::PutRequest { key, lease: 1, ..Default::default() }).await.unwrap();
        }
        while node.handles.state.lessor.advance(node.handles.clock.now()) {}
        let leases = node.lease_leases(CALLER, pb::LeaseLeasesRequest {}).await.unwrap().leases;
        assert!(leases.iter().map(|lease| lease.id).eq((1..10).rev()));
        let receiver = pb::LeaseTimeToLiveRequest { id: 1, keys: true };
        assert_eq!(node.lease_time_to_live(CALLER, receiver).await.unwrap().keys, keys);
    });
}

#[test]
fn mnt_02_a_follower_catches_up_before_it_rejects_a_write_for_an_alarm() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    let alarm = |action: AlarmAction| {
        let (node, alarm) = (cluster.nodes[&leader].clone(), pb::AlarmType::Nospace.into());
        let request = pb::AlarmRequest { action: action.into(), member_id: 123, alarm };
        cluster.run_on(leader, async move { node.alarm(CALLER, request).await }).unwrap();
    };
    let put = || {
        let node = cluster.nodes[&follower].clone();
        let request = pb::PutRequest { key: "k".into(), ..Default::default() };
        cluster.run_on(follower, async move { node.put(CALLER, request).await.map(drop) })
    };
    alarm(AlarmAction::Activate);
    flush(&cluster);
    let logged = cluster.nodes[&leader].progress().last_log_index;
    assert_eq!(put(), Err(Error::NoSpace));
    assert_eq!(cluster.nodes[&leader].progress().last_log_index, logged);
    cluster.drop_messages(move |sent| sent.to == follower);
    alarm(AlarmAction::Deactivate);
    assert_eq!(cluster.nodes[&follower].quota_guard().put_rejection(), Some(Error::NoSpace));
    cluster.heal();
    assert_eq!(put(), Ok(()));
}
