//! Console messages that list users and roles, and that modify users, roles and leases.

use serde::{Deserialize, Serialize};

use super::Data;

/// Lists the users and roles whose names contain `text`. A caller without the `root` role gets only
/// its own user and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListAccounts {
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounts {
    pub is_admin: bool,
    /// At most 100 names, each with its roles.
    pub users: Vec<(String, Vec<String>)>,
    /// At most 100 roles, each with its permissions.
    pub roles: Vec<(String, Vec<Grant>)>,
    pub has_more: bool,
}

/// A permission of a role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The permission type, as in etcd: 0 is read, 1 write, and 2 both.
    pub access: i32,
    pub key: Data,
    pub range_end: Data,
}

/// Requests the keys that the caller may edit. It needs a leader, unless the caller has the `root`
/// role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetRights {}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// The keys that the caller may both read and write: an edit compares the key's revision.
    pub editable: Vec<KeyInterval>,
}

/// The keys from `start` up to, but excluding, `end`. The default contains all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyInterval {
    pub start: Data,
    pub end: Option<Data>,
}

impl KeyInterval {
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Whether the interval contains any key that starts with `prefix`.
    pub fn overlaps_prefix(&self, prefix: &[u8]) -> bool {
        self.contains(prefix) || self.start.starts_with(prefix)
    }
}

/// One RPC that changes a user, a role or a lease. The response has the ID of a new lease. Lease
/// IDs are hexadecimal strings, as etcdctl prints them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminRequest {
    /// Adds a user. With an empty password, the user can authenticate only with a client
    /// certificate.
    AddUser {
        user: String,
        password: String,
    },
    SetPassword {
        user: String,
        password: String,
    },
    DeleteUser {
        user: String,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole {
        role: String,
    },
    DeleteRole {
        role: String,
    },
    GrantPermission {
        role: String,
        grant: Grant,
    },
    RevokePermission {
        role: String,
        grant: Grant,
    },
    GrantLease {
        ttl: i64,
    },
    RenewLease {
        lease: String,
    },
    RevokeLease {
        lease: String,
    },
    AttachKey {
        lease: String,
        key: Data,
    },
}
