//! Tests requests that could exhaust a member's resources or block all writes.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;

use super::cluster::{CLIENT_TAG, Cluster, RunOnCluster};
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb::compare::{CompareResult, CompareTarget};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::*;
use crate::auth::Caller::Internal;
use crate::error::Code;
use crate::platform::Disk;

const SECOND: Duration = Duration::from_secs(1);

/// A cluster whose keys `k0` to `k9` have 100 kB each, on disk and not cached. A write may read 800
/// kB.
fn cluster_with_large_values() -> Cluster {
    let cluster = Cluster::with_config(3, |config| {
        (config.limits.buffered_read_bytes, config.backend_cache_bytes) = (Some(800_000), 90_000)
    });
    (0..10).for_each(|number| cluster.put(1, format!("k{number}"), vec![1; 100_000]));
    cluster.run(SECOND / 2);
    cluster
}

fn txn(ops: impl IntoIterator<Item = Op>) -> TxnRequest {
    TxnRequest {
        success: ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect(),
        ..Default::default()
    }
}

fn range(key: &'static str, end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
}

fn compare_all() -> Compare {
    Compare {
        key: "k".into(),
        range_end: "l".into(),
        target: CompareTarget::Value as i32,
        result: CompareResult::NotEqual as i32,
        target_union: None,
    }
}

#[test]
fn a_write_that_would_read_too_much_is_rejected_before_it_is_logged() {
    let cluster = cluster_with_large_values();
    let (node, all) = (&cluster.nodes[&1], || Op::RequestRange(range("k", "l")));
    let keep = |n| {
        Op::RequestPut(PutRequest {
            key: format!("k{n}").into(),
            ignore_value: true,
            ..Default::default()
        })
    };
    let new = Op::RequestPut(PutRequest {
        key: "new".into(),
        value: vec![1; 100_000].into(),
        ..Default::default()
    });
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    let logged = node.progress().last_log_index;
    for request in [
        txn([all()]),
        txn(vec![Op::RequestRange(range("k1", "")); 10]),
        txn((0..10).map(keep)),
        TxnRequest {
            compare: vec![Compare { target: 0, ..compare_all() }; 100],
            ..Default::default()
        },
        txn([vec![new], vec![Op::RequestRange(range("new", "")); 10]].concat()),
        txn([Op::RequestDeleteRange(delete.clone())]),
        TxnRequest { compare: vec![compare_all()], ..Default::default() },
        TxnRequest { failure: txn([all()]).success, ..Default::default() },
    ] {
        let rejected =
            node.txn(&Internal, txn([Op::RequestTxn(request)])).block_on(&cluster).unwrap_err();
        assert!(rejected.message().contains("nothing was written"), "{rejected}");
    }
    assert!(node.delete_range(&Internal, delete.clone()).block_on(&cluster).is_err());
    assert_eq!(node.progress().last_log_index, logged);
    let limited = RangeRequest { limit: 5, sort_order: 2, ..range("k", "l") };
    let keys = RangeRequest { keys_only: true, ..range("k", "l") };
    let delete = DeleteRangeRequest { prev_kv: false, ..delete };
    let modest =
        txn([Op::RequestRange(limited), Op::RequestRange(keys), Op::RequestDeleteRange(delete)]);
    node.txn(&Internal, modest).block_on(&cluster).unwrap();
}

#[test]
fn only_the_responding_member_reads_values_for_the_response() {
    let cluster = cluster_with_large_values();
    let receiver = cluster.others(cluster.leader())[0];
    for tag in cluster.others(receiver) {
        // Truncate the value file, so that reading any value would stop the member.
        cluster.disk(tag).open("values-0000000000000001", false).unwrap().set_len(0).unwrap();
    }
    let put = PutRequest { key: "k0".into(), prev_kv: true, ..Default::default() };
    let delete = DeleteRangeRequest { key: "k1".into(), range_end: "k3".into(), prev_kv: true };
    let request = txn([
        Op::RequestPut(put),
        Op::RequestDeleteRange(delete),
        Op::RequestRange(range("k3", "k5")),
    ]);
    let response = cluster.nodes[&receiver].txn(&Internal, request).block_on(&cluster).unwrap();
    assert!(prost::Message::encoded_len(&response) > 500_000);
    assert!((1..=3).all(|tag| cluster.is_available(tag)));
}

#[test]
fn large_compare_yields_and_oversized_sort_is_rejected() {
    let cluster = cluster_with_large_values();
    let small = Op::RequestRange(RangeRequest { serializable: true, ..range("a", "") });
    let request = TxnRequest { compare: vec![compare_all()], ..txn([small]) };
    let mut comparing = pin!(cluster.nodes[&1].txn(&Internal, request));
    assert!(cluster.executor.enter(CLIENT_TAG, || comparing.as_mut().now_or_never()).is_none());
    assert!(comparing.block_on(&cluster).unwrap().succeeded);
    let sorted =
        RangeRequest { sort_target: range_request::SortTarget::Value as i32, ..range("k", "l") };
    assert_eq!(
        cluster.nodes[&1].range(&Internal, sorted).block_on(&cluster).unwrap_err().code(),
        Code::ResourceExhausted
    );
}

#[test]
fn the_log_stays_bounded_with_few_large_entries() {
    let cluster = Cluster::with_config(1, |config| config.limits.snapshot_log_bytes = 1 << 20);
    for _ in 0..100 {
        cluster.put(1, "key", vec![1; 100_000]);
        cluster.run(SECOND / 20);
        assert!(cluster.nodes[&1].handles.log.size().unwrap().1 < 4 << 20);
    }
}

#[test]
fn all_members_detect_a_commit_stall_when_only_heartbeats_arrive() {
    let cluster = Cluster::new(3);
    cluster.run(SECOND);
    assert!(cluster.nodes.values().all(|node| !node.reporter().cannot_commit()));
    cluster.drop_messages(
        |sent| matches!(sent.request, Request::AppendEntries(it) if !it.entries.is_empty()),
    );
    assert!(!cluster.is_available(1));
    assert!(
        cluster.nodes.values().all(|node| node.has_leader() && node.reporter().cannot_commit())
    );
    cluster.heal();
    cluster
        .run_until("commits", |nodes| nodes.values().all(|node| !node.reporter().cannot_commit()));
}
