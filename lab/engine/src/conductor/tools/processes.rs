//! Starts and stops the processes of nodes and clients, and deletes the data of nodes.

use super::ToolOutput;
use super::command_line::{Tool, ToolCommand, parse_node};
use crate::conductor::nodes::NodeState;
use crate::conductor::{Conductor, DiskImage, Task};
use crate::node::node_name;
use crate::protocol::{Action, Condition, NodeNumber, NodeStatus};

impl Conductor {
    /// Applies `start`, `stop`, `restart` or `wipe` to each named node or client, stopping at the
    /// first error.
    pub(super) fn manage_processes(&mut self, line: &ToolCommand) -> ToolOutput {
        line.first_argument()?;
        let mut output = String::new();
        for name in &line.arguments {
            let client = self.clients.views().into_iter().find(|client| client.name == *name);
            let done = match client {
                Some(client) => self.manage_client(client.id, line),
                None => self.manage_node(name, line),
            };
            match done {
                Ok(done) => output += &format!("{name} {done}\n"),
                Err(reason) if output.is_empty() => return Err(reason),
                Err(reason) => {
                    return Err(format!("{reason}\nBefore that: {}", output.trim_end()));
                }
            }
        }
        Ok(output)
    }

    fn manage_client(
        &mut self,
        number: NodeNumber,
        line: &ToolCommand,
    ) -> Result<&'static str, String> {
        let endpoints = line.node_list_flag("endpoints")?;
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

    fn manage_node(&mut self, name: &str, line: &ToolCommand) -> Result<&'static str, String> {
        let node = match (line.tool, parse_node(name)) {
            (Tool::Start | Tool::Restart | Tool::Wipe, Some(node)) => node,
            _ => self.existing_node(name)?,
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
            self.process_logs.write(node, vec![crate::node::log::sigterm_line(self.now)]);
            self.crash(node, Condition::Down);
        }
    }

    pub(in crate::conductor) fn wipe(&mut self, node: NodeNumber) {
        let Some(state) = self.nodes.get_mut(&node) else { return };
        state.image = Some(DiskImage::new());
        state.is_wiped = true;
        state.pending_tampering = None;
        state.is_superseded = false;
        state.status = NodeStatus { member: state.status.member, ..NodeStatus::default() };
        self.logs.on_disk_lost(node);
        self.checker.tolerate_lost_writes();
        self.tasks.push_back(Task::DeleteDisk { node });
    }

    /// Whether the node's disk is known to be empty.
    pub(in crate::conductor) fn has_empty_disk(&self, node: NodeNumber) -> bool {
        self.nodes.get(&node).is_none_or(|state| state.is_wiped && !state.has_process())
    }

    fn start_node(&mut self, node: NodeNumber, line: &ToolCommand) -> Result<(), String> {
        let (name, quota) = (node_name(node), line.number_flag("quota-backend-bytes")?);
        if self.nodes.get(&node).is_some_and(|state| state.disk_lost)
            || self.has_membership_change(node)
        {
            return Err(format!(
                "a membership change for {name} is in progress: use the laboratory's buttons"
            ));
        }
        let (is_empty, joins) = (self.has_empty_disk(node), self.joins_if_empty(node, line)?);
        let is_forced = line.flag("force-new-cluster").is_some();
        if is_forced && is_empty {
            return Err(format!("{name} has no data to start a cluster from"));
        }
        self.add_empty_node(node);
        self.stop_node(node);
        let state = self.node(node);
        state.force_new_cluster = is_forced;
        state.force_bootstrap = line.flag("force-bootstrap").is_some();
        state.quota_bytes = quota.or(state.quota_bytes);
        if is_empty {
            state.joins_existing = joins;
        }
        self.spawn(node, None);
        Ok(())
    }

    /// Whether `line` makes a node without data join a cluster, rather than bootstrap one.
    pub(in crate::conductor) fn joins_if_empty(
        &self,
        node: NodeNumber,
        line: &ToolCommand,
    ) -> Result<bool, String> {
        let others = || self.nodes.values().filter(|other| other.number != node);
        // As on a real machine, an initial member restarts with its original bootstrap flags until
        // it is removed from the cluster.
        let keeps_flags = self.nodes.get(&node).is_some_and(|own| {
            let lists_it = |other: &NodeState| other.status.voters.contains(&own.status.member);
            !own.joins_existing && others().filter(|other| other.is_running()).any(lists_it)
        });
        match line.flag("initial-cluster-state") {
            None if line.flag("force-bootstrap").is_some() => Ok(false),
            None => Ok(!keeps_flags && others().any(|other| !other.is_wiped)),
            Some("existing") => Ok(true),
            Some("new") => Ok(false),
            Some(other) => Err(format!("the state must be new or existing, not {other}")),
        }
    }

    /// Continues with the cluster of `node`, whose peers have not objected to its forced start.
    pub(in crate::conductor) fn on_cluster_forced(&mut self, node: NodeNumber) {
        self.node(node).force_new_cluster = false;
        self.reset_for_new_cluster(&[node]);
        self.node(node).is_superseded = false;
        self.disable_checks_beside_old_cluster();
    }

    /// Disables the safety checks if a node of the old cluster, with its own history, still runs.
    pub(super) fn disable_checks_beside_old_cluster(&mut self) {
        if self.nodes.values().any(|node| node.has_process() && node.is_superseded) {
            self.checker.disable();
        }
    }

    /// Adds a node without data and without a process, unless it exists.
    pub(super) fn add_empty_node(&mut self, node: NodeNumber) {
        if !self.nodes.contains_key(&node) {
            let starts = self.removed_incarnations.get(&node).copied().unwrap_or(0);
            let state = self.node(node);
            state.incarnation = starts;
            state.is_wiped = true;
            state.image = Some(DiskImage::new());
        }
    }

    /// Resets the conductor's state because `members` bootstrap a new cluster, whose history may
    /// diverge from the current one.
    pub(super) fn reset_for_new_cluster(&mut self, members: &[NodeNumber]) {
        self.checker.reset();
        self.highest_commit = 0;
        self.clients.reset_health();
        let numbers: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        for node in numbers {
            if self.has_empty_disk(node) && !members.contains(&node) {
                self.remove_node(node);
                continue;
            }
            let state = self.node(node);
            state.is_superseded = state.image.is_none();
        }
    }
}
