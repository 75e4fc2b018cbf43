//! Three nodes of the laboratory in this thread, and the network between them.
//!
//! The laboratory's conductor steps only its own kinds of clients, and records much that a search
//! does not need.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_core::api::etcdserverpb::request_op::Request::RequestPut;
use coracle_core::api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    TxnRequest,
};
use coracle_core::platform::MemoryDisk;
use coracle_core::trace::Role;
use coracle_lab::node::NodeProcess;
use coracle_lab::protocol::{
    Body, CLIENT, DiskFaults, Input, MILLISECOND, Method, NodeNumber, NodeSetup, NodeStatus,
    StepInput, Tuning,
};
use prost::Message;

use crate::Millis;
use crate::store::{Store, Write};

pub(crate) const NODES: [NodeNumber; 3] = [1, 2, 3];
/// The client that reads each new revision without a delay.
const OBSERVER: NodeNumber = CLIENT;
/// The client that makes the exercise's own writes.
const OPERATOR: NodeNumber = 99;
const PEER_DELAY: Millis = 2;
/// Heartbeats take most of a run's real time, so they are rarer than in etcd.
const HEARTBEAT: Millis = 200;
/// As in etcd, which makes 2 s the shortest lease.
const ELECTION: Millis = 1_000;

/// What the nodes have done.
pub(crate) enum Seen {
    /// Each revision is reported once, in order, and before any client can know of it.
    Revision(Store),
    Reply {
        call: u64,
        data: Vec<u8>,
    },
    Error {
        call: u64,
        code: u32,
        message: String,
    },
}

#[derive(Default)]
struct Node {
    disk: MemoryDisk,
    process: Option<NodeProcess>,
    starts: u32,
    inputs: BTreeMap<Millis, Vec<Input>>,
    timer: Option<Millis>,
    status: NodeStatus,
    is_isolated: bool,
}

impl Node {
    fn due(&self) -> Option<Millis> {
        self.inputs.keys().next().copied().into_iter().chain(self.timer).min()
    }
}

#[derive(Default)]
pub(crate) struct Cluster {
    seed: u64,
    nodes: [Node; NODES.len()],
    /// The latest revision that the observer has read.
    revision: i64,
    operator_calls: u64,
}

impl Cluster {
    pub(crate) fn new(seed: u64) -> Cluster {
        let mut cluster = Cluster { seed, ..Cluster::default() };
        for node in NODES {
            cluster.start(node, 0);
        }
        cluster
    }

    fn node(&mut self, number: NodeNumber) -> &mut Node {
        &mut self.nodes[usize::from(number) - 1]
    }

    pub(crate) fn start(&mut self, number: NodeNumber, now: Millis) {
        let seed = self.seed;
        let node = self.node(number);
        let setup = NodeSetup {
            number,
            seed: seed << 16 | u64::from(node.starts) << 8 | u64::from(number),
            incarnation: node.starts,
            initial: NODES.into(),
            existing: false,
            heartbeat_ms: HEARTBEAT,
            election_ms: ELECTION,
            snapshot_count: 100_000,
            tuning: Tuning { batch_interval_ms: 1_000, ..Tuning::default() },
            disk: DiskFaults::default(),
            tamper: None,
            force_new_cluster: false,
            is_wiped: false,
            self_healing: false,
        };
        node.starts += 1;
        node.process = Some(NodeProcess::new(Arc::new(node.disk.clone())));
        node.inputs.insert(now, vec![Input::Start(setup.into())]);
    }

    pub(crate) fn crash(&mut self, number: NodeNumber) {
        let node = self.node(number);
        *node = Node { disk: node.disk.clone(), starts: node.starts, ..Node::default() };
    }

    /// Cuts or repairs the links to the other nodes. Clients still reach the node.
    pub(crate) fn isolate(&mut self, number: NodeNumber, is_isolated: bool) {
        self.node(number).is_isolated = is_isolated;
    }

    pub(crate) fn is_up(&self, number: NodeNumber) -> bool {
        self.nodes[usize::from(number) - 1].process.is_some()
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.nodes.iter().all(|node| node.process.is_some() && !node.is_isolated)
    }

