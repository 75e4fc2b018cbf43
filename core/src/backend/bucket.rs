//! The buckets into which the state is divided, and the keys that the backend itself reads.

/// The key in [`Bucket::Auth`] that says whether authentication is enabled.
pub(crate) const AUTH_ENABLED_KEY: &[u8] = b"authEnabled";
/// The key in [`Bucket::Cluster`] under which a newer protocol than
/// [`OLDEST`](crate::protocol::OLDEST) is stored: 8 bytes, little-endian.
pub(crate) const PROTOCOL_KEY: &[u8] = b"protocol";

/// A table of the state. The names on disk are etcd's bucket names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bucket {
    /// Every version of every key, by revision.
    Key,
    /// Leases, by identifier.
    Lease,
    Members,
    MembersRemoved,
    Alarm,
    /// Metadata: compaction revisions, the applied log ID, Raft's membership, and the member's
    /// [local records](super::local_records).
    Meta,
    /// Whether authentication is enabled, and the auth revision.
    Auth,
    /// Users, by name.
    AuthUsers,
    /// Roles, by name.
    AuthRoles,
    /// Cluster-wide state: the cluster version, the protocol, and any downgrade in progress.
    Cluster,
}

impl Bucket {
    /// All buckets, in the order of their numbers.
    pub const ALL: [Bucket; 10] = [
        Bucket::Key,
        Bucket::Lease,
        Bucket::Members,
        Bucket::MembersRemoved,
        Bucket::Alarm,
        Bucket::Meta,
        Bucket::Auth,
        Bucket::AuthUsers,
        Bucket::AuthRoles,
        Bucket::Cluster,
    ];

    /// etcd's name of the bucket.
    pub fn name(self) -> &'static str {
        match self {
            Bucket::Key => "key",
            Bucket::Lease => "lease",
            Bucket::Members => "members",
            Bucket::MembersRemoved => "members_removed",
            Bucket::Alarm => "alarm",
            Bucket::Meta => "meta",
            Bucket::Auth => "auth",
            Bucket::AuthUsers => "authUsers",
            Bucket::AuthRoles => "authRoles",
            Bucket::Cluster => "cluster",
        }
    }

    pub(super) fn from_number(number: u8) -> Option<Bucket> {
        Bucket::ALL.get(usize::from(number)).copied()
    }
}
