//! Tests that copies started with `--force-new-cluster` and unknown peers have no lasting effect,
//! and that a diverged member keeps its files.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::cluster::{Cluster, HEALTH_INTERVAL, RunOnCluster, url};
use super::divergence::{
    assert_rejects_clients, count, fill, grown_and_rolled_back, repair, roll_back, stored_keys,
    three_members, with_only_copy, with_self_healing, with_snapshots,
};
use super::lost_logs::Files;
use crate::api::coraclepb::finding::Kind;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::backend::Bucket;
use crate::error::Error;
use crate::node::REPLACE_FILE;
use crate::platform::Disk;
use crate::platform::step::Tag;

const SECOND: Duration = Duration::from_secs(1);

fn add_voter(cluster: &mut Cluster, tag: Tag) {
    cluster.add_learner(tag, 1);
    cluster.run(HEALTH_INTERVAL * 2);
    let promote = pb::MemberPromoteRequest { id: cluster.nodes[&tag].member_id() };
    cluster.nodes[&1].member_promote(&Caller::Internal, promote).on(cluster).unwrap();
}

#[test]
fn after_force_new_cluster_a_member_does_not_contact_its_former_peers() {
    let (mut cluster, [.., forced]) = three_members(with_self_healing);
    cluster.kill(forced);
    cluster.run(SECOND);
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    cluster.drop_messages(move |sent| {
        counted.fetch_add(usize::from(sent.from == forced && !sent.is_response), Ordering::Relaxed);
        sent.to == forced
    });
    cluster.start_with(forced, |config| config.force_new_cluster = true).unwrap();
    cluster.run(SECOND * 3);
    assert_eq!(count(&cluster, forced, "first", false), Ok(3));
    assert_eq!(calls.load(Ordering::Relaxed), 0);
}

#[test]
fn an_outvoted_unknown_peer_is_reported_while_active_and_then_forgotten() {
    let mut cluster = Cluster::with(1, with_self_healing);
    add_voter(&mut cluster, 2);
    fill(&cluster, 1, "former", 2);
    cluster.kill(2);
    roll_back(&mut cluster, &[(1, Files::new())]);
    cluster.start(1);
    add_voter(&mut cluster, 3);
    add_voter(&mut cluster, 4);
    cluster.start(2);
    cluster.run(SECOND * 5);
    let standing = cluster.nodes[&1].reporter().divergence_status();
    assert!(!standing.is_rejecting && standing.divergences[0].is_outvoted, "{standing:?}");

    cluster.kill(2);
    cluster.kill(1);
    cluster.start(1);
    cluster.run(SECOND * 2);
    assert_eq!(cluster.nodes[&1].reporter().divergence_status().divergences, []);
}

#[test]
fn a_diverged_member_does_not_count_towards_the_quorum_of_a_membership_change() {
    let (mut cluster, [a, b, diverged]) = with_only_copy(with_self_healing, 2);
    cluster.start(diverged);
    cluster.run(HEALTH_INTERVAL * 2 + SECOND);
    let node = &cluster.nodes[&a];
    let remove = |tag: Tag| {
        let request = pb::MemberRemoveRequest { id: cluster.nodes[&tag].member_id() };
        node.member_remove(&Caller::Internal, request).on(&cluster).err()
    };
    let add = |is_learner| {
        let request = pb::MemberAddRequest { peer_ur_ls: vec![url(4)], is_learner };
        node.member_add(&Caller::Internal, request).on(&cluster).err()
    };
    assert_eq!([remove(b), add(false)], [Some(Error::Unhealthy), Some(Error::Unhealthy)]);
    assert_eq!([add(true), remove(diverged)], [None, None]);
}

#[test]
fn a_diverged_member_keeps_rejecting_clients_when_its_peers_go_silent() {
    let mut cluster = grown_and_rolled_back(false);
    cluster.run(SECOND);
    cluster.kill(2);
    cluster.kill(3);
    cluster.run(SECOND * 10);
    assert_rejects_clients(&cluster, 1, Kind::Entries);

    cluster.kill(1);
    cluster.start_with(1, |config| config.force_new_cluster = true).unwrap();
    cluster.run(SECOND);
    assert_eq!(count(&cluster, 1, "alone", false), Ok(20));
}

#[test]
fn a_diverged_member_accepts_no_snapshot_from_a_repaired_leader() {
    let mut cluster = Cluster::with(5, |config| {
        with_snapshots(config);
        config.revision_times = true;
        config.compare_interval = SECOND * 10;
    });
    let leader = cluster.leader();
    let [repaired, diverged, ..] = cluster.others(leader)[..] else { unreachable!() };
    fill(&cluster, leader, "first", 3);
    let backend = &cluster.nodes[&diverged].handles.state.backend;
    backend.put(Bucket::AuthRoles, "role".into(), "".into());
    backend.write_checksum.take();
    cluster.run(SECOND * 12);
    cluster
        .until("the refusal", |nodes| nodes[&diverged].reporter().divergence_status().is_rejecting);
    fill(&cluster, leader, "later", 40);

    cluster.kill(repaired);
    cluster.disk(repaired).open(REPLACE_FILE, true).unwrap();
    assert!(repair(&mut cluster, repaired));
    cluster.run(SECOND);
    let target_id = cluster.nodes[&repaired].member_id();
    let request = pb::MoveLeaderRequest { target_id };
    cluster.nodes[&leader].move_leader(&Caller::Internal, request).on(&cluster).unwrap();
    cluster.run(SECOND * 3);
    assert_eq!(stored_keys(&cluster, diverged), 3);
    assert_rejects_clients(&cluster, diverged, Kind::Stored);
}
