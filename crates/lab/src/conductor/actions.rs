//! Carries out the visitor's actions.

use std::time::Duration;

use crate::client::Operation;
use crate::protocol::{
    Action, CLIENT, Condition, DiskFaults, Fault, Input, MAX_NODES, MILLISECOND, Nanos, NodeNumber,
    Rule, Tamper, What,
};

use super::clients::{client_of, is_client};
use super::nodes::NodeState;
use super::{Conductor, Task};

impl Conductor {
    /// Carries out an action at the current time, and records it.
    ///
    /// # Errors
    /// Returns a sentence if the action is impossible. It has no effect then.
    pub(super) fn act(&mut self, action: Action) -> Result<(), String> {
        self.check(&action)?;
        self.record(CLIENT, What::Acted(action.clone()));
        self.actions.push((self.now, action.clone()));
        self.pace.settle_after(self.now);
        let result = self.carry_out(action);
        self.chart_moment(true);
        result
    }

    /// Returns an error if the action is impossible or has invalid arguments.
    pub(super) fn check(&self, action: &Action) -> Result<(), String> {
        self.clients.check(action)?;
        if client_of(action).is_some() {
            return Ok(());
        }
        for number in nodes_of(action) {
            let is_linked_client = is_about_links(action) && self.clients.contains(number);
            if !self.nodes.contains_key(&number) && !is_linked_client {
                return Err(format!("there is no node {number}"));
            }
        }
        let condition = |number| self.nodes.get(number).map(|node: &NodeState| &node.condition);
        match action {
            Action::Restart(number)
                if self.nodes.get(number).is_some_and(NodeState::has_process) =>
            {
                Err(format!("node {number} is already running"))
            }
            Action::Restart(number)
                if self.nodes.get(number).is_some_and(|node| node.disk_lost)
                    && self.is_changing(*number) =>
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
            Action::Transfer(_) if self.leader().is_none() => {
                Err("there is no leader to transfer leadership from".to_owned())
            }
            Action::AddNode(_) | Action::AddLearner(_) | Action::AddVoter(_)
                if self.free_number().is_none() =>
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
                if !self.flights.contains_key(id) =>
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

    fn carry_out(&mut self, action: Action) -> Result<(), String> {
        if self.act_on_client(&action) {
            return Ok(());
        }
        if matches!(action, Action::LoseDisk(_) | Action::TearLog(_) | Action::CorruptLog(_)) {
            self.checker.expect_losses();
        }
        match action {
            Action::RuleOff(rule) => self.switch_off(rule),
            Action::Crash(node) => self.kill(node),
            Action::Restart(node) => self.restart(node),
            Action::Pause(node) => self.node(node).condition = Condition::Paused,
            Action::Resume(node) => self.resume(node),
            Action::Isolate(node) => self.isolate(node),
            Action::LoseDisk(node) => self.lose_disk(node),
            Action::TearLog(node) => self.tamper(node, Tamper::TearLog),
            Action::CorruptLog(node) => self.tamper(node, Tamper::CorruptLog),
            Action::DamageDisk(node) => self.damage_disk(node),
            Action::SelfHealing(is_on) => self.self_healing = is_on,
            Action::FillDisk(node, full) => self.change_disk(node, |disk| disk.full = full),
            Action::HangDisk(node, hung) => self.change_disk(node, |disk| disk.hung = hung),
            Action::SlowBackend(node, millis) => self.slow_backend(node, millis),
            Action::SlowWatchers(node, millis) => self.input(node, Input::SlowWatchers { millis }),
            Action::SlowDisk(node, millis) => self.slow_disk(node, millis),
            Action::SkewClock(node, rate) => self.set_clock(node, (rate * 1000.0).round() as u32),
            Action::Elect(node) => self.input(node, Input::Elect),
            Action::Transfer(to) => {
                if let Some(leader) = self.leader() {
                    self.input(leader, Input::Transfer { to });
                }
            }
            Action::Cut(one, other) => {
                self.links.cut(one, other);
                self.links.cut(other, one);
            }
            Action::CutOneWay(from, to) => self.links.cut(from, to),
            Action::BlockCalls(from, to) => self.links.block_calls(from, to),
            Action::Bandwidth(one, other, bytes) => self.links.limit(one, other, bytes),
            Action::LoseLarge(from, to, bytes) => self.links.lose_large(from, to, bytes),
            Action::Mend(one, other) => self.links.mend(one, other),
            Action::Link(one, other, change) => self.links.change_link(one, other, &change)?,
            Action::Partition(groups) => self.partition(&groups),
            Action::Network(change) => self.links.change_all(&change)?,
            Action::Heal(_) => self.heal(),
            Action::HealNetwork(_) => self.links.heal(),
            Action::AddNode(_) => self.add_node(true, |node| Operation::Add { node }),
            Action::AddLearner(_) => self.add_node(false, |node| Operation::Add { node }),
            Action::AddVoter(_) => self.add_node(false, |node| Operation::AddVoter { node }),
            Action::CancelChanges(micros) => self.cancel_changes = micros,
            Action::Disconnect(node, other) => self.disconnect(node, other),
            Action::ElectionTimeout(node, millis) => self.node(node).election_ms = Some(millis),
            Action::Promote(node) => self.operate(Operation::Promote { node }, CLIENT),
            Action::RemoveNode(node) => self.operate(Operation::Remove { node }, node),
            Action::AddClient(setup) => self.add_client(setup),
            // Already removed above.
            Action::RemoveClient(_) => {}
            Action::DropMessage(id) => self.drop_message(id),
            Action::DelayMessage(id, millis) => {
                self.delay_message(id, (millis * MILLISECOND as f64) as Nanos);
            }
            Action::Exec { id, line, node, input } => {
                if !self.use_tool(id, &line) {
                    let nodes = self.asked(node);
                    self.client.exec(id, &line, nodes, input);
                }
            }
            Action::Burst(actions) => {
                for action in actions {
                    self.carry_out(action)?;
                }
            }
            Action::Input { id, line } => self.client.input(id, line),
            Action::Interrupt { id } => self.client.interrupt(id),
            Action::Failed { node, reason } => self.crash(node, Condition::Stopped(reason)),
            Action::Fault(node, fault) => self.disk_fault(node, fault),
        }
        Ok(())
    }

    /// Ends the node's process, as `kill -9` does.
    pub(super) fn crash(&mut self, node: NodeNumber, condition: Condition) {
        if self.node(node).has_process() {
            self.tasks.push_back(Task::Kill { node });
            self.client.disconnect(node);
            self.clients.disconnect(node);
            self.logs.crashed(node);
        }
        self.node(node).end(condition);
        self.hashes.remove(&node);
    }

    /// Loses the messages from `node` to `other`, and fails the calls of `other`.
    fn disconnect(&mut self, node: NodeNumber, other: NodeNumber) {
        let lost = self.parcels.iter().filter(|(_, it)| (it.from, it.to) == (node, other));
        let lost: Vec<_> = lost.map(|((_, id), _)| *id).collect();
        lost.into_iter().for_each(|id| self.drop_message(id));
        let member = self.node(node).status.member;
        self.input(other, Input::Disconnect { node, member });
    }

    fn kill(&mut self, node: NodeNumber) {
        match self.rules.is_off(Rule::Sync) {
            true => self.tamper(node, Tamper::PutBack),
            false => self.crash(node, Condition::Down),
        }
    }

    fn restart(&mut self, node: NodeNumber) {
        let is_lost = self.node(node).disk_lost;
        match is_lost {
            // The client already removes or replaces the member.
            true if self.is_changing(node) => {}
            true => self.replace(node),
            false => self.spawn(node, None),
        }
    }

    fn resume(&mut self, node: NodeNumber) {
        let now = self.now;
        let state = self.node(node);
        state.condition = Condition::Up;
        // The packets that arrived during the pause, and the timers that ended in it, are due now.
        for (at, _) in &mut state.inputs {
            *at = now;
        }
        state.next = state.next.map(|at| at.max(now));
    }

    fn partition(&mut self, groups: &[Vec<NodeNumber>]) {
        // Clients reach all nodes, unless they are members of a group.
        let clients = groups.iter().flatten().copied().filter(|it| is_client(*it));
        let nodes: Vec<NodeNumber> = self.nodes.keys().copied().chain(clients).collect();
        self.links.partition(groups, &nodes);
    }

    fn isolate(&mut self, node: NodeNumber) {
        let others: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        for other in others {
            self.links.cut(node, other);
            self.links.cut(other, node);
        }
    }

    fn lose_disk(&mut self, node: NodeNumber) {
        self.crash(node, Condition::Down);
        let state = self.node(node);
        state.disk_lost = true;
        state.tamper = None;
        state.image = None;
        state.is_wiped = false;
        state.is_superseded = false;
        self.logs.lost(node);
        self.tasks.push_back(Task::Discard { node });
        self.remember();
        self.replace(node);
    }

    /// Replaces the member that lost its disk by a new one. If it was the only member, the cluster
    /// has lost all data, and begins again.
    pub(super) fn replace(&mut self, node: NodeNumber) {
        if self.nodes.len() == 1 {
            let state = self.node(node);
            state.disk_lost = false;
            state.existing = false;
            self.initial = vec![node];
            self.spawn(node, Some(super::DiskImage::new()));
            return;
        }
        self.node(node).promote = true;
        self.operate(Operation::Replace { node }, node);
    }

    fn tamper(&mut self, node: NodeNumber, kind: Tamper) {
        self.crash(node, Condition::Down);
        self.node(node).tamper = Some(kind);
        self.node(node).heals = false;
    }

    fn damage_disk(&mut self, node: NodeNumber) {
        // Inverting the bit of a log that is still damaged would mend it.
        if !self.node(node).heals || self.node(node).condition == Condition::Up {
            self.tamper(node, Tamper::CorruptLog);
        }
        self.crash(node, Condition::Down);
        self.node(node).heals = true;
        self.restart(node);
    }

    fn disk_fault(&mut self, node: NodeNumber, fault: Fault) {
        match fault {
            Fault::PutBack => self.tamper(node, Tamper::PutBack),
            Fault::FlipBit(bit) => self.tamper(node, Tamper::FlipBit(bit)),
            Fault::CutFile(place) => self.tamper(node, Tamper::CutFile(place)),
            Fault::AlterValue => self.tamper(node, Tamper::AlterValue),
            Fault::DropRevision => self.tamper(node, Tamper::DropRevision),
            Fault::ReplaceData => self.tamper(node, Tamper::ReplaceData),
            Fault::Wipe(joins) => {
                self.crash(node, Condition::Down);
                self.wipe(node);
                self.node(node).existing |= joins;
            }
            fault => self.input(node, Input::Fault(fault)),
        }
    }

    fn change_disk(&mut self, node: NodeNumber, change: impl FnOnce(&mut DiskFaults)) {
        change(&mut self.node(node).disk);
        let faults = self.node(node).disk;
        self.input(node, Input::Disk(faults));
    }

    fn slow_disk(&mut self, node: NodeNumber, millis: f64) {
        self.change_disk(node, |disk| disk.latency_us = (millis * 1000.0).round() as u32);
    }

    fn slow_backend(&mut self, node: NodeNumber, millis: u16) {
        self.change_disk(node, |disk| disk.backend_latency_ms = millis);
    }

    fn set_clock(&mut self, node: NodeNumber, permille: u32) {
        self.node(node).clock_permille = permille;
        self.input(node, Input::Clock { permille });
    }

    fn heal(&mut self) {
        self.links.heal();
        let numbers: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        for node in numbers {
            let latency_us = self.boot.settings.disk_latency_us;
            let healthy = DiskFaults { latency_us, ..DiskFaults::default() };
            if self.node(node).disk != healthy {
                self.change_disk(node, |disk| *disk = healthy);
            }
            if self.node(node).clock_permille != crate::node::TRUE_RATE {
                self.set_clock(node, crate::node::TRUE_RATE);
            }
            match self.node(node).condition {
                Condition::Paused => self.resume(node),
                Condition::Down | Condition::Stopped(_) => self.restart(node),
                _ => {}
            }
            // The operator gives up a promotion if the fault lasts.
            if self.node(node).promote && !self.is_changing(node) {
                self.operate(Operation::Promote { node }, node);
            }
        }
        self.heal_clients();
    }

    /// The lowest free node number.
    fn free_number(&self) -> Option<NodeNumber> {
        (1..=MAX_NODES).find(|number| !self.nodes.contains_key(number))
    }

    fn add_node(&mut self, promote: bool, operation: fn(NodeNumber) -> Operation) {
        let Some(number) = self.free_number() else { return };
        let latency = self.boot.settings.disk_latency_us;
        let mut state = NodeState::new(number, true, latency);
        state.promote = promote;
        state.incarnation = self.former_starts.get(&number).copied().unwrap_or(0);
        self.nodes.insert(number, state);
        // The links of a removed node with this number may still be cut.
        self.links.mend_all(number);
        self.operate(operation(number), number);
    }

    /// Starts a change of the membership, with requests to all running nodes except `but`.
    fn operate(&mut self, operation: Operation, but: NodeNumber) {
        let mut nodes = self.running();
        // Begins with the leader, because the nodes of a minority cannot carry out the change.
        let leader = self.leader();
        nodes.sort_by_key(|node| Some(*node) != leader);
        if nodes.len() > 1 {
            nodes.retain(|number| *number != but);
        }
        if nodes.is_empty() {
            // Without a running node, the client tries all of them until one answers.
            nodes = self.nodes.keys().copied().filter(|number| *number != but).collect();
        }
        if nodes.is_empty() {
            nodes.push(but);
        }
        self.operations.push(operation);
        let election_timeout = Duration::from_millis(self.boot.settings.election_ms.into());
        let cancel_after = self.cancel_changes.map(|micros| Duration::from_micros(micros.into()));
        self.client.operate(operation, nodes, election_timeout, cancel_after);
    }

    /// Continues after a change of the membership has succeeded or failed.
    pub(super) fn operated(&mut self, operation: Operation, result: Result<(), String>) {
        let node = operation.node();
        if let Some(place) = self.operations.iter().position(|other| *other == operation) {
            self.operations.remove(place);
        }
        if let Err(reason) = result {
            self.record(node, What::Failed(reason));
            if matches!(operation, Operation::Add { .. } | Operation::AddVoter { .. }) {
                self.nodes.remove(&node);
            }
            return;
        }
        match operation {
            Operation::Add { .. } | Operation::AddVoter { .. } | Operation::Replace { .. } => {
                let Some(state) = self.nodes.get_mut(&node) else { return };
                let promote = state.promote;
                // A repair may have started the process while the cluster refused the change.
                if !state.has_process() {
                    (state.existing, state.disk_lost) = (true, false);
                    self.spawn(node, Some(super::DiskImage::new()));
                }
                if promote {
                    self.operate(Operation::Promote { node }, node);
                }
            }
            Operation::Promote { .. } => {
                if let Some(state) = self.nodes.get_mut(&node) {
                    state.promote = false;
                }
                self.remember();
            }
            // If the node runs, it notices that it was removed, and stops by itself.
            Operation::Remove { .. } => {
                if self.nodes.get(&node).is_some_and(|state| !state.has_process()) {
                    self.forget(node);
                }
            }
        }
    }
}

/// Whether an action changes links. Clients have links too.
fn is_about_links(action: &Action) -> bool {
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

/// The nodes that an action names.
fn nodes_of(action: &Action) -> Vec<NodeNumber> {
    match action {
        Action::Crash(node)
        | Action::Restart(node)
        | Action::Pause(node)
        | Action::Resume(node)
        | Action::Isolate(node)
        | Action::LoseDisk(node)
        | Action::TearLog(node)
        | Action::CorruptLog(node)
        | Action::DamageDisk(node)
        | Action::FillDisk(node, _)
        | Action::SlowDisk(node, _)
        | Action::HangDisk(node, _)
        | Action::SlowBackend(node, _)
        | Action::SlowWatchers(node, _)
        | Action::SkewClock(node, _)
        | Action::Elect(node)
        | Action::Transfer(node)
        | Action::Promote(node)
        | Action::RemoveNode(node)
        | Action::Fault(node, _)
        | Action::ElectionTimeout(node, _)
        | Action::Failed { node, .. } => vec![*node],
        Action::Cut(one, other)
        | Action::CutOneWay(one, other)
        | Action::Mend(one, other)
        | Action::BlockCalls(one, other)
        | Action::Disconnect(one, other)
        | Action::Bandwidth(one, other, _)
        | Action::LoseLarge(one, other, _)
        | Action::Link(one, other, _) => vec![*one, *other],
        Action::Partition(groups) => groups.iter().flatten().copied().collect(),
        Action::Exec { node, .. } => node.iter().copied().collect(),
        _ => Vec::new(),
    }
}
