//! etcd's unary RPCs as methods of the node, except those with long responses ([`crate::ranges`]).

use std::sync::Arc;

use bytes::Bytes;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use prost::Message;

use crate::member::EdgeNode;

/// Passes a request to the node's method for it.
macro_rules! unary {
    ($node:ident, $by:ident, $rpc:ident, $request:ident; $($path:literal $method:ident;)*) => {
        match $rpc {
            $($path => {
                let reply = Box::pin($node.$method($by, decode($request)?)).await?;
                Ok(reply.encode_to_vec())
            })*
            _ => Err(Error::Other(Code::Unimplemented, format!("unknown method {}", $rpc))),
        }
    };
}

/// Carries out the RPC with the path `rpc`. The request and the reply are encoded.
#[rustfmt::skip] // A table.
pub(crate) async fn unary(
    node: &Arc<EdgeNode>,
    by: &Caller,
    rpc: &str,
    request: Bytes,
) -> Result<Vec<u8>, Error> {
    check_membership(rpc)?;
    unary! { node, by, rpc, request;
        "/etcdserverpb.KV/Put" put;
        "/etcdserverpb.KV/Compact" compact;
        "/etcdserverpb.Lease/LeaseGrant" lease_grant;
        "/etcdserverpb.Lease/LeaseRevoke" lease_revoke;
        "/etcdserverpb.Lease/LeaseTimeToLive" lease_time_to_live;
        "/etcdserverpb.Lease/LeaseLeases" lease_leases;
        "/etcdserverpb.Cluster/MemberList" member_list;
        "/etcdserverpb.Maintenance/Alarm" alarm;
        "/etcdserverpb.Maintenance/Status" status;
        "/etcdserverpb.Maintenance/Defragment" defragment;
        "/etcdserverpb.Maintenance/Hash" hash;
        "/etcdserverpb.Maintenance/HashKV" hash_kv;
        "/etcdserverpb.Maintenance/MoveLeader" move_leader;
        "/etcdserverpb.Maintenance/Downgrade" downgrade;
        "/etcdserverpb.Auth/AuthEnable" auth_enable;
        "/etcdserverpb.Auth/AuthDisable" auth_disable;
        "/etcdserverpb.Auth/AuthStatus" auth_status;
        "/etcdserverpb.Auth/Authenticate" authenticate;
        "/etcdserverpb.Auth/UserAdd" user_add;
        "/etcdserverpb.Auth/UserGet" user_get;
        "/etcdserverpb.Auth/UserList" user_list;
        "/etcdserverpb.Auth/UserDelete" user_delete;
        "/etcdserverpb.Auth/UserChangePassword" user_change_password;
        "/etcdserverpb.Auth/UserGrantRole" user_grant_role;
        "/etcdserverpb.Auth/UserRevokeRole" user_revoke_role;
        "/etcdserverpb.Auth/RoleAdd" role_add;
        "/etcdserverpb.Auth/RoleGet" role_get;
        "/etcdserverpb.Auth/RoleList" role_list;
        "/etcdserverpb.Auth/RoleDelete" role_delete;
        "/etcdserverpb.Auth/RoleGrantPermission" role_grant_permission;
        "/etcdserverpb.Auth/RoleRevokePermission" role_revoke_permission;
        "/v3lockpb.Lock/Lock" lock;
        "/v3lockpb.Lock/Unlock" unlock;
        "/v3electionpb.Election/Campaign" campaign_in;
        "/v3electionpb.Election/Proclaim" proclaim;
        "/v3electionpb.Election/Leader" leader;
        "/v3electionpb.Election/Resign" resign;
    }
}

/// Rejects changes of the membership. The host starts one object for each number up to
/// `CORACLE_MEMBERS`: it would not start an added member, nor stop a removed one.
fn check_membership(rpc: &str) -> Result<(), Error> {
    let changes = ["MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"];
    let name = rpc.strip_prefix("/etcdserverpb.Cluster/").unwrap_or_default();
    match changes.contains(&name) {
        true => {
            let text = "the members of a store at the edge cannot be changed one by one; \
                        CORACLE_MEMBERS is their number, 1 or 3: to change it, save a snapshot, \
                        deploy with the other number, and restore the snapshot";
            Err(Error::Other(Code::Unimplemented, text.to_owned()))
        }
        false => Ok(()),
    }
}

/// Decodes a request that the gateway has encoded.
pub(crate) fn decode<T: Message + Default>(data: Bytes) -> Result<T, Error> {
    T::decode(data).map_err(|error| Error::Other(Code::InvalidArgument, error.to_string()))
}
