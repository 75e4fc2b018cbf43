//! The table of feature gates. The test that generates `docs/flags.md` compiles this file too, so
//! it uses no other module.

use self::GateEffect::{NoEffect, Supported};
use self::Stage::{Alpha, Beta};

/// etcd's name for the maturity of a feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Alpha,
    Beta,
}

impl Stage {
    /// The label in the metric `etcd_server_feature_enabled`.
    pub fn label(self) -> &'static str {
        match self {
            Alpha => "ALPHA",
            Beta => "BETA",
        }
    }
}

/// A feature gate: its name, its stage, and whether it is enabled by default.
#[derive(Debug)]
pub struct Gate {
    pub name: &'static str,
    pub stage: Stage,
    pub default: bool,
    pub effect: GateEffect,
}

#[derive(Debug)]
pub enum GateEffect {
    /// The gate has an effect; describes what a member does while it is enabled.
    Supported(&'static str),
    /// The gate has no effect in Coracle, for the given reason.
    NoEffect(&'static str),
}

const fn gate(name: &'static str, stage: Stage, default: bool, effect: GateEffect) -> Gate {
    Gate { name, stage, default, effect }
}

/// The gates of etcd 3.7.
pub const GATES: &[Gate] = &[
    gate(
        "CompactHashCheck",
        Alpha,
        false,
        Supported(
            "The leader compares the members' compaction hashes every --compact-hash-check-time.",
        ),
    ),
    gate(
        "FastLeaseKeepAlive",
        Beta,
        true,
        Supported("Leases are renewed without waiting for all committed entries to be applied."),
    ),
    gate(
        "InitialCorruptCheck",
        Alpha,
        false,
        Supported("A member compares its key hash with its peers' before serving clients."),
    ),
    gate("LeaseCheckpoint", Alpha, false, NoEffect("leases are always checkpointed")),
    gate("LeaseCheckpointPersist", Alpha, false, NoEffect("leases are always checkpointed")),
    gate("PriorityRequest", Alpha, false, NoEffect("revocations do not wait behind requests")),
    gate(
        "SetMemberLocalAddr",
        Alpha,
        false,
        Supported("A member dials its peers from the IP address in its own peer URL."),
    ),
    gate("StopGRPCServiceOnDefrag", Alpha, false, NoEffect("defragmentation blocks no request")),
    gate("TxnModeWriteWithSharedBuffer", Beta, true, NoEffect("the backend is not bbolt")),
];
