//! The table of etcd's RPCs. Each host derives its dispatch and its policies from it, and the JSON
//! gateway its paths.

/// Calls the macro `$host` with all RPCs, by service.
///
/// A service has its name, the field of `Node` that implements it, and the module of its messages.
/// A row has the name, the kind, a function (with its messages, unless it is a stream), the paths
/// in the JSON gateway (GW-01), and the [`Properties`].
///
/// | kind | executed by |
/// |---|---|
/// | `unary` | the method of `Node` with the function's name, in every host |
/// | `by_host` | a host's own function, if it traces, chunks the response or counts a new lease |
/// | `server_stream`, `bidi_stream` | each host's own function |
#[macro_export]
macro_rules! rpcs {
    ($host:ident) => {
        $host! {
            "etcdserverpb.KV" kv etcdserverpb {
                "Range" by_host range(RangeRequest) -> RangeResponse "/v3/kv/range"
                    { effect: Read, audit: Read, cost: ByRequest, learners: true, retry: true }
                "RangeStream" server_stream range_stream
                    { effect: Read, audit: Read, cost: ByRequest, retry: true }
                "Put" by_host put(PutRequest) -> PutResponse "/v3/kv/put"
                    { effect: Write, audit: Write, cost: Write }
                "DeleteRange" by_host delete_range(DeleteRangeRequest) -> DeleteRangeResponse
                    "/v3/kv/deleterange"
                    { effect: Write, audit: Write, cost: ByRequest }
                "Txn" by_host txn(TxnRequest) -> TxnResponse "/v3/kv/txn"
                    { effect: Write, audit: Write, cost: ByRequest }
                "Compact" unary compact(CompactionRequest) -> CompactionResponse "/v3/kv/compaction"
                    { effect: Write, audit: Write, cost: Other }
            }
            "etcdserverpb.Watch" watch etcdserverpb {
                "Watch" bidi_stream watch "/v3/watch"
                    { effect: Read, audit: Read, cost: Other }
            }
            "etcdserverpb.Lease" lease etcdserverpb {
                "LeaseGrant" unary lease_grant(LeaseGrantRequest) -> LeaseGrantResponse
                    "/v3/lease/grant"
                    { effect: Grow, audit: Write, cost: ByRequest }
                "LeaseRevoke" unary lease_revoke(LeaseRevokeRequest) -> LeaseRevokeResponse
                    "/v3/lease/revoke" "/v3/kv/lease/revoke"
                    { effect: Write, audit: Write, cost: ByRequest }
                "LeaseKeepAlive" bidi_stream lease_keep_alive "/v3/lease/keepalive"
                    { effect: Unlogged, audit: Read, cost: Other }
                "LeaseTimeToLive" unary lease_time_to_live(LeaseTimeToLiveRequest)
                    -> LeaseTimeToLiveResponse "/v3/lease/timetolive" "/v3/kv/lease/timetolive"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "LeaseLeases" unary lease_leases(LeaseLeasesRequest) -> LeaseLeasesResponse
                    "/v3/lease/leases" "/v3/kv/lease/leases"
                    { effect: Read, audit: Read, cost: Other, retry: true }
            }
            "etcdserverpb.Cluster" cluster etcdserverpb {
                "MemberAdd" unary member_add(MemberAddRequest) -> MemberAddResponse
                    "/v3/cluster/member/add"
                    { effect: Membership, audit: Write, cost: Other }
                "MemberRemove" unary member_remove(MemberRemoveRequest) -> MemberRemoveResponse
                    "/v3/cluster/member/remove"
                    { effect: Membership, audit: Write, cost: Other }
                "MemberUpdate" unary member_update(MemberUpdateRequest) -> MemberUpdateResponse
                    "/v3/cluster/member/update"
                    { effect: Membership, audit: Write, cost: Other }
                "MemberList" unary member_list(MemberListRequest) -> MemberListResponse
                    "/v3/cluster/member/list"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "MemberPromote" unary member_promote(MemberPromoteRequest) -> MemberPromoteResponse
                    "/v3/cluster/member/promote"
                    { effect: Membership, audit: Write, cost: Other }
            }
            "etcdserverpb.Maintenance" maintenance etcdserverpb {
                "Alarm" unary alarm(AlarmRequest) -> AlarmResponse "/v3/maintenance/alarm"
                    { effect: Write, audit: Write, cost: ByRequest }
                "Status" unary status(StatusRequest) -> StatusResponse "/v3/maintenance/status"
                    { effect: Read, audit: Read, cost: Monitoring, learners: true, retry: true }
                "Defragment" unary defragment(DefragmentRequest) -> DefragmentResponse
                    "/v3/maintenance/defragment"
                    { effect: Unlogged, audit: Action, cost: Other }
                "Hash" unary hash(HashRequest) -> HashResponse "/v3/maintenance/hash"
                    { effect: Read, audit: Read, cost: Other }
                "HashKV" unary hash_kv(HashKvRequest) -> HashKvResponse "/v3/maintenance/hashkv"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "Snapshot" server_stream snapshot "/v3/maintenance/snapshot"
                    { effect: Read, audit: Action, cost: Other, learners: true }
                "MoveLeader" unary move_leader(MoveLeaderRequest) -> MoveLeaderResponse
                    "/v3/maintenance/transfer-leadership"
                    { effect: Unlogged, audit: Action, cost: Other }
                "Downgrade" unary downgrade(DowngradeRequest) -> DowngradeResponse
                    "/v3/maintenance/downgrade"
                    { effect: Write, audit: Action, cost: Other }
            }
            "etcdserverpb.Auth" auth etcdserverpb {
                "AuthEnable" unary auth_enable(AuthEnableRequest) -> AuthEnableResponse
                    "/v3/auth/enable"
                    { effect: Write, audit: Write, cost: Other }
                "AuthDisable" unary auth_disable(AuthDisableRequest) -> AuthDisableResponse
                    "/v3/auth/disable"
                    { effect: Write, audit: Write, cost: Other }
                "AuthStatus" unary auth_status(AuthStatusRequest) -> AuthStatusResponse
                    "/v3/auth/status"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "Authenticate" unary authenticate(AuthenticateRequest) -> AuthenticateResponse
                    "/v3/auth/authenticate"
                    { effect: Write, audit: Login, cost: Login, retry: true }
                "UserAdd" unary user_add(AuthUserAddRequest) -> AuthUserAddResponse
                    "/v3/auth/user/add"
                    { effect: Grow, audit: Write, cost: Password }
                "UserGet" unary user_get(AuthUserGetRequest) -> AuthUserGetResponse
                    "/v3/auth/user/get"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "UserList" unary user_list(AuthUserListRequest) -> AuthUserListResponse
                    "/v3/auth/user/list"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "UserDelete" unary user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse
                    "/v3/auth/user/delete"
                    { effect: Write, audit: Write, cost: Other }
                "UserChangePassword" unary user_change_password(AuthUserChangePasswordRequest)
                    -> AuthUserChangePasswordResponse "/v3/auth/user/changepw"
                    { effect: Write, audit: Write, cost: Password }
                "UserGrantRole" unary user_grant_role(AuthUserGrantRoleRequest)
                    -> AuthUserGrantRoleResponse "/v3/auth/user/grant"
                    { effect: Write, audit: Write, cost: Other }
                "UserRevokeRole" unary user_revoke_role(AuthUserRevokeRoleRequest)
                    -> AuthUserRevokeRoleResponse "/v3/auth/user/revoke"
                    { effect: Write, audit: Write, cost: Other }
                "RoleAdd" unary role_add(AuthRoleAddRequest) -> AuthRoleAddResponse
                    "/v3/auth/role/add"
                    { effect: Write, audit: Write, cost: Other }
                "RoleGet" unary role_get(AuthRoleGetRequest) -> AuthRoleGetResponse
                    "/v3/auth/role/get"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "RoleList" unary role_list(AuthRoleListRequest) -> AuthRoleListResponse
                    "/v3/auth/role/list"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "RoleDelete" unary role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse
                    "/v3/auth/role/delete"
                    { effect: Write, audit: Write, cost: Other }
                "RoleGrantPermission" unary role_grant_permission(AuthRoleGrantPermissionRequest)
                    -> AuthRoleGrantPermissionResponse "/v3/auth/role/grant"
                    { effect: Grow, audit: Write, cost: Other }
                "RoleRevokePermission" unary role_revoke_permission(AuthRoleRevokePermissionRequest)
                    -> AuthRoleRevokePermissionResponse "/v3/auth/role/revoke"
                    { effect: Write, audit: Write, cost: Other }
            }
            "v3lockpb.Lock" lock v3lockpb {
                "Lock" by_host lock(LockRequest) -> LockResponse "/v3/lock/lock"
                    { effect: Grow, audit: Write, cost: Lock, blocks: true }
                "Unlock" unary unlock(UnlockRequest) -> UnlockResponse "/v3/lock/unlock"
                    { effect: Write, audit: Write, cost: Unlock }
            }
            "v3electionpb.Election" election v3electionpb {
                "Campaign" by_host campaign_in(CampaignRequest) -> CampaignResponse
                    "/v3/election/campaign"
                    { effect: Grow, audit: Write, cost: Lock, blocks: true }
                "Proclaim" by_host proclaim(ProclaimRequest) -> ProclaimResponse
                    "/v3/election/proclaim"
                    { effect: Grow, audit: Write, cost: ByRequest }
                "Leader" unary leader(LeaderRequest) -> LeaderResponse "/v3/election/leader"
                    { effect: Read, audit: Read, cost: Other, retry: true }
                "Observe" server_stream observe "/v3/election/observe"
                    { effect: Read, audit: Read, cost: Other }
                "Resign" unary resign(ResignRequest) -> ResignResponse "/v3/election/resign"
                    { effect: Write, audit: Write, cost: Unlock }
            }
        }
    };
}

