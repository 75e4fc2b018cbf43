//! Descriptions of nodes, links and messages.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, Flight, LinkView, Message, NodeNumber, NodeView};

use super::{kind, node};

/// From this duration of a sync on, the description mentions that the disk is slow.
const SLOW_DISK_US: u32 = 5_000;

/// What a node does, or why it does not run.
pub(crate) fn about_node(view: &NodeView) -> String {
    match &view.condition {
        Condition::Up => about_role(view.role).into(),
        _ if view.is_joining => super::raft::joining(view.id),
        Condition::Starting => "It is starting.".into(),
        Condition::Paused => {
            "It stands still. When it continues, it does not know that time has passed.".into()
        }
        Condition::Down if view.disk_lost => {
            "Its disk is gone, with all its data. It comes back as a new member as soon as a \
             majority of the others can agree to that."
                .into()
        }
        Condition::Down => {
            "It has crashed. Its disk keeps the data; what was only in memory is lost.".into()
        }
        Condition::Stopped(reason) => format!("It stopped by itself: {reason}"),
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
pub(crate) fn troubles(view: &NodeView) -> String {
    let mut troubles = Vec::new();
    if view.disk_lost {
        troubles.push("disk lost".to_owned());
    }
    if view.disk_full {
        troubles.push("disk full".to_owned());
    }
    if view.disk_latency_us >= SLOW_DISK_US {
        troubles.push(format!("disk {} ms", view.disk_latency_us / 1000));
    }
    if view.clock_permille != 1000 && view.clock_permille != 0 {
        troubles.push(format!("clock ×{}", f64::from(view.clock_permille) / 1000.0));
    }
    troubles.join(" · ")
}

fn about_role(role: Role) -> &'static str {
    match role {
        Role::Leader => "It takes all writes and sends them to the others.",
        Role::Candidate => "It asks the others for their votes.",
        Role::Follower => "It copies the leader's log, as long as it hears from the leader.",
        Role::Learner => "It copies the leader's log and has no vote.",
    }
}

/// Which messages one direction of a link delivers.
pub(crate) fn about_way(way: LinkView) -> String {
    let LinkView { from, to, cut, own } = way;
    if cut {
        return format!("From {from} to {to}: no message gets through.");
    }
    let Some(own) = own else {
        return format!("From {from} to {to}: like all other links.");
    };
    format!(
        "From {from} to {to}: {} ms delay, {} ms jitter, {} % lost, {} % sent twice.",
        f64::from(own.delay_us) / 1000.0,
        f64::from(own.jitter_us) / 1000.0,
        f64::from(own.loss_ppm) / 10_000.0,
        f64::from(own.duplicate_ppm) / 10_000.0
    )
}

pub fn link(a: NodeNumber, b: NodeNumber) -> String {
    format!("Link {a} – {b}")
}

/// The label of a link for screen readers.
pub(crate) fn link_label(
    a: NodeNumber,
    b: NodeNumber,
    there: LinkView,
    back: LinkView,
    quality: Option<&str>,
) -> String {
    // The label must contain the text that the picture shows on the link.
    let shown = quality.or((there.cut != back.cut).then_some(super::raft::ONE_WAY));
    format!("Link between nodes {a} and {b}, {}", shown.unwrap_or(link_condition(there, back)))
}

pub(crate) fn cut_one_way(from: NodeNumber, to: NodeNumber) -> String {
    format!("Cut {from} → {to} only")
}

/// The label of a button that selects the link to this node.
pub(crate) fn link_to(other: NodeNumber) -> String {
    format!("to {other}")
}

/// The state of a link in one word.
pub(crate) fn link_condition(there: LinkView, back: LinkView) -> &'static str {
    match (there.cut, back.cut) {
        (true, true) => "cut",
        (true, false) | (false, true) => "one direction cut",
        (false, false) => "working",
    }
}

/// A message in a few words: `Vote`, `Vote (answer)`.
pub(crate) fn message(message: &Message) -> String {
    let (name, _) = kind(message.kind);
    if message.answer { format!("{name} (answer)") } else { name.into() }
}

/// The label of a message for screen readers.
pub(crate) fn message_label(flight: &Flight) -> String {
    let Flight { from, to, message: what, .. } = flight;
    format!("{} from {} to {}", message(what), node(*from), node(*to))
}

/// The sender and the receiver, and the remaining time in milliseconds. Without a remaining time,
/// the message has arrived or was lost.
pub(crate) fn way_of_message(flight: &Flight, left_ms: Option<f64>) -> String {
    let way = format!("From {} to {}.", node(flight.from), node(flight.to));
    match left_ms {
        Some(left) => format!("{way} It arrives in {left} ms."),
        None => format!("{way} It is no longer on the way."),
    }
}
