//! Tests leases, watches and leadership while members lag in apply or lease expiry.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;

use super::cluster::{CLIENT_TAG, Cluster, RunOnCluster};
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::identity::Identity;
use crate::auth::Caller;
use crate::error::Error;
use crate::node::{KeepAliveStep, NodeConfig, NodeWatch};
use crate::platform::step::{StepRuntime, Tag};
use crate::raft::types::AsyncRuntime;

const CALLER: &Caller = &Caller::Internal;
const LEASE: i64 = 7;
const TTL: i64 = 3;

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Makes each deletion costly enough to be applied on the backend's worker. A leader then transfers
/// leadership after 10 s without progress.
fn slow_deletions(config: &mut NodeConfig) {
    config.limits.step_keys = 1;
    (config.heartbeat_interval, config.election_timeout) = (seconds(1) / 10, seconds(2));
}

/// Stalls apply on the members `tags` for between `length` and twice as long.
fn stall_apply(cluster: &Cluster, tags: &[Tag], length: Duration) {
    cluster.run(seconds(1));
    tags.iter().for_each(|tag| cluster.slow_down(*tag, "backend", length));
    let node = cluster.nodes[&cluster.leader()].clone();
    let delete = pb::DeleteRangeRequest { key: "none".into(), ..Default::default() };
    drop(cluster.spawn_on(CLIENT_TAG, async move { node.delete_range(CALLER, delete).await }));
    cluster.run(seconds(1) / 20);
    tags.iter().for_each(|tag| cluster.slow_down(*tag, "backend", Duration::ZERO));
}

fn grant(cluster: &Cluster, ttl: i64) {
    let node = &cluster.nodes[&cluster.leader()];
    node.lease_grant(CALLER, pb::LeaseGrantRequest { id: LEASE, ttl }).block_on(cluster).unwrap();
}

/// Renews the lease at `tag`, and returns how long that took.
fn renew(cluster: &Cluster, tag: Tag) -> Result<Duration, Error> {
    let (started, request) = (cluster.executor.now(), pb::LeaseKeepAliveRequest { id: LEASE });
    let renewed = cluster.nodes[&tag].lease_keep_alive(CALLER, request).block_on(cluster)?;
    assert!(renewed.ttl > 0, "the lease has expired");
    Ok(cluster.executor.now() - started)
}

/// Sends `count` puts to `tag`, each after the previous one has committed. Returns how many were
/// rejected.
fn put_sequentially(cluster: &Cluster, tag: Tag, count: usize) -> usize {
    let is_rejected = |_: &usize| {
        let node = cluster.nodes[&tag].clone();
        let put = pb::PutRequest { key: "k".into(), ..Default::default() };
        let mut result = cluster.spawn_on(tag, async move { node.put(CALLER, put).await });
        cluster.run(Duration::from_millis(if cluster.nodes.len() > 1 { 5 } else { 1 }));
        matches!(result.try_recv(), Ok(Some(Err(Error::RequestTooManyRequests))))
    };
    (0..count).filter(is_rejected).count()
}

#[test]
fn lease_08_lease_clock_starts_after_earlier_terms_are_applied() {
    let mut cluster = Cluster::with_config(3, slow_deletions);
    grant(&cluster, TTL);
    stall_apply(&cluster, &[1, 2, 3], seconds(11));
    cluster.kill(cluster.leader());
    let tag = cluster.others(0)[0];
    let timeouts = (0..20).take_while(|_| renew(&cluster, tag).is_err()).count();
    assert!((1..20).contains(&timeouts), "{timeouts}");
    cluster.run(seconds(TTL as u64 + 1));
    assert!(!cluster.nodes[&tag].handles.state.lessor.exists(LEASE), "an abandoned lease expires");
}

#[test]
fn lim_02_renewals_continue_when_the_apply_backlog_is_full() {
    let cluster = Cluster::with_config(1, slow_deletions);
    grant(&cluster, 60);
    stall_apply(&cluster, &[1], seconds(8));
    assert_eq!(put_sequentially(&cluster, 1, 5_010), 10);
    assert_eq!(renew(&cluster, 1), Ok(Duration::ZERO));
}

#[test]
fn lim_02_forwarded_writes_are_rejected_when_the_apply_backlog_is_full() {
    let cluster = Cluster::with_config(3, |config| {
        slow_deletions(config);
        (config.limits.commit_apply_gap, config.limits.max_forwarded_messages) = (400, 300);
    });
    let leader = cluster.leader();
    stall_apply(&cluster, &[leader], seconds(8));
    assert!(put_sequentially(&cluster, cluster.others(leader)[0], 410) > 0);
    let progress = cluster.nodes[&leader].progress();
    assert_eq!(progress.committed - progress.applied, 401);
    assert_eq!(cluster.leader(), leader);
}

