//! The actions of the user or the simulator, as recorded in saved experiments.

use serde::{Deserialize, Serialize};

use super::{NetworkChange, NodeNumber, PacketId};
use crate::protocol::queries::json::decimal;

/// A user action. It is recorded, and replayed at the same virtual time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Stops the node as a power loss does: its peers only notice that it stops responding. Its
    /// disk keeps its data.
    Crash(NodeNumber),
    Restart(NodeNumber),
    /// Stops the node's process (`SIGSTOP`), until [`Action::Resume`].
    Pause(NodeNumber),
    Resume(NodeNumber),
    /// Cuts all links between the node and other nodes, in both directions.
    Isolate(NodeNumber),
    /// Crashes the node and deletes its disk. It then joins as a new member.
    LoseDisk(NodeNumber),
    /// Crashes the node and removes the end of its log's last record, as a power loss can.
    TearLog(NodeNumber),
    /// Crashes the node and flips a bit in the middle of its log.
    CorruptLog(NodeNumber),
    /// With `true`, writes to the disk fail as if it were full; with `false`, they work again.
    FillDisk(NodeNumber, bool),
    /// Sets the latency of a WAL sync, in milliseconds.
    SlowDisk(NodeNumber, f64),
    /// Sets the rate of the node's clock; 1 is accurate.
    SkewClock(NodeNumber, f64),
    /// Makes the node campaign now.
    Elect(NodeNumber),
    /// Makes the leader transfer its leadership to this node.
    Transfer(NodeNumber),
    /// Cuts the link between two nodes, in both directions.
    Cut(NodeNumber, NodeNumber),
    /// Cuts the direction from the first node to the second one.
    CutOneWay(NodeNumber, NodeNumber),
    /// Restores the link between two nodes and clears its overrides, in both directions.
    Mend(NodeNumber, NodeNumber),
    /// Overrides the settings of the link between two nodes, in both directions.
    Link(NodeNumber, NodeNumber, NetworkChange),
    /// Cuts all links between nodes in different groups. A node that is in no group is isolated.
    Partition(Vec<Vec<NodeNumber>>),
    Network(NetworkChange),
    /// Repairs links and disks, resumes and restarts nodes, and corrects clocks.
    Heal(bool),
    /// Adds a node as a learner, and promotes it when it has caught up.
    AddNode(bool),
    /// Adds a node that remains a learner until [`Action::Promote`].
    AddLearner(bool),
    Promote(NodeNumber),
    RemoveNode(NodeNumber),
    /// Adds a simulated client. Node actions that also apply to clients, such as crash and pause,
    /// accept the client's number.
    AddClient(ClientSetup),
    RemoveClient(NodeNumber),
    DropMessage(#[serde(with = "decimal")] PacketId),
    /// Delays an in-flight message by this many milliseconds.
    DelayMessage(#[serde(with = "decimal")] PacketId, f64),
    /// A terminal command. Only the conductor creates and records this action; `act` rejects it.
    Exec {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
        /// The complete standard input, if it was known from the start.
        #[serde(default)]
        input: Option<Vec<String>>,
    },
    /// Commands that start at the same virtual time.
    Burst(Vec<Action>),
    Input {
        id: u64,
        line: Option<String>,
    },
    Interrupt {
        id: u64,
    },
    /// A browser failure, such as running out of memory, killed the node's process.
    Failed {
        node: NodeNumber,
        reason: String,
    },
    /// A fault that only the simulator causes.
    Fault(NodeNumber, Fault),
    /// Makes writes to the selected files of the node hang, while writes to its other files
    /// continue. Only the simulator uses this action and, unless noted, the following variants.
    HangDisk(NodeNumber, HungFiles),
    /// The first node cannot call the second one, but still responds to its calls, until
    /// [`Action::Mend`].
    BlockCalls(NodeNumber, NodeNumber),
    /// Limits each direction of a link to this number of bytes per second, until [`Action::Mend`].
    Bandwidth(NodeNumber, NodeNumber, u32),
    /// Adds a node directly as a voter, without a learner phase.
    AddVoter(bool),
    /// Makes later membership changes cancel their first attempts after this many microseconds.
    /// `None` restores the normal timeout.
    CancelChanges(Option<u32>),
    /// Makes the second node see the first one close its connections and refuse a new one, as after
    /// a process exit.
    Disconnect(NodeNumber, NodeNumber),
    /// Sets the node's election timeout in milliseconds, taking effect at its next start.
    ElectionTimeout(NodeNumber, u32),
    /// Enables or disables `--self-healing` on all nodes, taking effect at their next start.
    SelfHealing(bool),
    /// Like [`Action::CorruptLog`], but also restarts the node with `--self-healing`. Available to
    /// users too.
    DamageDisk(NodeNumber),
    /// Disables one of Raft's safety rules for the rest of the run, by making the network or the
    /// disks circumvent it.
    RuleOff(Rule),
    /// Restores all links and clears their overrides. Unlike [`Action::Heal`], it leaves nodes,
    /// disks and clocks alone. Available to users too.
    HealNetwork(bool),
    /// Only for the simulator: each job of the node's backend worker takes this many milliseconds.
    /// The worker applies long entries, and flushes, compacts and defragments.
    SlowBackend(NodeNumber, u16),
    /// Only for the simulator: the clients of watch streams that the node opens from now on take
    /// this many milliseconds to read each response.
    SlowWatchers(NodeNumber, u16),
    /// Only for the simulator: messages from the first node to the second one are lost if they have
    /// more than this number of bytes, until [`Action::Mend`].
    LoseLarge(NodeNumber, NodeNumber, u32),
    /// Kills the node's process (`kill -9`). Its machine closes the connections, so its peers
    /// notice at once. Available to users too.
    Kill(NodeNumber),
}

impl Action {
    /// The node that the action targets, if it targets a single one.
    pub fn node(&self) -> Option<NodeNumber> {
        match *self {
            Action::Crash(node)
            | Action::Kill(node)
            | Action::Restart(node)
            | Action::Pause(node)
            | Action::Resume(node)
            | Action::Isolate(node)
            | Action::LoseDisk(node)
            | Action::TearLog(node)
            | Action::CorruptLog(node)
            | Action::DamageDisk(node)
            | Action::FillDisk(node, _)
            | Action::SlowDisk(node, _)
            | Action::HangDisk(node, _)
            | Action::SlowBackend(node, _)
            | Action::SlowWatchers(node, _)
            | Action::SkewClock(node, _)
            | Action::Elect(node)
            | Action::Transfer(node)
            | Action::Promote(node)
            | Action::RemoveNode(node)
            | Action::Fault(node, _)
            | Action::ElectionTimeout(node, _)
            | Action::Failed { node, .. } => Some(node),
            Action::Exec { node, .. } => node,
            _ => None,
        }
    }

    /// The ends of the link that the action targets, if it targets a single one.
    pub fn link(&self) -> Option<[NodeNumber; 2]> {
        match *self {
            Action::Cut(from, to)
            | Action::CutOneWay(from, to)
            | Action::Mend(from, to)
            | Action::BlockCalls(from, to)
            | Action::Disconnect(from, to)
            | Action::Bandwidth(from, to, _)
            | Action::LoseLarge(from, to, _)
            | Action::Link(from, to, _) => Some([from, to]),
            _ => None,
        }
    }
}

/// A Raft safety rule that a challenge can disable. The nodes' code is unchanged; the simulated
/// network or disks circumvent the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    /// A voter checks that the candidate's log is up to date. When disabled, the network makes
    /// every candidate's log look newest.
    LogCheck,
    /// A node syncs before it responds. When disabled, a crash loses everything that its disk has
    /// stored since the rule was disabled.
    Sync,
}

