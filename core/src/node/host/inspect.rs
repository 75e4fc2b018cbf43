//! Queries for the console that go beyond etcd's API. A method that takes a [`Caller`] reveals only
//! what that caller could also learn from ranges and watches, at a higher cost.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::moment::{MAX_CLIENT_SKEW_MS, Moment, MomentRequest, check_next_write};

use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{PeerRequest, ReportRequest};
use crate::api::identity::Identity;
use crate::apply::ReplicatedState;
use crate::auth::{Caller, Permissions};
use crate::error::{Code, Error};
use crate::key_range::{Interval, KeyRange};
use crate::mvcc::{
    ChangeQuery, ChangeScan, ChangeSummary, DeletionScan, DeletionStatus, LatestEvents, RangeSize,
    Revision, Usage, UsageScan,
};
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::peers::client::PeerClient;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::peers::contacts::PeerContacts;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::router::Router;
use crate::platform::{Clock, Platform, TransportError, yield_now};
use crate::raft::LogStore;
use crate::trace::Change;

/// Reads a member's keys, history and log for its host. `introspection.rs` has further methods.
pub struct Inspector {
    peers: Arc<PeerClient>,
    cluster_clock: Arc<ClusterClock>,
    contacts: Arc<PeerContacts>,
    router: Arc<Router>,
    authenticator: Arc<Authenticator>,
    platform: Arc<dyn Platform>,
    pub(in crate::node) clock: Clock,
    pub(in crate::node) state: Arc<ReplicatedState>,
    log: LogStore,
    failure_policy: Arc<StorageFailurePolicy>,
}

