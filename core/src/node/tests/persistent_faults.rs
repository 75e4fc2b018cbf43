//! A healthy majority keeps serving while another member has a persistent fault.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_api::sync::Mutex;

use super::cluster::Cluster;
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::node::NodeConfig;
use crate::platform::step::Tag;

const SECOND: Duration = Duration::from_secs(1);
const FOREVER: Duration = Duration::from_secs(1_000_000);

/// Clusters of three with several seeds, with and without pre-votes, each with its leader.
fn clusters() -> impl Iterator<Item = (Cluster, Tag)> {
    let settings: [fn(&mut NodeConfig); 2] = [|_| (), |config| config.pre_vote = false];
    (0..6).map(move |seed| {
        let cluster = Cluster::seeded(seed as u64, 3, settings[seed % 2]);
        cluster.run(SECOND);
        let leader = cluster.leader();
        (cluster, leader)
    })
}

/// Asserts that all members except `faulty` serve within three attempts, and then keep serving.
#[track_caller]
fn assert_majority_available(cluster: &Cluster, faulty: Tag) {
    let others = cluster.others(faulty);
    assert!((0..3).any(|_| cluster.is_available(others[0])), "the majority does not serve");
    for _ in 0..3 {
        cluster.run(SECOND);
        assert!(others.iter().all(|tag| cluster.is_available(*tag)), "the majority stops serving");
    }
    assert!(!cluster.nodes[&faulty].info().is_leader, "the faulty member leads");
}

#[test]
fn a_leader_that_receives_nothing_is_replaced() {
    for (cluster, leader) in clusters() {
        cluster.drop_messages(move |sent| sent.to == leader);
        // Two election timeouts until the leader steps down, and at most two until another
        // campaigns.
        cluster.run(Duration::from_millis(450));
        assert_ne!(cluster.leader(), leader);
        assert_majority_available(&cluster, leader);
        cluster.heal();
        assert!((0..3).any(|_| cluster.is_available(leader)));
    }
}

#[test]
fn a_leader_that_receives_no_requests_transfers_leadership() {
    for (cluster, leader) in clusters() {
        cluster.drop_messages(move |sent| sent.to == leader && !sent.is_response);
        assert_majority_available(&cluster, leader);
    }
}

#[test]
fn unreachable_leader_transfers_leadership_to_its_one_reachable_follower() {
    for (cluster, leader) in clusters() {
        let apart = cluster.others(leader)[1];
        cluster.drop_messages(move |sent| {
            sent.to == leader && !sent.is_response || (sent.from, sent.to) == (leader, apart)
        });
        assert_majority_available(&cluster, leader);
    }
}

#[test]
fn a_follower_whose_requests_are_dropped_does_not_depose_the_leader() {
    for (cluster, leader) in clusters() {
        let (follower, term) = (cluster.others(leader)[0], cluster.nodes[&leader].info().term);
        cluster.drop_messages(move |sent| sent.from == follower && !sent.is_response);
        assert!(!(0..3).any(|_| cluster.is_available(follower)));
        assert_majority_available(&cluster, follower);
        assert_eq!(cluster.nodes[&leader].info().term, term);
    }
}

#[test]
fn a_leader_whose_disk_hangs_transfers_leadership() {
    for (cluster, leader) in clusters() {
        cluster.slow_down(leader, "wal", FOREVER);
        assert_majority_available(&cluster, leader);
    }
}

#[test]
fn a_leader_that_stepped_down_keeps_its_term_and_can_be_reelected() {
    for (mut cluster, leader) in clusters() {
        let (others, term) = (cluster.others(leader), cluster.nodes[&leader].info().term);
        others.iter().for_each(|tag| cluster.kill(*tag));
        // This uncommitted write makes the leader's log the longest.
        assert!(!cluster.is_available(leader));
        let info = cluster.nodes[&leader].info();
        assert_eq!((info.is_leader, info.term, info.proposals_pending), (false, term, 0));
        cluster.start(others[0]);
        assert!((0..3).any(|_| cluster.is_available(others[0])));
        assert_eq!(cluster.leader(), leader);
    }
}

#[test]
fn unelectable_member_with_a_longer_log_delays_elections_only_briefly() {
    for (mut cluster, leader) in clusters() {
        let others = cluster.others(leader);
        others.iter().for_each(|tag| cluster.kill(*tag));
        assert!(!cluster.is_available(leader));
        cluster.drop_messages(move |sent| sent.from == leader && !sent.is_response);
        others.iter().for_each(|tag| cluster.start(*tag));
        assert_majority_available(&cluster, leader);
    }
}

#[test]
fn a_leader_serves_over_round_trips_of_several_election_timeouts() {
    for (cluster, leader) in clusters() {
        for millis in (10..=150).step_by(10) {
            cluster.set_delay(Duration::from_millis(millis));
            cluster.run(SECOND / 2);
        }
        assert!((1..=3).all(|tag| cluster.is_available(tag)));
        assert_eq!(cluster.leader(), leader);
    }
}

/// Restarts a lagging member under steady writes of `value`, while a snapshot transfer takes longer
/// than several snapshot intervals. Returns how many transfers the leader began.
fn count_catch_up_snapshots(value: &'static str) -> usize {
    let mut cluster = Cluster::with_config(3, |config| {
        (config.snapshot_count, config.snapshot_catchup_entries) = (20, 5);
        config.limits.snapshot_chunk_bytes = 100;
        config.quota_backend_bytes = 1 << 20;
    });
    let transfers = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = transfers.clone();
    cluster.set_routing_hook(move |sent, _| {
        let Request::Snapshot(chunk) = sent.request else { return Some(Duration::ZERO) };
        seen.lock().insert(chunk.transfer);
        Some(SECOND / 80)
    });
    cluster.run(SECOND);
    let leader = cluster.leader();
    let away = cluster.others(leader)[0];
    cluster.kill(away);
    (0..200).for_each(|number| cluster.put(leader, format!("{number:0100}"), ""));
    cluster.start(away);
    for _ in 0..1_000 {
        // Deleting a missing key fills the log, but not the database.
        let node = cluster.nodes[&leader].clone();
        let request = pb::DeleteRangeRequest { key: value.into(), ..Default::default() };
        let delete = async move { node.delete_range(&Caller::Internal, request).await };
        cluster.run_on(leader, delete).expect("the majority serves");
    }
    cluster.drop_messages(|_| false);
    assert!((0..5).any(|_| cluster.is_available(away)));
    transfers.lock().len()
}

#[test]
fn log_is_retained_up_to_a_limit_during_a_snapshot_transfer() {
    assert_eq!(count_catch_up_snapshots("small"), 1);
    assert!(count_catch_up_snapshots("large".repeat(10_000).leak()) > 1);
}

#[test]
fn a_lost_snapshot_chunk_is_retransmitted_within_seconds() {
    for drops_responses in [false, true] {
        let mut cluster = Cluster::with_config(3, |config| {
            (config.snapshot_count, config.snapshot_catchup_entries) = (20, 5);
        });
        cluster.run(SECOND);
        let leader = cluster.leader();
        let away = cluster.others(leader)[0];
        cluster.kill(away);
        (0..200).for_each(|number| cluster.put(leader, number.to_string(), ""));
        cluster.run(SECOND);
        cluster.drop_messages(move |sent| {
            matches!(sent.request, Request::Snapshot(_)) && sent.is_response == drops_responses
        });
        cluster.start(away);
        cluster.run(SECOND);
        assert!(!cluster.is_available(away));
        cluster.heal();
        cluster.run(SECOND * 4);
        assert!(cluster.is_available(away));
    }
}
