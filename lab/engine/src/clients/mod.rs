//! The clients of a run: the terminal, and the simulated clients.

mod lesson_calls;
mod simulated;
mod terminal;

use std::collections::BTreeMap;

pub(crate) use self::simulated::{CONNECTION_TIMEOUT, CallKey, SimulatedClients, target_client};
use self::terminal::Terminal;
use crate::client::{ClientProcess, FinishedTask};
use crate::network::Envelope;
use crate::protocol::{CLIENT, Nanos, NodeNumber};

pub(crate) struct Clients {
    pub(crate) terminal: Terminal,
    pub(crate) simulated: SimulatedClients,
}

impl Clients {
    pub(crate) fn new(seed: u64) -> Clients {
        Clients { terminal: Terminal::new(seed), simulated: SimulatedClients::new(seed) }
    }

    /// The next time at which any client becomes runnable even if no packet arrives.
    pub(crate) fn next_deadline(&self, now: Nanos) -> Option<Nanos> {
        let terminal = self.terminal.process.next_deadline(now);
        terminal.into_iter().chain(self.simulated.next_deadline(now)).min()
    }

    /// The incarnation of the client's process, if it has one.
    pub(crate) fn incarnation(&self, number: NodeNumber) -> Option<u32> {
        if number == CLIENT { Some(0) } else { self.simulated.incarnation(number) }
    }

    /// Fails the calls to a node whose process has exited.
    pub(crate) fn disconnect(&mut self, node: NodeNumber) {
        self.terminal.process.disconnect(node);
        self.simulated.disconnect(node);
    }

    /// Runs all clients for one round. `arrivals` are the packets for them, in time order.
    pub(crate) fn run(
        &mut self,
        from: Nanos,
        until: Nanos,
        arrivals: Vec<Envelope>,
    ) -> ClientRound {
        let mut inboxes: BTreeMap<NodeNumber, Vec<Envelope>> = BTreeMap::new();
        for packet in arrivals {
            inboxes.entry(packet.to).or_default().push(packet);
        }
        let mut round = ClientRound { from, until, sent: Vec::new(), finished: Vec::new() };
        round.run(CLIENT, &mut self.terminal.process, inboxes.remove(&CLIENT).unwrap_or_default());
        self.simulated.run(inboxes, &mut round);
        round
    }
}

/// What the clients have done in one round.
pub(crate) struct ClientRound {
    from: Nanos,
    until: Nanos,
    pub(crate) sent: Vec<Envelope>,
    pub(crate) finished: Vec<(Nanos, FinishedTask)>,
}

impl ClientRound {
    /// Runs a client until the end of the round. `inbox` is sorted by arrival time.
    fn run(&mut self, number: NodeNumber, client: &mut ClientProcess, inbox: Vec<Envelope>) {
        let mut inbox = inbox.into_iter().peekable();
        let mut at = self.from;
        loop {
            let next = [inbox.peek().map(|packet| packet.at), client.next_deadline(at)];
            let Some(next) = next.into_iter().flatten().min().filter(|at| *at <= self.until) else {
                return;
            };
            at = at.max(next);
            self.finished.extend(client.run(at).into_iter().map(|end| (at, end)));
            while let Some(packet) = inbox.next_if(|packet| packet.at <= at) {
                client.receive(packet.from, packet.body);
                self.finished.extend(client.run(at).into_iter().map(|end| (at, end)));
            }
            let packets = client.take_packets().into_iter();
            self.sent.extend(packets.map(|(to, body)| Envelope { at, from: number, to, body }));
        }
    }
}
