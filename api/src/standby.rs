//! Messages of the Coracle-specific RPCs that inspect and promote a standby cluster.

use serde::{Deserialize, Serialize};

pub const STANDBY_STATUS_PATH: &str = "/coraclepb.Standby/Status";
pub const STANDBY_CONTROL_PATH: &str = "/coraclepb.Standby/Control";
/// The metadata with which a standby marks its calls. A fenced Coracle serves no others.
pub const STANDBY_METADATA: &str = "coracle-standby";

/// The highest bits of a fence's ID. A *fence* is the `CORRUPT` alarm with which a standby stops
/// its primary's writes.
pub const FENCE_TAG: u64 = 0xfe7ce << 44;
pub const FENCE_TAG_MASK: u64 = !0 << 44;

/// Whether a `CORRUPT` alarm's member ID is that of a fence, unless a member has the same ID.
pub fn is_fence(id: u64) -> bool {
    id & FENCE_TAG_MASK == FENCE_TAG
}

/// A cluster's place in the replication between two sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum StandbyRole {
    /// The cluster has never been a standby.
    None = 0,
    /// The member has `--standby-of`, but its cluster is no standby yet. This role is not stored.
    Joining = 1,
    /// The standby waits for its first copy of the primary.
    Seeding = 2,
    Following = 3,
    /// A switchover is in progress, and the primary may be fenced.
    Switching = 4,
    /// The primary no longer continues the standby's history.
    Stopped = 5,
    /// The former standby is the primary.
    Promoted = 6,
}

impl StandbyRole {
    pub const ALL: [StandbyRole; 7] = {
        use StandbyRole::*;
        [None, Joining, Seeding, Following, Switching, Stopped, Promoted]
    };

    /// Whether the cluster's data comes from another cluster, so that it accepts no writes itself.
    pub fn is_standby(self) -> bool {
        !matches!(self, StandbyRole::None | StandbyRole::Promoted)
    }

    /// Whether the cluster is a standby with a copy of its primary's data.
    pub fn is_seeded(self) -> bool {
        matches!(self, StandbyRole::Following | StandbyRole::Switching | StandbyRole::Stopped)
    }

    pub fn name(self) -> &'static str {
        match self {
            StandbyRole::None => "none",
            StandbyRole::Joining => "joining",
            StandbyRole::Seeding => "seeding",
            StandbyRole::Following => "following",
            StandbyRole::Switching => "switching",
            StandbyRole::Stopped => "stopped",
            StandbyRole::Promoted => "promoted",
        }
    }
}

/// How current a standby's password hashes are. Only a snapshot of the primary contains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Passwords {
    Current = 0,
    /// The hashes of new users are missing.
    Incomplete = 1,
    /// Any password may have changed.
    Stale = 2,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StandbyStatusRequest {}

/// What a member knows of its cluster's replication. A follower's view is its leader's, and is up
/// to a second old.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
#[serde(default)]
pub struct StandbyStatus {
    #[prost(enumeration = "StandbyRole", tag = "1")]
    pub role: i32,
    #[prost(fixed64, tag = "2")]
    pub cluster_id: u64,
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// This member's `--standby-of`.
    #[prost(string, repeated, tag = "4")]
    pub endpoints: Vec<String>,
    /// The endpoint from which the leader replicates, or last did.
    #[prost(string, tag = "5")]
    pub endpoint: String,
    /// The ID of the primary or, after a promotion, of the former primary.
    #[prost(fixed64, tag = "6")]
    pub primary_cluster_id: u64,
    /// Such as `etcd 3.5.21`.
    #[prost(string, tag = "7")]
    pub primary_version: String,
    /// The highest revision that the primary is known to have reached.
    #[prost(int64, tag = "8")]
    pub primary_revision: i64,
    /// The age of the oldest revision that may be missing here.
    #[prost(uint64, tag = "9")]
    pub lag_millis: u64,
    /// Whether the standby follows its primary, and so serves all requests.
    #[prost(bool, tag = "10")]
    pub is_connected: bool,
    /// What keeps the standby from following, with the fix; empty if nothing does.
    #[prost(string, tag = "11")]
    pub problem: String,
    /// The last comparison of hashes that passed.
    #[prost(message, optional, tag = "12")]
    pub verified: Option<Verification>,
    #[prost(enumeration = "Passwords", tag = "13")]
    pub passwords: i32,
    /// The last state that a snapshot of the primary replaced.
    #[prost(message, optional, tag = "14")]
    pub saved_copy: Option<SavedCopy>,
    #[prost(message, optional, tag = "15")]
    pub promotion: Option<Promotion>,
    /// The IDs of the primary and of the clusters that it follows in turn.
    #[prost(fixed64, repeated, tag = "16")]
    pub upstream: Vec<u64>,
    /// The ID of the alarm with which a standby has fenced this cluster; 0 if there is none.
    #[prost(fixed64, tag = "17")]
    pub fenced_by: u64,
}

