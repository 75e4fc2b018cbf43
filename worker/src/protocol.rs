//! The messages between the page, the conductor and the nodes.
//!
//! The page and the conductor exchange lists of [`Request`]s and [`Report`]s; the conductor and a
//! node exchange [`StepInput`]s and [`StepOutput`]s. All messages are encoded with
//! [`crate::encode`], so that the bytes can be transferred between workers without a copy. Virtual
//! time is in nanoseconds since the start of the experiment.
//!
//! The JSON form of an [`Action`] is the argument of `window.coracle.act`, and saved experiments
//! contain it.

use coracle_core::trace::{Event, Role};
use serde::{Deserialize, Serialize};

use crate::looks::json::decimal;
use crate::looks::{Look, Seen};

/// Virtual time, in nanoseconds since the start.
pub type Nanos = u64;
pub const MILLISECOND: Nanos = 1_000_000;

/// A node of the laboratory, from 1 to 9. 0 is the client that runs the terminal's commands.
pub type NodeNumber = u8;
pub const CLIENT: NodeNumber = 0;
pub const MAX_NODES: NodeNumber = 9;
/// The number of the first client in the picture.
pub const FIRST_CLIENT: NodeNumber = 11;
pub const MAX_CLIENTS: NodeNumber = 5;

/// A client's call: the client, and its number for the call.
pub type ClientCall = (NodeNumber, u64);

/// The number of a message on the virtual network, in the order of sending.
pub type PacketId = u64;

// ---------------------------------------------------------------- page to conductor

/// A request of the page. A [`Report`] with the same `id` answers it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Ends the running experiment and begins another one.
    Start {
        settings: Settings,
    },
    /// Takes the disks from the other tab that uses them, and begins again with them.
    TakeOver,
    Act {
        id: u64,
        action: Action,
    },
    /// Runs a command line of etcdctl. With `advance`, paused time advances until the command ends.
    /// `input` is the complete standard input, as lines; without it, [`Request::Input`] may follow.
    Exec {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
        input: Option<Vec<String>>,
        advance: bool,
    },
    /// A line for the standard input of a running command, or `None` for the end of the input.
    Input {
        id: u64,
        line: Option<String>,
    },
    /// Ctrl-C.
    Interrupt {
        id: u64,
    },
    /// Advances time by this number of virtual milliseconds at full speed, and then pauses it.
    Run {
        id: u64,
        millis: f64,
    },
    Speed(Speed),
    SlowMotion(SlowMotion),
    Lesson(LessonMode),
    /// Lets the messages that are shown in slow motion arrive at once. Later requests wait for
    /// that, so that a command does not overtake the one before it.
    CatchUp,
    /// Handles the next event, or all events until a message arrives, and then pauses time.
    Step(Step),
    /// The tab was shown or hidden. The time of a hidden tab is paused.
    Visible(bool),
    State {
        id: u64,
    },
    /// Answers a query without changing anything.
    Look {
        id: u64,
        look: Look,
    },
    /// Checks whether a condition holds now: the text of a [`crate::looks::Condition`].
    Holds {
        id: u64,
        condition: String,
    },
    /// Advances time until a condition holds, for at most `limit_ms` virtual milliseconds, and then
    /// pauses it.
    Until {
        id: u64,
        condition: String,
        limit_ms: f64,
    },
    /// Lets time go on at this speed until a condition holds, or without one for `limit_ms` virtual
    /// milliseconds, and then pauses it. The visitor can pause time and change its speed meanwhile;
    /// the run ends at the same virtual moment.
    Show {
        id: u64,
        condition: Option<String>,
        limit_ms: f64,
        speed: Speed,
    },
    TraceHash {
        id: u64,
    },
    Save {
        id: u64,
    },
    /// Saves the experiment, up to now or to an earlier moment, as a text that is short enough for
    /// a link after compression.
    Link {
        id: u64,
        until: Option<Nanos>,
    },
    /// Begins again, and repeats the run up to an earlier moment. The rest of the run is discarded,
    /// and time is paused.
    GoBack {
        id: u64,
        until: Nanos,
    },
    /// Begins again from a saved experiment, repeats it, and pauses time at its end.
    Load {
        id: u64,
        experiment: String,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Speed {
    #[default]
    Paused,
    /// Virtual seconds per real second: 0.001 to 4.
    Rate(f64),
    /// At full speed.
    Full,
}

/// For which commands of the terminal time slows down, besides elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlowMotion {
    /// Time does not slow down at all.
    #[default]
    Off,
    Writes,
    /// Reads and writes.
    All,
}

