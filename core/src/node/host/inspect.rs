//! What a console shows besides etcd's API. Each method with a [`Caller`] tells only what that
//! caller could also find out with ranges and watches, at a higher cost.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::moment::{CLIENT_TOLERANCE, Moment, MomentRequest, check_next_write};

use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{PeerRequest, ReportRequest};
use crate::apply::Applier;
use crate::auth::{Caller, Identity, Rights};
use crate::error::{Code, Error};
use crate::key_range::{Interval, KeyRange};
use crate::mvcc::{LatestEvents, PastScan, Revision, Sought, Summary, Usage, UsageScan, Weight};
use crate::node::failure::storage::Healing;
use crate::node::handles::Handles;
use crate::node::peers::client::PeerClient;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::peers::contacts::Contacts;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::read_index::Reader;
use crate::platform::{Clock, Platform, TransportError, yield_now};
use crate::raft::LogStore;
use crate::trace::Change;

/// Reads a member's keys, history and log for its host. `introspection.rs` has further methods.
pub struct Inspector {
    peers: Arc<PeerClient>,
    cluster_clock: Arc<ClusterClock>,
    contacts: Arc<Contacts>,
    reader: Arc<Reader>,
    authenticator: Arc<Authenticator>,
    platform: Arc<dyn Platform>,
    pub(in crate::node) clock: Clock,
    pub(in crate::node) state: Arc<Applier>,
    log: LogStore,
    healing: Arc<Healing>,
}

impl Inspector {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(Inspector {
            peers: path.peers.clone(),
            cluster_clock: path.cluster_clock.clone(),
            contacts: path.contacts.clone(),
            reader: path.reader.clone(),
            authenticator: path.authenticator.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            state: handles.state.clone(),
            log: handles.log.clone(),
            healing: handles.healing.clone(),
        })
    }

    /// The caller's rights on keys; `None` if it may do everything.
    pub async fn rights(&self, by: &Caller) -> Result<Option<Arc<Rights>>, Error> {
        let rights =
            self.state.auth.current_rights(&self.authenticator.identify_for_status(by).await?)?;
        Ok(rights.filter(|rights| !rights.is_admin()))
    }

    /// The parts of `within` that the caller may read, in order.
    pub async fn readable(&self, by: &Caller, within: Interval) -> Result<Vec<Interval>, Error> {
        self.readable_by(&self.authenticator.identify(by).await?, within)
    }

    fn readable_by(&self, who: &Identity, within: Interval) -> Result<Vec<Interval>, Error> {
        Ok(match self.state.auth.current_rights(who)? {
            Some(rights) if !rights.is_admin() => rights.readable(&within),
            _ => vec![within],
        })
    }

    /// Sums up past changes of the keys in `within` that the caller may read, the newest first.
    pub async fn past(
        &self,
        by: &Caller,
        within: Interval,
        sought: Sought,
    ) -> Result<Vec<Summary>, Error> {
        let who = self.authenticator.identify(by).await?;
        let mut scan = PastScan::new(&self.state.store, self.readable_by(&who, within)?, sought);
        while !scan.step(&self.state.store) {
            yield_now().await;
        }
        self.state.auth.check_unchanged(&who).map(|()| scan.finish())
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

    /// The latest `limit` events after the revision `after` of the keys in `within` that the caller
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
        let events = self.healing.or_stop(self.state.store.latest_events(&ranges, after, limit))?;
        self.state.auth.check_unchanged(&who).map(|()| events)
    }

    /// The largest and the busiest prefixes among the keys that the caller may read.
    pub async fn usage(&self, by: &Caller, is_exact: bool) -> Result<Usage, Error> {
        let who = self.authenticator.identify(by).await?;
        let ranges = self.readable_by(&who, (Bytes::new(), None))?;
        let mut scan = UsageScan::new(&self.state.store, ranges, is_exact);
        while !self.healing.or_stop(scan.step(&self.state.store))? {
            yield_now().await;
        }
        self.state.auth.check_unchanged(&who).map(|()| scan.finish())
    }

    /// The index, term and content of the last `count` entries of the log, the oldest first. A
    /// transaction also has its first write.
    pub fn log_tail(&self, count: u64) -> Vec<(u64, u64, Change, Option<Change>)> {
        self.log.tail(count)
    }

    /// For how long the log's current write has been waiting for the disk.
    pub fn log_stalled_for(&self) -> Duration {
        self.log.stalled_for()
    }

    /// Sends `question` to the host of `member`. Neither an answer nor its absence affects what
    /// this node does.
    pub async fn ask_host(
        &self,
        member: u64,
        question: Bytes,
        timeout: Duration,
    ) -> Result<Option<Bytes>, TransportError> {
        let unknown = || TransportError::Unreachable(format!("member {member:x} is not known"));
        let target = self.state.members.target(self.state.members.get(member).ok_or_else(unknown)?);
        let request = Some(Request::Report(ReportRequest { question }));
        let call = self.platform.transport().call(
            target,
            PeerRequest { request, ..Default::default() },
            timeout,
        );
        let answer = call.await?;
        self.contacts.answered(member, self.clock.now());
        Ok(match answer.response {
            Some(Response::Report(answer)) => Some(answer),
            _ => None,
        })
    }

    /// Asks the host of `member` to describe it. `None` if that member answers, but has no report:
    /// a release before the console takes this request for an empty one.
    pub async fn report_of(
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

    /// Finds a revision and its time. Every user may ask, as every response tells the revision.
    pub async fn moment(&self, by: &Caller, request: MomentRequest) -> Result<Moment, Error> {
        self.authenticator.require_user(by).await?;
        if !request.serializable {
            self.reader.linearize().await?;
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
                unix_millis: Some(self.cluster_clock.time_of(revision)?),
            });
        };
        let latest = self
            .cluster_clock
            .cluster_time()
            .max(self.state.timeline.position().map_or(0, |it| it.unix_millis));
        if at > latest.saturating_add(CLIENT_TOLERANCE) {
            let text = "that time is in the future; check the date and the time zone";
            return Err(Error::Other(Code::OutOfRange, text.to_owned()));
        }
        let revision = self.healing.or_stop(self.state.timeline.revision_at(at))??;
        if let Ok(next) = self.cluster_clock.time_of(revision + 1) {
            check_next_write(at, next, self.cluster_clock.cluster_time())?;
        }
        Ok(Moment { revision, unix_millis: self.cluster_clock.time_of(revision).ok() })
    }

    /// Measures a range of this member's store, without a check of rights. Its values are read only
    /// until they have more than `value_bytes`.
    pub fn weigh(&self, key: &[u8], range_end: &[u8], value_bytes: usize) -> Result<Weight, Error> {
        self.healing
            .or_stop(self.state.store.view().weigh(&KeyRange::new(key, range_end), value_bytes))?
    }
}
