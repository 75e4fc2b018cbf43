//! Decides whether an action is possible, before it is recorded.

use super::Simulation;
use crate::clients::target_client;
use crate::cluster::NodeState;
use crate::protocol::{Action, Condition, MAX_NODES, NodeNumber};

impl Simulation {
    /// Returns an error if the action is impossible or has invalid arguments.
    pub(crate) fn check(&self, action: &Action) -> Result<(), String> {
        self.clients.simulated.check(action)?;
        if target_client(action).is_some() {
            return Ok(());
        }
        let nodes = &self.cluster.nodes;
        for number in nodes_of(action) {
            let is_linked_client = affects_links(action) && self.clients.simulated.contains(number);
            if !nodes.contains(number) && !is_linked_client {
                return Err(format!("there is no node {number}"));
            }
        }
        let condition = |number: &NodeNumber| nodes.get(*number).map(NodeState::condition);
        match action {
            Action::Restart(number) if nodes.has_process(*number) => {
                Err(format!("node {number} is already running"))
            }
            Action::Restart(number)
                if nodes.get(*number).is_some_and(NodeState::has_lost_disk)
                    && self.membership.is_changing(*number) =>
            {
                Err(format!(
                    "node {number} has lost its disk: it will start once a majority has accepted \
                     it as a new member"
                ))
            }
            Action::Resume(number) if condition(number) != Some(&Condition::Paused) => {
                Err(format!("node {number} is not paused"))
            }
            Action::Pause(number) | Action::Elect(number) | Action::Transfer(number)
                if condition(number) != Some(&Condition::Up) =>
            {
                Err(format!("node {number} is not running"))
            }
            Action::Transfer(_) if nodes.leader().is_none() => {
                Err("there is no leader to transfer leadership from".to_owned())
            }
            Action::AddNode(_) | Action::AddLearner(_) | Action::AddVoter(_)
                if nodes.free_number().is_none() =>
            {
                Err(format!("the cluster already has the maximum of {MAX_NODES} nodes"))
            }
            Action::SkewClock(_, rate) if !(0.1..=10.0).contains(rate) => {
                Err(format!("a clock may run at 0.1 to 10 times the true speed, not {rate}"))
            }
            Action::SlowDisk(_, millis) if !(0.0..=60_000.0).contains(millis) => {
                Err(format!("a disk's latency must be 0 to 60000 milliseconds, not {millis}"))
            }
            Action::DropMessage(id) | Action::DelayMessage(id, _)
                if self.network.packet(*id).is_none() =>
            {
                Err(format!("message {id} is not in flight"))
            }
            Action::DelayMessage(_, millis) if !(0.0..=600_000.0).contains(millis) => {
                Err(format!("a delay must be 0 to 600000 milliseconds, not {millis}"))
            }
            Action::Bandwidth(_, _, 0) => Err("a bandwidth must not be 0".to_owned()),
            _ => Ok(()),
        }
    }
}

/// Whether an action changes network links, including those of clients.
fn affects_links(action: &Action) -> bool {
    matches!(
        action,
        Action::Isolate(_)
            | Action::Cut(..)
            | Action::CutOneWay(..)
            | Action::Mend(..)
            | Action::Link(..)
            | Action::Partition(_)
    )
}

/// The nodes that an action refers to.
fn nodes_of(action: &Action) -> Vec<NodeNumber> {
    match action {
        Action::Partition(groups) => groups.iter().flatten().copied().collect(),
        _ => action.node().into_iter().chain(action.link().into_iter().flatten()).collect(),
    }
}
