//! Tells whether a data directory has ever belonged to a member.

use std::sync::Arc;

use crate::backend::Backend;
use crate::cluster::MemberIdentity;
use crate::error::Fatal;
use crate::node::config::NodeConfig;
use crate::node::repair::{MEMBER_FILE, MemberFile};
use crate::platform::Disk;
use crate::raft::storage::log::{LOG_END_FILE, is_blank_log};
use crate::raft::storage::snapshot::load_applied;
use crate::set_aside::SetAside;
use crate::wal;

/// What a member's folders have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    /// No identity, no state, no entry and no vote. An interrupted first start may have left files.
    Nothing,
    /// A log, which is on another disk than the lost database.
    OnlyLog,
    /// Also a database that cannot be read; a start reports what is wrong with it.
    Member,
}

impl Stored {
    pub fn on(disk: &Arc<dyn Disk>, config: &NodeConfig) -> Stored {
        if MemberFile::load(&**disk).is_some() || !is_blank_database(config, disk).unwrap_or(false)
        {
            Stored::Member
        } else if is_blank_log(disk.clone(), &config.wal) {
            Stored::Nothing
        } else {
            Stored::OnlyLog
        }
    }

    /// Prepares `disk` for a member that gets its data from the cluster. Even an empty log must go,
    /// because it names the ID of an earlier attempt. One with entries is set aside.
    pub fn clear(self, disk: &dyn Disk) -> Result<(), Fatal> {
        let aside = match self {
            Stored::Member => return Ok(()),
            Stored::OnlyLog => Some(SetAside::prepare(disk, 0)?),
            Stored::Nothing => None,
        };
        let unlisted = |source| Fatal::Io { action: "list", file: "*".to_owned(), source };
        for file in disk.list().map_err(unlisted)? {
            let is_log = file.starts_with(wal::SEGMENT_PREFIX);
            let cleared = match aside {
                Some(set) if is_log => disk.rename(&file, &set.name(&file)),
                _ if is_log || file == LOG_END_FILE || file == MEMBER_FILE => disk.remove(&file),
                _ => Ok(()),
            };
            cleared.map_err(|source| Fatal::Io { action: "clear", file, source })?;
        }
        Backend::remove_blank(disk)
    }
}

fn is_blank_database(config: &NodeConfig, disk: &Arc<dyn Disk>) -> Result<bool, Fatal> {
    if !Backend::has_files(&**disk)? {
        return Ok(true);
    }
    let backend = Backend::open_beside_older(disk.clone(), config.backend_options())?;
    let is_blank = MemberIdentity::load(&backend)?.is_none() && load_applied(&backend)?.0.is_none();
    backend.close()?;
    Ok(is_blank && !Backend::has_older(&**disk)?)
}