/// Whether a lesson judges the terminal's commands. It then gets [`Report::Packet`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LessonMode {
    #[default]
    Off,
    Running,
    /// Time passes only while a command waits for its answer, and for [`SETTLE_MS`] after an action
    /// or a packet of the terminal. Requests that advance time by a given amount are not affected.
    Waiting,
}

/// See [`LessonMode::Waiting`].
pub const SETTLE_MS: u32 = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Event,
    Message,
}

/// The settings of an experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// A decimal string in JSON, because JavaScript's numbers are exact only up to 2^53.
    #[serde(with = "decimal")]
    pub seed: u64,
    pub nodes: NodeNumber,
    pub heartbeat_ms: u32,
    pub election_ms: u32,
    /// Applied entries between two raft snapshots. After a snapshot, a fifth as many remain in the
    /// log.
    pub snapshot_count: u32,
    pub network: Network,
    pub disk_latency_us: u32,
    pub storage: StorageKind,
    pub tuning: Tuning,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            seed: 1,
            nodes: 3,
            heartbeat_ms: 100,
            election_ms: 600,
            snapshot_count: 1_000,
            network: Network::default(),
            disk_latency_us: 500,
            storage: StorageKind::Browser,
            tuning: Tuning::default(),
        }
    }
}

/// Settings that the page does not offer. Saved runs of the simulator use them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tuning {
    /// The number of entries that remain in the log after a snapshot; by default a fifth of
    /// `snapshot_count`.
    pub catchup_entries: Option<u32>,
    /// The same as `--quota-backend-bytes`: 0 is the default quota.
    pub quota_bytes: i64,
    /// The maximum size of a file of the log.
    pub segment_bytes: u32,
    pub pre_vote: bool,
    pub lease_reads: bool,
    /// The same as `--backend-batch-interval`.
    pub batch_interval_ms: u32,
    /// Whether internal limits are so low that the code behind them runs often.
    pub low_limits: bool,
    /// Whether nodes store their unsynced writes, so that [`Fault::PowerLoss`] can remove them.
    pub loses_unsynced: bool,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            catchup_entries: None,
            quota_bytes: 0,
            // etcd's 64 MiB are too much for a browser.
            segment_bytes: 1024 * 1024,
            pre_vote: true,
            lease_reads: false,
            batch_interval_ms: 100,
            low_limits: false,
            loses_unsynced: false,
        }
    }
}

/// Where the disks of the nodes are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StorageKind {
    /// In the browser's file system (OPFS), where they survive a reload.
    #[default]
    Browser,
    Memory,
}

/// The settings of all links without own settings. Chances are in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Network {
    pub delay_us: u32,
    /// A random part of this time is added to the delay, so messages can overtake each other.
    pub jitter_us: u32,
    pub loss_ppm: u32,
    pub duplicate_ppm: u32,
}

impl Default for Network {
    fn default() -> Network {
        Network { delay_us: 10_000, jitter_us: 4_000, loss_ppm: 0, duplicate_ppm: 0 }
    }
}

/// Changes of a [`Network`], with JavaScript's types. Missing values do not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetworkChange {
    pub delay_ms: Option<f64>,
    pub jitter_ms: Option<f64>,
    /// Probabilities from 0 to 1.
    pub loss: Option<f64>,
    pub duplicate: Option<f64>,
}

/// An action of the visitor. It is recorded, and repeated at the same virtual time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Kills the node (`kill -9`). The data on its disk remains.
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
}

