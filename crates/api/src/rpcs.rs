//! The table of etcd's RPCs, from which each host makes its dispatch and the gateway its paths.

/// Calls the macro `$host` with all RPCs, by service.
///
/// A row has the name, the kind, a function, and the paths in the JSON gateway (GW-01).
///
/// | kind | carried out by |
/// |---|---|
/// | `unary` | the method of `Node` with the function's name, in every host |
/// | `by_host` | a host's own function, if it traces, responds in pieces or counts a new lease |
/// | `server_stream`, `bidi_stream` | each host's own function |
#[macro_export]
macro_rules! rpcs {
    ($host:ident) => {
        $host! {
            "etcdserverpb.KV" {
                "Range" by_host range "/v3/kv/range";
                "RangeStream" server_stream range_stream;
                "Put" by_host put "/v3/kv/put";
                "DeleteRange" by_host delete_range "/v3/kv/deleterange";
                "Txn" by_host txn "/v3/kv/txn";
                "Compact" unary compact "/v3/kv/compaction";
            }
            "etcdserverpb.Watch" {
                "Watch" bidi_stream watch "/v3/watch";
            }
            "etcdserverpb.Lease" {
                "LeaseGrant" unary lease_grant "/v3/lease/grant";
                "LeaseRevoke" unary lease_revoke "/v3/lease/revoke" "/v3/kv/lease/revoke";
                "LeaseKeepAlive" bidi_stream lease_keep_alive "/v3/lease/keepalive";
                "LeaseTimeToLive" unary lease_time_to_live
                    "/v3/lease/timetolive" "/v3/kv/lease/timetolive";
                "LeaseLeases" unary lease_leases "/v3/lease/leases" "/v3/kv/lease/leases";
            }
            "etcdserverpb.Cluster" {
                "MemberAdd" unary member_add "/v3/cluster/member/add";
                "MemberRemove" unary member_remove "/v3/cluster/member/remove";
                "MemberUpdate" unary member_update "/v3/cluster/member/update";
                "MemberList" unary member_list "/v3/cluster/member/list";
                "MemberPromote" unary member_promote "/v3/cluster/member/promote";
            }
            "etcdserverpb.Maintenance" {
                "Alarm" unary alarm "/v3/maintenance/alarm";
                "Status" unary status "/v3/maintenance/status";
                "Defragment" unary defragment "/v3/maintenance/defragment";
                "Hash" unary hash "/v3/maintenance/hash";
                "HashKV" unary hash_kv "/v3/maintenance/hashkv";
                "Snapshot" server_stream snapshot "/v3/maintenance/snapshot";
                "MoveLeader" unary move_leader "/v3/maintenance/transfer-leadership";
                "Downgrade" unary downgrade "/v3/maintenance/downgrade";
            }
            "etcdserverpb.Auth" {
                "AuthEnable" unary auth_enable "/v3/auth/enable";
                "AuthDisable" unary auth_disable "/v3/auth/disable";
                "AuthStatus" unary auth_status "/v3/auth/status";
                "Authenticate" unary authenticate "/v3/auth/authenticate";
                "UserAdd" unary user_add "/v3/auth/user/add";
                "UserGet" unary user_get "/v3/auth/user/get";
                "UserList" unary user_list "/v3/auth/user/list";
                "UserDelete" unary user_delete "/v3/auth/user/delete";
                "UserChangePassword" unary user_change_password "/v3/auth/user/changepw";
                "UserGrantRole" unary user_grant_role "/v3/auth/user/grant";
                "UserRevokeRole" unary user_revoke_role "/v3/auth/user/revoke";
                "RoleAdd" unary role_add "/v3/auth/role/add";
                "RoleGet" unary role_get "/v3/auth/role/get";
                "RoleList" unary role_list "/v3/auth/role/list";
                "RoleDelete" unary role_delete "/v3/auth/role/delete";
                "RoleGrantPermission" unary role_grant_permission "/v3/auth/role/grant";
                "RoleRevokePermission" unary role_revoke_permission "/v3/auth/role/revoke";
            }
            "v3lockpb.Lock" {
                "Lock" by_host lock "/v3/lock/lock";
                "Unlock" unary unlock "/v3/lock/unlock";
            }
            "v3electionpb.Election" {
                "Campaign" by_host campaign_in "/v3/election/campaign";
                "Proclaim" by_host proclaim "/v3/election/proclaim";
                "Leader" unary leader "/v3/election/leader";
                "Observe" server_stream observe "/v3/election/observe";
                "Resign" unary resign "/v3/election/resign";
            }
        }
    };
}
