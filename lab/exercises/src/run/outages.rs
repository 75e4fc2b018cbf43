//! Injects crashes, pauses and network partitions, and recovers from them.

use coracle_lab::protocol::NodeNumber;

use super::clients::ClientStage;
use super::{Run, ScheduledEvent};
use crate::Millis;
use crate::checkers::{CallMode, WritePoint};
use crate::event::EventKind;
use crate::sandbox::Client;
use crate::schedule::{ContentionTiming, FaultEffect, Injection, Outage, Trigger};

const CLIENT_RESTART_DELAY: Millis = 1_000;
/// How long a restarting service is down. This is much shorter than the minimum lease TTL.
const SERVICE_RESTART_DELAY: Millis = 300;
/// How long a restarted service has to make its first requests.
const RESTART_GRACE_PERIOD: Millis = 500;
/// How long a node is down or isolated. This is long enough for the others to elect a leader.
const NODE_OUTAGE_DURATION: Millis = 3_000;
/// Extra time after a lease's TTL, for the leader to revoke the lease and for other clients to
/// react.
const EXPIRY_MARGIN: Millis = 2_000;
/// The time from isolating a client to the compaction. The writes that the client misses happen in
/// between.
const COMPACTION_DELAY: Millis = 1_000;

pub(super) enum FaultTransition {
    BeginOutage(Client, Outage),
    Resume(Client),
    Reconnect(Client),
    EndGracePeriod(Client),
    /// Releases the held-back write with this sequence number.
    ReleaseHeldWrite(usize),
    Compact,
    RestartNode(NodeNumber),
    ReconnectNode(NodeNumber),
}

impl Run {
    /// The time after which every lease has expired, unless it is renewed.
    pub(super) fn lease_expiry_time(&self) -> Millis {
        self.longest_lease_ttl + EXPIRY_MARGIN
    }

    /// Records a fault that lasts for `duration`. If `client` is `None`, it affects all clients.
    pub(super) fn record_fault(&mut self, client: Option<Client>, duration: Millis) {
        self.faults_end_time = self.faults_end_time.max(self.now + duration);
        for each in (0..self.processes.len()).map(Client) {
            if client.is_none_or(|client| client == each) {
                self.checker.on_fault(each);
            }
        }
    }

    /// Schedules an outage while a response is in flight to the client. A crash or a pause starts
    /// before the client can act on the response. Other outages affect the client's next request.
    pub(super) fn schedule_outage(&mut self, client: Client, outage: Outage) {
        let delay = match outage {
            Outage::ClientCrash | Outage::Restart | Outage::Pause => {
                self.processes[client.0].network_delay - 1
            }
            _ => 2 * self.processes[client.0].network_delay + 5,
        };
        self.faults_end_time = self.faults_end_time.max(self.now + delay);
        self.schedule_in(
            delay,
            ScheduledEvent::Transition(FaultTransition::BeginOutage(client, outage)),
        );
    }

    /// Pauses the client if a pause is scheduled for `trigger` or for [`Trigger::WriteAfterTool`],
    /// and returns whether it did. The caller must then hold the write back.
    pub(super) fn pause_if_triggered(&mut self, client: Client, trigger: Trigger) -> bool {
        let process = &self.processes[client.0];
        let mut triggers =
            [trigger].into_iter().chain(process.has_used_tool.then_some(Trigger::WriteAfterTool));
        let effect = FaultEffect::Outage(Outage::Pause);
        let is_possible = process.is_running() && !process.is_isolated;
        let is_planned = is_possible
            && triggers.any(|trigger| self.schedule.remove(Injection { trigger, effect }));
        if is_planned {
            self.record_client_action(client, EventKind::Note, "is about to write");
            self.begin_outage(client, Outage::Pause);
        }
        is_planned
    }

    pub(super) fn apply_transition(&mut self, transition: FaultTransition) {
        match transition {
            FaultTransition::BeginOutage(client, outage) => self.begin_outage(client, outage),
            FaultTransition::Resume(client) => {
                self.record_client_action(client, EventKind::Recovery, "continues");
                for input in self.processes[client.0].buffered_inputs.take().unwrap_or_default() {
                    self.schedule_in(0, ScheduledEvent::Input(client, input));
                }
            }
            FaultTransition::Reconnect(client) => {
                self.record_client_action(client, EventKind::Recovery, "reconnects");
                self.processes[client.0].is_isolated = false;
            }
            FaultTransition::EndGracePeriod(client) => self.checker.on_grace_period_end(client),
            FaultTransition::ReleaseHeldWrite(nth) => self.release_nth_write(nth),
            FaultTransition::Compact => {
                self.record(
                    EventKind::Fault,
                    &format!("Compaction up to revision {}", self.store.revision),
                );
                self.cluster.compact(self.now);
            }
            FaultTransition::RestartNode(node) => {
                self.record(EventKind::Note, &format!("Node {node} restarts"));
                self.cluster.start(node, self.now);
            }
            FaultTransition::ReconnectNode(node) => {
                self.record(EventKind::Note, &format!("Node {node} reconnects"));
                self.cluster.isolate(node, false);
            }
        }
    }

