//! Tells whether a data directory has ever belonged to a member.

use std::sync::Arc;

use super::{MEMBER_FILE, NodeConfig};
use crate::backend::Backend;
use crate::cluster::MemberIdentity;
use crate::error::Fatal;
use crate::platform::Disk;
use crate::raft::storage::log::{LOG_END_FILE, is_blank_log};
use crate::raft::storage::snapshot::load_applied;
use crate::wal;

/// Returns whether `disk` has no identity, no state, no entry and no vote. It then removes the
/// empty files of an interrupted first start, because the log names the ID of that attempt.
///
/// Files that cannot be read count as data; a start reports what is wrong with them.
pub fn clear_if_blank(config: &NodeConfig, disk: &Arc<dyn Disk>) -> Result<bool, Fatal> {
    let unlisted = |source| Fatal::Io { action: "list", file: "the data directory".into(), source };
    let names = disk.list().map_err(unlisted)?;
    let is_blank = !names.iter().any(|name| name == MEMBER_FILE)
        && is_blank_log(disk.clone(), &config.wal)
        && is_blank_database(config, disk).unwrap_or(false);
    if !is_blank {
        return Ok(false);
    }
    for file in names {
        if file == LOG_END_FILE || file.starts_with(wal::SEGMENT_PREFIX) {
            disk.remove(&file).map_err(|source| Fatal::Io { action: "remove", file, source })?;
        }
    }
    Backend::remove_blank(&**disk).map(|()| true)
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
