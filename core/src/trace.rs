//! Trace events: what happens inside a node, for the lessons and the checkers.
//!
//! A host that wants events returns a [`Trace`] with a listener from
//! [`Platform`](crate::platform::Platform::trace); without a listener, an event costs only a
//! branch. Events have no timestamp, because the listener has its own clock. The host of the step
//! executor adds virtual time and ordering, so that replaying a run gives the same trace, byte for
//! byte, on every platform.

use std::sync::Arc;

use bytes::Bytes;
pub use coracle_api::raft::{Change, Role};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::api::coraclepb::Command;
use crate::api::coraclepb::command::Request;
use crate::api::etcdserverpb::TxnRequest;
use crate::api::etcdserverpb::WatchResponse;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::request_op::Request as Operation;

/// Something that happened inside a node. Members are identified by their IDs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The node has started, with this state on its disk.
    Started {
        member: u64,
        applied: u64,
        revision: i64,
    },
    /// The node has stopped itself, for the given reason.
    Stopped {
        reason: String,
    },
    /// Raft's role, term or known leader changed.
    Role {
        role: Role,
        term: u64,
        leader: Option<u64>,
    },
    /// This member's election timeout: how many milliseconds it waits for a leader before it
    /// campaigns. The timer starts now, and is reset by every message from a leader.
    ElectionTimeout {
        millis: u64,
    },
    /// The member has persisted its vote for this candidate. `committed` means that the candidate
    /// has won.
    Voted {
        term: u64,
        candidate: u64,
        committed: bool,
    },
    /// Entries `first` to `last` were added to the log in memory.
    Appended {
        first: u64,
        last: u64,
        term: u64,
    },
    /// Entries after `after` were removed, because they conflict with a new leader's log.
    Truncated {
        after: u64,
    },
    /// Entries up to `upto` were removed, because a snapshot contains their effects.
    Purged {
        upto: u64,
    },
    /// The WAL was written and fsynced.
    LogSynced {
        bytes: u64,
        requests: u64,
    },
    /// This member has learned that the log is committed up to `index`.
    Committed {
        index: u64,
    },
    /// Entry `index` was applied; `revision` is the store's revision after it.
    Applied {
        index: u64,
        term: u64,
        revision: i64,
        change: Change,
    },
    /// A quorum confirmed the leader for reads at `index` (Raft dissertation, section 6.4).
    ReadIndex {
        index: u64,
    },
    /// A range request was served at `revision`.
    Read {
        serializable: bool,
        revision: i64,
    },
    /// The leader has found expired leases and will revoke them.
    LeaseExpired {
        id: i64,
    },
    /// The leader has renewed a lease.
    LeaseKeptAlive {
        id: i64,
        ttl: i64,
    },
    WatchCreated {
        watch: i64,
        /// The store's revision when the watch was created.
        revision: i64,
    },
    WatchCanceled {
        watch: i64,
        compact_revision: i64,
    },
    /// Events up to `revision` were sent to a watcher.
    WatchSent {
        watch: i64,
        events: u64,
        revision: i64,
    },
    /// The state up to entry `applied` is durable in the backend.
    StateFlushed {
        applied: u64,
    },
    /// A snapshot of the state up to `index` was made for another member.
    SnapshotBuilt {
        index: u64,
    },
    /// A snapshot up to `index` has replaced the state.
    SnapshotInstalled {
        index: u64,
    },
    /// Extra detail about other events. A comparison of two runs must ignore notes, because a later
    /// release may add notes to the same run.
    Note(Note),
}

/// Additional information about other events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Note {
    /// The log was opened, and its first entry is `first`. Notes about its entries follow.
    LogOpened { first: u64 },
    /// The log contains entries `first` to `last` of `term`: they were appended, or were there when
    /// the log was opened.
    Logged { first: u64, last: u64, term: u64 },
    /// Entries up to `last` are durable.
    LogDurable { last: u64 },
    /// The content of an entry, from the leader that created it or from a member that opened its
    /// log. `command` identifies the proposal; it is 0 for Raft's own entries.
    Entry { index: u64, term: u64, command: u64, change: Change },
    /// This member sends a command to the leader `leader`, which may be this member.
    Proposed { command: u64, leader: u64 },
    /// This leader received the acknowledgement of `member` for entries up to `upto`.
    Acknowledged { member: u64, upto: u64 },
    /// A linearizable read may continue: a majority confirmed the leader, and this member has
    /// applied entry `index`, which was committed then.
    Confirmed { index: u64 },
    /// This member rejected a vote request. `pre_vote` means that it was only a pre-vote request.
    VoteRefused { candidate: u64, term: u64, pre_vote: bool, why: VoteRejection },
    /// This member is the target of a leadership transfer.
    AskedToLead,
    /// This member campaigns before its election timeout, because the leader's process has exited.
    LeaderExited,
    /// This new leader has restarted the timers of all leases. Each pair is a lease ID and its
    /// remaining TTL in milliseconds.
    LeasesPassedOn { leases: Vec<(i64, u64)> },
    /// A self-healing finding or action of this member, as in its
    /// [journal](crate::platform::journal). The text is only for display; checkers match the
    /// structured variants below.
    SelfHealing { text: String },
    /// A scrub has read all files and found no corruption.
    Scrubbed,
    /// A repair has replaced this member's database with a peer's state at entry `index`, and
    /// also its log unless `keeps_log`.
    StateReplaced { index: u64, keeps_log: bool },
    /// The member has failed to start, for a reason that an operator can act on.
    StartFailed { why: StartFailure },
}

