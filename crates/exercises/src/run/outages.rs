//! Crashes, pauses and cuts, and their ends.

use coracle_lab::protocol::NodeNumber;

use super::clients::Stage;
use super::{Due, Run};
use crate::Millis;
use crate::checkers::{Calls, Occasion};
use crate::event::Kind;
use crate::sandbox::Client;
use crate::schedule::{Aim, Effect, Outage, Rival, Strike};

const CLIENT_RESTART: Millis = 1_000;
/// It is much shorter than the shortest lease.
const SERVICE_RESTART: Millis = 300;
/// The time in which a restarted service can make its first requests.
const SETTLING: Millis = 500;
/// It is long enough for the other nodes to elect a leader.
const NODE_OUTAGE: Millis = 3_000;
/// The time in which the leader notices an expired lease, and other clients act on that.
const AFTER_EXPIRY: Millis = 2_000;
/// The time from a cut to the compaction. The writes that the client misses come in between.
const COMPACTION_DELAY: Millis = 1_000;

pub(super) enum Change {
    Begin(Client, Outage),
    Resume(Client),
    Reconnect(Client),
    Settle(Client),
    /// Contains the number of the hold.
    EndHold(usize),
    Compact,
    RestartNode(NodeNumber),
    ReconnectNode(NodeNumber),
}

impl Run {
    /// A time after which no lease is left, unless it is renewed.
    pub(super) fn beyond_leases(&self) -> Millis {
        self.longest_lease + AFTER_EXPIRY
    }

    /// Notes that a fault lasts this long. Without a client, it affects all of them.
    pub(super) fn disturb(&mut self, client: Option<Client>, duration: Millis) {
        self.calm_from = self.calm_from.max(self.now + duration);
        for each in (0..self.processes.len()).map(Client) {
            if client.is_none_or(|client| client == each) {
                self.checker.disturbed(each);
            }
        }
    }

    /// Plans an outage while an answer is on its way to the client. A crash or a pause comes before
    /// the client can act on the answer, and the others hit its next request.
    pub(super) fn strike(&mut self, client: Client, outage: Outage) {
        let delay = match outage {
            Outage::ClientCrash | Outage::Restart | Outage::Pause => {
                self.processes[client.0].delay - 1
            }
            _ => 2 * self.processes[client.0].delay + 5,
        };
        self.calm_from = self.calm_from.max(self.now + delay);
        self.after(delay, Due::Change(Change::Begin(client, outage)));
    }

    /// Begins a pause that is aimed at this write, or at [`Aim::WriteAfterTool`]. The caller holds
    /// the write back.
    pub(super) fn pauses_before(&mut self, client: Client, aim: Aim) -> bool {
        let process = &self.processes[client.0];
        let mut aims =
            [aim].into_iter().chain(process.has_used_tool.then_some(Aim::WriteAfterTool));
        let effect = Effect::Outage(Outage::Pause);
        let is_possible = process.runs() && !process.is_cut;
        let is_planned =
            is_possible && aims.any(|aim| self.schedule.remove(Strike { aim, effect }));
        if is_planned {
            self.tell(client, Kind::Note, "is about to write");
            self.begin(client, Outage::Pause);
        }
        is_planned
    }

    pub(super) fn change(&mut self, change: Change) {
        match change {
            Change::Begin(client, outage) => self.begin(client, outage),
            Change::Resume(client) => {
                self.tell(client, Kind::Recovery, "continues");
                for input in self.processes[client.0].held.take().unwrap_or_default() {
                    self.after(0, Due::Input(client, input));
                }
            }
            Change::Reconnect(client) => {
                self.tell(client, Kind::Recovery, "reconnects");
                self.processes[client.0].is_cut = false;
            }
            Change::Settle(client) => self.checker.settled(client),
            Change::EndHold(nth) => self.end_hold(nth),
            Change::Compact => {
                self.record(
                    Kind::Fault,
                    &format!("Compaction up to revision {}", self.store.revision),
                );
                self.cluster.compact(self.now);
            }
            Change::RestartNode(node) => {
                self.record(Kind::Note, &format!("Node {node} restarts"));
                self.cluster.start(node, self.now);
            }
            Change::ReconnectNode(node) => {
                self.record(Kind::Note, &format!("Node {node} reconnects"));
                self.cluster.isolate(node, false);
            }
        }
    }

