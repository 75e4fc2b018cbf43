//! The actions of a visitor or the simulator, which saved experiments contain.

use serde::{Deserialize, Serialize};

use super::{NetworkChange, NodeNumber, PacketId};
use crate::looks::json::decimal;

/// An action of the visitor. It is recorded, and repeated at the same virtual time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Ends the node at once; the other nodes only notice its silence. Its disk keeps its data.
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
    /// Crashes the node and inverts a bit in the middle of its log.
    CorruptLog(NodeNumber),
    /// With `true`, writes to the disk fail as if it were full; with `false`, they work again.
    FillDisk(NodeNumber, bool),
    /// The duration of a sync of the log, in milliseconds.
    SlowDisk(NodeNumber, f64),
    /// The speed of the node's clock; 1 is correct.
    SkewClock(NodeNumber, f64),
    /// Makes the node stand for election now.
    Elect(NodeNumber),
    /// Makes the leader transfer its leadership to this node.
    Transfer(NodeNumber),
    /// Cuts the link between two nodes, in both directions.
    Cut(NodeNumber, NodeNumber),
    /// Cuts the direction from the first node to the second one.
    CutOneWay(NodeNumber, NodeNumber),
    /// Mends the link between two nodes, and removes its own settings, in both directions.
    Mend(NodeNumber, NodeNumber),
    /// Gives the link between two nodes its own settings, in both directions.
    Link(NodeNumber, NodeNumber, NetworkChange),
    /// Cuts all links between nodes of different groups. A node without a group is alone.
    Partition(Vec<Vec<NodeNumber>>),
    Network(NetworkChange),
    /// Mends links and disks, resumes and restarts nodes, and corrects clocks.
    Heal(bool),
    /// Adds a node as a learner, and promotes it when it has caught up.
    AddNode(bool),
    /// Adds a node that remains a learner until [`Action::Promote`].
    AddLearner(bool),
    Promote(NodeNumber),
    RemoveNode(NodeNumber),
    /// Adds a client to the picture. Actions on nodes also work on it, if they apply to clients.
    AddClient(ClientSetup),
    RemoveClient(NodeNumber),
    DropMessage(#[serde(with = "decimal")] PacketId),
    /// Delays a message that has not arrived by this number of milliseconds.
    DelayMessage(#[serde(with = "decimal")] PacketId, f64),
    /// A command in the terminal. The conductor records it; `act` does not accept it.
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
    /// A failure of the browser, such as missing memory, ended the node's process.
    Failed {
        node: NodeNumber,
        reason: String,
    },
    /// A fault that only the simulator causes.
    Fault(NodeNumber, Fault),
    /// Writes to these files of the node do not end, and those to its other files continue. Only
    /// the simulator uses this action and the following ones.
    HangDisk(NodeNumber, HungFiles),
    /// The first node cannot call the second one, but still answers its calls, until
    /// [`Action::Mend`].
    BlockCalls(NodeNumber, NodeNumber),
    /// Limits each direction of a link to this number of bytes per second, until [`Action::Mend`].
    Bandwidth(NodeNumber, NodeNumber, u32),
    /// Adds a node that votes from the beginning.
    AddVoter(bool),
    /// In each later change of the membership, the operator cancels its first requests after this
    /// number of microseconds. With `None`, it waits as usual.
    CancelChanges(Option<u32>),
    /// The second node finds that the first one has closed its connections and refuses a new one.
    Disconnect(NodeNumber, NodeNumber),
    /// The node's election timeout from its next start on, in milliseconds.
    ElectionTimeout(NodeNumber, u32),
    /// Whether all nodes have `--self-healing` from their next start on.
    SelfHealing(bool),
    /// For visitors too: as [`Action::CorruptLog`], and the node starts again with
    /// `--self-healing`.
    DamageDisk(NodeNumber),
    /// Makes the network or the disks defeat one of Raft's rules for the rest of the run.
    RuleOff(Rule),
    /// For visitors too: mends all links and removes their own settings. Unlike [`Action::Heal`],
    /// it leaves nodes, disks and clocks alone.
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
}

/// A rule of Raft. The nodes still follow it, so only its effect can be switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    /// A voter checks the candidate's log. The network makes each candidate's log look newest.
    LogCheck,
    /// A node syncs before it answers. A crash undoes all that its disk has stored since this
    /// action.
    Sync,
}

