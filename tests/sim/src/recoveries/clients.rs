//! The clients of a recovery run. They use random machines throughout, and never learn of a
//! recovery except from a response.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Body, Method, NodeNumber};
use prost::Message;

use super::ledger::{Ledger, OWN_PREFIX, SHARED_PREFIX, Write};
use super::machines::Machines;
use crate::violation::Property;

const WATCHERS: usize = 3;

/// What the client of an open call does with its responses.
enum Call {
    Write(Write),
    Read { is_linearizable: bool },
    Watch { watcher: usize },
    Operator,
}

/// The responses to one of the operator's calls.
#[derive(Default)]
pub(super) struct Replies {
    pub messages: Vec<Bytes>,
    /// Whether the call has succeeded, once it has ended.
    pub is_ok: Option<bool>,
}

/// A watch of the own keys, of which every revision creates one.
struct Watcher {
    next_revision: i64,
    stream: Option<Stream>,
}

struct Stream {
    node: NodeNumber,
    call: u64,
}

pub(super) struct Clients {
    random: SplitMix64,
    calls: BTreeMap<u64, Call>,
    last_call: u64,
    watchers: Vec<Watcher>,
    pub replies: BTreeMap<u64, Replies>,
}

/// A read of all keys that begin with `prefix`.
pub(super) fn range(prefix: &str) -> RangeRequest {
    let (key, range_end) = (prefix.to_owned().into(), format!("{prefix}~").into());
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

fn transaction(write: Write) -> TxnRequest {
    let put = |key: String| {
        let value = write.0.to_string().into();
        Operation::RequestPut(PutRequest { key: key.into(), value, ..PutRequest::default() })
    };
    let shared = match write.deletes() {
        true => Operation::RequestDeleteRange(DeleteRangeRequest {
            key: write.shared_key().into(),
            ..DeleteRangeRequest::default()
        }),
        false => put(write.shared_key()),
    };
    let success = [put(write.own_key()), shared].map(|it| RequestOp { request: Some(it) });
    TxnRequest { success: success.into(), ..TxnRequest::default() }
}

impl Clients {
    pub(super) fn new(seed: u64) -> Clients {
        Clients {
            random: SplitMix64(seed ^ 0xc11e),
            calls: BTreeMap::new(),
            last_call: 0,
            watchers: Vec::new(),
            replies: BTreeMap::new(),
        }
    }

    /// Starts the watchers, after `revision`.
    pub(super) fn watch_after(&mut self, revision: i64) {
        self.calls.retain(|_, call| !matches!(call, Call::Watch { .. }));
        let watcher = |_| Watcher { next_revision: revision + 1, stream: None };
        self.watchers = (0..WATCHERS).map(watcher).collect();
    }

    /// The latest revision that a watcher has received.
    pub(super) fn watched_revision(&self) -> i64 {
        self.watchers.iter().map(|watcher| watcher.next_revision - 1).max().unwrap_or(0)
    }

    /// Starts a call whose responses are collected in [`Clients::replies`], and returns its ID.
    pub(super) fn call(
        &mut self,
        machines: &mut Machines<'_>,
        node: NodeNumber,
        method: Method,
        request: &impl Message,
    ) -> u64 {
        let call = self.register(Call::Operator);
        self.replies.insert(call, Replies::default());
        machines.send_from_client(node, Body::Rpc { call, method, data: request.encode_to_vec() });
        call
    }

    fn register(&mut self, call: Call) -> u64 {
        self.last_call += 1;
        self.calls.insert(self.last_call, call);
        self.last_call
    }

    /// Starts a request, and sometimes moves a watcher, once the watchers are started.
    pub(super) fn tick(&mut self, machines: &mut Machines<'_>) {
        let mut running = machines.numbers();
        running.retain(|node| machines.is_running(*node));
        if running.is_empty() || self.watchers.is_empty() {
            return;
        }
        let node = running[self.random.next_below(running.len() as u64) as usize];
        let write = Write(self.last_call);
        let (call, method, data) = match self.random.next_below(20) {
            0..8 => (Call::Write(write), Method::Txn, transaction(write).encode_to_vec()),
            draw @ 8..12 => {
                let request = RangeRequest { serializable: draw < 10, ..range(SHARED_PREFIX) };
                let is_linearizable = !request.serializable;
                (Call::Read { is_linearizable }, Method::Range, request.encode_to_vec())
            }
            12 => return self.resume_watcher(machines, node),
            _ => return,
        };
        let call = self.register(call);
        machines.send_from_client(node, Body::Rpc { call, method, data });
    }

    fn resume_watcher(&mut self, machines: &mut Machines<'_>, node: NodeNumber) {
        let watcher = self.random.next_below(WATCHERS as u64) as usize;
        let call = self.register(Call::Watch { watcher });
        let Watcher { next_revision, stream } = &mut self.watchers[watcher];
        if let Some(Stream { node, call }) = stream.replace(Stream { node, call }) {
            self.calls.remove(&call);
            machines.send_from_client(node, Body::RpcCancel { call });
        }
        let RangeRequest { key, range_end, .. } = range(OWN_PREFIX);
        let start_revision = *next_revision;
        let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let data = request.encode_to_vec();
        machines.send_from_client(node, Body::Rpc { call, method: Method::Watch, data });
    }

    pub(super) fn receive(&mut self, body: Body, ledger: &mut Ledger) {
        match body {
            Body::RpcReply { call, data } => self.on_reply(call, data.into(), ledger),
            Body::RpcEnd { call, error } => {
                self.calls.remove(&call);
                if let Some(replies) = self.replies.get_mut(&call) {
                    replies.is_ok = Some(error.is_none());
                }
            }
            _ => {}
        }
    }

    fn on_reply(&mut self, call: u64, data: Bytes, ledger: &mut Ledger) {
        const VALID: &str = "a member's response is valid";
        match self.calls.get(&call) {
            Some(Call::Write(write)) => {
                let header = TxnResponse::decode(data).expect(VALID).header;
                ledger.acknowledge(*write, header.map_or(0, |header| header.revision));
            }
            Some(Call::Read { is_linearizable }) => {
                ledger.see_state(Message::decode(data).expect(VALID), *is_linearizable);
            }
            Some(Call::Watch { watcher }) => {
                self.watchers[*watcher].receive(Message::decode(data).expect(VALID), ledger);
            }
            Some(Call::Operator) => self.replies.entry(call).or_default().messages.push(data),
            None => {}
        }
    }
}

impl Watcher {
    fn receive(&mut self, response: WatchResponse, ledger: &mut Ledger) {
        if response.compact_revision != 0 {
            self.next_revision = response.compact_revision + 1;
        }
        for kv in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            ledger.see(kv);
            let (expected, revision) = (self.next_revision, kv.mod_revision);
            if revision != expected {
                let detail = format!("a watcher expects revision {expected}, and gets {revision}");
                ledger.fail(Property::ResumedWatches, detail);
            }
            self.next_revision = revision + 1;
        }
    }
}
