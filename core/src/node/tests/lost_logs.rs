//! Tests members whose files are stale, lost, or copied from another member.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cluster::{Cluster, HEALTH_INTERVAL, SentMessage};
use crate::api::coraclepb::Entry;
use crate::api::coraclepb::entry::Payload;
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::node::StopReason;
use crate::platform::step::Tag;
use crate::platform::{Disk, MemoryDisk};

/// The file name prefixes of the WAL and of the database.
const WAL_PREFIX: &str = "wal-";
const DATABASE_PREFIX: &str = "db-";

pub(super) type Files = BTreeMap<String, Vec<u8>>;

pub(super) fn files(disk: &MemoryDisk) -> Files {
    let read = |name: String| {
        let file = disk.open(&name, false).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(0, &mut bytes).unwrap();
        (name, bytes)
    };
    disk.list().unwrap().into_iter().map(read).collect()
}

/// Replaces the files of `disk` whose names start with `prefix` with those in `copy`.
pub(super) fn restore_files(disk: &MemoryDisk, copy: &Files, prefix: &str) {
    for name in disk.list().unwrap().iter().filter(|name| name.starts_with(prefix)) {
        disk.remove(name).unwrap();
    }
    for (name, bytes) in copy.iter().filter(|(name, _)| name.starts_with(prefix)) {
        disk.open(name, true).unwrap().write_at(0, bytes).unwrap();
    }
}

/// Returns a cluster of three, a crashed follower, a copy of that follower's files from before the
/// last write that it acknowledged, and the tags of the leader and the other member.
fn cluster_with_stale_copy(seed: u64) -> (Cluster, Tag, Files, [Tag; 2]) {
    let mut cluster = Cluster::seeded(seed, 3, |_| ());
    let leader = cluster.leader();
    let [follower, other] = cluster.others(leader)[..] else { panic!("three members") };
    cluster.put(leader, "a", "old");
    cluster.run(Duration::from_millis(500));
    let copy = files(cluster.disk(follower));
    // Only the leader and the follower must get the next write.
    partition_pair(&cluster, [leader, other]);
    cluster.put(leader, "a", "acknowledged");
    cluster.kill(follower);
    (cluster, follower, copy, [leader, other])
}

/// Drops all messages between two members.
fn partition_pair(cluster: &Cluster, [one, other]: [Tag; 2]) {
    cluster.drop_messages(move |sent| {
        [sent.from, sent.to] == [one, other] || [sent.to, sent.from] == [one, other]
    });
}

fn stop_reason(cluster: &Cluster, tag: Tag) -> Option<StopReason> {
    cluster.nodes[&tag].handles.stop.reason()
}

fn read_value(cluster: &Cluster, through: Tag) -> String {
    let node = cluster.nodes[&through].clone();
    let get = pb::RangeRequest { key: "a".into(), ..Default::default() };
    let read = cluster.run_on(through, async move { node.range(&Caller::Internal, get).await });
    String::from_utf8_lossy(&read.expect("a read").kvs[0].value).into_owned()
}

#[test]
fn member_that_lost_acknowledged_entries_stops_and_cannot_restart() {
    let (mut cluster, follower, copy, [leader, _]) = cluster_with_stale_copy(1);
    cluster.heal();
    restore_files(cluster.disk(follower), &copy, "");
    cluster.start(follower);
    cluster.run_until("it stops", |nodes| nodes[&follower].handles.stop.reason().is_some());
    let Some(StopReason::Fatal(reason)) = stop_reason(&cluster, follower) else {
        panic!("not a failure")
    };
    assert!(reason.contains("Was the raft log corrupted, truncated, or lost?"), "{reason}");
    cluster.kill(follower);
    // The member still fails to start when there is no leader to reveal the loss.
    cluster.kill(leader);
    let start_error = cluster.try_start(follower).expect_err("it knows now").to_string();
    assert_eq!(start_error, reason);
}

