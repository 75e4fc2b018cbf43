//! Further clients for the runs of [`Backlog`], and the checks of what a backlog must never cost.
//!
//! Their commands create no revision, so the check of the history need not know them.

mod grants;
mod holders;
mod readers;
mod writers;

use coracle_lab::protocol::{Nanos, NodeNumber};

use crate::cluster::Cluster;
use crate::commands::{Command, Commands, Line};
use crate::plan::{Backlog, Plan};
use crate::violation::{Property, Violation};

/// A group of clients.
pub(crate) trait Clients {
    /// Starts the commands that are due, and checks the cluster.
    fn tend(&mut self, world: &mut World<'_>);

    /// Processes the output of a command. Returns `false` if it is not one of theirs.
    fn listen(&mut self, id: u64, command: &Command, world: &mut World<'_>) -> bool;

    /// When they must run next, if that may be sooner than usual.
    fn next(&self) -> Option<Nanos> {
        None
    }
}

/// What the clients act on.
pub(crate) struct World<'a> {
    pub cluster: &'a mut Cluster,
    pub commands: &'a mut Commands,
    /// Whether clients continue to start commands.
    pub is_loaded: bool,
}

impl World<'_> {
    fn now(&self) -> Nanos {
        self.cluster.lab.conductor.now()
    }

    fn begin(&mut self, node: NodeNumber, line: Line) -> u64 {
        self.commands.begin(&mut self.cluster.lab, node, line)
    }

    fn has_ended(&self, lease: i64) -> bool {
        self.cluster.checks.borrow().revoked.contains_key(&lease)
    }

    fn report(&mut self, property: Property, detail: String) {
        let detail = format!("{detail} ({:.3} s)", self.now() as f64 / 1e9);
        self.cluster.violations.push(Violation::new(property, detail));
    }
}

/// The further clients of `plan`.
pub(crate) fn clients(plan: &Plan) -> Vec<Box<dyn Clients>> {
    let Some(backlog) = plan.backlog else { return Vec::new() };
    let holders = Box::new(holders::Holders::new(plan));
    match backlog {
        Backlog::SlowSuccessor | Backlog::QueuedWrites => {
            vec![holders, Box::new(writers::Writers::new(plan))]
        }
        Backlog::SlowWatchers | Backlog::WatchersAtQuota => {
            vec![Box::new(readers::Readers::new(plan))]
        }
        Backlog::GrantStorm => vec![holders, Box::new(grants::Storm::new(plan))],
    }
}
