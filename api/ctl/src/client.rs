//! The RPCs that the commands need from a member, as an object-safe trait.
//!
//! The native program implements [`Client`] over gRPC, the web UI's terminal over messages to its
//! worker, and tests with a scripted mock. The commands use only `coracle_api` messages and
//! [`RpcError`], so they behave the same everywhere.
//!
//! Futures and streams are *local* (not `Send`), because a browser's handles cannot leave their
//! thread, and a command needs only one thread. `Send` futures work too; [`crate::run`] is driven
//! by the runtime's `block_on`.
//!
//! The commands apply timeouts by dropping the future. A client with several endpoints uses one of
//! them and fails over as etcd's client does: it retries reads after `Unavailable`, and writes only
//! if the request was never sent.

use coracle_api::backup::{EndBackupRequest, EndBackupResponse};
use coracle_api::error::Error;
use coracle_api::etcdserverpb::*;
use coracle_api::moment::{Moment, MomentRequest};
use coracle_api::standby::{
    StandbyControlRequest, StandbyControlResponse, StandbyStatus, StandbyStatusRequest,
};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::LocalBoxStream;

use crate::codes::UNIMPLEMENTED;

/// The gRPC status of a failed RPC, from the server or from the transport.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RpcError {
    /// gRPC status code, by its number on the wire (14 = `Unavailable`).
    pub code: u32,
    /// The status message; for etcd's own errors exactly its text (`etcdserver: ...`).
    pub message: String,
}

/// The prefix of the error for a TLS handshake that either side rejected. The wording is gRPC's.
pub const HANDSHAKE_FAILED: &str = "authentication handshake failed";

/// The cause reported when a TLS connection reaches a server that speaks plain HTTP.
pub const NO_TLS: &str = "the server does not use TLS";

/// etcd gives many errors the same gRPC code, so only the message distinguishes them. Commands use
/// these methods instead of matching the message themselves.
impl RpcError {
    /// Whether the server responded with `error`.
    pub fn is(&self, error: Error) -> bool {
        self.message == error.message()
    }

    /// Whether the error comes from the store, rather than from gRPC or the network.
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

    /// Whether the call's deadline was exceeded, on the client or on the server.
    pub fn is_deadline_exceeded(&self) -> bool {
        self.message.ends_with("deadline exceeded")
    }

    /// Whether a message exceeded a size limit. The member, its gRPC server and the client each
    /// have their own limit and error.
    pub fn is_too_large(&self) -> bool {
        self.is(Error::RequestTooLarge)
            || ["larger than max", "length too large"].iter().any(|it| self.message.contains(it))
    }
}

/// The pending response of a unary RPC.
pub type Reply<'a, T> = LocalBoxFuture<'a, Result<T, RpcError>>;

/// The responses of a streaming RPC. An error is always the last item; ending without one means
/// that the server closed the stream normally. Dropping the stream cancels the RPC.
pub type ReplyStream<T> = LocalBoxStream<'static, Result<T, RpcError>>;

/// The sending half of a bidirectional stream. Dropping it half-closes the stream.
pub trait RequestSender<T> {
    /// Queues `request`; fails once the stream has ended.
    fn send(&self, request: T) -> Result<(), RpcError>;
}

/// An open bidirectional stream.
pub struct BidiStream<Q, A> {
    pub requests: Box<dyn RequestSender<Q>>,
    pub replies: ReplyStream<A>,
}

/// A call's side effects, which determine whether a client may retry it after `Unavailable`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Reads,
    /// A write that etcd's client treats as safe to retry.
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

/// etcd's RPCs as the commands use them, over one or more endpoints of a cluster. By default, a
/// method fails with `Unimplemented`, like a member that lacks the RPC.
pub trait Client {
    unary_calls!(declare);
    // The laboratory does not implement this RPC.
    declare! { downgrade Downgrade Writes DowngradeRequest DowngradeResponse; }
    // Only Coracle's server has these RPCs.
    declare! { moment Moment Reads MomentRequest Moment; }
    declare! { end_backup EndBackup Writes EndBackupRequest EndBackupResponse; }
    declare! { standby_status StandbyStatus Reads StandbyStatusRequest StandbyStatus; }
    declare! { standby_control StandbyControl Writes StandbyControlRequest StandbyControlResponse; }

    /// Opens a watch stream that requires its member to have a leader (metadata `hasleader: true`).
    /// Returns immediately, because a server may withhold its response headers until it has a
    /// request to reply to. A failure to open the stream is the first item of the replies.
    fn watch(&self) -> BidiStream<WatchRequest, WatchResponse>;

    /// Opens a watch stream that stays open while its member has no leader. Defaults to
    /// [`Client::watch`], for hosts that do not distinguish the two.
    fn watch_without_leader(&self) -> BidiStream<WatchRequest, WatchResponse> {
        self.watch()
    }

    /// Opens a keep-alive stream. Like [`Client::watch`], it returns immediately and requires a
    /// leader.
    fn lease_keep_alive(&self) -> BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

    /// Fails unless the member is reachable, is a voter, and has a leader.
    fn ping(&self) -> Reply<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Disables failover: all further calls go to the current member.
    fn disable_failover(&mut self) {}

    /// Calls one of the RPCs of [`coracle_api::console`], whose messages are JSON.
    fn console(&self, path: &'static str, _: Effect, _request: Vec<u8>) -> Reply<'_, Vec<u8>> {
        Box::pin(std::future::ready(Err(unimplemented(path))))
    }

    /// Streams a range in chunks (RS-01).
    fn range_stream(&self, _: RangeRequest) -> ReplyStream<RangeStreamResponse> {
        Box::pin(futures_util::stream::once(std::future::ready(Err(unimplemented("RangeStream")))))
    }

    /// Streams a snapshot of the backend, blob by blob (MNT-07).
    fn snapshot(&self, request: SnapshotRequest) -> ReplyStream<SnapshotResponse>;
}

fn unimplemented(method: &str) -> RpcError {
    RpcError { code: UNIMPLEMENTED, message: format!("unknown method {method}") }
}