#[test]
fn rolled_back_member_elects_no_leader_missing_acknowledged_writes() {
    for seed in 1..=5 {
        let (mut cluster, follower, copy, [leader, other]) = cluster_with_stale_copy(seed);
        // The third member considers the leader dead, and needs one more vote to win.
        cluster.run(Duration::from_secs(1));
        restore_files(cluster.disk(follower), &copy, "");
        // The third member reaches the restarted follower before the leader does.
        let (executor, back) = (cluster.executor.clone(), cluster.executor.now());
        cluster.drop_messages(move |SentMessage { from, to, is_response, .. }| {
            let apart = [from, to] == [leader, other] || [to, from] == [leader, other];
            let is_late = executor.now() < back + Duration::from_secs(1);
            apart || (is_late && !is_response && [from, to] == [leader, follower])
        });
        cluster.start(follower);
        cluster.run(Duration::from_secs(3));
        if stop_reason(&cluster, follower).is_some() {
            cluster.kill(follower);
        }
        cluster.heal();
        assert_eq!(read_value(&cluster, other), "acknowledged", "seed {seed}");
    }
}

/// The third member needs the rolled-back member's vote for a majority. The leader is paused
/// briefly, and a round trip takes 60 % of an election timeout.
#[test]
fn rolled_back_member_waits_for_peer_responses_on_a_slow_network() {
    for seed in 1..=20 {
        let (mut cluster, follower, copy, [leader, other]) = cluster_with_stale_copy(seed);
        restore_files(cluster.disk(follower), &copy, "");
        cluster.set_delay(Duration::from_millis(30));
        // The leader sends no requests, but still responds.
        cluster.drop_messages(move |SentMessage { from, is_response, .. }| {
            from == leader && !is_response
        });
        cluster.start(follower);
        cluster.run(Duration::from_secs(3));
        if stop_reason(&cluster, follower).is_some() {
            cluster.kill(follower);
        }
        cluster.set_delay(Duration::ZERO);
        cluster.heal();
        assert_eq!(read_value(&cluster, other), "acknowledged", "seed {seed}");
    }
}

#[test]
fn a_member_that_lost_only_unacknowledged_entries_continues() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    cluster.put(leader, "a", "old");
    cluster.run(Duration::from_millis(500));
    let copy = files(cluster.disk(follower));
    cluster.drop_messages(move |sent| sent.is_response && sent.from == follower);
    cluster.put(leader, "a", "new");
    cluster.run_until("it has the entry", |nodes| {
        nodes[&follower].progress().last_log_index == nodes[&leader].progress().last_log_index
    });
    cluster.kill(follower);
    restore_files(cluster.disk(follower), &copy, "");
    cluster.heal();
    cluster.start(follower);
    cluster.run_until("it has caught up", |nodes| {
        nodes[&follower].progress().applied == nodes[&leader].progress().applied
    });
    cluster.run(Duration::from_secs(1));
    assert_eq!(stop_reason(&cluster, follower), None);
}

#[test]
fn a_log_that_does_not_match_the_database_is_rejected() {
    let (mut cluster, follower, old, [leader, other]) = cluster_with_stale_copy(1);
    cluster.heal();
    cluster.start(follower);
    cluster.run(Duration::from_secs(1));
    cluster.kill(follower);
    let whole = files(cluster.disk(follower));
    let nothing = Files::new();
    let others = files(cluster.disk(other));
    let mut start_error = |prefix, copy: &Files| {
        restore_files(cluster.disk(follower), &whole, "");
        restore_files(cluster.disk(follower), copy, prefix);
        let start_error = cluster.try_start(follower).err().map(|error| error.to_string());
        if start_error.is_none() {
            cluster.run(Duration::from_secs(1));
            assert_eq!(stop_reason(&cluster, follower), None);
            cluster.kill(follower);
        }
        start_error.unwrap_or_default()
    };
    for (prefix, copy, expected) in [
        (WAL_PREFIX, &nothing, "there is no log in the member's directory, and the database"),
        (WAL_PREFIX, &old, "the log in the member's directory ends at entry"),
        (WAL_PREFIX, &others, "are not of the same member"),
        (WAL_PREFIX, &whole, ""),
        // An older or missing database is accepted, because the WAL has all the entries that it
        // lacks.
        (DATABASE_PREFIX, &old, ""),
        (DATABASE_PREFIX, &nothing, ""),
    ] {
        let start_error = start_error(prefix, copy);
        assert!(start_error.contains(expected), "{start_error}");
        assert_eq!(start_error.is_empty(), expected.is_empty(), "{start_error}");
    }
    assert_eq!(read_value(&cluster, leader), "acknowledged");
}