/// Builds the [`Properties`] of a row. The three enums are mandatory, so that no RPC goes unaudited
/// by omission; the flags default to `false`.
#[macro_export]
macro_rules! rpc_properties {
    (effect: $effect:ident, audit: $audit:ident, cost: $cost:ident $(, $flag:ident: $on:expr)*) => {
        $crate::rpcs::Properties {
            $($flag: $on,)*
            ..$crate::rpcs::Properties::new(
                $crate::rpcs::Effect::$effect,
                $crate::rpcs::AuditRule::$audit,
                $crate::rpcs::Cost::$cost,
            )
        }
    };
}

/// The properties that determine how hosts handle an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Properties {
    pub effect: Effect,
    pub audit: AuditRule,
    pub cost: Cost,
    /// Whether learners serve the RPC (W-07). For `Range`, they serve only serializable requests.
    pub learners: bool,
    /// Whether the gRPC proxy may retry the RPC on another member.
    pub retry: bool,
    /// Whether the unary call can block until another client acts, as `Lock` does. A graceful
    /// shutdown cannot wait for such a call.
    pub blocks: bool,
}

impl Properties {
    pub const fn new(effect: Effect, audit: AuditRule, cost: Cost) -> Properties {
        Properties { effect, audit, cost, learners: false, retry: false, blocks: false }
    }
}

