//! Conditions about the nodes and the network.

use std::collections::BTreeSet;

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition as State, Lab, NodeNumber, NodeView};

use super::miss::{Check, Miss, counted};
use super::nodes::{Beginning, is_called, leader, node, term, up};
use crate::condition::Condition;

fn need(is_so: bool, sentence: impl FnOnce() -> String) -> Check {
    if is_so { Ok(()) } else { Err(Miss::State(sentence())) }
}

pub(super) fn members(lab: &Lab) -> impl Iterator<Item = &NodeView> {
    lab.nodes.iter().filter(|node| node.condition != State::Removed)
}

fn is_cut(lab: &Lab, from: NodeNumber, to: NodeNumber) -> bool {
    lab.links.iter().any(|link| link.cut && (link.from, link.to) == (from, to))
}

/// Checks the parts of a condition that the state of the nodes and links decides.
pub(super) fn holds(wanted: &Condition, lab: &Lab, beginning: Beginning) -> Check {
    super::service::holds(wanted, lab)?;
    nodes(wanted, lab, beginning)?;
    counts(wanted, lab)?;
    network(wanted, lab)?;
    leadership(wanted, lab, beginning)?;
    let mut revisions = up(lab).map(|node| node.revision);
    if wanted.revision.is_some_and(|bounds| !revisions.all(|it| bounds.contains(it))) {
        return Err(Miss::Goal);
    }
    let revisions: BTreeSet<i64> = up(lab).map(|node| node.revision).collect();
    need(!wanted.agree || revisions.len() == 1, || "Not all nodes have the same data.".into())?;
    need(!wanted.violation || !lab.violations.is_empty(), || {
        "No guarantee has been violated yet.".into()
    })
}

/// Checks the parts that name a node.
fn nodes(wanted: &Condition, lab: &Lab, beginning: Beginning) -> Check {
    let is = |name: &Option<String>, wanted: &str, test: &dyn Fn(&NodeView) -> bool| {
        let Some(name) = name else { return Ok(()) };
        let is_so = lab.nodes.iter().any(|it| is_called(it.id, name, lab, beginning) && test(it));
        need(is_so, || match node(name, lab, beginning) {
            Some(number) => format!("This goal needs node {number} {wanted}."),
            None => format!("There is no {name} now."),
        })
    };
    let is_alone = |node: &NodeView| {
        let mut others = members(lab).map(|other| other.id).filter(|other| *other != node.id);
        others.all(|other| is_cut(lab, node.id, other) && is_cut(lab, other, node.id))
    };
    is(&wanted.down, "to be down", &|node| node.condition != State::Up)?;
    is(&wanted.stopped, "to shut itself down", &|node| {
        matches!(node.condition, State::Stopped(_))
    })?;
    is(&wanted.cut, "to be isolated", &is_alone)?;
    is(&wanted.uncommitted, "to have an uncommitted entry", &|node| node.last_index > node.commit)?;
    is(&wanted.follows, "to follow the leader", &|node| {
        is_called(node.id, "follower", lab, beginning)
    })
}

fn counts(wanted: &Condition, lab: &Lab) -> Check {
    let learners = members(lab).filter(|node| node.role == Role::Learner).count();
    let counts = [
        (wanted.up, up(lab).count(), "running node"),
        (wanted.voters, members(lab).count() - learners, "voter"),
        (wanted.learners, learners, "learner"),
    ];
    for (wanted, count, noun) in counts {
        let wanted = wanted.map_or(count, usize::from);
        let side = if wanted < count { "fewer" } else { "more" };
        need(wanted == count, || {
            format!("The cluster has {}; this goal needs {side}.", counted(count, noun))
        })?;
    }
    Ok(())
}

fn network(wanted: &Condition, lab: &Lab) -> Check {
    let has_cut = lab.links.iter().any(|link| link.cut);
    need(!(wanted.whole && has_cut), || "A link is still cut.".into())?;
    if !wanted.groups.is_empty() {
        let (sizes, mut wanted) = (groups(lab), wanted.groups.clone());
        wanted.sort_unstable();
        need(sizes == wanted, || match &sizes[..] {
            [_] => "All nodes can still reach each other, directly or through another node.".into(),
            sizes => {
                let sizes: Vec<String> = sizes.iter().map(usize::to_string).collect();
                format!("The network has groups of {} nodes.", sizes.join(" and "))
            }
        })?;
    }
    let delay = i64::from(lab.network.delay_us / 1_000);
    let place = wanted.delay_ms.map_or(std::cmp::Ordering::Equal, |bounds| bounds.place(delay));
    let side = if place.is_lt() { "longer" } else { "shorter" };
    need(place.is_eq(), || format!("The delay is {delay} ms; this goal needs a {side} one."))
}

/// The sizes of the groups that working links connect, smallest first.
fn groups(lab: &Lab) -> Vec<usize> {
    let mut left: Vec<NodeNumber> = members(lab).map(|node| node.id).collect();
    let mut sizes = Vec::new();
    while let Some(first) = left.pop() {
        let (mut open, mut size) = (vec![first], 0);
        while let Some(one) = open.pop() {
            size += 1;
            let is_linked = |other: &mut _| !is_cut(lab, one, *other) && !is_cut(lab, *other, one);
            open.extend(left.extract_if(.., is_linked));
        }
        sizes.push(size);
    }
    sizes.sort_unstable();
    sizes
}

fn leadership(wanted: &Condition, lab: &Lab, beginning: Beginning) -> Check {
    let leader = leader(lab);
    let leads = match (wanted.leader.as_deref(), leader) {
        (None, _) | (Some("none"), None) => true,
        (Some("none"), _) | (_, None) => false,
        (Some("any"), _) => true,
        (Some("new"), _) => leader != beginning.leader,
        (Some("changed"), _) => leader != beginning.leader_at_goal,
        (Some(name), Some(node)) => is_called(node, name, lab, beginning),
    };
    need(leads, || match leader {
        Some(node) if wanted.leader.as_deref() == Some("none") => {
            format!("Node {node} still leads a majority.")
        }
        Some(node) => format!("Node {node} is the leader; this goal needs a different one."),
        None => "There is currently no leader with a majority.".into(),
    })?;
    let candidates = up(lab).filter(|node| node.role == Role::Candidate).count();
    need(candidates >= wanted.candidates.unwrap_or(0).into(), || {
        format!("The cluster currently has {}.", counted(candidates, "candidate"))
    })?;
    let terms = term(lab).saturating_sub(beginning.term);
    need(terms >= wanted.terms.unwrap_or(0).into(), || {
        format!("This step has had {} so far.", counted(terms as usize, "new term"))
    })
}
