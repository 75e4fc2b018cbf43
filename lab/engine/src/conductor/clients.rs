//! The simulated clients, whose processes the user can pause, crash and disconnect like nodes.
//!
//! Their calls behave like calls over TCP, which delivers packets in order and without gaps. Once a
//! cut link has dropped a packet of a call, the network delivers no more packets of that call, and
//! both ends close it after [`CONNECTION_TIMEOUT`].

use std::collections::{BTreeMap, BTreeSet};

use super::round::{DeferredEffect, Round};
use super::{Conductor, derive_seed, process_seed};
use crate::client::{ClientProcess, SharedProgramState};
use crate::protocol::{
    Action, Body, CLIENT, ClientSetup, ClientView, Condition, FIRST_CLIENT, Input, MAX_CLIENTS,
    MILLISECOND, Nanos, NodeNumber,
};

/// How long after a lost packet both ends close the call.
const CONNECTION_TIMEOUT: Nanos = 3_000 * MILLISECOND;
/// gRPC's status code `Unavailable`.
const UNAVAILABLE: u32 = 14;

/// Identifies a call: the client, the node, and the call ID.
pub(super) type CallKey = (NodeNumber, NodeNumber, u64);

#[derive(Default)]
pub(super) struct SimulatedClients {
    by_number: BTreeMap<NodeNumber, SimulatedClient>,
    /// Calls that have lost a packet and are not closed yet.
    broken_calls: BTreeSet<CallKey>,
}

struct SimulatedClient {
    setup: ClientSetup,
    condition: Condition,
    process: Option<ClientProcess>,
    /// How many times the client's process has been started.
    incarnation: u32,
    state: SharedProgramState,
    /// The nodes that the client's process uses, and whether a command has set them. By default,
    /// they are all nodes that exist when the process starts.
    endpoints: Vec<NodeNumber>,
    has_fixed_endpoints: bool,
    /// Packets that arrived while the client was paused.
    inbox: Vec<(NodeNumber, Body)>,
}

/// Whether this number belongs to the terminal or to a simulated client.
pub(crate) fn is_client(number: NodeNumber) -> bool {
    number == CLIENT || number >= FIRST_CLIENT
}

/// Returns the call that a packet belongs to, if the caller is a simulated client.
fn call_of(from: NodeNumber, to: NodeNumber, body: &Body) -> Option<CallKey> {
    let (Body::Rpc { call, .. }
    | Body::RpcBy { call, .. }
    | Body::RpcRequest { call, .. }
    | Body::RpcHalfClose { call }
    | Body::RpcCancel { call }
    | Body::RpcReply { call, .. }
    | Body::RpcEnd { call, .. }) = body
    else {
        return None;
    };
    let (client, node) = if is_client(from) { (from, to) } else { (to, from) };
    (client != CLIENT).then_some((client, node, *call))
}

/// The client that `action` targets, or `None` if it targets a node or has no target.
pub(super) fn target_client(action: &Action) -> Option<NodeNumber> {
    let (Action::Crash(number)
    | Action::Kill(number)
    | Action::Restart(number)
    | Action::Pause(number)
    | Action::Resume(number)
    | Action::RemoveClient(number)) = action
    else {
        return None;
    };
    Some(*number).filter(|number| is_client(*number))
}

impl SimulatedClients {
    pub(super) fn contains(&self, number: NodeNumber) -> bool {
        self.by_number.contains_key(&number)
    }

    pub(super) fn numbers(&self) -> Vec<NodeNumber> {
        self.by_number.keys().copied().collect()
    }

    pub(super) fn endpoints(&self, number: NodeNumber) -> impl Iterator<Item = NodeNumber> {
        self.by_number.get(&number).into_iter().flat_map(|client| client.endpoints.iter().copied())
    }

    /// Sets the nodes that the client connects to, taking effect at its next start. `endpoints`
    /// must not be empty.
    pub(super) fn set_endpoints(&mut self, number: NodeNumber, endpoints: Vec<NodeNumber>) {
        if let Some(client) = self.by_number.get_mut(&number) {
            (client.endpoints, client.has_fixed_endpoints) = (endpoints, true);
        }
    }

    /// Clears the healthy status of all applications, so that each must pass its checks again
    /// before its status returns to `Served`.
    pub(super) fn reset_health(&self) {
        self.by_number.values().for_each(|client| client.state.borrow_mut().reset_health());
    }

    fn free_client_number(&self) -> Option<NodeNumber> {
        (FIRST_CLIENT..FIRST_CLIENT + MAX_CLIENTS).find(|number| !self.contains(*number))
    }

