//! Sentences for the records of the trace.

use coracle_core::trace::{Change, Event, Role};
use coracle_lab::protocol::{Loss, Message, MessageKind, NodeNumber, Record, What};

use super::{Names, actions, bytes, node, node_first, nodes, notes, plural};
use crate::state::causes::Order;

/// How many fields of a message its sentence contains. The message's panel shows all of them.
const FIELDS_MAX: usize = 4;

/// The sentence for a record.
pub(crate) fn sentence(record: &Record, names: &Names) -> String {
    match &record.what {
        What::Node(happened) => event(&node_first(record.node), happened, names),
        What::Sent { to, message, .. } => {
            format!("{} sends {} {}.", node_first(record.node), node(*to), sent(message))
        }
        What::Delivered { from, .. } => {
            format!("A message from {} reaches {}.", node(*from), node(record.node))
        }
        What::Lost { to, why, .. } => {
            let why = match why {
                Loss::Chance => "is lost on the way",
                Loss::Cut => "is lost: the link is cut",
                Loss::Down => "is lost: that node is down",
                Loss::Visitor => "was dropped by you",
            };
            format!("A message from {} to {} {why}.", node(record.node), node(*to))
        }
        What::Acted(action) => actions::sentence(action),
        What::Failed(sentence) => format!("That did not work: {sentence}"),
        What::Violation(sentence) => {
            format!("A promise was broken: {sentence}")
        }
    }
}

/// A node stands for election because it has not heard a leader for this long.
pub(crate) fn stands_after_silence(who: NodeNumber, term: u64, millis: u64) -> String {
    format!(
        "{} has heard from no leader for {millis} ms, so it asks the others for their votes in \
         term {term}.",
        node_first(who)
    )
}

/// A node asks for votes before its time.
pub(crate) fn stands_as_told(who: NodeNumber, term: u64, order: Order) -> String {
    let why = match order {
        Order::Visitor => "because you told it to",
        Order::Leader => "because the leader hands over to it",
    };
    format!("{} asks the others for their votes in term {term}, {why}.", node_first(who))
}

/// These nodes, the new leader among them, have elected it.
pub(crate) fn elected(who: NodeNumber, term: u64, voters: &[NodeNumber]) -> String {
    let who = node_first(who);
    format!("{who} is elected leader of term {term} with the votes of {}.", nodes(voters))
}

/// A leader hears of a newer term, and perhaps who leads in it.
pub(crate) fn gives_way(who: NodeNumber, term: u64, leader: Option<u64>, names: &Names) -> String {
    let who = node_first(who);
    match leader {
        Some(leader) => {
            let leader = names.member(leader);
            format!("{who} no longer leads: it has heard of {leader}, the leader of term {term}.")
        }
        None => format!("{who} no longer leads: it has heard that term {term} has begun."),
    }
}

/// A leader gives up within its term.
pub(crate) fn steps_down(who: NodeNumber) -> String {
    format!("{} stops leading: it cannot work with a majority.", node_first(who))
}

pub(crate) fn hears_of_term(who: NodeNumber, term: u64) -> String {
    format!(
        "{} has heard that term {term} has begun, and does not know its leader yet.",
        node_first(who)
    )
}

/// The line in place of omitted records.
pub(crate) fn omitted(count: u64) -> String {
    format!("So much happened at once that {} are not shown here.", plural(count, "event"))
}

/// The line for consecutive heartbeats. `first` sent the first of them.
pub(crate) fn heartbeats(first: NodeNumber, count: u32) -> String {
    match count {
        1 => format!("{} sends a heartbeat.", node_first(first)),
        _ => format!("{count} heartbeats and answers."),
    }
}

