//! Records recent calls, transactions, watchers and leases for the web UI's diagrams. It decodes
//! the packets between clients and nodes, and does not affect the run.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use coracle_core::api::coraclepb::{PeerRequest, peer_request};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, LeaseGrantResponse, LeaseKeepAliveResponse,
    PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse, WatchRequest, WatchResponse,
};
use coracle_core::api::mvccpb::event::EventType;

use super::diagram::DiagramRecorder;
use super::entry_labels::EntryLabels;
use super::operations::OperationHistory;
use crate::describe::labels::{self, key_range};
use crate::protocol::queries::activity::{
    Activity, Call, LeaseActivity, Reply, RequestOrigin, Transaction, WatchEvent, Watcher,
};
use crate::protocol::{Body, CLIENT, ClientCall, MessageKind, Method, Nanos, NodeNumber};

/// The maximum number of recorded calls, transactions, watchers and leases, and of events per
/// watcher.
const HISTORY_MAX: usize = 20;
/// The maximum number of open calls that are tracked.
const OPEN_CALLS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct ActivityRecorder {
    pub(super) entry_labels: EntryLabels,
    pub(super) diagram: DiagramRecorder,
    pub(super) operations: OperationHistory,
    open_calls: BTreeMap<ClientCall, (RequestOrigin, Method)>,
    calls: VecDeque<(ClientCall, Call)>,
    transactions: VecDeque<(ClientCall, Transaction)>,
    watchers: VecDeque<(ClientCall, Watcher)>,
    leases: VecDeque<LeaseActivity>,
}

