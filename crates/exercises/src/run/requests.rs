//! Carries the clients' requests to the nodes and the answers back, as etcd's JSON gateway does.

use coracle_core::api::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestRange};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    LeaseGrantRequest, RangeRequest, TxnRequest, TxnResponse, WatchRequest,
};
use coracle_gateway::{ErrorForm, error_line, http_status};
use coracle_lab::protocol::{Body, Method, NodeNumber};
use coracle_lessons::exercise::Failure;

use super::{Checked, Due, HeldWrite, Run};
use crate::Millis;
use crate::checkers::Occasion;
use crate::cluster::NODES;
use crate::describe::{self, decoded};
use crate::event::{Course, Kind, Lane, Words};
use crate::journal::Exchange;
use crate::label;
use crate::sandbox::{Client, Input, Request};
use crate::schedule::{Aim, Effect, Loss};

const METHODS: [Method; 8] = [
    Method::Range,
    Method::Put,
    Method::DeleteRange,
    Method::Txn,
    Method::Watch,
    Method::LeaseGrant,
    Method::LeaseRevoke,
    Method::LeaseKeepAlive,
];
const CONNECTIONS_MAX: u64 = 3_000;
/// Outages outlast all leases, so longer leases would make the search slow.
const TTL_MAX: i64 = 5;
/// The nodes grant no shorter lease.
const TTL_MIN: i64 = 2;
const JITTER: Millis = 5;
/// It is longer than short work, and too short for the client to try another node.
const SLOW_TIME: Millis = 600;
/// After this time, a client notices a broken connection. Other clients can write meanwhile.
const BREAK_TIME: Millis = 150;

/// An HTTP request whose response has not ended.
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) node: NodeNumber,
    /// The fault that is aimed at it, until that happens.
    pub(super) effect: Option<Effect>,
    id: u32,
    line: Option<u32>,
    pub(super) is_of_lock: bool,
    pub(super) method: Method,
    gateway: &'static coracle_gateway::Method,
    pub(super) data: Vec<u8>,
    /// Its row in the journal. Requests that the client library makes by itself have none.
    pub(super) row: Option<usize>,
}

impl Connection {
    /// An error is a sentence.
    fn new(client: Client, request: &Request) -> Result<Connection, String> {
        let Request { id, node, ref path, line, is_of_lock, .. } = *request;
        let refusal = || format!("Exercises support keys, leases and watches, but not {path}.");
        let gateway = coracle_gateway::find(path).filter(|_| NODES.contains(&node));
        let gateway = gateway.ok_or_else(refusal)?;
        let method = METHODS.into_iter().find(|method| method.name() == gateway.name());
        let method = method.ok_or_else(refusal)?;
        let data = gateway.request(request.body.as_bytes());
        let data = data.map_err(|error| format!("etcd cannot parse this request: {error}."))?;
        Ok(Connection {
            client,
            node,
            effect: None,
            id,
            line,
            is_of_lock,
            method,
            gateway,
            data,
            row: None,
        })
    }

    fn is_write(&self) -> bool {
        if self.method != Method::Txn {
            return matches!(self.method, Method::Put | Method::DeleteRange);
        }
        let TxnRequest { success, failure, .. } = decoded(&self.data);
        success.iter().chain(&failure).any(|it| !matches!(it.request, Some(RequestRange(_))))
    }

    fn may_delete(&self) -> bool {
        if self.method != Method::Txn {
            return matches!(self.method, Method::DeleteRange | Method::LeaseRevoke);
        }
        let TxnRequest { success, failure, .. } = decoded(&self.data);
        success.iter().chain(&failure).any(|it| matches!(it.request, Some(RequestDeleteRange(_))))
    }

    fn watched_key(&self) -> Option<Vec<u8>> {
        let request: WatchRequest = (self.method == Method::Watch).then(|| decoded(&self.data))?;
        match request.request_union? {
            RequestUnion::CreateRequest(watch) => Some(watch.key.into()),
            _ => None,
        }
    }
}

impl Run {
    pub(super) fn request(&mut self, client: Client, request: &Request) -> Checked {
        let connection = Connection::new(client, request);
        let connection = connection.map_err(|sentence| Failure { sentence, line: request.line })?;
        let aim = Aim::BeforeWriteOf { client, nth: self.processes[client.0].writes + 1 };
        if connection.is_write() && self.pauses_before(client, aim) {
            self.after(self.beyond_leases(), Due::Write(client, HeldWrite::Request(connection)));
        } else if connection.is_write() && self.waits_for_rival(client) {
            self.hold_for_rival(HeldWrite::Request(connection));
        } else {
            self.submit(connection)?;
        }
        Ok(())
    }