/// Which files of a disk hang.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HungFiles {
    pub log: bool,
    pub state: bool,
}

/// The configuration of a simulated client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientSetup {
    #[serde(default)]
    pub name: String,
    /// The node that the client uses first.
    #[serde(default)]
    pub node: Option<NodeNumber>,
    pub does: Program,
}

/// The program that a simulated client runs until its process exits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Program {
    /// Watches a key, a prefix, or all keys.
    Watch {
        #[serde(default)]
        key: Option<String>,
        #[serde(default)]
        prefix: Option<String>,
        /// The revision at which the watch starts, or 0 to watch from the current revision.
        #[serde(default, with = "decimal")]
        revision: i64,
    },
    /// Puts a key with a lease, and keeps the lease alive.
    Register {
        key: String,
        #[serde(default)]
        value: String,
        #[serde(default = "default_ttl")]
        ttl: i64,
    },
    /// Holds a lock, and writes to a key meanwhile. With `fenced`, a write fails if the client no
    /// longer has the lock.
    Lock {
        name: String,
        #[serde(default = "default_ttl")]
        ttl: i64,
        #[serde(default)]
        writes: Option<String>,
        #[serde(default)]
        fenced: bool,
    },
    /// Campaigns in an election among clients.
    Elect {
        name: String,
        #[serde(default)]
        value: String,
        #[serde(default = "default_ttl")]
        ttl: i64,
    },
    /// A controller that keeps the number of keys with the prefix `into` equal to the value of the
    /// key `of`.
    Copies { of: String, into: String },
    /// A controller that keeps the value of the key `into` equal to that of the key `of`.
    Mirrors { of: String, into: String },
    /// Watches a key, a prefix, or all keys, with a filter that the node applies.
    WatchOnly {
        events: EventFilter,
        #[serde(default)]
        key: Option<String>,
        #[serde(default)]
        prefix: Option<String>,
    },
    /// Writes numbered orders under `prefix`, and checks that all acknowledged orders still exist.
    /// With `lock`, it writes only while it holds this lock.
    Orders {
        prefix: String,
        #[serde(default)]
        lock: Option<String>,
    },
    /// Copies the keys under `of` to `into` with a watch, resuming from the revision in the key
    /// `progress`. It does not recover automatically if that revision is compacted.
    Cache { of: String, into: String, progress: String },
}

