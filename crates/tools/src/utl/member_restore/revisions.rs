//! Chooses a restored cluster's revision, above all that clients are known to have seen.
//!
//! The revision is part of the cluster ID, so members that are restored with the same flags must
//! arrive at the same one. That rules out the clock.

use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, anyhow};
use coracle_backup::catalog::{Reach, reaches};
use coracle_backup::destination::Address;
use coracle_backup::succession::{raised_revision, restored_revision};
use coracle_native::disk::belongs_to_log;

use crate::utl::DataDir;
use crate::utl::backup::warn;
use crate::utl::data_dir::files;
use crate::utl::source::stored_revision;

/// A lost destination must not hold up the restore for longer.
const DESTINATION_LIMIT: Duration = Duration::from_secs(20);

/// What a member knows of its cluster's revisions, besides the source.
#[derive(Default)]
pub(super) struct Evidence<'a> {
    /// The revision of its present data.
    pub(super) served: Option<i64>,
    /// The highest revision in the data that earlier restores have set aside.
    pub(super) kept: Option<i64>,
    /// The revision of an earlier restore that has not run yet. It can be used again.
    pub(super) unused: i64,
    pub(super) backup_to: Option<&'a Address>,
    /// False in a dry run that cannot read the member's data.
    pub(super) is_complete: bool,
}

impl Evidence<'_> {
    /// `given` is `--new-revision`, and `in_source` the source's highest revision. `cluster_id`
    /// tells which ID this restore gives its cluster at a revision.
    pub(super) fn choose(
        &self,
        given: Option<i64>,
        in_source: i64,
        cluster_id: impl Fn(i64) -> u64,
    ) -> i64 {
        let (mut seen, mut is_complete) = (self.served, self.is_complete);
        for reach in self.backup_to.map(read_destination).unwrap_or_default() {
            match reach {
                // The members that were restored first are running, and this one must match them.
                Ok(Reach { cluster_id: id, revision })
                    if id == cluster_id(given.unwrap_or(restored_revision(revision))) =>
                {
                    is_complete = false;
                    warn(&format!(
                        "the cluster of this restore has already reached revision {revision}; \
                         unless this member is to join it, use another --restore-id and a higher \
                         --new-revision"
                    ));
                }
                Ok(reach) => seen = seen.max(Some(reach.revision)),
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
        // The cluster of an earlier restore has started above what that kept, and is lost.
        let is_lost = seen.is_none() && self.unused == 0 && given.is_none();
        let kept = self.kept.map(|kept| if is_lost { raised_revision(kept) } else { kept });
        let highest = seen.max(kept).unwrap_or(0).max(in_source);
        let known = if self.unused > 0 { seen.max(kept) } else { seen };
        let revision = given.unwrap_or(raised_revision(highest).max(self.unused));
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
pub(super) fn kept_revision(dir: &DataDir) -> Option<i64> {
    let entries = fs::read_dir(&dir.root).ok()?.flatten();
    let old = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("old-"));
    let kept = old.filter_map(|entry| DataDir::kept_in(&entry.path()));
    // A restored state that was never started has only the placeholder of a log.
    let is_unused = |dir: &DataDir| {
        dir.log_placeholder().exists()
            && files(&dir.wal, belongs_to_log).is_ok_and(|it| it.is_empty())
    };
    kept.filter(|dir| !is_unused(dir)).filter_map(|dir| stored_revision(&dir)).max()
}

/// A thread that hangs in the destination is left behind.
fn read_destination(address: &Address) -> Vec<Result<Reach>> {
    let (address, (sender, receiver)) = (address.clone(), mpsc::channel());
    thread::spawn(move || _ = sender.send(address.open(&[]).and_then(|it| reaches(&*it))));
    let silence = |_| Err(anyhow!("no response in {} s", DESTINATION_LIMIT.as_secs()));
    let read = receiver.recv_timeout(DESTINATION_LIMIT).unwrap_or_else(silence);
    read.unwrap_or_else(|error| vec![Err(error)])
}
