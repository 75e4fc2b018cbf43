//! The cluster keeps serving while its members are slow, or lose large messages (rules 22 to 24).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use prost::Message;

use super::cluster::{Cluster, RunOnCluster};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{LogId, PeerRequest, Vote, VoteRequest};
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::node::NodeConfig;
use crate::platform::step::Tag;

const SECOND: Duration = Duration::from_secs(1);
const LARGE_VALUE_BYTES: usize = 4_000;

fn etcd_default_timing(config: &mut NodeConfig) {
    (config.heartbeat_interval, config.election_timeout) = (SECOND / 10, SECOND);
}

fn stable_cluster(seed: u64, size: Tag) -> (Cluster, Tag) {
    let cluster = Cluster::seeded(seed, size, etcd_default_timing);
    cluster.run(SECOND * 3);
    let leader = cluster.leader();
    (cluster, leader)
}

fn slow_down_all(cluster: &Cluster, millis: u64) {
    for tag in cluster.nodes.keys() {
        cluster.slow_down(*tag, "wal", Duration::from_millis(millis));
    }
}

fn term(cluster: &Cluster) -> u64 {
    cluster.nodes.values().map(|node| node.info().term).max().unwrap()
}

fn put(cluster: &Cluster, tag: Tag, bytes: usize) -> impl Future<Output = bool> + Send + use<> {
    let (node, value) = (cluster.nodes[&tag].clone(), vec![b'v'; bytes].into());
    let request = pb::PutRequest { key: "key".into(), value, ..Default::default() };
    async move { node.put(&Caller::Internal, request).await.is_ok() }
}

/// Whether a put and a linearizable read succeed within the request timeout.
fn is_available(cluster: &Cluster, tag: Tag, bytes: usize) -> bool {
    cluster.run_on(tag, put(cluster, tag, bytes))
        && cluster.nodes[&tag].request_path.read_index.linearize().block_on(cluster).is_ok()
}

/// Starts a put at each of `tags` four times per second. Returns how many have failed.
fn count_failed_puts(cluster: &Cluster, tags: &[Tag], bytes: usize, seconds: u32) -> usize {
    let mut puts = Vec::new();
    for _ in 0..seconds * 4 {
        puts.extend(tags.iter().map(|tag| cluster.spawn_on(*tag, put(cluster, *tag, bytes))));
        cluster.run(SECOND / 4);
    }
    puts.into_iter().map(|put| cluster.wait(put)).filter(|is_ok| !is_ok).count()
}

/// Drops the requests that do not fit in one packet, on the links for which `is_lossy` is true.
fn drop_large_requests(
    cluster: &Cluster,
    is_lossy: impl Fn(Tag, Tag) -> bool + Send + Sync + 'static,
) {
    cluster.drop_messages(move |sent| {
        let is_large = || PeerRequest::new(sent.request.clone()).encoded_len() > 1_400;
        !sent.is_response && is_lossy(sent.from, sent.to) && is_large()
    });
}

#[test]
fn equally_slow_members_keep_their_leader_and_serve() {
    for (size, millis) in [(3, 500), (3, 2_300), (3, 6_000), (5, 2_300), (5, 6_000)] {
        let (cluster, _) = stable_cluster(1, size);
        let first_term = term(&cluster);
        slow_down_all(&cluster, millis);
        for tag in (1..=size).cycle().take(6) {
            assert!(is_available(&cluster, tag, 1), "{size} members, {millis} ms");
            // The slowest fsync may not have completed yet.
            cluster.run(SECOND);
        }
        assert_eq!(term(&cluster), first_term, "{size} members, {millis} ms");
    }
}

#[test]
fn equally_slow_members_serve_overlapping_writes() {
    for millis in [500, 1_500, 2_300] {
        let (cluster, _) = stable_cluster(1, 3);
        let first_term = term(&cluster);
        slow_down_all(&cluster, millis);
        // Warm-up: the leader's replication timeout must grow first.
        count_failed_puts(&cluster, &[1, 2, 3], 1, 10);
        assert_eq!(count_failed_puts(&cluster, &[1, 2, 3], 1, 20), 0, "{millis} ms");
        assert_eq!(term(&cluster), first_term, "{millis} ms");
    }
}

#[test]
fn a_follower_behind_a_slow_link_serves_within_about_a_round_trip() {
    let (cluster, leader) = stable_cluster(1, 3);
    let far = cluster.others(leader)[0];
    // Two round trips would exceed the request timeout.
    cluster.set_routing_hook(move |sent, _| {
        Some(SECOND * 2 * u32::from(sent.from == far || sent.to == far))
    });
    count_failed_puts(&cluster, &[far], 1, 30);
    assert_eq!(count_failed_puts(&cluster, &[far], 1, 20), 0);
    assert!((0..3).all(|_| is_available(&cluster, far, 1)));
}

