//! Sentences for the records of the trace.

use coracle_core::trace::{Change, Event, Role};
use coracle_lab::protocol::{LossReason, Message, MessageKind, NodeNumber, Record, TraceEventKind};

use super::{MemberNames, actions, node, node_capitalized, nodes, notes, plural, quoted_bytes};
use crate::model::CampaignTrigger;

/// The maximum number of fields in a message's description. The message's panel shows all of them.
const FIELDS_MAX: usize = 4;

/// Describes a trace record in one sentence.
pub(crate) fn describe_record(record: &Record, names: &MemberNames) -> String {
    match &record.what {
        TraceEventKind::Node(happened) => event(&node_capitalized(record.node), happened, names),
        TraceEventKind::Sent { to, message, .. } => {
            format!(
                "{} sends {} {}.",
                node_capitalized(record.node),
                node(*to),
                describe_message(message)
            )
        }
        TraceEventKind::Delivered { from, .. } => {
            format!("A message from {} reaches {}.", node(*from), node(record.node))
        }
        TraceEventKind::Lost { to, why, .. } => {
            let why = match why {
                LossReason::Chance => "is lost in transit",
                LossReason::Cut => "is lost: the link is cut",
                LossReason::Down => "is lost: that node is down",
                LossReason::Visitor => "was dropped by you",
            };
            format!("A message from {} to {} {why}.", node(record.node), node(*to))
        }
        TraceEventKind::Acted(action) => actions::describe_action(action),
        TraceEventKind::Failed(sentence) => format!("That failed: {sentence}"),
        TraceEventKind::Violation(sentence) => {
            format!("A guarantee was violated: {sentence}")
        }
    }
}

/// Describes a node that campaigns because its election timeout of `millis` has expired.
pub(crate) fn campaigns_on_timeout(who: NodeNumber, term: u64, millis: u64) -> String {
    format!("{} times out after {millis} ms and campaigns in term {term}.", node_capitalized(who))
}

/// Describes a node that campaigns before its election timeout, at the visitor's or the leader's
/// request.
pub(crate) fn campaigns_on_request(who: NodeNumber, term: u64, trigger: CampaignTrigger) -> String {
    let why = match trigger {
        CampaignTrigger::Visitor => "at your request",
        CampaignTrigger::Leader => "to take over from the leader",
    };
    format!("{} campaigns in term {term} {why}.", node_capitalized(who))
}

/// Describes a node's election by `voters`, which include the node itself.
pub(crate) fn elected(who: NodeNumber, term: u64, voters: &[NodeNumber]) -> String {
    let who = node_capitalized(who);
    format!("{who} is elected leader of term {term} by {}.", nodes(voters))
}

/// Describes a leader that steps down on seeing a higher term. `leader` is that term's leader, if
/// known.
pub(crate) fn steps_down_for_term(
    who: NodeNumber,
    term: u64,
    leader: Option<u64>,
    names: &MemberNames,
) -> String {
    let who = node_capitalized(who);
    match leader {
        Some(leader) => {
            let leader = names.member(leader);
            format!("{who} steps down: {leader} leads term {term}.")
        }
        None => format!("{who} steps down: it has seen term {term}."),
    }
}

/// Describes a leader that steps down within its term, because it has lost its quorum.
pub(crate) fn steps_down(who: NodeNumber) -> String {
    format!("{} steps down: it has lost its quorum.", node_capitalized(who))
}

pub(crate) fn enters_term(who: NodeNumber, term: u64) -> String {
    format!("{} enters term {term}, with no leader yet.", node_capitalized(who))
}

/// The line that replaces omitted records.
pub(crate) fn omitted(count: u64) -> String {
    format!("Too much happened at once: {} omitted.", plural(count, "event"))
}

/// The summary line for consecutive heartbeats. `first` is the sender of the first one.
pub(crate) fn heartbeats(first: NodeNumber, count: u32) -> String {
    match count {
        1 => format!("{} sends a heartbeat.", node_capitalized(first)),
        _ => format!("{count} heartbeats and replies."),
    }
}

