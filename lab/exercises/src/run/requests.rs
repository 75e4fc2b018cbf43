//! Forwards the clients' requests to the nodes and the responses back, like etcd's JSON gateway.

use coracle_core::api::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestRange};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    LeaseGrantRequest, RangeRequest, TxnRequest, TxnResponse, WatchRequest,
};
use coracle_gateway::{ErrorFormat, error_line, http_status};
use coracle_lab::protocol::{Body, Method, NodeNumber};
use coracle_lessons::exercise::Failure;

use super::{HeldWrite, Run, RunResult, ScheduledEvent};
use crate::Millis;
use crate::checkers::WritePoint;
use crate::cluster::NODES;
use crate::describe::{self, decode_or_default};
use crate::event::{Delivery, EventKind, EventText, Lane};
use crate::journal::RequestRecord;
use crate::label;
use crate::sandbox::{Client, Input, Request};
use crate::schedule::{ConnectionLoss, FaultEffect, Trigger};

const SUPPORTED_METHODS: [Method; 8] = [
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
/// The maximum lease TTL in seconds. Each outage lasts until all leases have expired, so longer
/// TTLs would slow down the runs.
const TTL_MAX: i64 = 5;
/// The minimum lease TTL that the nodes grant, in seconds.
const TTL_MIN: i64 = 2;
const JITTER: Millis = 5;
/// The extra delay of a slow request: longer than a short `work()`, but too short for the client to
/// fail over to another node.
const SLOW_REQUEST_DELAY: Millis = 600;
/// How long a client takes to notice a broken connection. Other clients can write meanwhile.
const BREAK_DETECTION_TIME: Millis = 150;

/// An HTTP request whose response is not complete yet.
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) node: NodeNumber,
    /// The fault to inject into this request; `None` once it has been injected.
    pub(super) effect: Option<FaultEffect>,
    id: u32,
    line: Option<u32>,
    pub(super) is_lock_request: bool,
    pub(super) method: Method,
    gateway: &'static coracle_gateway::Method,
    pub(super) data: Vec<u8>,
    /// The request's journal row. `None` for background requests of the client library.
    pub(super) row: Option<usize>,
}