/// Describes a message within a sentence, with its first fields.
fn sent(message: &Message) -> String {
    if message.kind == MessageKind::Client {
        return sent_by_client(message);
    }
    let request = match message.kind {
        MessageKind::Heartbeat => "a heartbeat",
        MessageKind::Append => "new log entries",
        MessageKind::PreVote => "a pre-vote request",
        MessageKind::Vote => "a request for its vote",
        MessageKind::Snapshot => "a part of a snapshot",
        MessageKind::TransferLeader => "a request to take over as the leader",
        MessageKind::Propose => "a client's write",
        MessageKind::ReadIndex => "a question about the latest entry",
        MessageKind::Other | MessageKind::Client => "a message",
    };
    let what = match (message.answer, message.kind) {
        (false, _) => request.to_owned(),
        (true, MessageKind::Vote) => "an answer to the request for its vote".to_owned(),
        (true, _) => format!("an answer to {request}"),
    };
    let fields = message.fields.iter().take(FIELDS_MAX);
    let fields: Vec<_> = fields.map(|(name, value)| format!("{name} {value}")).collect();
    if fields.is_empty() { what } else { format!("{what} ({})", fields.join(", ")) }
}

/// Describes a request of a client, or its answer.
fn sent_by_client(message: &Message) -> String {
    let field = |name: &str| {
        let found = message.fields.iter().find(|(field, _)| field == name);
        found.map(|(_, value)| value.as_str())
    };
    match (field("call"), field("error"), field("says")) {
        (Some(call), _, _) => format!("a {call} request"),
        (_, Some(error), _) => format!("an error: {error}"),
        (_, _, Some(says)) => format!("the message \"{says}\""),
        _ if message.answer => "an answer".into(),
        _ => "more of its request".into(),
    }
}

fn event(who: &str, event: &Event, names: &Names) -> String {
    match event {
        Event::Started { applied: 0, .. } => format!("{who} starts with an empty disk."),
        Event::Started { applied, revision, .. } => format!(
            "{who} starts. Its disk has the data of revision {revision}, up to log entry {applied}."
        ),
        Event::Stopped { reason } => {
            format!("{who} stops by itself: {}.", reason.trim_end_matches('.'))
        }
        Event::Role { role, term, leader } => became(who, *role, *term, *leader, names),
        Event::ElectionTimeout { millis } => {
            format!("{who} will ask for votes if it hears from no leader for {millis} ms.")
        }
        Event::Voted { term, candidate, committed: false } => {
            format!("{who} votes for {} in term {term}.", names.member(*candidate))
        }
        Event::Voted { term, candidate, committed: true } => {
            format!("{who} accepts {} as the leader of term {term}.", names.member(*candidate))
        }
        Event::Appended { first, last, term } if first == last => {
            format!("{who} adds entry {first} of term {term} to its log.")
        }
        Event::Appended { first, last, term } => {
            format!("{who} adds entries {first} to {last} of term {term} to its log.")
        }
        Event::Truncated { after } => format!(
            "{who} removes the entries after {after} from its log: the leader has different ones."
        ),
        Event::Purged { upto } => format!(
            "{who} deletes log entries up to {upto}: it has a snapshot of what they changed."
        ),
        Event::LogSynced { bytes, .. } => {
            format!("{who} has saved {bytes} bytes of its log to disk.")
        }
        Event::Committed { index } => {
            format!("{who} knows that entry {index} is committed: it cannot be lost.")
        }
        Event::Applied { index, revision, change, .. } => {
            format!("{who} applies entry {index}: {}.", changed(change, *revision, names))
        }
        Event::ReadIndex { index } => format!(
            "{who} knows from a majority that reads are up to date with everything up to entry \
             {index}."
        ),
        Event::Read { serializable: true, revision } => {
            format!("{who} answers a serializable read from its own copy, at revision {revision}.")
        }
        Event::Read { serializable: false, revision } => {
            format!("{who} answers a linearizable read at revision {revision}.")
        }
        Event::Note(note) => notes::sentence(who, note, names),
        _ => of_leases_and_watches(who, event),
    }
}

fn of_leases_and_watches(who: &str, event: &Event) -> String {
    match event {
        Event::LeaseExpired { id } => {
            format!("{who} sees that lease {id:x} has expired: no client has renewed it in time.")
        }
        Event::LeaseKeptAlive { id, ttl } => format!("{who} renews lease {id:x} for {ttl} s."),
        Event::WatchCreated { revision, .. } => {
            format!("{who} starts a watch; its store is at revision {revision}.")
        }
        Event::WatchCanceled { compact_revision: 0, .. } => format!("{who} ends a watch."),
        Event::WatchCanceled { compact_revision, .. } => format!(
            "{who} ends a watch: it asked for revisions before {compact_revision}, which are \
             compacted."
        ),
        Event::WatchSent { events, revision, .. } => format!(
            "{who} sends {} to a watcher, up to revision {revision}.",
            plural(*events, "event")
        ),
        Event::StateFlushed { applied } => {
            format!("{who} has saved its data to disk, up to entry {applied}.")
        }
        Event::SnapshotBuilt { index } => {
            format!(
                "{who} makes a snapshot of its data up to entry {index}, so that it can delete \
                 the log entries before."
            )
        }
        Event::SnapshotInstalled { index } => {
            format!(
                "{who} replaces its data with a snapshot up to entry {index}: the leader no longer \
                 has the log entries that are missing here."
            )
        }
        _ => format!("{who} did something that this page has no words for."),
    }
}

