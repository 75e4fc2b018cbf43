//! Remembers where this member has seen the files of its history, also through a restart.
//!
//! While a network folder is not mounted, its path is missing or leads to an empty local folder.
//! A backup that began anew there would look healthy, and be hidden when the mount returns.

use std::sync::Arc;

use anyhow::{Result, ensure};
use coracle_native::directory::Directory;
use serde::{Deserialize, Serialize};

use crate::destination::{Destination, Root};
use crate::format::History;

const FILE: &str = "backup-place";

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    history: u64,
    address: String,
    root: Root,
}

pub(super) struct Place {
    /// The member's own folder.
    folder: Arc<Directory>,
    seen: Option<Seen>,
}

impl Place {
    /// Without an intact file, the member is like one that has never seen its destination.
    pub(super) fn load(folder: Arc<Directory>) -> Place {
        let bytes = folder.read(FILE).unwrap_or_default();
        Place { folder, seen: serde_json::from_slice(&bytes).ok() }
    }

    pub(super) fn knows(&self, destination: &dyn Destination, history: History) -> bool {
        let address = destination.to_string();
        self.seen.as_ref().is_some_and(|it| it.history == history.0 && it.address == address)
    }

    /// Runs `find`, which tells whether the destination has files of `history`. Fails if it has
    /// none, and is not the folder in which they were. Files that were deleted from that very
    /// folder, or from a bucket, are no reason to wait.
    pub(super) fn check(
        &mut self,
        destination: &dyn Destination,
        history: History,
        find: impl FnOnce() -> Result<bool>,
    ) -> Result<()> {
        // A mount may come or go during `find`.
        let root = destination.root();
        let has_files = find()?;
        let is_steady = root == destination.root();
        if has_files && is_steady {
            self.note(Seen { history: history.0, address: destination.to_string(), root });
        }
        let is_same = is_steady && self.seen.as_ref().is_some_and(|it| it.root == root);
        ensure!(
            has_files || is_same || !self.knows(destination, history),
            "{destination} is no longer the directory that holds the generation {history}; mount \
             that again, or start a new generation with `coracle ctl backup end`"
        );
        Ok(())
    }

    fn note(&mut self, seen: Seen) {
        if self.seen.as_ref() == Some(&seen) {
            return;
        }
        let save = || anyhow::Ok(self.folder.replace(FILE, &serde_json::to_vec(&seen)?)?);
        // A member whose own disk is full needs its backup most.
        if let Err(error) = save() {
            tracing::warn!(error = format!("{error:#}"), "could not note the backup's place");
        }
        self.seen = Some(seen);
    }
}
