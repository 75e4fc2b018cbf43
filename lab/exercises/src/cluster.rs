//! Three laboratory nodes that run in this thread, and the network between them.
//!
//! The laboratory's conductor is not used: it supports only its built-in client types, and records
//! a detailed trace that the search for a failing schedule does not need.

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
    StepInput, TimeoutBand, Tuning,
};
use prost::Message;

use crate::Millis;
use crate::store::{ExerciseWrite, StoreState};

pub(crate) const NODES: [NodeNumber; 3] = [1, 2, 3];
/// The internal client that reads each new revision with no network delay.
const OBSERVER: NodeNumber = CLIENT;
/// The internal client that makes the exercise's own writes, such as its initial keys.
const OPERATOR: NodeNumber = 99;
const PEER_DELAY: Millis = 2;
/// Longer than etcd's default heartbeat interval, because simulating heartbeats takes most of a
/// run's wall-clock time.
const HEARTBEAT_INTERVAL: Millis = 200;
/// etcd's default election timeout, which makes the minimum lease TTL 2 s.
const ELECTION_TIMEOUT: Millis = 1_000;

/// An output of the cluster: a new revision, or the response to a call.
pub(crate) enum ClusterEvent {
    /// A new revision. Each is reported once, in order, and before any client can observe it.
    Revision(StoreState),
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
    start_count: u32,
    inputs: BTreeMap<Millis, Vec<Input>>,
    timer: Option<Millis>,
    status: NodeStatus,
    is_isolated: bool,
}

impl Node {
    fn next_deadline(&self) -> Option<Millis> {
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
            seed: seed << 16 | u64::from(node.start_count) << 8 | u64::from(number),
            incarnation: node.start_count,
            initial: NODES.into(),
            existing: false,
            heartbeat_ms: HEARTBEAT_INTERVAL,
            election_ms: ELECTION_TIMEOUT,
            snapshot_count: 100_000,
            tuning: Tuning { batch_interval_ms: 1_000, ..Tuning::default() },
            disk: DiskFaults::default(),
            tamper: None,
            force_new_cluster: false,
            force_bootstrap: false,
            accept_data_loss: false,
            clock_ahead_ms: 0,
            is_wiped: false,
            self_healing: false,
            first_timeout: TimeoutBand::WHOLE,
            later_timeouts: TimeoutBand::WHOLE,
        };
        node.start_count += 1;
        node.process = Some(NodeProcess::new(Arc::new(node.disk.clone())));
        node.inputs.insert(now, vec![Input::Start(setup.into())]);
    }

    pub(crate) fn crash(&mut self, number: NodeNumber) {
        let node = self.node(number);
        *node = Node { disk: node.disk.clone(), start_count: node.start_count, ..Node::default() };
    }

    /// Isolates a node from its peers, or reconnects it. Clients can still reach the node.
    pub(crate) fn isolate(&mut self, number: NodeNumber, is_isolated: bool) {
        self.node(number).is_isolated = is_isolated;
    }

    pub(crate) fn is_up(&self, number: NodeNumber) -> bool {
        self.nodes[usize::from(number) - 1].process.is_some()
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.nodes.iter().all(|node| node.process.is_some() && !node.is_isolated)
    }

    /// The leader with the highest term.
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

    pub(crate) fn write(&mut self, now: Millis, writes: Vec<ExerciseWrite>) {
        let put = |key: String, value: String| PutRequest {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        };
        for write in writes {
            match write {
                ExerciseWrite::Put { key, value } => {
                    self.send_as_operator(now, Method::Put, put(key, value).encode_to_vec());
                }
                ExerciseWrite::PutInTxn { keys, value } => {
                    let puts = keys.into_iter().map(|key| RequestPut(put(key, value.clone())));
                    let success = puts.map(|put| RequestOp { request: Some(put) }).collect();
                    let txn = TxnRequest { success, ..Default::default() };
                    self.send_as_operator(now, Method::Txn, txn.encode_to_vec());
                }
                ExerciseWrite::Delete { key } => {
                    let delete = DeleteRangeRequest { key: key.into(), ..Default::default() };
                    self.send_as_operator(now, Method::DeleteRange, delete.encode_to_vec());
                }
            }
        }
    }

    pub(crate) fn compact(&mut self, now: Millis) {
        let request = CompactionRequest { revision: self.revision, physical: false };
        self.send_as_operator(now, Method::Compact, request.encode_to_vec());
    }

    /// Sends a request from the exercise itself to the leader. A fault may drop the request, so
    /// checkers compare against the store's actual content.
    fn send_as_operator(&mut self, now: Millis, method: Method, data: Vec<u8>) {
        self.operator_calls += 1;
        if let Some(leader) = self.leader() {
            self.send(now, OPERATOR, leader, Body::Rpc { call: self.operator_calls, method, data });
        }
    }

    /// When [`Cluster::advance`] must be called next.
    pub(crate) fn next_deadline(&self) -> Millis {
        self.nodes.iter().filter_map(Node::next_deadline).min().unwrap_or(Millis::MAX)
    }

    pub(crate) fn advance(&mut self, now: Millis) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        for number in NODES {
            if self.node(number).next_deadline().is_none_or(|due| due > now) {
                continue;
            }
            self.step(number, now, &mut events);
            while self.revision < self.node(number).status.revision {
                self.revision += 1;
                self.send(now, OBSERVER, number, read_all_request(self.revision));
                self.step(number, now, &mut events);
            }
        }
        // The journal must record a revision before the responses and watch events that report it.
        events.sort_by_key(|it| !matches!(it, ClusterEvent::Revision(_)));
        events
    }

    fn step(&mut self, number: NodeNumber, now: Millis, events: &mut Vec<ClusterEvent>) {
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
                    events.push(ClusterEvent::Revision(StoreState::new(call as i64, &all)));
                }
                (OBSERVER | OPERATOR, _) => {}
                (_, Body::RpcReply { call, data }) => {
                    events.push(ClusterEvent::Reply { call, data })
                }
                (_, Body::RpcEnd { call, error }) => {
                    events.extend(error.map(|(code, message)| ClusterEvent::Error {
                        call,
                        code,
                        message,
                    }));
                }
                (peer, _) if self.node(number).is_isolated || self.node(peer).is_isolated => {}
                (peer, body) => self.send(now + PEER_DELAY, number, peer, body),
            }
        }
    }
}

/// A request for all keys at `revision`. The revision doubles as the call ID.
fn read_all_request(revision: i64) -> Body {
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        revision,
        serializable: true,
        ..Default::default()
    };
    Body::Rpc { call: revision as u64, method: Method::Range, data: request.encode_to_vec() }
}
