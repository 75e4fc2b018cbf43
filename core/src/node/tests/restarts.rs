//! Tests members that are killed and restarted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::cluster::{Cluster, TestNode};
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::cluster::MemberIdentity;
use crate::platform::step::Tag;

/// Isolates member `tag`, writes enough that it needs a snapshot, and lets it catch up.
fn catch_up_by_snapshot(cluster: &Cluster, tag: Tag) {
    cluster.drop_messages(move |sent| sent.from == tag || sent.to == tag);
    let leader = cluster.others(tag)[0];
    for n in 0..50 {
        cluster.put(leader, format!("k{n}"), "v");
    }
    // The leader does not purge entries that are still in flight to the member.
    cluster.run(Duration::from_secs(1));
    cluster.heal();
    cluster.run_until("it has caught up", |nodes| {
        nodes[&tag].handles.state.store.current_revision()
            == nodes[&leader].handles.state.store.current_revision()
    });
    let meters = cluster.nodes[&tag].metrics();
    let from = |leader: &Tag| meters.peer(cluster.nodes[leader].member_id());
    let others = cluster.others(tag);
    let received = others.iter().map(|tag| from(tag).snapshots_received.get()).max();
    assert_ne!(received, Some(0), "it needed no snapshot");
}

fn cluster_with_short_log() -> Cluster {
    Cluster::with_config(3, |config| {
        config.snapshot_count = 10;
        config.snapshot_catchup_entries = 5;
    })
}

fn wait_for_common_leader(cluster: &Cluster) {
    cluster.run_until("all name one leader", |nodes| {
        let leaders: Vec<u64> = nodes.values().map(|node| node.info().leader).collect();
        leaders[0] != 0 && leaders.iter().all(|leader| *leader == leaders[0])
    });
}

#[test]
fn cl_02_a_member_that_installed_a_snapshot_keeps_its_identity() {
    let mut cluster = cluster_with_short_log();
    let ids: Vec<u64> = cluster.nodes.values().map(|node| node.member_id()).collect();
    let follower = cluster.others(cluster.leader())[0];
    catch_up_by_snapshot(&cluster, follower);
    // Checked before a restart, which would correct a wrong identity.
    let stored = MemberIdentity::load(&cluster.nodes[&follower].handles.state.backend)
        .expect("a whole record");
    assert_eq!(stored.expect("an identity").member_id, cluster.nodes[&follower].member_id());
    cluster.kill(follower);
    cluster.start(follower);
    let after: Vec<u64> = cluster.nodes.values().map(|node| node.member_id()).collect();
    assert_eq!(after, ids);
    wait_for_common_leader(&cluster);
    cluster.put(follower, "after", "v");
}

#[test]
fn cl_02_data_with_the_wrong_identity_is_repaired() {
    let mut cluster = cluster_with_short_log();
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    cluster.run_until("it knows the members", |nodes| {
        !nodes[&follower].handles.state.members.is_empty()
    });
    cluster.run(Duration::from_secs(1));
    let id = cluster.nodes[&follower].member_id();
    // Stores the leader's identity, as early builds of 0.1.0 did after installing a snapshot.
    let node = &cluster.nodes[&follower];
    let leaders = MemberIdentity {
        member_id: cluster.nodes[&leader].member_id(),
        cluster_id: node.cluster_id(),
    };
    leaders.store(&node.handles.state.backend);
    node.handles.state.backend.flush().expect("memory takes what it is given");
    cluster.kill(follower);
    cluster.start(follower);
    assert_eq!(cluster.nodes[&follower].member_id(), id);
    wait_for_common_leader(&cluster);
}

#[test]
fn replacement_keeps_its_id_if_restarted_before_peers_reach_it() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let replaced = cluster.others(leader)[0];
    cluster.run(Duration::from_secs(1));
    let former = cluster.nodes[&replaced].member_id();
    cluster.kill(replaced);
    // The new member can send requests to its peers, but receives no requests from them.
    cluster.drop_messages(move |sent| sent.to == replaced && !sent.is_response);
    cluster.replace_and_join(replaced, former, leader);
    cluster.run(Duration::from_secs(1));
    let id = cluster.nodes[&replaced].member_id();
    assert_ne!(id, former);
    cluster.kill(replaced);
    cluster.start(replaced);
    assert_eq!(cluster.nodes[&replaced].member_id(), id);
    cluster.heal();
    wait_for_common_leader(&cluster);
    cluster.put(replaced, "after", "v");
}