#[test]
fn entries_are_sent_once_over_a_reliable_transport() {
    let cluster = Cluster::with_config(3, |config| config.min_resend_delay = SECOND * 10);
    cluster.run(SECOND * 3);
    let (leader, sent) = (cluster.leader(), Arc::new(AtomicUsize::new(0)));
    let count = sent.clone();
    cluster.drop_messages(move |message| {
        if let (Request::AppendEntries(append), false) = (message.request, message.is_response) {
            count.fetch_add(append.entries.len(), Ordering::Relaxed);
        }
        false
    });
    slow_down_all(&cluster, 2_300);
    assert!(is_available(&cluster, leader, 1));
    assert_eq!(sent.load(Ordering::Relaxed), 2);
}

#[test]
fn a_bare_majority_of_slow_members_keeps_its_leader() {
    let (mut cluster, leader) = stable_cluster(1, 3);
    let first_term = term(&cluster);
    cluster.kill(cluster.others(leader)[0]);
    slow_down_all(&cluster, 6_000);
    assert!((0..3).all(|_| is_available(&cluster, leader, 1)));
    assert_eq!(term(&cluster), first_term);
}

#[test]
fn slow_members_elect_a_leader() {
    for seed in 0..4 {
        for (size, millis, slow_ones) in
            [(3, 1_500, 1), (3, 4_600, 2), (5, 4_600, 4), (3, 6_000, 2)]
        {
            let (mut cluster, leader) = stable_cluster(seed, size);
            let others = cluster.others(leader);
            for tag in &others[..slow_ones] {
                cluster.slow_down(*tag, "wal", Duration::from_millis(millis));
            }
            cluster.kill(leader);
            cluster.run(SECOND * 3 + Duration::from_millis(millis * 4));
            let serves = is_available(&cluster, others[0], 1);
            assert!(serves, "seed {seed}: {slow_ones} of {size} members, {millis} ms");
        }
    }
}

#[test]
fn slow_members_transfer_the_leadership_in_one_term() {
    let (cluster, leader) = stable_cluster(1, 3);
    let (first_term, successor) = (term(&cluster), cluster.others(leader)[0]);
    slow_down_all(&cluster, 1_500);
    count_failed_puts(&cluster, &[leader], 1, 5);
    let (node, target_id) = (cluster.nodes[&leader].clone(), cluster.nodes[&successor].member_id());
    drop(cluster.spawn_on(leader, async move {
        node.move_leader(&Caller::Internal, pb::MoveLeaderRequest { target_id }).await
    }));
    count_failed_puts(&cluster, &[leader], 1, 15);
    assert_eq!((cluster.leader(), term(&cluster)), (successor, first_term + 1));
}

#[test]
fn failed_leader_transfer_blocks_writes_no_longer_after_an_outage() {
    let (cluster, leader) = stable_cluster(1, 3);
    let away = cluster.others(leader)[0];
    cluster.drop_messages(move |sent| sent.from == away || sent.to == away);
    assert!(is_available(&cluster, leader, 1));
    cluster.run(SECOND * 15);
    cluster.drop_messages(|_| false);
    cluster.run(SECOND * 15);
    cluster.slow_down(away, "wal", SECOND * 1_000_000);
    let (node, target_id) = (cluster.nodes[&leader].clone(), cluster.nodes[&away].member_id());
    drop(cluster.spawn_on(leader, async move {
        node.move_leader(&Caller::Internal, pb::MoveLeaderRequest { target_id }).await
    }));
    cluster.run(SECOND / 4);
    let before = cluster.nodes[&leader].info().revision;
    drop(cluster.spawn_on(leader, put(&cluster, leader, 1)));
    cluster.run(SECOND * 3);
    assert!(cluster.nodes[&leader].info().revision > before);
}

#[test]
fn one_slow_vote_does_not_block_the_only_member_that_can_win() {
    for seed in 0..4 {
        let (mut cluster, leader) = stable_cluster(seed, 3);
        let [longer, shorter] = cluster.others(leader)[..] else { panic!("two followers") };
        cluster.kill(shorter);
        assert!(is_available(&cluster, leader, 1));
        cluster.run(SECOND);
        cluster.slow_down(longer, "wal", SECOND * 8);
        cluster.kill(leader);
        cluster.start_with(shorter, etcd_default_timing).unwrap();
        let first_term = cluster.nodes[&longer].info().term;
        // Member `longer` starts to persist its vote; by the time it has finished, no other voter
        // is running.
        cluster.run(SECOND * 5);
        cluster.kill(shorter);
        cluster.run(SECOND * 7);
        cluster.slow_down(longer, "wal", Duration::ZERO);
        cluster.start_with(shorter, etcd_default_timing).unwrap();
        cluster.run(SECOND * 5);
        let info = cluster.nodes[&longer].info();
        assert!(info.is_leader && info.term > first_term + 1, "seed {seed}");
    }
}

