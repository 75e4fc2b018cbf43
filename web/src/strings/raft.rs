//! The labels in the picture of the cluster: entries, messages, votes, and the terminal's call.

use coracle_core::trace::Role;
use coracle_lab::protocol::queries::activity::Call;
use coracle_lab::protocol::{
    AppendResult, ElectionStall, Flight, Lab, LastWrite, MILLISECOND, MessageKind, NodeNumber,
    RaftMessage,
};

use super::logs::NO_OP;
use super::pictures::ellipsize;
use super::plural;
use crate::model::logs::{PendingEntry, ReplicationStatus};

pub(crate) const YOU: &str = "you";
pub(crate) const HEARTBEAT: &str = "heartbeat";
pub(crate) const TIMER_RUNNING: &str = "timer running";
pub(crate) const PARTITION: &str = "partition";
/// Shown as a node's value if its store has never had a key.
pub(crate) const EMPTY: &str = "empty";
/// The label of the no-op entry with which a leader begins its term.
pub(crate) const NEW_LEADER: &str = "new leader";
/// The maximum number of characters of a message's label.
const TAG_CHARS_MAX: usize = 24;

/// Whether an entry with this label is internal, rather than a client's write.
pub(crate) fn is_internal(label: &str) -> bool {
    matches!(label, "" | NEW_LEADER | "start-up" | "member add")
        || label.strip_suffix(" voters").is_some_and(|count| count.parse::<u8>().is_ok())
}

/// Shortens an entry's label. If even `key=…` is too long, the start of the key is elided, since
/// keys differ mostly at their ends.
pub(crate) fn shorten_entry_label(label: &str, letters: usize) -> String {
    let excess = label.chars().count().saturating_sub(letters);
    match label.split_once('=').filter(|_| excess > 0) {
        Some((key, value))
            if key.chars().count() > (letters / 2).max(letters.saturating_sub(2)) =>
        {
            let cut = (excess + 1).min(key.chars().count() + 1 - letters / 2);
            format!("…{}={value}", key.chars().skip(cut).collect::<String>())
        }
        _ => label.to_owned(),
    }
}

/// The label of a partition group with `size` of the cluster's `nodes`.
pub(crate) fn group(size: usize, nodes: usize) -> &'static str {
    match size {
        1 => "Alone",
        _ if size > nodes / 2 => "The majority",
        _ => "No majority",
    }
}

pub(crate) fn group_size(size: usize, nodes: usize) -> String {
    format!("{size} of {nodes} nodes")
}

/// The caption while an entry is being replicated.
pub(crate) fn replication(entry: &ReplicationStatus) -> String {
    let ReplicationStatus { leader, ref label, is_on_majority, is_committed } = *entry;
    let label =
        if is_internal(label) { "its first entry".into() } else { ellipsize(label, TAG_CHARS_MAX) };
    match () {
        () if is_committed => format!("A majority has replied: node {leader} commits {label}."),
        () if is_on_majority => {
            format!("Node {leader} waits for a majority to acknowledge {label}.")
        }
        () => format!("Node {leader} sends {label} to the others. It is not committed yet."),
    }
}

pub(crate) fn replica_fraction(entry: &PendingEntry) -> String {
    format!("{} of {}", entry.replicas, entry.voters)
}

pub(crate) fn replica_count(entry: &PendingEntry) -> String {
    format!("{} stored", replica_fraction(entry))
}

/// The replica count for a node's label, with the entry's label if that is short.
pub(crate) fn brief_replica_count(entry: &PendingEntry) -> String {
    match entry.label.chars().count() {
        1..=4 => format!("{}: {}", entry.label, replica_count(entry)),
        _ => replica_count(entry),
    }
}

pub(crate) fn earlier_term_replicas(entry: &PendingEntry) -> String {
    format!("{}, earlier term", replica_fraction(entry))
}

pub(crate) fn earlier_term(term: u64) -> String {
    format!("earlier term, {}", short_term(term))
}

/// The label of the pending entry whose acknowledgements the leader is counting.
pub(crate) fn pending_entry_label(pending: &PendingEntry, letters: usize) -> String {
    match pending.label.as_str() {
        NEW_LEADER => NO_OP.to_owned(),
        "" => format!("#{}", pending.index),
        label => ellipsize(&shorten_entry_label(label, letters), letters),
    }
}

/// The last write, shortened to fit inside a node. If the key does not fit, the value alone
/// distinguishes a stale node from the others.
pub(crate) fn last_write(write: &LastWrite, letters: usize) -> String {
    let LastWrite { key, value } = write;
    let choices = match value {
        Some(value) => [format!("{key} = {value}"), format!("{key}={value}"), value.clone()],
        None => [format!("del {key}"), "deleted".to_owned(), "del".to_owned()],
    };
    let fitting = choices.iter().find(|it| !it.is_empty() && it.chars().count() <= letters);
    if let Some(text) = fitting {
        return text.clone();
    }
    // Elide the middle of the value, because successive values often differ only at the end.
    let value: Vec<char> = choices[2].chars().collect();
    let (head, tail) = ((letters - 1) / 3, letters - 1 - (letters - 1) / 3);
    match value.len().checked_sub(tail).filter(|_| value.len() > letters) {
        Some(rest) => value[..head].iter().chain(&['…']).chain(&value[rest..]).collect(),
        None => "\"\"".to_owned(),
    }
}

/// Why a node shows no election timer.
pub(crate) fn stall_reason(stall_reason: ElectionStall) -> &'static str {
    match stall_reason {
        ElectionStall::SteppedDown => "stepped down",
        ElectionStall::PreVote => "awaits pre-votes",
    }
}

/// The label of a link that is cut against the direction of its arrow.
pub(crate) const ONE_WAY: &str = "only this way";

