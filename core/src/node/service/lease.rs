//! The Lease service. Leases are replicated, but only the leader tracks their expiry, so followers
//! forward renewals and TTL queries to it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::keep_alive::RenewalCounts;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerReply;
use crate::api::coraclepb::{LeaseKeepAliveReply, LeaseTimeToLiveReply, Status};
use crate::api::etcdserverpb as pb;
use crate::api::identity::Identity;
use crate::api::reply::{Reply, Revocation};
use crate::apply::ReplicatedState;
use crate::auth::Caller;
use crate::cluster::MemberIdentity;
use crate::error::{Code, Error};
use crate::lease::Renewal;
use crate::limits;
use crate::metrics::NodeMetrics;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::header::HeaderBuilder;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::node::request_path::propose::{PendingGuard, Proposer, unexpected_reply};
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::node::request_path::router::{LeaseCall, Router};
use crate::node::task::quota::QuotaGuard;
use crate::platform::{Clock, Platform, Runtime, TransportError, yield_now};
use crate::quota::LEASE_COST;
use crate::raft::{RaftGroup, Role, StateMachineContext};
use crate::trace::{Event, Trace};

/// How long a renewal waits for the entry that may have granted its lease (etcd: `applyTimeout`).
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const LEASE_NOT_FOUND_REPLY: LeaseTimeToLiveReply =
    LeaseTimeToLiveReply { ttl: -1, granted_ttl: 0, keys: Vec::new() };

/// What a follower does if the leader reports that a renewal has timed out after [`APPLY_TIMEOUT`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnApplyTimeout {
    /// Retry until the follower's own request timeout, as in etcd.
    Retry,
    /// Return the error, as the leader does.
    Fail,
}

/// The Lease service, for clients and, on the leader, for followers. Keep-alive streams are in
/// `keep_alive.rs`.
pub(in crate::node) struct LeaseService {
    headers: Arc<HeaderBuilder>,
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    read_index: Arc<ReadIndexBatcher>,
    primary_lessor: Arc<PrimaryLessor>,
    proposer: Arc<Proposer>,
    pub(super) router: Arc<Router>,
    authenticator: Arc<Authenticator>,
    quota_guard: Arc<QuotaGuard>,
    pub(super) config: Arc<NodeConfig>,
    identity: MemberIdentity,
    platform: Arc<dyn Platform>,
    runtime: Runtime,
    clock: Clock,
    state: Arc<ReplicatedState>,
    consensus: Arc<dyn RaftGroup>,
    shared: Arc<StateMachineContext>,
    leader_state: Arc<LeaderState>,
    trace: Trace,
    metrics: Arc<NodeMetrics>,
    /// The number of TTL requests in flight to the leader.
    forwarded_ttl_requests: AtomicU64,
    pub(super) renewal_counts: RenewalCounts,
}

