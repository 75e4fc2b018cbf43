//! Runs rounds: picks each span of virtual time and its nodes, and orders their outputs.

use std::collections::BTreeMap;

use coracle_core::trace::{Change, Event, Note, Role};

use super::Simulation;
use super::deferred::DeferredEffect;
use super::packets::Arrivals;
use crate::client::FinishedTask;
use crate::cluster::{Finding, is_traced};
use crate::experiment::Milestone;
use crate::network::Envelope;
use crate::pace::MessageTransit;
use crate::protocol::{ClientCall, Nanos, NodeNumber, Record, StepOutput, Task, TraceEventKind};

/// A span of virtual time, shorter than the minimum message delay, in which nodes run in parallel.
pub(crate) struct Round {
    from: Nanos,
    until: Nanos,
    pending_steps: usize,
    outputs: BTreeMap<NodeNumber, StepOutput>,
    records: Vec<Record>,
    /// The packets that clients sent, and "connection refused" errors from nodes that are down.
    packets: Vec<Envelope>,
    summary: RoundSummary,
}

/// What has happened in a round, as far as the conductor must react to it.
#[derive(Default)]
pub(crate) struct RoundSummary {
    pub(crate) has_delivered_packet: bool,
    /// Whether a node had an event on which a condition can depend.
    pub(crate) has_node_event: bool,
    /// The packets that the user can follow.
    pub(crate) transits: Vec<MessageTransit>,
    /// The nodes whose processes failed for a reason outside the experiment.
    pub(crate) failed_nodes: Vec<(NodeNumber, String)>,
    /// To be passed to [`Simulation::finish_client_tasks`].
    pub(crate) finished_tasks: Vec<(Nanos, FinishedTask)>,
}

impl Round {
    /// Stores the output of a node's step, or the reason why its process failed.
    pub(crate) fn on_step(&mut self, node: NodeNumber, result: Result<StepOutput, String>) {
        match result {
            Ok(output) => drop(self.outputs.insert(node, output)),
            Err(reason) => self.summary.failed_nodes.push((node, reason)),
        }
        self.pending_steps -= 1;
    }

    /// Whether all steps have ended.
    pub(crate) fn is_complete(&self) -> bool {
        self.pending_steps == 0
    }
}

impl Simulation {
    /// Begins a round if an event is due up to `limit`, and returns it with the steps that the host
    /// must run. A single step ends at the time of its first event.
    pub(crate) fn begin_round(
        &mut self,
        limit: Nanos,
        is_single_step: bool,
    ) -> Option<(Round, Vec<Task>)> {
        let from = self.now;
        let first = self.next_deadline().filter(|due| *due <= limit)?.max(from);
        let end = first.saturating_add(self.network.links.lookahead().saturating_sub(1)).min(limit);
        let before_deferred =
            self.deferred.next_time().map_or(Nanos::MAX, |at| at.saturating_sub(1));
        let until = if is_single_step { first } else { end.min(before_deferred).max(first) };

        let Arrivals { records, for_clients, refusals: mut packets, has_delivered_packet } =
            self.deliver(until);
        let clients = self.clients.run(from, until, for_clients);
        packets.extend(clients.sent);
        let steps = self.cluster.nodes.take_steps(from, until);
        let summary = RoundSummary {
            has_delivered_packet,
            finished_tasks: clients.finished,
            ..RoundSummary::default()
        };
        let (pending_steps, outputs) = (steps.len(), BTreeMap::new());
        Some((Round { from, until, pending_steps, outputs, records, packets, summary }, steps))
    }

    /// Sorts the outputs of the round, adds the records to the trace, and sends the packets. If the
    /// round `is_watched`, they get labels, and the summary lists them for slow motion.
    pub(crate) fn finish_round(&mut self, round: Round, is_watched: bool) -> RoundSummary {
        let Round { from, until, outputs, mut records, mut packets, mut summary, .. } = round;
        self.now = until;
        let mut exits = Vec::new();
        for (node, output) in outputs {
            let StepOutput { packets: sent, events, callers, log, next, status } = output;
            self.cluster.process_logs.write(node, log);
            let mut callers = callers.into_iter().peekable();
            let is_end = |(_, event): &&(Nanos, Event)| matches!(event, Event::Stopped { .. });
            let end = events.iter().find(is_end).map_or(from, |(at, _)| *at);
            packets.extend(sent.into_iter().map(|it| Envelope {
                at: it.at,
                from: node,
                to: it.to,
                body: it.body,
            }));
            for (index, (at, event)) in events.into_iter().enumerate() {
                let caller = callers.next_if(|(of, _)| *of as usize == index).map(|(_, it)| it);
                // `ElectionTimeout` occurs at every heartbeat, and conditions cannot depend on it.
                summary.has_node_event |= !matches!(event, Event::ElectionTimeout { .. });
                self.on_event(at, node, event, caller, &mut records);
            }
            if let Some(reason) = self.cluster.on_step(node, status, next) {
                let incarnation = self.cluster.nodes.entry(node).incarnation();
                exits.push((end, DeferredEffect::NodeExited { node, incarnation, reason }));
            }
        }
        packets.sort_by_key(|packet| (packet.at, packet.from));
        for packet in packets {
            self.send(packet, &mut records, is_watched.then_some(&mut summary.transits));
        }
        records.sort_by_key(|record| (record.at, record.node));
        records.into_iter().for_each(|record| self.record(record));
        for (at, effect) in exits {
            self.defer(at, effect);
        }
        summary
    }

    fn on_event(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        event: Event,
        caller: Option<ClientCall>,
        records: &mut Vec<Record>,
    ) {
        let nodes = &self.cluster.nodes;
        self.observer.on_event(at, node, &event, caller, |member| nodes.number_of(member));
        match event {
            Event::Role { role: Role::Leader, .. } => {
                self.recording.on_milestone(at, Milestone::Elected(node))
            }
            Event::Note(Note::Entry { change: Change::MemberAdd { id, .. }, .. }) => {
                self.recording.issued_ids.on_member_added(id, at);
            }
            _ => {}
        }
        match self.cluster.on_event(node, &event) {
            Some(Finding::ClusterForced) => self.defer(at, DeferredEffect::ClusterForced(node)),
            Some(Finding::Violation(violation)) => {
                records.push(Record { at, node, what: TraceEventKind::Violation(violation) });
            }
            None => {}
        }
        if is_traced(&event) {
            records.push(Record { at, node, what: TraceEventKind::Node(event) });
        }
    }

    /// Reports the terminal's output of a round, and handles the ends of its commands and
    /// membership changes. Returns the IDs of the commands.
    pub(crate) fn finish_client_tasks(&mut self, tasks: Vec<(Nanos, FinishedTask)>) -> Vec<u64> {
        self.clients.terminal.flush_output(self.now);
        let mut commands = Vec::new();
        for (at, task) in tasks {
            match task {
                FinishedTask::Command { id } => {
                    self.recording.on_milestone(at, Milestone::Exited(id));
                    self.clients.terminal.on_command_exit(id);
                    commands.push(id);
                }
                FinishedTask::Operation(change, result) => {
                    self.defer(at, DeferredEffect::MembershipChanged(change, result));
                }
            }
        }
        commands
    }
}
