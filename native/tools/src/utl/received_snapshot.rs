//! The snapshot from which a waiting member bootstraps its cluster, and which it then deletes.
//!
//! `snapshot receive` stores one for `--start-from-snapshot`. It reads standard input, because a
//! container may have no other program that could copy a file into its volume. `coracle restore`
//! stores a *handover*, which also takes precedence over `--start-from-backup`.
//!
//! A handover is a snapshot. In format 2, it has the restore's recovery mark. In format 1, which
//! releases up to 0.7.0 wrote, it has no mark, and its revision is already the chosen one.

use std::fs::{self, File, TryLockError};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use coracle_api::humanize::humanize_bytes;
use coracle_core::recovery::{RecoveryMark, RevisionChoice};
use coracle_core::snapshot::{BackupReplay, NewCluster, RECOVERY_MARK};
use coracle_ctl::args::ParsedArgs;
use coracle_native::directory::Directory;
use coracle_native::disk::NativeDisk;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::data_dir::{create_restore_dir, inherit_owner, list_files, rename};
use super::member_restore::highest_old_revision;
use super::source::count_keys;
use super::staging::{StagedState, create_staging_dir};
use super::{ContainerImage, DataDir, Failure, restore, snapshot_file};

/// The name of the received snapshot, and the prefix of its partial files.
const RECEIVED_FILE: &str = "received-snapshot.db";
/// The handover and the waiting marker are in the `member` directory.
const HANDOVER_FILE: &str = "handover.db";
pub(super) const WAITING_FILE: &str = "waiting";
const HANDOVER_FORMAT: u32 = 2;

/// The settings that a waiting member publishes for `coracle restore`, which cannot see its flags.
#[derive(Serialize, Deserialize)]
pub struct WaitingMember {
    pub name: String,
    /// The name of the member that performs the restore; the other members replicate the data from
    /// it.
    pub first_member: String,
    /// The peer URLs of all members in `--initial-cluster`.
    pub peer_urls: Vec<String>,
    pub backup_to: Option<String>,
    pub backup_identity: String,
}

/// The content of the waiting marker.
#[derive(Serialize, Deserialize)]
struct Announcement<M> {
    #[serde(flatten)]
    member: M,
    /// The newest format that the member reads. Releases up to 0.7.0 omit it.
    handover_format: Option<u32>,
}

impl Announcement<WaitingMember> {
    /// The announcement of the member that is waiting in `dir` now.
    fn read(dir: &DataDir) -> Option<Self> {
        let file = File::open(dir.root.join("member").join(WAITING_FILE)).ok()?;
        let is_alive = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
        serde_json::from_reader(file).ok().filter(|_| is_alive)
    }
}

/// A locked marker file that signals that the member is waiting for a handover. The lock proves
/// that the process is alive.
pub struct WaitingMarker {
    directory: Arc<Directory>,
    _lock_file: File,
}

impl WaitingMember {
    /// Writes and locks the waiting marker in `directory`, the member's `member` directory.
    pub fn announce(&self, directory: Arc<Directory>) -> io::Result<WaitingMarker> {
        let mut file = directory.create(WAITING_FILE)?;
        let announcement = Announcement { member: self, handover_format: Some(HANDOVER_FORMAT) };
        file.write_all(&serde_json::to_vec(&announcement)?)?;
        file.lock()?;
        Ok(WaitingMarker { directory, _lock_file: file })
    }

    /// The member that is waiting in `dir` now.
    pub fn waiting_in(dir: &DataDir) -> Option<WaitingMember> {
        Announcement::read(dir).map(|announcement| announcement.member)
    }

    /// Whether a member is waiting in `dir` that would ignore the mark in a handover.
    pub(super) fn is_outdated(dir: &DataDir) -> bool {
        Announcement::read(dir).is_some_and(|it| it.handover_format < Some(HANDOVER_FORMAT))
    }

    /// The data directory of the member that is waiting in one of the locations that the container
    /// image or the Helm chart uses.
    pub fn waiting_in_container() -> Result<Option<PathBuf>> {
        let entries =
            ContainerImage::find().and_then(|image| fs::read_dir(image.working_dir()).ok());
        let mut found = vec![PathBuf::from("/var/lib/coracle")];
        found.extend(entries.into_iter().flatten().flatten().map(|entry| entry.path()));
        found.retain(|path| WaitingMember::waiting_in(&DataDir::new(path, None)).is_some());
        ensure!(found.len() <= 1, "several members are waiting; choose one with --data-dir");
        Ok(found.pop())
    }
}

impl Drop for WaitingMarker {
    fn drop(&mut self) {
        // Ignore errors: without its lock, the file has no effect.
        _ = self.directory.remove(WAITING_FILE);
    }
}

