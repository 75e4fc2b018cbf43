//! Routes the requests of clients: to this cluster's log or, on a standby, to its primary.

use std::sync::Arc;

use bytes::Bytes;
use coracle_api::standby::{StandbyControlRequest, StandbyControlResponse, StandbyStatus};
use futures_util::future::BoxFuture;
use prost::Message;

use super::RequestPath;
use super::propose::Proposer;
use super::read_index::ReadIndexBatcher;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::{StandbyPeerRequest, StandbyPeerResponse};
use crate::api::etcdserverpb::AuthenticateRequest;
use crate::api::identity::Identity;
use crate::api::reply::Outcome;
use crate::auth::Caller;
use crate::error::{Code, Error};
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::standby::{StandbyRole, StandbyState};

/// The result of a request on a standby; `None` if it has been promoted, and must serve the request
/// itself.
pub(in crate::node) type Relayed<T> = Result<Option<T>, Error>;

/// A call that changes at most a lease's deadline, and so can be retried.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum LeaseCall {
    KeepAlive { id: i64 },
    TimeToLive,
    Leases,
}

/// Who decides whether a password is right.
pub(in crate::node) enum PasswordCheck {
    Local,
    AcceptedByPrimary,
}

/// The part of a member that talks to its primary. It is a trait, so that hosts without standbys do
/// not link it.
pub(in crate::node) trait PrimaryLink: Send + Sync {
    /// Runs the standby's tasks.
    fn run(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Executes a write at the primary, and waits until this member has applied it. A request with
    /// a password has it in plain text.
    fn write<'a>(
        &'a self,
        by: &'a Caller,
        who: &'a Identity,
        request: &'a CommandRequest,
    ) -> BoxFuture<'a, Option<Outcome>>;

    /// Waits until this member has applied what the primary had committed before the call. Fails if
    /// the primary has compacted `revision`, unless that is 0.
    fn linearize(&self, revision: i64) -> BoxFuture<'_, Result<(), Error>>;

    fn call_lease(&self, call: LeaseCall, request: Bytes) -> BoxFuture<'_, Relayed<Bytes>>;

    fn check_password<'a>(
        &'a self,
        request: &'a AuthenticateRequest,
    ) -> BoxFuture<'a, Result<PasswordCheck, Error>>;

    /// Whether the member has had the primary's permissions within the last seconds.
    fn is_connected(&self) -> bool;

    /// Adds what only the running tasks know to the `status` from the replicated record.
    fn describe(&self, status: &mut StandbyStatus);

    fn control(
        self: Arc<Self>,
        request: StandbyControlRequest,
    ) -> BoxFuture<'static, Result<StandbyControlResponse, Error>>;

    fn handle_peer(
        self: Arc<Self>,
        request: StandbyPeerRequest,
    ) -> BoxFuture<'static, Result<StandbyPeerResponse, Error>>;
}

/// The entry point of the writes and linearizable reads of keys, leases and users.
pub(in crate::node) struct Router {
    proposer: Arc<Proposer>,
    read_index: Arc<ReadIndexBatcher>,
    config: Arc<NodeConfig>,
    pub standby: Arc<StandbyState>,
    /// `None` without `--standby-of`.
    link: Option<Arc<dyn PrimaryLink>>,
}

pub(in crate::node) const NO_PRIMARY_PROBLEM: &str =
    "this member of a standby does not know its primary; restart it with --standby-of";

impl Router {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        link: Option<Arc<dyn PrimaryLink>>,
    ) -> Arc<Self> {
        Arc::new(Router {
            proposer: path.proposer.clone(),
            read_index: path.read_index.clone(),
            config: handles.config.clone(),
            standby: handles.state.standby.clone(),
            link,
        })
    }

    pub(in crate::node) fn link(&self) -> Result<&Arc<dyn PrimaryLink>, Error> {
        let missing =
            || Error::Other(Code::Unavailable, format!("etcdserver: {NO_PRIMARY_PROBLEM}"));
        self.link.as_ref().ok_or_else(missing)
    }

    /// Whether requests go to a primary. A cluster that is not yet a standby still has its own
    /// data, and only its [gate](crate::node::gate) keeps clients away.
    pub(in crate::node) fn is_standby(&self) -> bool {
        self.standby.stored_role().is_standby()
    }

    /// Whether a standby can serve all requests. Without its primary, it acts like a member without
    /// a leader.
    pub(in crate::node) fn has_primary_if_needed(&self) -> bool {
        !self.is_standby() || self.link.as_ref().is_some_and(|link| link.is_connected())
    }

    /// Executes a write; see [`Proposer::propose`].
    pub(in crate::node) fn write(
        &self,
        by: &Caller,
        who: &Identity,
        request: CommandRequest,
    ) -> impl Future<Output = Outcome> {
        self.write_with_limit(self.config.max_request_bytes, by, who, request)
    }

    pub(in crate::node) async fn write_with_limit(
        &self,
        max_bytes: usize,
        by: &Caller,
        who: &Identity,
        request: CommandRequest,
    ) -> Outcome {
        if self.is_standby() {
            if request.encoded_len() > max_bytes {
                return Err(Error::RequestTooLarge);
            }
            if let Some(outcome) = self.link()?.write(by, who, &request).await {
                return outcome;
            }
        }
        self.proposer.propose_with_limit(max_bytes, by, who, request).await
    }

    /// Waits until every write that was acknowledged before this call is applied here. `revision`
    /// is the one that the caller will read, or 0 for the latest.
    pub(in crate::node) async fn linearize(&self, revision: i64) -> Result<(), Error> {
        if !self.is_standby() {
            self.read_index.linearize().await?;
            // A fenced primary may have become a standby meanwhile, which lifts its fence.
            if !self.is_standby() {
                return Ok(());
            }
        }
        self.link()?.linearize(revision).await
    }

    /// The primary's response to `request`; `None` if this cluster is the primary.
    pub(in crate::node) async fn call_lease<R: Message + Default>(
        &self,
        call: LeaseCall,
        request: &impl Message,
    ) -> Relayed<R> {
        if !self.is_standby() {
            return Ok(None);
        }
        let response = self.link()?.call_lease(call, request.encode_to_vec().into()).await?;
        response.map(decode_response).transpose()
    }

    pub(in crate::node) async fn check_password(
        &self,
        request: &AuthenticateRequest,
    ) -> Result<PasswordCheck, Error> {
        match &self.link {
            Some(link) if self.standby.role() != StandbyRole::Joining && self.is_standby() => {
                link.check_password(request).await
            }
            _ => Ok(PasswordCheck::Local),
        }
    }
}

pub(in crate::node) fn decode_response<R: Message + Default>(response: Bytes) -> Result<R, Error> {
    R::decode(response).map_err(|error| {
        Error::Other(Code::Internal, format!("the primary's response is invalid: {error}"))
    })
}
