//! Tests divergence after wipes, rollbacks, and entries that were applied differently.

use std::assert_matches;
use std::time::Duration;

use super::cluster::{Cluster, HEALTH_INTERVAL, RunOnCluster};
use super::lost_logs::{Files, files, restore_files};
use crate::api::coraclepb::divergence_evidence::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{FetchState, PeerRequest};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::auth::Caller;
use crate::backend::Bucket;
use crate::backend::applied::{applied_record, load_state};
use crate::error::{Code, Error};
use crate::node::{InitialClusterState, NodeConfig, REPLACE_FILE, StopReason};
use crate::platform::Disk;
use crate::platform::step::Tag;

const SECOND: Duration = Duration::from_secs(1);
/// Three heartbeat intervals.
const FEW_HEARTBEATS: Duration = Duration::from_millis(30);

pub(super) fn with_self_healing(config: &mut NodeConfig) {
    config.self_healing = true;
    config.bootstrap_timeout = SECOND;
}

/// Enables self-healing with a short log, so that a member that misses 30 writes needs a snapshot.
pub(super) fn with_snapshots(config: &mut NodeConfig) {
    with_self_healing(config);
    config.snapshot_count = 5;
    config.snapshot_catchup_entries = 1;
}

/// A cluster of three, and its tags with the leader first.
pub(super) fn three_members(adjust: fn(&mut NodeConfig)) -> (Cluster, [Tag; 3]) {
    let cluster = Cluster::with_config(3, adjust);
    let leader = cluster.leader();
    put_keys(&cluster, leader, "first", 3);
    let others = cluster.others(leader);
    (cluster, [leader, others[0], others[1]])
}

pub(super) fn put_keys(cluster: &Cluster, tag: Tag, prefix: &str, count: usize) {
    (0..count).for_each(|number| cluster.put(tag, format!("{prefix}/{number}"), "v"));
    cluster.run(SECOND / 2);
}

pub(super) fn count_keys(
    cluster: &Cluster,
    tag: Tag,
    prefix: &str,
    serializable: bool,
) -> Result<i64, Error> {
    let request = pb::RangeRequest {
        key: format!("{prefix}/").into(),
        range_end: format!("{prefix}0").into(),
        serializable,
        ..Default::default()
    };
    Ok(cluster.nodes[&tag].range(&Caller::anonymous(), request).block_on(cluster)?.count)
}

/// The number of keys in the member's store, whether or not it serves clients.
pub(super) fn stored_keys(cluster: &Cluster, tag: Tag) -> u64 {
    cluster.nodes[&tag].info().keys
}

#[track_caller]
pub(super) fn assert_rejects_clients(cluster: &Cluster, tag: Tag, kind: Kind) {
    let node = &cluster.nodes[&tag];
    for serializable in [false, true] {
        let rejected = count_keys(cluster, tag, "first", serializable).unwrap_err();
        assert!(rejected.code() == Code::Unavailable && rejected.message().contains("differs"));
    }
    let put = pb::PutRequest { key: "refused".into(), ..Default::default() };
    assert_eq!(
        node.put(&Caller::anonymous(), put).block_on(cluster).err(),
        node.client_rejection()
    );
    assert!(node.status(&Caller::anonymous(), Default::default()).block_on(cluster).is_ok());
    assert_eq!(node.reporter().divergence_status().divergences[0].finding.kind(), kind);
    assert_eq!(node.info().alarms, []);
}

#[track_caller]
fn assert_no_divergence(cluster: &Cluster) {
    cluster.run(SECOND);
    for (tag, node) in &cluster.nodes {
        assert_eq!(node.reporter().divergence_status().divergences, [], "{tag}");
        assert!(cluster.is_available(*tag), "{tag}");
    }
}

/// Corrupts this member's state, as if its next entry had put one extra key.
fn misapply(cluster: &Cluster, tag: Tag) {
    let mut txn = cluster.nodes[&tag].handles.state.store.write();
    txn.put("stray".into(), "".into(), 0);
    cluster.nodes[&tag].handles.state.hub.reset(txn.commit().revision);
}

