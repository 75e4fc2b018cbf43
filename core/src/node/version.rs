//! The etcd versions that this release reports and accepts.

use crate::cluster::Version;

/// The release of etcd that Coracle reports and behaves as. Clients gate features on it.
pub const ETCD_VERSION: &str = "3.7.1";
/// The storage version that Coracle reports. Its patch number is always 0.
pub const STORAGE_VERSION: &str = "3.7.0";
/// This release's etcd version: [`crate::node::ETCD_VERSION`] without its patch number.
pub(super) const LOCAL_VERSION: Version = Version { major: 3, minor: 7 };
/// The cluster version until all members have reported theirs (etcd: `MinClusterVersion`).
pub(super) const OLDEST_VERSION: Version = Version { major: 3, minor: 0 };