    pub(super) fn submit(&mut self, mut connection: Connection) -> Checked {
        let Connection { client, id, line, method, .. } = connection;
        self.admit(&connection).map_err(|sentence| Failure { sentence, line })?;
        if !self.is_background(&connection) {
            let request = describe::request(method, &connection.data);
            let label = match connection.is_of_lock && connection.is_write() {
                true => "ask for the lock".to_owned(),
                false => label::request(method, &connection.data, self.plan.subject),
            };
            let is_detail = connection.is_of_lock && !connection.is_write();
            let kind = Kind::Request { to: Lane::Store, course: Course::Open };
            let row =
                self.record_of(client, kind, Words::new(&request, &label).sent_by(client), line);
            row.exchange = Some(Exchange { request, is_detail, ..Exchange::default() });
            connection.row = Some(row.number);
        }
        if self.processes[client.0].is_cut || !self.cluster.is_up(connection.node) {
            let delay = 2 * self.processes[client.0].delay;
            self.journal.fail(connection.row, self.now + delay, "no connection");
            self.after(delay, Due::Input(client, Input::Broken { id, is_refused: true }));
            return Ok(());
        }
        if connection.row.is_some() {
            if connection.may_delete() {
                self.checker.settled(client);
            }
            let aims = self.count(&connection);
            connection.effect = self.schedule.take(&aims);
        }
        self.send(connection);
        Ok(())
    }

    /// Counts a request, and returns the aims that hit it.
    fn count(&mut self, connection: &Connection) -> Vec<Aim> {
        let client = connection.client;
        let process = &mut self.processes[client.0];
        self.counts.requests += 1;
        let mut aims = vec![Aim::Request(self.counts.requests)];
        aims.extend((connection.method == Method::Range).then_some(Aim::ReadOf(client)));
        if connection.is_write() {
            self.counts.writes += 1;
            process.writes += 1;
            aims.push(Aim::Write(self.counts.writes));
            aims.push(Aim::WriteOf { client, nth: process.writes });
            aims.extend(process.has_used_tool.then_some(Aim::WriteAfterTool));
        }
        aims
    }

    fn admit(&mut self, connection: &Connection) -> Result<(), String> {
        self.counts.connections += 1;
        if self.counts.connections > CONNECTIONS_MAX {
            return Err(format!(
                "The code was stopped after {CONNECTIONS_MAX} requests. Look for an infinite loop."
            ));
        }
        if connection.method == Method::LeaseGrant {
            let LeaseGrantRequest { ttl, .. } = decoded(&connection.data);
            if ttl > TTL_MAX {
                return Err(format!(
                    "This lease lasts {ttl} s, but exercises allow {TTL_MAX} s: pass {{ ttl: 2 }}."
                ));
            }
            self.longest_lease = self.longest_lease.max(ttl.max(TTL_MIN) as Millis * 1000);
        }
        Ok(())
    }

    /// Whether it renews a lease or revokes a lost one, probes a node, or tests an open watch.
    fn is_background(&self, new: &Connection) -> bool {
        match new.method {
            Method::LeaseKeepAlive => true,
            Method::LeaseRevoke => new.line.is_none(),
            Method::Range => decoded::<RangeRequest>(&new.data).count_only,
            Method::Watch => {
                let mut own = self.connections.values().filter(|it| it.client == new.client);
                own.any(|open| open.watched_key() == new.watched_key())
            }
            _ => false,
        }
    }

