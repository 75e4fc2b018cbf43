//! The properties that every run must have, and their violations.

use std::fmt;

use crate::check;

macro_rules! properties {
    ($($property:ident $name:literal;)*) => {
        /// What must hold in every run. docs/internals/testing.md describes each property.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Property {
            $(#[doc = $name] $property,)*
        }

        impl Property {
            /// The property's name in docs/internals/testing.md.
            pub fn name(self) -> &'static str {
                match self {
                    $(Property::$property => $name,)*
                }
            }
        }
    };
}

properties! {
    ElectionSafety "election safety";
    LogMatching "log matching";
    LeaderCompleteness "leader completeness";
    StateMachineSafety "state-machine safety";
    Linearizability "linearizability";
    OrderedWatches "watches";
    LeasesNotEarly "leases, never early";
    LeasesNotEndless "leases, never endless";
    LeaseRenewals "lease renewals";
    RenewedLeases "renewed leases";
    PromptRenewals "prompt renewals";
    BoundedBacklog "bounded backlog";
    TimelyExpiry "timely expiry";
    ReadingWatchers "reading watchers";
    WatchersWithinQuota "watchers within the quota";
    CatchUpWithinQuota "catch-up within the quota";
    EqualStates "equal states";
    RunningMembers "running members";
    Recovery "recovery";
    Permissions "rights";
    BoundedMemory "bounded memory";
    BoundedRetries "bounded retries";
    NoPanic "no panic";
    Liveness "liveness";
    Leadership "leadership";
    Durability "durability";
    CancelledCalls "cancelled calls";
    NoFalseDifference "no false difference";
    NoSilentDifference "no silent difference";
    LastCopy "last copy";
    Replacement "replacement";
    UniqueRevisions "unique revisions";
    ReportedLosses "reported losses";
    ResumedWatches "resumed watches";
    WorkingMajority "working majority";
    NoEmptyStore "no empty store";
    StandbyPrefix "standby prefix";
    GoodCopy "good copy";
    Convergence "convergence";
    SinglePrimary "single primary";
    SeamlessSwitchover "seamless switchover";
    Fencing "fencing";
}

impl Property {
    /// Whether the property must hold even after a data loss that the members cannot detect.
    pub fn survives_any_loss(self) -> bool {
        use Property::*;
        matches!(self, NoSilentDifference | LastCopy | Replacement | NoPanic | BoundedMemory)
    }
}

/// A violated property, with the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub property: Property,
    pub detail: String,
}

impl Violation {
    pub fn new(property: Property, detail: impl Into<String>) -> Violation {
        Violation { property, detail: detail.into() }
    }
}

impl From<check::Violation> for Violation {
    fn from(found: check::Violation) -> Violation {
        use check::ViolationKind::*;
        let property = match found.kind {
            MembersDiffer => Property::EqualStates,
            DuplicateEvent | MissingEvent | ReorderedEvent | SplitRevision | WrongEvent
            | WrongPrevKv | WrongWatchHeader | BrokenTimeline => Property::OrderedWatches,
            _ => Property::Linearizability,
        };
        Violation::new(property, found.to_string())
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property.name(), self.detail)
    }
}