#[test]
fn a_follower_limits_its_forwarded_messages_in_flight() {
    let cluster = Cluster::with_config(3, |config| config.limits.max_forwarded_messages = 5);
    let sent = Arc::new(AtomicUsize::new(0));
    let counted = sent.clone();
    cluster.run(seconds(1));
    cluster.set_routing_hook(move |sent, _| {
        let is_write = matches!(sent.request, Request::Propose(_)) && !sent.is_response;
        counted.fetch_add(is_write.into(), Ordering::Relaxed);
        Some(if is_write { seconds(1) } else { Duration::ZERO })
    });
    let follower = cluster.others(cluster.leader())[0];
    let before = cluster.nodes[&follower].progress().revision;
    put_sequentially(&cluster, follower, 20);
    assert_eq!(sent.load(Ordering::Relaxed), 5);
    cluster
        .run_until("all are applied", |nodes| nodes[&follower].progress().revision == before + 20);
}

#[test]
fn a_lagging_follower_bounds_its_backlog_and_still_confirms_renewals() {
    let cluster = Cluster::with_config(3, |config| {
        slow_deletions(config);
        config.limits.apply_backlog = 50;
    });
    grant(&cluster, 60);
    let (leader, followers) = (cluster.leader(), cluster.others(cluster.leader()));
    stall_apply(&cluster, &followers, seconds(4));
    put_sequentially(&cluster, leader, 100);
    for follower in &followers {
        let progress = cluster.nodes[follower].progress();
        assert!((50..55).contains(&(progress.last_log_index - progress.applied)));
        assert!(renew(&cluster, *follower).unwrap() < seconds(1) / 10);
    }
    cluster.run(seconds(10));
    assert!(cluster.leader() == leader && followers.iter().all(|tag| cluster.is_available(*tag)));
}

#[test]
fn a_leader_keeps_leadership_while_it_applies_a_large_batch() {
    let cluster = Cluster::with_config(3, |config| config.limits.step_keys = 1);
    let (leader, term) = (cluster.leader(), cluster.nodes[&1].handles.leader_state.term());
    cluster.slow_down(leader, "backend", Duration::from_millis(50));
    let node = &cluster.nodes[&leader];
    let delete = pb::DeleteRangeRequest { key: "none".into(), ..Default::default() };
    let deletions = (0..40).map(|_| node.delete_range(CALLER, delete.clone()));
    futures_util::future::try_join_all(deletions).block_on(&cluster).unwrap();
    assert_eq!(node.handles.leader_state.term(), term);
}

#[test]
fn lease_05_checkpointed_lease_renews_with_one_entry_despite_full_backlog() {
    let cluster = Cluster::with_config(1, |config| {
        slow_deletions(config);
        config.limits.commit_apply_gap = 5;
    });
    let node = cluster.nodes[&1].clone();
    grant(&cluster, 600);
    let checkpoints = vec![pb::LeaseCheckpoint { id: LEASE, remaining_ttl: 300 }];
    let checkpoint = CommandRequest::LeaseCheckpoint(pb::LeaseCheckpointRequest { checkpoints });
    node.request_path
        .proposer
        .propose_as_leader(node.handles.leader_state.term(), checkpoint)
        .block_on(&cluster)
        .unwrap();
    stall_apply(&cluster, &[1], seconds(8));
    assert!(put_sequentially(&cluster, 1, 10) > 0);
    let last = node.progress().last_log_index;
    (0..3).for_each(|_| assert_eq!(renew(&cluster, 1), Ok(Duration::ZERO)));
    assert_eq!(node.progress().last_log_index, last + 1);
    cluster.run(seconds(20));
    assert_eq!(node.handles.state.lessor.lease_record(LEASE).unwrap().remaining_ttl, 0);
}

#[test]
fn lease_09_renewals_that_time_out_in_a_backlog_keep_the_lease_alive() {
    let cluster = Cluster::with_config(1, |config| {
        slow_deletions(config);
        config.fast_lease_keep_alive = false;
    });
    grant(&cluster, 30);
    stall_apply(&cluster, &[1], seconds(60));
    let times_out = |_: &usize| {
        cluster.run(seconds(9));
        renew(&cluster, 1).is_err()
    };
    let timeouts = (0..20).take_while(times_out).count();
    assert!((4..20).contains(&timeouts), "{timeouts}");
}

