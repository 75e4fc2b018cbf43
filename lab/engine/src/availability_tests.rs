//! Checks the write predictions for random clusters against a brute-force search for quorums.

use coracle_core::platform::SplitMix64;

use super::*;
use crate::protocol::{LinkView, Network};

/// A random cluster state, which need not be reachable in a real run.
fn random_lab(random: &mut SplitMix64) -> Lab {
    let mut below = |limit: u64| random.next_u64() % limit;
    let count = 1 + below(7) as NodeNumber;
    let fault_level = below(6);
    let mut nodes = Vec::new();
    for id in 1..=count {
        let condition = match below(12) {
            0 if fault_level > 0 => Condition::Down,
            1 if fault_level > 1 => Condition::Paused,
            2 if fault_level > 2 => Condition::Starting,
            3 if fault_level > 3 => Condition::Stopped("its disk is full".into()),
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
            let own = (below(16) == 0)
                .then(|| Network { loss_ppm: TOTAL_LOSS_PPM, ..Default::default() });
            let cut = below(8) < fault_level;
            if cut || own.is_some() {
                links.push(LinkView { from, to, cut, own });
            }
        }
    }
    Lab { nodes, links, heartbeat_ms: 100, election_ms: 600, ..Lab::default() }
}

/// Whether a request from `from` reaches `to`, and the response gets back.
fn has_round_trip(lab: &Lab, from: NodeNumber, to: NodeNumber) -> bool {
    let is_broken = |direction: &LinkView| {
        let is_between = (direction.from, direction.to) == (from, to)
            || (direction.from, direction.to) == (to, from);
        is_between
            && (direction.cut || direction.own.is_some_and(|own| own.loss_ppm == TOTAL_LOSS_PPM))
    };
    !lab.links.iter().any(is_broken)
}

/// Whether `center` forms a quorum with some group of nodes that all satisfy `takes_part`. Tries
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
                && has_round_trip(lab, center.id, node.id)
        };
        let able = members.iter().filter(is_able).count();
        has_center && able == members.len() && able * 2 > center.voters.len()
    })
}

#[test]
fn a_commit_is_predicted_exactly_when_a_quorum_can_commit() {
    let mut random = SplitMix64(20);
    let mut counts = [0; 3];
    for number in 0..10_000 {
        let lab = random_lab(&mut random);
        let commits = lab.nodes.iter().any(|node| {
            node.role == Role::Leader && has_majority(&lab, node, |other| other.term <= node.term)
        });
        let possible = lab.nodes.iter().any(|node| has_majority(&lab, node, |_| true));
        let found = predict_write(&lab);
        let (is_right, kind) = match found {
            WritePrediction::Commits { .. } => (commits, 0),
            WritePrediction::Uncertain { .. } | WritePrediction::Rejected { .. } => (false, 0),
            WritePrediction::AwaitsElection => (!commits && possible, 1),
            WritePrediction::NoQuorum { .. } => (!possible, 2),
        };
        assert!(is_right, "number {number}: {found:?} of {lab:#?}");
        counts[kind] += 1;
    }
    assert!(counts.iter().all(|count| *count > 500), "too few of a kind: {counts:?}");
}

#[test]
fn fallback_node_reaches_the_leader_or_can_elect_one() {
    let mut random = SplitMix64(21);
    let mut redirected = 0;
    for number in 0..10_000 {
        let lab = random_lab(&mut random);
        let runs = |it: &&NodeView| matches!(it.condition, Condition::Starting | Condition::Up);
        let better = lab.nodes.iter().find(|it| Some(it.id) == fallback_node(&lab));
        let Some(target) = better.or(lab.nodes.iter().find(runs)) else { continue };
        let serves = match predict_write(&lab) {
            WritePrediction::Commits { leader, .. } => {
                can_store_writes(target) && has_round_trip(&lab, target.id, leader)
            }
            WritePrediction::AwaitsElection => {
                can_store_writes(target) && isolation(&lab, target.id).is_none()
            }
            _ => better.is_none(),
        };
        assert!(serves, "number {number}: node {} of {lab:#?}", target.id);
        redirected += usize::from(better.is_some());
    }
    assert!(redirected > 500, "{redirected}");
}