#[test]
fn a_hung_leader_is_replaced_by_slow_members() {
    let (cluster, leader) = stable_cluster(1, 3);
    let others = cluster.others(leader);
    slow_down_all(&cluster, 2_300);
    cluster.slow_down(leader, "wal", SECOND * 1_000_000);
    count_failed_puts(&cluster, &others, 1, 25);
    assert!(!cluster.nodes[&leader].info().is_leader);
    assert!(others.iter().all(|tag| is_available(&cluster, *tag, 1)));
}

#[test]
fn a_leader_that_receives_no_large_requests_is_replaced() {
    for (size, is_inbound_only) in [(3, true), (3, false), (5, true)] {
        let (cluster, leader) = stable_cluster(1, size);
        let others = cluster.others(leader);
        drop_large_requests(&cluster, move |from, to| {
            to == leader || (from == leader && !is_inbound_only)
        });
        // Only one follower has clients, and their small writes succeed.
        for _ in 0..20 {
            drop(cluster.spawn_on(others[0], put(&cluster, others[0], LARGE_VALUE_BYTES)));
            cluster.run(SECOND / 2);
            drop(cluster.spawn_on(others[0], put(&cluster, others[0], 1)));
            cluster.run(SECOND / 2);
        }
        assert_ne!(cluster.leader(), leader, "{size} members");
        assert_eq!(
            count_failed_puts(&cluster, &others, LARGE_VALUE_BYTES, 10),
            0,
            "{size} members"
        );
    }
}

#[test]
fn a_leader_that_sends_no_large_entries_is_replaced() {
    let (cluster, leader) = stable_cluster(1, 3);
    drop_large_requests(&cluster, move |from, _| from == leader);
    count_failed_puts(&cluster, &[leader], LARGE_VALUE_BYTES, 15);
    assert_eq!(count_failed_puts(&cluster, &cluster.others(leader), LARGE_VALUE_BYTES, 10), 0);
}

#[test]
fn leader_is_kept_if_a_successor_would_also_lose_large_requests() {
    for is_everywhere in [false, true] {
        let (cluster, leader) = stable_cluster(1, 3);
        let (first_term, others) = (term(&cluster), cluster.others(leader));
        let faulty = others[0];
        drop_large_requests(&cluster, move |from, to| {
            is_everywhere || from == faulty || to == faulty
        });
        let writers = if is_everywhere { &others[..] } else { &others[..1] };
        assert_eq!(
            count_failed_puts(&cluster, writers, LARGE_VALUE_BYTES, 30),
            writers.len() * 120
        );
        assert!(is_available(&cluster, others[1], 1));
        assert_eq!(term(&cluster), first_term);
    }
}

#[test]
fn a_timeout_during_the_sync_of_a_vote_starts_no_campaign() {
    fn without_pre_vote(config: &mut NodeConfig) {
        etcd_default_timing(config);
        config.pre_vote = false;
    }
    let cluster = Cluster::seeded(1, 3, without_pre_vote);
    cluster.run(SECOND * 3);
    let voter = cluster.others(cluster.leader())[0];
    let (raft, others) = (cluster.nodes[&voter].handles.consensus.clone(), cluster.others(voter));
    let (term, node_id) = (term(&cluster) + 1, cluster.nodes[&others[0]].info().member_id);
    cluster.partition(&[voter], &others);
    // A heartbeat that arrives together with the vote request would take precedence over it.
    cluster.run(SECOND / 10);
    // The fsync outlasts any election timeout.
    cluster.slow_down(voter, "wal", SECOND * 3);
    let request = VoteRequest {
        vote: Some(Vote { term, node_id, committed: false }),
        last_log_id: Some(LogId { term: term - 1, index: 1_000, ..LogId::default() }),
        leadership_transfer: true,
        leader_ended: false,
    };
    let response = cluster.spawn_on(voter, async move { raft.vote(request).await });
    cluster.run(SECOND / 10);
    cluster.slow_down(voter, "wal", Duration::ZERO);
    assert!(cluster.wait(response).unwrap().granted);
    cluster.run(SECOND);
    let own_term = || cluster.nodes[&voter].info().term;
    assert_eq!(own_term(), term);
    cluster.run(SECOND * 5);
    assert!(own_term() > term, "the restarted timer expires");
}
