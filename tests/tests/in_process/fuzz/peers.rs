//! Fuzzes the peer requests and responses that a running node handles.
//!
//! The inputs of each node are recorded during a short cluster run. A fuzz case replays one node's
//! inputs with some messages mutated, so each message reaches the node in the state for which it
//! was sent.

use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use std::sync::Arc;

use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{self as pb, PeerRequest, PeerResponse};
use coracle_core::api::etcdserverpb::{
    HashKvRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest,
};
use coracle_core::platform::MemoryDisk;
use coracle_lab::node::NodeProcess;
use coracle_lab::protocol::{self as lab, Action, Body, Input, Settings, StepInput, Tuning};
use coracle_tests::laboratory::{Laboratory, settings};
use prost::Message;

use super::{Cost, Fuzzer, MB, Mutator, in_subprocess};

/// The inputs of each node during an election, writes, reads, a snapshot and a leadership transfer.
fn recordings() -> Vec<Vec<StepInput>> {
    let mut lab = Laboratory::new(settings(1, 1));
    lab.inputs = Some(BTreeMap::new());
    let tuning = Tuning { low_limits: true, compare_seconds: Some(1), ..Tuning::default() };
    let settings = Settings { tuning, snapshot_count: 5, ..settings(3, 1) };
    lab.conductor.request(lab::Request::Start { settings });
    let leader = lab.leader();
    let follower = leader % 3 + 1;
    let lagging = follower % 3 + 1;
    // The returning follower receives several entries in one message.
    lab.act(Action::Isolate(follower));
    for line in ["put b 1", "put b 2"] {
        assert_eq!(lab.exec(line, Some(leader)).code, 0, "{line}");
    }
    lab.act(Action::Heal(true));
    lab.run(500);
    lab.act(Action::Isolate(lagging));
    let puts = ["put a 1"; 8];
    for line in puts.into_iter().chain(["get a", "lease grant 9", "del a", "compaction 3"]) {
        assert_eq!(lab.exec(line, Some(follower)).code, 0, "{line}");
    }
    lab.act(Action::Heal(true));
    let applied = lab.node(leader).applied;
    lab.run_until(10_000, "a snapshot", |it| it.nodes.iter().all(|node| node.applied >= applied));
    lab.act(Action::Transfer(follower));
    lab.run(200);
    assert_eq!(lab.exec("put a 2", Some(lagging)).code, 0);
    lab.run(300);
    lab.inputs.take().unwrap().into_values().collect()
}

/// The requests that do not occur in the recordings.
fn unrecorded_requests() -> Vec<Request> {
    vec![
        Request::LeaseKeepAlive(LeaseKeepAliveRequest { id: 1 }),
        Request::LeaseTimeToLive(LeaseTimeToLiveRequest { id: 1, keys: true }),
        Request::HashKv(HashKvRequest { revision: 2 }),
        Request::MeasureLinks(pb::MeasureLinks { bytes: 100 }),
        Request::FetchValues(pb::FetchValues { revisions: vec![vec![0; 17].into()] }),
        Request::FetchState(pb::FetchState { transfer: 1, chunk: 0, oldest: Some(1), bytes: 9 }),
        Request::Space(pb::Empty {}),
    ]
}

fn bodies(steps: &mut [StepInput]) -> impl Iterator<Item = &mut Body> {
    steps.iter_mut().flat_map(|step| &mut step.inputs).filter_map(|(_, input)| match input {
        Input::Packet { body, .. } => Some(body),
        _ => None,
    })
}

fn mutated(mutator: &mut Mutator, mut steps: Vec<StepInput>) -> Vec<StepInput> {
    for _ in mutator.mutation_rounds(4) {
        // Make each kind of message equally likely, although most messages are heartbeats. A
        // message's first byte identifies its kind.
        let mut kinds = BTreeMap::<_, Vec<&mut Vec<u8>>>::new();
        for body in bodies(&mut steps) {
            let is_request = matches!(body, Body::PeerRequest { .. });
            if let Body::PeerRequest { data, .. } | Body::PeerAnswer { data, .. } = body {
                let is_long = data.len() > 120;
                kinds.entry((is_request, is_long, data.first().copied())).or_default().push(data);
            }
        }
        let mut kinds = Vec::from_iter(kinds.into_values());
        let messages = mutator.pick_mut(&mut kinds).unwrap();
        let data = mutator.pick_mut(messages).unwrap();
        if mutator.one_in(6)
            && let Ok(original) = PeerRequest::decode(&data[..])
        {
            let request = Some(mutator.pick(&unrecorded_requests()).clone());
            **data = PeerRequest { request, ..original }.encode_to_vec();
        }
        mutator.mutate_protobuf(data);
    }
    steps
}