#[test]
fn lease_09_unknown_lease_keeps_keep_alive_stream_open_during_a_backlog() {
    for at_leader in [true, false] {
        let cluster = Cluster::with_config(3, slow_deletions);
        let leader = cluster.leader();
        grant(&cluster, 60);
        stall_apply(&cluster, &[leader], seconds(4));
        let tag = if at_leader { leader } else { cluster.others(leader)[0] };
        let mut stream = cluster.nodes[&tag].keep_alive(CALLER);
        let mut requests =
            [LEASE, 8, 8, LEASE].map(|id| Ok(pb::LeaseKeepAliveRequest { id })).into_iter();
        let (started, mut responses) = (cluster.executor.now(), Vec::new());
        loop {
            match stream.next(async { requests.next() }).block_on(&cluster).unwrap() {
                KeepAliveStep::RequestRead => {}
                KeepAliveStep::Respond(it) => {
                    responses.push((it.ttl, cluster.executor.now() - started < seconds(2)))
                }
                KeepAliveStep::End => break,
            }
        }
        assert_eq!(responses, [(60, true), (60, true), (0, false)]);
    }
}

#[test]
fn lease_05_forwarded_renewal_of_expired_lease_times_out_in_a_backlog() {
    let cluster = Cluster::with_config(1, slow_deletions);
    let node = cluster.nodes[&1].clone();
    grant(&cluster, TTL);
    cluster.slow_down(1, "backend", seconds(1) / 20);
    for _ in 0..1_000 {
        let delete = pb::DeleteRangeRequest { key: "none".into(), ..Default::default() };
        let node = node.clone();
        drop(cluster.spawn_on(CLIENT_TAG, async move { node.delete_range(CALLER, delete).await }));
    }
    cluster.run(seconds(TTL as u64 + 1));
    let renewal = node.lease.handle_lease_keep_alive(&Identity::Internal, LEASE).block_on(&cluster);
    assert_eq!(renewal, Err(Error::Timeout));
}

#[test]
fn lease_06_ttl_requests_do_not_saturate_the_connection() {
    let cluster = Cluster::with_config(3, slow_deletions);
    let leader = cluster.leader();
    grant(&cluster, 60);
    stall_apply(&cluster, &[leader], seconds(2));
    let sent = Arc::new(AtomicUsize::new(0));
    let counted = sent.clone();
    cluster.drop_messages(move |sent| {
        let is_request = matches!(sent.request, Request::LeaseTimeToLive(_)) && !sent.is_response;
        counted.fetch_add(is_request.into(), Ordering::Relaxed);
        false
    });
    let node = cluster.nodes[&cluster.others(leader)[0]].clone();
    let responses = cluster.spawn_on(CLIENT_TAG, async move {
        let query = |_| {
            node.lease_time_to_live(CALLER, pb::LeaseTimeToLiveRequest { id: LEASE, keys: false })
        };
        futures_util::future::try_join_all((0..300).map(query)).await
    });
    cluster.run(seconds(1));
    assert_eq!(sent.load(Ordering::Relaxed), 256);
    cluster.wait(responses).unwrap();
}

#[test]
fn lease_03_expiry_keeps_up_with_a_burst_of_grants_on_all_members() {
    let cluster = Cluster::with_config(3, |config| config.limits.revoke_batch = 1);
    cluster.set_delay(Duration::from_millis(20));
    for tag in (1..=3).cycle().take(18) {
        let node = cluster.nodes[&tag].clone();
        drop(cluster.spawn_on(tag, async move {
            loop {
                _ = node.lease_grant(CALLER, pb::LeaseGrantRequest { id: 0, ttl: 1 }).await;
            }
        }));
    }
    let leader = &cluster.nodes[&cluster.leader()];
    let lags = (0..15).map(|_| {
        cluster.run(seconds(1));
        leader.handles.state.lessor.expiry_lag(cluster.executor.now())
    });
    let longest = lags.max().unwrap();
    assert!(seconds(1) < longest && longest < seconds(4), "{longest:?}");
    grant(&cluster, TTL);
}

/// A single member whose watch hub keeps two revisions, and a watcher of `k` with `prev_kv`.
fn cluster_with_watcher(adjust: fn(&mut NodeConfig)) -> (Cluster, NodeWatch) {
    let mut cluster = Cluster::unstarted(1);
    let small = |config: &mut NodeConfig| {
        (config.limits.watch_ring_revisions, config.limits.watch_batch_bytes) = (2, 1);
        (config.heartbeat_interval, config.election_timeout) = (seconds(1) / 10, seconds(1));
        adjust(config);
    };
    cluster.start_with(1, small).unwrap();
    cluster.put(1, "k", "first");
    let watch = watch_from(&cluster, 0);
    (cluster, watch)
}

