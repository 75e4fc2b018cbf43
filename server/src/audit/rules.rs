//! What is logged for each method. A denial is logged for all.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Nothing else. Keep-alives count as reads.
    Read,
    /// Each command that it proposes, or its failure before that.
    Write,
    /// The call itself: it changes something outside of the log, or copies all data.
    Action,
    /// The call itself, with the user that it names.
    Login,
}

/// The method's name in a gRPC path. etcd's are unique across its services.
pub(crate) fn method_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl Rule {
    /// A test requires a rule for each RPC. If one is missing all the same, its writes are logged.
    pub(crate) fn of(method: &str) -> Rule {
        Rule::listed(method).unwrap_or(Rule::Write)
    }

    pub(crate) fn listed(method: &str) -> Option<Rule> {
        Some(match method {
            "Put" | "DeleteRange" | "Txn" | "Compact" | "LeaseGrant" | "LeaseRevoke" | "Alarm" => {
                Rule::Write
            }
            "Lock" | "Unlock" | "Campaign" | "Proclaim" | "Resign" => Rule::Write,
            "MemberAdd" | "MemberRemove" | "MemberUpdate" | "MemberPromote" => Rule::Write,
            "AuthEnable" | "AuthDisable" | "UserAdd" | "UserDelete" | "UserChangePassword" => {
                Rule::Write
            }
            "UserGrantRole" | "UserRevokeRole" | "RoleAdd" | "RoleDelete" => Rule::Write,
            "RoleGrantPermission" | "RoleRevokePermission" => Rule::Write,
            "Snapshot" | "Defragment" | "MoveLeader" | "Downgrade" => Rule::Action,
            "EndBackup" | "Disconnect" => Rule::Action,
            "Authenticate" => Rule::Login,
            "Range" | "RangeStream" | "Watch" | "Leader" | "Observe" | "Moment" => Rule::Read,
            "LeaseKeepAlive" | "LeaseTimeToLive" | "LeaseLeases" => Rule::Read,
            "MemberList" | "Status" | "Hash" | "HashKV" => Rule::Read,
            "AuthStatus" | "UserGet" | "UserList" | "RoleGet" | "RoleList" => Rule::Read,
            "Cluster" | "Callers" | "Locks" | "Check" | "List" | "ServerReflectionInfo" => {
                Rule::Read
            }
            _ => return None,
        })
    }
}
