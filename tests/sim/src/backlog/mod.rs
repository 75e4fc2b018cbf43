//! Additional clients for the [`Backlog`] runs, and checks of the guarantees that must hold under a
//! backlog.
//!
//! These clients' commands create no revisions, so they need not be recorded in the history.

mod grants;
mod holders;
mod quota;
mod readers;
mod writers;

use coracle_lab::protocol::{Nanos, NodeNumber};

use crate::cluster::Cluster;
use crate::commands::{Command, CommandLine, Commands};
use crate::plan::{Backlog, Plan};
use crate::violation::{Property, Violation};

/// A group of clients.
pub(crate) trait ClientGroup {
    /// Starts the commands that are due, and checks the cluster.
    fn tick(&mut self, context: &mut Context<'_>);

    /// Processes the output of a command. Returns `false` if this group did not start it.
    fn on_output(&mut self, id: u64, command: &Command, context: &mut Context<'_>) -> bool;

    /// The time of the group's next tick, if it may need one before the next regular poll.
    fn next_tick(&self) -> Option<Nanos> {
        None
    }
}

/// The parts of a run that the backlog clients act on.
pub(crate) struct Context<'a> {
    pub cluster: &'a mut Cluster,
    pub commands: &'a mut Commands,
    /// Whether clients continue to start commands.
    pub is_load_active: bool,
}

impl Context<'_> {
    fn now(&self) -> Nanos {
        self.cluster.lab.conductor.now()
    }

    fn start_command(&mut self, node: NodeNumber, line: CommandLine) -> u64 {
        self.commands.start(&mut self.cluster.lab, node, line)
    }

    fn is_revoked(&self, lease: i64) -> bool {
        self.cluster.checks.borrow().revoked.contains_key(&lease)
    }

    fn report(&mut self, property: Property, detail: String) {
        let detail = format!("{detail} ({:.3} s)", self.now() as f64 / 1e9);
        self.cluster.violations.push(Violation::new(property, detail));
    }
}

/// The additional clients that `plan` needs for its backlog.
pub(crate) fn clients(plan: &Plan) -> Vec<Box<dyn ClientGroup>> {
    let Some(backlog) = plan.backlog else { return Vec::new() };
    let holders = Box::new(holders::LeaseHolders::new(plan));
    match backlog {
        Backlog::SlowSuccessor | Backlog::QueuedWrites => {
            vec![holders, Box::new(writers::Writers::new(plan))]
        }
        Backlog::SlowWatchers | Backlog::WatchersAtQuota => {
            vec![Box::new(readers::SlowReaders::new(plan))]
        }
        Backlog::GrantStorm => vec![holders, Box::new(grants::GrantStorm::new(plan))],
        Backlog::ReturningFollower => vec![Box::new(quota::QuotaMonitor::default())],
    }
}