    /// Returns an error if an action on a client is not possible.
    pub(super) fn check(&self, action: &Action) -> Result<(), String> {
        if matches!(action, Action::AddClient(_)) && self.free_client_number().is_none() {
            return Err(format!("the laboratory already has the maximum of {MAX_CLIENTS} clients"));
        }
        if let Action::AddClient(setup) = action {
            return check_setup(setup);
        }
        let Some(number) = target_client(action) else { return Ok(()) };
        let client = self.by_number.get(&number);
        let client = client.ok_or_else(|| format!("there is no client {number}"))?;
        let needed = match action {
            Action::Restart(_) => Condition::Down,
            Action::Pause(_) => Condition::Up,
            Action::Resume(_) => Condition::Paused,
            _ => return Ok(()),
        };
        match client.condition == needed {
            true => Ok(()),
            false => Err(format!(
                "client {number} is {}, not {}",
                client.condition.name(),
                needed.name()
            )),
        }
    }

    /// The next time at which any client becomes runnable even if no packet arrives.
    pub(super) fn next_deadline(&self, now: Nanos) -> Option<Nanos> {
        let running = self.by_number.values().filter(|client| client.condition == Condition::Up);
        running.filter_map(|client| client.process.as_ref()?.next_deadline(now)).min()
    }

    /// Returns how many times the client was started, if it has a process.
    pub(super) fn incarnation(&self, number: NodeNumber) -> Option<u32> {
        let client = self.by_number.get(&number)?;
        client.process.as_ref().map(|_| client.incarnation)
    }

    pub(super) fn views(&self) -> Vec<ClientView> {
        let view = |(id, client): (&NodeNumber, &SimulatedClient)| {
            let state = client.state.borrow();
            ClientView {
                id: *id,
                name: client.setup.name.clone(),
                condition: client.condition.clone(),
                does: client.setup.does.clone(),
                status: state.status,
                lines: state.lines.iter().cloned().collect(),
            }
        };
        self.by_number.iter().map(view).collect()
    }

    /// Whether the packet belongs to a call that has lost an earlier packet.
    pub(super) fn is_broken(&self, from: NodeNumber, to: NodeNumber, body: &Body) -> bool {
        call_of(from, to, body).is_some_and(|call| self.broken_calls.contains(&call))
    }

    /// Closes the calls to a node whose process has exited.
    pub(super) fn disconnect(&mut self, node: NodeNumber) {
        for client in self.by_number.values_mut() {
            if let Some(process) = &mut client.process {
                process.disconnect(node);
            }
        }
    }
}

/// Returns an error if a setting is invalid.
fn check_setup(setup: &ClientSetup) -> Result<(), String> {
    use crate::protocol::Program::{
        Cache, Copies, Elect, Lock, Mirrors, Orders, Register, Watch, WatchOnly,
    };
    const NAME_MAX: usize = 40;
    if setup.name.chars().count() > NAME_MAX {
        return Err(format!("a client's name has at most {NAME_MAX} characters"));
    }
    let (key, ttl) = match &setup.does {
        Watch { .. } | WatchOnly { .. } => return Ok(()),
        Orders { prefix, lock } => (lock.as_ref().filter(|it| it.is_empty()).unwrap_or(prefix), 1),
        Cache { of, into, progress } => {
            let keys = [of, into, progress];
            let overlaps =
                |prefix: &String| keys.iter().filter(|it| it.starts_with(prefix)).count();
            if overlaps(of) > 1 || overlaps(into) > 1 {
                return Err("a cache's prefixes must not contain each other or its progress".into());
            }
            (progress, 1)
        }
        Register { key, ttl, .. } => (key, *ttl),
        Lock { name, ttl, .. } | Elect { name, ttl, .. } => (name, *ttl),
        Copies { of, into } | Mirrors { of, into } => (if into.is_empty() { into } else { of }, 1),
    };
    match () {
        () if key.is_empty() => Err("a key or a name must not be empty".to_owned()),
        () if !(1..=86_400).contains(&ttl) => {
            Err(format!("a TTL must be 1 to 86400 seconds, not {ttl}"))
        }
        () => Ok(()),
    }
}

impl Conductor {
    pub(super) fn add_client(&mut self, mut setup: ClientSetup) {
        let Some(number) = self.clients.free_client_number() else { return };
        if setup.name.is_empty() {
            setup.name = format!("client {number}");
        }
        let client = SimulatedClient {
            setup,
            condition: Condition::Down,
            process: None,
            incarnation: 0,
            state: SharedProgramState::default(),
            endpoints: Vec::new(),
            has_fixed_endpoints: false,
            inbox: Vec::new(),
        };
        self.clients.by_number.insert(number, client);
        self.start_client(number);
    }

    /// Executes an action if it targets a client. Returns whether it did.
    pub(super) fn act_on_client(&mut self, action: &Action) -> bool {
        let Some(number) = target_client(action) else { return false };
        match action {
            Action::Restart(_) => self.start_client(number),
            Action::Pause(_) => self.set_client_condition(number, Condition::Paused),
            Action::Resume(_) => self.resume_client(number),
            Action::RemoveClient(_) => {
                self.kill_client(number);
                self.clients.by_number.remove(&number);
            }
            _ => self.kill_client(number),
        }
        true
    }

