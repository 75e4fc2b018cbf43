//! Descriptions of nodes, links and messages.

use coracle_core::trace::Role;
use coracle_lab::protocol::{
    Condition, ElectionStall, Flight, LinkView, Message, NodeNumber, NodeView,
};

use super::{describe_message_kind, node, plural};

/// At or above this fsync latency, the description says that the disk is slow.
const SLOW_DISK_US: u32 = 5_000;

/// Describes what a node is doing, or why it is not running.
pub(crate) fn describe_node(view: &NodeView) -> String {
    match &view.condition {
        Condition::Up if view.stall == Some(ElectionStall::SteppedDown) => {
            "It has stepped down as leader, and does not campaign until a majority responds.".into()
        }
        Condition::Up if view.stall == Some(ElectionStall::PreVote) => {
            "It has asked for pre-votes, and campaigns only if a majority grants them.".into()
        }
        Condition::Up => describe_role(view.role).into(),
        _ if view.is_joining => super::raft::joining(view.id),
        Condition::Starting => "It is starting.".into(),
        Condition::Paused => {
            "It is frozen. When it resumes, it will not know that time has passed.".into()
        }
        Condition::Down if view.disk_lost => {
            "Its disk is gone, with all its data. It will rejoin as a new member once a majority \
             can accept it."
                .into()
        }
        Condition::Down => {
            "It has crashed. Its disk is intact, but everything in memory is lost.".into()
        }
        Condition::Stopped(reason) => format!("It has stopped: {reason}"),
        Condition::Removed => "It was removed from the cluster.".into(),
    }
}

pub(crate) fn term(term: u64) -> String {
    format!("term {term}")
}

pub(crate) fn revision(view: &NodeView) -> String {
    format!("revision {}", view.revision)
}

/// The faults of a node's disk and clock.
pub(crate) fn faults(view: &NodeView) -> String {
    let mut faults = Vec::new();
    if view.disk_lost {
        faults.push("disk lost".to_owned());
    }
    if view.disk_full {
        faults.push("disk full".to_owned());
    }
    if view.disk_latency_us >= SLOW_DISK_US {
        faults.push(format!("disk {} ms", view.disk_latency_us / 1000));
    }
    if view.clock_permille != 1000 && view.clock_permille != 0 {
        faults.push(format!("clock ×{}", f64::from(view.clock_permille) / 1000.0));
    }
    faults.join(" · ")
}

fn describe_role(role: Role) -> &'static str {
    match role {
        Role::Leader => "It takes all writes and replicates them to the others.",
        Role::Candidate => "It is asking the others for their votes.",
        Role::Follower => {
            "It replicates the leader's log, and campaigns if the leader goes silent."
        }
        Role::Learner => "It replicates the leader's log but does not vote.",
    }
}

/// Describes the state of a link in both directions.
pub(crate) fn describe_link(there: LinkView, back: LinkView) -> String {
    if (there.cut, there.own) == (back.cut, back.own) {
        return format!("Both directions: {}.", describe_direction(there));
    }
    let one =
        |it: LinkView| format!("From {}: {}.", direction(it.from, it.to), describe_direction(it));
    format!("{} {}", one(there), one(back))
}

fn describe_direction(direction: LinkView) -> String {
    match direction.own {
        _ if direction.cut => "cut".to_owned(),
        None => "like all other links".to_owned(),
        Some(own) => format!(
            "{} ms latency, {} ms jitter, {}% loss, {}% duplicates",
            f64::from(own.delay_us) / 1000.0,
            f64::from(own.jitter_us) / 1000.0,
            f64::from(own.loss_ppm) / 10_000.0,
            f64::from(own.duplicate_ppm) / 10_000.0
        ),
    }
}

/// The heading of a link's panel. `ends` names both ends, such as `nodes 1 and 2`.
pub fn link_heading(ends: &str) -> String {
    format!("Between {ends}")
}

pub fn join_ends(one: &str, other: &str) -> String {
    format!("{one} and {other}")
}

/// The label of a link for screen readers.
pub(crate) fn link_label(
    ends: &str,
    there: LinkView,
    back: LinkView,
    quality: Option<&str>,
) -> String {
    // The label must contain the text that the picture shows on the link.
    let shown = quality.or((there.cut != back.cut).then_some(super::raft::ONE_WAY));
    format!("Link between {ends}, {}", shown.unwrap_or(link_condition(there, back)))
}

pub(crate) fn direction(from: NodeNumber, to: NodeNumber) -> String {
    format!("{from} to {to}")
}

pub(crate) fn node_count(count: usize) -> String {
    plural(count as u64, "node")
}

pub(crate) fn serializable_read(from: NodeNumber) -> String {
    format!("Serializable read from node {from}")
}

/// The state of a link in one word.
pub(crate) fn link_condition(there: LinkView, back: LinkView) -> &'static str {
    match (there.cut, back.cut) {
        (true, true) => "cut",
        (true, false) | (false, true) => "one direction cut",
        (false, false) => "working",
    }
}

/// A message's short name, such as `Vote` or `Vote reply`.
pub(crate) fn message(message: &Message) -> String {
    let (name, _) = describe_message_kind(message.kind);
    if message.answer { format!("{name} reply") } else { name.into() }
}

/// The label of a message for screen readers.
pub(crate) fn message_label(flight: &Flight) -> String {
    let Flight { from, to, message: what, .. } = flight;
    format!("{} from {} to {}", message(what), node(*from), node(*to))
}

/// Says when a message arrives. `None` means that it has arrived or was lost.
pub(crate) fn arrival(left_ms: Option<f64>) -> String {
    left_ms.map_or("It is no longer in flight.".into(), |left| format!("It arrives in {left} ms."))
}
