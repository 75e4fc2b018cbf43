//! The clients of a run: each runs one command at a time, and the responses are recorded.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse,
};
use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};

use crate::check::{Guard, Operation, Outcome, Request, ResponseBody, Write};
use crate::commands::{Command, CommandLine};
use crate::fault::log_uniform;
use crate::leases::Lease;
use crate::plan::{Backlog, Plan};

/// All clients write the same few keys, so that their operations conflict.
const KEYS: u64 = 6;
/// The probability, in percent, that a client's next call goes to the same member as its last one.
const SAME_NODE_PERCENT: u64 = 90;
/// Number of clients that only keep a lease alive.
const KEEP_ALIVE_CLIENTS: u32 = 2;
/// How long a keep-alive client waits before it retries a failed renewal.
const RETRY_DELAY: Nanos = 100 * MILLISECOND;
/// The probability, in percent, that a client cancels its call at a random moment.
const CANCEL_PERCENT: u64 = 8;
/// The probability, in percent, that a client cancels a maintenance call. Such calls are rare.
const MAINTENANCE_CANCEL_PERCENT: u64 = 30;
/// Read-only calls whose responses are not checked.
const QUERIES: [&str; 6] = [
    "endpoint status",
    "endpoint hashkv",
    "member list",
    "alarm list",
    "lease list",
    "snapshot save backup",
];

pub struct Load {
    random: SplitMix64,
    clients: Vec<Client>,
    /// Calls in progress, by command ID.
    calls: BTreeMap<u64, Call>,
    pub operations: Vec<Operation>,
    pub leases: Vec<Lease>,
    /// The newest revision that a client requested to compact.
    pub compacted: i64,
    think_time_ms: u64,
    /// A client's minimum think time between two commands.
    min_think_time: Nanos,
    round_trip_us: u64,
    /// Whether the load exhausts the quota, by writing large values and never compacting.
    fills_quota: bool,
    /// Whether every value has some kilobytes, so that few writes add up to several quotas.
    has_only_large_values: bool,
    /// See [`Plan::compacts_deletions`].
    compacts_deletions: bool,
    value_count: u64,
    /// The last mod revision that a client saw for each key, used in transaction guards.
    mod_revisions: BTreeMap<Bytes, i64>,
}

struct Client {
    node: NodeNumber,
    /// When the client starts its next command; `None` while one is running.
    next_command_at: Option<Nanos>,
    role: ClientRole,
}

/// What a client does during the whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientRole {
    /// Runs random commands, one at a time.
    Random,
    /// Keeps a lease alive, like a registered service. The number is the lease's index in `leases`.
    KeepAlive(Option<usize>),
}

struct Call {
    client: usize,
    kind: CallKind,
}

/// The kind of a command, which determines how its result is processed.
#[derive(Clone, Debug)]
enum CallKind {
    /// A request whose response is recorded in the history and checked.
    Recorded(Request),
    Grant,
    /// Renews the lease with this index.
    Renew(usize),
    /// Maintenance, whose response is not checked.
    Maintenance,
}

impl Load {
    pub fn new(plan: &Plan) -> Load {
        let mut random = SplitMix64(plan.seed ^ 0x10ad);
        let mut client = |role| Client {
            node: 1 + random.next_below(plan.settings.nodes.into()) as NodeNumber,
            next_command_at: Some(random.next_below(2_000) * MILLISECOND),
            role,
        };
        let usual = (0..plan.clients).map(|_| ClientRole::Random);
        let keep_alive = (0..KEEP_ALIVE_CLIENTS).map(|_| ClientRole::KeepAlive(None));
        let clients = usual.chain(keep_alive).map(&mut client).collect();
        Load {
            random,
            clients,
            calls: BTreeMap::new(),
            operations: Vec::new(),
            leases: Vec::new(),
            compacted: 0,
            think_time_ms: plan.think_time_ms,
            min_think_time: 0,
            round_trip_us: plan.round_trip_us(),
            fills_quota: plan.settings.tuning.quota_bytes > 0,
            has_only_large_values: plan.backlog == Some(Backlog::ReturningFollower),
            compacts_deletions: plan.compacts_deletions,
            value_count: 0,
            mod_revisions: BTreeMap::new(),
        }
    }

    /// Limits the load to one command per round trip. With low limits and a slow network, clients
    /// that time out early would otherwise add entries faster than any cluster can replicate them.
    pub fn throttle(&mut self) {
        self.min_think_time = self.clients.len() as u64 * self.round_trip_us * 1_000;
    }

