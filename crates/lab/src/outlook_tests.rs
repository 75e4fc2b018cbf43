//! Compares the outlook of random clusters with the result of trying every group of nodes.

use coracle_core::platform::SplitMix64;

use super::*;
use crate::protocol::{LinkView, Network};

/// A random state of the cluster, which may be one that cannot occur.
fn random_lab(random: &mut SplitMix64) -> Lab {
    let mut below = |limit: u64| random.next_u64() % limit;
    let count = 1 + below(7) as NodeNumber;
    let trouble = below(6);
    let mut nodes = Vec::new();
    for id in 1..=count {
        let condition = match below(12) {
            0 if trouble > 0 => Condition::Down,
            1 if trouble > 1 => Condition::Paused,
            2 if trouble > 2 => Condition::Starting,
            3 if trouble > 3 => Condition::Stopped("its disk is full".into()),
            _ => Condition::Up,
        };
        let role = match below(4) {
            0 => Role::Leader,
            1 => Role::Candidate,
            _ => Role::Follower,
        };
        let (member, term) = (u64::from(id) * 11, 1 + below(2));
        let disk_full = below(12) == 0;
        let usual = NodeView { clock_permille: 1000, ..Default::default() };
        nodes.push(NodeView { id, member, condition, role, term, disk_full, ..usual });
    }
    // Sometimes the last node is a learner, and sometimes a voter has no node.
    let mut voters: Vec<u64> = nodes.iter().map(|node| node.member).collect();
    if count > 1 && below(4) == 0 {
        voters.pop();
    }
    if below(8) == 0 {
        voters.push(999);
    }
    nodes.iter_mut().for_each(|node| node.voters.clone_from(&voters));
    let mut links = Vec::new();
    for from in 1..=count {
        for to in (1..=count).filter(|to| *to != from) {
            let own = (below(16) == 0).then(|| Network { loss_ppm: ALL_PPM, ..Default::default() });
            let cut = below(8) < trouble;
            if cut || own.is_some() {
                links.push(LinkView { from, to, cut, own });
            }
        }
    }
    Lab { nodes, links, heartbeat_ms: 100, election_ms: 600, ..Lab::default() }
}

/// Whether a message of `from` reaches `to`, and the answer arrives.
fn is_answered(lab: &Lab, from: NodeNumber, to: NodeNumber) -> bool {
    let is_broken = |way: &LinkView| {
        let is_between = (way.from, way.to) == (from, to) || (way.from, way.to) == (to, from);
        is_between && (way.cut || way.own.is_some_and(|own| own.loss_ppm == ALL_PPM))
    };
    !lab.links.iter().any(is_broken)
}

/// Whether `center` has a majority together with some group of nodes that all take part. Tries
/// every group.
fn has_majority(lab: &Lab, center: &NodeView, takes_part: impl Fn(&NodeView) -> bool) -> bool {
    (0..1_u32 << lab.nodes.len()).any(|group| {
        let chosen = |node: &&NodeView| group & (1 << (node.id - 1)) != 0;
        let members: Vec<&NodeView> = lab.nodes.iter().filter(chosen).collect();
        let has_center = members.iter().any(|node| node.id == center.id);
        let is_able = |node: &&&NodeView| {
            center.voters.contains(&node.member)
                && node.condition == Condition::Up
                && !node.disk_full
                && takes_part(node)
                && is_answered(lab, center.id, node.id)
        };
        let able = members.iter().filter(is_able).count();
        has_center && able == members.len() && able * 2 > center.voters.len()
    })
}

#[test]
fn the_outlook_promises_writes_exactly_if_a_majority_can_commit_them() {
    let mut random = SplitMix64(20);
    let mut seen = [0; 3];
    for number in 0..10_000 {
        let lab = random_lab(&mut random);
        let commits = lab.nodes.iter().any(|node| {
            node.role == Role::Leader && has_majority(&lab, node, |other| other.term <= node.term)
        });
        let possible = lab.nodes.iter().any(|node| has_majority(&lab, node, |_| true));
        let found = outlook(&lab);
        let (is_right, kind) = match found {
            Outlook::Commits { .. } => (commits, 0),
            Outlook::Uncertain { .. } | Outlook::Refused { .. } => (false, 0),
            Outlook::Waits => (!commits && possible, 1),
            Outlook::Blocked { .. } => (!possible, 2),
        };
        assert!(is_right, "number {number}: {found:?} of {lab:#?}");
        seen[kind] += 1;
    }
    assert!(seen.iter().all(|count| *count > 500), "too few of a kind: {seen:?}");
}

#[test]
fn the_buttons_ask_a_node_that_reaches_the_leader_or_can_elect_one() {
    let mut random = SplitMix64(21);
    let mut redirected = 0;
    for number in 0..10_000 {
        let lab = random_lab(&mut random);
        let runs = |it: &&NodeView| matches!(it.condition, Condition::Starting | Condition::Up);
        let better = lab.nodes.iter().find(|it| Some(it.id) == better_node(&lab));
        let Some(asked) = better.or(lab.nodes.iter().find(runs)) else { continue };
        let serves = match outlook(&lab) {
            Outlook::Commits { leader, .. } => works(asked) && is_answered(&lab, asked.id, leader),
            Outlook::Waits => works(asked) && isolation(&lab, asked.id).is_none(),
            _ => better.is_none(),
        };
        assert!(serves, "number {number}: node {} of {lab:#?}", asked.id);
        redirected += usize::from(better.is_some());
    }
    assert!(redirected > 500, "{redirected}");
}