/// The reason why a member with intact files does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartFailure {
    /// The member is configured to bootstrap a cluster, but has run before. Its flags must change.
    AlreadyBootstrapped,
    /// The cluster to join is unreachable or has not yet applied this member's addition. A retry
    /// may succeed.
    JoinUnconfirmed,
}

/// The reason why a member rejects a vote request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VoteRejection {
    /// The candidate's log is less up to date, so it may lack committed entries. Each value is the
    /// term and index of a log's last entry.
    OlderLog { theirs: (u64, u64), ours: (u64, u64) },
    /// This member voted for another candidate in this term.
    HasVoted { candidate: u64 },
    /// This member is already in a later term.
    OlderTerm { term: u64 },
    /// This member recently received a message from a leader, or is the leader.
    HearsLeader { leader: u64 },
    /// This member has restarted, and must not vote until the leader lease that it granted before
    /// the restart has expired.
    KeepsPromise,
    /// This member may have lost entries, and the candidate does not have the longest log.
    MayLackEntries,
    /// This member is campaigning itself and has precedence.
    StandsItself,
}

/// Returns a summary of an encoded command, and the command's ID.
pub fn change_of_command(encoded: Bytes) -> (Change, u64) {
    let command = Command::decode(encoded).unwrap_or_default();
    (change_of_request(command.request), command.id)
}

/// The first put or deletion in an encoded command, if it is a transaction.
pub(crate) fn first_write_of_txn(encoded: Bytes) -> Option<Change> {
    fn first_write(txn: TxnRequest) -> Option<Request> {
        txn.success.into_iter().chain(txn.failure).find_map(|op| match op.request? {
            Operation::RequestPut(put) => Some(Request::Put(put)),
            Operation::RequestDeleteRange(delete) => Some(Request::DeleteRange(delete)),
            Operation::RequestTxn(inner) => first_write(inner),
            Operation::RequestRange(_) => None,
        })
    }
    let Request::Txn(txn) = Command::decode(encoded).ok()?.request? else { return None };
    Some(change_of_request(Some(first_write(txn)?)))
}

fn change_of_request(request: Option<Request>) -> Change {
    match request {
        Some(Request::Put(put)) => Change::Put { key: put.key.into(), lease: put.lease },
        Some(Request::DeleteRange(delete)) => {
            Change::DeleteRange { key: delete.key.into(), range_end: delete.range_end.into() }
        }
        Some(Request::Txn(txn)) => {
            Change::Txn { operations: (txn.success.len() + txn.failure.len()) as u64 }
        }
        Some(Request::Compaction(compaction)) => {
            Change::Compaction { revision: compaction.revision }
        }
        Some(Request::LeaseGrant(grant)) => Change::LeaseGrant { id: grant.id, ttl: grant.ttl },
        Some(Request::LeaseRevoke(revoke)) => Change::LeaseRevoke { id: revoke.id },
        Some(Request::LeaseCheckpoint(checkpoint)) => {
            Change::LeaseCheckpoint { leases: checkpoint.checkpoints.len() as u64 }
        }
        Some(Request::Alarm(alarm)) if alarm.action() == AlarmAction::Get => Change::AlarmList,
        Some(Request::Alarm(_)) => Change::Alarm,
        Some(Request::MemberAdd(add)) => {
            let member = add.member.unwrap_or_default();
            Change::MemberAdd { id: member.id, learner: member.is_learner }
        }
        Some(Request::MemberRemove(remove)) => Change::MemberRemove { id: remove.id },
        Some(Request::MemberUpdate(update)) => Change::MemberUpdate { id: update.id },
        Some(Request::MemberPromote(promote)) => Change::MemberPromote { id: promote.id },
        Some(Request::MemberPublish(publish)) => Change::MemberPublish { id: publish.id },
        Some(Request::Auth(_)) => Change::Auth,
        Some(Request::ClusterVersionSet(set)) => Change::ClusterVersionSet { version: set.version },
        Some(Request::DowngradeInfoSet(set)) => {
            Change::Downgrade { target: set.enabled.then_some(set.target_version) }
        }
        Some(Request::RevisionRaise(raise)) => {
            Change::RevisionRaise { revision: raise.raises_revision().then_some(raise.revision) }
        }
        // `ProtocolSet`, and any command that the laboratory does not describe.
        _ => Change::Other,
    }
}

impl Event {
    /// The event for a response on a watch stream; `None` for mere progress notifications.
    pub fn from_watch_response(response: &WatchResponse) -> Option<Event> {
        let watch = response.watch_id;
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.canceled {
            let compact_revision = response.compact_revision;
            return Some(Event::WatchCanceled { watch, compact_revision });
        }
        if response.created {
            return Some(Event::WatchCreated { watch, revision });
        }
        let events = response.events.len() as u64;
        (events > 0).then_some(Event::WatchSent { watch, events, revision })
    }
}

/// Receives a node's events.
pub trait Listener: Send + Sync + 'static {
    fn event(&self, event: Event);
}

/// Passes events to the listener, if there is one.
#[derive(Clone, Default)]
pub struct Trace(Option<Arc<dyn Listener>>);

impl Trace {
    pub fn with_listener(listener: Arc<dyn Listener>) -> Trace {
        Trace(Some(listener))
    }

    /// Whether there is a listener. Callers check this before doing expensive work to prepare an
    /// event.
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Passes the result of `event` to the listener. Without a listener `event` is not called.
    pub fn emit(&self, event: impl FnOnce() -> Event) {
        if let Some(listener) = &self.0 {
            listener.event(event());
        }
    }
}