pub(crate) fn short_term(term: u64) -> String {
    format!("t{term}")
}

/// A candidate's vote count, and how many votes it needs.
pub(crate) fn votes(count: usize, voters: usize) -> String {
    format!("{}, needs {}", plural(count as u64, "vote"), voters / 2 + 1)
}

/// The label of a message. Heartbeats and other routine messages have none. `has_names` selects the
/// RPC names of the Raft paper.
pub(crate) fn message_tag(flight: &Flight, lab: &Lab, has_names: bool) -> Option<String> {
    let message = &flight.message;
    let requester = if message.answer { flight.to } else { flight.from };
    let leads = lab.nodes.iter().any(|node| node.id == requester && node.role == Role::Leader);
    let is_granted = flight.raft == Some(RaftMessage::VoteResponse { is_granted: true });
    let is_stored = matches!(
        flight.raft,
        Some(RaftMessage::AppendResponse(AppendResult::Success | AppendResult::PartialSuccess))
    );
    let fixed = match (message.kind, message.answer) {
        _ if !flight.label.is_empty() => {
            let is_named = has_names && message.kind == MessageKind::Append;
            let name = if is_named { "AppendEntries\n" } else { "" };
            let label = if flight.label == NEW_LEADER { NO_OP } else { &flight.label };
            return Some(
                name.to_owned()
                    + &ellipsize(&shorten_entry_label(label, TAG_CHARS_MAX), TAG_CHARS_MAX),
            );
        }
        (MessageKind::Append, true) if is_stored => "stored",
        (MessageKind::Append, true) => "rejected",
        // A restarted leader uses pre-votes to compare logs, and is not campaigning.
        (MessageKind::PreVote, _) if leads => return None,
        (MessageKind::PreVote, false) if has_names => "PreVote",
        (MessageKind::PreVote, false) => "would you vote?",
        (MessageKind::PreVote, true) if is_granted => "I would",
        (MessageKind::Vote, false) if has_names => "RequestVote",
        (MessageKind::Vote, false) => "vote for me?",
        (MessageKind::Vote, true) if is_granted => "yes",
        (MessageKind::PreVote | MessageKind::Vote, true) => "no",
        (MessageKind::ReadIndex, false) => "what is committed?",
        (MessageKind::ReadIndex, true) => {
            return message.field("index").map(|it| format!("entry {it}"));
        }
        (MessageKind::Snapshot, false) => "InstallSnapshot",
        (MessageKind::TransferLeader, false) => "take over, please",
        _ => return None,
    };
    Some(fixed.to_owned())
}

pub(crate) fn client_request_label(label: &str) -> String {
    format!("from client\n{label}")
}

pub(crate) fn client_response_label(label: &str) -> String {
    format!("to client\n{label}")
}

pub(crate) fn lost_label(label: &str) -> String {
    format!("{label} lost")
}

/// Three lines for the terminal's call: the request, the response, and the responding node with the
/// latency.
pub(crate) fn call_lines(call: &Call, is_running: bool) -> [String; 3] {
    let node = call.origin.node;
    let (response, source) = match &call.reply {
        Some(reply) if !reply.is_error => {
            let millis = (reply.at - call.origin.at) / MILLISECOND;
            (reply.label.clone(), format!("node {node}, {millis} ms"))
        }
        Some(reply) => (reply.label.replace("etcdserver: ", ""), format!("node {node}")),
        None if is_running => ("…".to_owned(), format!("asks node {node}")),
        None => ("no reply".to_owned(), format!("node {node}")),
    };
    [call.label.clone(), response, source]
}

/// The label of a link that is slow or loses messages.
pub(crate) fn link_quality_label(delay_us: u32, loss_ppm: u32) -> Option<String> {
    let delay = match delay_us {
        ..50_000 => None,
        2_000_000.. if delay_us.is_multiple_of(1_000_000) => {
            Some(format!("{} s", delay_us / 1_000_000))
        }
        _ => Some(format!("{} ms", delay_us / 1000)),
    };
    let loss = (loss_ppm >= 10_000).then(|| format!("{} % lost", loss_ppm / 10_000));
    delay.into_iter().chain(loss).reduce(|delay, loss| format!("{delay}, {loss}"))
}

pub(crate) fn joining(node: NodeNumber) -> String {
    format!(
        "Node {node} is waiting to join. The cluster accepts a new member only after all existing \
         members have been reachable for a few seconds."
    )
}

pub(crate) fn join_failed(node: NodeNumber) -> String {
    format!(
        "Node {node} was not added because a member was unreachable. Repair the cluster, and add \
         it again."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_shows_the_value_if_the_key_does_not_fit() {
        let shown = |key: &str, value: Option<&str>| {
            last_write(&LastWrite { key: key.into(), value: value.map(Into::into) }, 7)
        };
        assert_eq!(shown("x", Some("2")), "x = 2");
        assert_eq!(shown("seat", Some("ad")), "seat=ad");
        assert_eq!(shown("colour", Some("blue")), "blue");
        assert_eq!(shown("colour", Some("version-0002")), "ve…0002");
        assert_eq!([shown("x", None), shown("colour", None)], ["del x", "deleted"]);
    }

    #[test]
    fn a_long_entry_keeps_the_end_of_its_key_and_its_value() {
        assert_eq!(shorten_entry_label("a=1", 10), "a=1");
        assert_eq!(shorten_entry_label("/registry/pods/web-1=up", 12), "…ds/web-1=up");
        assert_eq!(ellipsize(&shorten_entry_label("/paid=yes", 7), 7), "/paid=…");
        assert_eq!(ellipsize(&shorten_entry_label("a=0123456789", 8), 8), "a=01234…");
    }
}
