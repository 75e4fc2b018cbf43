//! The state of the laboratory, its messages and its trace, as the web UI shows them.

use coracle_core::trace::{Event, Role};
use serde::{Deserialize, Serialize};

use super::{Action, ClientStatus, Nanos, Network, NodeNumber, PacketId, Program, Speed};

/// The state of the whole laboratory at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Lab {
    pub time: Nanos,
    /// The time at which the replay ends, if one is in progress.
    pub repeated_until: Option<Nanos>,
    pub speed: Speed,
    pub seed: u64,
    pub nodes: Vec<NodeView>,
    pub clients: Vec<ClientView>,
    pub links: Vec<LinkView>,
    pub network: Network,
    /// The directions of links that block calls or have a limited bandwidth.
    pub hindered: Vec<(NodeNumber, NodeNumber)>,
    pub heartbeat_ms: u32,
    pub election_ms: u32,
    /// Descriptions of the Raft and etcd guarantees that were violated. Each is a bug in Coracle.
    pub violations: Vec<String>,
    /// The highest commit index that a node has reached since the last restore or forced bootstrap.
    /// A node's own commit index can be lower after a restart.
    pub highest_commit: u64,
}

impl Lab {
    /// Whether time is paused.
    pub fn is_paused(&self) -> bool {
        self.speed == Speed::Paused
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The node's worker is starting.
    #[default]
    Starting,
    Up,
    Paused,
    /// The node has crashed.
    Down,
    /// The process has exited on its own. Contains the reason.
    Stopped(String),
    /// The node was removed from the cluster.
    Removed,
}

impl Condition {
    /// The condition's name in the `window.coracle` API.
    pub fn name(&self) -> &'static str {
        match self {
            Condition::Starting => "starting",
            Condition::Up => "up",
            Condition::Paused => "paused",
            Condition::Down => "down",
            Condition::Stopped(_) => "stopped",
            Condition::Removed => "removed",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeView {
    pub id: NodeNumber,
    pub member: u64,
    pub condition: Condition,
    pub role: Role,
    pub term: u64,
    pub leader: Option<NodeNumber>,
    /// The member IDs of the voters, according to this node.
    pub voters: Vec<u64>,
    pub last_index: u64,
    pub commit: u64,
    pub applied: u64,
    pub revision: i64,
    /// When the node's election timer was last reset, usually by the leader, and when the node will
    /// campaign.
    pub election: Option<(Nanos, Nanos)>,
    pub stall: Option<ElectionStall>,
    /// The latest change to the node's store. `None` if the store is empty, or the change has been
    /// compacted.
    pub last_write: Option<LastWrite>,
    /// The nodes that voted for this node in its current term.
    pub votes: Vec<NodeNumber>,
    /// The node for which this node voted in its current term.
    pub voted_for: Option<NodeNumber>,
    /// Whether the node has lost its disk, and so can only restart as a new member.
    pub disk_lost: bool,
    pub disk_full: bool,
    pub disk_latency_us: u32,
    /// When the latest disk sync completes; `Nanos::MAX` while the disk hangs.
    pub disk_busy_until: Nanos,
    /// For a leader with uncommitted entries, the time since which its commit index has not
    /// advanced.
    pub uncommitted_since: Option<Nanos>,
    /// Why the node rejects all puts, if it does.
    pub refusal: Option<PutRejection>,
    /// The rate of the node's clock in thousandths; 1000 means no skew.
    pub clock_permille: u32,
    /// The node's HashKV at its current revision. Only the response to
    /// [`Request::State`](super::Request::State) contains it.
    pub store_hash: Option<u32>,
    pub log: LogView,
    /// The labels of the last [`LOG_TAIL_ENTRIES`] entries of the node's log. Only set in reports
    /// for the web UI.
    pub tail: Vec<String>,
    /// For a leader, the replication progress of each follower. Only set in reports for the web UI.
    pub followers: Vec<FollowerView>,
    /// Whether the node is waiting for the cluster to accept it as a member.
    pub is_joining: bool,
}

/// Why a node without a leader does not campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionStall {
    /// The node stepped down as leader in its current term, and has no election timer until a
    /// majority responds.
    SteppedDown,
    /// The node is waiting for a majority to respond to its pre-votes.
    PreVote,
}

/// The latest change of a node's store. Long keys and values are truncated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWrite {
    pub key: String,
    /// `None` if the key was deleted.
    pub value: Option<String>,
}

/// A leader's `nextIndex` and `matchIndex` for a follower, inferred from its AppendEntries and
/// their responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerView {
    pub node: NodeNumber,
    pub next: u64,
    pub matched: u64,
}

