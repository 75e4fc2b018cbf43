//! Tests which leader the members report.

use std::time::Duration;

use super::cluster::{Cluster, SentMessage};
use crate::platform::step::Tag;

/// The leader ID that each of `members` reports; 0 if it reports none.
fn reported_leaders(cluster: &Cluster, members: &[Tag]) -> Vec<u64> {
    members.iter().map(|member| cluster.nodes[member].info().leader).collect()
}

#[test]
fn w_06_no_member_reports_a_leader_without_a_quorum() {
    let cluster = Cluster::new(4);
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    let inside = [leader, follower];
    cluster.drop_messages(move |SentMessage { from, to, .. }| {
        inside.contains(&from) != inside.contains(&to)
    });
    // The leader and its follower detect the quorum loss only after a delay, although they stay
    // connected to each other.
    cluster
        .run_until("neither of them names it", |_| reported_leaders(&cluster, &inside) == [0, 0]);
    cluster.run(Duration::from_secs(2));
    assert_eq!(reported_leaders(&cluster, &[1, 2, 3, 4]), [0; 4]);
    cluster.heal();
    cluster.run_until("all name one leader", |_| {
        let named = reported_leaders(&cluster, &[1, 2, 3, 4]);
        named[0] != 0 && named.iter().all(|leader| *leader == named[0])
    });
}

/// A node's random numbers decide when it campaigns, and openraft draws from the same sequence. If
/// an openraft update draws more or fewer numbers, every seed produces different elections: runs
/// that the laboratory saved with the previous release replay differently, and lessons must be
/// played again. `preserve_seeded_elections` repeats a draw that openraft no longer makes.
#[test]
fn openraft_draws_as_many_random_numbers_as_before() {
    let mut cluster = Cluster::seeded(1, 3, |_| ());
    let first = cluster.leader();
    let followers = cluster.others(first);
    cluster.kill(first);
    cluster.run_until("another leader", |nodes| {
        nodes.values().any(|node| node.handles.leader_state.role().is_leader)
    });
    let second = cluster.leader();
    let drawn = |member: &Tag| (*member == second, cluster.openraft_random_draws(*member, 1));
    let mut drawn: Vec<_> = followers.iter().map(drawn).collect();
    drawn.sort_unstable();
    assert_eq!(drawn, [(false, 5), (true, 5)]);
}
