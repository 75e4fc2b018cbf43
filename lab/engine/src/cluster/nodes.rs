//! The table of a cluster's nodes.

use std::collections::BTreeMap;

use coracle_core::trace::Role;

use super::node_state::NodeState;
use crate::experiment::NodeMetadata;
use crate::protocol::{Condition, DiskImage, Input, MAX_NODES, Nanos, NodeNumber, StepInput, Task};

/// The nodes that exist, whether or not they have a process.
pub(crate) struct Nodes {
    by_number: BTreeMap<NodeNumber, NodeState>,
    /// How many times each removed node had been started. A new node with the same number continues
    /// the count, so that its random numbers and messages are different.
    removed_incarnations: BTreeMap<NodeNumber, u32>,
    /// The latency of a new node's disk.
    disk_latency_us: u32,
}

impl Nodes {
    pub(super) fn new(saved: &[NodeMetadata], disk_latency_us: u32) -> Nodes {
        let node = |saved: &NodeMetadata| {
            let mut state = NodeState::new(saved.number, saved.existing, disk_latency_us);
            state.disk_lost = saved.disk_lost;
            state.auto_promote = saved.promote;
            (saved.number, state)
        };
        let by_number = saved.iter().map(node).collect();
        Nodes { by_number, removed_incarnations: BTreeMap::new(), disk_latency_us }
    }

    pub(super) fn metadata(&self) -> Vec<NodeMetadata> {
        let node = |state: &NodeState| NodeMetadata {
            number: state.number,
            existing: state.joins_existing,
            disk_lost: state.disk_lost,
            promote: state.auto_promote,
        };
        self.iter().map(node).collect()
    }

    pub(crate) fn contains(&self, number: NodeNumber) -> bool {
        self.by_number.contains_key(&number)
    }

    pub(crate) fn get(&self, number: NodeNumber) -> Option<&NodeState> {
        self.by_number.get(&number)
    }

    pub(crate) fn get_mut(&mut self, number: NodeNumber) -> Option<&mut NodeState> {
        self.by_number.get_mut(&number)
    }

