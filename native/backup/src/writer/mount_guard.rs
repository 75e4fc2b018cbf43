//! Detects a missing mount by persisting where this member last found its generation's files.
//!
//! While a network file system is unmounted, its path is missing or is an empty local directory. A
//! backup restarted there would look healthy, but be hidden once the file system is mounted again.
//!
//! A new member has seen no files, and devices differ between machines. So the backup mark records
//! only whether the writer's directory is [on a separate mount](mounted_address).

use std::sync::Arc;

use anyhow::{Result, ensure};
use coracle_core::api::coraclepb::BackupMark;
use coracle_native::directory::Directory;
use serde::{Deserialize, Serialize};

use crate::destination::{Destination, RootIdentity};
use crate::format::Generation;

const FILE_NAME: &str = "backup-place";
/// The file with which an operator confirms that an empty directory is the right one.
const MOUNTED_MARKER: &str = "mounted";

/// The backup mark's `mounted_address` for a writer with this `destination`.
pub(super) fn mounted_address(destination: &dyn Destination) -> u32 {
    if destination.is_on_separate_mount() { address_checksum(destination) } else { 0 }
}

fn address_checksum(destination: &dyn Destination) -> u32 {
    crc32c::crc32c(destination.to_string().as_bytes()).max(1)
}

/// Whether the writer of `mark` had a file system mounted at the address, and this member has none.
fn lacks_writers_mount(destination: &dyn Destination, mark: BackupMark) -> Result<bool> {
    Ok(mark.mounted_address == address_checksum(destination)
        && !destination.is_on_separate_mount()
        && !destination.list("")?.iter().any(|(name, _)| name == MOUNTED_MARKER))
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct KnownLocation {
    #[serde(rename = "history")]
    generation: u64,
    address: String,
    root: RootIdentity,
}

pub(super) struct MountGuard {
    /// The member's local directory, in which the location is persisted.
    dir: Arc<Directory>,
    location: Option<KnownLocation>,
}

impl MountGuard {
    /// Loads the persisted location. If the file is missing or corrupt, the member behaves as if it
    /// had never seen its destination.
    pub(super) fn load(dir: Arc<Directory>) -> MountGuard {
        let bytes = dir.read(FILE_NAME).unwrap_or_default();
        MountGuard { dir, location: serde_json::from_slice(&bytes).ok() }
    }

    pub(super) fn has_seen_files(
        &self,
        destination: &dyn Destination,
        generation: Generation,
    ) -> bool {
        let address = destination.to_string();
        self.location
            .as_ref()
            .is_some_and(|it| it.generation == generation.0 && it.address == address)
    }

    /// Runs `find`, which reports whether the destination has files of `generation`. Fails if there
    /// are none and the destination is no longer the directory that held them. Succeeds if they
    /// were deleted from that same directory, or from a bucket, because no mount is missing then.
    /// A member that has never seen them relies on the cluster's backup `mark`.
    pub(super) fn check(
        &mut self,
        destination: &dyn Destination,
        generation: Generation,
        mark: Option<BackupMark>,
        find: impl FnOnce() -> Result<bool>,
    ) -> Result<()> {
        // The file system may be mounted or unmounted during `find`, so identify the root
        // beforehand too.
        let root = destination.root();
        let has_files = find()?;
        let is_steady = root == destination.root();
        if has_files && is_steady {
            self.persist_location(KnownLocation {
                generation: generation.0,
                address: destination.to_string(),
                root,
            });
        }
        let is_same = is_steady && self.location.as_ref().is_some_and(|it| it.root == root);
        ensure!(
            has_files || is_same || !self.has_seen_files(destination, generation),
            "{destination} is no longer the directory that holds the generation {generation}; \
             mount that again, or start a new generation with `coracle ctl backup end`"
        );
        if let Some(mark) = mark.filter(|_| !has_files && !is_same) {
            ensure!(
                !lacks_writers_mount(destination, mark)?,
                "{destination} is a mounted file system on the backup's writer, but not here; \
                 mount it, or create the file {destination}/{MOUNTED_MARKER} to use this directory"
            );
        }
        Ok(())
    }

    fn persist_location(&mut self, location: KnownLocation) {
        if self.location.as_ref() == Some(&location) {
            return;
        }
        let save = || anyhow::Ok(self.dir.replace(FILE_NAME, &serde_json::to_vec(&location)?)?);
        // A failure to save the location is only a warning, because the backup must continue when
        // the member's disk is full.
        if let Err(error) = save() {
            tracing::warn!(error = format!("{error:#}"), "could not note the backup's place");
        }
        self.location = Some(location);
    }
}