// ---------------------------------------------------------------- conductor to page

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    /// The changes since the last frame. The conductor sends at most one per animation frame.
    Frame(Box<Frame>),
    /// A repeated run has started a command.
    Began {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
    },
    /// A repeated run has passed input to a command.
    Typed {
        id: u64,
        text: String,
    },
    /// Output of a command.
    Output {
        id: u64,
        stream: Stream,
        data: Vec<u8>,
    },
    /// A packet that a command has sent to `node`, or received from it. See [`LessonMode`].
    Packet {
        id: u64,
        node: NodeNumber,
        at: Nanos,
        body: Body,
    },
    /// A command wrote a file, which the page offers to save.
    File {
        id: u64,
        name: String,
        data: Vec<u8>,
    },
    /// The command ended.
    Exit {
        id: u64,
        code: i32,
    },
    Done {
        id: u64,
        result: Result<Answer, String>,
    },
    /// Where the disks are stored, and why.
    Storage(StorageReason),
    /// The engine has ended.
    Fatal(End),
}

/// Where the disks are stored, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageReason {
    /// In the browser's file system.
    Browser,
    /// In memory, because the settings say so.
    Asked,
    /// In memory, because another tab uses the browser's file system.
    OtherTab,
    /// In memory, because the browser does not permit files. Contains the browser's reason.
    Refused(String),
}

impl StorageReason {
    pub fn kind(&self) -> StorageKind {
        match self {
            StorageReason::Browser => StorageKind::Browser,
            _ => StorageKind::Memory,
        }
    }
}

/// Why the engine has ended or has not started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The browser cannot run it. Contains the browser's reason.
    NotStarted(String),
    /// The page and the engine are from different builds.
    OtherBuild(String),
    /// A bug in the engine.
    Broken(String),
    /// Another tab took the disks.
    DisksTaken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stream {
    Stdout,
    Stderr,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Nothing,
    State(Box<Lab>),
    Text(String),
    Seen(Box<Seen>),
    /// Whether the condition holds.
    Holds(bool),
    /// The number of virtual milliseconds until the condition held.
    Took(f64),
    /// The experiment was loaded, but its trace differs from the saved one. Contains a sentence for
    /// the visitor.
    OtherCourse(String),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    pub lab: Lab,
    /// Virtual seconds per real second, while [`SlowMotion`] has replaced the chosen speed.
    pub slow_rate: Option<f64>,
    /// Whether time stands still because of [`LessonMode::Waiting`].
    pub is_waiting: bool,
    /// Messages sent since the last frame.
    pub sent: Vec<Flight>,
    /// Messages that were lost since the last frame, and when.
    pub lost: Vec<(PacketId, Nanos)>,
    /// Messages whose arrival a visitor changed.
    pub delayed: Vec<(PacketId, Nanos)>,
    /// The trace since the last frame, oldest first. If there are too many records, the oldest are
    /// omitted, except actions of the visitor and violations.
    pub records: Vec<Record>,
    /// The number of omitted records.
    pub omitted: u64,
}

/// The laboratory at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Lab {
    pub time: Nanos,
    /// The end of the run that is being repeated.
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
    /// Guarantees of Raft and etcd that were violated, in words. Each is a bug of Coracle.
    pub violations: Vec<String>,
}

