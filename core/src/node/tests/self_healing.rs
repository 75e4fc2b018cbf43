//! Tests self-healing: members repair their files from each other.

use std::time::Duration;

use super::cluster::{Cluster, RunOnCluster};
use super::lost_logs::{files, restore_files};
use crate::api::coraclepb as peer;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller::Internal;
use crate::backend::{Bucket, local_records};
use crate::error::Code;
use crate::limits::MAX_REPAIR_ATTEMPTS;
use crate::node::{NodeConfig, StopReason};
use crate::platform::Disk;
use crate::platform::journal::Action;
use crate::platform::step::Tag;
use crate::raft::RaftGroup;

const SECOND: Duration = Duration::from_secs(1);

fn with_self_healing(config: &mut NodeConfig) {
    config.self_healing = true;
}

/// Three members with the large values `value-1` to `value-3`, and their tags with the leader
/// first.
fn cluster_with_large_values(adjust: fn(&mut NodeConfig)) -> (Cluster, [Tag; 3]) {
    let cluster = Cluster::with_config(3, adjust);
    let leader = cluster.leader();
    for number in 1..=3 {
        cluster.put(leader, format!("key-{number}"), format!("value-{number}").repeat(400));
    }
    cluster.put(leader, "small", "small-value");
    cluster.run(SECOND / 2);
    let others = cluster.others(leader);
    (cluster, [leader, others[0], others[1]])
}

/// Flips a bit in each occurrence of `text` in the files whose names start with `prefix`.
fn flip_bits(cluster: &Cluster, tag: Tag, prefix: &str, text: &str) {
    let disk = cluster.disk(tag);
    for (name, bytes) in files(disk).iter().filter(|(name, _)| name.starts_with(prefix)) {
        for (at, _) in
            bytes.windows(text.len()).enumerate().filter(|(_, it)| *it == text.as_bytes())
        {
            disk.open(name, false).unwrap().write_at(at as u64, &[bytes[at] ^ 1]).unwrap();
        }
    }
}

fn repair(cluster: &mut Cluster, tag: Tag) {
    let repaired = cluster.begin_repair(tag).unwrap();
    assert!(cluster.wait(repaired));
    cluster.start(tag);
}

pub(super) fn journal_count(cluster: &Cluster, tag: Tag, action: Action) -> u64 {
    cluster.nodes[&tag].platform().journal().count(action)
}