impl Inspector {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        router: &Arc<Router>,
    ) -> Arc<Self> {
        Arc::new(Inspector {
            peers: path.peers.clone(),
            cluster_clock: path.cluster_clock.clone(),
            contacts: path.contacts.clone(),
            router: router.clone(),
            authenticator: path.authenticator.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            state: handles.state.clone(),
            log: handles.log.clone(),
            failure_policy: handles.failure_policy.clone(),
        })
    }

    /// The caller's key permissions; `None` if they are unrestricted.
    pub async fn permissions(&self, by: &Caller) -> Result<Option<Arc<Permissions>>, Error> {
        let rights = self
            .state
            .auth
            .current_permissions(&self.authenticator.identify_for_status(by).await?)?;
        Ok(rights.filter(|rights| !rights.is_admin()))
    }

    /// The parts of `within` that the caller may read, in order.
    pub async fn readable_ranges(
        &self,
        by: &Caller,
        within: Interval,
    ) -> Result<Vec<Interval>, Error> {
        self.readable_by(&self.authenticator.identify(by).await?, within)
    }

    fn readable_by(&self, who: &Identity, within: Interval) -> Result<Vec<Interval>, Error> {
        Ok(match self.state.auth.current_permissions(who)? {
            Some(rights) if !rights.is_admin() => rights.readable_intervals(&within),
            _ => vec![within],
        })
    }

    /// Summarizes past changes to the keys in `within` that the caller may read, newest first.
    pub async fn change_summaries(
        &self,
        by: &Caller,
        within: Interval,
        sought: ChangeQuery,
    ) -> Result<Vec<ChangeSummary>, Error> {
        let who = self.authenticator.identify(by).await?;
        let mut scan = ChangeScan::new(&self.state.store, self.readable_by(&who, within)?, sought);
        while !scan.step(&self.state.store) {
            yield_now().await;
        }
        self.state.auth.check_unchanged(&who).map(|()| scan.finish())
    }

    pub fn step_deletion_scan(&self, scan: &mut DeletionScan) -> DeletionStatus {
        scan.step(&self.state.store)
    }

    /// At most `limit` changes of `key` before the revision `before`, the newest first.
    pub async fn changes_of_key(
        &self,
        by: &Caller,
        key: &[u8],
        before: i64,
        limit: usize,
    ) -> Result<Vec<Revision>, Error> {
        self.state.auth.check_read(&self.authenticator.identify(by).await?, &KeyRange::Key(key))?;
        Ok(self.state.store.changes_of_key(key, before, limit))
    }

    /// The latest `limit` events after revision `after`, for the keys in `within` that the caller
    /// may read.
    pub async fn latest_events(
        &self,
        by: &Caller,
        within: Interval,
        after: i64,
        limit: usize,
    ) -> Result<LatestEvents, Error> {
        let who = self.authenticator.identify(by).await?;
        let ranges = self.readable_by(&who, within)?;
        let events =
            self.failure_policy.or_stop(self.state.store.latest_events(&ranges, after, limit))?;
        self.state.auth.check_unchanged(&who).map(|()| events)
    }

    /// The largest and the busiest prefixes among the keys that the caller may read.
    pub async fn usage(&self, by: &Caller, is_exact: bool) -> Result<Usage, Error> {
        let who = self.authenticator.identify(by).await?;
        let ranges = self.readable_by(&who, (Bytes::new(), None))?;
        let mut scan = UsageScan::new(&self.state.store, ranges, is_exact);
        while !self.failure_policy.or_stop(scan.step(&self.state.store))? {
            yield_now().await;
        }
        self.state.auth.check_unchanged(&who).map(|()| scan.finish())
    }

    /// The index, term and content of the last `count` log entries, oldest first. For a
    /// transaction, also returns its first write.
    pub fn log_tail(&self, count: u64) -> Vec<(u64, u64, Change, Option<Change>)> {
        self.log.reader().tail(count)
    }

    /// How long the current log write has been waiting for the disk.
    pub fn log_stalled_for(&self) -> Duration {
        self.log.stalled_for()
    }

    /// Sends `query` to the host of `member`. Neither the response nor its absence affects this
    /// node's behaviour.
    pub async fn query_host(
        &self,
        member: u64,
        query: Bytes,
        timeout: Duration,
    ) -> Result<Option<Bytes>, TransportError> {
        let unknown = || TransportError::Unreachable(format!("member {member:x} is not known"));
        let target =
            self.state.members.peer_target(self.state.members.get(member).ok_or_else(unknown)?);
        let request = Some(Request::Report(ReportRequest { question: query }));
        let call = self.platform.transport().call(
            target,
            PeerRequest { request, ..Default::default() },
            timeout,
        );
        let reply = call.await?;
        self.contacts.record_response(member, self.clock.now());
        Ok(match reply.response {
            Some(Response::Report(reply)) => Some(reply),
            _ => None,
        })
    }

    /// Requests a status report from the host of `member`. `None` if the member responds without a
    /// report, for example because its member table lacks this member.
    pub async fn fetch_report(
        &self,
        member: u64,
        timeout: Duration,
    ) -> Result<Option<Bytes>, TransportError> {
        Ok(
            match self
                .peers
                .call_peer(member, Request::Report(ReportRequest::default()), timeout)
                .await?
            {
                Response::Report(report) => Some(report),
                _ => None,
            },
        )
    }

    /// Looks up a revision by time, or the time of a revision. Any user may call this, since every
    /// response header reveals the revision anyway.
    pub async fn moment(&self, by: &Caller, request: MomentRequest) -> Result<Moment, Error> {
        self.authenticator.require_user(by).await?;
        if !request.serializable {
            self.router.linearize(0).await?;
        }
        let Some(at) = request.unix_millis else {
            let newest = self
                .state
                .timeline
                .position()
                .map_or(self.state.store.current_revision(), |it| it.revision);
            let revision = if request.revision > 0 { request.revision } else { newest };
            return Ok(Moment {
                revision,
                unix_millis: Some(self.cluster_clock.revision_time(revision)?),
            });
        };
        let latest = self
            .cluster_clock
            .cluster_time()
            .max(self.state.timeline.position().map_or(0, |it| it.unix_millis));
        if at > latest.saturating_add(MAX_CLIENT_SKEW_MS) {
            let text = "that time is in the future; check the date and the time zone";
            return Err(Error::Other(Code::OutOfRange, text.to_owned()));
        }
        let revision = self.failure_policy.or_stop(self.state.timeline.revision_at(at))??;
        if let Ok(next) = self.cluster_clock.revision_time(revision + 1) {
            check_next_write(at, next, self.cluster_clock.cluster_time())?;
        }
        Ok(Moment { revision, unix_millis: self.cluster_clock.revision_time(revision).ok() })
    }

    /// Measures the size of a range in the local store, without a permission check. Stops reading
    /// values once they exceed `value_bytes`.
    pub fn measure_range(
        &self,
        key: &[u8],
        range_end: &[u8],
        value_bytes: usize,
    ) -> Result<RangeSize, Error> {
        self.failure_policy
            .or_stop(self.state.store.view().measure(&KeyRange::new(key, range_end), value_bytes))?
    }
}