impl Lab {
    /// Whether time is paused.
    pub fn is_paused(&self) -> bool {
        self.speed == Speed::Paused
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Its worker is starting.
    #[default]
    Starting,
    Up,
    Paused,
    /// Crashed.
    Down,
    /// It has stopped by itself. Contains the reason.
    Stopped(String),
    /// It was removed from the cluster.
    Removed,
}

impl Condition {
    /// The name in `window.coracle`.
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
    /// The members that vote, as this node knows them.
    pub voters: Vec<u64>,
    pub last_index: u64,
    pub commit: u64,
    pub applied: u64,
    pub revision: i64,
    /// When it last heard its leader (or its timer began), and when it will stand for election.
    pub election: Option<(Nanos, Nanos)>,
    /// The nodes that granted it a vote in its current term.
    pub votes: Vec<NodeNumber>,
    /// The member for which it voted in its current term.
    pub voted_for: Option<NodeNumber>,
    /// It lost its disk, and can only start again as a new member.
    pub disk_lost: bool,
    pub disk_full: bool,
    pub disk_latency_us: u32,
    /// When its disk ends the latest sync that it has begun; `Nanos::MAX` while the disk hangs.
    pub disk_busy_until: Nanos,
    /// For a leader: since when it has had entries to commit, without committing any.
    pub uncommitted_since: Option<Nanos>,
    /// Why it rejects all puts, if it does.
    pub refusal: Option<Refusal>,
    /// The speed of its clock in thousandths; 1000 is correct.
    pub clock_permille: u32,
    /// HashKV at its revision. Only the answer to [`Request::State`] contains it.
    pub store_hash: Option<u32>,
    pub log: LogView,
    /// The labels of the last [`TAIL`] entries of its log. Only reports for a page have them.
    pub tail: Vec<String>,
}

/// Why a node rejects all puts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Its database has reached the quota, or the alarm NOSPACE is raised.
    NoSpace,
    /// The alarm CORRUPT is raised.
    Corrupt,
}

/// The number of entries at the end of a log that have labels.
pub const TAIL: u64 = 5;

/// Which entries a node's log has.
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
    pub fn next(&self) -> u64 {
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

/// A client in the picture.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientView {
    pub id: NodeNumber,
    pub name: String,
    /// Up, paused or down.
    pub condition: Condition,
    pub does: Program,
    pub status: ClientStatus,
    /// The latest lines of its output.
    pub lines: Vec<String>,
}

/// One direction of a link that is cut or has own settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkView {
    pub from: NodeNumber,
    pub to: NodeNumber,
    pub cut: bool,
    pub own: Option<Network>,
}

/// A message that has not arrived.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Flight {
    pub id: PacketId,
    pub from: NodeNumber,
    pub to: NodeNumber,
    pub sent: Nanos,
    /// When it arrives or is lost.
    pub arrives: Nanos,
    pub message: Message,
    /// The entry or the terminal's call that it carries, in a few words. It may be empty.
    pub label: String,
    /// Whether the network loses it.
    pub lost: bool,
}

/// A description of a message: its kind, and its fields in the order in which the page shows them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Message {
    pub kind: MessageKind,
    pub answer: bool,
    pub fields: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageKind {
    /// An append without entries.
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
    /// A client's request or the answer to it.
    Client,
}