/// Describes a message within a sentence, with its first fields.
fn describe_message(message: &Message) -> String {
    if message.kind == MessageKind::Client {
        return describe_client_message(message);
    }
    let request = match message.kind {
        MessageKind::Heartbeat => "a heartbeat",
        MessageKind::Append => "new log entries",
        MessageKind::PreVote => "a pre-vote request",
        MessageKind::Vote => "a vote request",
        MessageKind::Snapshot => "a snapshot chunk",
        MessageKind::TransferLeader => "a leadership transfer",
        MessageKind::Propose => "a client's write",
        MessageKind::ReadIndex => "a read index request",
        MessageKind::Other | MessageKind::Client => "a message",
    };
    let what = match (message.answer, message.kind) {
        (false, _) => request.to_owned(),
        (true, MessageKind::Vote) => "a reply to its vote request".to_owned(),
        (true, _) => format!("a reply to {request}"),
    };
    let fields = message.fields.iter().take(FIELDS_MAX);
    let fields: Vec<_> = fields.map(|(name, value)| format!("{name} {value}")).collect();
    if fields.is_empty() { what } else { format!("{what} ({})", fields.join(", ")) }
}

/// Describes a client's request, or the response to it.
fn describe_client_message(message: &Message) -> String {
    let field = |name: &str| {
        let found = message.fields.iter().find(|(field, _)| field == name);
        found.map(|(_, value)| value.as_str())
    };
    match (field("call"), field("error"), field("says")) {
        (Some(call), _, _) => format!("a {call} request"),
        (_, Some(error), _) => format!("an error: {error}"),
        (_, _, Some(says)) => format!("the message \"{says}\""),
        _ if message.answer => "a response".into(),
        _ => "more of its request".into(),
    }
}

fn event(who: &str, event: &Event, names: &MemberNames) -> String {
    match event {
        Event::Started { applied: 0, .. } => format!("{who} starts with an empty disk."),
        Event::Started { applied, revision, .. } => {
            format!("{who} starts at revision {revision}, entry {applied}.")
        }
        Event::Stopped { reason } => {
            format!("{who} shuts down: {}.", reason.trim_end_matches('.'))
        }
        Event::Role { role, term, leader } => role_change(who, *role, *term, *leader, names),
        Event::ElectionTimeout { millis } => {
            format!("{who} sets its election timeout to {millis} ms.")
        }
        Event::Voted { term, candidate, committed: false } => {
            format!("{who} votes for {} in term {term}.", names.member(*candidate))
        }
        Event::Voted { term, candidate, committed: true } => {
            format!("{who} accepts {} as the leader of term {term}.", names.member(*candidate))
        }
        Event::Appended { first, last, term } if first == last => {
            format!("{who} appends entry {first} (term {term}).")
        }
        Event::Appended { first, last, term } => {
            format!("{who} appends entries {first}–{last} (term {term}).")
        }
        Event::Truncated { after } => {
            format!("{who} truncates its conflicting entries after {after}.")
        }
        Event::Purged { upto } => format!("{who} compacts its log up to entry {upto}."),
        Event::LogSynced { bytes, .. } => {
            format!("{who} syncs {bytes} bytes of its log.")
        }
        Event::Committed { index } => {
            format!("{who} learns that entry {index} is committed.")
        }
        Event::Applied { index, revision, change, .. } => {
            format!("{who} applies entry {index}: {}.", describe_change(change, *revision, names))
        }
        Event::ReadIndex { index } => format!("{who} confirms read index {index} with a majority."),
        Event::Read { serializable: true, revision } => {
            format!("{who} serves a serializable read at revision {revision}.")
        }
        Event::Read { serializable: false, revision } => {
            format!("{who} serves a linearizable read at revision {revision}.")
        }
        Event::Note(note) => notes::describe_note(who, note, names),
        _ => describe_other_event(who, event),
    }
}

fn describe_other_event(who: &str, event: &Event) -> String {
    match event {
        Event::LeaseExpired { id } => {
            format!("{who} finds that lease {id:x} has expired.")
        }
        Event::LeaseKeptAlive { id, ttl } => format!("{who} renews lease {id:x} for {ttl} s."),
        Event::WatchCreated { revision, .. } => {
            format!("{who} starts a watch at revision {revision}.")
        }
        Event::WatchCanceled { compact_revision: 0, .. } => format!("{who} cancels a watch."),
        Event::WatchCanceled { compact_revision, .. } => {
            format!("{who} cancels a watch: revisions before {compact_revision} are compacted.")
        }
        Event::WatchSent { events, revision, .. } => format!(
            "{who} sends {} to a watcher, up to revision {revision}.",
            plural(*events, "event")
        ),
        Event::StateFlushed { applied } => {
            format!("{who} flushes its state up to entry {applied}.")
        }
        Event::SnapshotBuilt { index } => {
            format!("{who} takes a snapshot up to entry {index}.")
        }
        Event::SnapshotInstalled { index } => {
            format!("{who} installs the leader's snapshot, up to entry {index}.")
        }
        _ => format!("{who} reports an unknown event."),
    }
}