    /// When the next client starts a command.
    pub fn next_start_time(&self) -> Option<Nanos> {
        self.clients.iter().filter_map(|client| client.next_command_at).min()
    }

    /// Whether no call is in progress.
    pub fn is_idle(&self) -> bool {
        self.calls.is_empty()
    }

    /// The next command, if one is due, with its client and its node. `nodes` are the nodes that
    /// accept commands. `watched` is the revision up to which the watchers have received all
    /// changes.
    pub fn next_command(
        &mut self,
        now: Nanos,
        nodes: &[NodeNumber],
        watched: i64,
    ) -> Option<DueCommand> {
        let due = |client: &Client| client.next_command_at.is_some_and(|next| next <= now);
        let client = self.clients.iter().position(due)?;
        let state = &mut self.clients[client];
        state.next_command_at = None;
        if !nodes.contains(&state.node) || !self.random.chance(SAME_NODE_PERCENT) {
            state.node = nodes[self.random.next_below(nodes.len() as u64) as usize];
        }
        let node = state.node;
        let (mut line, kind) = match state.role {
            ClientRole::Random => self.draw_command(now, watched),
            ClientRole::KeepAlive(None) => self.grant(),
            ClientRole::KeepAlive(Some(index)) => self.renew(index),
        };
        let timeout_us = self.draw_timeout_us(&kind);
        line.text.push_str(&format!(" -w protobuf --command-timeout={timeout_us}us"));
        if !matches!(kind, CallKind::Recorded(_)) {
            line.text = line.text.replace(" -w protobuf", "");
        }
        Some(DueCommand { node, line, call: PendingCall(Call { client, kind }) })
    }

    fn draw_timeout_us(&mut self, purpose: &CallKind) -> u64 {
        let is_maintenance = matches!(purpose, CallKind::Maintenance);
        match self.random.chance(if is_maintenance {
            MAINTENANCE_CANCEL_PERCENT
        } else {
            CANCEL_PERCENT
        }) {
            true => {
                log_uniform(&mut self.random, self.round_trip_us / 20 + 1, self.round_trip_us * 4)
            }
            false => [300_000, 1_000_000, 5_000_000][self.random.next_below(3) as usize],
        }
    }

    fn draw_command(&mut self, now: Nanos, watched: i64) -> (CommandLine, CallKind) {
        match self.random.next_below(100) {
            48..68 if self.compacts_deletions => {
                let write = self.delete();
                self.write(None, vec![write])
            }
            74..84 if self.compacts_deletions && watched > 1 => {
                (self.compact(watched), CallKind::Maintenance)
            }
            0..30 => {
                let write = self.put();
                self.write(None, vec![write])
            }
            30..36 => {
                let write = self.delete();
                self.write(None, vec![write])
            }
            36..48 => self.transaction(),
            48..70 => self.read(),
            70..74 => self.read_at_revision(watched),
            74..96 => self.lease_command(now),
            _ => self.maintenance(watched),
        }
    }

    fn random_key(&mut self) -> Bytes {
        format!("k{}", self.random.next_below(KEYS)).into()
    }

    fn put(&mut self) -> Write {
        let key = self.random_key();
        Write::Put { key, value: self.unique_value() }
    }

    /// Returns a value that is unique within the run, and occasionally a large one.
    fn unique_value(&mut self) -> Bytes {
        self.value_count += 1;
        let length = match self.random.chance(if self.fills_quota { 40 } else { 5 }) {
            _ if self.has_only_large_values => 2_000 + self.random.next_below(4_000) as usize,
            true => log_uniform(&mut self.random, 10, 20_000) as usize,
            false => 0,
        };
        format!("v{}{}", self.value_count, ".".repeat(length)).into()
    }

    fn delete(&mut self) -> Write {
        let key = self.random_key();
        match self.random.chance(30) {
            // The range from this key to the last key `kN`.
            true => Write::Delete { key, range_end: "l".into() },
            false => Write::Delete { key, range_end: Bytes::new() },
        }
    }

    fn transaction(&mut self) -> (CommandLine, CallKind) {
        let guard = self.random.chance(70).then(|| {
            let key = self.random_key();
            let mod_revision = self.mod_revisions.get(&key).copied().unwrap_or(0);
            Guard { key, mod_revision }
        });
        // A transaction must not write a key twice, so the second write is to a key that the first
        // one cannot write.
        let mut writes = vec![self.put()];
        if self.random.chance(50) {
            let value = self.unique_value();
            writes.push(Write::Put { key: "m".into(), value });
        }
        if self.random.chance(20) {
            writes.push(Write::Delete { key: "n".into(), range_end: Bytes::new() });
        }
        self.write(guard, writes)
    }

