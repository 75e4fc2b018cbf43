//! What a host provides to a standby: calls to the client API of its primary.

use bytes::Bytes;
use futures_util::stream::BoxStream;

use crate::api::etcdserverpb::AuthenticateRequest;
use crate::error::Error;

/// The members of the cluster that a standby follows. The node chooses among them, logs in, retries
/// and sets all timeouts.
pub trait Primary: Send + Sync + 'static {
    /// The client URLs; at least one.
    fn endpoints(&self) -> Vec<String>;

    /// Makes one gRPC call, marked as a standby's, to the endpoint with this index. Dropping the
    /// stream cancels it.
    fn call(&self, endpoint: usize, call: PrimaryCall) -> PrimaryResponses;

    /// The standby's user and current password; `None` if it has no password.
    fn login(&self) -> Option<AuthenticateRequest>;

    /// The name in the calls' client certificate, which the primary may take as the user.
    fn certificate_name(&self) -> Option<String>;
}

/// A call with a single request.
#[derive(Clone)]
pub struct PrimaryCall {
    /// Such as `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    pub request: Bytes,
    pub token: Option<String>,
    /// Whether a member without a leader must reject the call, or end it.
    pub requires_leader: bool,
    /// Whether the request stream stays open after the request, as a watch needs.
    pub stays_open: bool,
}

/// The encoded responses of a call. An error is the last item.
pub type PrimaryResponses = BoxStream<'static, Result<Bytes, CallError>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The call was not sent. The text has the cause, and the fix if there is one.
    Unsent(String),
    /// Like `Unsent`, but a server has responded: the TLS handshake has failed.
    Handshake(String),
    /// The call's status. The primary may have executed it.
    Failed(Error),
}
