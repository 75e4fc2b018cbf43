//! Reads a stopped member's data directory as the source of a restore: the survivor of a lost
//! quorum, a copy of it, or an `old-*` directory kept by an earlier restore.

use std::path::Path;

use anyhow::{Result, ensure};
use coracle_core::api::coraclepb::LogId;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::recovery::{ForcedMember, RecoverySource};
use coracle_native::disk::is_wal_file;

use super::print_line;
use crate::utl::DataDir;
use crate::utl::backup::{warn, write_snapshot};
use crate::utl::data_dir::list_files;
use crate::utl::overlay::OverlayDisk;
use crate::utl::source::StoppedMember;

/// What a data directory shows in addition to its state.
pub(super) struct Survivor {
    pub(super) member: ForcedMember,
    /// All members of its cluster.
    pub(super) members: Vec<Member>,
    pub(super) term: u64,
    /// The fields of the restore's recovery mark.
    pub(super) committed_revision: i64,
    pub(super) highest_revision: i64,
    pub(super) source: Option<RecoverySource>,
}

/// Writes the database of `dir` and all entries of its log to the snapshot `file`. `disk` has the
/// directory's files.
pub(super) fn export(dir: &DataDir, disk: OverlayDisk, file: &Path) -> Result<Survivor> {
    // The database alone may lack acknowledged writes.
    let has_log = !list_files(&dir.wal, is_wal_file)?.is_empty() || dir.log_placeholder().exists();
    ensure!(
        has_log || !dir.has_coracle_database()?,
        "{} has no WAL; copy the files from the member's --wal-dir, or from the directory of the \
         same name there, to {}",
        dir.root.display(),
        dir.wal.display()
    );
    let StoppedMember { identity, mut replayed, .. } = StoppedMember::read_remains(dir, disk)?;
    if replayed.has_lost_records {
        warn("the log has lost synced records at its end, so acknowledged writes may be missing");
    }
    let last_log_id =
        LogId { term: replayed.last_term(), index: replayed.last_index(), node_id: 0 };
    let is_voter = replayed.raft.voters.contains(&identity.member_id);
    let committed = replayed.state.store.current_revision();
    replayed.apply_uncommitted()?;
    let uncertain = replayed.state.store.current_revision() > committed;
    if uncertain {
        print_line(&format!(
            "Keeps:      the writes after revision {committed}, which may have been acknowledged"
        ));
    }
    write_snapshot(&replayed.state.backend, file)?;
    // The directory may itself be the result of a recovery that no leader has completed.
    let pending = replayed.state.recoveries.marks();
    let earlier = pending.iter().map(|mark| mark.committed_revision).filter(|it| *it != 0);
    Ok(Survivor {
        member: ForcedMember { identity, is_voter, last_log_id },
        members: replayed.raft.members,
        term: replayed.raft.term,
        committed_revision: earlier.chain(uncertain.then_some(committed)).min().unwrap_or(0),
        highest_revision: pending.iter().map(|mark| mark.highest_revision).max().unwrap_or(0),
        source: pending.iter().find_map(|mark| mark.source),
    })
}