    fn write(&mut self, guard: Option<Guard>, writes: Vec<Write>) -> (CommandLine, CallKind) {
        let line = match (&guard, writes.as_slice()) {
            (None, [write]) => CommandLine::new(etcdctl_args(write)),
            _ => txn_command(guard.as_ref(), &writes),
        };
        (line, CallKind::Recorded(Request::Write { guard, writes }))
    }

    fn read(&mut self) -> (CommandLine, CallKind) {
        let serializable = self.random.chance(40);
        let (key, range_end) = match self.random.chance(30) {
            true => (Bytes::from("k"), Bytes::from("l")),
            false => (self.random_key(), Bytes::new()),
        };
        let consistency = if serializable { "s" } else { "l" };
        let line = format!(
            "get {} {} --consistency={consistency}",
            bytes_to_string(&key),
            bytes_to_string(&range_end)
        );
        (CommandLine::new(line), CallKind::Recorded(Request::Read { key, range_end, serializable }))
    }

    /// Reads at one of the last revisions that a watcher has received. It may be compacted.
    fn read_at_revision(&mut self, watched: i64) -> (CommandLine, CallKind) {
        let (key, range_end) = (Bytes::from("k"), Bytes::from("n"));
        let at = (watched - log_uniform(&mut self.random, 1, 100) as i64).max(1);
        let line =
            format!("get {} {} --rev={at}", bytes_to_string(&key), bytes_to_string(&range_end));
        (CommandLine::new(line), CallKind::Recorded(Request::ReadAtRevision { key, range_end, at }))
    }

    /// Grants a lease, attaches a key to a lease, or renews or revokes one.
    fn lease_command(&mut self, now: Nanos) -> (CommandLine, CallKind) {
        let is_live = |lease: &Lease| {
            let end = lease.last_attempt + lease.ttl * 1_000 * MILLISECOND;
            lease.revoke_requested_at.is_none() && now < end
        };
        let live: Vec<usize> =
            (0..self.leases.len()).filter(|index| is_live(&self.leases[*index])).collect();
        let drawn = self.random.next_below(100);
        if live.is_empty() || drawn < 15 {
            return self.grant();
        }
        let index = live[self.random.next_below(live.len() as u64) as usize];
        let value = self.unique_value();
        let id = self.leases[index].id;
        match drawn {
            15..50 => {
                // Use few keys, so that they are often reattached to another lease or detached from
                // theirs.
                let key = format!("lease{}", self.random.next_below(4)).into();
                let write = Write::Put { key, value };
                let attached = if self.random.chance(80) { id } else { 0 };
                let line =
                    CommandLine::new(format!("{} --lease={attached:x}", etcdctl_args(&write)));
                let request = Request::Write { guard: None, writes: vec![write] };
                (line, CallKind::Recorded(request))
            }
            95.. => {
                self.leases[index].revoke_requested_at = Some(now);
                (CommandLine::new(format!("lease revoke {id:x}")), CallKind::Maintenance)
            }
            _ => self.renew(index),
        }
    }

    fn grant(&mut self) -> (CommandLine, CallKind) {
        let ttl = 1 + self.random.next_below(6);
        (CommandLine::new(format!("lease grant {ttl}")), CallKind::Grant)
    }

    fn renew(&mut self, index: usize) -> (CommandLine, CallKind) {
        let lease = &mut self.leases[index];
        lease.pending_renewals += 1;
        (
            CommandLine::new(format!("lease keep-alive --once {:x}", lease.id)),
            CallKind::Renew(index),
        )
    }

    /// A maintenance command that operators run occasionally. Only revisions that a watcher has
    /// received are compacted.
    fn maintenance(&mut self, watched: i64) -> (CommandLine, CallKind) {
        let line = match self.random.next_below(10) {
            0..6 if watched > 1 && !self.fills_quota => {
                let behind = log_uniform(&mut self.random, 1, 50) as i64 - 1;
                return (self.compact((watched - behind).max(1)), CallKind::Maintenance);
            }
            0..8 => "defrag".to_owned(),
            _ => QUERIES[self.random.next_below(QUERIES.len() as u64) as usize].to_owned(),
        };
        (CommandLine::new(line), CallKind::Maintenance)
    }

    fn compact(&mut self, revision: i64) -> CommandLine {
        self.compacted = self.compacted.max(revision);
        CommandLine::new(format!("compaction {revision}"))
    }