    /// Each client has one outage at a time, and so have the nodes together.
    fn begin(&mut self, client: Client, outage: Outage) {
        let process = &self.processes[client.0];
        let leader = self.cluster.leader().filter(|_| self.cluster.is_whole());
        match (outage, leader) {
            (Outage::LeaderCrash, Some(leader)) => self.crash_node(leader),
            (Outage::LeaderCut, Some(leader)) => {
                self.record(
                    Kind::Fault,
                    &format!("Leader {leader} is isolated from its followers"),
                );
                self.disturb(None, NODE_OUTAGE);
                self.cluster.isolate(leader, true);
                self.after(NODE_OUTAGE, Due::Change(Change::ReconnectNode(leader)));
            }
            (Outage::LeaderCrash | Outage::LeaderCut, None) => {}
            _ if !process.runs() || process.is_cut => {}
            (Outage::ClientCrash, _) => {
                self.crash_client(client, CLIENT_RESTART);
                if self.plan.calls != Calls::Service {
                    self.after(CLIENT_RESTART, Due::Start(client));
                }
            }
            (Outage::Restart, _) => {
                self.crash_client(client, SERVICE_RESTART);
                self.processes[client.0].round = 0;
                self.after(SERVICE_RESTART, Due::Start(client));
                self.after(SERVICE_RESTART + SETTLING, Due::Change(Change::Settle(client)));
            }
            (Outage::Pause, _) => {
                self.processes[client.0].held = Some(Vec::new());
                self.keep_away(client, "paused", Change::Resume(client));
                if self.schedule.rival == Some(Rival::InPauses) {
                    self.call_rival();
                }
            }
            (Outage::ClientCut | Outage::Compaction, _) => {
                self.processes[client.0].is_cut = true;
                self.disconnect(client);
                self.keep_away(client, "isolated", Change::Reconnect(client));
                if outage == Outage::Compaction {
                    self.after(COMPACTION_DELAY, Due::Change(Change::Compact));
                }
            }
        }
    }

    fn keep_away(&mut self, client: Client, state: &'static str, end: Change) {
        let duration = self.beyond_leases();
        self.tell(client, Kind::Absence, &format!("is {state} for {} s", duration / 1000));
        self.disturb(Some(client), duration);
        self.write(Occasion::Absence);
        self.after(duration, Due::Change(end));
    }

    fn disconnect(&mut self, client: Client) {
        for call in self.calls_where(|it| it.client == client) {
            self.break_connection(call);
        }
    }

    fn crash_client(&mut self, client: Client, duration: Millis) {
        self.tell(client, Kind::Crash, "crashes");
        self.calm_from = self.calm_from.max(self.now + duration);
        self.checker.crashed(client);
        self.record_resource();
        self.disconnect(client);
        self.journal.interrupt(client, self.now);
        // The next process must not receive the answers to this one.
        for dues in self.agenda.values_mut() {
            dues.retain(|due| match due {
                Due::Input(to, _) | Due::Change(Change::Settle(to)) => *to != client,
                _ => true,
            });
        }
        let process = &mut self.processes[client.0];
        process.is_up = false;
        process.has_crashed = true;
        process.tools.clear();
        process.stage = Stage::Starting;
        process.round += usize::from(self.plan.calls == Calls::Abandoned);
    }

    fn crash_node(&mut self, node: NodeNumber) {
        self.record(Kind::Fault, &format!("Leader {node} crashes"));
        self.disturb(None, NODE_OUTAGE);
        self.cluster.crash(node);
        for call in self.calls_where(|it| it.node == node) {
            self.break_connection(call);
        }
        self.after(NODE_OUTAGE, Due::Change(Change::RestartNode(node)));
    }
}
