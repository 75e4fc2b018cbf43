//! Tests which members win elections, and how quickly.

use std::time::Duration;

use super::cluster::Cluster;
use crate::api::coraclepb::{Vote, VoteRequest};
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;

/// Without pre-votes, each campaign of a member that cannot win raises the term.
#[test]
fn lagging_member_does_not_block_an_election() {
    let mut waits = Duration::ZERO;
    for seed in 1..=40 {
        let mut cluster = Cluster::seeded(seed, 3, |config| config.pre_vote = false);
        let leader = cluster.leader();
        let lacking = cluster.others(leader)[0];
        cluster.drop_messages(move |sent| sent.from == lacking || sent.to == lacking);
        cluster.put(leader, "a", "1");
        cluster.kill(leader);
        // Persisting a vote takes almost half an election timeout.
        for member in cluster.others(leader) {
            cluster.slow_down(member, "wal", Duration::from_millis(40));
        }
        cluster.heal();
        let begin = cluster.executor.now();
        cluster.run_until("a leader", |nodes| {
            nodes.values().any(|node| node.handles.leader_state.role().is_leader)
        });
        waits += cluster.executor.now() - begin;
    }
    // If the lagging member campaigned again before the others, this would take three times as
    // long.
    assert!(waits < Duration::from_secs(70), "{waits:?}");
}

#[test]
fn member_campaigns_in_a_later_term_than_rejected_candidates() {
    let cluster = Cluster::with_config(3, |config| config.pre_vote = false);
    let voter = cluster.others(cluster.leader())[0];
    cluster.run(Duration::from_secs(1));
    cluster.drop_messages(|_| true);
    cluster.run(Duration::from_millis(300));
    let node = cluster.nodes[&voter].clone();
    let vote = Some(Vote { term: 100, node_id: node.peer_ids()[0], committed: false });
    let without_log = VoteRequest { vote, ..Default::default() };
    let response =
        cluster.run_on(voter, async move { node.handles.consensus.vote(without_log).await });
    assert!(!response.unwrap().granted);
    cluster.run(Duration::from_millis(300));
    assert!(cluster.nodes[&voter].handles.leader_state.role().term > 100);
}

/// Until a restarted member has heard from a leader, it queries the others for their last log ids.
/// A response that shows a longer log counts like a rejected vote.
#[test]
fn restarted_lagging_members_do_not_block_an_election() {
    let mut waits = Duration::ZERO;
    for seed in 1..=40 {
        let mut cluster = Cluster::seeded(seed, 3, |config| config.pre_vote = false);
        let leader = cluster.leader();
        cluster.drop_messages(move |sent| sent.from == leader || sent.to == leader);
        // Only the leader gets this entry, so only it can win.
        let node = cluster.nodes[&leader].clone();
        let put = pb::PutRequest { key: "a".into(), ..Default::default() };
        drop(cluster.spawn_on(leader, async move { node.put(&Caller::Internal, put).await }));
        cluster.run(Duration::from_millis(20));
        for member in 1..=3 {
            cluster.kill(member);
            // Persisting a vote takes almost half an election timeout.
            cluster.slow_down(member, "wal", Duration::from_millis(40));
        }
        cluster.heal();
        let begin = cluster.executor.now();
        for member in 1..=3 {
            cluster.start(member);
        }
        cluster.run_until("a leader", |nodes| {
            nodes.values().any(|node| node.handles.leader_state.role().is_leader)
        });
        waits += cluster.executor.now() - begin;
    }
    assert!(waits < Duration::from_secs(20), "{waits:?}");
}

/// Tests rule 1 of the `raft` module. Kills several leaders in a row, because a random election
/// timeout that is not redrawn has an effect only after the first election.
#[test]
fn crashed_leader_is_replaced_soon_after_the_election_timeout() {
    let mut pauses = Vec::new();
    let mut cluster = Cluster::new(3);
    for _ in 0..25 {
        cluster.run(Duration::from_millis(500));
        let leader = cluster.wait_for_leader();
        let term = cluster.nodes[&leader].handles.leader_state.role().term;
        cluster.kill(leader);
        let begin = cluster.executor.now();
        let successor = cluster.wait_for_leader();
        pauses.push((cluster.executor.now() - begin).as_millis());
        assert_eq!(cluster.nodes[&successor].handles.leader_state.role().term, term + 1);
        cluster.start(leader);
    }
    pauses.sort_unstable();
    // The election timeout is 100 ms, and an election takes up to 10 ms.
    assert!(pauses[0] >= 100 && pauses[12] <= 130 && pauses[24] <= 160, "{pauses:?}");
}

#[test]
fn failover_is_fast_if_the_leader_fails_right_after_its_election() {
    for seed in 1..=10 {
        let mut cluster = Cluster::seeded(seed, 5, |_| ());
        cluster.run(Duration::from_millis(500));
        cluster.kill(cluster.wait_for_leader());
        let leader = cluster.wait_for_leader();
        cluster.run(Duration::from_millis(10));
        cluster.kill(leader);
        let begin = cluster.executor.now();
        cluster.wait_for_leader();
        let pause = (cluster.executor.now() - begin).as_millis();
        assert!((100..=160).contains(&pause), "seed {seed}: {pause} ms");
    }
}
