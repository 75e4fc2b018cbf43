//! Handles requests from other members.

use std::sync::Arc;

use super::lease::LeaseService;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::identity::Identity;
use crate::cluster::{ClusterVersion, MemberIdentity, Members, Version};
use crate::error::{Code, Error};
use crate::lineage::Lineage;
use crate::node::config::NodeConfig;
use crate::node::divergence::{
    self, DivergenceDetector, PeerVerdict, find_committed_conflict, is_read_only,
};
use crate::node::failure::peer_status::to_wire_status;
use crate::node::failure::stop::StopSignal;
use crate::node::handles::Handles;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::leader::transfer::LeaderTransfer;
use crate::node::peers::client::PeerClient;
use crate::node::repair::RepairServer;
use crate::node::replication::append_receiver::AppendReceiver;
use crate::node::replication::forward_receiver::ForwardReceiver;
use crate::node::replication::snapshot_receiver::SnapshotReceiver;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::node::request_path::router::Router;
use crate::node::space::SpaceReclaimer;
use crate::node::task::corruption::CorruptionChecker;
use crate::node::version::ETCD_VERSION;
use crate::platform::Platform;
use crate::raft::validation::check_request;
use crate::raft::{LogStore, PeerError, RaftGroup};
use crate::recovery::Recoveries;

/// Validates each peer request, and dispatches it to the component that handles it.
pub(in crate::node) struct PeerService {
    peers: Arc<PeerClient>,
    read_index: Arc<ReadIndexBatcher>,
    proposer: Arc<Proposer>,
    router: Arc<Router>,
    forward_receiver: Arc<ForwardReceiver>,
    lease: Arc<LeaseService>,
    corruption_checker: Arc<CorruptionChecker>,
    snapshot_receiver: Arc<SnapshotReceiver>,
    append_receiver: Arc<AppendReceiver>,
    lineage: Arc<Lineage>,
    members: Arc<Members>,
    version: Arc<ClusterVersion>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    platform: Arc<dyn Platform>,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    stop: Arc<StopSignal>,
    repair_server: Arc<RepairServer>,
    space: Arc<SpaceReclaimer>,
    divergence: Arc<DivergenceDetector>,
    recoveries: Arc<Recoveries>,
    leader: Arc<LeaderTracker>,
    leader_transfer: Arc<LeaderTransfer>,
}