/// The result of replaying a node's inputs.
#[derive(Default)]
struct ReplayResult {
    /// Why the node stopped, if it did.
    exit_reason: Option<lab::ExitReason>,
    highest_term: u64,
    /// The messages of the node's error responses.
    errors: Vec<String>,
}

fn replay(steps: Vec<StepInput>) -> ReplayResult {
    // Skip the destructor after a panic, because it could panic again.
    let mut process = ManuallyDrop::new(NodeProcess::new(Arc::new(MemoryDisk::default())));
    let mut result = ReplayResult::default();
    for step in steps {
        let output = process.step(step);
        result.exit_reason = result.exit_reason.or(output.status.stopped);
        result.highest_term = result.highest_term.max(output.status.term);
        for packet in output.packets {
            if let Body::PeerAnswer { data, .. } = packet.body
                && let Some(Response::Error(error)) =
                    PeerResponse::decode(&data[..]).unwrap().response
            {
                result.errors.push(error.message);
            }
        }
    }
    drop(ManuallyDrop::into_inner(process));
    result
}

#[test]
fn a_node_responds_to_mutated_messages_or_stops_with_an_error() {
    in_subprocess(|| {
        let recordings = recordings();
        let make = |mutator: &mut Mutator| {
            let steps = mutator.pick(&recordings).clone();
            mutated(mutator, steps)
        };
        let fuzzer = Fuzzer { cases: 40, limit: Cost { bytes: 32 * MB, allocations: 1_000_000 } };
        fuzzer.run(make, |steps| {
            let result = replay(steps);
            result.exit_reason.is_none() && result.errors.is_empty()
        });
    });
}

/// Whether a node responds with this error if `change` is applied to each request that it receives.
fn is_rejected(recordings: &[Vec<StepInput>], change: fn(&mut Request), error: &str) -> bool {
    recordings.iter().cloned().any(|mut steps| {
        for body in bodies(&mut steps) {
            let Body::PeerRequest { data, .. } = body else { continue };
            let mut message = PeerRequest::decode(&data[..]).unwrap();
            change(message.request.as_mut().unwrap());
            *data = message.encode_to_vec();
        }
        replay(steps).errors.iter().any(|text| text.contains(error))
    })
}

/// Applies `change` if the request is an AppendEntries with more than one entry.
fn change_append(request: &mut Request, change: fn(&mut pb::AppendEntries)) {
    if let Request::AppendEntries(append) = request
        && append.entries.len() > 1
    {
        change(append);
    }
}

#[test]
fn invalid_peer_requests_are_rejected() {
    let recordings = recordings();
    let check = |error, change| assert!(is_rejected(&recordings, change, error), "{error}");
    check("with a gap", |it| change_append(it, |append| append.entries.swap(0, 1)));
    check("from no leader", |it| {
        change_append(it, |append| append.vote.as_mut().unwrap().committed = false);
    });
    check("later term", |it| {
        change_append(it, |append| append.entries[0].log_id.as_mut().unwrap().term = 255);
    });
    check("earlier term", |it| {
        change_append(it, |append| append.entries[1].log_id.as_mut().unwrap().term = 0);
    });
    check("malformed", |it| {
        change_append(it, |append| {
            append.leader_commit = Some(pb::LogId { term: 0, node_id: 0, index: 255 });
        });
    });
    check("later term", |it| {
        if let Request::Snapshot(pb::SnapshotChunk { last_log_id: Some(last), .. }) = it {
            last.term = 255;
        }
    });
    check("impossibly high", |it| {
        if let Request::Vote(pb::VoteRequest { vote: Some(vote), .. }) = it {
            vote.term = u64::MAX;
        }
    });
}

#[test]
fn a_response_with_the_maximum_term_is_ignored() {
    for mut steps in recordings() {
        for body in bodies(&mut steps) {
            let Body::PeerAnswer { data, .. } = body else { continue };
            let mut message = PeerResponse::decode(&data[..]).unwrap();
            if let Some(Response::Vote(response)) = &mut message.response {
                response.granted = false;
                response.vote = Some(pb::Vote { term: u64::MAX, node_id: 1, committed: false });
            }
            *data = message.encode_to_vec();
        }
        let ReplayResult { exit_reason: stopped, highest_term, .. } = replay(steps);
        assert!(highest_term < 10, "it has entered term {highest_term}");
        // The node may stop: if the mutated responses make it lose the election, it lacks entries
        // that later recorded messages assume it has acknowledged.
        if let Some(stopped) = stopped {
            assert!(format!("{stopped:?}").contains("has acknowledged entry"), "{stopped:?}");
        }
    }
}