fn copy_disks(cluster: &Cluster, tags: &[Tag]) -> Vec<(Tag, Files)> {
    tags.iter().map(|tag| (*tag, files(cluster.disk(*tag)))).collect()
}

pub(super) fn roll_back(cluster: &mut Cluster, copies: &[(Tag, Files)]) {
    for (tag, copy) in copies {
        cluster.kill(*tag);
        restore_files(cluster.disk(*tag), copy, "");
    }
}

/// Repairs member `tag`, and restarts it on success. Returns whether the repair succeeded.
pub(super) fn repair(cluster: &mut Cluster, tag: Tag) -> bool {
    let repaired = cluster.begin_repair(tag).is_some_and(|repair| cluster.wait(repair));
    if repaired {
        cluster.start(tag);
    }
    repaired
}

fn truncate_files(cluster: &Cluster, tag: Tag, prefix: &str) {
    for name in cluster.disk(tag).list().unwrap().iter().filter(|it| it.starts_with(prefix)) {
        cluster.disk(tag).open(name, false).unwrap().set_len(0).unwrap();
    }
}

/// A cluster in which `c` is down, and has the only copy of 20 committed writes that the
/// rolled-back `a` and `b` lack.
pub(super) fn cluster_with_lost_commits(
    adjust: fn(&mut NodeConfig),
    later_writes: usize,
) -> (Cluster, [Tag; 3]) {
    let (mut cluster, [a, b, c]) = three_members(adjust);
    let copies = copy_disks(&cluster, &[a, b]);
    put_keys(&cluster, a, "precious", 20);
    cluster.kill(c);
    roll_back(&mut cluster, &copies);
    cluster.start(a);
    cluster.start(b);
    put_keys(&cluster, a, "later", later_writes);
    (cluster, [a, b, c])
}

#[test]
fn a_member_with_diverged_commits_rejects_clients_and_keeps_its_data() {
    // Three cases: the leader's log is shorter than the member's, longer, or purged.
    for (adjust, writes) in
        [(with_self_healing as fn(&mut _), 2), (with_self_healing, 40), (with_snapshots, 60)]
    {
        let (mut cluster, [a, b, c]) = cluster_with_lost_commits(adjust, writes);
        cluster.start(c);
        assert_rejects_clients(&cluster, c, Kind::Entries);
        assert!(cluster.is_available(a) && cluster.is_available(b));
        cluster.run(SECOND);
        cluster.kill(c);
        // The member still rejects clients after a restart, even without any reachable peer.
        cluster.partition(&[a, b], &[c]);
        cluster.start(c);
        assert_rejects_clients(&cluster, c, Kind::Entries);
        assert_eq!(stored_keys(&cluster, c), 23);
    }
}

#[test]
fn two_leaders_of_the_same_term_are_detected_as_divergence() {
    let (mut cluster, [a, b, c]) = three_members(with_snapshots);
    let copies = copy_disks(&cluster, &[a, b]);
    let mut terms = Vec::new();
    for prefix in ["precious", "later"] {
        roll_back(&mut cluster, &copies);
        cluster.partition(&[c], if terms.is_empty() { &[] } else { &[1, 2, 3] });
        cluster.start(a);
        cluster.start(b);
        put_keys(&cluster, a, prefix, 10 + 50 * terms.len());
        terms.push(cluster.nodes[&a].handles.state.lineage.state().last_log_id().term);
    }
    assert_eq!(terms[0], terms[1]);
    cluster.heal();
    cluster.run(SECOND);
    assert_rejects_clients(&cluster, c, Kind::Entries);
    assert_eq!(stored_keys(&cluster, c), 13);
}