impl LeaseService {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        router: &Arc<Router>,
        quota_guard: &Arc<QuotaGuard>,
    ) -> Arc<Self> {
        Arc::new(LeaseService {
            headers: path.headers.clone(),
            leader: path.leader.clone(),
            peers: path.peers.clone(),
            read_index: path.read_index.clone(),
            primary_lessor: path.primary_lessor.clone(),
            proposer: path.proposer.clone(),
            router: router.clone(),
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
            leader_state: handles.leader_state.clone(),
            trace: handles.trace.clone(),
            metrics: handles.metrics.clone(),
            forwarded_ttl_requests: AtomicU64::new(0),
            renewal_counts: RenewalCounts::default(),
        })
    }

    /// Lease.LeaseGrant. LEASE-01, LEASE-02.
    pub(in crate::node) async fn lease_grant(
        &self,
        by: &Caller,
        mut request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, Error> {
        // As in etcd, alarms are reported before validation errors.
        self.quota_guard.check_quota(by, LEASE_COST).await?;
        if request.ttl > limits::MAX_LEASE_TTL {
            return Err(Error::LeaseTTLTooLarge);
        }
        while request.id == 0 {
            request.id = (self.platform.random() & i64::MAX as u64) as i64;
        }
        // The log carries the final TTL, so that members with other election timeouts agree on it.
        request.ttl = request.ttl.max(self.min_lease_ttl());
        let who = self.authenticator.identify(by).await?;
        self.primary_lessor.admit_grant(true).await?;
        match self.router.write(by, &who, CommandRequest::LeaseGrant(request)).await? {
            Reply::LeaseGrant(mut response) => {
                response.header =
                    Some(self.headers.at_revision(self.state.store.current_revision()));
                Ok(response)
            }
            other => Err(unexpected_reply(other)),
        }
    }

    /// Lease.LeaseRevoke. LEASE-04.
    pub(in crate::node) async fn lease_revoke(
        &self,
        by: &Caller,
        request: pb::LeaseRevokeRequest,
    ) -> Result<pb::LeaseRevokeResponse, Error> {
        let who = self.authenticator.identify(by).await?;
        match self.router.write(by, &who, CommandRequest::LeaseRevoke(request)).await? {
            Reply::LeaseRevoke(Revocation { mut response, .. }) => {
                let revision = response.header.as_ref().map_or(0, |header| header.revision);
                response.header = Some(self.headers.at_revision(revision));
                Ok(response)
            }
            other => Err(unexpected_reply(other)),
        }
    }

    /// Handles one Lease.LeaseKeepAlive request. A TTL of 0 means that the lease has expired or
    /// does not exist. LEASE-05.
    pub(in crate::node) async fn lease_keep_alive(
        &self,
        by: &Caller,
        request: pb::LeaseKeepAliveRequest,
    ) -> Result<pb::LeaseKeepAliveResponse, Error> {
        self.renew(by, request, OnApplyTimeout::Retry).await
    }

    pub(super) async fn renew(
        &self,
        by: &Caller,
        request: pb::LeaseKeepAliveRequest,
        on_timeout: OnApplyTimeout,
    ) -> Result<pb::LeaseKeepAliveResponse, Error> {
        // etcd takes the header's revision before it renews.
        let header = Some(self.headers.at_revision(self.state.store.current_revision()));
        let who = self.authenticator.identify(by).await?;
        if self.router.is_standby() {
            self.authenticator.authorizer(&who).check_lease_change(request.id)?;
            let call = LeaseCall::KeepAlive { id: request.id };
            if let Some(response) = Box::pin(self.router.call_lease(call, &request)).await? {
                return Ok(pb::LeaseKeepAliveResponse { header, ..response });
            }
        }
        let renew = self.renew_on_leader(&who, request.id, on_timeout);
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
        on_timeout: OnApplyTimeout,
    ) -> Result<i64, Error> {
        loop {
            let role = self.leader_state.role();
            let renewed = match role.leader {
                _ if role.is_leader => self.handle_lease_keep_alive(who, id).await,
                Some(leader) => self.forward_renewal(who, leader, id).await,
                None => Err(Error::NotLeader),
            };
            match renewed {
                Ok(reply) => return Ok(reply.ttl),
                Err(Error::NotLeader | Error::LeaderChanged) => {
                    self.leader.wait_before_retry().await?
                }
                Err(Error::TimeoutWaitAppliedIndex)
                    if !role.is_leader && on_timeout == OnApplyTimeout::Retry =>
                {
                    self.leader.wait_before_retry().await?;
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

    async fn forward_renewal(
        &self,
        who: &Identity,
        leader: u64,
        id: i64,
    ) -> Result<LeaseKeepAliveReply, Error> {
        let message = PeerMessage::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id });
        match self.peers.call_leader(who, leader, message).await {
            Ok(PeerReply::LeaseKeepAlive(reply)) => Ok(reply),
            // This member became the leader before the request arrived, so the receiver took it for
            // a broadcast; see `record_leader_renewal`.
            Ok(PeerReply::LeaseTimeToLive(_)) => Err(Error::NotLeader),
            Ok(PeerReply::Error(status)) => Err(decode_leader_error(status)),
            Ok(_) => {
                Err(Error::Other(Code::Internal, "unexpected response from the leader".into()))
            }
            // Renewals are idempotent, so the request is retried after a lost response.
            Err(_) => Err(Error::NotLeader),
        }
    }

    /// Renews a lease on the leader, after a quorum has confirmed its leadership (LEASE-10). A
    /// known lease is renewed at once; for an unknown one, all committed entries must be applied
    /// first (LEASE-09). A new leader first applies the entries of earlier terms, because they may
    /// revoke the lease.
    pub(in crate::node) async fn handle_lease_keep_alive(
        &self,
        who: &Identity,
        id: i64,
    ) -> Result<LeaseKeepAliveReply, Error> {
        loop {
            let Role { term, is_leader, .. } = self.leader_state.role();
            if !is_leader {
                return Err(Error::NotLeader);
            }
            let hold = |limit| {
                if self.authenticator.authorizer(who).check_lease_change(id).is_ok() {
                    self.state.lessor.extend_for_renewal(id, self.clock.now(), limit);
                }
            };
            hold(self.config.request_timeout());
            let committed = self.read_index.confirm_leader().await?;
            let has_caught_up = self.consensus.has_applied_this_term();
            if !self.config.fast_lease_keep_alive || !self.state.lessor.exists(id) || !has_caught_up
            {
                let applied = self.shared.applied.wait(committed);
                if self.runtime.timeout(APPLY_TIMEOUT, applied).await.is_err() {
                    // Extend the lease, because the client's retry may arrive only after the
                    // lease's deadline.
                    hold(Duration::MAX);
                    return Err(Error::TimeoutWaitAppliedIndex);
                }
            }
            self.primary_lessor.start_lease_clock(term);
            self.authenticator.authorizer(who).check_lease_change(id)?;
            match self.state.lessor.renew(id, self.clock.now()) {
                Renewal::Renewed { ttl, clear_checkpoint } => {
                    if clear_checkpoint && self.state.lessor.tracks_renewals() {
                        self.broadcast_renewal(id).await?;
                    } else if clear_checkpoint {
                        self.clear_checkpoint(term, id).await?;
                    }
                    self.metrics.leases_renewed.add(1);
                    self.trace.emit(|| Event::LeaseKeptAlive { id, ttl });
                    return Ok(LeaseKeepAliveReply { ttl });
                }
                Renewal::NotFound => return Ok(LeaseKeepAliveReply { ttl: 0 }),
                // The revocation is already proposed, and a renewal must not overtake it.
                Renewal::Expired => self.await_revocation(id).await?,
                Renewal::NotPrimary => return Err(Error::NotLeader),
            }
        }
    }

    /// Waits until the expired lease `id` is revoked, and fails if an apply backlog delays that.
    /// The wait is bounded, because a forwarded renewal occupies a slot of the follower's
    /// connection.
    async fn await_revocation(&self, id: i64) -> Result<(), Error> {
        let (begun, mut settled) = (self.clock.now(), pin!(self.state.lessor.wait_revoked(id)));
        while self.clock.since(begun) < self.config.request_timeout() {
            let (applied, has_backlog) = (self.shared.applied.get(), self.proposer.backlog() > 0);
            if self.runtime.timeout(APPLY_TIMEOUT, settled.as_mut()).await.is_ok() {
                return Ok(());
            }
            if has_backlog && self.shared.applied.get() == applied {
                return Err(Error::TimeoutWaitAppliedIndex);
            }
        }
        Err(Error::Timeout)
    }

    /// Clears the checkpoint of lease `id`. Waiting for the commit is enough, because the next
    /// leader applies the entry before it starts its lease clock.
    async fn clear_checkpoint(&self, term: u64, id: i64) -> Result<(), Error> {
        self.proposer
            .commit_as_leader(term, clear_checkpoint_request(id))
            .await
            .map_err(retry_on_leader_failure)?;
        self.state.lessor.record_checkpoint_cleared(id);
        Ok(())
    }

    /// Broadcasts a renewal so that all members record it. If any does not, clears the lease's
    /// checkpoint, which indicates that its renewals are recorded (`lease::renewals`). Either must
    /// happen in the term of the renewal, because the next leader relies on that state when it
    /// takes over.
    async fn broadcast_renewal(&self, id: i64) -> Result<(), Error> {
        let term = self.leader_state.term();
        if self.state.lessor.has_renewal_mark(id) {
            let others =
                self.state.members.list().into_iter().filter(|it| it.id != self.identity.member_id);
            let message = || PeerMessage::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id });
            let limit = self.config.heartbeat_interval;
            let responses =
                join_all(others.map(|it| self.peers.call_peer(it.id, message(), limit))).await;
            let are_recorded = responses
                .iter()
                .all(|response| matches!(response, Ok(PeerReply::LeaseTimeToLive(_))));
            if are_recorded && self.leader_state.term() == term {
                return Ok(());
            }
        }
        self.proposer
            .propose_as_leader(term, clear_checkpoint_request(id))
            .await
            .map(drop)
            .map_err(retry_on_leader_failure)
    }

    /// Records a renewal that member `from` broadcasts, if `from` is the leader. The response is
    /// then a `LeaseTimeToLive`, which no member mistakes for a renewal. Members that record no
    /// renewals respond that they are not the leader.
    pub(in crate::node) fn record_leader_renewal(&self, from: u64, id: i64) -> bool {
        self.leader_state.role().leader == Some(from) && self.state.lessor.record_leader_renewal(id)
    }

    /// Lease.LeaseTimeToLive: an unknown lease returns TTL -1 instead of an error. LEASE-06.
    pub(in crate::node) async fn lease_time_to_live(
        &self,
        by: &Caller,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse, Error> {
        let (id, keys) = (request.id, request.keys);
        let who = self.authenticator.identify(by).await?;
        if self.router.is_standby() {
            self.state.auth.check_user(&who)?;
        }
        let relayed = self.router.call_lease(LeaseCall::TimeToLive, &request).await?;
        if let Some(response @ pb::LeaseTimeToLiveResponse { .. }) = relayed {
            if keys {
                self.authenticator.authorizer(&who).check_read_keys(&response.keys)?;
            }
            let header = Some(self.headers.at_revision(self.state.store.current_revision()));
            return Ok(pb::LeaseTimeToLiveResponse { header, ..response });
        }
        // Only the TTL comes from the leader. The keys may be many, and this member has them too.
        let query =
            self.time_to_live_on_leader(&who, pb::LeaseTimeToLiveRequest { id, keys: false });
        let mut reply = self
            .runtime
            .timeout(self.config.request_timeout(), query)
            .await
            .unwrap_or(Err(Error::Timeout))
            .map_err(|error| self.no_leader_after_timeout(error))?;
        if keys {
            self.read_index.linearize().await?;
            reply = self.with_keys(&who, id, reply).await?;
        }
        Ok(pb::LeaseTimeToLiveResponse {
            header: Some(self.headers.at_revision(self.state.store.current_revision())),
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
            let role = self.leader_state.role();
            let reply = match role.leader {
                _ if role.is_leader => self.handle_lease_time_to_live(who, &request).await,
                Some(leader) => self.forward_time_to_live(who, leader, &request).await,
                None => Err(Error::NotLeader),
            };
            match reply {
                Err(Error::NotLeader) => self.leader.wait_before_retry().await?,
                other => return other,
            }
        }
    }

    async fn forward_time_to_live(
        &self,
        who: &Identity,
        leader: u64,
        request: &pb::LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveReply, Error> {
        let in_flight = &self.forwarded_ttl_requests;
        if in_flight.load(Ordering::Relaxed) >= limits::MAX_FORWARDED_TTL_REQUESTS {
            // Too many TTL requests are in flight, so make the caller retry. The rest of the
            // connection's capacity is reserved for renewals.
            return Err(Error::NotLeader);
        }
        let _in_flight = PendingGuard::new(in_flight);
        let message = PeerMessage::LeaseTimeToLive(*request);
        match self.peers.call_leader(who, leader, message).await {
            Ok(PeerReply::LeaseTimeToLive(reply)) => Ok(reply),
            Ok(PeerReply::Error(status)) => Err(decode_leader_error(status)),
            Ok(_) => {
                Err(Error::Other(Code::Internal, "unexpected response from the leader".into()))
            }
            Err(TransportError::Timeout(_)) => Err(Error::Timeout),
            Err(_) => Err(Error::NotLeader),
        }
    }

    /// Handles a TTL request on the leader, the only member that knows the remaining TTL. The reply
    /// has no keys, because the requesting member lists its own.
    pub(in crate::node) async fn handle_lease_time_to_live(
        &self,
        who: &Identity,
        request: &pb::LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveReply, Error> {
        let term = self.leader_state.term();
        self.read_index.linearize().await?;
        if !self.leader_state.role().is_leader {
            return Err(Error::NotLeader);
        }
        self.primary_lessor.start_lease_clock(term);
        // As in etcd, a lease never shows its full TTL: a new lease's clock starts now, and is read
        // a nanosecond later.
        let now = self.clock.now();
        self.state.lessor.tick(now);
        let lease = self.state.lessor.time_to_live(request.id, now + Duration::from_nanos(1));
        let reply = lease.map_or(LEASE_NOT_FOUND_REPLY, |lease| LeaseTimeToLiveReply {
            ttl: lease.remaining,
            granted_ttl: lease.granted,
            keys: Vec::new(),
        });
        self.state.auth.check_user(who).map(|()| reply)
    }

    /// Adds the lease's keys to `reply`, yielding between batches. A key that is attached or
    /// detached meanwhile may or may not be listed.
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
        let exists = reply != LEASE_NOT_FOUND_REPLY && lessor.exists(id);
        // Check read permission for exactly the keys that are returned. AUTH-07.
        self.authenticator.authorizer(who).check_read_keys(if exists { &keys } else { &[] })?;
        Ok(if exists { LeaseTimeToLiveReply { keys, ..reply } } else { LEASE_NOT_FOUND_REPLY })
    }

    /// Lease.LeaseLeases: lists the leases in this member's state. LEASE-07.
    pub(in crate::node) async fn lease_leases(
        &self,
        by: &Caller,
        request: pb::LeaseLeasesRequest,
    ) -> Result<pb::LeaseLeasesResponse, Error> {
        let who = self.authenticator.identify(by).await?;
        self.state.auth.check_user(&who)?;
        let relayed = self.router.call_lease(LeaseCall::Leases, &request).await?;
        if let Some(pb::LeaseLeasesResponse { leases, .. }) = relayed {
            for step in leases.chunks(self.config.limits.step_keys) {
                for lease in step {
                    self.authenticator.authorizer(&who).check_read_lease_keys(lease.id)?;
                }
                yield_now().await;
            }
            let header = Some(self.headers.at_revision(self.state.store.current_revision()));
            return Ok(pb::LeaseLeasesResponse { header, leases });
        }
        // Unlike a sort, a heap can be filled and drained incrementally, with yields in between.
        let mut sorted = BinaryHeap::with_capacity(self.state.lessor.count());
        let mut from = Some(i64::MIN);
        while let Some(first) = from {
            let mut entries = Vec::new();
            from = self.state.lessor.list(first, &mut entries);
            for entry in entries {
                self.authenticator.authorizer(&who).check_read_lease_keys(entry.id)?;
                sorted.push(Reverse(entry));
            }
            if from.is_some() {
                yield_now().await;
            }
        }
        let mut leases = Vec::with_capacity(sorted.len());
        while let Some(Reverse(entry)) = sorted.pop() {
            leases.push(pb::LeaseStatus { id: entry.id });
            if leases.len().is_multiple_of(self.config.limits.step_keys) {
                yield_now().await;
            }
        }
        Ok(pb::LeaseLeasesResponse {
            header: Some(self.headers.at_revision(self.state.store.current_revision())),
            leases,
        })
    }

    /// The minimum lease TTL: 1.5 election timeouts, rounded up to whole seconds, so that a lease
    /// outlives an election.
    fn min_lease_ttl(&self) -> i64 {
        let millis = self.config.election_timeout.as_millis() * 3 / 2;
        i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX)
    }
}

fn clear_checkpoint_request(id: i64) -> CommandRequest {
    let checkpoints = vec![pb::LeaseCheckpoint { id, remaining_ttl: 0 }];
    CommandRequest::LeaseCheckpoint(pb::LeaseCheckpointRequest { checkpoints })
}

/// Maps a leader failure to `NotLeader`, so that the renewal, which is idempotent, is retried on
/// the next leader.
fn retry_on_leader_failure(error: Error) -> Error {
    if error == Error::TimeoutDueToLeaderFail { Error::NotLeader } else { error }
}

/// Decodes the leader's error. A leader that is stopping is reported as `NotLeader`, so that the
/// request is retried on the next leader.
fn decode_leader_error(status: Status) -> Error {
    match Error::from_wire(status.code, status.message) {
        Error::Stopped => Error::NotLeader,
        // The leader's clock may run fast. As in etcd, this member retries until its own timeout.
        Error::Timeout => Error::NotLeader,
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::failure::peer_status::to_wire_status;

    #[test]
    fn a_timeout_on_the_leader_is_retried() {
        assert_eq!(decode_leader_error(to_wire_status(&Error::Timeout)), Error::NotLeader);
    }

    #[test]
    fn lease_10_a_renewal_is_retried_when_the_leader_stops() {
        let decode = |error| decode_leader_error(to_wire_status(&error));
        assert_eq!(decode(Error::Stopped), Error::NotLeader);
        assert_eq!(decode(Error::PermissionDenied), Error::PermissionDenied);
    }
}