    /// The node with this number, which is added if it does not exist.
    pub(crate) fn entry(&mut self, number: NodeNumber) -> &mut NodeState {
        let latency = self.disk_latency_us;
        self.by_number.entry(number).or_insert_with(|| NodeState::new(number, true, latency))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &NodeState> {
        self.by_number.values()
    }

    /// All nodes, in order.
    pub(crate) fn numbers(&self) -> Vec<NodeNumber> {
        self.by_number.keys().copied().collect()
    }

    /// The lowest free node number.
    pub(crate) fn free_number(&self) -> Option<NodeNumber> {
        (1..=MAX_NODES).find(|number| !self.contains(*number))
    }

    /// Adds a node without a process. `number` must be free.
    pub(crate) fn add(&mut self, number: NodeNumber) -> &mut NodeState {
        let starts = self.removed_incarnations.get(&number).copied().unwrap_or(0);
        let state = self.entry(number);
        state.incarnation = starts;
        state
    }

    /// Adds a node without data and without a process, unless it exists.
    pub(crate) fn add_empty(&mut self, number: NodeNumber) {
        if !self.contains(number) {
            let state = self.add(number);
            state.is_wiped = true;
            state.image = Some(DiskImage::new());
        }
    }

    /// Undoes [`Nodes::add`] for a node that the cluster has rejected.
    pub(crate) fn discard(&mut self, number: NodeNumber) {
        self.by_number.remove(&number);
    }

    pub(super) fn remove(&mut self, number: NodeNumber) {
        if let Some(state) = self.by_number.remove(&number) {
            self.removed_incarnations.insert(number, state.incarnation);
        }
    }

    pub(crate) fn has_process(&self, number: NodeNumber) -> bool {
        self.get(number).is_some_and(NodeState::has_process)
    }

    /// Whether the node's disk is known to be empty.
    pub(crate) fn has_empty_disk(&self, node: NodeNumber) -> bool {
        self.by_number.get(&node).is_none_or(|state| state.is_wiped && !state.has_process())
    }

    /// The running nodes, in order.
    pub(crate) fn running(&self) -> Vec<NodeNumber> {
        self.by_number
            .values()
            .filter(|state| state.is_running())
            .map(|state| state.number)
            .collect()
    }

    /// The nodes that a command sends its requests to, in order.
    pub(crate) fn endpoints_for(&self, node: Option<NodeNumber>) -> Vec<NodeNumber> {
        match node {
            Some(node) => vec![node],
            None if self.running().is_empty() => self.by_number.keys().copied().collect(),
            None => self.running(),
        }
    }

    /// The node that considers itself the leader, or the one with the highest term if there are
    /// several.
    pub(crate) fn leader(&self) -> Option<NodeNumber> {
        let leaders = self
            .by_number
            .values()
            .filter(|node| node.status.role == Role::Leader && node.condition == Condition::Up);
        leaders.max_by_key(|node| node.status.term).map(|node| node.number)
    }

    /// The nodes that are voters.
    pub(crate) fn voters(&self) -> Vec<NodeNumber> {
        let voters = self.by_number.values().filter(|node| node.status.role != Role::Learner);
        voters.map(|node| node.number).collect()
    }

    /// Returns the leader, or without a leader the node with the highest applied index.
    pub(crate) fn most_up_to_date(&self) -> NodeNumber {
        let applied = |node: &NodeNumber| {
            let state = self.by_number.get(node);
            state.map_or((false, 0), |state| (state.has_process(), state.status.applied))
        };
        let leader = self.leader();
        leader.or_else(|| self.by_number.keys().copied().max_by_key(applied)).unwrap_or(1)
    }

    /// The node with this member ID.
    pub(crate) fn number_of(&self, member: u64) -> Option<NodeNumber> {
        self.iter().find(|node| node.status.member == member).map(|node| node.number)
    }

    /// The member ID of each node.
    pub(crate) fn members(&self) -> Vec<(u64, NodeNumber)> {
        self.iter().map(|node| (node.status.member, node.number)).collect()
    }

    /// Whether a node without data joins a cluster if no flag decides, rather than bootstrap one.
    pub(crate) fn joins_by_default(&self, node: NodeNumber) -> bool {
        let others = || self.iter().filter(|other| other.number != node);
        // As on a real machine, an initial member restarts with its original bootstrap flags until
        // it is removed from the cluster.
        let keeps_flags = self.get(node).is_some_and(|own| {
            let lists_it = |other: &NodeState| other.status.voters.contains(&own.status.member);
            !own.joins_existing && others().filter(|other| other.is_running()).any(lists_it)
        });
        !keeps_flags && others().any(|other| !other.is_wiped)
    }

    /// The next time at which any node must run.
    pub(crate) fn next_deadline(&self) -> Option<Nanos> {
        self.iter().filter_map(NodeState::next_deadline).min()
    }

    /// Returns a step for each node that must run in the round, with its queued inputs.
    pub(crate) fn take_steps(&mut self, from: Nanos, until: Nanos) -> Vec<Task> {
        let mut steps = Vec::new();
        for node in self.by_number.values_mut() {
            if node.next_deadline().is_some_and(|due| due <= until) {
                let mut inputs = node.take_inputs(until);
                inputs.sort_by_key(|(at, _)| *at);
                let input = StepInput { from, inputs, until };
                steps.push(Task::Step { node: node.number, input });
            }
        }
        steps
    }

    /// Makes the nodes hash their stores in their next step.
    pub(crate) fn request_hashes(&mut self, now: Nanos) {
        for node in self.by_number.values_mut() {
            node.status.store_hash = None;
            // Computing the hash reads the disk, so skip nodes whose disk hangs.
            if node.condition == Condition::Up && !node.disk.hung.state {
                node.inputs.push((now, Input::Hash));
                node.awaits_hash = true;
            }
        }
    }

    pub(crate) fn awaits_hashes(&self) -> bool {
        self.iter().any(|node| node.awaits_hash)
    }

    pub(crate) fn clear_hashes(&mut self) {
        for node in self.by_number.values_mut() {
            node.status.store_hash = None;
        }
    }
}