#[test]
fn separately_bootstrapped_clusters_are_detected_as_divergence() {
    let (mut cluster, [a, b, c]) = three_members(with_self_healing);
    let id = cluster.nodes[&c].cluster_id();
    cluster.kill(c);
    roll_back(&mut cluster, &[(a, Files::new()), (b, Files::new())]);
    cluster.config_hook = |config| {
        with_self_healing(config);
        config.force_bootstrap = true;
    };
    cluster.start(a);
    cluster.start(b);
    put_keys(&cluster, a, "later", 30);
    cluster.start(c);
    assert_rejects_clients(&cluster, c, Kind::Origin);
    assert_eq!((cluster.nodes[&a].cluster_id(), stored_keys(&cluster, c)), (id, 3));
}

#[test]
fn a_misapplied_entry_is_detected_within_heartbeats_on_any_member() {
    for index in 0..2 {
        let (cluster, tags) = three_members(with_self_healing);
        let (wrong, right) = (tags[index], tags[2]);
        let mut watch = cluster.nodes[&wrong].watch(Caller::anonymous()).block_on(&cluster);
        let create = pb::WatchCreateRequest { key: "none".into(), ..Default::default() };
        watch
            .request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        assert!(watch.next().block_on(&cluster).unwrap().created);
        misapply(&cluster, wrong);
        cluster.put(right, "next", "");
        cluster.run(FEW_HEARTBEATS);
        assert!(cluster.nodes[&wrong].handles.divergence.is_rejecting());
        assert_eq!(count_keys(&cluster, right, "first", false), Ok(3));
        assert_eq!(watch.next().block_on(&cluster), None);
        assert_rejects_clients(&cluster, wrong, Kind::Changes);
        let found = cluster.nodes[&right].reporter().divergence_status();
        assert!(!found.is_rejecting && found.divergences[0].is_outvoted);
    }
}

#[test]
fn diverged_members_reject_clients_until_a_majority_agrees() {
    let (mut cluster, [a, b, c]) = three_members(with_self_healing);
    cluster.kill(c);
    let lease = pb::LeaseGrantRequest { id: 1, ttl: 1 };
    cluster.nodes[&a].lease_grant(&Caller::Internal, lease).block_on(&cluster).unwrap();
    cluster.run(FEW_HEARTBEATS);
    misapply(&cluster, b);
    cluster.put(a, "next", "");
    cluster.run(SECOND * 3);
    assert_rejects_clients(&cluster, a, Kind::Changes);
    assert_rejects_clients(&cluster, b, Kind::Changes);
    cluster.start(c);
    cluster.run(SECOND * 3);
    assert_eq!(count_keys(&cluster, a, "first", false), Ok(3));
    assert_rejects_clients(&cluster, b, Kind::Changes);
}

#[test]
fn stored_data_is_compared_regularly() {
    for bucket in [Bucket::Key, Bucket::AuthRoles] {
        let (cluster, [a, b, _]) = three_members(|config| {
            config.revision_times = true;
            config.compare_interval = SECOND * 10;
        });
        cluster.run(SECOND * 12);
        assert!(cluster.nodes[&a].handles.state.lineage.state().stored_hash.is_some());
        assert_no_divergence(&cluster);
        let backend = &cluster.nodes[&a].handles.state.backend;
        match bucket {
            Bucket::Key => {
                let all = crate::backend::Contents::all_entries(&**backend, bucket).unwrap();
                backend.put(bucket, all[0].0.clone(), all[1].1.clone());
            }
            _ => backend.put(bucket, "role".into(), "".into()),
        }
        backend.write_checksum.take();
        cluster.run(SECOND * 12);
        assert_rejects_clients(&cluster, a, Kind::Stored);
        assert!(cluster.is_available(b));
    }
}

/// Rewrites the applied state like data written before 0.4.0.
fn restart_without_lineage(cluster: &mut Cluster, tag: Tag) {
    cluster.run(SECOND / 2);
    let backend = cluster.nodes[&tag].handles.state.backend.clone();
    let state = load_state(&backend).unwrap();
    let (key, record) =
        applied_record(&crate::api::coraclepb::AppliedState { lineage: None, ..state });
    backend.put(Bucket::Meta, key, record);
    backend.delete(Bucket::Meta, "lineage".into());
    backend.flush().unwrap();
    cluster.kill(tag);
    cluster.start(tag);
}

