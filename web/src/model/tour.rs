//! The steps of the tour on the front page.

use coracle_lab::protocol::{Nanos, NodeNumber};
use coracle_lessons::symbol::Symbol;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum TourStep {
    #[default]
    Electing,
    /// A leader is elected. Only commands with an ID above `after_command` count as the visitor's
    /// write.
    Elected {
        leader: NodeNumber,
        at: Nanos,
        after_command: u64,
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

impl TourStep {
    /// The symbols to draw: only those that the current step's text explains.
    pub(crate) fn symbols(&self) -> &'static [Symbol] {
        use Symbol::{Commits, Heartbeats, Logs, Roles, Timers, Votes, You};
        match self {
            TourStep::Electing => &[Roles, Timers, Votes],
            TourStep::Elected { .. } => &[Roles, Timers, Heartbeats],
            TourStep::Failover { .. } => &[Roles, Timers, Votes, You, Logs, Commits],
            _ => &[Roles, Timers, Heartbeats, You, Logs, Commits],
        }
    }

    /// The number of finished steps.
    pub(crate) fn steps_done(&self) -> usize {
        match self {
            TourStep::Electing => 0,
            TourStep::Elected { .. } | TourStep::Writing { .. } => 1,
            TourStep::Written { .. } => 2,
            TourStep::Failover { .. } | TourStep::Reading { .. } => 3,
            TourStep::Done { .. } => 4,
        }
    }
}
