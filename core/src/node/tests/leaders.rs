//! Which member the others take for their leader.

use std::time::Duration;

use super::cluster::{Cluster, Sent};
use crate::platform::step::Tag;

/// The leader that each of `members` names, by number; 0 if it names none.
fn named(cluster: &Cluster, members: &[Tag]) -> Vec<u64> {
    members.iter().map(|member| cluster.nodes[member].info().leader).collect()
}

#[test]
fn w_06_no_member_reports_a_leader_without_a_quorum() {
    let cluster = Cluster::new(4);
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    let inside = [leader, follower];
    cluster.lose(move |Sent { from, to, .. }| inside.contains(&from) != inside.contains(&to));
    // They notice only after some time. The follower hears the leader throughout.
    cluster.until("neither of them names it", |_| named(&cluster, &inside) == [0, 0]);
    cluster.run(Duration::from_secs(2));
    assert_eq!(named(&cluster, &[1, 2, 3, 4]), [0; 4]);
    cluster.heal();
    cluster.until("all name one leader", |_| {
        let named = named(&cluster, &[1, 2, 3, 4]);
        named[0] != 0 && named.iter().all(|leader| *leader == named[0])
    });
}

/// A node's random numbers decide when it stands for election, and openraft draws from the same
/// sequence. If an update of openraft draws more or fewer numbers, every seed has other elections:
/// runs that the laboratory saved with the former release take another course, and lessons must be
/// played again. `keep_elections_of_seeds` repeats a draw that openraft no longer makes.
#[test]
fn openraft_draws_as_many_random_numbers_as_before() {
    let mut cluster = Cluster::seeded(1, 3, |_| ());
    let first = cluster.leader();
    let followers = cluster.others(first);
    cluster.kill(first);
    cluster.until("another leader", |nodes| {
        nodes.values().any(|node| node.handles.leadership.role().is_leader)
    });
    let second = cluster.leader();
    let drawn = |member: &Tag| (*member == second, cluster.drawn_by_openraft(*member, 1));
    let mut drawn: Vec<_> = followers.iter().map(drawn).collect();
    drawn.sort_unstable();
    assert_eq!(drawn, [(false, 5), (true, 5)]);
}
