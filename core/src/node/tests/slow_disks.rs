//! Tests that entries and snapshots reach a member with a slow disk, with few retransmissions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::cluster::Cluster;
use crate::api::coraclepb::peer_request::Request;
use crate::node::NodeConfig;
use crate::platform::step::Tag;

/// Keeps few entries in the log, so that a member that was down needs a snapshot.
fn short_log(config: &mut NodeConfig) {
    config.snapshot_count = 20;
    config.snapshot_catchup_entries = 5;
}

/// Returns a cluster, a member that is down and lacks entries that have been purged, and the
/// leader.
fn with_member_needing_snapshot(seed: u64) -> (Cluster, Tag, Tag) {
    let mut cluster = Cluster::seeded(seed, 3, short_log);
    let leader = cluster.leader();
    let away = cluster.others(leader)[0];
    cluster.run(Duration::from_secs(1));
    cluster.kill(away);
    let value = "v".repeat(100_000);
    for number in 0..80 {
        cluster.put(leader, format!("key{number}"), value.clone());
    }
    (cluster, away, leader)
}

fn has_caught_up(cluster: &Cluster, away: Tag, leader: Tag) -> bool {
    let applied = |tag| cluster.nodes[&tag].progress().applied;
    applied(away) == applied(leader)
}

#[test]
fn a_member_whose_disk_is_slow_gets_its_snapshot_in_one_transfer() {
    for seed in 1..=2 {
        let (mut cluster, away, leader) = with_member_needing_snapshot(seed);
        let ended = Arc::new(AtomicU64::new(0));
        let count = ended.clone();
        cluster.drop_messages(move |sent| {
            if let Request::Snapshot(chunk) = sent.request
                && sent.is_response
                && chunk.offset == 0
                && !chunk.again
            {
                count.fetch_add(1, Ordering::Relaxed);
            }
            false
        });
        cluster.start(away);
        // Each disk job takes longer than the timeout for a response.
        cluster.slow_down(away, "backend", Duration::from_secs(45));
        let begin = cluster.executor.now();
        while !has_caught_up(&cluster, away, leader) {
            let took = cluster.executor.now() - begin;
            assert!(took < Duration::from_secs(3 * 3600), "seed {seed}: never catches up");
            cluster.run(Duration::from_secs(60));
        }
        let took = cluster.executor.now() - begin;
        println!("seed {seed}: {ended:?} transfers, {took:?}");
        assert!(ended.load(Ordering::Relaxed) <= 1, "seed {seed}: {ended:?} transfers");
    }
}

#[test]
fn member_gets_its_snapshot_soon_after_its_host_recovers() {
    let (mut cluster, away, leader) = with_member_needing_snapshot(1);
    // While the host is down, the leader's messages time out instead of being refused.
    cluster.drop_messages(move |sent| sent.from == away || sent.to == away);
    cluster.run(Duration::from_secs(65));
    cluster.heal();
    cluster.start(away);
    let begin = cluster.executor.now();
    while !has_caught_up(&cluster, away, leader) {
        assert!(cluster.executor.now() - begin < Duration::from_secs(5), "the leader waits");
        cluster.run(Duration::from_millis(100));
    }
}

#[test]
fn a_transfer_survives_messages_that_are_lost() {
    for seed in 1..=3 {
        let (mut cluster, away, leader) = with_member_needing_snapshot(seed);
        let chunks = Arc::new(AtomicU64::new(0));
        cluster.drop_messages(move |sent| match sent.request {
            // Drops every seventh message, requests and responses alike.
            Request::Snapshot(_) => chunks.fetch_add(1, Ordering::Relaxed) % 7 == seed,
            _ => false,
        });
        cluster.start(away);
        let begin = cluster.executor.now();
        while !has_caught_up(&cluster, away, leader) {
            let took = cluster.executor.now() - begin;
            assert!(took < Duration::from_secs(3600), "seed {seed}: never catches up");
            cluster.run(Duration::from_secs(10));
        }
    }
}

#[test]
fn a_member_with_a_slow_wal_gets_few_retransmissions() {
    for seed in 1..=3 {
        let cluster = Cluster::seeded(seed, 3, |_| ());
        let leader = cluster.leader();
        let slow = cluster.others(leader)[0];
        let sent = Arc::new(AtomicU64::new(0));
        let count = sent.clone();
        cluster.drop_messages(move |message| {
            if let Request::AppendEntries(append) = message.request
                && !message.is_response
                && message.to == slow
            {
                count.fetch_add(append.entries.len() as u64, Ordering::Relaxed);
            }
            false
        });
        // Each fsync takes thirty election timeouts.
        cluster.slow_down(slow, "wal", Duration::from_secs(3));
        let value = "v".repeat(10_000);
        for number in 0..500 {
            cluster.put(leader, format!("key{number}"), value.clone());
            cluster.run(Duration::from_millis(10));
        }
        let begin = cluster.executor.now();
        while !has_caught_up(&cluster, slow, leader) {
            let took = cluster.executor.now() - begin;
            assert!(took < Duration::from_secs(600), "seed {seed}: never catches up");
            cluster.run(Duration::from_secs(1));
        }
        // The leader may retransmit entries after two election timeouts without a response.
        let sent = sent.load(Ordering::Relaxed);
        assert!(sent < 10_000, "seed {seed}: {sent} entries for 500");
    }
}
