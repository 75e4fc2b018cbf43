//! Executes the user's actions, by passing each to the parts that it concerns.

use std::time::Duration;

use super::Simulation;
use super::deferred::DeferredEffect;
use crate::client::MembershipChange;
use crate::clients::target_client;
use crate::experiment::Steering;
use crate::protocol::{
    Action, CLIENT, Condition, DiskTampering, Fault, Input, LossReason, MILLISECOND, Nanos,
    NodeNumber, PacketId, Record, Rule, TraceEventKind,
};

impl Simulation {
    /// Records and executes an action that has passed [`Simulation::check`].
    ///
    /// # Errors
    /// Fails if a network setting is out of range.
    pub(crate) fn act(&mut self, action: Action) -> Result<(), String> {
        self.record(Record {
            at: self.now,
            node: CLIENT,
            what: TraceEventKind::Acted(action.clone()),
        });
        self.recording.on_action(self.now, &action, &self.network);
        self.execute(action)
    }

    /// Applies and records an intervention, so that the steered run can be replayed exactly.
    pub(crate) fn steer(&mut self, steering: Steering) {
        self.recording.on_steering(self.now, steering);
        match steering {
            Steering::Only(node) => self.cluster.set_only_candidate(Some(node), self.now),
            Steering::Release => self.cluster.set_only_candidate(None, self.now),
            Steering::TransferTo(node) => self.cluster.transfer_leadership(node, self.now),
        }
    }

    fn execute(&mut self, action: Action) -> Result<(), String> {
        if let Some(client) = target_client(&action) {
            self.act_on_client(client, &action);
            return Ok(());
        }
        let Simulation { cluster, membership, clients, network, .. } = self;
        let (now, links) = (self.now, &mut network.links);
        match action {
            Action::Crash(node) if self.rules.is_disabled(Rule::Sync) => {
                cluster.tamper_with_disk(node, DiskTampering::PutBack, clients);
            }
            Action::Crash(node) => cluster.crash(node, Condition::Down, clients),
            Action::Kill(node) => self.kill(node),
            Action::Failed { node, reason } => {
                cluster.crash(node, Condition::Stopped(reason), clients)
            }
            Action::Restart(node) => membership.restart(node, now, cluster, clients),
            Action::Pause(node) => cluster.nodes.entry(node).pause(),
            Action::Resume(node) => cluster.nodes.entry(node).resume(now),
            Action::Elect(node) => cluster.nodes.entry(node).queue_input(now, Input::Elect),
            Action::Transfer(to) => cluster.transfer_leadership(to, now),
            Action::ElectionTimeout(node, ms) => cluster.nodes.entry(node).set_election_timeout(ms),
            Action::SelfHealing(is_enabled) => cluster.set_self_healing(is_enabled),
            Action::RuleOff(rule) => self.disable_rule(rule),
            Action::LoseDisk(node)
            | Action::TearLog(node)
            | Action::CorruptLog(node)
            | Action::DamageDisk(node)
            | Action::FillDisk(node, _)
            | Action::HangDisk(node, _)
            | Action::SlowDisk(node, _)
            | Action::SlowBackend(node, _)
            | Action::SlowWatchers(node, _)
            | Action::SkewClock(node, _) => self.impair(node, &action),
            Action::Fault(node, fault) => cluster.inject_disk_fault(node, fault, now, clients),
            Action::Isolate(node) => links.isolate(node, &cluster.nodes.numbers()),
            Action::Cut(one, other) => links.isolate(one, &[other]),
            Action::CutOneWay(from, to) => links.cut(from, to),
            Action::BlockCalls(from, to) => links.block_calls(from, to),
            Action::Bandwidth(one, other, bytes) => links.limit_bandwidth(one, other, bytes),
            Action::LoseLarge(from, to, bytes) => links.limit_message_size(from, to, bytes),
            Action::Mend(one, other) => links.restore(one, other),
            Action::Link(one, other, change) => links.change_link(one, other, &change)?,
            Action::Partition(groups) => links.partition(&groups, &cluster.nodes.numbers()),
            Action::Network(change) => links.change_defaults(&change)?,
            Action::HealNetwork(_) => links.heal(),
            Action::Heal(_) => self.heal(),
            Action::Disconnect(node, other) => self.disconnect(node, other),
            Action::DropMessage(id) => self.drop_message(id),
            Action::DelayMessage(id, millis) => {
                if let Some(arrives) = network.delay(id, (millis * MILLISECOND as f64) as Nanos) {
                    self.observer.on_delayed(id, arrives);
                }
            }
            Action::AddNode(_) => self.add_node(true, |node| MembershipChange::Add { node }),
            Action::AddLearner(_) => self.add_node(false, |node| MembershipChange::Add { node }),
            Action::AddVoter(_) => self.add_node(false, |node| MembershipChange::AddVoter { node }),
            Action::Promote(node) => {
                membership.start(MembershipChange::Promote { node }, CLIENT, cluster, clients);
            }
            Action::RemoveNode(node) => membership.remove(node, now, links, cluster, clients),
            Action::CancelChanges(micros) => {
                membership.set_cancel_after(micros.map(|it| Duration::from_micros(it.into())));
            }
            Action::AddClient(setup) => clients.simulated.add(setup, cluster.nodes.numbers()),
            // Handled by `act_on_client` above.
            Action::RemoveClient(_) => {}
            Action::Exec { id, line, node, input } => self.run_command(id, &line, node, input),
            Action::Burst(actions) => actions.into_iter().try_for_each(|it| self.execute(it))?,
            Action::Input { id, line } => clients.terminal.process.write_stdin(id, line),
            Action::Interrupt { id } => clients.terminal.process.interrupt(id),
        }
        Ok(())
    }