fn became(who: &str, role: Role, term: u64, leader: Option<u64>, names: &Names) -> String {
    match (role, leader) {
        (Role::Leader, _) => format!("{who} is elected leader of term {term}."),
        (Role::Candidate, _) => format!("{who} asks the others for their votes in term {term}."),
        (Role::Follower, Some(leader)) => {
            format!("{who} follows {} in term {term}.", names.member(leader))
        }
        (Role::Follower, None) => {
            format!("{who} is now in term {term} and does not know of a leader yet.")
        }
        (Role::Learner, Some(leader)) => format!(
            "{who} copies the log of {} in term {term}, without a vote.",
            names.member(leader)
        ),
        (Role::Learner, None) if term == 0 => format!("{who} does not belong to a cluster yet."),
        (Role::Learner, None) => format!("{who} is a learner and hears from no leader."),
    }
}

fn changed(change: &Change, revision: i64, names: &Names) -> String {
    let at = format!("revision {revision}");
    match change {
        Change::Blank => "the no-op entry with which a new leader begins".into(),
        Change::Membership { voters, learners } if learners.is_empty() => {
            format!("the voters are {}", names.members(voters))
        }
        Change::Membership { voters, learners } => format!(
            "the voters are {}, the learners {}",
            names.members(voters),
            names.members(learners)
        ),
        Change::Put { key, lease: 0 } => format!("put {} makes {at}", bytes(key)),
        Change::Put { key, lease } => format!("put {} with lease {lease:x} makes {at}", bytes(key)),
        Change::DeleteRange { key, range_end } if range_end.is_empty() => {
            format!("delete {}, {at}", bytes(key))
        }
        Change::DeleteRange { key, range_end } => {
            format!("delete from {} to {}, {at}", bytes(key), bytes(range_end))
        }
        Change::Txn { operations } => {
            format!("a transaction with {}, {at}", plural(*operations, "operation"))
        }
        Change::Compaction { revision } => {
            format!("values from before revision {revision} are deleted")
        }
        Change::LeaseGrant { id, ttl } => format!("lease {id:x} is granted for {ttl} s"),
        Change::LeaseRevoke { id } => format!("lease {id:x} ends, and its keys with it, {at}"),
        Change::LeaseCheckpoint { leases } => {
            format!("the remaining time of {} is saved", plural(*leases, "lease"))
        }
        Change::Alarm => "an alarm is raised or cleared".into(),
        Change::AlarmList => "a client asks which alarms there are".into(),
        of_cluster => changed_cluster(of_cluster, names),
    }
}

fn changed_cluster(change: &Change, names: &Names) -> String {
    match change {
        Change::MemberAdd { id, learner: true } => {
            format!("{} joins as a learner", names.member(*id))
        }
        Change::MemberAdd { id, .. } => format!("{} joins", names.member(*id)),
        Change::MemberRemove { id } => format!("{} is removed", names.member(*id)),
        Change::MemberUpdate { id } => format!("{} has a new address", names.member(*id)),
        Change::MemberPromote { id } => format!("{} has a vote from now on", names.member(*id)),
        Change::MemberPublish { id } => format!("{} tells its name", names.member(*id)),
        Change::Auth => "users or their rights change".into(),
        Change::ClusterVersionSet { version } => {
            format!("the cluster works as version {version} of etcd")
        }
        Change::Downgrade { target: Some(version) } => {
            format!("the cluster prepares to go back to version {version}")
        }
        Change::Downgrade { target: None } => "the downgrade of the cluster ends".into(),
        _ => "something else".into(),
    }
}