impl StandbyStatus {
    pub fn lag_revisions(&self) -> i64 {
        if self.role().is_standby() { (self.primary_revision - self.revision).max(0) } else { 0 }
    }

    /// Whether the cluster is a standby that does not follow its primary, or has a problem.
    pub fn is_failing(&self) -> bool {
        self.role().is_standby() && !(self.is_connected && self.problem.is_empty())
    }

    /// The promotion that made this cluster the primary, unless it is a standby again.
    pub fn current_promotion(&self) -> Option<&Promotion> {
        self.promotion.as_ref().filter(|_| self.role() == StandbyRole::Promoted)
    }

    /// Whether this member probes and fences the former primary while it leads.
    pub fn is_fencing(&self) -> bool {
        !self.endpoints.is_empty()
            && self.current_promotion().is_some_and(|it| it.fencing() != Fencing::Ended)
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
#[serde(default)]
pub struct Verification {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(uint64, tag = "2")]
    pub unix_millis: u64,
    /// Set if this endpoint's hash differed, while another member of the primary had the standby's.
    #[prost(string, tag = "3")]
    pub diverged_endpoint: String,
}

/// A snapshot file in one member's data directory.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
#[serde(default)]
pub struct SavedCopy {
    #[prost(string, tag = "1")]
    pub member: String,
    #[prost(string, tag = "2")]
    pub path: String,
    #[prost(int64, tag = "3")]
    pub revision: i64,
    #[prost(uint64, tag = "4")]
    pub unix_millis: u64,
    /// Whether the copy has writes that the primary lacks.
    #[prost(bool, tag = "5")]
    pub has_lost_writes: bool,
}

/// How a standby became the primary, and what has become of the former one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
#[serde(default)]
pub struct Promotion {
    #[prost(bool, tag = "1")]
    pub is_failover: bool,
    #[prost(uint64, tag = "2")]
    pub unix_millis: u64,
    /// The last revision of the former primary that this cluster has.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// When the standby received that revision; 0 if that is unknown.
    #[prost(uint64, tag = "4")]
    pub revision_unix_millis: u64,
    /// The revision at which a failover continued; 0 after a switchover.
    #[prost(int64, tag = "5")]
    pub raised_revision: i64,
    /// The ID of the alarm that fences the former primary.
    #[prost(fixed64, tag = "6")]
    pub fence: u64,
    #[prost(enumeration = "Fencing", tag = "7")]
    pub fencing: i32,
    /// How often something has lifted the fence.
    #[prost(uint32, tag = "8")]
    pub lifts: u32,
    /// The highest revision that the former primary is known to have reached. Those above
    /// `revision` are lost.
    #[prost(int64, tag = "9")]
    pub former_revision: i64,
    /// Whether the former primary still answers its clients' reads and keep-alives.
    #[prost(bool, tag = "10")]
    pub answers_reads: bool,
}

impl Promotion {
    /// The number of the former primary's revisions that are known to be missing here.
    pub fn lost_revisions(&self) -> u64 {
        (self.former_revision - self.revision).max(0).unsigned_abs()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Fencing {
    /// The former primary has not been reached since the failover.
    Pending = 0,
    /// The former primary was fenced when it was last reached.
    Fenced = 1,
    /// An operator has stopped the fencing, or the former primary has become this one's standby.
    Ended = 2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum StandbyAction {
    Switchover = 1,
    Failover = 2,
    StopFencing = 3,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StandbyControlRequest {
    /// A [`StandbyAction`].
    #[prost(int32, tag = "1")]
    pub action: i32,
    /// Only reports the obstacles.
    #[prost(bool, tag = "2")]
    pub dry_run: bool,
    /// Fails over although the primary may be working.
    #[prost(bool, tag = "3")]
    pub force: bool,
    /// For how long a switchover first observes the primary's other clients; 0 is the default.
    #[prost(uint64, tag = "4")]
    pub observe_millis: u64,
}

impl StandbyControlRequest {
    pub fn new(action: StandbyAction) -> StandbyControlRequest {
        StandbyControlRequest { action: action.into(), ..StandbyControlRequest::default() }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StandbyControlResponse {
    /// The status after the action.
    #[prost(message, required, tag = "1")]
    pub status: StandbyStatus,
    /// Why the action was refused, one sentence each. If there is any, nothing has changed.
    #[prost(string, repeated, tag = "2")]
    pub obstacles: Vec<String>,
    /// What the checks could not rule out.
    #[prost(string, repeated, tag = "3")]
    pub warnings: Vec<String>,
    /// Whether an earlier request has already done what this one asks for.
    #[prost(bool, tag = "4")]
    pub was_done: bool,
    /// For how long a switchover held writes.
    #[prost(uint64, tag = "5")]
    pub pause_micros: u64,
}