    /// Records that the command was started with this ID.
    pub fn on_start(&mut self, id: u64, call: PendingCall) {
        self.calls.insert(id, call.0);
    }

    /// Processes a command that has exited. `is_same_process` is true if the node was not restarted
    /// during the call. Returns `false` if the command does not belong to the load.
    pub fn on_exit(
        &mut self,
        id: u64,
        command: &Command,
        now: Nanos,
        is_same_process: bool,
    ) -> bool {
        let Some(Call { client, kind }) = self.calls.remove(&id) else { return false };
        let think_time_ms =
            log_uniform(&mut self.random, (self.think_time_ms / 10).max(1), self.think_time_ms * 3);
        self.clients[client].next_command_at =
            Some(now + self.min_think_time.max(think_time_ms * MILLISECOND));
        match kind {
            CallKind::Recorded(request) => {
                self.record(format!("client {client}"), request, command, now, is_same_process);
            }
            CallKind::Grant => {
                let index = self.record_grant(command, now);
                if let ClientRole::KeepAlive(kept) = &mut self.clients[client].role {
                    *kept = index;
                }
            }
            CallKind::Renew(index) => {
                self.leases[index].pending_renewals -= 1;
                self.record_renewal(index, command, now);
                let has_expired =
                    command.stdout_text().is_some_and(|text| text.contains("expired"));
                if has_expired && let ClientRole::KeepAlive(kept) = &mut self.clients[client].role {
                    *kept = None;
                }
            }
            CallKind::Maintenance => {}
        }
        if let ClientRole::KeepAlive(Some(index)) = self.clients[client].role {
            self.clients[client].next_command_at = Some(self.next_renewal(index, now));
        }
        true
    }

    /// When the client renews the lease again: usually early, and sometimes when the leader may
    /// already have proposed its revocation.
    fn next_renewal(&mut self, index: usize, now: Nanos) -> Nanos {
        let Lease { ttl, renewed_at, .. } = self.leases[index];
        let share = if self.random.chance(60) { 20 + self.random.next_below(40) } else { 100 };
        let due = renewed_at + (ttl * share * 10 + self.random.next_below(1_000)) * MILLISECOND;
        due.max(now + RETRY_DELAY)
    }

    /// Makes all idle keep-alive clients switch to lease `id`, and renew it immediately at `node`.
    pub fn renew_now(&mut self, id: i64, node: NodeNumber, now: Nanos) {
        let Some(index) = self.leases.iter().position(|lease| lease.id == id) else { return };
        for client in &mut self.clients {
            if client.role != ClientRole::Random && client.next_command_at.is_some() {
                *client = Client {
                    node,
                    next_command_at: Some(now),
                    role: ClientRole::KeepAlive(Some(index)),
                };
            }
        }
    }

    /// Records the lease that `command` was granted, if it succeeded. Returns its index.
    pub fn record_grant(&mut self, command: &Command, now: Nanos) -> Option<usize> {
        let (id, ttl) = command.stdout_text().as_deref().and_then(parse_lease_grant)?;
        self.leases.push(Lease::granted(id, ttl, command.started_at, now));
        Some(self.leases.len() - 1)
    }

    /// Records that `command` tried to renew the lease at `index`.
    pub fn record_renewal(&mut self, index: usize, command: &Command, now: Nanos) {
        let lease = &mut self.leases[index];
        lease.last_attempt = now;
        // etcdctl also succeeds if the lease has expired.
        if command.stdout_text().is_some_and(|text| text.contains("keepalived")) {
            lease.renewed_at = lease.renewed_at.max(command.started_at);
            lease.successful_renewals.push(command.started_at..=now);
        }
    }

    /// Records the request and the outcome of `command` in the history.
    pub fn record(
        &mut self,
        client: String,
        request: Request,
        command: &Command,
        now: Nanos,
        is_same_process: bool,
    ) {
        let outcome = outcome(&request, command);
        self.record_mod_revisions(&request, &outcome);
        let process = u64::from(command.node) * 1_000_000 + command.process_start_count;
        self.operations.push(Operation {
            client,
            process: is_same_process.then_some(process),
            request,
            started_at: Duration::from_nanos(command.started_at),
            completed_at: Duration::from_nanos(now),
            outcome,
        });
    }

    fn record_mod_revisions(&mut self, request: &Request, outcome: &Outcome) {
        let Outcome::Completed { revision, response } = outcome else { return };
        match (request, response) {
            (Request::Write { writes, .. }, ResponseBody::Written { .. }) => {
                for write in writes {
                    if let Write::Put { key, .. } = write {
                        self.mod_revisions.insert(key.clone(), *revision);
                    }
                }
            }
            (Request::Read { .. }, ResponseBody::Read { kvs, .. }) => {
                self.mod_revisions.extend(kvs.iter().map(|kv| (kv.key.clone(), kv.mod_revision)));
            }
            _ => {}
        }
    }
}

