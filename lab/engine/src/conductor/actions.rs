//! Executes the user's actions.

use std::time::Duration;

use coracle_core::trace::Role;

use crate::client::MembershipChange;
use crate::protocol::{
    Action, CLIENT, Condition, DiskFaults, DiskTampering, Fault, Input, MAX_NODES, MILLISECOND,
    Nanos, NodeNumber, Rule, TraceEventKind,
};

use super::clients::{is_client, target_client};
use super::nodes::NodeState;
use super::round::DeferredEffect;
use super::{Conductor, Task};

impl Conductor {
    /// Executes an action at the current time, and records it.
    ///
    /// # Errors
    /// Fails if the action is impossible in the current state. It then has no effect.
    pub(super) fn act(&mut self, action: Action) -> Result<(), String> {
        self.check(&action)?;
        self.record(CLIENT, TraceEventKind::Acted(action.clone()));
        self.record_action(&action);
        self.pacer.settle_after(self.now);
        let result = self.execute(action);
        self.snapshot_for_diagram(true);
        result
    }

    /// Returns an error if the action is impossible or has invalid arguments.
    pub(super) fn check(&self, action: &Action) -> Result<(), String> {
        self.clients.check(action)?;
        if target_client(action).is_some() {
            return Ok(());
        }
        for number in nodes_of(action) {
            let is_linked_client = affects_links(action) && self.clients.contains(number);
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
                    && self.has_membership_change(*number) =>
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
                if self.free_node_number().is_none() =>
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
                if !self.arrival_times.contains_key(id) =>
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

    fn execute(&mut self, action: Action) -> Result<(), String> {
        if self.act_on_client(&action) {
            return Ok(());
        }
        if matches!(action, Action::LoseDisk(_) | Action::TearLog(_) | Action::CorruptLog(_)) {
            self.checker.tolerate_lost_writes();
        }
        match action {
            Action::RuleOff(rule) => self.disable_rule(rule),
            Action::Crash(node) => self.cut_power(node),
            Action::Kill(node) => self.kill(node),
            Action::Restart(node) => self.restart(node),
            Action::Pause(node) => self.node(node).condition = Condition::Paused,
            Action::Resume(node) => self.resume(node),
            Action::Isolate(node) => self.isolate(node),
            Action::LoseDisk(node) => self.lose_disk(node),
            Action::TearLog(node) => self.tamper_with_disk(node, DiskTampering::TearLog),
            Action::CorruptLog(node) => self.tamper_with_disk(node, DiskTampering::CorruptLog),
            Action::DamageDisk(node) => self.corrupt_and_restart(node),
            Action::SelfHealing(is_on) => self.self_healing = is_on,
            Action::FillDisk(node, full) => self.update_disk_faults(node, |disk| disk.full = full),
            Action::HangDisk(node, hung) => self.update_disk_faults(node, |disk| disk.hung = hung),
            Action::SlowBackend(node, millis) => self.set_backend_latency(node, millis),
            Action::SlowWatchers(node, millis) => {
                self.queue_input(node, Input::SlowWatchers { millis })
            }
            Action::SlowDisk(node, millis) => self.set_disk_latency(node, millis),
            Action::SkewClock(node, rate) => {
                self.set_clock_rate(node, (rate * 1000.0).round() as u32)
            }
            Action::Elect(node) => self.queue_input(node, Input::Elect),
            Action::Transfer(to) => self.transfer_leadership(to),
            Action::Cut(one, other) => {
                self.links.cut(one, other);
                self.links.cut(other, one);
            }
            Action::CutOneWay(from, to) => self.links.cut(from, to),
            Action::BlockCalls(from, to) => self.links.block_calls(from, to),
            Action::Bandwidth(one, other, bytes) => self.links.limit_bandwidth(one, other, bytes),
            Action::LoseLarge(from, to, bytes) => self.links.limit_message_size(from, to, bytes),
            Action::Mend(one, other) => self.links.restore(one, other),
            Action::Link(one, other, change) => self.links.change_link(one, other, &change)?,
            Action::Partition(groups) => self.partition(&groups),
            Action::Network(change) => self.links.change_defaults(&change)?,
            Action::Heal(_) => self.heal(),
            Action::HealNetwork(_) => self.links.heal(),
            Action::AddNode(_) => self.add_node(true, |node| MembershipChange::Add { node }),
            Action::AddLearner(_) => self.add_node(false, |node| MembershipChange::Add { node }),
            Action::AddVoter(_) => self.add_node(false, |node| MembershipChange::AddVoter { node }),
            Action::CancelChanges(micros) => self.cancel_changes = micros,
            Action::Disconnect(node, other) => self.disconnect(node, other),
            Action::ElectionTimeout(node, millis) => self.node(node).election_ms = Some(millis),
            Action::Promote(node) => {
                self.start_membership_change(MembershipChange::Promote { node }, CLIENT)
            }
            Action::RemoveNode(node) => self.remove_member(node),
            Action::AddClient(setup) => self.add_client(setup),
            // Handled by `act_on_client` above.
            Action::RemoveClient(_) => {}
            Action::DropMessage(id) => self.drop_message(id),
            Action::DelayMessage(id, millis) => {
                self.delay_message(id, (millis * MILLISECOND as f64) as Nanos);
            }
            Action::Exec { id, line, node, input } => self.run_command(id, &line, node, input),
            Action::Burst(actions) => {
                for action in actions {
                    self.execute(action)?;
                }
            }
            Action::Input { id, line } => self.client.write_stdin(id, line),
            Action::Interrupt { id } => self.client.interrupt(id),
            Action::Failed { node, reason } => self.crash(node, Condition::Stopped(reason)),
            Action::Fault(node, fault) => self.inject_disk_fault(node, fault),
        }
        Ok(())
    }

    /// Ends the node's process, without notice to its peers.
    pub(super) fn crash(&mut self, node: NodeNumber, condition: Condition) {
        if self.node(node).has_process() {
            self.tasks.push_back(Task::Kill { node });
            self.client.disconnect(node);
            self.clients.disconnect(node);
            self.logs.on_crash(node);
        }
        self.node(node).on_exit(condition);
        self.pending_hashes.remove(&node);
    }

    /// Drops the messages in flight from `node` to `other`, and fails the calls from `other` to
    /// `node`.
    fn disconnect(&mut self, node: NodeNumber, other: NodeNumber) {
        let lost =
            self.packets_in_flight.iter().filter(|(_, it)| (it.from, it.to) == (node, other));
        let lost: Vec<_> = lost.map(|((_, id), _)| *id).collect();
        lost.into_iter().for_each(|id| self.drop_message(id));
        let member = self.node(node).status.member;
        self.queue_input(other, Input::Disconnect { node, member });
    }

    /// Ends the node's process, and lets its peers find its port closed. That takes one message to
    /// close the connection, which follows those in flight, and a round trip to try a new one.
    fn kill(&mut self, node: NodeNumber) {
        if !self.node(node).has_process() {
            return;
        }
        self.crash(node, Condition::Down);
        for peer in self.nodes.keys().copied().filter(|peer| *peer != node).collect::<Vec<_>>() {
            let delay = self.links.delay(node, peer);
            let in_flight = self.packets_in_flight.iter();
            let sent = in_flight.filter(|(_, packet)| (packet.from, packet.to) == (node, peer));
            let closed = sent.map(|((arrival, _), _)| *arrival).fold(self.now + delay, Nanos::max);
            self.defer_until(closed + 2 * delay, DeferredEffect::PortClosed { node, peer });
        }
    }

    /// Tells `peer` that `node` refuses connections, if it still does and the two are connected.
    pub(super) fn on_port_closed(&mut self, node: NodeNumber, peer: NodeNumber) {
        let Some(state) = self.nodes.get(&node).filter(|state| !state.has_process()) else {
            return;
        };
        if self.nodes.contains_key(&peer) && self.links.can_call(peer, node) {
            self.queue_input(peer, Input::Disconnect { node, member: state.status.member });
        }
    }

    fn cut_power(&mut self, node: NodeNumber) {
        match self.rules.is_disabled(Rule::Sync) {
            true => self.tamper_with_disk(node, DiskTampering::PutBack),
            false => self.crash(node, Condition::Down),
        }
    }

    fn restart(&mut self, node: NodeNumber) {
        let is_lost = self.node(node).disk_lost;
        match is_lost {
            // The member is already being removed or replaced.
            true if self.has_membership_change(node) => {}
            true => self.replace_member(node),
            false => self.spawn(node, None),
        }
    }

    fn resume(&mut self, node: NodeNumber) {
        let now = self.now;
        let state = self.node(node);
        state.condition = Condition::Up;
        // Packets that arrived and timers that expired during the pause are all processed now.
        for (at, _) in &mut state.inputs {
            *at = now;
        }
        state.next_timer = state.next_timer.map(|at| at.max(now));
    }

    /// Runs `line` as an offline tool if it names one, and otherwise passes it to the client
    /// process.
    fn run_command(
        &mut self,
        id: u64,
        line: &str,
        node: Option<NodeNumber>,
        input: Option<Vec<String>>,
    ) {
        if !self.run_tool(id, line) {
            let nodes = self.endpoints_for(node);
            self.client.exec(id, line, nodes, input);
        }
    }

    /// Asks the leader, if there is one, to transfer its leadership.
    pub(super) fn transfer_leadership(&mut self, to: NodeNumber) {
        if let Some(leader) = self.leader() {
            self.queue_input(leader, Input::Transfer { to });
        }
    }

    /// Starts to remove `node`. A leader hands over to the first of the configured successors that
    /// follows it; left to itself, it would choose the follower that responds first.
    fn remove_member(&mut self, node: NodeNumber) {
        // A second request, as from a double click, would fail once the first has succeeded.
        if self.membership_changes.contains(&MembershipChange::Remove { node }) {
            return;
        }
        let follows = |number: &NodeNumber| {
            self.nodes.get(number).is_some_and(|it| {
                it.is_running()
                    && it.status.role == Role::Follower
                    && self.are_connected(node, *number)
            })
        };
        let successor = self.boot.settings.successors.iter().copied().find(follows);
        if let Some(successor) = successor.filter(|_| self.leader() == Some(node)) {
            self.transfer_leadership(successor);
        }
        self.start_membership_change(MembershipChange::Remove { node }, node);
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
        state.pending_tampering = None;
        state.image = None;
        state.is_wiped = false;
        state.is_superseded = false;
        self.logs.on_disk_lost(node);
        self.tasks.push_back(Task::DeleteDisk { node });
        self.save_metadata();
        self.replace_member(node);
    }

    /// Replaces a member that lost its disk with a new member. If it was the only member, all data
    /// is lost, and a new cluster is bootstrapped.
    pub(super) fn replace_member(&mut self, node: NodeNumber) {
        if self.nodes.len() == 1 {
            let state = self.node(node);
            state.disk_lost = false;
            state.joins_existing = false;
            self.initial_members = vec![node];
            self.spawn(node, Some(super::DiskImage::new()));
            return;
        }
        self.node(node).auto_promote = true;
        self.start_membership_change(MembershipChange::Replace { node }, node);
    }

    fn tamper_with_disk(&mut self, node: NodeNumber, kind: DiskTampering) {
        self.crash(node, Condition::Down);
        self.node(node).pending_tampering = Some(kind);
        self.node(node).self_healing = false;
    }

    fn corrupt_and_restart(&mut self, node: NodeNumber) {
        // Flipping the bit again in a log that is still corrupt would repair it.
        if !self.node(node).self_healing || self.node(node).condition == Condition::Up {
            self.tamper_with_disk(node, DiskTampering::CorruptLog);
        }
        self.crash(node, Condition::Down);
        self.node(node).self_healing = true;
        self.restart(node);
    }

    fn inject_disk_fault(&mut self, node: NodeNumber, fault: Fault) {
        match fault {
            Fault::PutBack => self.tamper_with_disk(node, DiskTampering::PutBack),
            Fault::FlipBit(bit) => self.tamper_with_disk(node, DiskTampering::FlipBit(bit)),
            Fault::CutFile(index) => self.tamper_with_disk(node, DiskTampering::CutFile(index)),
            Fault::AlterValue => self.tamper_with_disk(node, DiskTampering::AlterValue),
            Fault::DropRevision => self.tamper_with_disk(node, DiskTampering::DropRevision),
            Fault::ReplaceData => self.tamper_with_disk(node, DiskTampering::ReplaceData),
            Fault::Wipe(joins) => {
                self.crash(node, Condition::Down);
                self.wipe(node);
                self.node(node).joins_existing |= joins;
            }
            fault => self.queue_input(node, Input::Fault(fault)),
        }
    }

    fn update_disk_faults(&mut self, node: NodeNumber, change: impl FnOnce(&mut DiskFaults)) {
        change(&mut self.node(node).disk);
        let faults = self.node(node).disk;
        self.queue_input(node, Input::Disk(faults));
    }

    fn set_disk_latency(&mut self, node: NodeNumber, millis: f64) {
        self.update_disk_faults(node, |disk| disk.latency_us = (millis * 1000.0).round() as u32);
    }

    fn set_backend_latency(&mut self, node: NodeNumber, millis: u16) {
        self.update_disk_faults(node, |disk| disk.backend_latency_ms = millis);
    }

    fn set_clock_rate(&mut self, node: NodeNumber, permille: u32) {
        self.node(node).clock_permille = permille;
        self.queue_input(node, Input::Clock { permille });
    }

    fn heal(&mut self) {
        self.links.heal();
        let numbers: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        for node in numbers {
            let latency_us = self.boot.settings.disk_latency_us;
            let healthy = DiskFaults { latency_us, ..DiskFaults::default() };
            if self.node(node).disk != healthy {
                self.update_disk_faults(node, |disk| *disk = healthy);
            }
            if self.node(node).clock_permille != crate::node::NORMAL_RATE {
                self.set_clock_rate(node, crate::node::NORMAL_RATE);
            }
            match self.node(node).condition {
                Condition::Paused => self.resume(node),
                Condition::Down | Condition::Stopped(_) => self.restart(node),
                _ => {}
            }
            // Retry a promotion that the operator abandoned because the fault lasted too long.
            if self.node(node).auto_promote && !self.has_membership_change(node) {
                self.start_membership_change(MembershipChange::Promote { node }, node);
            }
        }
        self.heal_clients();
    }

    /// The lowest free node number.
    fn free_node_number(&self) -> Option<NodeNumber> {
        (1..=MAX_NODES).find(|number| !self.nodes.contains_key(number))
    }

    fn add_node(&mut self, promote: bool, operation: fn(NodeNumber) -> MembershipChange) {
        let Some(number) = self.free_node_number() else { return };
        let latency = self.boot.settings.disk_latency_us;
        let mut state = NodeState::new(number, true, latency);
        state.auto_promote = promote;
        state.incarnation = self.removed_incarnations.get(&number).copied().unwrap_or(0);
        self.nodes.insert(number, state);
        // A removed node may have had this number, and its links may still be down.
        self.links.restore_all(number);
        self.start_membership_change(operation(number), number);
    }

    /// Starts a membership change, which sends its requests to all running nodes except `excluded`.
    fn start_membership_change(&mut self, operation: MembershipChange, excluded: NodeNumber) {
        let mut nodes = self.running_nodes();
        // Try the leader first, because nodes in a minority partition cannot execute the change.
        let leader = self.leader();
        nodes.sort_by_key(|node| Some(*node) != leader);
        if nodes.len() > 1 {
            nodes.retain(|number| *number != excluded);
        }
        if nodes.is_empty() {
            // If no node is running, the client tries all nodes until one responds.
            nodes = self.nodes.keys().copied().filter(|number| *number != excluded).collect();
        }
        if nodes.is_empty() {
            nodes.push(excluded);
        }
        self.membership_changes.push(operation);
        let election_timeout = Duration::from_millis(self.boot.settings.election_ms.into());
        let cancel_after = self.cancel_changes.map(|micros| Duration::from_micros(micros.into()));
        self.client.start_membership_change(operation, nodes, election_timeout, cancel_after);
    }

    /// Handles the result of a membership change.
    pub(super) fn finish_membership_change(
        &mut self,
        operation: MembershipChange,
        result: Result<(), String>,
    ) {
        let node = operation.node();
        if let Some(index) = self.membership_changes.iter().position(|other| *other == operation) {
            self.membership_changes.remove(index);
        }
        if let Err(reason) = result {
            self.record(node, TraceEventKind::Failed(reason));
            if matches!(operation, MembershipChange::Add { .. } | MembershipChange::AddVoter { .. })
            {
                self.nodes.remove(&node);
            }
            return;
        }
        match operation {
            MembershipChange::Add { .. }
            | MembershipChange::AddVoter { .. }
            | MembershipChange::Replace { .. } => {
                let Some(state) = self.nodes.get_mut(&node) else { return };
                let promote = state.auto_promote;
                // A `Heal` action may have started the process while the cluster was rejecting the
                // change.
                if !state.has_process() {
                    (state.joins_existing, state.disk_lost) = (true, false);
                    self.spawn(node, Some(super::DiskImage::new()));
                }
                if promote {
                    self.start_membership_change(MembershipChange::Promote { node }, node);
                }
            }
            MembershipChange::Promote { .. } => {
                if let Some(state) = self.nodes.get_mut(&node) {
                    state.auto_promote = false;
                }
                self.save_metadata();
            }
            // A running node notices that it was removed, and exits on its own.
            MembershipChange::Remove { .. } => {
                if self.nodes.get(&node).is_some_and(|state| !state.has_process()) {
                    self.remove_node(node);
                }
            }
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
