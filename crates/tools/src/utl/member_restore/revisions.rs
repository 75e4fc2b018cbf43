//! Chooses a restored cluster's revision, above all that clients are known to have seen.
//!
//! The cluster ID is derived from the revision, so members that are restored with the same flags
//! must compute the same revision. It therefore cannot depend on the clock.

use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, anyhow};
use coracle_backup::catalog::{GenerationProgress, generation_progress};
use coracle_backup::destination::Address;
use coracle_backup::succession::{bumped_revision, restored_revision};
use coracle_native::disk::is_wal_file;

use crate::utl::DataDir;
use crate::utl::backup::warn;
use crate::utl::data_dir::list_files;
use crate::utl::source::stored_revision;

/// The timeout for reading the backup destination, so that an unreachable destination does not
/// block the restore.
const DESTINATION_TIMEOUT: Duration = Duration::from_secs(20);

/// What a member knows about its cluster's revisions, apart from the source of the restore.
#[derive(Default)]
pub(super) struct RevisionEvidence<'a> {
    /// The revision of the member's existing data.
    pub(super) served_revision: Option<i64>,
    /// The highest revision in the old data that earlier restores have kept.
    pub(super) old_data_revision: Option<i64>,
    /// The revision of an earlier restore whose cluster has not started yet, and which can
    /// therefore be reused; 0 if there is none.
    pub(super) pending_restore_revision: i64,
    pub(super) backup_to: Option<&'a Address>,
    /// False in a dry run that cannot read the member's data.
    pub(super) is_complete: bool,
}

impl RevisionEvidence<'_> {
    /// Chooses the restored cluster's revision. `given` is `--new-revision`, and `in_source` is the
    /// source's highest revision. `cluster_id` returns the ID that this restore gives its cluster
    /// at a revision.
    pub(super) fn choose_revision(
        &self,
        given: Option<i64>,
        in_source: i64,
        cluster_id: impl Fn(i64) -> u64,
    ) -> i64 {
        let (mut seen, mut is_complete) = (self.served_revision, self.is_complete);
        for progress in self.backup_to.map(read_destination).unwrap_or_default() {
            match progress {
                // This generation belongs to the same restore: other members are already running,
                // and this member must choose the same revision.
                Ok(GenerationProgress { cluster_id: id, revision })
                    if id == cluster_id(given.unwrap_or(restored_revision(revision))) =>
                {
                    is_complete = false;
                    warn(&format!(
                        "the cluster of this restore has already reached revision {revision}; \
                         unless this member is to join it, use another --restore-id and a higher \
                         --new-revision"
                    ));
                }
                Ok(progress) => seen = seen.max(Some(progress.revision)),
                Err(error) if given.is_none() => {
                    is_complete = false;
                    warn(&format!(
                        "cannot read the revisions in --backup-to ({error:#}); they may repeat \
                         unless you set --new-revision above them"
                    ));
                }
                Err(_) => {}
            }
        }
        // If the data of an earlier restore is lost, its cluster started above the old data's
        // revision, so that revision must be bumped too.
        let is_lost = seen.is_none() && self.pending_restore_revision == 0 && given.is_none();
        let kept =
            self.old_data_revision.map(|kept| if is_lost { bumped_revision(kept) } else { kept });
        let highest = seen.max(kept).unwrap_or(0).max(in_source);
        let known = if self.pending_restore_revision > 0 { seen.max(kept) } else { seen };
        let revision = given.unwrap_or(bumped_revision(highest).max(self.pending_restore_revision));
        if revision <= highest {
            warn(&format!("revisions will repeat: --new-revision is not above {highest}"));
        } else if given.is_none() && known < Some(in_source) && is_complete {
            warn(&format!(
                "nothing shows the cluster's last revision, so revisions may repeat; if clients \
                 have seen {revision} or more, as after an earlier restore, set --new-revision \
                 above that"
            ));
        }
        revision
    }
}

/// The highest revision in the `old-*` directories of `dir`.
pub(super) fn highest_old_revision(dir: &DataDir) -> Option<i64> {
    let entries = fs::read_dir(&dir.root).ok()?.flatten();
    let old = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("old-"));
    let kept = old.filter_map(|entry| DataDir::find_in(&entry.path()));
    // A restored state that was never started has only the placeholder of a log.
    let is_unused = |dir: &DataDir| {
        dir.log_placeholder().exists()
            && list_files(&dir.wal, is_wal_file).is_ok_and(|it| it.is_empty())
    };
    kept.filter(|dir| !is_unused(dir)).filter_map(|dir| stored_revision(&dir)).max()
}

/// Reads the progress of each generation at `address`, with a timeout. If the destination hangs,
/// the reading thread is detached.
fn read_destination(address: &Address) -> Vec<Result<GenerationProgress>> {
    let (address, (sender, receiver)) = (address.clone(), mpsc::channel());
    thread::spawn(move || {
        _ = sender.send(address.open(&[]).and_then(|it| generation_progress(&*it)))
    });
    let timed_out = |_| Err(anyhow!("no response in {} s", DESTINATION_TIMEOUT.as_secs()));
    let read = receiver.recv_timeout(DESTINATION_TIMEOUT).unwrap_or_else(timed_out);
    read.unwrap_or_else(|error| vec![Err(error)])
}