    /// Executes an action that breaks or slows down the disk, the clock or the watchers of `node`.
    fn impair(&mut self, node: NodeNumber, action: &Action) {
        let Simulation { cluster, membership, clients, .. } = self;
        if matches!(action, Action::LoseDisk(_) | Action::TearLog(_) | Action::CorruptLog(_)) {
            cluster.checker.tolerate_lost_writes();
        }
        let (now, state) = (self.now, cluster.nodes.entry(node));
        let thousandths = |value: f64| (value * 1000.0).round() as u32;
        match *action {
            Action::LoseDisk(_) => {
                cluster.lose_disk(node, clients);
                membership.replace(node, now, cluster, clients);
            }
            Action::TearLog(_) => cluster.tamper_with_disk(node, DiskTampering::TearLog, clients),
            Action::CorruptLog(_) => {
                cluster.tamper_with_disk(node, DiskTampering::CorruptLog, clients)
            }
            Action::DamageDisk(_) => {
                cluster.corrupt_for_self_healing(node, clients);
                membership.restart(node, now, cluster, clients);
            }
            Action::FillDisk(_, full) => state.update_disk_faults(now, |disk| disk.full = full),
            Action::HangDisk(_, hung) => state.update_disk_faults(now, |disk| disk.hung = hung),
            Action::SlowDisk(_, millis) => {
                state.update_disk_faults(now, |disk| disk.latency_us = thousandths(millis));
            }
            Action::SlowBackend(_, millis) => {
                state.update_disk_faults(now, |disk| disk.backend_latency_ms = millis);
            }
            Action::SlowWatchers(_, millis) => {
                state.queue_input(now, Input::SlowWatchers { millis })
            }
            Action::SkewClock(_, rate) => state.set_clock_rate(now, thousandths(rate)),
            _ => unreachable!("{action:?} does not impair a node"),
        }
    }

    /// Executes an action that targets the simulated client `number`.
    pub(super) fn act_on_client(&mut self, number: NodeNumber, action: &Action) {
        let clients = &mut self.clients.simulated;
        match action {
            Action::Restart(_) => clients.start(number, self.cluster.nodes.numbers()),
            Action::Pause(_) => clients.pause(number),
            Action::Resume(_) => clients.resume(number),
            _ => {
                let mut records = Vec::new();
                for cancellation in clients.kill(number, self.now) {
                    self.send(cancellation, &mut records, None);
                }
                records.into_iter().for_each(|record| self.record(record));
                if matches!(action, Action::RemoveClient(_)) {
                    self.clients.simulated.remove(number);
                }
            }
        }
    }

    /// Ends the node's process, and lets its peers find its port closed.
    fn kill(&mut self, node: NodeNumber) {
        if !self.cluster.nodes.has_process(node) {
            return;
        }
        self.cluster.crash(node, Condition::Down, &mut self.clients);
        for peer in self.cluster.nodes.numbers().into_iter().filter(|peer| *peer != node) {
            let time = self.network.refusal_time(node, peer, self.now);
            self.deferred.push(time, DeferredEffect::PortClosed { node, peer });
        }
    }

    /// Drops the messages in flight from `node` to `other`, and fails the calls from `other` to
    /// `node`.
    fn disconnect(&mut self, node: NodeNumber, other: NodeNumber) {
        let lost = Vec::from_iter(self.network.packets_between(node, other).map(|(id, _)| id));
        lost.into_iter().for_each(|id| self.drop_message(id));
        let member = self.cluster.nodes.entry(node).status().member;
        self.cluster.nodes.entry(other).queue_input(self.now, Input::Disconnect { node, member });
    }

    fn drop_message(&mut self, id: PacketId) {
        let Some(packet) = self.network.remove(id) else { return };
        self.observer.on_lost(id, self.now);
        let what = TraceEventKind::Lost { id, to: packet.to, why: LossReason::Visitor };
        self.record(Record { at: self.now, node: packet.from, what });
    }

    fn disable_rule(&mut self, rule: Rule) {
        if self.rules.disable(rule) && rule == Rule::Sync {
            for node in self.cluster.nodes.running() {
                self.cluster.nodes.entry(node).queue_input(self.now, Input::Fault(Fault::KeepCopy));
            }
        }
    }

    fn heal(&mut self) {
        let Simulation { cluster, membership, clients, .. } = self;
        let (now, latency_us) = (self.now, cluster.settings().disk_latency_us);
        self.network.links.heal();
        for node in cluster.nodes.numbers() {
            let state = cluster.nodes.entry(node);
            state.heal_hardware(now, latency_us);
            match state.condition() {
                Condition::Paused => state.resume(now),
                Condition::Down | Condition::Stopped(_) => {
                    membership.restart(node, now, cluster, clients)
                }
                _ => {}
            }
            // Retry a promotion that the operator abandoned because the fault lasted too long.
            if cluster.nodes.entry(node).is_auto_promoted() && !membership.is_changing(node) {
                membership.start(MembershipChange::Promote { node }, node, cluster, clients);
            }
        }
        clients.simulated.heal(&cluster.nodes.numbers());
    }

    fn add_node(&mut self, promote: bool, change: fn(NodeNumber) -> MembershipChange) {
        let Some(number) = self.cluster.nodes.free_number() else { return };
        self.cluster.nodes.add(number).set_auto_promote(promote);
        // A removed node may have had this number, and its links may still be down.
        self.network.links.restore_all(number);
        self.membership.start(change(number), number, &self.cluster, &mut self.clients);
    }
}
