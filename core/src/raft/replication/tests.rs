//! Tests how often messages are retried to a member that rejects everything.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use openraft::impls::EmptyNode;
use openraft::network::RPCOption;
use openraft::raft::AppendEntriesRequest;
use openraft::{RaftNetworkFactory, RaftNetworkV2};

use crate::api::coraclepb::append_entries_response::Kind;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{self as pb, PeerRequest, PeerResponse};
use crate::backend::{Backend, BackendOptions};
use crate::cluster::{MemberIdentity, Members};
use crate::node::tests::cluster::Cluster;
use crate::platform::step::{Executor, StepRuntime};
use crate::platform::{Clock, MemoryDisk, PeerTarget, Transport, TransportError};
use crate::raft::ConsensusOptions;
use crate::raft::context::{ConsensusHost, Context};
use crate::raft::election::rollback_guard::RollbackGuard;
use crate::raft::network::{Network, NetworkFactory};
use crate::raft::types::{CommittedLeaderId, Entry, LogId, ProposedCommand, TypeConfig, Vote};
use crate::trace::Trace;

type Config = TypeConfig<StepRuntime>;

/// A mock member that responds to each message immediately, always with the same response.
struct FixedResponder {
    response: Response,
    requests: Arc<AtomicU64>,
}

impl Transport for FixedResponder {
    fn call(
        &self,
        _: PeerTarget,
        _: PeerRequest,
        _: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let response = Some(self.response.clone());
        Box::pin(async move { Ok(PeerResponse { response, summary: None }) })
    }
}

fn log_id(index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId::new(1), index }
}

/// A message with the entries after `previous`, as openraft's replication sends it.
fn append(previous: u64, entries: u64) -> AppendEntriesRequest<Config> {
    let entry = |index| Entry {
        log_id: log_id(index),
        payload: openraft::EntryPayload::Normal(ProposedCommand(Bytes::new())),
    };
    AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: Some(log_id(previous)),
        entries: (previous + 1..=previous + entries).map(entry).collect(),
        leader_commit: None,
    }
}

/// Runs `work` for a minute against a member that always returns `response`; returns how many
/// requests the member received.
fn count_requests<F: Future<Output = ()>>(
    response: Response,
    work: impl FnOnce(Network<StepRuntime>) -> F,
) -> u64 {
    let executor = Executor::new(1);
    let disk = Arc::new(MemoryDisk::default());
    let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
    let members = Members::open(backend).unwrap();
    let member = crate::api::etcdserverpb::Member { id: 2, ..Default::default() };
    members.set_seeds(vec![member], true);
    let requests = Arc::new(AtomicU64::new(0));
    let clock = executor.clone();
    let model = Cluster::new(1).raft(1).handles.context.clone();
    let options = ConsensusOptions {
        is_copy: false,
        commit_apply_gap: crate::limits::MAX_COMMIT_APPLY_GAP,
        apply_backlog: crate::limits::MAX_APPLY_BACKLOG,
        snapshot_log_bytes: u64::MAX,
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
        ..model.options
    };
    let host = ConsensusHost {
        on_corruption: Arc::new(|fatal| panic!("{fatal}")),
        snapshot_reader: model.host.snapshot_reader.clone(),
        trace: Trace::default(),
        members: Arc::new(members),
        transport: Arc::new(FixedResponder { response, requests: requests.clone() }),
        identity: MemberIdentity { member_id: 1, cluster_id: 1 },
        on_removed: Arc::new(drop),
        node_metrics: Arc::default(),
        clock: Clock::new(move || clock.now()),
    };
    let context = Context::new(host, options, model.log.clone()).unwrap();
    let context = Arc::new(context);
    let rollback_guard = Arc::new(RollbackGuard::new(&context));
    let mut factory = NetworkFactory { context, rollback_guard };
    let node = EmptyNode::default();
    let client = RaftNetworkFactory::<Config>::new_client(&mut factory, 2, &node);
    let mut work = Box::pin(work(client.now_or_never().expect("it is made at once")));
    while executor.enter(1, || work.as_mut().now_or_never()).is_none()
        && let Some(next) = executor.next_timer()
        && next <= Duration::from_secs(60)
    {
        executor.advance_to(next);
    }
    requests.load(Ordering::Relaxed)
}

#[test]
fn leader_backs_off_when_a_member_keeps_rejecting_the_same_entries() {
    let conflict = {
        let mut response = pb::AppendEntriesResponse::default();
        response.set_kind(Kind::Conflict);
        Response::AppendEntries(response)
    };
    let error = Response::Error(pb::Status { code: 14, message: "raft has stopped".to_owned() });
    for response in [conflict, error] {
        let count = count_requests(response, |mut network| async move {
            let option = RPCOption::new(Duration::from_millis(750));
            for _ in 0..1_000 {
                let input = stream::iter([append(5, 3)]);
                let mut reports = network.stream_append(input, option.clone()).await.unwrap();
                assert!(!matches!(reports.next().await.unwrap(), Ok(Ok(_))));
            }
        });
        assert!((10..100).contains(&count), "{count} messages in a minute");
    }
}
