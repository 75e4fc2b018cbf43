//! The resources that callers currently hold on a member, the limits applied to them, and the
//! request that disconnects them.
//!
//! These messages are exchanged between members, so later releases may only add fields.

use serde::{Deserialize, Serialize};

use super::CallerId;

/// The RPCs on the client port that are equivalent to [`GetCallers`] and [`Disconnect`]. Each
/// request and response is a `google.protobuf.BytesValue` with the JSON.
pub const CALLERS_RPC: &str = "/coraclepb.Console/Callers";
pub const DISCONNECT_RPC: &str = "/coraclepb.Console/Disconnect";

/// The number of watchers on one connection that suggests a watcher leak. Healthy clients have up
/// to a few hundred.
pub const WATCHER_LEAK_THRESHOLD: u64 = 1_000;

/// Requests the callers of all members. A user without the root role sees only itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetCallers {
    /// Filter: only callers that match all non-empty fields.
    pub who: CallerId,
}

/// The callers of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Callers {
    /// The top callers: up to 50 per metric, or 3 in a member's report.
    pub callers: Vec<CallerState>,
    /// How many callers are left out.
    pub omitted: u64,
    /// The number of open client connections; `connection_places` is the number of slots that the
    /// open-file limit allows. A few more connections are accepted from callers that hold almost
    /// none.
    pub connections: u64,
    pub connection_places: u64,
    /// The state of the limits file; `None` without `--limits-file`.
    pub limits: Option<LimitsFile>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CallerState {
    pub who: CallerId,
    /// Open connections. A connection is attributed to each user that has made a call on it or,
    /// without a user, to its address.
    pub connections: u64,
    pub watchers: u64,
    /// Watchers on connections that have [`WATCHER_LEAK_THRESHOLD`] or more.
    pub crowded_watchers: u64,
    /// Live leases that the caller has granted through this member since the member started.
    pub leases: u64,
    /// Calls that are waiting in the fair queue or are delayed by a limit.
    pub waiting: u64,
    /// The window, 30 to 60 seconds, that the following counts cover.
    pub recent_ms: u64,
    pub granted_leases: u64,
    /// Calls that a limit delayed or rejected, or would have if `is_report_only`.
    pub delayed: u64,
    pub refused: u64,
    /// The limit rule that applies to the caller, such as `user batch`; empty if there is none.
    pub rule: String,
    pub is_report_only: bool,
    pub allowed: AllowedLimits,
}

/// The limits of a caller's rule at one member. `None` where the rule sets none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AllowedLimits {
    pub connections: Option<u64>,
    pub watchers: Option<u64>,
    pub leases: Option<u64>,
    /// The lease grant rate limit, rounded up.
    pub leases_per_second: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitsFile {
    /// The number of rules in force.
    pub rules: u64,
    /// Why the file's current content was rejected. Only administrators see the cause.
    pub error: Option<String>,
    /// A warning for each of the first few rules that match no caller. Only for administrators.
    pub unused_rules: Vec<String>,
}

/// Closes callers' connections on all members. Requires the root role and, in the console,
/// `--console-write`. On a connection shared with other users, only the callers' own calls are
/// cancelled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disconnect {
    /// Selects the callers that match all non-empty fields. At least one field must be set.
    pub who: CallerId,
}

/// One member's response to a disconnect request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DisconnectResult {
    /// Connections that were closed.
    pub connections: u64,
    /// Connections that stay open for other users.
    pub shared_connections: u64,
    pub watchers: u64,
}