#[test]
fn replacement_does_not_adopt_the_removed_id_from_a_lagging_peer() {
    for has_run in [true, false] {
        let mut cluster = Cluster::with_config(5, |config| config.strict_reconfig_check = false);
        let leader = cluster.leader();
        let [replaced, lagging, ..] = cluster.others(leader)[..] else { panic!("five members") };
        cluster.run(Duration::from_secs(1));
        let mut former = cluster.nodes[&replaced].member_id();
        cluster.kill(replaced);
        if !has_run {
            cluster.replace_member(replaced, former, leader);
            cluster.run(Duration::from_secs(1));
            let listed = cluster.nodes[&lagging].handles.state.members.list();
            former = listed.iter().find(|member| member.name.is_empty()).unwrap().id;
        }
        // For a while, the new member reaches only the member that has missed the replacement.
        let minority = [replaced, lagging];
        let executor = cluster.executor.clone();
        let end = executor.now() + Duration::from_secs(if has_run { 20 } else { 8 });
        cluster.drop_messages(move |sent| {
            executor.now() < end && minority.contains(&sent.from) != minority.contains(&sent.to)
        });
        cluster.replace_member(replaced, former, leader);
        if has_run {
            let error = cluster.try_start(replaced).unwrap_err().to_string();
            assert!(error.contains("only a minority of the members responds"), "{error}");
        }
        cluster.start(replaced);
        assert_ne!(cluster.nodes[&replaced].member_id(), former);
        wait_for_common_leader(&cluster);
        cluster.put(replaced, "after", "v");
    }
}

#[test]
fn kv_07_a_voter_honours_the_leader_lease_across_a_restart() {
    for seed in 1..=10 {
        let mut cluster = Cluster::seeded(seed, 3, |config| config.lease_reads = true);
        let leader = cluster.leader();
        let [restarted, isolated] = cluster.others(leader)[..] else { panic!("three members") };
        cluster.put(leader, "key", "old");
        // Let all members catch up.
        cluster.run(Duration::from_secs(2));
        // One follower is isolated from the leader; the other one keeps the leader's quorum.
        cluster.drop_messages(move |sent| {
            [leader, isolated].contains(&sent.from) && [leader, isolated].contains(&sent.to)
        });
        cluster.run(Duration::from_secs(2));
        assert_eq!(cluster.leader(), leader);
        assert!(reads_locally(&mut cluster, leader), "the leader has a lease");
        // Restart the connected follower. From now on it receives only the isolated follower's
        // messages, and the leader's response to its startup check for lost entries.
        cluster.kill(restarted);
        cluster.drop_messages(move |sent| {
            let is_query = sent.from == restarted && matches!(sent.request, Request::PreVote(_));
            let is_reply = sent.to == restarted && sent.is_response;
            [sent.from, sent.to].contains(&leader) && !is_query && !is_reply
        });
        cluster.start(restarted);
        let others = [restarted, isolated];
        let leads = |nodes: &BTreeMap<Tag, Arc<TestNode>>, tag: Tag| {
            nodes[&tag].handles.leader_state.role().is_leader
        };
        cluster
            .run_until("another leader", |nodes| others.iter().any(|other| leads(nodes, *other)));
        let next = others.into_iter().find(|other| leads(&cluster.nodes, *other));
        cluster.put(next.expect("one of them leads"), "key", "new");
        assert!(!reads_locally(&mut cluster, leader), "the former leader read an old value");
    }
}

/// Whether member `tag` serves a linearizable read without contacting another member.
fn reads_locally(cluster: &mut Cluster, tag: Tag) -> bool {
    let node = cluster.nodes[&tag].clone();
    let mut read = cluster.spawn_on(tag, async move {
        node.range(&Caller::Internal, pb::RangeRequest { key: "key".into(), ..Default::default() })
            .await
    });
    cluster.run(Duration::from_micros(100));
    read.try_recv().expect("the member runs").is_some_and(|result| result.is_ok())
}

#[test]
fn a_restarted_single_voter_is_ready_for_clients_when_it_leads() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(1));
    cluster.kill(1);
    cluster.slow_down(1, "wal", Duration::from_millis(20));
    cluster.start(1);
    let node = cluster.nodes[&1].clone();
    assert!(cluster.run_on(1, async move {
        node.wait_until_published().await;
        node.has_leader()
    }));
}

#[test]
fn a_node_releases_its_disk_after_shutdown() {
    let mut cluster = Cluster::with_config(3, |config| config.self_healing = true);
    for tag in 1..=3 {
        cluster.put(tag, "k", "v");
    }
    for tag in 1..=3 {
        let node = cluster.nodes.remove(&tag).unwrap();
        let platform = Arc::downgrade(&node.handles.platform);
        let backend = Arc::downgrade(&node.handles.state.backend);
        cluster.run_on(tag, async move { node.shutdown().await });
        cluster.run(Duration::from_secs(10));
        assert_eq!((platform.strong_count(), backend.strong_count()), (0, 0));
    }
}
