//! The Lease service. Leases are replicated, but only the leader measures their time: followers ask
//! it to renew a lease and for the time that is left.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;

use super::keep_alive::Renewing;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerAnswer;
use crate::api::coraclepb::{LeaseKeepAliveReply, LeaseTimeToLiveReply, Status};
use crate::api::etcdserverpb as pb;
use crate::apply::{Applier, Reply, Revocation};
use crate::auth::{Caller, Identity};
use crate::cluster::MemberIdentity;
use crate::error::{Code, Error};
use crate::lease::Renewal;
use crate::limits;
use crate::meters::Meters;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::header::Headers;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::node::request_path::propose::{Pending, Proposer, mismatch};
use crate::node::request_path::read_index::Reader;
use crate::node::task::quota::QuotaGuard;
use crate::platform::{Clock, Platform, Runtime, TransportError, yield_now};
use crate::quota::LEASE_COST;
use crate::raft::{RaftGroup, Role, StateMachineShared};
use crate::trace::{Event, Trace};

/// How long a renewal waits for the entry that may have granted its lease (etcd: `applyTimeout`).
const APPLY_LIMIT: Duration = Duration::from_secs(1);
const NO_LEASE: LeaseTimeToLiveReply =
    LeaseTimeToLiveReply { ttl: -1, granted_ttl: 0, keys: Vec::new() };

/// What a follower does if the leader reports that a renewal has waited [`APPLY_LIMIT`] for apply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaderBehind {
    /// As in etcd, it asks until its own time is up.
    Retry,
    /// It returns the error, as the leader does.
    Report,
}

/// Serves clients and, on the leader, the followers. Its streams are in `keep_alive.rs`.
pub(in crate::node) struct LeaseService {
    headers: Arc<Headers>,
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    reader: Arc<Reader>,
    primary: Arc<PrimaryLessor>,
    proposer: Arc<Proposer>,
    authenticator: Arc<Authenticator>,
    quota_guard: Arc<QuotaGuard>,
    pub(super) config: Arc<NodeConfig>,
    identity: MemberIdentity,
    platform: Arc<dyn Platform>,
    runtime: Runtime,
    clock: Clock,
    state: Arc<Applier>,
    consensus: Arc<dyn RaftGroup>,
    shared: Arc<StateMachineShared>,
    leadership: Arc<Leadership>,
    trace: Trace,
    meters: Arc<Meters>,
    /// Requests for a lease's time to live that the leader has not answered yet.
    forwarded_ttl_requests: AtomicU64,
    pub(super) renewing: Renewing,
}