/// The operator's procedure for a member that stopped because it lost its log.
#[test]
fn member_that_lost_its_log_can_be_removed_and_re_added() {
    let (mut cluster, follower, copy, [leader, _]) = cluster_with_stale_copy(1);
    cluster.heal();
    restore_files(cluster.disk(follower), &copy, "");
    cluster.start(follower);
    cluster.run_until("it stops", |nodes| nodes[&follower].handles.stop.reason().is_some());
    let id = cluster.nodes[&follower].member_id();
    cluster.kill(follower);
    cluster.replace_and_join(follower, id, leader);
    cluster.run_until("it has caught up", |nodes| {
        nodes[&follower].progress().applied == nodes[&leader].progress().applied
    });
    assert_ne!(cluster.nodes[&follower].member_id(), id);
    assert_eq!(read_value(&cluster, follower), "acknowledged");
}

/// The leader stops after it has applied a promotion, before the voters have the new membership.
#[test]
fn voters_do_not_wait_for_a_learner_with_more_entries() {
    const LEARNER: Tag = 4;
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let voters = cluster.others(leader);
    cluster.run(2 * HEALTH_INTERVAL);
    cluster.add_learner(LEARNER, leader);
    cluster.run_until("it has caught up", |nodes| {
        nodes[&LEARNER].progress().applied == nodes[&leader].progress().applied
    });
    cluster.run(HEALTH_INTERVAL);
    cluster.drop_messages(|SentMessage { to, request, .. }| match request {
        Request::AppendEntries(append) => {
            let is_membership =
                |entry: &Entry| matches!(entry.payload, Some(Payload::Membership(_)));
            to != LEARNER && append.entries.iter().any(is_membership)
        }
        _ => false,
    });
    let (node, id) = (cluster.nodes[&leader].clone(), cluster.nodes[&LEARNER].member_id());
    let promoted = cluster.run_on(leader, async move {
        node.member_promote(&Caller::Internal, pb::MemberPromoteRequest { id }).await
    });
    promoted.expect("it has caught up");
    cluster.run_until("only the learner has the new membership", |nodes| {
        let last = |tag: &Tag| nodes[tag].progress().last_log_index;
        let knows = |tag: &Tag| {
            nodes[tag].handles.state.members.get(id).is_some_and(|known| !known.is_learner)
        };
        voters.iter().all(|voter| knows(voter) && last(voter) < last(&LEARNER))
    });
    // Now the voters' databases also contain the promotion.
    cluster.run(Duration::from_secs(1));
    cluster.kill(leader);
    for voter in &voters {
        cluster.kill(*voter);
        cluster.start(*voter);
    }
    cluster.run_until("one of them leads", |nodes| {
        voters.iter().any(|voter| nodes[voter].handles.leader_state.role().is_leader)
    });
}

#[test]
fn member_keeps_running_if_a_snapshot_restores_its_lost_entries() {
    let mut cluster = Cluster::with_config(3, |config| {
        config.snapshot_count = 5;
        config.snapshot_catchup_entries = 1;
    });
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    cluster.run(Duration::from_millis(500));
    let copy = files(cluster.disk(follower));
    let write = |cluster: &Cluster| {
        for n in 0..30 {
            cluster.put(leader, format!("k{n}"), "v");
        }
    };
    write(&cluster);
    cluster.run(Duration::from_millis(500));
    cluster.kill(follower);
    // These entries get purged from the leader's log too, so it sends a snapshot.
    write(&cluster);
    cluster.run(Duration::from_millis(500));
    restore_files(cluster.disk(follower), &copy, "");
    // A slow WAL delays the stop, because the member records the loss first.
    cluster.slow_down(follower, "wal", Duration::from_millis(90));
    cluster.start(follower);
    cluster.run(Duration::from_secs(5));
    assert_eq!(stop_reason(&cluster, follower), None);
    let revision = |tag: Tag| cluster.nodes[&tag].handles.state.store.current_revision();
    assert_eq!(revision(follower), revision(leader));
}
