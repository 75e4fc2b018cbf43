//! etcd's API as methods of [`Node`]. Each only delegates to the method of its service in
//! `service`, which documents it.

use bytes::Bytes;
use coracle_api::backup::{EndBackupRequest, EndBackupResponse};
use coracle_api::moment::{Moment, MomentRequest};
use prost::Message;

use super::{MaintenanceSnapshot, Node, NodeKeepAlive, NodeObserver, NodeRangeStream, NodeWatch};
use crate::api::{etcdserverpb as pb, v3electionpb, v3lockpb};
use crate::auth::Caller;
use crate::error::{Code, Error};

/// These are not `async`, because another layer would enlarge the future of every request.
macro_rules! delegate {
    ($($service:ident { $($method:ident($request:ty) -> $response:ty;)* })*) => {
        impl Node {$($(
            pub fn $method(
                &self,
                by: &Caller,
                request: $request,
            ) -> impl Future<Output = Result<$response, Error>> {
                self.$service.$method(by, request)
            }
        )*)*}
    };
}

delegate! {
    kv {
        range(pb::RangeRequest) -> pb::RangeResponse;
        put(pb::PutRequest) -> pb::PutResponse;
        delete_range(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse;
        txn(pb::TxnRequest) -> pb::TxnResponse;
        compact(pb::CompactionRequest) -> pb::CompactionResponse;
        range_stream(pb::RangeRequest) -> NodeRangeStream;
    }
    lease {
        lease_grant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse;
        lease_revoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse;
        lease_keep_alive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse;
        lease_time_to_live(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse;
        lease_leases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse;
    }
    cluster {
        member_add(pb::MemberAddRequest) -> pb::MemberAddResponse;
        member_remove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse;
        member_update(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse;
        member_list(pb::MemberListRequest) -> pb::MemberListResponse;
        member_promote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse;
    }
    maintenance {
        alarm(pb::AlarmRequest) -> pb::AlarmResponse;
        status(pb::StatusRequest) -> pb::StatusResponse;
        defragment(pb::DefragmentRequest) -> pb::DefragmentResponse;
        hash(pb::HashRequest) -> pb::HashResponse;
        hash_kv(pb::HashKvRequest) -> pb::HashKvResponse;
        move_leader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse;
        downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse;
    }
    auth {
        auth_enable(pb::AuthEnableRequest) -> pb::AuthEnableResponse;
        auth_disable(pb::AuthDisableRequest) -> pb::AuthDisableResponse;
        auth_status(pb::AuthStatusRequest) -> pb::AuthStatusResponse;
        authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse;
        user_add(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse;
        user_get(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse;
        user_list(pb::AuthUserListRequest) -> pb::AuthUserListResponse;
        user_delete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse;
        user_change_password(pb::AuthUserChangePasswordRequest)
            -> pb::AuthUserChangePasswordResponse;
        user_grant_role(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse;
        user_revoke_role(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse;
        role_add(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse;
        role_get(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse;
        role_list(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse;
        role_delete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse;
        role_grant_permission(pb::AuthRoleGrantPermissionRequest)
            -> pb::AuthRoleGrantPermissionResponse;
        role_revoke_permission(pb::AuthRoleRevokePermissionRequest)
            -> pb::AuthRoleRevokePermissionResponse;
    }
    inspector {
        moment(MomentRequest) -> Moment;
    }
    backup {
        end_backup(EndBackupRequest) -> EndBackupResponse;
    }
    lock {
        lock(v3lockpb::LockRequest) -> v3lockpb::LockResponse;
        unlock(v3lockpb::UnlockRequest) -> v3lockpb::UnlockResponse;
    }
    election {
        campaign_in(v3electionpb::CampaignRequest) -> v3electionpb::CampaignResponse;
        proclaim(v3electionpb::ProclaimRequest) -> v3electionpb::ProclaimResponse;
        leader(v3electionpb::LeaderRequest) -> v3electionpb::LeaderResponse;
        resign(v3electionpb::ResignRequest) -> v3electionpb::ResignResponse;
    }
}

impl Node {
    pub fn watch(&self, by: Caller) -> impl Future<Output = NodeWatch> {
        self.watch.watch(by)
    }

    pub fn keep_alive<'a>(&'a self, by: &'a Caller) -> NodeKeepAlive<'a> {
        self.lease.keep_alive(by)
    }

    pub fn snapshot(
        &self,
        by: &Caller,
    ) -> impl Future<Output = Result<MaintenanceSnapshot, Error>> {
        self.maintenance.snapshot(by)
    }

    pub fn observe(&self, by: Caller, request: v3electionpb::LeaderRequest) -> NodeObserver {
        self.election.observe(by, request)
    }

    /// Executes the unary RPC `name`, such as `Put`; returns its whole response. Names are
    /// unique across services, and their case does not matter.
    pub async fn call(&self, by: &Caller, name: &str, request: Bytes) -> Result<Vec<u8>, Error> {
        macro_rules! call {
            ($name:literal by_host $method:ident) => { call!($name unary $method) };
            ($name:literal unary $method:ident) => {
                if name.eq_ignore_ascii_case($name) {
                    let invalid = |error| Error::Other(Code::InvalidArgument, format!("{error}"));
                    let request = Message::decode(request).map_err(invalid)?;
                    // Boxed, so that a small call does not take the memory of the largest one.
                    return Ok(Box::pin(self.$method(by, request)).await?.encode_to_vec());
                }
            };
            ($name:literal $stream:ident $function:ident) => {};
        }
        macro_rules! calls {
            ($($_:literal { $($name:literal $kind:ident $method:ident $($path:literal)*;)* })*) => {
                $($(call!($name $kind $method);)*)*
            };
        }
        crate::rpcs!(calls);
        Err(Error::Other(Code::Unimplemented, format!("unknown method {name}")))
    }
}