/// One line of the trace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub at: Nanos,
    /// The node of the event, or [`CLIENT`] for events of the network and the visitor.
    pub node: NodeNumber,
    pub what: What,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum What {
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
        why: Loss,
    },
    Acted(Action),
    /// An action failed. Contains the reason.
    Failed(String),
    Violation(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Loss {
    Chance,
    Cut,
    Down,
    Visitor,
}

// ---------------------------------------------------------------- conductor and node

/// The settings of a node's process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeSetup {
    pub number: NodeNumber,
    pub seed: u64,
    /// How many times the node was started before. It distinguishes the calls of its processes.
    pub incarnation: u32,
    /// The numbers of the cluster's members, as far as they are known at the start.
    pub initial: Vec<NodeNumber>,
    /// Whether it joins an existing cluster.
    pub existing: bool,
    pub heartbeat_ms: u32,
    pub election_ms: u32,
    pub snapshot_count: u32,
    pub tuning: Tuning,
    pub disk: DiskFaults,
    /// A change of the disk before the node opens it.
    pub tamper: Option<Tamper>,
    /// The same as `--force-new-cluster`.
    pub force_new_cluster: bool,
    /// Whether a command has deleted its data. It then asks the others if it has run before.
    pub is_wiped: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFaults {
    pub latency_us: u32,
    pub full: bool,
    pub hung: HungFiles,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tamper {
    Wipe,
    TearLog,
    CorruptLog,
    PutBack,
    FlipBit(u32),
}

/// The inputs of a process between two moments.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StepInput {
    /// The start of the step. Timers that ended before, while the process was paused, are due now.
    pub from: Nanos,
    /// In order of time.
    pub inputs: Vec<(Nanos, Input)>,
    /// The end of the step. Everything that is due then belongs to this step.
    pub until: Nanos,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    Start(Box<NodeSetup>),
    Packet {
        from: NodeNumber,
        body: Body,
    },
    Disk(DiskFaults),
    /// The clock runs at this rate from now on, in thousandths.
    Clock {
        permille: u32,
    },
    Elect,
    /// Transfer the leadership to the node with this number.
    Transfer {
        to: NodeNumber,
    },
    /// Add [`NodeView::store_hash`] to the output.
    Hash,
    Fault(Fault),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StepOutput {
    pub packets: Vec<Packet>,
    pub events: Vec<(Nanos, Event)>,
    /// For events that belong to a client's call: the index of the event, and the call.
    pub callers: Vec<(u32, ClientCall)>,
    /// Lines for the node's log about what is not an event. They are not part of the trace.
    pub warnings: Vec<(Nanos, String)>,
    /// When the process must run again, unless an input arrives before.
    pub next: Option<Nanos>,
    pub status: NodeStatus,
}

/// The state of a node at the end of a step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub member: u64,
    pub role: Role,
    pub term: u64,
    /// A member id.
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
    pub last_index: u64,
    pub commit: u64,
    pub applied: u64,
    pub revision: i64,
    pub election: Option<(Nanos, Nanos)>,
    pub disk_busy_until: Nanos,
    pub uncommitted_since: Option<Nanos>,
    pub refusal: Option<Refusal>,
    pub stopped: Option<Stopped>,
    pub store_hash: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stopped {
    Removed,
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Packet {
    pub at: Nanos,
    pub to: NodeNumber,
    pub body: Body,
}

/// The payload of a message: a message of the peer protocol, or an RPC of etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    PeerRequest {
        call: u64,
        /// The sender's member id.
        member: u64,
        /// The member id that the receiver must have; 0 if the sender does not know it.
        to: u64,
        data: Vec<u8>,
    },
    PeerAnswer {
        call: u64,
        data: Vec<u8>,
    },
    /// Opens an RPC with its first request.
    Rpc {
        call: u64,
        method: Method,
        data: Vec<u8>,
    },
    /// Another request of a stream.
    RpcRequest {
        call: u64,
        data: Vec<u8>,
    },
    /// The client sends no more requests.
    RpcHalfClose {
        call: u64,
    },
    /// The client has cancelled the call.
    RpcCancel {
        call: u64,
    },
    RpcReply {
        call: u64,
        data: Vec<u8>,
    },
    /// The end of an RPC. An error consists of gRPC's code and a text.
    RpcEnd {
        call: u64,
        error: Option<(u32, String)>,
    },
    /// The same as [`Body::Rpc`], with the client's identity.
    RpcBy {
        call: u64,
        method: Method,
        data: Vec<u8>,
        who: Who,
    },
}

/// The identity of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Who {
    /// A user that has logged in, with the token from a node.
    User(String),
    /// The laboratory itself, which may change the membership even if authentication is enabled.
    Operator,
}

macro_rules! methods {
    ($($method:ident)*) => {
        /// The RPCs that the laboratory's clients use.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Method {
            $($method,)*
        }

        impl Method {
            pub fn name(self) -> &'static str {
                match self {
                    $(Method::$method => stringify!($method),)*
                }
            }
        }
    };
}

methods! {
    Range Put DeleteRange Txn Compact Watch
    LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases
    MemberAdd MemberRemove MemberUpdate MemberList MemberPromote
    Alarm Status Defragment HashKv MoveLeader Snapshot
    AuthEnable AuthDisable AuthStatus Authenticate
    UserAdd UserGet UserList UserDelete UserChangePassword UserGrantRole UserRevokeRole
    RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission
    Metrics
}