/// A command that is to be started now.
pub struct DueCommand {
    pub node: NodeNumber,
    pub line: CommandLine,
    pub call: PendingCall,
}

/// What [`Load::on_start`] needs to know about the command.
pub struct PendingCall(Call);

fn bytes_to_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn etcdctl_args(write: &Write) -> String {
    match write {
        Write::Put { key, value } => {
            format!("put {} {} --prev-kv", bytes_to_string(key), bytes_to_string(value))
        }
        Write::Delete { key, range_end } => {
            let range = if range_end.is_empty() { "" } else { "--range" };
            format!("del {} {} {range} --prev-kv", bytes_to_string(key), bytes_to_string(range_end))
        }
    }
}

/// A transaction as etcdctl reads it: compares, operations, and operations if a compare fails.
fn txn_command(guard: Option<&Guard>, writes: &[Write]) -> CommandLine {
    let mut input = Vec::new();
    if let Some(Guard { key, mod_revision }) = guard {
        input.push(format!("mod(\"{}\") = \"{mod_revision}\"", bytes_to_string(key)));
    }
    input.push(String::new());
    input.extend(writes.iter().map(etcdctl_args));
    input.push(String::new());
    input.extend(guard.map(|guard| format!("get {}", bytes_to_string(&guard.key))));
    input.push(String::new());
    CommandLine { text: "txn".to_owned(), input: Some(input) }
}

/// The id and the TTL in seconds from `lease 694d... granted with TTL(5s)`.
pub(crate) fn parse_lease_grant(text: &str) -> Option<(i64, u64)> {
    let rest = text.strip_prefix("lease ")?;
    let (id, rest) = rest.split_once(" granted with TTL(")?;
    let ttl = rest.split_once("s)")?.0;
    Some((i64::from_str_radix(id, 16).ok()?, ttl.parse().ok()?))
}

fn outcome(request: &Request, command: &Command) -> Outcome {
    let answered = match request {
        Request::Write { guard: None, writes } if writes.len() == 1 => match &writes[0] {
            Write::Put { .. } => command.reply().and_then(|reply: PutResponse| {
                write_outcome(reply.header, vec![reply.prev_kv.into_iter().collect()])
            }),
            Write::Delete { .. } => command.reply().and_then(|reply: DeleteRangeResponse| {
                write_outcome(reply.header, vec![reply.prev_kvs])
            }),
        },
        Request::Write { .. } => command.reply().and_then(txn_outcome),
        Request::Read { .. } | Request::ReadAtRevision { .. } => {
            command.reply().and_then(|reply: RangeResponse| {
                let response = ResponseBody::Read { kvs: reply.kvs, count: reply.count };
                Some(Outcome::Completed { revision: reply.header?.revision, response })
            })
        }
    };
    answered.unwrap_or(Outcome::Unknown)
}

fn write_outcome(
    header: Option<ResponseHeader>,
    previous: Vec<Vec<coracle_core::api::mvccpb::KeyValue>>,
) -> Option<Outcome> {
    Some(Outcome::Completed {
        revision: header?.revision,
        response: ResponseBody::Written { previous },
    })
}

fn txn_outcome(reply: TxnResponse) -> Option<Outcome> {
    let previous = reply.responses.into_iter().map(|operation| match operation.response {
        Some(Response::ResponsePut(put)) => put.prev_kv.into_iter().collect(),
        Some(Response::ResponseDeleteRange(delete)) => delete.prev_kvs,
        Some(Response::ResponseRange(range)) => range.kvs,
        _ => Vec::new(),
    });
    let mut previous: Vec<Vec<_>> = previous.collect();
    if reply.succeeded {
        return write_outcome(reply.header, previous);
    }
    let current = previous.pop().and_then(|mut kvs| kvs.pop());
    let response = ResponseBody::GuardFailed { current };
    Some(Outcome::Completed { revision: reply.header?.revision, response })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_etcdctl_for_a_lease_is_parsed() {
        let output = "lease 694d71ddacfda21f granted with TTL(10s)\n";
        assert_eq!(parse_lease_grant(output), Some((0x694d_71dd_acfd_a21f, 10)));
        assert_eq!(parse_lease_grant("Error: etcdserver: request timed out"), None);
    }
}
