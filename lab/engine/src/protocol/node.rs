//! The messages between the conductor and a node.

use coracle_core::trace::{Event, Role};
use serde::{Deserialize, Serialize};

use super::{ClientCall, Fault, HungFiles, Nanos, NodeNumber, PutRejection, Tuning};

/// The settings of a node's process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeSetup {
    pub number: NodeNumber,
    pub seed: u64,
    /// How many times the node has been started before. It keeps the call IDs of successive
    /// processes distinct.
    pub incarnation: u32,
    /// The node numbers of the cluster's members that are known at startup.
    pub initial: Vec<NodeNumber>,
    /// Whether the node joins an existing cluster, rather than bootstrapping one.
    pub existing: bool,
    pub heartbeat_ms: u32,
    pub election_ms: u32,
    pub snapshot_count: u32,
    pub tuning: Tuning,
    pub disk: DiskFaults,
    /// A fault to apply to the disk before the node opens it.
    pub tamper: Option<DiskTampering>,
    /// The same as `--force-new-cluster`.
    pub force_new_cluster: bool,
    /// The same as `--force-bootstrap`.
    pub force_bootstrap: bool,
    /// The same as `--accept-data-loss`.
    pub accept_data_loss: bool,
    /// How far the node's wall clock is ahead of the laboratory's, which starts on 2026-01-01.
    pub clock_ahead_ms: u64,
    /// Whether a command has wiped the node's data. At startup, the node then asks its peers
    /// whether it has already run as a member.
    pub is_wiped: bool,
    pub self_healing: bool,
    /// The part of its range from which the first election timeout is drawn, and all later ones.
    pub first_timeout: TimeoutBand,
    pub later_timeouts: TimeoutBand,
}

/// A part of the range of election timeouts, in 65,536ths of that range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeoutBand {
    pub start: u32,
    pub width: u32,
}

impl TimeoutBand {
    pub const WHOLE: TimeoutBand = TimeoutBand { start: 0, width: 1 << 16 };

    /// Band number `rank` of `count`. The gaps between bands are three times as wide as the bands,
    /// so that a vote request usually arrives before the next node's timeout expires.
    pub(crate) fn ranked(rank: usize, count: usize) -> TimeoutBand {
        let width = TimeoutBand::WHOLE.width / (4 * count as u32 - 3);
        TimeoutBand { start: 4 * rank as u32 * width, width }
    }

    /// Maps a uniform random number into the band.
    pub(crate) fn narrow(self, random: u64) -> u64 {
        (u64::from(self.start) << 48) + (random >> 16) * u64::from(self.width)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFaults {
    pub latency_us: u32,
    pub full: bool,
    pub hung: HungFiles,
    /// The duration of each job of the backend's worker.
    pub backend_latency_ms: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskTampering {
    Wipe,
    TearLog,
    CorruptLog,
    PutBack,
    FlipBit(u32),
    CutFile(u32),
    AlterValue,
    DropRevision,
    ReplaceData,
}

/// The inputs of a process for one step, from `from` to `until`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StepInput {
    /// The start time of the step. Timers that expired earlier, while the process was paused, fire
    /// at this time.
    pub from: Nanos,
    /// The inputs with their times, in time order.
    pub inputs: Vec<(Nanos, Input)>,
    /// The end time of the step, inclusive.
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
    /// Sets the rate of the node's clock, in thousandths of the correct rate.
    Clock {
        permille: u32,
    },
    Elect,
    /// Transfer the leadership to the node with this number.
    Transfer {
        to: NodeNumber,
    },
    /// Add [`NodeView::store_hash`](super::NodeView::store_hash) to the output.
    Hash,
    Fault(Fault),
    /// The connections with this node have closed.
    Disconnect {
        node: NodeNumber,
        member: u64,
    },
    /// See [`Action::SlowWatchers`](super::Action::SlowWatchers).
    SlowWatchers {
        millis: u16,
    },
    /// Whether the node must not campaign when its election timeout expires.
    HoldBack(bool),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StepOutput {
    pub packets: Vec<Packet>,
    pub events: Vec<(Nanos, Event)>,
    /// For events that belong to a client's call: the index of the event, and the call.
    pub callers: Vec<(u32, ClientCall)>,
    /// The lines that the node has logged. They are not part of the trace.
    pub log: Vec<String>,
    /// When the process must run again, unless an input arrives earlier.
    pub next: Option<Nanos>,
    pub status: NodeStatus,
}

/// The state of a node at the end of a step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub member: u64,
    pub role: Role,
    pub term: u64,
    /// The member ID of the leader.
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
    pub last_index: u64,
    pub commit: u64,
    pub applied: u64,
    pub revision: i64,
    pub election: Option<(Nanos, Nanos)>,
    pub stall: Option<super::ElectionStall>,
    pub last_write: Option<Box<super::LastWrite>>,
    pub disk_busy_until: Nanos,
    pub uncommitted_since: Option<Nanos>,
    pub refusal: Option<PutRejection>,
    pub stopped: Option<ExitReason>,
    pub store_hash: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExitReason {
    Removed,
    Failed(String),
    /// The node has detected corruption, and will be restarted.
    Damaged,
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
    /// A subsequent request on an open stream.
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
    /// The end of an RPC. An error consists of gRPC's code and a message.
    RpcEnd {
        call: u64,
        error: Option<(u32, String)>,
    },
    /// The same as [`Body::Rpc`], with the client's identity.
    RpcBy {
        call: u64,
        method: Method,
        data: Vec<u8>,
        who: ClientIdentity,
    },
}

/// The identity of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientIdentity {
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
    Metrics Health
}