/// What an RPC may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Read,
    /// Changes the replicated state.
    Write,
    /// A write that can grow the data, so an edge store rejects it when its memory is full. For
    /// `Put` and `Txn`, the edge decides per request instead.
    Grow,
    /// Changes the cluster's membership, which is fixed in an edge store.
    Membership,
    /// Changes state outside the Raft log, such as a member's files or the leadership.
    Unlogged,
}

/// What the audit log records for an RPC. Denials are recorded for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditRule {
    /// Only denials are recorded. Keep-alives count as reads.
    Read,
    /// Records each command that the call proposes, or its failure if it proposed none.
    Write,
    /// Records the call itself, because it changes state outside the Raft log or copies all data.
    Action,
    /// Records the call itself, with the user name in the request.
    Login,
}

/// The class of an RPC for rate limits and fair queuing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// A health check or a console query, which is never throttled.
    Monitoring,
    Login,
    /// Hashes a password, on the same threads as logins.
    Password,
    /// Queued fairly with other clients' writes.
    Write,
    /// A write that then blocks on other clients, such as `Lock` or `Campaign`.
    Lock,
    /// Releases a lock or a leadership, for which other clients may be waiting.
    Unlock,
    /// Depends on the request's fields; see `server/src/callers/request_class.rs`.
    ByRequest,
    /// Never queued. Includes administrative writes, and streams that are limited per message.
    Other,
}

/// A row of the RPC table, for code that looks up an RPC's properties without dispatching it.
#[derive(Debug)]
pub struct Rpc {
    /// The service name with its package, such as `etcdserverpb.KV`.
    pub service: &'static str,
    pub name: &'static str,
    /// The gRPC path, `/service/name`.
    pub path: &'static str,
    pub properties: Properties,
}

macro_rules! rows {
    ($($service:literal $field:ident $package:ident {$(
        $name:literal $kind:ident $function:ident $(($request:ident) -> $response:ident)?
        $($json:literal)* { $($columns:tt)* }
    )*})*) => {
        &[$($(Rpc {
            service: $service,
            name: $name,
            path: concat!("/", $service, "/", $name),
            properties: rpc_properties!($($columns)*),
        },)*)*]
    };
}

pub static ALL: &[Rpc] = rpcs!(rows);

/// Looks up an RPC by name, ignoring case: `HashKv` finds `HashKV`. This is a linear search, so the
/// native server keeps the properties with its routes instead.
pub fn find(name: &str) -> Option<&'static Rpc> {
    ALL.iter().find(|rpc| rpc.name.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_across_services() {
        for rpc in ALL {
            assert_eq!(find(rpc.name).unwrap().path, rpc.path);
        }
    }

    #[test]
    fn replicated_writes_are_audited_and_rejected_by_learners() {
        for Rpc { name, properties, .. } in ALL {
            if matches!(properties.effect, Effect::Write | Effect::Grow | Effect::Membership) {
                assert_ne!(properties.audit, AuditRule::Read, "{name}");
                assert!(!properties.learners, "{name}");
            }
        }
    }
}
