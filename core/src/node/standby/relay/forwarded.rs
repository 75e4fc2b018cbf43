//! Translates between this cluster's commands and the primary's calls.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message;

use super::{RETRY_DELAY, unavailable};
use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::{AuthCommand, GrantedLease};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::response_op::Response;
use crate::api::reply::{Reply, Revocation};
use crate::error::Error;
use crate::node::request_path::router::decode_response;
use crate::node::standby::client::{Failure, path};
use crate::node::standby::context::Context;
use crate::standby::read_only_error;

/// A write as a call to the primary.
pub(super) struct Forwarded {
    pub path: &'static str,
    pub request: Bytes,
}

/// What the standby must apply before it acknowledges a write.
pub(super) enum Effect {
    Keys { revision: i64, has_written: bool },
    Compaction { revision: i64, compacted: i64 },
    Grant(GrantedLease),
    Revocation { revision: i64, id: i64 },
    Accounts { logged_out: Vec<String> },
}

/// The first field of every response.
#[derive(Message)]
struct AnyResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
}

impl Forwarded {
    pub(super) fn new(request: &CommandRequest) -> Result<Forwarded, Error> {
        fn call(path: &'static str, request: &impl Message) -> Result<Forwarded, Error> {
            Ok(Forwarded { path, request: request.encode_to_vec().into() })
        }
        match request {
            CommandRequest::Put(it) => call(path::PUT, it),
            CommandRequest::DeleteRange(it) => call(path::DELETE_RANGE, it),
            CommandRequest::Txn(it) => call(path::TXN, it),
            CommandRequest::Compaction(it) => call(path::COMPACT, it),
            CommandRequest::LeaseGrant(it) => call(path::GRANT, it),
            CommandRequest::LeaseRevoke(it) => call(path::REVOKE, it),
            CommandRequest::Auth(AuthCommand { request: Some(request) }) => match request {
                AuthRequest::Enable(it) => call(path::AUTH_ENABLE, it),
                AuthRequest::Disable(it) => call(path::AUTH_DISABLE, it),
                AuthRequest::UserAdd(it) => call(path::USER_ADD, it),
                AuthRequest::UserDelete(it) => call(path::USER_DELETE, it),
                AuthRequest::UserChangePassword(it) => call(path::CHANGE_PASSWORD, it),
                AuthRequest::UserGrantRole(it) => call(path::GRANT_ROLE, it),
                AuthRequest::UserRevokeRole(it) => call(path::REVOKE_ROLE, it),
                AuthRequest::RoleAdd(it) => call(path::ROLE_ADD, it),
                AuthRequest::RoleDelete(it) => call(path::ROLE_DELETE, it),
                AuthRequest::RoleGrantPermission(it) => call(path::GRANT_PERMISSION, it),
                AuthRequest::RoleRevokePermission(it) => call(path::REVOKE_PERMISSION, it),
                _ => Err(read_only_error()),
            },
            _ => Err(read_only_error()),
        }
    }

    /// Calls the endpoint with this index.
    pub(super) async fn send(&self, context: &Arc<Context>, index: usize) -> CallResult {
        let (shared, path, request) = (context.clone(), self.path, self.request.clone());
        let call = async move {
            let timeout = shared.config.request_timeout() - RETRY_DELAY;
            shared.client.at(index).with_timeout(timeout).call_encoded(path, request).await
        };
        let mut sent = SentWrite { context, call: Some(call.boxed()) };
        let result = sent.call.as_mut().expect("it was just set").await;
        sent.call = None;
        result
    }
}

type CallResult = Result<Bytes, Failure>;

/// Awaits the response to a write even if its client has given up. Otherwise a switchover would
/// take its revision for that of a direct client.
struct SentWrite<'a> {
    context: &'a Arc<Context>,
    call: Option<BoxFuture<'static, CallResult>>,
}