fn assert_consistent_and_available(cluster: &Cluster) {
    cluster.run(SECOND);
    assert!(cluster.nodes.keys().all(|tag| cluster.is_available(*tag)));
    cluster.run(SECOND / 10);
    // Unlike the RPC, the store's hash always reads the large values.
    let hash = |tag| cluster.nodes[tag].handles.state.store.hash_kv(0).unwrap().unwrap().hash;
    let hashes: Vec<u32> = cluster.nodes.keys().map(hash).collect();
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

fn get(key: &'static str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), ..Default::default() }
}

#[test]
fn a_member_repairs_any_truncated_or_deleted_file_without_an_election() {
    for (prefix, action) in [
        ("wal-", Action::RepairLog),
        ("db-", Action::RepairDatabase),
        ("values-", Action::RepairValues),
    ] {
        for length in [Some(0), Some(5_000), None] {
            let (mut cluster, [a, b, _]) = cluster_with_large_values(with_self_healing);
            let (id, term) = (cluster.nodes[&b].member_id(), cluster.nodes[&a].info().term);
            cluster.kill(b);
            let (disk, name) = (cluster.disk(b), format!("{prefix}{:016x}", 1));
            match length {
                Some(length) => disk.open(&name, false).unwrap().set_len(length).unwrap(),
                None => disk.remove(&name).unwrap(),
            }
            repair(&mut cluster, b);
            assert_consistent_and_available(&cluster);
            assert_eq!((cluster.nodes[&b].member_id(), cluster.nodes[&a].info().term), (id, term));
            assert!(
                length.is_none() || journal_count(&cluster, b, action) == 1,
                "{prefix} {length:?}"
            );
        }
    }
}

#[test]
fn a_new_member_that_restarted_before_it_caught_up_repairs_its_log() {
    let (mut cluster, [a, ..]) = cluster_with_large_values(with_self_healing);
    cluster.add_learner(4, a);
    cluster.kill(4);
    cluster.partition(&[1, 2, 3], &[4]);
    // With flags that do not list the initial members, only the member file has the peers.
    let alone = |config: &mut NodeConfig| {
        with_self_healing(config);
        config.initial_cluster.retain(|(name, _)| *name == config.name);
    };
    cluster.start_with(4, alone).unwrap();
    cluster.run(SECOND * 3);
    assert!(cluster.nodes[&4].handles.state.members.is_empty());
    assert_eq!(cluster.nodes[&4].peer_ids().len(), 3);
    cluster.kill(4);
    cluster.heal();
    cluster.disk(4).remove(&format!("wal-{:016x}", 1)).unwrap();
    repair(&mut cluster, 4);
    cluster.run(SECOND);
    let applied = |tag| cluster.nodes[&tag].handles.shared.applied.get();
    assert_eq!(applied(4), applied(a));
}

#[test]
fn the_first_member_repairs_its_database_right_after_the_second_has_joined() {
    let mut cluster = Cluster::with_config(1, |config| {
        with_self_healing(config);
        // A long timeout, because the member also writes its member file once per election timeout.
        config.election_timeout = SECOND * 30;
    });
    cluster.put(1, "key", "value");
    cluster.add_learner(2, 1);
    cluster.eventually("a copy", || {
        let applied = |tag| cluster.nodes[&tag].handles.shared.applied.get();
        (applied(2) == applied(1)).then_some(())
    });
    cluster.kill(1);
    cluster.disk(1).remove(&format!("db-{:016x}", 1)).unwrap();
    repair(&mut cluster, 1);
    cluster.run(SECOND * 3);
    assert_eq!(cluster.nodes[&1].range(&Internal, get("key")).block_on(&cluster).unwrap().count, 1);
}

#[test]
fn member_that_lost_its_log_elects_no_leader_missing_a_write() {
    let (mut cluster, [a, b, c]) = cluster_with_large_values(with_self_healing);
    cluster.partition(&[a, b], &[c]);
    cluster.put(a, "acknowledged", "by two");
    cluster.kill(a);
    cluster.kill(b);
    cluster.heal();
    flip_bits(&cluster, b, "wal-", "by two");
    let mut repaired = cluster.begin_repair(b).unwrap();
    cluster.run(SECOND * 2);
    assert_eq!((repaired.try_recv(), cluster.nodes[&c].has_leader()), (Ok(None), false));
    cluster.start(a);
    assert!(cluster.wait(repaired));
    cluster.start(b);
    assert_consistent_and_available(&cluster);
    assert_eq!(
        cluster.nodes[&b].range(&Internal, get("acknowledged")).block_on(&cluster).unwrap().count,
        1
    );
}

#[test]
fn lost_vote_is_detected_and_not_repaired_from_a_deposed_leader() {
    let (mut cluster, [a, b, c]) = cluster_with_large_values(with_self_healing);
    let before_vote = files(cluster.disk(b));
    cluster.partition(&[a], &[b, c]);
    cluster.nodes[&c].campaign().block_on(&cluster);
    cluster.run_until("another leader", |nodes| {
        [b, c].iter().any(|tag| nodes[tag].handles.leader_state.role().is_leader)
    });
    let term = cluster.nodes[&b].info().term;
    cluster.kill(b);
    for prefix in ["wal-", "db-"] {
        restore_files(cluster.disk(b), &before_vote, prefix);
    }
    cluster.partition(&[a, b], &[c]);
    let repaired = cluster.begin_repair(b).unwrap();
    assert!(!cluster.wait(repaired));
    cluster.heal();
    repair(&mut cluster, b);
    let last_log_id = Some(peer::LogId { term, node_id: 0, index: 1_000 });
    let vote = Some(peer::Vote { term, node_id: cluster.nodes[&a].member_id(), committed: false });
    let second =
        peer::VoteRequest { vote, last_log_id, leadership_transfer: true, leader_ended: false };
    assert!(!cluster.raft(b).vote(second).block_on(&cluster).unwrap().granted);
    assert_consistent_and_available(&cluster);
}

#[test]
fn rolled_back_data_directory_is_detected_and_repaired() {
    let (mut cluster, [a, b, _]) = cluster_with_large_values(with_self_healing);
    let copy = files(cluster.disk(b));
    cluster.put(b, "newer", "");
    cluster.run(SECOND / 10);
    cluster.kill(b);
    restore_files(cluster.disk(b), &copy, "");
    cluster.start(b);
    assert!(matches!(cluster.nodes[&b].stopped().block_on(&cluster), StopReason::Corrupt(_)));
    cluster.stop(b);
    repair(&mut cluster, b);
    assert_consistent_and_available(&cluster);
    assert_eq!(cluster.leader(), a);
}

#[test]
fn database_repair_from_one_peer_keeps_log_leader_lease_and_format() {
    let (mut cluster, [a, b, _]) = cluster_with_large_values(|config| {
        (config.self_healing, config.lease_reads, config.limits.large_value_bytes) =
            (true, true, usize::MAX);
    });
    cluster.config_hook = with_self_healing;
    cluster.kill(a);
    for number in 1..=2 {
        cluster.kill(b);
        flip_bits(&cluster, b, "db-", "small-value");
        repair(&mut cluster, b);
        assert_consistent_and_available(&cluster);
        let mut names = cluster.disk(b).list().unwrap();
        names.retain(|name| name.starts_with("damaged-db") || name.starts_with("values-"));
        assert_eq!(
            names,
            ["damaged-db-0000000000000001", "damaged-db-0000000000000002.2"][..number]
        );
    }
    assert!(
        cluster.nodes[&b]
            .handles
            .state
            .backend
            .get(Bucket::Meta, local_records::LEASE_PROMISE_KEY)
            .unwrap()
            .is_some()
    );
}

#[test]
fn a_majority_without_logs_stops_and_keeps_its_files() {
    let (mut cluster, [_, b, c]) = cluster_with_large_values(with_self_healing);
    for tag in [b, c] {
        cluster.kill(tag);
        flip_bits(&cluster, tag, "wal-", "value-2");
    }
    let names = cluster.disk(b).list().unwrap();
    for repaired in [b, c].map(|tag| cluster.begin_repair(tag).unwrap()) {
        assert!(!cluster.wait(repaired));
    }
    assert_eq!(cluster.disk(b).list().unwrap(), names);
}

#[test]
fn two_of_five_members_repair_their_logs_concurrently() {
    let mut cluster = Cluster::with_config(5, with_self_healing);
    cluster.put(1, "key", "logged");
    cluster.run(SECOND / 2);
    for tag in [1, 2] {
        cluster.kill(tag);
        flip_bits(&cluster, tag, "wal-", "logged");
    }
    for (tag, repaired) in [1, 2].map(|tag| (tag, cluster.begin_repair(tag).unwrap())) {
        assert!(cluster.wait(repaired));
        cluster.start(tag);
    }
    assert_consistent_and_available(&cluster);
}

#[test]
fn corrupt_members_repair_each_other_from_their_intact_values() {
    let (mut cluster, tags) = cluster_with_large_values(with_self_healing);
    for tag in tags {
        cluster.kill(tag);
        flip_bits(&cluster, tag, "values-", &format!("value-{tag}"));
    }
    for (tag, repaired) in tags.map(|tag| (tag, cluster.begin_repair(tag).unwrap())) {
        assert!(cluster.wait(repaired));
        cluster.start(tag);
        assert_eq!(journal_count(&cluster, tag, Action::RepairValues), 1);
    }
    assert_consistent_and_available(&cluster);
}

#[test]
fn a_read_of_a_corrupt_value_fails_and_the_value_is_repaired_online() {
    let (mut cluster, [_, b, _]) = cluster_with_large_values(with_self_healing);
    // The restart evicts the value from memory.
    cluster.stop(b);
    cluster.start(b);
    flip_bits(&cluster, b, "values-", "value-2");
    let read = || cluster.nodes[&b].range(&Internal, get("key-2")).block_on(&cluster);
    assert_eq!(read().unwrap_err().code(), Code::Unavailable);
    cluster.run_until("the repair", |_| journal_count(&cluster, b, Action::RepairValues) == 1);
    assert_eq!(read().unwrap().kvs[0].value, "value-2".repeat(400));
}

#[test]
fn scrub_finds_latent_corruption_and_leader_steps_down_before_repair() {
    for prefix in ["wal-", "db-"] {
        let (mut cluster, [a, ..]) = cluster_with_large_values(|config| {
            (config.self_healing, config.scrub_interval) = (true, SECOND)
        });
        cluster.run_until("a scrub", |_| journal_count(&cluster, a, Action::Scrub) > 0);
        flip_bits(&cluster, a, prefix, "small-value");
        cluster.run_until("a repair", |_| {
            journal_count(&cluster, a, Action::RepairLog)
                + journal_count(&cluster, a, Action::RepairDatabase)
                == 1
        });
        assert_ne!(cluster.leader(), a);
        cluster.kill(a);
        cluster.start(a);
        assert_consistent_and_available(&cluster);
    }
}

#[test]
fn member_stops_for_repair_if_a_corrupt_page_is_not_cached() {
    let (mut cluster, [_, b, _]) = cluster_with_large_values(|config| {
        (config.self_healing, config.scrub_interval, config.backend_cache_bytes) = (true, SECOND, 0)
    });
    cluster.disk(b).open("db-0000000000000001", false).unwrap().set_len(4_096).unwrap();
    assert!(matches!(cluster.nodes[&b].stopped().block_on(&cluster), StopReason::Corrupt(_)));
    cluster.stop(b);
    repair(&mut cluster, b);
    assert_consistent_and_available(&cluster);
}

#[test]
fn a_single_member_rewrites_its_deleted_files() {
    let mut cluster = Cluster::with_config(1, |config| {
        (config.self_healing, config.scrub_interval) = (true, SECOND)
    });
    cluster.put(1, "key", vec![1; 5_000]);
    cluster.run(SECOND / 4);
    restore_files(cluster.disk(1), &Default::default(), "");
    cluster.run_until("a scrub without damage", |_| journal_count(&cluster, 1, Action::Scrub) > 0);
    cluster.kill(1);
    cluster.start(1);
    assert_eq!(cluster.nodes[&1].range(&Internal, get("key")).block_on(&cluster).unwrap().count, 1);
}

#[test]
fn repairs_stop_after_too_many_attempts() {
    let (mut cluster, [_, b, _]) = cluster_with_large_values(with_self_healing);
    for round in 0..=MAX_REPAIR_ATTEMPTS {
        cluster.kill(b);
        flip_bits(&cluster, b, "values-", "value-2");
        match round < MAX_REPAIR_ATTEMPTS {
            true => repair(&mut cluster, b),
            false => assert!(cluster.begin_repair(b).is_none()),
        }
    }
}

#[test]
fn without_self_healing_a_leader_that_cannot_read_its_snapshot_stops() {
    let (mut cluster, [a, b, _]) = cluster_with_large_values(|config| {
        (config.snapshot_count, config.snapshot_catchup_entries) = (5, 1)
    });
    cluster.kill(b);
    (0..30).for_each(|_| cluster.put(a, "more", ""));
    cluster.run(SECOND);
    flip_bits(&cluster, a, "values-", "value-2");
    cluster.start(b);
    assert!(matches!(cluster.nodes[&a].stopped().block_on(&cluster), StopReason::Fatal(_)));
    cluster.kill(a);
    assert_consistent_and_available(&cluster);
    assert!(cluster.begin_repair(a).is_none());
}

#[test]
fn a_failed_start_deletes_no_database() {
    let (mut cluster, [a, b, _]) = cluster_with_large_values(|_| ());
    cluster.nodes[&a].defragment(&Internal, Default::default()).block_on(&cluster).unwrap();
    cluster.stop(b);
    let (own, marker) = (files(cluster.disk(b)), "db-0000000000000001.complete");
    cluster.disk(b).remove(marker).unwrap();
    assert!(cluster.try_start(b).unwrap_err().to_string().contains(marker));
    restore_files(cluster.disk(b), &own, marker);
    // Add another member's database file, without its value files.
    restore_files(cluster.disk(b), &files(cluster.disk(a)), "db-0000000000000002");
    assert!(cluster.try_start(b).is_err());
    restore_files(cluster.disk(b), &own, "db-0000000000000002");
    cluster.start(b);
    assert_eq!(cluster.nodes[&b].info().keys, 4);
}