    /// The leader of the newest term.
    pub(crate) fn leader(&self) -> Option<NodeNumber> {
        let all = NODES.into_iter().zip(&self.nodes);
        let leaders = all.filter(|(_, node)| node.status.role == Role::Leader);
        leaders.max_by_key(|(_, node)| node.status.term).map(|(number, _)| number)
    }

    pub(crate) fn send(&mut self, arrival: Millis, from: NodeNumber, to: NodeNumber, body: Body) {
        if self.is_up(to) {
            self.node(to).inputs.entry(arrival).or_default().push(Input::Packet { from, body });
        }
    }

    pub(crate) fn write(&mut self, now: Millis, writes: Vec<Write>) {
        let put = |key: String, value: String| PutRequest {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        };
        for write in writes {
            match write {
                Write::Put { key, value } => {
                    self.operate(now, Method::Put, put(key, value).encode_to_vec());
                }
                Write::PutTogether { keys, value } => {
                    let puts = keys.into_iter().map(|key| RequestPut(put(key, value.clone())));
                    let success = puts.map(|put| RequestOp { request: Some(put) }).collect();
                    let txn = TxnRequest { success, ..Default::default() };
                    self.operate(now, Method::Txn, txn.encode_to_vec());
                }
                Write::Delete { key } => {
                    let delete = DeleteRangeRequest { key: key.into(), ..Default::default() };
                    self.operate(now, Method::DeleteRange, delete.encode_to_vec());
                }
            }
        }
    }

    pub(crate) fn compact(&mut self, now: Millis) {
        let request = CompactionRequest { revision: self.revision, physical: false };
        self.operate(now, Method::Compact, request.encode_to_vec());
    }

    /// A fault may lose this request. Checkers therefore compare with the store's real content.
    fn operate(&mut self, now: Millis, method: Method, data: Vec<u8>) {
        self.operator_calls += 1;
        if let Some(leader) = self.leader() {
            self.send(now, OPERATOR, leader, Body::Rpc { call: self.operator_calls, method, data });
        }
    }

    /// When [`Cluster::advance`] must be called next.
    pub(crate) fn due(&self) -> Millis {
        self.nodes.iter().filter_map(Node::due).min().unwrap_or(Millis::MAX)
    }

    pub(crate) fn advance(&mut self, now: Millis) -> Vec<Seen> {
        let mut seen = Vec::new();
        for number in NODES {
            if self.node(number).due().is_none_or(|due| due > now) {
                continue;
            }
            self.step(number, now, &mut seen);
            while self.revision < self.node(number).status.revision {
                self.revision += 1;
                self.send(now, OBSERVER, number, read_all(self.revision));
                self.step(number, now, &mut seen);
            }
        }
        // The journal needs a change before the answers and watches that report it.
        seen.sort_by_key(|it| !matches!(it, Seen::Revision(_)));
        seen
    }

    fn step(&mut self, number: NodeNumber, now: Millis, seen: &mut Vec<Seen>) {
        let node = self.node(number);
        let Some(process) = &mut node.process else { return };
        let at = u64::from(now) * MILLISECOND;
        let inputs = node.inputs.remove(&now).into_iter().flatten().map(|it| (at, it)).collect();
        let output = process.step(StepInput { from: at, inputs, until: at });
        node.timer = output.next.and_then(|next| next.div_ceil(MILLISECOND).try_into().ok());
        node.status = output.status;
        for packet in output.packets {
            match (packet.to, packet.body) {
                (OBSERVER, Body::RpcReply { call, data }) => {
                    let all = RangeResponse::decode(&*data).unwrap_or_default();
                    seen.push(Seen::Revision(Store::new(call as i64, &all)));
                }
                (OBSERVER | OPERATOR, _) => {}
                (_, Body::RpcReply { call, data }) => seen.push(Seen::Reply { call, data }),
                (_, Body::RpcEnd { call, error }) => {
                    seen.extend(error.map(|(code, message)| Seen::Error { call, code, message }));
                }
                (peer, _) if self.node(number).is_isolated || self.node(peer).is_isolated => {}
                (peer, body) => self.send(now + PEER_DELAY, number, peer, body),
            }
        }
    }
}

/// The number of the call is the revision.
fn read_all(revision: i64) -> Body {
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        revision,
        serializable: true,
        ..Default::default()
    };
    Body::Rpc { call: revision as u64, method: Method::Range, data: request.encode_to_vec() }
}