impl Drop for SentWrite<'_> {
    fn drop(&mut self) {
        let Some(call) = self.call.take() else { return };
        self.context.spawner.spawn_on(self.context, |context| async move {
            if let Ok(Ok(revision)) = call.await.map(|it| check_header(&context, 0, it)) {
                context.forwarded.lock().record_write(revision, context.clock.now());
            }
        });
    }
}

/// `request` for the audit log.
pub(super) fn without_password(request: &CommandRequest) -> CommandRequest {
    let mut request = request.clone();
    if let CommandRequest::Auth(AuthCommand { request: Some(request) }) = &mut request {
        match request {
            AuthRequest::UserAdd(it) => it.password.clear(),
            AuthRequest::UserChangePassword(it) => it.password.clear(),
            _ => {}
        }
    }
    request
}

pub(super) fn is_renewed(response: Bytes) -> bool {
    pb::LeaseKeepAliveResponse::decode(response).is_ok_and(|response| response.ttl > 0)
}

/// The revision of `response`. Fails unless it comes from the primary, at `least` that revision: a
/// replaced primary responds before the leader has noticed the change.
pub(super) fn check_header(context: &Context, least: i64, response: Bytes) -> Result<i64, Error> {
    let header = decode_response::<AnyResponse>(response)?.header.unwrap_or_default();
    match header.cluster_id == context.record().primary_cluster_id && header.revision >= least {
        true => Ok(header.revision),
        false => Err(unavailable("the cluster at the primary's address has another history")),
    }
}

/// Decodes the `response` to `request`, which was sent when the standby was at revision `before`.
pub(super) fn read_reply(
    context: &Context,
    request: &CommandRequest,
    before: i64,
    response: Bytes,
) -> Result<(Reply, Effect), Error> {
    let revision_from = |least| check_header(context, least, response.clone());
    let keys = |has_written| {
        revision_from(before + i64::from(has_written))
            .map(|revision| Effect::Keys { revision, has_written })
    };
    Ok(match request {
        CommandRequest::Put(_) => (Reply::Put(decode_response(response.clone())?), keys(true)?),
        CommandRequest::DeleteRange(_) => {
            let response: pb::DeleteRangeResponse = decode_response(response.clone())?;
            let effect = keys(response.deleted > 0)?;
            (Reply::DeleteRange(response), effect)
        }
        CommandRequest::Txn(_) => {
            let response = decode_response(response.clone())?;
            let effect = keys(has_written(&response))?;
            (Reply::Txn(response), effect)
        }
        CommandRequest::Compaction(request) => {
            let effect = Effect::Compaction {
                revision: revision_from(before)?,
                compacted: request.revision,
            };
            (Reply::Compaction(decode_response(response)?), effect)
        }
        CommandRequest::LeaseGrant(_) => {
            revision_from(before)?;
            let response: pb::LeaseGrantResponse = decode_response(response)?;
            let lease = GrantedLease { id: response.id, ttl: response.ttl };
            (Reply::LeaseGrant(response), Effect::Grant(lease))
        }
        CommandRequest::LeaseRevoke(request) => {
            let effect = Effect::Revocation { revision: revision_from(before)?, id: request.id };
            // The primary does not say how many keys it has deleted.
            (
                Reply::LeaseRevoke(Revocation { response: decode_response(response)?, deleted: 0 }),
                effect,
            )
        }
        request => {
            let logged_out = match request {
                CommandRequest::Auth(AuthCommand {
                    request: Some(AuthRequest::UserChangePassword(it)),
                }) => {
                    vec![it.name.clone()]
                }
                _ => Vec::new(),
            };
            (Reply::AuthChanged, Effect::Accounts { logged_out })
        }
    })
}

fn has_written(txn: &pb::TxnResponse) -> bool {
    txn.responses.iter().any(|op| match &op.response {
        Some(Response::ResponsePut(_)) => true,
        Some(Response::ResponseDeleteRange(delete)) => delete.deleted > 0,
        Some(Response::ResponseTxn(nested)) => has_written(nested),
        Some(Response::ResponseRange(_)) | None => false,
    })
}
