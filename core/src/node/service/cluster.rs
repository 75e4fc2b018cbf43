//! The Cluster service. The member table changes through the log, and Raft's membership follows it
//! (see `member_change`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::api::coraclepb::MemberAdd;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb as pb;
use crate::api::identity::Identity;
use crate::api::reply::Reply;
use crate::auth::Caller;
use crate::cluster::{MemberIdentity, Members, member_id};
use crate::error::Error;
use crate::metrics::NodeMetrics;
use crate::node::config::NodeConfig;
use crate::node::divergence::DivergenceDetector;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::header::HeaderBuilder;
use crate::node::request_path::member_change::MemberChanges;
use crate::node::request_path::propose::{Proposer, unexpected_reply};
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::platform::{Platform, parse_peer_url};

/// Validates membership changes as etcd does, and proposes them.
pub(in crate::node) struct ClusterService {
    headers: Arc<HeaderBuilder>,
    peers: Arc<PeerClient>,
    read_index: Arc<ReadIndexBatcher>,
    member_changes: Arc<MemberChanges>,
    proposer: Arc<Proposer>,
    authenticator: Arc<Authenticator>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    platform: Arc<dyn Platform>,
    leader_state: Arc<LeaderState>,
    divergence: Arc<DivergenceDetector>,
    metrics: Arc<NodeMetrics>,
}