#[test]
fn upgraded_members_get_one_origin_and_a_common_digest() {
    let (mut cluster, tags) = three_members(with_self_healing);
    let lineage = |cluster: &Cluster, tag| {
        let lineage = cluster.nodes[&tag].handles.state.lineage.state();
        (lineage.record.origin, lineage.digest_start)
    };
    let (origin, _) = lineage(&cluster, tags[0]);
    restart_without_lineage(&mut cluster, tags[1]);
    assert_eq!(lineage(&cluster, tags[1]), (0, None));
    assert_no_divergence(&cluster);
    assert_eq!(lineage(&cluster, tags[1]), (origin, lineage(&cluster, tags[0]).1));

    cluster.partition(&tags, &tags);
    tags.iter().for_each(|tag| restart_without_lineage(&mut cluster, *tag));
    cluster.partition(&tags[..2], &tags[2..]);
    cluster.run(SECOND * 3);
    assert!(matches!(lineage(&cluster, tags[0]), (0, Some(_))), "the third one may have an origin");
    cluster.heal();
    assert_no_divergence(&cluster);
    let all = tags.map(|tag| lineage(&cluster, tag));
    assert!(all[0].0 != 0 && all == [all[0]; 3], "{all:?}");
    let applied = cluster.nodes[&tags[0]].progress().applied;
    cluster.run(SECOND * 10);
    assert_eq!(cluster.nodes[&tags[0]].progress().applied, applied, "no further marks");
}

#[test]
fn the_replace_file_makes_a_member_quarantine_its_data() {
    for adjust in [with_self_healing as fn(&mut _), |_| ()] {
        let (mut cluster, [.., c]) = cluster_with_lost_commits(adjust, 2);
        cluster.start(c);
        assert_rejects_clients(&cluster, c, Kind::Entries);
        cluster.disk(c).open(REPLACE_FILE, true).unwrap();
        assert!(matches!(cluster.nodes[&c].stopped().block_on(&cluster), StopReason::Corrupt(_)));
        cluster.stop(c);
        assert!(repair(&mut cluster, c));
        assert_no_divergence(&cluster);
        assert_eq!(count_keys(&cluster, c, "later", false), Ok(2));
        let kept = files(cluster.disk(c));
        let has_key = |bytes: &[u8]| bytes.windows(11).any(|it| it == b"precious/19");
        assert!(has_key(&kept["damaged-db-0000000000000001"]));
        assert!(!kept.contains_key(REPLACE_FILE) && !kept.contains_key("damaged-continued"));
    }
}

#[test]
fn a_repair_rejects_a_state_that_lacks_committed_writes() {
    for corrupt in ["wal-", "db-"] {
        for writes in [2, 40] {
            let (mut cluster, [.., c]) = cluster_with_lost_commits(with_self_healing, writes);
            truncate_files(&cluster, c, corrupt);
            let names = cluster.disk(c).list().unwrap();
            assert!(!repair(&mut cluster, c), "{corrupt} {writes}");
            assert_eq!(cluster.disk(c).list().unwrap(), names);
        }
    }
}

#[test]
fn a_diverged_member_is_not_repaired_when_its_files_are_corrupt_too() {
    let (mut cluster, [.., c]) = cluster_with_lost_commits(with_self_healing, 40);
    cluster.start(c);
    cluster.run(SECOND);
    cluster.kill(c);
    truncate_files(&cluster, c, "wal-");
    truncate_files(&cluster, c, "db-");
    assert!(cluster.begin_repair(c).is_none());
}