impl Connection {
    /// Parses a gateway request. The error is a message for the student.
    fn new(client: Client, request: &Request) -> Result<Connection, String> {
        let Request { id, node, ref path, line, is_of_lock: is_lock_request, .. } = *request;
        let rejection = || format!("Exercises support keys, leases and watches, but not {path}.");
        let gateway = coracle_gateway::find(path).filter(|_| NODES.contains(&node));
        let gateway = gateway.ok_or_else(rejection)?;
        let method = SUPPORTED_METHODS.into_iter().find(|method| method.name() == gateway.name());
        let method = method.ok_or_else(rejection)?;
        let data = gateway.request_from_json(request.body.as_bytes());
        let data = data.map_err(|error| format!("etcd cannot parse this request: {error}."))?;
        Ok(Connection {
            client,
            node,
            effect: None,
            id,
            line,
            is_lock_request,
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
        let TxnRequest { success, failure, .. } = decode_or_default(&self.data);
        success.iter().chain(&failure).any(|it| !matches!(it.request, Some(RequestRange(_))))
    }

    fn may_delete(&self) -> bool {
        if self.method != Method::Txn {
            return matches!(self.method, Method::DeleteRange | Method::LeaseRevoke);
        }
        let TxnRequest { success, failure, .. } = decode_or_default(&self.data);
        success.iter().chain(&failure).any(|it| matches!(it.request, Some(RequestDeleteRange(_))))
    }

    fn watched_key(&self) -> Option<Vec<u8>> {
        let request: WatchRequest =
            (self.method == Method::Watch).then(|| decode_or_default(&self.data))?;
        match request.request_union? {
            RequestUnion::CreateRequest(watch) => Some(watch.key.into()),
            _ => None,
        }
    }
}

impl Run {
    pub(super) fn handle_request(&mut self, client: Client, request: &Request) -> RunResult {
        let connection = Connection::new(client, request);
        let connection = connection.map_err(|sentence| Failure { sentence, line: request.line })?;
        let trigger = Trigger::BeforeWriteOf { client, nth: self.processes[client.0].writes + 1 };
        if connection.is_write() && self.pause_if_triggered(client, trigger) {
            self.schedule_in(
                self.lease_expiry_time(),
                ScheduledEvent::Write(client, HeldWrite::Request(connection)),
            );
        } else if connection.is_write() && self.should_hold_write(client) {
            self.hold_write(HeldWrite::Request(connection));
        } else {
            self.submit(connection)?;
        }
        Ok(())
    }

    pub(super) fn submit(&mut self, mut connection: Connection) -> RunResult {
        let Connection { client, id, line, method, .. } = connection;
        self.check_limits(&connection).map_err(|sentence| Failure { sentence, line })?;
        if !self.is_background(&connection) {
            let request = describe::request(method, &connection.data);
            let label = match connection.is_lock_request && connection.is_write() {
                true => "ask for the lock".to_owned(),
                false => label::request(method, &connection.data, self.plan.main_key),
            };
            let is_lock_internal = connection.is_lock_request && !connection.is_write();
            let kind = EventKind::Request { to: Lane::Store, course: Delivery::Open };
            let row = self.record_for_client(
                client,
                kind,
                EventText::new(&request, &label).sent_by(client),
                line,
            );
            row.request_record =
                Some(RequestRecord { request, is_lock_internal, ..RequestRecord::default() });
            connection.row = Some(row.number);
        }
        if self.processes[client.0].is_isolated || !self.cluster.is_up(connection.node) {
            let delay = 2 * self.processes[client.0].network_delay;
            self.journal.record_error(connection.row, self.now + delay, "no connection");
            self.schedule_in(
                delay,
                ScheduledEvent::Input(client, Input::Broken { id, is_refused: true }),
            );
            return Ok(());
        }
        if connection.row.is_some() {
            if connection.may_delete() {
                self.checker.on_grace_period_end(client);
            }
            let triggers = self.count_request(&connection);
            connection.effect = self.schedule.take_triggered(&triggers);
        }
        self.send(connection);
        Ok(())
    }

    /// Counts a request, and returns the fault triggers that it matches.
    fn count_request(&mut self, connection: &Connection) -> Vec<Trigger> {
        let client = connection.client;
        let process = &mut self.processes[client.0];
        self.counts.requests += 1;
        let mut triggers = vec![Trigger::Request(self.counts.requests)];
        triggers.extend((connection.method == Method::Range).then_some(Trigger::ReadOf(client)));
        if connection.is_write() {
            self.counts.writes += 1;
            process.writes += 1;
            triggers.push(Trigger::Write(self.counts.writes));
            triggers.push(Trigger::WriteOf { client, nth: process.writes });
            triggers.extend(process.has_used_tool.then_some(Trigger::WriteAfterTool));
        }
        triggers
    }

    fn check_limits(&mut self, connection: &Connection) -> Result<(), String> {
        self.counts.connections += 1;
        if self.counts.connections > CONNECTIONS_MAX {
            return Err(format!(
                "The code was stopped after {CONNECTIONS_MAX} requests. Look for an infinite loop."
            ));
        }
        if connection.method == Method::LeaseGrant {
            let LeaseGrantRequest { ttl, .. } = decode_or_default(&connection.data);
            if ttl > TTL_MAX {
                return Err(format!(
                    "This lease lasts {ttl} s, but exercises allow {TTL_MAX} s: pass {{ ttl: 2 }}."
                ));
            }
            self.longest_lease_ttl = self.longest_lease_ttl.max(ttl.max(TTL_MIN) as Millis * 1000);
        }
        Ok(())
    }

    /// Whether the client library made this request in the background: a keep-alive, the revocation
    /// of a lost lease, a probe of a node, or a liveness check of an open watch.
    fn is_background(&self, new: &Connection) -> bool {
        match new.method {
            Method::LeaseKeepAlive => true,
            Method::LeaseRevoke => new.line.is_none(),
            Method::Range => decode_or_default::<RangeRequest>(&new.data).count_only,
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
        let is_lost = effect == Some(FaultEffect::Connection(ConnectionLoss::Request));
        let is_late = effect == Some(FaultEffect::Connection(ConnectionLoss::Delay));
        let delay = self.processes[client.0].network_delay;
        let mut arrives = self.now + delay + self.random_below(JITTER);
        let is_slow = match self.schedule.has_long_work {
            true => connection.is_write() && self.counts.writes == 2,
            false => method == Method::Watch && self.schedule.number == 0,
        };
        let is_slow = is_slow && row.is_some() && self.checker.has_slow_requests()
            || effect == Some(FaultEffect::SlowRequest);
        if is_slow {
            arrives += SLOW_REQUEST_DELAY;
        }
        if is_late {
            // The delayed write arrives after the client's next read, but before the request after
            // that.
            arrives += BREAK_DETECTION_TIME + delay + JITTER;
        }
        if let Some(exchange) = self.journal.request_record(row) {
            exchange.is_slow = is_slow;
            exchange.loss = is_lost
                .then_some(ConnectionLoss::Request)
                .or(is_late.then_some(ConnectionLoss::Delay));
        }
        if !is_lost {
            let body = Body::Rpc { call, method, data: connection.data.clone() };
            self.cluster.send(arrives, client.node_number(), node, body);
            self.cluster.send(arrives, client.node_number(), node, Body::RpcHalfClose { call });
        }
        self.connections.insert(call, connection);
        if is_lost || is_late {
            self.record_fault(Some(client), arrives - self.now);
            self.break_connection(call);
        }
    }

    pub(super) fn cancel(&mut self, client: Client, id: u32) {
        for call in self.calls_where(|it| it.client == client && it.id == id) {
            self.journal.record_error(self.connections[&call].row, self.now, "no response");
            self.close(call);
        }
    }

    pub(super) fn calls_where(&self, predicate: impl Fn(&Connection) -> bool) -> Vec<u64> {
        self.connections.iter().filter(|(_, it)| predicate(it)).map(|(call, _)| *call).collect()
    }

    /// Closes a connection. This cancels a watch at its node; other requests may still take effect.
    fn close(&mut self, call: u64) {
        let Some(connection) = self.connections.remove(&call) else { return };
        let Connection { client, node, method, .. } = connection;
        if method == Method::Watch {
            let arrives = self.now + self.processes[client.0].network_delay + JITTER;
            self.cluster.send(arrives, client.node_number(), node, Body::RpcCancel { call });
        }
        self.closed_connections.insert(call, connection);
    }

    pub(super) fn break_connection(&mut self, call: u64) {
        let Some(connection) = self.connections.get(&call) else { return };
        let Connection { client, id, row, .. } = *connection;
        let text = if connection.is_write() { "error: outcome unknown" } else { "no response" };
        self.close(call);
        self.journal.record_error(row, self.now + BREAK_DETECTION_TIME, text);
        self.schedule_in(
            BREAK_DETECTION_TIME,
            ScheduledEvent::Input(client, Input::Broken { id, is_refused: false }),
        );
    }

    pub(super) fn handle_reply(&mut self, call: u64, data: &[u8]) {
        self.record_reply(call, data);
        let Some(connection) = self.connections.get(&call) else { return };
        let Connection { client, id, method, gateway, row, is_lock_request, .. } = *connection;
        match (method, row) {
            (Method::Range, Some(_)) => self.write_as_exercise(WritePoint::AfterRead),
            (Method::Watch, Some(row)) => {
                self.checker.on_watch(client);
                if !is_lock_request {
                    self.record_watch_events(client, row, data);
                }
            }
            (Method::Txn, _) if !decode_or_default::<TxnResponse>(data).succeeded => {
                self.record_conflict(client)
            }
            _ => {}
        }
        let mut body = gateway.reply_to_json(data).unwrap_or_default();
        if gateway.server_streams() {
            body = format!("{{\"result\":{body}}}\n");
        }
        let is_last = method != Method::Watch;
        self.respond(call, Input::Answer { id, status: http_status(0), body, is_last });
    }

    pub(super) fn handle_error(&mut self, call: u64, code: u32, message: &str) {
        self.record_error(call, message);
        let Some(&Connection { id, .. }) = self.connections.get(&call) else { return };
        let body = error_line(code, message, ErrorFormat::Current);
        self.respond(call, Input::Answer { id, status: http_status(code), body, is_last: true });
    }

    fn respond(&mut self, call: u64, response: Input) {
        let Some(connection) = self.connections.get_mut(&call) else { return };
        let client = connection.client;
        match connection.effect.take() {
            Some(FaultEffect::Connection(_)) => {
                self.record_fault(Some(client), BREAK_DETECTION_TIME);
                return self.break_connection(call);
            }
            Some(FaultEffect::Outage(outage)) => self.schedule_outage(client, outage),
            Some(
                FaultEffect::SlowRequest
                | FaultEffect::WorkDuration(_)
                | FaultEffect::DetectablePause,
            )
            | None => {}
        }
        if matches!(response, Input::Answer { is_last: true, .. }) {
            self.connections.remove(&call);
        }
        self.schedule_in(
            self.processes[client.0].network_delay,
            ScheduledEvent::Input(client, response),
        );
    }
}
