//! Detects whether a data directory has ever belonged to a member.

use std::sync::Arc;

use crate::api::coraclepb::Lineage;
use crate::backend::Backend;
use crate::cluster::{MemberIdentity, bootstrap_members, cluster_id};
use crate::error::Fatal;
use crate::node::config::NodeConfig;
use crate::node::repair::{MEMBER_FILE, MemberFile};
use crate::platform::Disk;
use crate::quarantine::QuarantineSet;
use crate::raft::storage::log::{LOG_END_FILE, is_blank_log};
use crate::raft::storage::snapshot::load_applied;
use crate::wal;

/// What a member's data and WAL directories contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataDirState {
    /// No identity, no state, no entry and no vote. An interrupted first start may have left files.
    Empty,
    /// Only a WAL: it is on a separate disk, and the database was lost.
    OnlyLog,
    /// A member's data. Includes an unreadable database, whose error is reported at startup.
    MemberData,
}

impl DataDirState {
    pub fn detect(disk: &Arc<dyn Disk>, config: &NodeConfig) -> DataDirState {
        if MemberFile::load(&**disk).is_some() || !is_blank_database(config, disk).unwrap_or(false)
        {
            DataDirState::MemberData
        } else if is_blank_log(disk.clone(), &config.wal) {
            DataDirState::Empty
        } else {
            DataDirState::OnlyLog
        }
    }

    /// Whether the member was stopped while it waited to bootstrap an empty cluster, before it had
    /// an entry or a vote. One that has joined another cluster, such as a restored one, never
    /// bootstraps.
    pub fn awaits_bootstrap(disk: &Arc<dyn Disk>, config: &NodeConfig) -> bool {
        let initial = bootstrap_members(&config.initial_cluster, &config.initial_cluster_token);
        let has_empty_cluster = || {
            let backend = Backend::open_keeping_older(disk.clone(), config.backend_options())?;
            let is_empty = load_applied(&backend)?.0.is_none()
                && MemberIdentity::load(&backend)?
                    .is_none_or(|own| own.cluster_id == cluster_id(&initial));
            backend.close().map(|()| is_empty)
        };
        // The member file usually saves reading the log.
        MemberFile::load(&**disk).is_none_or(|file| file.lineage == Lineage::default())
            && matches!(wal::exists_on(&**disk), Ok(true))
            && is_blank_log(disk.clone(), &config.wal)
            && matches!(Backend::has_files(&**disk), Ok(true))
            && matches!(has_empty_cluster(), Ok(true))
    }

    /// Prepares `disk` for a member that gets its data from the cluster. Even an empty log is
    /// removed, because it has the member ID of an earlier attempt. A log with entries is
    /// quarantined.
    pub fn clear(self, disk: &dyn Disk) -> Result<(), Fatal> {
        let quarantine = match self {
            DataDirState::MemberData => return Ok(()),
            DataDirState::OnlyLog => Some(QuarantineSet::prepare(disk, 0)?),
            DataDirState::Empty => None,
        };
        let unlisted = |source| Fatal::Io { action: "list", file: "*".to_owned(), source };
        for file in disk.list().map_err(unlisted)? {
            let is_log = file.starts_with(wal::SEGMENT_PREFIX);
            let cleared = match quarantine {
                Some(set) if is_log => disk.rename(&file, &set.quarantined_name(&file)),
                _ if is_log || file == LOG_END_FILE || file == MEMBER_FILE => disk.remove(&file),
                _ => Ok(()),
            };
            cleared.map_err(|source| Fatal::Io { action: "clear", file, source })?;
        }
        Backend::remove_empty(disk)
    }
}

fn is_blank_database(config: &NodeConfig, disk: &Arc<dyn Disk>) -> Result<bool, Fatal> {
    if !Backend::has_files(&**disk)? {
        return Ok(true);
    }
    let backend = Backend::open_keeping_older(disk.clone(), config.backend_options())?;
    let is_blank = MemberIdentity::load(&backend)?.is_none() && load_applied(&backend)?.0.is_none();
    backend.close()?;
    Ok(is_blank && !Backend::has_older_database(&**disk)?)
}
