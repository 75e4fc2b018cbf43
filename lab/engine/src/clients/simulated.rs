//! The simulated clients, whose processes the user can pause, crash and disconnect like nodes.
//!
//! Their calls behave like calls over TCP, which delivers packets in order and without gaps. Once a
//! cut link has dropped a packet of a call, the network delivers no more packets of that call, and
//! both ends close it after [`CONNECTION_TIMEOUT`].

use std::collections::{BTreeMap, BTreeSet};

use super::ClientRound;
use crate::client::{ClientProcess, SharedProgramState};
use crate::network::Envelope;
use crate::protocol::{
    Action, Body, CLIENT, ClientSetup, ClientView, Condition, FIRST_CLIENT, MAX_CLIENTS,
    MILLISECOND, Nanos, NodeNumber, is_client,
};
use crate::seeds::process_seed;

/// How long after a lost packet both ends close the call.
pub(crate) const CONNECTION_TIMEOUT: Nanos = 3_000 * MILLISECOND;
/// gRPC's status code `Unavailable`.
const UNAVAILABLE: u32 = 14;

/// Identifies a call of a simulated client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallKey {
    pub(crate) client: NodeNumber,
    pub(crate) node: NodeNumber,
    pub(crate) call: u64,
}

pub(crate) struct SimulatedClients {
    seed: u64,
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
    (client != CLIENT).then_some(CallKey { client, node, call: *call })
}