    /// Starts an outage. Each client has at most one at a time, and so does the cluster.
    fn begin_outage(&mut self, client: Client, outage: Outage) {
        let process = &self.processes[client.0];
        let leader = self.cluster.leader().filter(|_| self.cluster.is_healthy());
        match (outage, leader) {
            (Outage::LeaderCrash, Some(leader)) => self.crash_node(leader),
            (Outage::LeaderIsolation, Some(leader)) => {
                self.record(
                    EventKind::Fault,
                    &format!("Leader {leader} is isolated from its followers"),
                );
                self.record_fault(None, NODE_OUTAGE_DURATION);
                self.cluster.isolate(leader, true);
                self.schedule_in(
                    NODE_OUTAGE_DURATION,
                    ScheduledEvent::Transition(FaultTransition::ReconnectNode(leader)),
                );
            }
            (Outage::LeaderCrash | Outage::LeaderIsolation, None) => {}
            _ if !process.is_running() || process.is_isolated => {}
            (Outage::ClientCrash, _) => {
                self.crash_client(client, CLIENT_RESTART_DELAY);
                if self.plan.call_mode != CallMode::Service {
                    self.schedule_in(CLIENT_RESTART_DELAY, ScheduledEvent::Start(client));
                }
            }
            (Outage::Restart, _) => {
                self.crash_client(client, SERVICE_RESTART_DELAY);
                self.processes[client.0].round = 0;
                self.schedule_in(SERVICE_RESTART_DELAY, ScheduledEvent::Start(client));
                self.schedule_in(
                    SERVICE_RESTART_DELAY + RESTART_GRACE_PERIOD,
                    ScheduledEvent::Transition(FaultTransition::EndGracePeriod(client)),
                );
            }
            (Outage::Pause, _) => {
                self.processes[client.0].buffered_inputs = Some(Vec::new());
                self.make_unavailable(client, "paused", FaultTransition::Resume(client));
                if self.schedule.contention == Some(ContentionTiming::DuringPauses) {
                    self.start_competing_call();
                }
            }
            (Outage::ClientIsolation | Outage::Compaction, _) => {
                self.processes[client.0].is_isolated = true;
                self.disconnect(client);
                self.make_unavailable(client, "isolated", FaultTransition::Reconnect(client));
                if outage == Outage::Compaction {
                    self.schedule_in(
                        COMPACTION_DELAY,
                        ScheduledEvent::Transition(FaultTransition::Compact),
                    );
                }
            }
        }
    }

    fn make_unavailable(&mut self, client: Client, state: &'static str, end: FaultTransition) {
        let duration = self.lease_expiry_time();
        self.record_client_action(
            client,
            EventKind::Absence,
            &format!("is {state} for {} s", duration / 1000),
        );
        self.record_fault(Some(client), duration);
        self.write_as_exercise(WritePoint::ClientUnavailable);
        self.schedule_in(duration, ScheduledEvent::Transition(end));
    }

    fn disconnect(&mut self, client: Client) {
        for call in self.calls_where(|it| it.client == client) {
            self.break_connection(call);
        }
    }

    fn crash_client(&mut self, client: Client, duration: Millis) {
        self.record_client_action(client, EventKind::Crash, "crashes");
        self.faults_end_time = self.faults_end_time.max(self.now + duration);
        self.checker.on_crash(client);
        self.record_resource();
        self.disconnect(client);
        self.journal.drop_in_flight_responses(client, self.now);
        // The restarted process must not receive responses meant for the crashed one.
        for dues in self.event_queue.values_mut() {
            dues.retain(|due| match due {
                ScheduledEvent::Input(to, _)
                | ScheduledEvent::Transition(FaultTransition::EndGracePeriod(to)) => *to != client,
                _ => true,
            });
        }
        let process = &mut self.processes[client.0];
        process.is_up = false;
        process.has_crashed = true;
        process.pending_tools.clear();
        process.stage = ClientStage::Starting;
        process.round += usize::from(self.plan.call_mode == CallMode::SkippedAfterCrash);
    }

    fn crash_node(&mut self, node: NodeNumber) {
        self.record(EventKind::Fault, &format!("Leader {node} crashes"));
        self.record_fault(None, NODE_OUTAGE_DURATION);
        self.cluster.crash(node);
        for call in self.calls_where(|it| it.node == node) {
            self.break_connection(call);
        }
        self.schedule_in(
            NODE_OUTAGE_DURATION,
            ScheduledEvent::Transition(FaultTransition::RestartNode(node)),
        );
    }
}