pub(super) fn decode<T: prost::Message + Default>(data: &[u8]) -> T {
    T::decode(Bytes::copy_from_slice(data)).unwrap_or_default()
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Appends an element. If the list is full, it first evicts the oldest element for which
/// `is_evictable` holds, or else the oldest of all.
fn push_bounded<T>(list: &mut VecDeque<T>, element: T, is_evictable: impl Fn(&T) -> bool) {
    if list.len() == HISTORY_MAX {
        list.remove(list.iter().position(is_evictable).unwrap_or(0));
    }
    list.push_back(element);
}

fn find_by_call<T>(list: &mut VecDeque<(ClientCall, T)>, caller: ClientCall) -> Option<&mut T> {
    list.iter_mut().rev().find(|(call, _)| *call == caller).map(|(_, it)| it)
}

impl ActivityRecorder {
    pub(super) fn activity(&self) -> Activity {
        fn clone_values<T: Clone>(list: &VecDeque<(ClientCall, T)>) -> Vec<T> {
            list.iter().map(|(_, it)| it.clone()).collect()
        }
        Activity {
            calls: clone_values(&self.calls),
            transactions: clone_values(&self.transactions),
            watchers: clone_values(&self.watchers),
            leases: self.leases.iter().cloned().collect(),
        }
    }

    /// Records the request that opens a call.
    pub(super) fn on_request(
        &mut self,
        call: u64,
        origin: RequestOrigin,
        method: Method,
        data: &[u8],
    ) {
        let caller = (origin.client, call);
        if self.open_calls.len() == OPEN_CALLS_MAX {
            // Streams can stay open for the whole run.
            let is_stream = |method| matches!(method, Method::Watch | Method::LeaseKeepAlive);
            self.open_calls.retain(|_, (_, method)| is_stream(*method));
            if self.open_calls.len() == OPEN_CALLS_MAX {
                self.open_calls.pop_first();
            }
        }
        self.open_calls.insert(caller, (origin, method));
        self.operations.on_request(call, origin, method, data);
        let label = method.name().to_owned();
        let mut call = Call { origin, method, label, range: None, revision: 0, reply: None };
        match method {
            Method::Watch => return self.record_watch(caller, origin, decode(data)),
            Method::LeaseKeepAlive | Method::Snapshot => return,
            Method::Put => {
                let put: PutRequest = decode(data);
                let entry = labels::format_key_value(&put.key, &put.value);
                (call.label, call.range) = (format!("put {entry}"), Some(key_range(&put.key, &[])));
                self.entry_labels.on_request(caller, entry);
            }
            Method::Range => {
                let get: RangeRequest = decode(data);
                let range = key_range(&get.key, &get.range_end);
                call.label = labels::format_range_command("get", &range);
                (call.range, call.revision) = (Some(range), get.revision);
            }
            Method::DeleteRange => {
                let del: DeleteRangeRequest = decode(data);
                let range = key_range(&del.key, &del.range_end);
                (call.label, call.range) =
                    (labels::format_range_command("del", &range), Some(range));
                self.entry_labels.on_request(caller, call.label.clone());
            }
            Method::Txn => {
                call.label = "txn".to_owned();
                self.record_txn(caller, origin, &decode(data));
            }
            _ => {}
        }
        if origin.command.is_some() {
            push_bounded(&mut self.calls, (caller, call), |_| true);
        }
    }

    fn record_txn(&mut self, caller: ClientCall, origin: RequestOrigin, request: &TxnRequest) {
        let transaction = Transaction {
            origin,
            comparisons: request.compare.iter().map(labels::comparison).collect(),
            success: request.success.iter().map(labels::format_operation).collect(),
            failure: request.failure.iter().map(labels::format_operation).collect(),
            ..Transaction::default()
        };
        // Simulated clients write often, and must not evict the terminal's transactions.
        push_bounded(&mut self.transactions, (caller, transaction), |((client, _), _)| {
            *client != CLIENT
        });
    }

    fn record_watch(&mut self, caller: ClientCall, origin: RequestOrigin, request: WatchRequest) {
        let Some(RequestUnion::CreateRequest(create)) = request.request_union else { return };
        let range = key_range(&create.key, &create.range_end);
        let is_same = |(_, it): &&mut (ClientCall, Watcher)| {
            (it.origin.client, it.origin.command, &it.range)
                == (origin.client, origin.command, &range)
        };
        if let Some((call, watcher)) = self.watchers.iter_mut().find(is_same) {
            (*call, watcher.origin.node) = (caller, origin.node);
            (watcher.closed, watcher.compacted) = (None, 0);
            return;
        }
        let watcher = Watcher { origin, range, start: create.start_revision, ..Watcher::default() };
        push_bounded(&mut self.watchers, (caller, watcher), |(_, watcher)| {
            watcher.closed.is_some()
        });
    }

    /// Records a cancellation, or a subsequent request on an open stream, when a client sends it.
    pub(super) fn on_packet_sent(&mut self, at: Nanos, client: NodeNumber, body: &Body) {
        match body {
            Body::RpcCancel { call } => {
                let caller = (client, *call);
                if let Some(watcher) = find_by_call(&mut self.watchers, caller) {
                    watcher.closed = Some(at);
                }
                self.fail_call(at, caller, "no answer");
            }
            Body::RpcRequest { call, data } => {
                if let Some((origin, Method::Watch)) =
                    self.open_calls.get(&(client, *call)).copied()
                {
                    self.record_watch(
                        (client, *call),
                        RequestOrigin { at, ..origin },
                        decode(data),
                    );
                }
            }
            _ => {}
        }
    }

    /// Records a packet that has reached a client.
    pub(super) fn on_packet_received(&mut self, at: Nanos, client: NodeNumber, body: &Body) {
        match body {
            Body::RpcReply { call, data } => self.on_response(at, (client, *call), data),
            Body::RpcEnd { call, error: Some((_, error)) } => {
                self.fail_call(at, (client, *call), error)
            }
            _ => {}
        }
    }

    fn on_response(&mut self, at: Nanos, caller: ClientCall, data: &[u8]) {
        let Some((origin, method)) = self.open_calls.get(&caller).copied() else { return };
        match method {
            Method::Watch => return self.on_watch_response(at, caller, decode(data)),
            Method::LeaseKeepAlive => {
                let LeaseKeepAliveResponse { id, ttl, .. } = decode(data);
                return self.record_keep_alive(id, ttl, RequestOrigin { at, ..origin });
            }
            Method::LeaseGrant => {
                let LeaseGrantResponse { id, ttl, .. } = decode(data);
                push_bounded(
                    &mut self.leases,
                    LeaseActivity { id, ttl, origin, renewals: 0 },
                    |_| true,
                );
            }
            Method::Txn => {
                if let Some(transaction) = find_by_call(&mut self.transactions, caller) {
                    let response: TxnResponse = decode(data);
                    let has_written = response.responses.iter().any(ResponseOp::has_written);
                    transaction.succeeded = response.succeeded;
                    transaction.compared_at =
                        revision(response.header.as_ref()) - i64::from(has_written);
                }
            }
            _ => {}
        }
        self.end_call(caller, Reply { at, ..summarize_reply(method, data) }, data);
    }

    fn on_watch_response(&mut self, at: Nanos, caller: ClientCall, response: WatchResponse) {
        let Some(watcher) = find_by_call(&mut self.watchers, caller) else { return };
        if response.created && watcher.start == 0 {
            watcher.start = revision(response.header.as_ref()) + 1;
        }
        if response.canceled {
            (watcher.compacted, watcher.closed) = (response.compact_revision, Some(at));
        }
        watcher.count += response.events.len() as u64;
        let older = response.events.len().saturating_sub(HISTORY_MAX);
        for event in response.events.into_iter().skip(older) {
            let is_put = event.r#type() == EventType::Put;
            let kv = event.kv.unwrap_or_default();
            let (key, value) = (
                labels::truncated_string(&kv.key),
                is_put.then(|| labels::truncated_string(&kv.value)),
            );
            watcher.events.push(WatchEvent { at, revision: kv.mod_revision, key, value });
        }
        WatchEvent::trim(&mut watcher.events, HISTORY_MAX);
    }

    fn record_keep_alive(&mut self, id: i64, ttl: i64, origin: RequestOrigin) {
        // The response for an expired lease has no TTL.
        if ttl <= 0 {
            return;
        }
        let known = self.leases.iter().position(|lease| lease.id == id);
        let before = known.and_then(|index| self.leases.remove(index));
        let renewals = before.map_or(0, |lease| lease.renewals) + 1;
        push_bounded(&mut self.leases, LeaseActivity { id, ttl, origin, renewals }, |_| true);
    }

    fn fail_call(&mut self, at: Nanos, caller: ClientCall, error: &str) {
        self.end_call(
            caller,
            Reply { at, label: error.to_owned(), is_error: true, revision: 0 },
            &[],
        );
    }

    fn end_call(&mut self, caller: ClientCall, reply: Reply, data: &[u8]) {
        if self.open_calls.remove(&caller).is_none() {
            return;
        }
        self.entry_labels.on_call_end(caller);
        self.operations.on_call_end(caller, &reply, data);
        if let Some(transaction) = find_by_call(&mut self.transactions, caller) {
            transaction.reply = Some(reply.clone());
        }
        if let Some(call) = find_by_call(&mut self.calls, caller) {
            call.reply = Some(reply);
        }
    }

    /// A short label for the log entries or the terminal call in a packet. Empty for other packets.
    pub(super) fn label(
        &mut self,
        (from, to): (NodeNumber, NodeNumber),
        kind: MessageKind,
        body: &Body,
    ) -> String {
        match (body, kind) {
            (Body::PeerRequest { data, .. }, MessageKind::Append) => {
                self.append_entries_label(from, data)
            }
            (Body::PeerRequest { .. }, MessageKind::Propose) => {
                self.entry_labels.last_proposed(from)
            }
            (Body::Rpc { call, .. } | Body::RpcBy { call, .. }, _) => {
                let call = find_by_call(&mut self.calls, (from, *call));
                call.map(|call| call.label.clone()).unwrap_or_default()
            }
            (Body::RpcReply { call, data }, _) => {
                let call = find_by_call(&mut self.calls, (to, *call));
                call.map(|call| summarize_reply(call.method, data).label).unwrap_or_default()
            }
            _ => String::new(),
        }
    }

    fn append_entries_label(&self, leader: NodeNumber, data: &[u8]) -> String {
        let request = decode::<PeerRequest>(data).request;
        let Some(peer_request::Request::AppendEntries(append)) = request else {
            return String::new();
        };
        let last = append.entries.last().and_then(|entry| entry.log_id.as_ref());
        let label = last.map(|id| self.entry_labels.entry_label(leader, id.index, id.term));
        match (append.entries.len(), label.unwrap_or_default()) {
            (1, label) if !label.is_empty() => label,
            (1, _) => "1 entry".to_owned(),
            (count, _) => format!("{count} entries"),
        }
    }
}

/// Describes the response to a unary call.
fn summarize_reply(method: Method, data: &[u8]) -> Reply {
    let (header, label) = match method {
        Method::Range => {
            let response: RangeResponse = decode(data);
            let label = labels::range_result(&response);
            (response.header, label)
        }
        Method::DeleteRange => {
            let response: DeleteRangeResponse = decode(data);
            (response.header, format!("{} deleted", response.deleted))
        }
        Method::Txn => {
            let response: TxnResponse = decode(data);
            (response.header, if response.succeeded { "SUCCESS" } else { "FAILURE" }.to_owned())
        }
        Method::Put => (decode::<PutResponse>(data).header, "OK".to_owned()),
        _ => (None, "OK".to_owned()),
    };
    Reply { label, revision: revision(header.as_ref()), ..Reply::default() }
}