fn watch_from(cluster: &Cluster, start_revision: i64) -> NodeWatch {
    let create =
        pb::WatchCreateRequest { key: "k".into(), start_revision, prev_kv: true, ..<_>::default() };
    let mut watch = cluster.nodes[&1].watch(Caller::Internal).block_on(cluster);
    watch.request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    assert!(watch.next().block_on(cluster).unwrap().created);
    watch
}

fn put_and_compact(cluster: &Cluster, puts: usize, bytes: usize) {
    (0..puts).for_each(|_| cluster.put(1, "k", vec![1; bytes]));
    let node = &cluster.nodes[&1];
    let request = pb::CompactionRequest { revision: node.progress().revision, physical: false };
    node.compact(CALLER, request).block_on(cluster).unwrap();
}

#[test]
fn watch_09_compaction_and_defragmentation_wait_for_an_active_watcher() {
    let (cluster, mut watch) = cluster_with_watcher(|_| ());
    let node = cluster.nodes[&1].clone();
    put_and_compact(&cluster, 5, 100_000);
    let operator = node.clone();
    let defragment = async move { operator.defragment(CALLER, pb::DefragmentRequest {}).await };
    let mut defragmented = cluster.spawn_on(1, defragment);
    for _ in 0..5 {
        cluster.run(seconds(15));
        assert!(
            watch_from(&cluster, 3).next().block_on(&cluster).unwrap().canceled,
            "a new watcher"
        );
        assert!(defragmented.try_recv().unwrap().is_none());
        assert!(
            !node.handles.space.local_space().defragments,
            "other members may take their turns"
        );
        let events = watch.next().block_on(&cluster).unwrap().events;
        assert!(events.len() == 1 && events[0].prev_kv.is_some());
    }
    cluster.wait(defragmented).unwrap();
    assert!(node.handles.state.backend.size() < 200_000);
}

#[test]
fn watch_09_a_stalled_watcher_pins_no_history() {
    for (stopped_before, wait) in [(0, 19..22), (25, 0..2)] {
        let (cluster, mut watch) = cluster_with_watcher(|_| ());
        cluster.run(seconds(stopped_before));
        put_and_compact(&cluster, 5, 10);
        let started = cluster.executor.now();
        cluster.nodes[&1].compactor.finish_compaction().block_on(&cluster).unwrap();
        assert!(wait.contains(&(cluster.executor.now() - started).as_secs()));
        assert!(watch.next().block_on(&cluster).unwrap().canceled);
    }
}

#[test]
fn watch_09_an_idle_watcher_is_not_treated_as_stalled() {
    let (cluster, mut watch) = cluster_with_watcher(|_| ());
    assert!(cluster.executor.enter(CLIENT_TAG, || watch.next().now_or_never()).is_none());
    cluster.run(seconds(30));
    put_and_compact(&cluster, 5, 10);
    cluster.run(seconds(5));
    assert_eq!(watch.next().block_on(&cluster).unwrap().events.len(), 1);
}

#[test]
fn mnt_02_a_slow_watcher_is_cancelled_before_its_history_exceeds_the_quota() {
    let (cluster, mut watch) =
        cluster_with_watcher(|config| config.quota_backend_bytes = 1_000_000);
    for _ in 0..40 {
        put_and_compact(&cluster, 5, 10_000);
        cluster.run(seconds(1) / 4);
    }
    assert!(!cluster.nodes[&1].reporter().has_alarms());
    assert!(watch.next().block_on(&cluster).unwrap().canceled);
}

#[test]
fn mnt_02_slow_watcher_causes_no_alarm_under_fast_writes_near_the_quota() {
    let (cluster, _watch) = cluster_with_watcher(|config| config.quota_backend_bytes = 8_000_000);
    (0..600).for_each(|number| cluster.put(1, format!("other{number}"), vec![1; 10_000]));
    for _ in 0..40 {
        put_and_compact(&cluster, 10, 10_000);
        cluster.run(seconds(1) / 20);
    }
    assert!(!cluster.nodes[&1].reporter().has_alarms());
}

#[test]
fn mnt_02_a_watcher_delays_the_recovery_from_nospace_only_briefly() {
    let (cluster, _watch) = cluster_with_watcher(|_| ());
    let node = &cluster.nodes[&1];
    (0..5).for_each(|_| cluster.put(1, "k", "v"));
    let (action, alarm) = (pb::alarm_request::AlarmAction::Activate, pb::AlarmType::Nospace);
    let raise = pb::AlarmRequest { action: action.into(), member_id: 1, alarm: alarm.into() };
    node.alarm(CALLER, raise).block_on(&cluster).unwrap();
    put_and_compact(&cluster, 0, 0);
    let defragment =
        async { StepRuntime::timeout(seconds(3), node.defragment(CALLER, <_>::default())).await };
    assert!(matches!(defragment.block_on(&cluster), Ok(Ok(_))));
}