#[test]
fn fetch_state_response_has_the_full_lineage_summary() {
    let (cluster, [leader, requester, _]) = three_members(with_self_healing);
    let leader = &cluster.nodes[&leader];
    let requester = &cluster.nodes[&requester];
    let summary = Some(requester.handles.divergence.summary_for(leader.member_id()));
    let fetch =
        Request::FetchState(FetchState { transfer: 1, chunk: 0, oldest: Some(0), bytes: 0 });
    let request = PeerRequest { summary, ..PeerRequest::new(fetch) };
    let summary =
        leader.handle_peer(requester.member_id(), request).block_on(&cluster).summary.unwrap();
    assert!(summary.terms.len() > 1 && !summary.omits_earlier_terms, "{summary:?}");
}

#[test]
fn unreadable_lineage_needs_confirmation_from_a_second_peer() {
    let (mut cluster, [a, b, c]) = three_members(with_self_healing);
    cluster.kill(c);
    truncate_files(&cluster, c, "wal-");
    truncate_files(&cluster, c, "db-");
    cluster.partition(&[b], &[c]);
    assert!(!repair(&mut cluster, c) && cluster.is_available(a));
    cluster.heal();
    assert!(repair(&mut cluster, c));
    assert_no_divergence(&cluster);
}

/// Members 2 and 3 joined member 1. While they were down, member 1 was wiped or rolled back to
/// before they joined, and then served alone.
pub(super) fn cluster_with_reset_first_member(is_wiped: bool) -> Cluster {
    let mut cluster = Cluster::with_config(1, with_self_healing);
    put_keys(&cluster, 1, "first", 3);
    let copy = if is_wiped { vec![(1, Files::new())] } else { copy_disks(&cluster, &[1]) };
    for tag in [2, 3] {
        cluster.add_learner(tag, 1);
        cluster.run(HEALTH_INTERVAL * 2);
        let promote = pb::MemberPromoteRequest { id: cluster.nodes[&tag].member_id() };
        cluster.nodes[&1].member_promote(&Caller::Internal, promote).block_on(&cluster).unwrap();
    }
    put_keys(&cluster, 1, "later", 5);
    cluster.kill(2);
    cluster.kill(3);
    roll_back(&mut cluster, &copy);
    cluster.start(1);
    put_keys(&cluster, 1, "alone", 20);
    cluster.start(2);
    cluster.start(3);
    cluster
}

#[test]
fn member_reset_to_a_single_node_rejects_clients_and_blocks_no_peers() {
    for (is_wiped, kind) in [(true, Kind::Origin), (false, Kind::Entries)] {
        let mut cluster = cluster_with_reset_first_member(is_wiped);
        cluster.run(SECOND);
        assert_rejects_clients(&cluster, 1, kind);
        assert_eq!(count_keys(&cluster, 2, "later", false), Ok(5));
        // Member 1 knows its peers only from its divergence log.
        cluster.kill(1);
        cluster.disk(1).open(REPLACE_FILE, true).unwrap();
        assert!(repair(&mut cluster, 1));
        assert_no_divergence(&cluster);
    }
}

#[test]
fn idle_majority_that_lost_its_log_tail_is_detected_as_divergence() {
    let (mut cluster, [a, b, c]) = three_members(with_self_healing);
    let copies = copy_disks(&cluster, &[a, b]);
    for tag in [a, b, c] {
        cluster.kill(tag);
    }
    for tag in [a, b] {
        cluster.start(tag);
    }
    cluster.run(SECOND * 2);
    cluster.start(c);
    put_keys(&cluster, a, "precious", 5);
    cluster.kill(c);
    roll_back(&mut cluster, &copies);
    for tag in [a, b] {
        cluster.start(tag);
    }
    cluster.run(SECOND * 2);
    cluster.start(c);
    cluster.run(SECOND * 2);
    assert_rejects_clients(&cluster, c, Kind::Entries);
}