/// The kinds of events that a filtered watch receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventFilter {
    /// etcd's filter `NODELETE`.
    Puts,
    /// etcd's filter `NOPUT`.
    Deletes,
}

fn default_ttl() -> i64 {
    10
}

impl Program {
    /// The program's name in the `window.coracle` API.
    pub fn name(&self) -> &'static str {
        match self {
            Program::Watch { .. } => "watch",
            Program::Register { .. } => "register",
            Program::Lock { .. } => "lock",
            Program::Elect { .. } => "elect",
            Program::Copies { .. } => "copies",
            Program::Mirrors { .. } => "mirrors",
            Program::WatchOnly { .. } => "watch_only",
            Program::Orders { .. } => "orders",
            Program::Cache { .. } => "cache",
        }
    }

    /// Whether the program only watches keys and prints the events.
    pub fn is_watcher(&self) -> bool {
        matches!(self, Program::Watch { .. } | Program::WatchOnly { .. })
    }

    /// Whether the program is a simulated application, whose status reports whether its requests
    /// and data checks succeed.
    pub fn is_application(&self) -> bool {
        matches!(self, Program::Orders { .. } | Program::Cache { .. })
    }
}

/// A simulated client's own view of its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientStatus {
    #[default]
    Connecting,
    Watching,
    Registered,
    /// Waiting to acquire a lock or to win an election.
    Waiting,
    Holding,
    Leading,
    Copying,
    /// An application's latest requests and its data check have succeeded.
    Served,
    Failing,
    /// The application's writes are acknowledged, but slowly.
    Slow,
    /// An acknowledged write is missing from the store.
    Lost,
    /// The cache's copy does not match the original keys.
    Stale,
}

/// Additional disk faults, mainly for the simulator. An operation is a write, a change of a file's
/// length, or a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// The power fails after this many disk operations. The node stops immediately, and any part of
    /// its unsynced data may be lost.
    PowerLoss(u32),
    /// One disk operation fails after this many have succeeded. If it is a sync, any part of the
    /// data that it should have made durable may be lost.
    DiskError(u32),
    /// Stores a copy of the disk's current content.
    KeepCopy,
    /// Crashes the node, and restores the copy of its disk. The files keep their identities, as
    /// after a block-level rollback.
    PutBack,
    /// Crashes the node, and flips a bit on its disk. The number selects the bit.
    FlipBit(u32),
    /// Crashes the node, and truncates a file. The number selects the file and the offset.
    CutFile(u32),
    /// Like `FlipBit` and `CutFile`, but while the node keeps running.
    FlipBitLive(u32),
    CutFileLive(u32),
    /// Crashes the node, and wipes its disk. If the flag is true, the node restarts with
    /// `--initial-cluster-state=existing`.
    Wipe(bool),
    /// Crashes the node, and changes a stored value so that its checksums still match.
    AlterValue,
    /// Like `AlterValue`, but removes the last revision, so that later entries have different
    /// effects.
    DropRevision,
    /// Crashes the node, and makes it quarantine its files and fetch the cluster's data at its next
    /// start.
    ReplaceData,
}
