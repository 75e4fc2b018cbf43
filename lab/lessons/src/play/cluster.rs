//! Evaluates goal conditions on the state of the nodes and the network.

use std::collections::BTreeSet;

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition as State, Lab, NodeNumber, NodeView};

use super::mismatch::{CheckResult, Mismatch, pluralize};
use super::nodes::{StepStart, highest_term, leader, matches_name, resolve_name, running_nodes};
use crate::condition::Condition;

fn require(holds: bool, message: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(Mismatch::State(message())) }
}

pub(super) fn members(lab: &Lab) -> impl Iterator<Item = &NodeView> {
    lab.nodes.iter().filter(|node| node.condition != State::Removed)
}

fn is_link_down(lab: &Lab, from: NodeNumber, to: NodeNumber) -> bool {
    lab.links.iter().any(|link| link.cut && (link.from, link.to) == (from, to))
}

/// Checks the parts of a condition that depend only on the state of the nodes and links.
pub(super) fn check_state(expected: &Condition, lab: &Lab, step_start: StepStart) -> CheckResult {
    super::service::check_service_health(expected, lab)?;
    check_nodes(expected, lab, step_start)?;
    check_counts(expected, lab)?;
    check_network(expected, lab)?;
    check_leadership(expected, lab, step_start)?;
    let mut revisions = running_nodes(lab).map(|node| node.revision);
    if expected.revision.is_some_and(|bounds| !revisions.all(|it| bounds.contains(it))) {
        return Err(Mismatch::Goal);
    }
    let revisions: BTreeSet<i64> = running_nodes(lab).map(|node| node.revision).collect();
    require(!expected.agree || revisions.len() == 1, || {
        "Not all nodes have the same data.".into()
    })?;
    require(!expected.violation || !lab.violations.is_empty(), || {
        "No guarantee has been violated yet.".into()
    })
}

/// Checks the parts of a condition that name a specific node.
fn check_nodes(expected: &Condition, lab: &Lab, step_start: StepStart) -> CheckResult {
    let is = |name: &Option<String>, expected: &str, test: &dyn Fn(&NodeView) -> bool| {
        let Some(name) = name else { return Ok(()) };
        let holds =
            lab.nodes.iter().any(|it| matches_name(it.id, name, lab, step_start) && test(it));
        require(holds, || match resolve_name(name, lab, step_start) {
            Some(number) => format!("This goal needs node {number} {expected}."),
            None => format!("There is no {name} now."),
        })
    };
    let is_isolated = |node: &NodeView| {
        let mut others = members(lab).map(|other| other.id).filter(|other| *other != node.id);
        others.all(|other| is_link_down(lab, node.id, other) && is_link_down(lab, other, node.id))
    };
    is(&expected.down, "to be down", &|node| node.condition != State::Up)?;
    is(&expected.stopped, "to shut itself down", &|node| {
        matches!(node.condition, State::Stopped(_))
    })?;
    is(&expected.cut, "to be isolated", &is_isolated)?;
    is(&expected.uncommitted, "to have an uncommitted entry", &|node| {
        node.last_index > node.commit
    })?;
    is(&expected.follows, "to follow the leader", &|node| {
        matches_name(node.id, "follower", lab, step_start)
    })
}

fn check_counts(expected: &Condition, lab: &Lab) -> CheckResult {
    let learners = members(lab).filter(|node| node.role == Role::Learner).count();
    let counts = [
        (expected.up, running_nodes(lab).count(), "running node"),
        (expected.voters, members(lab).count() - learners, "voter"),
        (expected.learners, learners, "learner"),
    ];
    for (expected, count, noun) in counts {
        let expected = expected.map_or(count, usize::from);
        let side = if expected < count { "fewer" } else { "more" };
        require(expected == count, || {
            format!("The cluster has {}; this goal needs {side}.", pluralize(count, noun))
        })?;
    }
    Ok(())
}

fn check_network(expected: &Condition, lab: &Lab) -> CheckResult {
    let has_cut = lab.links.iter().any(|link| link.cut);
    require(!(expected.whole && has_cut), || "A link is still cut.".into())?;
    if !expected.groups.is_empty() {
        let (sizes, mut expected) = (partition_sizes(lab), expected.groups.clone());
        expected.sort_unstable();
        require(sizes == expected, || match &sizes[..] {
            [_] => "All nodes can still reach each other, directly or through another node.".into(),
            sizes => {
                let sizes: Vec<String> = sizes.iter().map(usize::to_string).collect();
                format!("The network has groups of {} nodes.", sizes.join(" and "))
            }
        })?;
    }
    let delay = i64::from(lab.network.delay_us / 1_000);
    let ordering =
        expected.delay_ms.map_or(std::cmp::Ordering::Equal, |bounds| bounds.compare(delay));
    let side = if ordering.is_lt() { "longer" } else { "shorter" };
    require(ordering.is_eq(), || format!("The delay is {delay} ms; this goal needs a {side} one."))
}

/// The sizes of the network partitions, smallest first.
fn partition_sizes(lab: &Lab) -> Vec<usize> {
    let mut left: Vec<NodeNumber> = members(lab).map(|node| node.id).collect();
    let mut sizes = Vec::new();
    while let Some(first) = left.pop() {
        let (mut open, mut size) = (vec![first], 0);
        while let Some(one) = open.pop() {
            size += 1;
            let is_linked =
                |other: &mut _| !is_link_down(lab, one, *other) && !is_link_down(lab, *other, one);
            open.extend(left.extract_if(.., is_linked));
        }
        sizes.push(size);
    }
    sizes.sort_unstable();
    sizes
}

fn check_leadership(expected: &Condition, lab: &Lab, step_start: StepStart) -> CheckResult {
    let leader = leader(lab);
    let leads = match (expected.leader.as_deref(), leader) {
        (None, _) | (Some("none"), None) => true,
        (Some("none"), _) | (_, None) => false,
        (Some("any"), _) => true,
        (Some("new"), _) => leader != step_start.leader,
        (Some("changed"), _) => leader != step_start.leader_at_goal,
        (Some(name), Some(node)) => matches_name(node, name, lab, step_start),
    };
    require(leads, || match leader {
        Some(node) if expected.leader.as_deref() == Some("none") => {
            format!("Node {node} still leads a majority.")
        }
        Some(node) => format!("Node {node} is the leader; this goal needs a different one."),
        None => "There is currently no leader with a majority.".into(),
    })?;
    let candidates = running_nodes(lab).filter(|node| node.role == Role::Candidate).count();
    require(candidates >= expected.candidates.unwrap_or(0).into(), || {
        format!("The cluster currently has {}.", pluralize(candidates, "candidate"))
    })?;
    let terms = highest_term(lab).saturating_sub(step_start.highest_term);
    require(terms >= expected.terms.unwrap_or(0).into(), || {
        format!("This step has had {} so far.", pluralize(terms as usize, "new term"))
    })
}