    fn send(&mut self, connection: Connection) {
        let Connection { client, node, method, effect, row, .. } = connection;
        let call = self.counts.connections;
        let is_lost = effect == Some(Effect::Connection(Loss::Request));
        let is_late = effect == Some(Effect::Connection(Loss::Delay));
        let delay = self.processes[client.0].delay;
        let mut arrives = self.now + delay + self.random_below(JITTER);
        let is_slow = match self.schedule.has_long_work {
            true => connection.is_write() && self.counts.writes == 2,
            false => method == Method::Watch && self.schedule.number == 0,
        };
        let is_slow = is_slow && row.is_some() && self.checker.has_slow_requests()
            || effect == Some(Effect::Slow);
        if is_slow {
            arrives += SLOW_TIME;
        }
        if is_late {
            // The client has time to read once more, but its second request comes later.
            arrives += BREAK_TIME + delay + JITTER;
        }
        if let Some(exchange) = self.journal.exchange(row) {
            exchange.is_slow = is_slow;
            exchange.loss = is_lost.then_some(Loss::Request).or(is_late.then_some(Loss::Delay));
        }
        if !is_lost {
            let body = Body::Rpc { call, method, data: connection.data.clone() };
            self.cluster.send(arrives, client.number(), node, body);
            self.cluster.send(arrives, client.number(), node, Body::RpcHalfClose { call });
        }
        self.connections.insert(call, connection);
        if is_lost || is_late {
            self.disturb(Some(client), arrives - self.now);
            self.break_connection(call);
        }
    }

    pub(super) fn cancel(&mut self, client: Client, id: u32) {
        for call in self.calls_where(|it| it.client == client && it.id == id) {
            self.journal.fail(self.connections[&call].row, self.now, "no response");
            self.close(call);
        }
    }

    pub(super) fn calls_where(&self, wanted: impl Fn(&Connection) -> bool) -> Vec<u64> {
        self.connections.iter().filter(|(_, it)| wanted(it)).map(|(call, _)| *call).collect()
    }

    /// Ends a watch at its node. Other requests may still take effect.
    fn close(&mut self, call: u64) {
        let Some(connection) = self.connections.remove(&call) else { return };
        let Connection { client, node, method, .. } = connection;
        if method == Method::Watch {
            let arrives = self.now + self.processes[client.0].delay + JITTER;
            self.cluster.send(arrives, client.number(), node, Body::RpcCancel { call });
        }
        self.abandoned.insert(call, connection);
    }

    pub(super) fn break_connection(&mut self, call: u64) {
        let Some(connection) = self.connections.get(&call) else { return };
        let Connection { client, id, row, .. } = *connection;
        let text = if connection.is_write() { "error: outcome unknown" } else { "no response" };
        self.close(call);
        self.journal.fail(row, self.now + BREAK_TIME, text);
        self.after(BREAK_TIME, Due::Input(client, Input::Broken { id, is_refused: false }));
    }

    pub(super) fn take_reply(&mut self, call: u64, data: &[u8]) {
        self.record_reply(call, data);
        let Some(connection) = self.connections.get(&call) else { return };
        let Connection { client, id, method, gateway, row, is_of_lock, .. } = *connection;
        match (method, row) {
            (Method::Range, Some(_)) => self.write(Occasion::Read),
            (Method::Watch, Some(row)) => {
                self.checker.watches(client);
                if !is_of_lock {
                    self.record_report(client, row, data);
                }
            }
            (Method::Txn, _) if !decoded::<TxnResponse>(data).succeeded => {
                self.note_conflict(client)
            }
            _ => {}
        }
        let mut body = gateway.reply(data).unwrap_or_default();
        if gateway.server_streams() {
            body = format!("{{\"result\":{body}}}\n");
        }
        let is_last = method != Method::Watch;
        self.answer(call, Input::Answer { id, status: http_status(0), body, is_last });
    }

    pub(super) fn take_error(&mut self, call: u64, code: u32, message: &str) {
        self.record_error(call, message);
        let Some(&Connection { id, .. }) = self.connections.get(&call) else { return };
        let body = error_line(code, message, ErrorForm::Current);
        self.answer(call, Input::Answer { id, status: http_status(code), body, is_last: true });
    }

    fn answer(&mut self, call: u64, answer: Input) {
        let Some(connection) = self.connections.get_mut(&call) else { return };
        let client = connection.client;
        match connection.effect.take() {
            Some(Effect::Connection(_)) => {
                self.disturb(Some(client), BREAK_TIME);
                return self.break_connection(call);
            }
            Some(Effect::Outage(outage)) => self.strike(client, outage),
            Some(Effect::Slow | Effect::Lasts(_) | Effect::NoticedPause) | None => {}
        }
        if matches!(answer, Input::Answer { is_last: true, .. }) {
            self.connections.remove(&call);
        }
        self.after(self.processes[client.0].delay, Due::Input(client, answer));
    }
}
