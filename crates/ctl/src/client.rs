//! The RPCs that the commands need from a member, as an object-safe trait.
//!
//! The native program implements [`Client`] over gRPC, the page's terminal over messages to its
//! worker, and tests with a script. The commands use only `coracle_api` messages and
//! [`RpcError`], so they behave the same everywhere.
//!
//! Futures and streams are *local* (not `Send`), because a browser's handles cannot leave their
//! thread, and a command line needs only one. `Send` futures fit as well; [`crate::run`] is driven
//! by the runtime's `block_on`.
//!
//! The commands apply timeouts by dropping the future. A client with several endpoints uses one of
//! them and fails over as etcd's client does: it repeats reads after `Unavailable`, and writes only
//! if the request was never sent.

use coracle_api::backup::{EndBackupRequest, EndBackupResponse};
use coracle_api::error::Error;
use coracle_api::etcdserverpb::*;
use coracle_api::moment::{Moment, MomentRequest};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::LocalBoxStream;

use crate::commands::UNIMPLEMENTED;

/// A failed RPC: the gRPC status of the reply, or of the attempt to get one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RpcError {
    /// gRPC status code, by its number on the wire (14 = `Unavailable`).
    pub code: u32,
    /// The status message; for etcd's own errors exactly its text (`etcdserver: ...`).
    pub message: String,
}

/// Precedes the cause in the error of a connection whose TLS handshake was rejected by either side.
/// These are gRPC's words.
pub const HANDSHAKE_FAILED: &str = "authentication handshake failed";

/// The cause in the error of a TLS connection to a server that responds to plain HTTP.
pub const NO_TLS: &str = "the server does not use TLS";

/// etcd gives many errors the same code, so only the message identifies one on the wire. Commands
/// use these methods instead of reading the message.
impl RpcError {
    /// Whether the server has answered with `error`.
    pub fn is(&self, error: Error) -> bool {
        self.message == error.message()
    }

    /// Whether the store has refused the request, and not gRPC or the network.
    pub fn is_from_store(&self) -> bool {
        self.message.starts_with("etcdserver: ")
    }

    /// Whether the server lacks the RPC or its service.
    pub(crate) fn is_unknown_rpc(&self) -> bool {
        self.code == UNIMPLEMENTED && self.message.starts_with("unknown")
    }

    /// Whether a server was reached, but TLS failed, as with an untrusted certificate.
    pub fn is_tls_failure(&self) -> bool {
        [HANDSHAKE_FAILED, NO_TLS].iter().any(|cause| self.message.contains(cause))
    }

    /// Whether the call's deadline has passed, at the client or at the server.
    pub fn is_deadline(&self) -> bool {
        self.message.ends_with("deadline exceeded")
    }

    /// The member, its gRPC server and the client each have a size limit, with its own error.
    pub fn is_too_large(&self) -> bool {
        self.is(Error::RequestTooLarge)
            || ["larger than max", "length too large"].iter().any(|it| self.message.contains(it))
    }
}

/// The answer to a unary RPC.
pub type Reply<'a, T> = LocalBoxFuture<'a, Result<T, RpcError>>;

/// The answers of a streaming RPC. An error is the last item; the end without one is the server's
/// regular end of the stream. Dropping it cancels the RPC.
pub type Replies<T> = LocalBoxStream<'static, Result<T, RpcError>>;

/// The sending half of a bidirectional stream. Dropping it ends the requests (half-close).
pub trait Requests<T> {
    /// Queues `request`; fails once the stream has ended.
    fn send(&self, request: T) -> Result<(), RpcError>;
}

/// An open bidirectional stream.
pub struct Duplex<Q, A> {
    pub requests: Box<dyn Requests<Q>>,
    pub replies: Replies<A>,
}

/// What a call does, which determines whether a client may repeat it after `Unavailable`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Reads,
    /// A write that etcd's client repeats.
    Repeatable,
    Writes,
}