/// Why a node rejects all puts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutRejection {
    /// The node's database has reached the quota, or the `NOSPACE` alarm is raised.
    NoSpace,
    /// The alarm CORRUPT is raised.
    Corrupt,
}

/// The number of entries at the end of a log that have labels.
pub const LOG_TAIL_ENTRIES: u64 = 7;

/// A summary of a node's Raft log: its index range, terms and synced prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogView {
    /// The index of the first entry. A snapshot contains the effect of all earlier ones.
    pub first: u64,
    /// The terms of the entries, oldest first, each with the index after its last entry.
    pub terms: Vec<(u64, u64)>,
    /// All entries before this index are synced.
    pub durable: u64,
}

impl LogView {
    /// The index that the next entry will have.
    pub fn next_index(&self) -> u64 {
        self.terms.last().map_or(self.first, |(_, end)| *end)
    }

    /// The term of the entry at `index`, if it is in the log.
    pub fn term(&self, index: u64) -> Option<u64> {
        if index < self.first {
            return None;
        }
        self.terms.iter().find(|(_, end)| index < *end).map(|(term, _)| *term)
    }
}

/// A simulated client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientView {
    pub id: NodeNumber,
    pub name: String,
    /// Up, paused or down.
    pub condition: Condition,
    pub does: Program,
    pub status: ClientStatus,
    /// The latest lines of the client's output.
    pub lines: Vec<String>,
}

/// One direction of a link that is cut or has overrides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkView {
    pub from: NodeNumber,
    pub to: NodeNumber,
    pub cut: bool,
    pub own: Option<Network>,
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Flight {
    pub id: PacketId,
    pub from: NodeNumber,
    pub to: NodeNumber,
    pub sent: Nanos,
    /// When the message arrives or is lost.
    pub arrives: Nanos,
    pub message: Message,
    /// The typed fields of a vote or append message. They are kept out of `message`, which the
    /// trace hash covers.
    pub raft: Option<RaftMessage>,
    /// A short label for the log entry or terminal call in the message. It may be empty.
    pub label: String,
    /// Whether the network drops the message.
    pub lost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogId {
    pub index: u64,
    pub term: u64,
}

/// A request or a response of the Raft paper's figure 2. Pre-votes count as votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RaftMessage {
    AppendEntries { term: u64, previous: Option<LogId>, entries: u64, commit: Option<LogId> },
    AppendResponse(AppendResult),
    RequestVote { term: u64, last: Option<LogId> },
    VoteResponse { is_granted: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendResult {
    Success,
    /// The receiver has stored only some of the entries.
    PartialSuccess,
    Conflict,
    /// The receiver does not accept the sender as the leader of its term.
    HigherVote {
        term: u64,
    },
}

/// A description of a message: its kind, and its fields in display order. The values are strings
/// for display; [`Flight::raft`] has the typed values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Message {
    pub kind: MessageKind,
    pub answer: bool,
    pub fields: Vec<(String, String)>,
}

impl Message {
    /// Whether the message is a probe, and not part of an election, replication, or a client's read
    /// or write. A restarted node probes the ends of its peers' logs with pre-votes in term 0.
    pub fn is_probe(&self) -> bool {
        self.kind == MessageKind::Other
            || self.kind == MessageKind::PreVote && self.field("term") == Some("0")
    }

    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageKind {
    /// An AppendEntries without entries.
    Heartbeat,
    Append,
    PreVote,
    Vote,
    Snapshot,
    TransferLeader,
    /// A follower forwards a client's proposal.
    Propose,
    ReadIndex,
    /// All other messages between members.
    Other,
    /// A client's request or its response.
    Client,
}

/// One record in the trace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub at: Nanos,
    /// The node of the event, or [`CLIENT`](super::CLIENT) for events of the network and the user.
    pub node: NodeNumber,
    pub what: TraceEventKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TraceEventKind {
    Node(Event),
    Sent {
        id: PacketId,
        to: NodeNumber,
        message: Message,
    },
    Delivered {
        id: PacketId,
        from: NodeNumber,
    },
    Lost {
        id: PacketId,
        to: NodeNumber,
        why: LossReason,
    },
    Acted(Action),
    /// An action failed. Contains the reason.
    Failed(String),
    Violation(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LossReason {
    Chance,
    Cut,
    Down,
    Visitor,
}
