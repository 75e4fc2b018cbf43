//! Tests how members treat unknown, former and diverged peers, as after `--force-new-cluster`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::cluster::{Cluster, HEALTH_INTERVAL, RunOnCluster, url};
use super::divergence::{
    assert_rejects_clients, cluster_with_lost_commits, cluster_with_reset_first_member, count_keys,
    put_keys, repair, roll_back, stored_keys, three_members, with_self_healing, with_snapshots,
};
use super::lost_logs::Files;
use crate::api::coraclepb::divergence_evidence::Kind;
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
    cluster.nodes[&1].member_promote(&Caller::Internal, promote).block_on(cluster).unwrap();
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
    assert_eq!(calls.swap(0, Ordering::Relaxed), 2, "it asks each peer before it starts");
    cluster.run(SECOND * 3);
    assert_eq!(count_keys(&cluster, forced, "first", false), Ok(3));
    assert_eq!(calls.load(Ordering::Relaxed), 0);
}

#[test]
fn diverged_unknown_peer_is_reported_only_while_it_is_running() {
    let mut cluster = Cluster::with_config(1, with_self_healing);
    add_voter(&mut cluster, 2);
    put_keys(&cluster, 1, "former", 2);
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
fn diverged_member_does_not_count_towards_membership_change_quorum() {
    let (mut cluster, [a, b, diverged]) = cluster_with_lost_commits(with_self_healing, 2);
    cluster.start(diverged);
    cluster.run(HEALTH_INTERVAL * 2 + SECOND);
    let node = &cluster.nodes[&a];
    let remove = |tag: Tag| {
        let request = pb::MemberRemoveRequest { id: cluster.nodes[&tag].member_id() };
        node.member_remove(&Caller::Internal, request).block_on(&cluster).err()
    };
    let add = |is_learner| {
        let request = pb::MemberAddRequest { peer_ur_ls: vec![url(4)], is_learner };
        node.member_add(&Caller::Internal, request).block_on(&cluster).err()
    };
    assert_eq!([remove(b), add(false)], [Some(Error::Unhealthy), Some(Error::Unhealthy)]);
    assert_eq!([add(true), remove(diverged)], [None, None]);
}

#[test]
fn diverged_member_keeps_rejecting_clients_while_peers_are_unreachable() {
    let mut cluster = cluster_with_reset_first_member(false);
    cluster.run(SECOND);
    cluster.kill(2);
    cluster.kill(3);
    cluster.run(SECOND * 10);
    assert_rejects_clients(&cluster, 1, Kind::Entries);

    cluster.kill(1);
    cluster.start_with(1, |config| config.force_new_cluster = true).unwrap();
    cluster.run(SECOND);
    assert_eq!(count_keys(&cluster, 1, "alone", false), Ok(20));
}

#[test]
fn a_diverged_member_accepts_no_snapshot_from_a_repaired_leader() {
    let mut cluster = Cluster::with_config(5, |config| {
        with_snapshots(config);
        config.revision_times = true;
        config.compare_interval = SECOND * 10;
    });
    let leader = cluster.leader();
    let [repaired, diverged, ..] = cluster.others(leader)[..] else { unreachable!() };
    put_keys(&cluster, leader, "first", 3);
    let backend = &cluster.nodes[&diverged].handles.state.backend;
    backend.put(Bucket::AuthRoles, "role".into(), "".into());
    backend.write_checksum.take();
    cluster.run(SECOND * 12);
    cluster.run_until("the refusal", |nodes| {
        nodes[&diverged].reporter().divergence_status().is_rejecting
    });
    put_keys(&cluster, leader, "later", 40);

    cluster.kill(repaired);
    cluster.disk(repaired).open(REPLACE_FILE, true).unwrap();
    assert!(repair(&mut cluster, repaired));
    cluster.run(SECOND);
    let target_id = cluster.nodes[&repaired].member_id();
    let request = pb::MoveLeaderRequest { target_id };
    cluster.nodes[&leader].move_leader(&Caller::Internal, request).block_on(&cluster).unwrap();
    cluster.run(SECOND * 3);
    assert_eq!(stored_keys(&cluster, diverged), 3);
    assert_rejects_clients(&cluster, diverged, Kind::Stored);
}