impl PeerService {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        forward_receiver: &Arc<ForwardReceiver>,
        lease: &Arc<LeaseService>,
        corruption_checker: &Arc<CorruptionChecker>,
        snapshot_receiver: &Arc<SnapshotReceiver>,
        append_receiver: &Arc<AppendReceiver>,
    ) -> Arc<Self> {
        Arc::new(PeerService {
            peers: path.peers.clone(),
            read_index: path.read_index.clone(),
            proposer: path.proposer.clone(),
            router: lease.router.clone(),
            forward_receiver: forward_receiver.clone(),
            lease: lease.clone(),
            corruption_checker: corruption_checker.clone(),
            snapshot_receiver: snapshot_receiver.clone(),
            append_receiver: append_receiver.clone(),
            lineage: handles.state.lineage.clone(),
            members: handles.state.members.clone(),
            version: handles.state.version.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            platform: handles.platform.clone(),
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            stop: handles.stop.clone(),
            repair_server: handles.repair_server.clone(),
            space: handles.space.clone(),
            divergence: handles.divergence.clone(),
            recoveries: handles.state.recoveries.clone(),
            leader: path.leader.clone(),
            leader_transfer: handles.leader_transfer.clone(),
        })
    }

    /// Handles a request from member `from` (0 for a process that has not joined yet).
    pub(in crate::node) async fn handle_peer(
        &self,
        from: u64,
        request: pb::PeerRequest,
    ) -> pb::PeerResponse {
        let pb::PeerRequest { request, requester, summary } = request;
        if self.members.is_removed(from) && !self.may_still_lead(from, &request) {
            return pb::PeerResponse::new(Response::Error(PeerError::Removed.to_wire()));
        }
        let response = match request {
            Some(message) => match self.check_admission(from, &message, summary.as_deref()) {
                Some(rejection) => Response::Error(rejection),
                None => self.dispatch(from, &Identity::from_requester(requester), message).await,
            },
            None => error_response(Code::InvalidArgument, "an empty request"),
        };
        let mut summary = summary.filter(|_| from != 0).map(|_| self.divergence.summary_for(from));
        // A member under repair gets the full lineage summary, because its log may record an
        // earlier commit than the summary that it sent.
        if let (Some(summary), Response::FetchState(_)) = (&mut summary, &response) {
            let whole = self.lineage.state().summary_for(0);
            summary.applied = whole.applied;
            summary.terms = whole.terms;
            summary.omits_earlier_terms = whole.omits_earlier_terms;
        }
        pb::PeerResponse { response: Some(response), summary }
    }

    async fn standby(
        &self,
        from: u64,
        request: pb::StandbyPeerRequest,
    ) -> Result<Box<pb::StandbyPeerResponse>, Error> {
        let link = self.router.link();
        // Only a member with `--standby-of` asks, and only such a leader can follow the primary.
        if link.is_err() && self.router.is_standby() {
            let (status, limit) = (self.consensus.status(), self.config.election_timeout);
            if status.is_leader && status.voters.contains(&from) {
                // It logs a failure, and the peer asks again.
                _ = self.leader_transfer.transfer_to_one_of(&[from], limit).await;
            }
        }
        link?.clone().handle_peer(request).await.map(Box::new)
    }

    /// Validates `request`, and checks its sender for divergence from this member. Returns the
    /// error response if the request must not be executed.
    fn check_admission(
        &self,
        from: u64,
        request: &Request,
        summary: Option<&pb::LineageSummary>,
    ) -> Option<pb::Status> {
        if let Err(malformed) = check_request(request, self.identity.member_id) {
            return Some(PeerError::Malformed(malformed).to_wire());
        }
        let mut verdict = self.divergence.check_summary(from, summary.filter(|_| from != 0));
        if verdict == PeerVerdict::Accept
            && let Some(index) = find_committed_conflict(request, &self.log, &self.lineage)
        {
            self.divergence.record_conflict(from, summary, index);
            verdict = PeerVerdict::Diverged;
        }
        let is_rejected = verdict.rejection().is_some() && verdict != PeerVerdict::Incomplete;
        let is_in_doubt = is_rejected || self.divergence.is_rejecting();
        match request {
            _ if is_read_only(request) => None,
            Request::Snapshot(_) if !self.divergence.accepts_snapshots() => {
                Some(PeerError::Differs.to_wire())
            }
            Request::AppendEntries(_) | Request::Snapshot(_) => {
                if verdict == PeerVerdict::Accept {
                    self.divergence.record_leader(summary);
                }
                verdict.rejection().map(|rejection| rejection.to_wire())
            }
            // The sender retries these requests on the next leader.
            Request::Propose(_)
            | Request::ReadIndex(_)
            | Request::LeaseKeepAlive(_)
            | Request::LeaseTimeToLive(_) => (is_in_doubt || self.recoveries.is_pending())
                .then(|| to_wire_status(&Error::NotLeader)),
            Request::FetchState(_) if !is_rejected => {
                is_in_doubt.then(|| to_wire_status(&divergence::divergence_error()))
            }
            _ => verdict.rejection().filter(|_| is_rejected).map(|rejection| rejection.to_wire()),
        }
    }

    /// Whether `request` is an AppendEntries from a removed member that is still a Raft voter. A
    /// removed leader may have to replicate its own removal.
    fn may_still_lead(&self, from: u64, request: &Option<Request>) -> bool {
        matches!(request, Some(Request::AppendEntries(_)))
            && self.consensus.status().voters.contains(&from)
    }

    /// Dispatches `request` to its handler. The futures of rare requests are boxed, because
    /// otherwise every request's future would be as large as the largest one.
    async fn dispatch(&self, from: u64, who: &Identity, request: Request) -> Response {
        let raft = |error: PeerError| Response::Error(error.to_wire());
        match request {
            Request::AppendEntries(message) => self
                .append_receiver
                .handle_append_entries(from, message)
                .await
                .map_or_else(raft, Response::AppendEntries),
            // A member that is stopping because it has lost entries must not vote, or it could
            // elect a leader that lacks those entries.
            Request::Vote(_) if self.stop.reason().is_some() => raft(PeerError::Stopping),
            Request::Vote(message) => {
                self.consensus.vote(message).await.map_or_else(raft, Response::Vote)
            }
            Request::PreVote(message) => {
                self.consensus.pre_vote(message).await.map_or_else(raft, Response::PreVote)
            }
            Request::TransferLeader(message) => {
                let taken = self.consensus.accept_leadership(message).await;
                taken.map_or_else(raft, |()| Response::TransferLeader(pb::Empty {}))
            }
            Request::Snapshot(chunk) => {
                let received = Box::pin(self.snapshot_receiver.receive_snapshot(from, chunk)).await;
                received.map_or_else(raft, Response::Snapshot)
            }
            Request::Propose(message) => {
                self.consensus.expedite_notices(from);
                let response = self.forward_receiver.handle_propose(message).await;
                // Called again, because the commit may have taken a long time.
                self.consensus.expedite_notices(from);
                Response::Propose(response)
            }
            Request::ReadIndex(message) => {
                let index = self.read_index.handle_read_index(from, message).await;
                self.consensus.expedite_notices(from);
                into_response(index, |index| Response::ReadIndex(pb::ReadIndexResponse { index }))
            }
            Request::LeaseKeepAlive(message)
                if self.lease.record_leader_renewal(from, message.id) =>
            {
                Response::LeaseTimeToLive(pb::LeaseTimeToLiveReply::default())
            }
            Request::LeaseKeepAlive(message) => into_response(
                Box::pin(self.lease.handle_lease_keep_alive(who, message.id)).await,
                Response::LeaseKeepAlive,
            ),
            Request::LeaseTimeToLive(message) => into_response(
                Box::pin(self.lease.handle_lease_time_to_live(who, &message)).await,
                Response::LeaseTimeToLive,
            ),
            Request::Members(_) => Response::Members(self.members_response()),
            // Served even during the CORRUPT alarm: the hash is needed to find the corrupt member.
            Request::HashKv(message) => Box::pin(self.hash_kv(message.revision)).await,
            Request::Ping(_) => Response::Ping(pb::Empty {}),
            Request::MeasureLinks(message) => {
                let times = self.consensus.measure_links(from, message).await;
                times.map_or_else(raft, Response::MeasureLinks)
            }
            Request::FetchValues(message) => into_response(
                Box::pin(self.repair_server.serve_values(from, message)).await,
                Response::FetchValues,
            ),
            Request::FetchState(message) => into_response(
                Box::pin(self.repair_server.serve_state(from, message, &*self.proposer)).await,
                Response::FetchState,
            ),
            Request::Space(_) => Response::Space(self.space.local_space()),
            Request::Standby(message) => {
                into_response(Box::pin(self.standby(from, message)).await, Response::Standby)
            }
            Request::Report(_) => error_response(Code::Unimplemented, "this host makes no reports"),
            Request::MoveLeader(_) => {
                error_response(Code::Unimplemented, "not a request between members")
            }
        }
    }

    /// Responds with the hash of this member's keys up to `revision`.
    async fn hash_kv(&self, revision: i64) -> Response {
        let hash = self.corruption_checker.local_hash(revision).await;
        into_response(
            hash.map(|hash| self.corruption_checker.hash_kv_response(hash)),
            Response::HashKv,
        )
    }

    fn members_response(&self) -> pb::MembersResponse {
        pb::MembersResponse {
            cluster_id: self.identity.cluster_id,
            members: self.members.list(),
            removed: self.members.removed_ids(),
            server_version: ETCD_VERSION.to_owned(),
            cluster_version: self.version.get().map(Version::to_semver).unwrap_or_default(),
            up_millis: self.peers.local_uptime().as_millis() as u64,
            newest_protocol: self.members.protocol.newest_supported(),
            takes_large_messages: true,
            raft: Some(pb::RaftPosition {
                member_id: self.identity.member_id,
                leader: self.leader.heard_leader().unwrap_or(0),
                last_log_id: self.log.last_entry(),
            }),
            refuses_clients: self.divergence.has_stopped_serving(),
            unix_millis: if self.config.revision_times { self.platform.unix_millis() } else { 0 },
        }
    }
}

fn into_response<T>(result: Result<T, Error>, wrap: impl FnOnce(T) -> Response) -> Response {
    match result {
        Ok(value) => wrap(value),
        Err(error) => Response::Error(to_wire_status(&error)),
    }
}

fn error_response(code: Code, text: &str) -> Response {
    Response::Error(pb::Status { code: code as u32, message: text.to_owned() })
}
