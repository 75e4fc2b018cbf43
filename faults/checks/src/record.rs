//! The events that the supervisor of a fault test records. Copies of the program and members are
//! identified by 0-based indexes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A time in microseconds since the start of the run, or a duration in microseconds.
pub type Micros = u64;
pub const SECOND: Micros = 1_000_000;

/// Calls are numbered from 0 in the order of their [`EventKind::Begin`].
pub type CallId = usize;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    pub at: Micros,
    pub kind: EventKind,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    Started {
        copy: usize,
    },
    /// A copy of the program exited. `output` contains its last lines.
    Exited {
        copy: usize,
        status: String,
        output: Vec<String>,
    },
    /// The supervisor is about to kill a copy, so its next exit is no finding.
    Killing {
        copy: usize,
    },
    /// A copy declared that it holds `name`. Unless it named a process, its exit ends the hold.
    Holds {
        copy: usize,
        name: String,
        names_process: bool,
    },
    Releases {
        copy: usize,
        name: String,
    },
    /// The user's `--check` command ended. `failure` is its status, unless it succeeded.
    Asserted {
        failure: Option<String>,
        output: Vec<String>,
    },
    /// How many connections each copy has open between two faults.
    Connections {
        counts: Vec<usize>,
    },
    Begin {
        copy: usize,
        member: usize,
        /// The RPC's name, such as `Put`.
        method: String,
        /// The client's `grpc-timeout`.
        timeout: Option<Micros>,
        /// When the call's connection first sent data to the member since the member was last
        /// frozen.
        sent: Option<Micros>,
    },
    Request {
        call: CallId,
        message: Blob,
    },
    /// A response message. With `is_lost`, the client received an error instead.
    Response {
        call: CallId,
        message: Blob,
        is_lost: bool,
    },
    End {
        call: CallId,
        ending: CallOutcome,
    },
    /// A program copy sent bytes to the frozen member. The member cannot decode them while frozen,
    /// so no call is recorded yet.
    Sent {
        copy: usize,
    },
    /// A `WatchResponse` of the supervisor's watch of all keys.
    Changes {
        message: Blob,
    },
    /// The supervisor rewrote a key with its existing value, to provoke a race.
    Rewritten {
        revision: i64,
    },
    /// The supervisor started to delay a lock holder's write, until `Released`.
    Held {
        call: CallId,
    },
    Released {
        call: CallId,
    },
    /// The supervisor began forcing these leases to expire.
    Expiring {
        leases: Vec<i64>,
    },
    /// A fault injection step began. `verb` and `object` label the fault on the timeline.
    StepBegan {
        name: String,
        verb: String,
        object: String,
    },
    /// `skipped` says why the fault was not injected. With `is_ineffective`, it would have applied
    /// to the program.
    StepEnded {
        skipped: Option<String>,
        #[serde(default)]
        is_ineffective: bool,
    },
    Impaired {
        target: Target,
        impairment: Impairment,
    },
    /// A fault without a duration, which leaves other faults active.
    Struck {
        target: Target,
        impairment: Impairment,
    },
    /// The unimpaired members have a leader, so a majority is available.
    MajorityServes,
    /// All faults have been healed.
    Healed,
    Leader {
        member: Option<usize>,
    },
    /// The run ended. The record must contain all changes up to this revision.
    Stopped {
        revision: i64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallOutcome {
    Finished,
    /// Cancelled by the client, or by its deadline.
    Cancelled,
    Failed(String),
    /// A fault closed the call's connection.
    Severed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    Copy(usize),
    Member(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Impairment {
    Down,
    Frozen,
    Isolated,
    Slow,
    Paused,
    CutOff,
    Disconnected,
    ResponseLost,
    RenewalsHeld,
    Killed,
    TokensExpired,
}

impl Impairment {
    pub fn name(self) -> &'static str {
        match self {
            Impairment::Down => "down",
            Impairment::Frozen => "frozen",
            Impairment::Isolated => "isolated",
            Impairment::Slow => "slow",
            Impairment::Paused => "paused",
            Impairment::CutOff => "cut off",
            Impairment::Disconnected => "disconnected",
            Impairment::ResponseLost => "response lost",
            Impairment::RenewalsHeld => "renewals held",
            Impairment::Killed => "killed",
            Impairment::TokensExpired => "tokens expired",
        }
    }
}

/// An encoded message, which is base64 in JSON.
#[derive(Clone, Debug, Default)]
pub struct Blob(pub Bytes);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Blob, D::Error> {
        let decoded = STANDARD.decode(String::deserialize(deserializer)?);
        decoded.map(|bytes| Blob(bytes.into())).map_err(serde::de::Error::custom)
    }
}