fn role_change(
    who: &str,
    role: Role,
    term: u64,
    leader: Option<u64>,
    names: &MemberNames,
) -> String {
    match (role, leader) {
        (Role::Leader, _) => format!("{who} is elected leader of term {term}."),
        (Role::Candidate, _) => format!("{who} campaigns in term {term}."),
        (Role::Follower, Some(leader)) => {
            format!("{who} follows {} in term {term}.", names.member(leader))
        }
        (Role::Follower, None) => {
            format!("{who} enters term {term}, with no leader yet.")
        }
        (Role::Learner, Some(leader)) => {
            format!("{who} follows {} in term {term}, as a learner.", names.member(leader))
        }
        (Role::Learner, None) if term == 0 => format!("{who} does not belong to a cluster yet."),
        (Role::Learner, None) => format!("{who} is a learner with no leader."),
    }
}

fn describe_change(change: &Change, revision: i64, names: &MemberNames) -> String {
    let at = format!("revision {revision}");
    match change {
        Change::Blank => "the new leader's no-op".into(),
        Change::Membership { voters, learners } if learners.is_empty() => {
            format!("the voters are {}", names.members(voters))
        }
        Change::Membership { voters, learners } => format!(
            "the voters are {}, the learners {}",
            names.members(voters),
            names.members(learners)
        ),
        Change::Put { key, lease: 0 } => format!("put {}, {at}", quoted_bytes(key)),
        Change::Put { key, lease } => {
            format!("put {} with lease {lease:x}, {at}", quoted_bytes(key))
        }
        Change::DeleteRange { key, range_end } if range_end.is_empty() => {
            format!("delete {}, {at}", quoted_bytes(key))
        }
        Change::DeleteRange { key, range_end } => {
            format!("delete from {} to {}, {at}", quoted_bytes(key), quoted_bytes(range_end))
        }
        Change::Txn { operations } => {
            format!("a transaction with {}, {at}", plural(*operations, "operation"))
        }
        Change::Compaction { revision } => {
            format!("compaction up to revision {revision}")
        }
        Change::LeaseGrant { id, ttl } => format!("lease {id:x} is granted for {ttl} s"),
        Change::LeaseRevoke { id } => format!("lease {id:x} is revoked, {at}"),
        Change::LeaseCheckpoint { leases } => {
            format!("a checkpoint of {}", plural(*leases, "lease"))
        }
        Change::Alarm => "an alarm is raised or disarmed".into(),
        Change::AlarmList => "a client lists the alarms".into(),
        of_cluster => cluster_change(of_cluster, names),
    }
}

fn cluster_change(change: &Change, names: &MemberNames) -> String {
    match change {
        Change::MemberAdd { id, learner: true } => {
            format!("{} joins as a learner", names.member(*id))
        }
        Change::MemberAdd { id, .. } => format!("{} joins", names.member(*id)),
        Change::MemberRemove { id } => format!("{} is removed", names.member(*id)),
        Change::MemberUpdate { id } => format!("{} has a new address", names.member(*id)),
        Change::MemberPromote { id } => format!("{} is promoted to a voter", names.member(*id)),
        Change::MemberPublish { id } => format!("{} publishes its name", names.member(*id)),
        Change::Auth => "users or permissions change".into(),
        Change::ClusterVersionSet { version } => {
            format!("the cluster version is set to {version}")
        }
        Change::Downgrade { target: Some(version) } => {
            format!("a downgrade to {version} is enabled")
        }
        Change::Downgrade { target: None } => "the downgrade ends".into(),
        Change::RevisionRaise { revision: Some(revision) } => {
            format!("the recovery raises the revision to {revision}, and compacts the history")
        }
        Change::RevisionRaise { revision: None } => "the recovery keeps the revision".into(),
        _ => "something else".into(),
    }
}
