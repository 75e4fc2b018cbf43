//! The cluster version and any downgrade in progress. Both are replicated, because all members must
//! agree which features they may use. MNT-09, CL-07.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use prost::Message;

use crate::api::etcdserverpb::DowngradeInfo;
use crate::backend::{Backend, Bucket};
use crate::error::Fatal;
use crate::sync::RwLock;

/// Keys in [`Bucket::Cluster`], with etcd's names.
pub(crate) const VERSION_KEY: &[u8] = b"clusterVersion";
const DOWNGRADE_KEY: &[u8] = b"downgrade";

/// A cluster version, which has no patch number: `3.7`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub major: u64,
    pub minor: u64,
}

impl Version {
    /// The only version to which a cluster of this version can be downgraded.
    pub fn previous_minor(self) -> Option<Version> {
        Some(Version { minor: self.minor.checked_sub(1)?, ..self })
    }

    /// The version with patch number 0, as etcd stores and compares it: `3.7.0`.
    pub fn to_semver(self) -> String {
        format!("{self}.0")
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// The error for a string that is not of the form `X.Y`, `X.Y.Z` or `X.Y.Z-pre+build`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParseVersionError;

impl FromStr for Version {
    type Err = ParseVersionError;

    fn from_str(text: &str) -> Result<Version, ParseVersionError> {
        let number = |text: &str| match text.bytes().all(|byte| byte.is_ascii_digit()) {
            true => text.parse().map_err(|_| ParseVersionError),
            false => Err(ParseVersionError),
        };
        let core = text.split(['-', '+']).next().unwrap_or_default();
        let parts = core.split('.').map(number).collect::<Result<Vec<u64>, _>>()?;
        match parts[..] {
            [major, minor, _] => Ok(Version { major, minor }),
            [major, minor] if core == text => Ok(Version { major, minor }),
            _ => Err(ParseVersionError),
        }
    }
}

/// The replicated cluster version and downgrade state. Only `apply` changes them.
pub struct ClusterVersion {
    backend: Arc<Backend>,
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    version: Option<Version>,
    downgrade: DowngradeInfo,
}

impl ClusterVersion {
    pub fn open(backend: Arc<Backend>) -> Result<ClusterVersion, Fatal> {
        let version = ClusterVersion { backend, state: RwLock::default() };
        version.reload()?;
        Ok(version)
    }

    /// Reads the state again, after a raft snapshot replaced the backend.
    pub fn reload(&self) -> Result<(), Fatal> {
        let mut state = State::default();
        if let Some(stored) = self.backend.get(Bucket::Cluster, VERSION_KEY)? {
            let version = std::str::from_utf8(&stored).ok().and_then(|text| text.parse().ok());
            let unreadable = || Fatal::Backend(format!("cluster version {}", hex(&stored)));
            state.version = Some(version.ok_or_else(unreadable)?);
        }
        if let Some(stored) = self.backend.get(Bucket::Cluster, DOWNGRADE_KEY)? {
            state.downgrade = DowngradeInfo::decode(stored)
                .map_err(|error| Fatal::Backend(format!("the stored downgrade: {error}")))?;
        }
        *self.state.write() = state;
        Ok(())
    }

    /// The version that all members support; `None` until the first leader has recorded it.
    pub fn get(&self) -> Option<Version> {
        self.state.read().version
    }

    /// The downgrade state. A downgrade is in progress if `enabled` is set.
    pub fn downgrade(&self) -> DowngradeInfo {
        self.state.read().downgrade.clone()
    }

    /// Applies a new cluster version.
    pub fn set(&self, version: Version) {
        let stored = version.to_semver().into();
        self.backend.put(Bucket::Cluster, Bytes::from_static(VERSION_KEY), stored);
        let mut state = self.state.write();
        match state.version.replace(version) {
            None => crate::log!(info, "cluster-version" = %version, "set initial cluster version"),
            Some(former) if former != version => {
                crate::log!(info, from = %former, to = %version, "updated cluster version");
            }
            Some(_) => {}
        }
        if state.downgrade.enabled && state.downgrade.target_version == version.to_semver() {
            crate::log!(info, "target-version" = %version, "The server is ready to downgrade");
        }
    }

    /// Applies the start or the end of a downgrade.
    pub fn set_downgrade(&self, downgrade: DowngradeInfo) {
        let stored = downgrade.encode_to_vec().into();
        self.backend.put(Bucket::Cluster, Bytes::from_static(DOWNGRADE_KEY), stored);
        self.state.write().downgrade = downgrade;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::BackendOptions;
    use crate::platform::{Disk, MemoryDisk};

    #[test]
    fn mnt_09_versions_are_parsed_as_in_etcd() {
        let version = |minor| Ok(Version { major: 3, minor });
        for (text, expected) in [
            ("3.6", version(6)),
            ("3.6.0", version(6)),
            ("3.16.12", version(16)),
            ("3.6.0-rc.1+git", version(6)),
            ("3", Err(ParseVersionError)),
            ("", Err(ParseVersionError)),
            ("3.6.0.1", Err(ParseVersionError)),
            ("v3.6", Err(ParseVersionError)),
            ("3.6-rc.1", Err(ParseVersionError)),
            ("3.-6", Err(ParseVersionError)),
            ("3.+6", Err(ParseVersionError)),
            ("3. 6", Err(ParseVersionError)),
            ("3.99999999999999999999", Err(ParseVersionError)),
        ] {
            assert_eq!(text.parse(), expected, "{text:?}");
        }
        let new_version = |major, minor| Version { major, minor };
        assert_eq!(new_version(3, 7).previous_minor(), Some(new_version(3, 6)));
        assert_eq!(new_version(4, 0).previous_minor(), None);
        assert_eq!(
            (new_version(3, 7).to_string(), new_version(3, 7).to_semver()),
            ("3.7".into(), "3.7.0".into())
        );
    }

    #[test]
    fn mnt_09_a_downgrade_and_the_version_survive_a_restart() {
        let disk = MemoryDisk::default();
        let open = || {
            let shared: Arc<dyn Disk> = Arc::new(disk.clone());
            Arc::new(Backend::open(shared, BackendOptions::default()).expect("opens"))
        };
        let backend = open();
        let version = ClusterVersion::open(backend.clone()).expect("opens");
        assert_eq!((version.get(), version.downgrade()), (None, DowngradeInfo::default()));
        let downgrade = DowngradeInfo { enabled: true, target_version: "3.6.0".into() };
        version.set(Version { major: 3, minor: 7 });
        version.set_downgrade(downgrade.clone());
        backend.flush().expect("flushes");
        drop((version, backend));
        let version = ClusterVersion::open(open()).expect("opens again");
        assert_eq!(version.get(), Some(Version { major: 3, minor: 7 }));
        assert_eq!(version.downgrade(), downgrade);
    }
}