impl ClusterService {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(ClusterService {
            headers: path.headers.clone(),
            peers: path.peers.clone(),
            read_index: path.read_index.clone(),
            member_changes: path.member_changes.clone(),
            proposer: path.proposer.clone(),
            authenticator: path.authenticator.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            platform: handles.platform.clone(),
            leader_state: handles.leader_state.clone(),
            divergence: handles.divergence.clone(),
            metrics: handles.metrics.clone(),
        })
    }

    /// Cluster.MemberAdd. CL-01. It returns at once, before the new member's process runs.
    pub(in crate::node) async fn member_add(
        &self,
        by: &Caller,
        mut request: pb::MemberAddRequest,
    ) -> Result<pb::MemberAddResponse, Error> {
        for url in &mut request.peer_ur_ls {
            *url = url.trim().to_owned();
        }
        check_peer_urls(&request.peer_ur_ls)?;
        request.peer_ur_ls.sort_unstable();
        let who = self.authenticator.require_admin(by).await?;
        self.check_started_quorum(&request)?;
        self.check_quorum_after_add(request.is_learner).await?;
        let added_at = self.platform.unix_millis() / 1000;
        let member = pb::Member {
            id: member_id(&request.peer_ur_ls, "", Some(added_at)),
            name: String::new(),
            peer_ur_ls: request.peer_ur_ls,
            client_ur_ls: Vec::new(),
            is_learner: request.is_learner,
        };
        self.check_new_member(&member)?;
        let max_learners = Some(self.config.max_learners as u64);
        let add = MemberAdd { member: Some(member.clone()), max_learners };
        let command = CommandRequest::MemberAdd(add);
        let members = self.propose_member_change(by, &who, command).await?;
        Ok(pb::MemberAddResponse {
            header: Some(self.headers.at_revision(0)),
            member: Some(member),
            members,
        })
    }

    /// Validates a new member in etcd's order: its ID is new, its URLs are unused, and there are
    /// not too many learners.
    fn check_new_member(&self, member: &pb::Member) -> Result<(), Error> {
        let members = self.members.list();
        if members.iter().any(|other| other.id == member.id) {
            return Err(Error::MemberExist);
        }
        let taken: BTreeSet<&String> =
            members.iter().flat_map(|member| &member.peer_ur_ls).collect();
        if member.peer_ur_ls.iter().any(|url| taken.contains(url)) {
            return Err(Error::PeerURLExist);
        }
        let learners = members.iter().filter(|member| member.is_learner).count();
        if member.is_learner && learners >= self.config.max_learners {
            return Err(Error::TooManyLearners);
        }
        Ok(())
    }

    /// With `--strict-reconfig-check`, a quorum of the enlarged cluster must have started.
    fn check_started_quorum(&self, request: &pb::MemberAddRequest) -> Result<(), Error> {
        let members = self.members.list();
        if !self.config.strict_reconfig_check || request.is_learner {
            return Ok(());
        }
        let voters: Vec<&pb::Member> = members.iter().filter(|m| !m.is_learner).collect();
        let started = voters.iter().filter(|member| !member.name.is_empty()).count();
        // The new member counts as not started. A single member may always add a second.
        let after = voters.len() + 1;
        let is_second = started == 1 && after == 2;
        if !is_second && started < after / 2 + 1 {
            return Err(not_enough_started());
        }
        Ok(())
    }

    /// Cluster.MemberRemove. CL-03.
    pub(in crate::node) async fn member_remove(
        &self,
        by: &Caller,
        request: pb::MemberRemoveRequest,
    ) -> Result<pb::MemberRemoveResponse, Error> {
        let who = self.authenticator.require_admin(by).await?;
        self.check_remove(request.id)?;
        self.check_quorum_after_remove(request.id).await?;
        let command = CommandRequest::MemberRemove(request);
        let members = self.propose_member_change(by, &who, command).await?;
        Ok(pb::MemberRemoveResponse { header: Some(self.headers.at_revision(0)), members })
    }

    fn check_remove(&self, id: u64) -> Result<(), Error> {
        let members = self.members.list();
        let Some(leaving) = members.iter().find(|member| member.id == id) else {
            return Err(Error::MemberNotFound);
        };
        if !self.config.strict_reconfig_check || leaving.is_learner {
            return Ok(());
        }
        let remaining = members.iter().filter(|m| !m.is_learner && m.id != id);
        let (total, started) = remaining.fold((0, 0), |(total, started), member| {
            (total + 1, started + usize::from(!member.name.is_empty()))
        });
        // This also rejects removing the only member.
        if started < total / 2 + 1 {
            return Err(not_enough_started());
        }
        Ok(())
    }

    /// Checks that the responding voters are still a quorum while the new member is down. A single
    /// member may always add a second. etcd checks the age of its connections; here each voter is
    /// probed.
    async fn check_quorum_after_add(&self, is_learner: bool) -> Result<(), Error> {
        let voters = self.members.voter_ids();
        if !self.config.strict_reconfig_check || voters.len() == 1 {
            return Ok(());
        }
        let mut reachable = self.reachable(&voters).await;
        // A learner does not affect the quorum, so it need not wait for a divergence to be
        // resolved.
        reachable.retain(|id, _| is_learner || !self.divergence.has_diverged_from(*id));
        let healthy = self.healthy_count(&reachable);
        if healthy < voters.len().div_ceil(2) + 1 { Err(Error::Unhealthy) } else { Ok(()) }
    }

    /// Checks that, without a responding voter, the other responding voters are a quorum of the
    /// remaining cluster. A voter that is down may always be removed.
    async fn check_quorum_after_remove(&self, id: u64) -> Result<(), Error> {
        let voters = self.members.voter_ids();
        if !self.config.strict_reconfig_check || !voters.contains(&id) {
            return Ok(());
        }
        let mut reachable = self.reachable(&voters).await;
        reachable.retain(|id, _| !self.divergence.has_diverged_from(*id));
        let quorum_left = (voters.len() - 1) / 2 + 1;
        // Equivalent to `healthy_count - 1 < quorum_left`, which would underflow on a learner that
        // counts no healthy voters.
        if reachable.contains_key(&id) && self.healthy_count(&reachable) <= quorum_left {
            return Err(Error::Unhealthy);
        }
        Ok(())
    }

    /// The members of `ids` that respond now, with their uptimes. This member is always included.
    async fn reachable(&self, ids: &BTreeSet<u64>) -> BTreeMap<u64, Duration> {
        let requests: Vec<_> = ids.iter().map(|id| self.peers.uptime(*id)).collect();
        let responses = join_all(requests).await;
        ids.iter().zip(responses).filter_map(|(id, up)| Some((*id, up?))).collect()
    }

    /// How many of the `reachable` members count as healthy. This member always counts; another
    /// counts if both have been up for the health interval. etcd requires the same of its
    /// connections (`HealthInterval`).
    fn healthy_count(&self, reachable: &BTreeMap<u64, Duration>) -> usize {
        let is_healthy =
            |up: Duration| up.min(self.peers.local_uptime()) >= self.config.health_interval;
        reachable
            .iter()
            .filter(|(id, up)| **id == self.identity.member_id || is_healthy(**up))
            .count()
    }

    /// Cluster.MemberUpdate: new peer URLs. CL-03. etcd accepts any string as a URL; here malformed
    /// ones are rejected, because other members could not reach a member with such a URL.
    pub(in crate::node) async fn member_update(
        &self,
        by: &Caller,
        request: pb::MemberUpdateRequest,
    ) -> Result<pb::MemberUpdateResponse, Error> {
        let who = self.authenticator.require_admin(by).await?;
        if self.members.get(request.id).is_none() {
            return Err(Error::MemberNotFound);
        }
        check_peer_urls(&request.peer_ur_ls)?;
        let command = CommandRequest::MemberUpdate(request);
        let members = self.propose_member_change(by, &who, command).await?;
        Ok(pb::MemberUpdateResponse { header: Some(self.headers.at_revision(0)), members })
    }

    /// Cluster.MemberPromote: a learner that caught up becomes a voter. CL-04.
    pub(in crate::node) async fn member_promote(
        &self,
        by: &Caller,
        request: pb::MemberPromoteRequest,
    ) -> Result<pb::MemberPromoteResponse, Error> {
        let who = self.authenticator.require_admin(by).await?;
        match self.members.get(request.id) {
            None => return Err(Error::MemberNotFound),
            Some(member) if !member.is_learner => return Err(Error::MemberNotLearner),
            Some(_) => {}
        }
        if self.leader_state.role().is_leader
            && let Err(error) = self.member_changes.check_learner_ready(request.id)
        {
            self.metrics.learner_promotions_failed.add(1);
            return Err(error);
        }
        let command = CommandRequest::MemberPromote(request);
        let members = self.propose_member_change(by, &who, command).await?;
        if self.leader_state.role().is_leader {
            self.metrics.learner_promotions.add(1);
        }
        Ok(pb::MemberPromoteResponse { header: Some(self.headers.at_revision(0)), members })
    }

    /// Cluster.MemberList: linearizable if the request sets that option. CL-05.
    pub(in crate::node) async fn member_list(
        &self,
        by: &Caller,
        request: pb::MemberListRequest,
    ) -> Result<pb::MemberListResponse, Error> {
        // Clients discover the other members through this list, so even a diverged member serves
        // it.
        if request.linearizable && self.divergence.rejection().is_none() {
            self.read_index.linearize().await?;
        }
        self.authenticator.require_user_for_status(by).await?;
        Ok(pb::MemberListResponse {
            header: Some(self.headers.at_revision(0)),
            members: self.members.list(),
        })
    }

    async fn propose_member_change(
        &self,
        by: &Caller,
        who: &Identity,
        command: CommandRequest,
    ) -> Result<Vec<pb::Member>, Error> {
        match self.proposer.propose_for(by, who, command).await? {
            Reply::Members(members) => Ok(members),
            other => Err(unexpected_reply(other)),
        }
    }
}

fn check_peer_urls(urls: &[String]) -> Result<(), Error> {
    if urls.is_empty() || urls.iter().any(|url| parse_peer_url(url).is_err()) {
        return Err(Error::MemberBadURLs);
    }
    Ok(())
}

/// The error for too few started members. etcd sends it with code Unknown, and clients match the
/// message.
fn not_enough_started() -> Error {
    let message = Error::MemberNotEnoughStarted.message().to_owned();
    Error::Other(crate::error::Code::Unknown, message)
}