/// The client that `action` targets, or `None` if it targets a node or has no target.
pub(crate) fn target_client(action: &Action) -> Option<NodeNumber> {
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
    pub(super) fn new(seed: u64) -> SimulatedClients {
        SimulatedClients { seed, by_number: BTreeMap::new(), broken_calls: BTreeSet::new() }
    }

    pub(crate) fn contains(&self, number: NodeNumber) -> bool {
        self.by_number.contains_key(&number)
    }

    pub(crate) fn endpoints(&self, number: NodeNumber) -> impl Iterator<Item = NodeNumber> {
        self.by_number.get(&number).into_iter().flat_map(|client| client.endpoints.iter().copied())
    }

    /// Sets the nodes that the client connects to, taking effect at its next start. `endpoints`
    /// must not be empty.
    pub(crate) fn set_endpoints(&mut self, number: NodeNumber, endpoints: Vec<NodeNumber>) {
        if let Some(client) = self.by_number.get_mut(&number) {
            (client.endpoints, client.has_fixed_endpoints) = (endpoints, true);
        }
    }

    /// Clears the healthy status of all applications, so that each must pass its checks again
    /// before its status returns to `Served`.
    pub(crate) fn reset_health(&self) {
        self.by_number.values().for_each(|client| client.state.borrow_mut().reset_health());
    }

    fn free_client_number(&self) -> Option<NodeNumber> {
        (FIRST_CLIENT..FIRST_CLIENT + MAX_CLIENTS).find(|number| !self.contains(*number))
    }

    /// Returns an error if an action on a client is not possible.
    pub(crate) fn check(&self, action: &Action) -> Result<(), String> {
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
    pub(crate) fn next_deadline(&self, now: Nanos) -> Option<Nanos> {
        let running = self.by_number.values().filter(|client| client.condition == Condition::Up);
        running.filter_map(|client| client.process.as_ref()?.next_deadline(now)).min()
    }

    /// Returns how many times the client was started, if it has a process.
    pub(crate) fn incarnation(&self, number: NodeNumber) -> Option<u32> {
        let client = self.by_number.get(&number)?;
        client.process.as_ref().map(|_| client.incarnation)
    }

    pub(crate) fn views(&self) -> Vec<ClientView> {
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
    pub(crate) fn is_broken(&self, from: NodeNumber, to: NodeNumber, body: &Body) -> bool {
        call_of(from, to, body).is_some_and(|call| self.broken_calls.contains(&call))
    }

    /// Adds a client and starts it. `nodes` are all nodes.
    pub(crate) fn add(&mut self, mut setup: ClientSetup, nodes: Vec<NodeNumber>) {
        let Some(number) = self.free_client_number() else { return };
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
        self.by_number.insert(number, client);
        self.start(number, nodes);
    }

    /// Removes a client, which must have been killed.
    pub(crate) fn remove(&mut self, number: NodeNumber) {
        self.by_number.remove(&number);
    }

    /// Starts the client's process, which uses `nodes` unless it has fixed endpoints.
    pub(crate) fn start(&mut self, number: NodeNumber, mut nodes: Vec<NodeNumber>) {
        if nodes.is_empty() {
            nodes.push(1);
        }
        let Some(client) = self.by_number.get_mut(&number) else { return };
        client.incarnation += 1;
        match client.has_fixed_endpoints {
            true => nodes.clone_from(&client.endpoints),
            false => client.endpoints.clone_from(&nodes),
        }
        // By default, spread the clients across the nodes: each tries a different node first.
        let spread = usize::from(number - FIRST_CLIENT) % nodes.len();
        let first = client.setup.node.and_then(|node| nodes.iter().position(|it| *it == node));
        nodes.rotate_left(first.unwrap_or(spread));
        let mut process = ClientProcess::new(process_seed(self.seed, number, client.incarnation));
        process.set_next_call_id(u64::from(client.incarnation) << 32);
        client.state.borrow_mut().reset_for_restart();
        process.start_program(client.setup.clone(), nodes, client.state.clone());
        client.process = Some(process);
        client.condition = Condition::Up;
    }

    pub(crate) fn pause(&mut self, number: NodeNumber) {
        if let Some(client) = self.by_number.get_mut(&number) {
            client.condition = Condition::Paused;
        }
    }

    pub(crate) fn resume(&mut self, number: NodeNumber) {
        let Some(client) = self.by_number.get_mut(&number) else { return };
        client.condition = Condition::Up;
        let Some(process) = &mut client.process else { return };
        for (node, body) in client.inbox.drain(..) {
            process.receive(node, body);
        }
    }

    /// Resumes paused clients and restarts crashed ones.
    pub(crate) fn heal(&mut self, nodes: &[NodeNumber]) {
        for number in Vec::from_iter(self.by_number.keys().copied()) {
            match self.by_number.get(&number).map(|client| &client.condition) {
                Some(Condition::Paused) => self.resume(number),
                Some(Condition::Down) => self.start(number, nodes.to_vec()),
                _ => {}
            }
        }
    }

    /// Kills the client's process. Returns the packets with which an operating system would close
    /// its connections.
    pub(crate) fn kill(&mut self, number: NodeNumber, at: Nanos) -> Vec<Envelope> {
        let Some(client) = self.by_number.get_mut(&number) else { return Vec::new() };
        client.condition = Condition::Down;
        client.inbox.clear();
        let calls = client.process.take().map(|process| process.open_calls()).unwrap_or_default();
        let cancel = |(to, call)| Envelope { at, from: number, to, body: Body::RpcCancel { call } };
        calls.into_iter().map(cancel).collect()
    }

    /// Records that a cut link dropped a packet. Returns its call, if it was not broken before.
    pub(crate) fn break_call(
        &mut self,
        from: NodeNumber,
        to: NodeNumber,
        body: &Body,
    ) -> Option<CallKey> {
        call_of(from, to, body).filter(|call| self.broken_calls.insert(*call))
    }

    /// Closes the client's end of a call that has lost a packet.
    pub(crate) fn time_out_call(&mut self, key: CallKey) {
        self.broken_calls.remove(&key);
        let Some(client) = self.by_number.get_mut(&key.client) else { return };
        let message = "the connection is lost: the other end is silent".to_owned();
        let body = Body::RpcEnd { call: key.call, error: Some((UNAVAILABLE, message)) };
        match (&client.condition, &mut client.process) {
            (Condition::Paused, _) => client.inbox.push((key.node, body)),
            (_, Some(process)) => process.receive(key.node, body),
            _ => {}
        }
    }

    /// Runs each client with its packets from `inboxes`. One that is not running keeps them.
    pub(super) fn run(
        &mut self,
        mut inboxes: BTreeMap<NodeNumber, Vec<Envelope>>,
        round: &mut ClientRound,
    ) {
        for (number, client) in &mut self.by_number {
            let packets = inboxes.remove(number).unwrap_or_default();
            match (&client.condition, &mut client.process) {
                (Condition::Up, Some(process)) => round.run(*number, process, packets),
                _ => client.inbox.extend(packets.into_iter().map(|it| (it.from, it.body))),
            }
        }
    }

    /// Closes the calls to a node whose process has exited.
    pub(crate) fn disconnect(&mut self, node: NodeNumber) {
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