impl LeaseService {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        quota_guard: &Arc<QuotaGuard>,
    ) -> Arc<Self> {
        Arc::new(LeaseService {
            headers: path.headers.clone(),
            leader: path.leader.clone(),
            peers: path.peers.clone(),
            reader: path.reader.clone(),
            primary: path.primary.clone(),
            proposer: path.proposer.clone(),
            authenticator: path.authenticator.clone(),
            quota_guard: quota_guard.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            platform: handles.platform.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            state: handles.state.clone(),
            consensus: handles.consensus.clone(),
            shared: handles.shared.clone(),
            leadership: handles.leadership.clone(),
            trace: handles.trace.clone(),
            meters: handles.meters.clone(),
            forwarded_ttl_requests: AtomicU64::new(0),
            renewing: Renewing::default(),
        })
    }

    /// Lease.LeaseGrant. LEASE-01, LEASE-02.
    pub(in crate::node) async fn lease_grant(
        &self,
        by: &Caller,
        mut request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, Error> {
        // As in etcd, alarms are reported before faults of the request.
        self.quota_guard.check_quota(LEASE_COST).await?;
        if request.ttl > limits::MAX_LEASE_TTL {
            return Err(Error::LeaseTTLTooLarge);
        }
        while request.id == 0 {
            request.id = (self.platform.random() & i64::MAX as u64) as i64;
        }
        // The log carries the final TTL, so that members with other timers agree.
        request.ttl = request.ttl.max(self.min_lease_ttl());
        let who = self.authenticator.identify(by).await?;
        self.primary.admit_grant(true).await?;
        match self.proposer.propose_for(by, &who, CommandRequest::LeaseGrant(request)).await? {
            Reply::LeaseGrant(mut response) => {
                response.header = Some(self.headers.at(self.state.store.current_revision()));
                Ok(response)
            }
            other => Err(mismatch(other)),
        }
    }

    /// Lease.LeaseRevoke. LEASE-04.
    pub(in crate::node) async fn lease_revoke(
        &self,
        by: &Caller,
        request: pb::LeaseRevokeRequest,
    ) -> Result<pb::LeaseRevokeResponse, Error> {
        let who = self.authenticator.identify(by).await?;
        match self.proposer.propose_for(by, &who, CommandRequest::LeaseRevoke(request)).await? {
            Reply::LeaseRevoke(Revocation { mut response, .. }) => {
                let revision = response.header.as_ref().map_or(0, |header| header.revision);
                response.header = Some(self.headers.at(revision));
                Ok(response)
            }
            other => Err(mismatch(other)),
        }
    }

    /// One request of Lease.LeaseKeepAlive: TTL 0 says that the lease is gone. LEASE-05.
    pub(in crate::node) async fn lease_keep_alive(
        &self,
        by: &Caller,
        request: pb::LeaseKeepAliveRequest,
    ) -> Result<pb::LeaseKeepAliveResponse, Error> {
        self.renew(by, request, LeaderBehind::Retry).await
    }

    pub(super) async fn renew(
        &self,
        by: &Caller,
        request: pb::LeaseKeepAliveRequest,
        behind: LeaderBehind,
    ) -> Result<pb::LeaseKeepAliveResponse, Error> {
        // etcd takes the header's revision before it renews.
        let header = Some(self.headers.at(self.state.store.current_revision()));
        let who = self.authenticator.identify(by).await?;
        let renew = self.renew_on_leader(&who, request.id, behind);
        let ttl = self
            .runtime
            .timeout(self.config.request_timeout(), renew)
            .await
            .unwrap_or(Err(Error::Timeout))
            .map_err(|error| self.no_leader_after_timeout(error))?;
        Ok(pb::LeaseKeepAliveResponse { header, id: request.id, ttl })
    }

    async fn renew_on_leader(
        &self,
        who: &Identity,
        id: i64,
        behind: LeaderBehind,
    ) -> Result<i64, Error> {
        loop {
            let role = self.leadership.role();
            let renewed = match role.leader {
                _ if role.is_leader => self.handle_lease_keep_alive(who, id).await,
                Some(leader) => self.ask_to_renew(who, leader, id).await,
                None => Err(Error::NotLeader),
            };
            match renewed {
                Ok(reply) => return Ok(reply.ttl),
                Err(Error::NotLeader | Error::LeaderChanged) => {
                    self.leader.pause_for_leader().await?
                }
                Err(Error::TimeoutWaitAppliedIndex)
                    if !role.is_leader && behind == LeaderBehind::Retry =>
                {
                    self.leader.pause_for_leader().await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Turns a timeout into `NoLeader` if there is no leader.
    fn no_leader_after_timeout(&self, error: Error) -> Error {
        match error {
            Error::Timeout if self.leader.live_leader().is_none() => Error::NoLeader,
            other => other,
        }
    }

    async fn ask_to_renew(
        &self,
        who: &Identity,
        leader: u64,
        id: i64,
    ) -> Result<LeaseKeepAliveReply, Error> {
        let message = PeerMessage::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id });
        match self.peers.call_leader(who, leader, message).await {
            Ok(PeerAnswer::LeaseKeepAlive(reply)) => Ok(reply),
            // The request arrived when this member had become the leader; see `hear_renewal`.
            Ok(PeerAnswer::LeaseTimeToLive(_)) => Err(Error::NotLeader),
            Ok(PeerAnswer::Error(status)) => Err(refusal(status)),
            Ok(_) => {
                Err(Error::Other(Code::Internal, "unexpected response from the leader".into()))
            }
            // Renewing twice does no harm, so the request is repeated after a lost answer.
            Err(_) => Err(Error::NotLeader),
        }
    }

    /// Renews on the leader, after a quorum has confirmed that it still leads (LEASE-10). A known
    /// lease is renewed at once; for an unknown one, all committed entries must be applied first
    /// (LEASE-09). A new leader first applies the entries of earlier ones, because they may revoke
    /// the lease.
    pub(in crate::node) async fn handle_lease_keep_alive(
        &self,
        who: &Identity,
        id: i64,
    ) -> Result<LeaseKeepAliveReply, Error> {
        loop {
            let Role { term, is_leader, .. } = self.leadership.role();
            if !is_leader {
                return Err(Error::NotLeader);
            }
            let hold = |limit| {
                if self.authenticator.permit(who).lease_change(id).is_ok() {
                    self.state.lessor.hold(id, self.clock.now(), limit);
                }
            };
            hold(self.config.request_timeout());
            let committed = self.reader.confirm_leader().await?;
            let has_caught_up = self.consensus.has_applied_this_term();
            if !self.config.fast_lease_keep_alive || !self.state.lessor.exists(id) || !has_caught_up
            {
                let applied = self.shared.applied.wait(committed);
                if self.runtime.timeout(APPLY_LIMIT, applied).await.is_err() {
                    // The next renewal may arrive only after the deadline.
                    hold(Duration::MAX);
                    return Err(Error::TimeoutWaitAppliedIndex);
                }
            }
            self.primary.start_lease_clock(term);
            self.authenticator.permit(who).lease_change(id)?;
            match self.state.lessor.renew(id, self.clock.now()) {
                Renewal::Renewed { ttl, clear_checkpoint } => {
                    if clear_checkpoint && self.state.lessor.records_renewals() {
                        self.spread_renewal(id).await?;
                    } else if clear_checkpoint {
                        self.clear_checkpoint(term, id).await?;
                    }
                    self.meters.leases_renewed.add(1);
                    self.trace.emit(|| Event::LeaseKeptAlive { id, ttl });
                    return Ok(LeaseKeepAliveReply { ttl });
                }
                Renewal::NotFound => return Ok(LeaseKeepAliveReply { ttl: 0 }),
                // Its revocation is proposed already, and must not be overtaken by a renewal.
                Renewal::Expired => self.await_revocation(id).await?,
                Renewal::NotPrimary => return Err(Error::NotLeader),
            }
        }
    }

    /// Fails if a backlog delays the revocation of the expired lease `id`. The wait is bounded,
    /// because a forwarded renewal occupies a slot of the follower's connection.
    async fn await_revocation(&self, id: i64) -> Result<(), Error> {
        let (begun, mut settled) = (self.clock.now(), pin!(self.state.lessor.settled(id)));
        while self.clock.since(begun) < self.config.request_timeout() {
            let (applied, has_backlog) = (self.shared.applied.get(), self.proposer.backlog() > 0);
            if self.runtime.timeout(APPLY_LIMIT, settled.as_mut()).await.is_ok() {
                return Ok(());
            }
            if has_backlog && self.shared.applied.get() == applied {
                return Err(Error::TimeoutWaitAppliedIndex);
            }
        }
        Err(Error::Timeout)
    }

    /// The commit suffices, because the next leader applies the entry before it starts its clock.
    async fn clear_checkpoint(&self, term: u64, id: i64) -> Result<(), Error> {
        self.proposer
            .commit_as_leader(term, cleared_checkpoint(id))
            .await
            .map_err(ask_next_leader)?;
        self.state.lessor.note_cleared(id);
        Ok(())
    }

    /// Makes all members record a renewal or, if one does not, removes the lease's mark
    /// (`lease::renewals`). Both must happen in the term of the renewal, because the next leader
    /// relies on what it finds when it begins.
    async fn spread_renewal(&self, id: i64) -> Result<(), Error> {
        let term = self.leadership.term();
        if self.state.lessor.is_marked(id) {
            let others =
                self.state.members.list().into_iter().filter(|it| it.id != self.identity.member_id);
            let message = || PeerMessage::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id });
            let limit = self.config.heartbeat_interval;
            let answers =
                join_all(others.map(|it| self.peers.call_peer(it.id, message(), limit))).await;
            let are_recorded =
                answers.iter().all(|answer| matches!(answer, Ok(PeerAnswer::LeaseTimeToLive(_))));
            if are_recorded && self.leadership.term() == term {
                return Ok(());
            }
        }
        self.proposer
            .propose_as_leader(term, cleared_checkpoint(id))
            .await
            .map(drop)
            .map_err(ask_next_leader)
    }

    /// Records a renewal that member `from` spreads, if that is the leader. The answer is then a
    /// `LeaseTimeToLive`, which no member takes for a renewal. Earlier releases, and members
    /// that record no renewals, answer that they do not lead.
    pub(in crate::node) fn hear_renewal(&self, from: u64, id: i64) -> bool {
        self.leadership.role().leader == Some(from) && self.state.lessor.hear_renewal(id)
    }

    /// Lease.LeaseTimeToLive: an unknown lease is no error but TTL -1. LEASE-06.
    pub(in crate::node) async fn lease_time_to_live(
        &self,
        by: &Caller,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse, Error> {
        let (id, keys) = (request.id, request.keys);
        let who = self.authenticator.identify(by).await?;
        // Only the time comes from the leader. The keys may be many, and this member has them too.
        let ask = self.time_to_live_on_leader(&who, pb::LeaseTimeToLiveRequest { id, keys: false });
        let mut reply = self
            .runtime
            .timeout(self.config.request_timeout(), ask)
            .await
            .unwrap_or(Err(Error::Timeout))
            .map_err(|error| self.no_leader_after_timeout(error))?;
        if keys {
            self.reader.linearize().await?;
            reply = self.with_keys(&who, id, reply).await?;
        }
        Ok(pb::LeaseTimeToLiveResponse {
            header: Some(self.headers.at(self.state.store.current_revision())),
            id,
            ttl: reply.ttl,
            granted_ttl: reply.granted_ttl,
            keys: reply.keys,
        })
    }

    async fn time_to_live_on_leader(
        &self,
        who: &Identity,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveReply, Error> {
        loop {
            let role = self.leadership.role();
            let reply = match role.leader {
                _ if role.is_leader => self.handle_lease_time_to_live(who, &request).await,
                Some(leader) => self.ask_time_to_live(who, leader, &request).await,
                None => Err(Error::NotLeader),
            };
            match reply {
                Err(Error::NotLeader) => self.leader.pause_for_leader().await?,
                other => return other,
            }
        }
    }

    async fn ask_time_to_live(
        &self,
        who: &Identity,
        leader: u64,
        request: &pb::LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveReply, Error> {
        let unanswered = &self.forwarded_ttl_requests;
        if unanswered.load(Ordering::Relaxed) >= limits::FORWARDED_TTL_REQUESTS {
            // The caller retries. Renewals need the rest of the connection.
            return Err(Error::NotLeader);
        }
        let _unanswered = Pending::count(unanswered);
        let message = PeerMessage::LeaseTimeToLive(*request);
        match self.peers.call_leader(who, leader, message).await {
            Ok(PeerAnswer::LeaseTimeToLive(reply)) => Ok(reply),
            Ok(PeerAnswer::Error(status)) => Err(refusal(status)),
            Ok(_) => {
                Err(Error::Other(Code::Internal, "unexpected response from the leader".into()))
            }
            Err(TransportError::Timeout(_)) => Err(Error::Timeout),
            Err(_) => Err(Error::NotLeader),
        }
    }

    /// Answers on the leader, the only member that knows how much time is left.
    pub(in crate::node) async fn handle_lease_time_to_live(
        &self,
        who: &Identity,
        request: &pb::LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveReply, Error> {
        let term = self.leadership.term();
        self.reader.linearize().await?;
        if !self.leadership.role().is_leader {
            return Err(Error::NotLeader);
        }
        self.primary.start_lease_clock(term);
        // As in etcd, a lease never shows its full TTL: the time of a new lease begins now, and it
        // is read a nanosecond later.
        let now = self.clock.now();
        self.state.lessor.tick(now);
        let lease = self.state.lessor.time_to_live(request.id, now + Duration::from_nanos(1));
        let reply = lease.map_or(NO_LEASE, |lease| LeaseTimeToLiveReply {
            ttl: lease.remaining,
            granted_ttl: lease.granted,
            keys: Vec::new(),
        });
        if !request.keys {
            return self.state.auth.check_user(who).map(|()| reply);
        }
        // Only members of older releases ask for the keys, and they cannot receive more.
        let reply = self.with_keys(who, request.id, reply).await?;
        if reply.encoded_len() > limits::PORTABLE_MESSAGE_BYTES {
            let text = "etcdserver: the lease has too many keys for this member; ask the leader";
            return Err(Error::Other(Code::ResourceExhausted, text.to_owned()));
        }
        Ok(reply)
    }

    /// Adds the lease's keys, in steps. A key that is attached or detached meanwhile may be listed
    /// or not.
    async fn with_keys(
        &self,
        who: &Identity,
        id: i64,
        reply: LeaseTimeToLiveReply,
    ) -> Result<LeaseTimeToLiveReply, Error> {
        let lessor = &self.state.lessor;
        let mut keys = Vec::with_capacity(lessor.key_count(id));
        let mut from = Bytes::new();
        while let Some(next) = lessor.visit_keys(id, &from, &mut |key| keys.push(key.clone())) {
            from = next;
            yield_now().await;
        }
        let exists = reply != NO_LEASE && lessor.exists(id);
        // The check covers exactly the keys that are returned. AUTH-07.
        self.authenticator.permit(who).tell_keys(if exists { &keys } else { &[] })?;
        Ok(if exists { LeaseTimeToLiveReply { keys, ..reply } } else { NO_LEASE })
    }

    /// Lease.LeaseLeases: this member's list. LEASE-07.
    pub(in crate::node) async fn lease_leases(
        &self,
        by: &Caller,
        _request: pb::LeaseLeasesRequest,
    ) -> Result<pb::LeaseLeasesResponse, Error> {
        let who = self.authenticator.identify(by).await?;
        self.state.auth.check_user(&who)?;
        // Unlike a sort, a heap can be filled and emptied in steps.
        let mut sorted = BinaryHeap::with_capacity(self.state.lessor.count());
        let mut from = Some(i64::MIN);
        while let Some(first) = from {
            let mut places = Vec::new();
            from = self.state.lessor.list(first, &mut places);
            for place in places {
                self.authenticator.permit(&who).lease_keys(place.id)?;
                sorted.push(Reverse(place));
            }
            if from.is_some() {
                yield_now().await;
            }
        }
        let mut leases = Vec::with_capacity(sorted.len());
        while let Some(Reverse(place)) = sorted.pop() {
            leases.push(pb::LeaseStatus { id: place.id });
            if leases.len().is_multiple_of(self.config.limits.step_keys) {
                yield_now().await;
            }
        }
        Ok(pb::LeaseLeasesResponse {
            header: Some(self.headers.at(self.state.store.current_revision())),
            leases,
        })
    }

    /// 1.5 election timeouts in whole seconds, rounded up: a lease must outlive an election.
    fn min_lease_ttl(&self) -> i64 {
        let millis = self.config.election_timeout.as_millis() * 3 / 2;
        i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX)
    }
}

fn cleared_checkpoint(id: i64) -> CommandRequest {
    let checkpoints = vec![pb::LeaseCheckpoint { id, remaining_ttl: 0 }];
    CommandRequest::LeaseCheckpoint(pb::LeaseCheckpointRequest { checkpoints })
}

/// Renewing twice does no harm, so a renewal whose leader has failed goes to the next one.
fn ask_next_leader(error: Error) -> Error {
    if error == Error::TimeoutDueToLeaderFail { Error::NotLeader } else { error }
}

/// The leader's error. A leader that is stopping no longer leads: the next one is asked.
fn refusal(status: Status) -> Error {
    match Error::from_wire(status.code, status.message) {
        Error::Stopped => Error::NotLeader,
        // The leader's clock may run fast. As in etcd, this member asks until its own time is up.
        Error::Timeout => Error::NotLeader,
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::failure::peer_status::status;

    #[test]
    fn a_leader_that_times_out_is_asked_again() {
        assert_eq!(refusal(status(&Error::Timeout)), Error::NotLeader);
    }

    #[test]
    fn lease_10_when_a_leader_stops_the_next_one_is_asked() {
        let refused = |error| refusal(status(&error));
        assert_eq!(refused(Error::Stopped), Error::NotLeader);
        assert_eq!(refused(Error::PermissionDenied), Error::PermissionDenied);
    }
}