    /// Resumes paused clients and restarts crashed ones.
    pub(super) fn heal_clients(&mut self) {
        for number in self.clients.numbers() {
            match self.clients.by_number.get(&number).map(|client| &client.condition) {
                Some(Condition::Paused) => self.resume_client(number),
                Some(Condition::Down) => self.start_client(number),
                _ => {}
            }
        }
    }

    fn set_client_condition(&mut self, number: NodeNumber, condition: Condition) {
        if let Some(client) = self.clients.by_number.get_mut(&number) {
            client.condition = condition;
        }
    }

    fn start_client(&mut self, number: NodeNumber) {
        let seed = derive_seed(self.boot.settings.seed, self.boots);
        let mut nodes: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        if nodes.is_empty() {
            nodes.push(1);
        }
        let Some(client) = self.clients.by_number.get_mut(&number) else { return };
        client.incarnation += 1;
        match client.has_fixed_endpoints {
            true => nodes.clone_from(&client.endpoints),
            false => client.endpoints.clone_from(&nodes),
        }
        // By default, spread the clients across the nodes: each tries a different node first.
        let spread = usize::from(number - FIRST_CLIENT) % nodes.len();
        let first = client.setup.node.and_then(|node| nodes.iter().position(|it| *it == node));
        nodes.rotate_left(first.unwrap_or(spread));
        let mut process = ClientProcess::new(process_seed(seed, number, client.incarnation));
        process.set_next_call_id(u64::from(client.incarnation) << 32);
        client.state.borrow_mut().reset_for_restart();
        process.start_program(client.setup.clone(), nodes, client.state.clone());
        client.process = Some(process);
        client.condition = Condition::Up;
    }

    fn resume_client(&mut self, number: NodeNumber) {
        let Some(client) = self.clients.by_number.get_mut(&number) else { return };
        client.condition = Condition::Up;
        let Some(process) = &mut client.process else { return };
        for (node, body) in client.inbox.drain(..) {
            process.receive(node, body);
        }
    }

    /// Kills the client's process, and closes its connections as an operating system would.
    fn kill_client(&mut self, number: NodeNumber) {
        let Some(client) = self.clients.by_number.get_mut(&number) else { return };
        client.condition = Condition::Down;
        client.inbox.clear();
        let calls = client.process.take().map(|process| process.open_calls()).unwrap_or_default();
        let mut records = Vec::new();
        for (node, call) in calls {
            self.send(self.now, number, node, Body::RpcCancel { call }, &mut records);
        }
        records.into_iter().for_each(|record| self.push_record(record));
    }

    /// Records that a cut link dropped a packet of a call, and schedules the call's timeout.
    pub(super) fn break_connection(
        &mut self,
        at: Nanos,
        from: NodeNumber,
        to: NodeNumber,
        body: &Body,
    ) {
        let Some(call) = call_of(from, to, body) else { return };
        if self.clients.broken_calls.insert(call) {
            self.defer(at + CONNECTION_TIMEOUT, DeferredEffect::CallTimedOut(call));
        }
    }

    /// Closes a call that has lost a packet, at both ends.
    pub(super) fn time_out_call(&mut self, (client, node, call): CallKey) {
        self.clients.broken_calls.remove(&(client, node, call));
        let message = "the connection is lost: the other end is silent".to_owned();
        let body = Body::RpcEnd { call, error: Some((UNAVAILABLE, message)) };
        self.deliver_to_client(client, node, body);
        if self.nodes.contains_key(&node) {
            self.queue_input(node, Input::Packet { from: client, body: Body::RpcCancel { call } });
        }
    }

    fn deliver_to_client(&mut self, number: NodeNumber, from: NodeNumber, body: Body) {
        let Some(client) = self.clients.by_number.get_mut(&number) else { return };
        match (&client.condition, &mut client.process) {
            (Condition::Paused, _) => client.inbox.push((from, body)),
            (_, Some(process)) => process.receive(from, body),
            _ => {}
        }
    }

    /// Runs all clients until the end of the round. `packets` are the packets for them in time
    /// order, each with its arrival time, receiver and sender.
    pub(super) fn run_clients(
        &mut self,
        round: &mut Round,
        packets: Vec<(Nanos, NodeNumber, NodeNumber, Body)>,
    ) {
        let mut inboxes: BTreeMap<NodeNumber, Vec<(Nanos, NodeNumber, Body)>> = BTreeMap::new();
        for (at, to, from, body) in packets {
            inboxes.entry(to).or_default().push((at, from, body));
        }
        let own = inboxes.remove(&CLIENT).unwrap_or_default();
        round.run_client(CLIENT, &mut self.client, self.now, own);
        for (number, client) in &mut self.clients.by_number {
            let packets = inboxes.remove(number).unwrap_or_default();
            match (&client.condition, &mut client.process) {
                (Condition::Up, Some(process)) => {
                    round.run_client(*number, process, self.now, packets);
                }
                _ => client.inbox.extend(packets.into_iter().map(|(_, from, body)| (from, body))),
            }
        }
    }
}
