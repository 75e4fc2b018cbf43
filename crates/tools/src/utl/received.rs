//! The snapshot from which a member with `--start-from-snapshot` begins its cluster.
//!
//! `snapshot receive` stores it in the data directory. It reads standard input, because a container
//! may have no other program that could copy a file into its volume.

use std::fs;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use coracle_api::humanize::humanize_bytes;
use coracle_core::snapshot::{NewCluster, Replay};
use coracle_ctl::args::Parsed;
use coracle_native::disk::NativeDisk;

use super::data_dir::{files, inherit_owner, rename, restore_folder};
use super::staging::{Staged, staging_folder};
use super::{DataDir, Failure, restore, snapshot_file};

/// Unfinished files begin with this name too.
const FILE: &str = "received-snapshot.db";

/// `snapshot receive`.
pub(super) fn receive(parsed: &Parsed) -> Result<String, Failure> {
    if !parsed.arguments.is_empty() || io::stdin().is_terminal() {
        return Err(Failure::arguments(
            "give the snapshot on standard input, as in `< snapshot.db`; kubectl exec needs -i, \
             and no -t",
        ));
    }
    Ok(store(&DataDir::new(Path::new(parsed.text("data-dir")), None))?)
}

fn store(dir: &DataDir) -> Result<String> {
    let root = dir.root.display();
    ensure!(dir.root.is_dir(), "{root} is no folder; give the member's --data-dir");
    ensure!(
        !dir.has_own_database()? && !dir.has_etcds_database(),
        "the member in {root} has data, and only a new cluster with --start-from-snapshot begins \
         from a snapshot"
    );
    let mut file = tempfile::Builder::new().prefix(FILE).tempfile_in(&dir.root)?;
    let bytes =
        io::copy(&mut io::stdin().lock(), &mut file).context("cannot store the snapshot")?;
    ensure!(bytes > 0, "standard input is empty; kubectl exec needs -i");
    let path = file.path().to_string_lossy();
    let checked = snapshot_file::check_hash(&path).and_then(|()| snapshot_file::open(&path));
    checked.map_err(anyhow::Error::from).with_context(|| {
        format!("these {bytes} bytes are not a whole file of `coracle ctl snapshot save`")
    })?;
    file.as_file().sync_all()?;
    inherit_owner(file.path())?;
    rename(file.path(), &dir.root.join(FILE))?;
    Ok(format!(
        "Received a snapshot of {}. The member's log says when it has restored it.\n",
        humanize_bytes(bytes)
    ))
}

/// The snapshot that `snapshot receive` has stored.
pub struct ReceivedSnapshot {
    dir: DataDir,
    path: PathBuf,
}

impl ReceivedSnapshot {
    pub fn find(dir: &DataDir) -> Option<ReceivedSnapshot> {
        let path = dir.root.join(FILE);
        path.is_file().then(|| ReceivedSnapshot { dir: dir.clone(), path })
    }

    /// Restores into a temporary folder. `token` must be random: it gives the cluster its ID.
    pub fn stage(&self, cluster: &NewCluster, token: u64) -> Result<StagedSnapshot> {
        let path = self.path.to_string_lossy();
        snapshot_file::check_hash(&path)?;
        let folder = restore_folder(&staging_folder(&self.dir)?)?;
        let disk = Arc::new(NativeDisk::open(folder.path(), true)?);
        restore::import(&snapshot_file::open(&path)?, disk.clone(), cluster, &mut |_, _| Ok(()))?;
        let replay = Replay::open(disk)?;
        let revision = replay.store().current_revision();
        let keys = replay.store().key_count().to_string();
        replay.finish(token, None, 0)?.close()?;
        Ok(StagedSnapshot { state: Staged { dir: self.dir.clone(), folder }, revision, keys })
    }

    /// Deletes it, and unfinished ones, so that it cannot come back after a later loss of the data.
    pub fn remove_all(dir: &DataDir) -> io::Result<()> {
        files(&dir.root, |name| name.starts_with(FILE))?.iter().try_for_each(fs::remove_file)
    }
}

pub struct StagedSnapshot {
    state: Staged,
    revision: i64,
    keys: String,
}

impl StagedSnapshot {
    pub fn commit(self) -> io::Result<()> {
        let StagedSnapshot { state, revision, keys } = self;
        let dir = state.dir.clone();
        state.commit(|| tracing::info!(revision, keys, "restored the received snapshot"))?;
        ReceivedSnapshot::remove_all(&dir)
    }
}