pub(super) fn handover_path(dir: &DataDir) -> PathBuf {
    dir.root.join("member").join(HANDOVER_FILE)
}

/// `snapshot receive`.
pub(super) fn receive(parsed: &ParsedArgs) -> Result<String, Failure> {
    if !parsed.arguments.is_empty() || io::stdin().is_terminal() {
        return Err(Failure::arguments(
            "pass the snapshot on standard input, as in `< snapshot.db`; kubectl exec needs -i, \
             and no -t",
        ));
    }
    Ok(store_snapshot(&DataDir::new(Path::new(parsed.text("data-dir")), None))?)
}

fn store_snapshot(dir: &DataDir) -> Result<String> {
    let root = dir.root.display();
    ensure!(dir.root.is_dir(), "{root} is not a directory; specify the member's --data-dir");
    ensure!(
        !dir.has_coracle_database()? && !dir.has_etcd_database(),
        "the member in {root} has data, and only a new cluster with --start-from-snapshot \
         bootstraps from a snapshot"
    );
    let mut file = tempfile::Builder::new().prefix(RECEIVED_FILE).tempfile_in(&dir.root)?;
    let bytes =
        io::copy(&mut io::stdin().lock(), &mut file).context("cannot store the snapshot")?;
    ensure!(bytes > 0, "standard input is empty; kubectl exec needs -i");
    let path = file.path().to_string_lossy();
    snapshot_file::check_unpacked(&path, "standard input")?;
    let checked = snapshot_file::check_hash(&path).and_then(|()| snapshot_file::open(&path));
    checked.map_err(anyhow::Error::from).with_context(|| {
        format!("these {bytes} bytes are not a complete file from `coracle ctl snapshot save`")
    })?;
    file.as_file().sync_all()?;
    inherit_owner(file.path())?;
    rename(file.path(), &dir.root.join(RECEIVED_FILE))?;
    Ok(format!(
        "Received a snapshot of {}. The member's log reports when it has been restored.\n",
        humanize_bytes(bytes)
    ))
}

/// The handover, or else the snapshot that `snapshot receive` has stored.
pub struct ReceivedSnapshot {
    dir: DataDir,
    path: PathBuf,
}

impl ReceivedSnapshot {
    pub fn find(dir: &DataDir) -> Option<ReceivedSnapshot> {
        let path = [handover_path(dir), dir.root.join(RECEIVED_FILE)]
            .into_iter()
            .find(|it| it.is_file())?;
        Some(ReceivedSnapshot { dir: dir.clone(), path })
    }

    pub fn is_handover(&self) -> bool {
        self.path == handover_path(&self.dir)
    }

    /// Restores into a temporary directory. `token` must be random: it determines the cluster ID.
    pub fn stage(&self, cluster: &NewCluster, token: u64) -> Result<StagedSnapshot> {
        let path = self.path.to_string_lossy();
        snapshot_file::check_hash(&path)?;
        let temp_dir = create_restore_dir(&create_staging_dir(&self.dir)?)?;
        let disk = Arc::new(NativeDisk::open(temp_dir.path(), true)?);
        let database = snapshot_file::open(&path)?;
        let mark = match snapshot_file::meta_value(&database, RECOVERY_MARK)? {
            _ if !self.is_handover() => RecoveryMark {
                highest_revision: highest_old_revision(&self.dir),
                source: Some(snapshot_file::recovery_source(&database)?),
                ..RecoveryMark::restore(None)
            },
            Some(mark) => RecoveryMark::decode(mark).context("an invalid recovery mark")?,
            None => RecoveryMark::restore(Some(RevisionChoice::BumpRevision(0))),
        };
        restore::import(&database, disk.clone(), cluster, &mut |_, _| Ok(()))?;
        let replay = BackupReplay::open(disk)?;
        let revision = replay.store().current_revision();
        let keys = count_keys(replay.store()).to_string();
        replay.finish(token, Some(mark), 0)?.close()?;
        Ok(StagedSnapshot {
            state: StagedState { dir: self.dir.clone(), temp_dir },
            revision,
            keys,
        })
    }

    /// Deletes the snapshot and any partial files, so that it cannot be restored again after a
    /// later data loss.
    pub fn remove_all(dir: &DataDir) -> io::Result<()> {
        let mut paths = list_files(&dir.root, |name| name.starts_with(RECEIVED_FILE))?;
        paths.extend(Some(handover_path(dir)).filter(|path| path.exists()));
        paths.iter().try_for_each(fs::remove_file)
    }
}

pub struct StagedSnapshot {
    state: StagedState,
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
