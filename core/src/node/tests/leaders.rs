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
