//! Starts and stops the processes of nodes and clients, and deletes the data of nodes.

use super::Printed;
use super::line::{Line, Tool, node_named};
use crate::conductor::nodes::NodeState;
use crate::conductor::{Conductor, DiskImage, Task};
use crate::node::node_name;
use crate::protocol::{Action, Condition, NodeNumber, NodeStatus};

impl Conductor {
    /// Applies the command to one name after the other, until it fails.
    pub(super) fn manage(&mut self, line: &Line) -> Printed {
        line.first()?;
        let mut printed = String::new();
        for name in &line.words {
            let client = self.clients.views().into_iter().find(|client| client.name == *name);
            let done = match client {
                Some(client) => self.manage_client(client.id, line),
                None => self.manage_node(name, line),
            };
            match done {
                Ok(done) => printed += &format!("{name} {done}\n"),
                Err(reason) if printed.is_empty() => return Err(reason),
                Err(reason) => {
                    return Err(format!("{reason}\nBefore that: {}", printed.trim_end()));
                }
            }
        }
        Ok(printed)
    }

    fn manage_client(&mut self, number: NodeNumber, line: &Line) -> Result<&'static str, String> {
        let endpoints = line.nodes("endpoints")?;
        match line.tool {
            Tool::Wipe => return Err("an application has no data directory".to_owned()),
            Tool::Start if self.clients.incarnation(number).is_some() => {
                return Err("it is already running: use `restart`".to_owned());
            }
            _ => {}
        }
        self.act_on_client(&Action::Crash(number));
        if line.tool == Tool::Stop {
            return Ok("stopped");
        }
        if let Some(endpoints) = endpoints {
            self.clients.set_endpoints(number, endpoints);
        }
        self.act_on_client(&Action::Restart(number));
        Ok("started")
    }

    fn manage_node(&mut self, name: &str, line: &Line) -> Result<&'static str, String> {
        let node = match (line.tool, node_named(name)) {
            (Tool::Start | Tool::Restart | Tool::Wipe, Some(node)) => node,
            _ => self.machine(name)?,
        };
        let runs = self.nodes.get(&node).is_some_and(NodeState::has_process);
        match line.tool {
            Tool::Stop => self.stop_node(node),
            Tool::Wipe if runs => return Err(format!("{name} is running: stop it first")),
            Tool::Wipe => self.wipe(node),
            Tool::Start if runs => return Err(format!("{name} is already running: use `restart`")),
            _ => self.start_node(node, line)?,
        }
        Ok(match line.tool {
            Tool::Stop => "stopped",
            Tool::Wipe => "is wiped",
            _ => "is starting; `ps` and `logs` show the result",
        })
    }

    fn stop_node(&mut self, node: NodeNumber) {
        if self.node(node).has_process() {
            self.journal.write(node, vec![crate::node::log::terminated(self.now)]);
            self.crash(node, Condition::Down);
        }
    }

    pub(in crate::conductor) fn wipe(&mut self, node: NodeNumber) {
        let Some(state) = self.nodes.get_mut(&node) else { return };
        state.image = Some(DiskImage::new());
        state.is_wiped = true;
        state.tamper = None;
        state.is_superseded = false;
        state.status = NodeStatus { member: state.status.member, ..NodeStatus::default() };
        self.logs.lost(node);
        self.checker.expect_losses();
        self.tasks.push_back(Task::Discard { node });
    }

    /// Whether the node's disk is known to be empty.
    pub(super) fn is_empty(&self, node: NodeNumber) -> bool {
        self.nodes.get(&node).is_none_or(|state| state.is_wiped && !state.has_process())
    }

    fn start_node(&mut self, node: NodeNumber, line: &Line) -> Result<(), String> {
        let (name, quota) = (node_name(node), line.number("quota-backend-bytes")?);
        if self.nodes.get(&node).is_some_and(|state| state.disk_lost) || self.is_changing(node) {
            return Err(format!(
                "a membership change for {name} is in progress: use the laboratory's buttons"
            ));
        }
        let others = || self.nodes.values().filter(|other| other.number != node);
        // A first member keeps the flags of a new cluster until it is removed, as on a machine.
        let keeps_flags = self.nodes.get(&node).is_some_and(|own| {
            let lists_it = |other: &NodeState| other.status.voters.contains(&own.status.member);
            !own.existing && others().filter(|other| other.runs()).any(lists_it)
        });
        let joins = match line.flag("initial-cluster-state") {
            None => !keeps_flags && others().any(|other| !self.is_empty(other.number)),
            Some("existing") => true,
            Some("new") => false,
            Some(other) => return Err(format!("the state must be new or existing, not {other}")),
        };
        let (is_empty, is_forced) = (self.is_empty(node), line.flag("force-new-cluster").is_some());
        if is_forced && is_empty {
            return Err(format!("{name} has no data to start a cluster from"));
        }
        if is_forced && let Some(other) = others().find(|other| other.has_process()) {
            let other = node_name(other.number);
            return Err(format!(
                "{other} is running: stop all other nodes first, or you will have two clusters"
            ));
        }
        self.add_machine(node);
        self.stop_node(node);
        if is_forced {
            self.highest_commit = 0;
            self.begin_new_cluster(&[node]);
        }
        let state = self.node(node);
        state.is_forced = is_forced;
        state.is_superseded &= !is_forced;
        state.quota_bytes = quota.or(state.quota_bytes);
        if is_empty {
            state.existing = joins;
        }
        self.spawn(node, None);
        Ok(())
    }

    /// Adds a node without data and without a process, unless it exists.
    pub(super) fn add_machine(&mut self, node: NodeNumber) {
        if !self.nodes.contains_key(&node) {
            let starts = self.former_starts.get(&node).copied().unwrap_or(0);
            let state = self.node(node);
            state.incarnation = starts;
            state.is_wiped = true;
            state.image = Some(DiskImage::new());
        }
    }

    /// Notes that `members` begin a history that need not continue the present one.
    pub(super) fn begin_new_cluster(&mut self, members: &[NodeNumber]) {
        self.checker.begin_again();
        self.logs.forget_entries();
        self.clients.doubt();
        let numbers: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        for node in numbers {
            if self.is_empty(node) && !members.contains(&node) {
                self.forget(node);
                continue;
            }
            let state = self.node(node);
            state.is_superseded = state.image.is_none();
        }
    }
}