#[test]
fn removed_members_do_not_outvote_a_member_after_force_new_cluster() {
    let (mut cluster, [a, b, c]) = cluster_with_lost_commits(with_self_healing, 2);
    cluster.start(c);
    assert_rejects_clients(&cluster, c, Kind::Entries);
    [a, b, c].into_iter().for_each(|tag| cluster.kill(tag));
    cluster.start_with(c, |config| config.force_new_cluster = true).unwrap();
    cluster.run(SECOND);
    cluster.start(a);
    cluster.start(b);
    cluster.run(SECOND * 3);
    assert_eq!(count_keys(&cluster, c, "precious", false), Ok(20));
    for tag in [a, b] {
        assert_eq!(cluster.nodes[&tag].stopped().block_on(&cluster), StopReason::Removed);
    }
}

#[test]
fn a_wiped_member_elects_no_leader_until_it_is_repaired() {
    for state in [InitialClusterState::Existing, InitialClusterState::New] {
        let (mut cluster, [a, b, c]) = three_members(with_self_healing);
        cluster.partition(&[a, b], &[c]);
        put_keys(&cluster, a, "acknowledged", 5);
        roll_back(&mut cluster, &[(b, Files::new())]);
        cluster.partition(&[a], &[c]);
        if state == InitialClusterState::New {
            // No peer responds to its bootstrap check at startup.
            cluster.start_with(b, |config| config.self_healing = true).unwrap();
            assert_matches!(cluster.nodes[&b].stopped().block_on(&cluster), StopReason::Corrupt(_));
            cluster.stop(b);
        }
        cluster.config_hook = |config| {
            with_self_healing(config);
            config.initial_cluster_state = InitialClusterState::Existing;
        };
        assert!(!repair(&mut cluster, b), "the others are no majority");
        assert!(state == InitialClusterState::New || files(cluster.disk(b)).is_empty());
        cluster.heal();
        assert!(repair(&mut cluster, b));
        assert_eq!(count_keys(&cluster, b, "acknowledged", false), Ok(5));
        assert_no_divergence(&cluster);
    }
}

#[test]
fn rolled_back_member_does_not_acknowledge_a_deposed_leader() {
    let (mut cluster, [a, b, c]) = three_members(|config| config.election_timeout = SECOND);
    let copy = copy_disks(&cluster, &[b]);
    cluster.partition(&[a], &[b, c]);
    cluster.run(SECOND + FEW_HEARTBEATS);
    cluster.nodes[&c].campaign().block_on(&cluster);
    cluster.run_until("a new leader", |_| cluster.leader() != a);
    cluster.put(c, "acknowledged/0", "");
    roll_back(&mut cluster, &copy);
    // The new leader sends no requests, but still responds.
    cluster.drop_messages(move |sent| {
        (sent.from == c && !sent.is_response) || [sent.from, sent.to] == [a, c]
    });
    assert!(cluster.nodes[&a].handles.leader_state.role().is_leader);
    let committed = cluster.nodes[&a].progress().committed;
    let deposed = cluster.nodes[&a].clone();
    let put = pb::PutRequest { key: "lost".into(), ..Default::default() };
    drop(cluster.spawn_on(a, async move { deposed.put(&Caller::Internal, put).await }));
    cluster.start(b);
    cluster.run(SECOND / 2);
    assert_eq!(cluster.nodes[&a].progress().committed, committed);
}

#[test]
fn a_failed_start_changes_no_identity_and_leaves_an_empty_directory_empty() {
    let (mut cluster, [a, b, _]) = three_members(with_self_healing);
    cluster.stop(a);
    cluster.stop(b);
    restore_files(cluster.disk(b), &files(cluster.disk(a)), "");
    assert!(cluster.try_start(b).unwrap_err().to_string().contains("not of the same member"));
    cluster.start_with(b, |config| config.force_new_cluster = true).unwrap();
    assert_eq!(count_keys(&cluster, b, "first", false), Ok(3));

    restore_files(cluster.disk(a), &Files::new(), "");
    cluster.start_with(a, |config| config.initial_cluster.clear()).unwrap_err();
    assert_eq!(files(cluster.disk(a)), Files::new());
}
