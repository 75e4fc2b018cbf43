//! The steps of the tour on the front page.

use coracle_lab::protocol::{Nanos, NodeNumber};
use coracle_lessons::symbol::Symbol;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tour {
    #[default]
    Electing,
    /// Only commands after the number `after` count.
    Elected {
        leader: NodeNumber,
        at: Nanos,
        after: u64,
    },
    Writing {
        command: u64,
        key: String,
    },
    Written {
        leader: NodeNumber,
        key: String,
    },
    Failover {
        key: String,
    },
    Reading {
        command: u64,
        key: String,
    },
    Done {
        leader: NodeNumber,
        key: String,
    },
}

impl Tour {
    /// Each step draws what its sentence explains.
    pub(crate) fn symbols(&self) -> &'static [Symbol] {
        use Symbol::{Commits, Heartbeats, Logs, Roles, Timers, Votes, You};
        match self {
            Tour::Electing => &[Roles, Timers, Votes],
            Tour::Elected { .. } => &[Roles, Timers, Heartbeats],
            Tour::Failover { .. } => &[Roles, Timers, Votes, You, Logs, Commits],
            _ => &[Roles, Timers, Heartbeats, You, Logs, Commits],
        }
    }

    /// The number of finished steps.
    pub(crate) fn reached(&self) -> usize {
        match self {
            Tour::Electing => 0,
            Tour::Elected { .. } | Tour::Writing { .. } => 1,
            Tour::Written { .. } => 2,
            Tour::Failover { .. } | Tour::Reading { .. } => 3,
            Tour::Done { .. } => 4,
        }
    }
}