/// Calls the macro `$host` with the unary methods of [`Client`]. A row has the method, the RPC, its
/// [`Effect`], and its messages. `Authenticate` is missing, because
/// a client logs in when it connects.
#[macro_export]
macro_rules! unary_calls {
    ($host:ident) => {
        $host! {
            range Range Reads RangeRequest RangeResponse;
            put Put Writes PutRequest PutResponse;
            delete_range DeleteRange Writes DeleteRangeRequest DeleteRangeResponse;
            txn Txn Writes TxnRequest TxnResponse;
            compact Compact Writes CompactionRequest CompactionResponse;
            lease_grant LeaseGrant Repeatable LeaseGrantRequest LeaseGrantResponse;
            lease_revoke LeaseRevoke Repeatable LeaseRevokeRequest LeaseRevokeResponse;
            lease_time_to_live LeaseTimeToLive Reads LeaseTimeToLiveRequest LeaseTimeToLiveResponse;
            lease_leases LeaseLeases Reads LeaseLeasesRequest LeaseLeasesResponse;
            member_add MemberAdd Writes MemberAddRequest MemberAddResponse;
            member_remove MemberRemove Writes MemberRemoveRequest MemberRemoveResponse;
            member_update MemberUpdate Writes MemberUpdateRequest MemberUpdateResponse;
            member_list MemberList Reads MemberListRequest MemberListResponse;
            member_promote MemberPromote Writes MemberPromoteRequest MemberPromoteResponse;
            alarm Alarm Repeatable AlarmRequest AlarmResponse;
            status Status Reads StatusRequest StatusResponse;
            defragment Defragment Writes DefragmentRequest DefragmentResponse;
            hash_kv HashKv Reads HashKvRequest HashKvResponse;
            move_leader MoveLeader Repeatable MoveLeaderRequest MoveLeaderResponse;
            auth_enable AuthEnable Writes AuthEnableRequest AuthEnableResponse;
            auth_disable AuthDisable Writes AuthDisableRequest AuthDisableResponse;
            auth_status AuthStatus Reads AuthStatusRequest AuthStatusResponse;
            user_add UserAdd Writes AuthUserAddRequest AuthUserAddResponse;
            user_get UserGet Reads AuthUserGetRequest AuthUserGetResponse;
            user_list UserList Reads AuthUserListRequest AuthUserListResponse;
            user_delete UserDelete Writes AuthUserDeleteRequest AuthUserDeleteResponse;
            user_change_password UserChangePassword Writes
                AuthUserChangePasswordRequest AuthUserChangePasswordResponse;
            user_grant_role UserGrantRole Writes AuthUserGrantRoleRequest AuthUserGrantRoleResponse;
            user_revoke_role UserRevokeRole Writes
                AuthUserRevokeRoleRequest AuthUserRevokeRoleResponse;
            role_add RoleAdd Writes AuthRoleAddRequest AuthRoleAddResponse;
            role_get RoleGet Reads AuthRoleGetRequest AuthRoleGetResponse;
            role_list RoleList Reads AuthRoleListRequest AuthRoleListResponse;
            role_delete RoleDelete Writes AuthRoleDeleteRequest AuthRoleDeleteResponse;
            role_grant_permission RoleGrantPermission Writes
                AuthRoleGrantPermissionRequest AuthRoleGrantPermissionResponse;
            role_revoke_permission RoleRevokePermission Writes
                AuthRoleRevokePermissionRequest AuthRoleRevokePermissionResponse;
        }
    };
}

macro_rules! declare {
    ($($method:ident $rpc:ident $effect:ident $request:ident $reply:ident;)*) => {$(
        fn $method(&self, _: $request) -> Reply<'_, $reply> {
            Box::pin(std::future::ready(Err(unimplemented(stringify!($rpc)))))
        }
    )*};
}

/// etcd's RPCs as the commands use them, over one or more endpoints of a cluster. A host without a
/// call answers as a member that lacks it.
pub trait Client {
    unary_calls!(declare);
    // The laboratory does not have this one.
    declare! { downgrade Downgrade Writes DowngradeRequest DowngradeResponse; }
    // Only Coracle's server has these.
    declare! { moment Moment Reads MomentRequest Moment; }
    declare! { end_backup EndBackup Writes EndBackupRequest EndBackupResponse; }

    /// Opens a watch stream that needs its member to have a leader (metadata `hasleader: true`). It
    /// returns at once, because a server may send its first header only with its first reply, which
    /// needs a request. A failure to open the stream is the first item of the replies.
    fn watch(&self) -> Duplex<WatchRequest, WatchResponse>;

    /// Opens a watch stream that continues while its member has no leader. Hosts that cannot tell
    /// the difference use [`Client::watch`].
    fn watch_without_leader(&self) -> Duplex<WatchRequest, WatchResponse> {
        self.watch()
    }

    /// Opens a keep-alive stream; returns at once, and asks for a leader, like [`Client::watch`].
    fn lease_keep_alive(&self) -> Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

    /// Fails unless the member responds, votes and has a leader.
    fn ping(&self) -> Reply<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Disables failover: all further calls go to the member that is in use now.
    fn stay_on_member(&mut self) {}

    /// Calls one of the RPCs of [`coracle_api::console`], whose messages are JSON.
    fn console(&self, path: &'static str, _: Effect, _request: Vec<u8>) -> Reply<'_, Vec<u8>> {
        Box::pin(std::future::ready(Err(unimplemented(path))))
    }

    /// A range in pieces (RS-01).
    fn range_stream(&self, _: RangeRequest) -> Replies<RangeStreamResponse> {
        Box::pin(futures_util::stream::once(std::future::ready(Err(unimplemented("RangeStream")))))
    }

    /// The backend's snapshot, blob by blob (MNT-07).
    fn snapshot(&self, request: SnapshotRequest) -> Replies<SnapshotResponse>;
}

fn unimplemented(method: &str) -> RpcError {
    RpcError { code: UNIMPLEMENTED, message: format!("unknown method {method}") }
}
