//! Cancelled calls and abandoned snapshot transfers must not leak resources.

use std::sync::Arc;
use std::time::Duration;

use super::cluster::Cluster;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{SnapshotChunk, Vote};
use crate::api::etcdserverpb as pb;
use crate::api::v3lockpb::LockRequest;
use crate::auth::Caller;
use crate::platform::Disk;
use crate::platform::step::{StepRuntime, Tag};
use crate::raft::types::AsyncRuntime;

/// The ID of the member that sends snapshots.
const SENDER_ID: u64 = 7;

/// Sends the first chunk of a snapshot to member `tag`, and waits up to `max_wait` for the
/// response.
fn begin_transfer(cluster: &Cluster, tag: Tag, max_wait: Duration) {
    let node = cluster.nodes[&tag].clone();
    let vote = Vote { term: node.handles.leader_state.term(), node_id: SENDER_ID, committed: true };
    let chunk = SnapshotChunk { vote: Some(vote), ..SnapshotChunk::default() };
    cluster.run_on(tag, async move {
        let _ = StepRuntime::timeout(
            max_wait,
            node.snapshot_receiver.receive_snapshot(SENDER_ID, chunk),
        )
        .await;
    });
}

/// Whether member `tag` has a partial snapshot file, and how many transfers its metrics count.
fn snapshot_transfer_state(cluster: &Cluster, tag: Tag) -> (bool, u64) {
    let has_file = cluster.disk(tag).open("db-0000000000000002", false).is_ok();
    (has_file, cluster.nodes[&tag].metrics().peer(SENDER_ID).snapshots_receiving.get())
}

#[test]
fn the_unfinished_snapshot_of_a_former_leader_is_removed() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    begin_transfer(&cluster, follower, Duration::from_secs(1));
    cluster.run(Duration::from_secs(2));
    assert_eq!(snapshot_transfer_state(&cluster, follower), (true, 1));
    cluster.kill(leader);
    cluster.run_until("the transfer ends", |_| {
        snapshot_transfer_state(&cluster, follower) == (false, 0)
    });
}

#[test]
fn a_stalled_snapshot_transfer_is_removed() {
    let cluster = Cluster::with_config(1, |config| {
        config.heartbeat_interval = Duration::from_millis(500);
        config.election_timeout = Duration::from_secs(5);
    });
    begin_transfer(&cluster, 1, Duration::from_secs(1));
    cluster.run(Duration::from_secs(290));
    assert_eq!(snapshot_transfer_state(&cluster, 1), (true, 1));
    cluster.run_until("the transfer ends", |_| snapshot_transfer_state(&cluster, 1) == (false, 0));
}

#[test]
fn a_streamed_transfer_outlives_a_broken_connection_until_it_times_out() {
    let cluster = Cluster::with_config(1, |config| {
        config.heartbeat_interval = Duration::from_millis(500);
        config.election_timeout = Duration::from_secs(5);
    });
    cluster.slow_down(1, "backend", Duration::from_millis(100));
    begin_transfer(&cluster, 1, Duration::from_millis(10));
    cluster.run(Duration::from_secs(290));
    assert_eq!(snapshot_transfer_state(&cluster, 1), (true, 1));
    cluster.run_until("the transfer ends", |_| snapshot_transfer_state(&cluster, 1) == (false, 0));
}

#[test]
fn reads_leak_no_tasks_while_apply_is_stalled() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    let behind = cluster.others(leader)[0];
    cluster.run(Duration::from_secs(1));
    cluster.drop_messages(move |sent| {
        sent.to == behind
            && matches!(sent.request, Request::AppendEntries(append) if !append.entries.is_empty())
    });
    cluster.put(leader, "key", "value");
    // Each task holds a reference to the `ReadIndexBatcher`.
    let holders = || Arc::strong_count(&cluster.nodes[&behind].request_path.read_index);
    let before = holders();
    for _ in 0..20 {
        let node = cluster.nodes[&behind].clone();
        let max_wait = Duration::from_millis(20);
        let read = async move {
            StepRuntime::timeout(max_wait, node.request_path.read_index.linearize()).await.is_ok()
        };
        assert!(!cluster.run_on(behind, read));
    }
    assert!(holders() >= before + 20);
    cluster.run_until("the tasks end", |_| holders() <= before);
}

#[test]
fn a_lock_call_cancelled_at_any_point_leaks_no_key_or_watcher() {
    let cluster = Cluster::new(3);
    let follower = cluster.others(cluster.leader())[0];
    let node = cluster.nodes[&follower].clone();
    cluster.run_on(follower, async move {
        for id in 1..=30 {
            let grant = pb::LeaseGrantRequest { id, ttl: 3_600 };
            node.lease_grant(&Caller::Internal, grant).await.unwrap();
            let lock = node.lock(&Caller::Internal, LockRequest { name: "q".into(), lease: id });
            // The first session gets the lock.
            let max_wait = Duration::from_millis(if id == 1 { 1_000 } else { id as u64 - 2 });
            assert_eq!(StepRuntime::timeout(max_wait, lock).await.is_ok(), id == 1);
        }
        StepRuntime::sleep(Duration::from_secs(1)).await;
        let all = pb::RangeRequest { key: "q".into(), range_end: "r".into(), ..<_>::default() };
        assert_eq!(node.range(&Caller::Internal, all).await.unwrap().count, 1);
        assert_eq!((node.info().watchers, node.info().watch_streams), (0, 0));
    });
}
