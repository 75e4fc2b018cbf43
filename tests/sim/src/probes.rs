//! Probe clients that check whether a set of members serves requests without interruption.
//!
//! At each member, one client alternately puts a key and reads it linearizably. A member responds
//! only after it has applied all earlier entries, so a success also shows that it has caught up.
//! Another client renews a lease at each member in turn, for longer than the lease's TTL.

use bytes::Bytes;
use coracle_core::error::Error;
use coracle_core::trace::Role;
use coracle_lab::protocol::{Lab, MILLISECOND, Nanos, NodeNumber};

use crate::check::{Request, Write};
use crate::commands::{Command, CommandLine};
use crate::load::parse_lease_grant;
use crate::plan::Plan;

const SECOND: Nanos = 1_000 * MILLISECOND;
/// The pause of each client between two commands.
const PROBE_INTERVAL: Nanos = 400 * MILLISECOND;
/// The maximum number of retries of a request that fails because permissions have changed.
const MAX_RETRIES: u32 = 100;
const KEY: &str = "probe";

/// One round of liveness probes, in which every command must succeed.
pub struct Probes {
    nodes: Vec<NodeNumber>,
    /// One client per node, followed by the client that renews the lease.
    clients: Vec<Client>,
    timeout_ms: u64,
    /// The lease's TTL, in seconds.
    ttl: u64,
    /// The lease's id, and when it would have been revoked without renewals.
    lease: Option<(i64, Nanos)>,
    has_lease_outlived_ttl: bool,
    /// A description of the first command that failed.
    pub failure: Option<String>,
}

#[derive(Clone)]
struct Client {
    successes: usize,
    /// The number of times that the client's current request was retried.
    retries: u32,
    /// When the client starts its next command; `None` while one is running.
    next_command_at: Option<Nanos>,
}

/// A command of one of the clients.
pub struct Probe {
    client: usize,
    pub node: NodeNumber,
    pub line: CommandLine,
    /// The request to record in the history, if any.
    pub request: Option<Request>,
}

impl Probes {
    /// Creates a round of probes against `nodes`, which begins shortly after `state.time`.
    pub fn new(plan: &Plan, nodes: Vec<NodeNumber>, state: &Lab) -> Probes {
        // Scale the TTL by the leader's clock rate, because that clock measures the TTL and may
        // still be running fast.
        let leaders = state.nodes.iter().filter(|view| view.role == Role::Leader);
        let permille = leaders.map(|view| u64::from(view.clock_permille)).fold(1_000, u64::max);
        let round_trips_ms = |count| count * plan.round_trip_us() / 1_000;
        let client =
            Client { successes: 0, retries: 0, next_command_at: Some(state.time + PROBE_INTERVAL) };
        Probes {
            clients: vec![client; nodes.len() + 1],
            nodes,
            timeout_ms: 5_000 + round_trips_ms(20),
            ttl: (3_000 + round_trips_ms(12)) * permille / 1_000_000,
            lease: None,
            has_lease_outlived_ttl: false,
            failure: None,
        }
    }

    /// Whether every member has served a write, a read and a renewal, and the lease has outlived
    /// its TTL.
    pub fn have_passed(&self) -> bool {
        let have_served = self.clients.iter().all(|client| client.successes >= 2);
        self.failure.is_none() && self.has_lease_outlived_ttl && have_served
    }

    /// Returns the next probe command that is due, unless this round has already passed or failed.
    pub fn next_probe(&mut self, now: Nanos) -> Option<Probe> {
        if self.failure.is_some() || self.have_passed() {
            return None;
        }
        let is_due = |client: &Client| client.next_command_at.is_some_and(|next| next <= now);
        let client = self.clients.iter().position(is_due)?;
        self.clients[client].next_command_at = None;
        let turn = self.clients[client].successes;
        let own = self.nodes.get(client).copied();
        let key = Bytes::from(KEY);
        let (text, request) = match (own, self.lease) {
            (Some(node), _) if turn.is_multiple_of(2) => {
                let value = format!("{node}-{now}");
                let text = format!("put {KEY} {value} --prev-kv -w protobuf");
                let writes = vec![Write::Put { key, value: value.into() }];
                (text, Some(Request::Write { guard: None, writes }))
            }
            (Some(_), _) => {
                let read = Request::Read { key, range_end: Bytes::new(), serializable: false };
                (format!("get {KEY} -w protobuf"), Some(read))
            }
            (None, None) => (format!("lease grant {}", self.ttl), None),
            (None, Some((id, _))) => (format!("lease keep-alive --once {id:x}"), None),
        };
        let node = own.unwrap_or(self.nodes[turn % self.nodes.len()]);
        let limit = self.timeout_ms;
        let line = CommandLine::new(format!(
            "{text} --command-timeout={limit}ms --dial-timeout={limit}ms"
        ));
        Some(Probe { client, node, line, request })
    }

    /// Processes the exit of `probe`'s command.
    pub fn on_exit(&mut self, probe: &Probe, command: &Command, now: Nanos) {
        let client = &mut self.clients[probe.client];
        client.next_command_at = Some(now + PROBE_INTERVAL);
        let Some(text) = command.stdout_text() else {
            // etcd's client retries a request during which the permissions have changed.
            let is_retriable = command.stderr.contains(Error::AuthOldRevision.message());
            if !is_retriable || client.retries == MAX_RETRIES {
                let (line, node, error) = (&probe.line.text, probe.node, command.stderr.trim());
                self.failure.get_or_insert(format!("`{line}` at node {node}: {error}"));
            }
            client.retries += 1;
            return;
        };
        client.retries = 0;
        client.successes += 1;
        if probe.request.is_some() {
            return;
        }
        match self.lease {
            None => {
                self.lease =
                    parse_lease_grant(&text).map(|(id, ttl)| (id, now + (ttl + 1) * SECOND))
            }
            Some((_, end)) => {
                self.has_lease_outlived_ttl =
                    command.started_at > end && client.successes > self.nodes.len()
            }
        }
    }
}