/// The files of a disk that hang.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HungFiles {
    pub log: bool,
    pub state: bool,
}

/// A client in the picture.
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

/// What a client does until its process ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Program {
    /// Watches a key, a prefix, or all keys.
    Watch {
        #[serde(default)]
        key: Option<String>,
        #[serde(default)]
        prefix: Option<String>,
        /// The first revision, or 0 for all later changes.
        #[serde(default, with = "decimal")]
        revision: i64,
    },
    /// Puts a key with a lease, and keeps the lease alive.
    Register {
        key: String,
        #[serde(default)]
        value: String,
        #[serde(default = "ten")]
        ttl: i64,
    },
    /// Holds a lock, and writes to a key meanwhile. With `fenced`, a write fails if the client no
    /// longer has the lock.
    Lock {
        name: String,
        #[serde(default = "ten")]
        ttl: i64,
        #[serde(default)]
        writes: Option<String>,
        #[serde(default)]
        fenced: bool,
    },
    /// Takes part in an election among clients.
    Elect {
        name: String,
        #[serde(default)]
        value: String,
        #[serde(default = "ten")]
        ttl: i64,
    },
    /// Keeps the number of keys that begin with `into` equal to the value of the key `of`.
    Copies { of: String, into: String },
    /// Keeps the key `into` equal to the key `of`.
    Mirrors { of: String, into: String },
    /// Watches a key, a prefix, or all keys, with a filter that the node applies.
    WatchOnly {
        events: EventFilter,
        #[serde(default)]
        key: Option<String>,
        #[serde(default)]
        prefix: Option<String>,
    },
    /// Writes numbered orders below `prefix`, and checks that all confirmed ones are still there.
    /// With `lock`, it writes only while it holds this lock.
    Orders {
        prefix: String,
        #[serde(default)]
        lock: Option<String>,
    },
    /// Copies the keys below `of` to `into` with a watch, from the revision in the key `progress`
    /// on. It does not recover by itself if that revision is compacted.
    Cache { of: String, into: String, progress: String },
}

/// The events that a watcher wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventFilter {
    /// etcd's filter `NODELETE`.
    Puts,
    /// etcd's filter `NOPUT`.
    Deletes,
}

fn ten() -> i64 {
    10
}

impl Program {
    /// The name in `window.coracle`.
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

    /// Whether it only watches keys and prints the events.
    pub fn is_watcher(&self) -> bool {
        matches!(self, Program::Watch { .. } | Program::WatchOnly { .. })
    }

    /// Whether its status says if the cluster serves it.
    pub fn is_application(&self) -> bool {
        matches!(self, Program::Orders { .. } | Program::Cache { .. })
    }
}

/// What a client is doing, according to itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientStatus {
    #[default]
    Connecting,
    Watching,
    Registered,
    /// For a lock, or to become the leader.
    Waiting,
    Holding,
    Leading,
    Copying,
    /// An application's latest requests have succeeded, and its check of the data too.
    Served,
    Failing,
    /// Its writes are confirmed, but late.
    Slow,
    /// A confirmed write is not in the store.
    Lost,
    /// Its copy differs from the original.
    Stale,
}

/// Further faults of a node's disk. An operation is a write, a change of a file's length, or a
/// sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// The power fails after this number of operations of the disk. The node ends immediately, and
    /// any part of its unsynced data is lost.
    PowerLoss(u32),
    /// One operation fails after this number of them. If it is a sync, any part of the data that it
    /// should have made durable may be lost.
    DiskError(u32),
    /// Stores a copy of the disk's current content.
    KeepCopy,
    /// Crashes the node, and restores the copy of its disk.
    PutBack,
    /// Crashes the node, and inverts the bit on its disk that the number selects.
    FlipBit(u32),
    /// Crashes the node, and cuts off a file at the place that the number selects.
    CutFile(u32),
    /// The last two without a crash.
    FlipBitLive(u32),
    CutFileLive(u32),
    /// Crashes the node, and empties its disk. It starts with `--initial-cluster-state=existing` if
    /// this is true.
    Wipe(bool),
    /// Crashes the node, and changes a stored value so that its checksums still fit.
    AlterValue,
    /// The same, but it removes the last revision, so that later entries have other effects.
    DropRevision,
    /// Crashes the node, and asks it to set its files aside and fetch the cluster's data.
    ReplaceData,
}
