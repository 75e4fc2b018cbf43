//! Restores the latest state of a backup for a member with `--start-from-backup`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, anyhow, bail, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::destination::{Address, Destination, RetryingDestination};
use coracle_backup::encoding::Identity;
use coracle_backup::format::{Generation, Position};
use coracle_backup::succession::heads;
use coracle_core::api::coraclepb::FoundBackup;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::snapshot::NewCluster;

use super::progress::{CliRetryContext, report_to_log};
use super::restoration::{RestoredBackup, Restorer};
use super::{Backup, RestoreTarget, list};
use crate::utl::DataDir;
use crate::utl::staging::{StagedState, create_staging_dir};

/// The name of a marker file that distinguishes an empty destination from an unmounted or
/// unavailable one. In a directory, the operator creates it.
const MOUNTED_MARKER: &str = "mounted";

/// A backup in which only the head generation, the one without a successor, is selected.
pub struct LatestBackup(Backup);

/// The result of looking for a backup in a reachable destination.
pub enum BackupLookup {
    /// The destination certainly has no backup.
    Missing,
    Found(LatestBackup),
    /// The operator must choose what to restore.
    Ambiguous {
        cause: String,
        /// The clusters that have written to the destination.
        clusters: Vec<u64>,
    },
}

/// The backup is encrypted, and the member has no key for it.
#[derive(Debug, thiserror::Error)]
#[error("the backup is encrypted to {0}; pass that key with --backup-identity")]
pub struct MissingKey(String);

fn list_generations(destination: &dyn Destination) -> Result<Vec<Catalog>> {
    let mut all = Catalog::read_all(destination)?;
    all.retain(|catalog| catalog.has_data() || !catalog.corrupt_markers.is_empty());
    Ok(all)
}

/// Returns the head generation (the one without a successor), and fails unless there is exactly
/// one. Error messages fit on one line.
fn single_head_generation(all: &[Catalog]) -> Result<&Catalog> {
    let heads = Vec::from_iter(heads(all));
    // An unreadable generation may be the successor of the others.
    if let Some(unreadable) = heads.iter().find(|head| head.read_error.is_some()) {
        bail!("{}", unreadable.problems()[0]);
    }
    match heads[..] {
        [only] if only.is_forked => bail!("{}: {}", only.generation, list::FORKED_NOTICE),
        [only] => Ok(only),
        ref several => bail!(
            "the destination has the generations {}, and none continues the others",
            Vec::from_iter(several.iter().map(|it| it.generation.to_string())).join(", ")
        ),
    }
}

/// Fails if the file listing shows that the backup's latest write cannot be restored.
fn check_latest_is_restorable(catalog: &Catalog) -> Result<()> {
    if RestoreTarget::Latest.containing_span(catalog).is_some() {
        return Ok(());
    }
    let problem = catalog.problems().last().map(|it| format!(": {it}")).unwrap_or_default();
    bail!("cannot restore the end of the generation {}{problem}", catalog.generation)
}

/// Loads the private key from the file `identity`, if the generation is encrypted.
fn load_decryption_key(catalog: &Catalog, identity: &str) -> Result<Option<Identity>, MissingKey> {
    if !catalog.layers.is_encrypted {
        return Ok(None);
    }
    let public_keys = list::public_keys(catalog);
    let fits = |key: &Identity| catalog.layers.check(Some(key), public_keys).is_ok();
    let key = Identity::read(identity).ok().filter(fits);
    key.map(Some).ok_or_else(|| MissingKey(public_keys.join(", ")))
}

/// Fails if `--start-from-backup` would not restore the running cluster `cluster_id`. It writes
/// nothing, and reads only listings and end markers.
pub fn dry_run_start(address: &Address, cluster_id: u64, identity: &str) -> Result<()> {
    let all = list_generations(&*address.open(&[])?)?;
    if all.is_empty() {
        // An empty destination is not an error here: the backup's alerts already report that
        // nothing is uploaded.
        return if let Address::Directory(dir) = address { check_mounted(dir) } else { Ok(()) };
    }
    let head = single_head_generation(&all)
        .map_err(|cause| anyhow!("{cause}; move the wrong ones elsewhere"))?;
    check_latest_is_restorable(head)?;
    // Operators may keep the key off the machine until they need it.
    if Path::new(identity).exists() {
        load_decryption_key(head, identity)?;
    }
    ensure!(
        head.end_marker.as_ref().is_none_or(|end| end.cluster_id == cluster_id),
        "it would restore the generation {}, which another cluster has written",
        head.generation
    );
    Ok(())
}

impl LatestBackup {
    pub fn find(address: &Address) -> Result<BackupLookup> {
        report_to_log();
        let direct = address.open(&[])?;
        let destination = RetryingDestination::new(direct.clone(), Arc::new(CliRetryContext));
        let check = || match address {
            Address::Directory(dir) => check_mounted(dir),
            Address::S3 { .. } => check_listing(&*direct),
        };
        let mut all = list_generations(&destination)?;
        if all.is_empty() {
            // The destination may appear or disappear at any time, so check it before and after the
            // listing.
            all = check().and_then(|()| list_generations(&destination))?;
        }
        if all.is_empty() {
            return check().map(|()| BackupLookup::Missing);
        }
        destination.check()?;
        Ok(match single_head_generation(&all).map(|head| vec![head.generation]) {
            Ok(selected) => {
                let backup = Backup { destination, identity: None, catalogs: all, selected };
                BackupLookup::Found(LatestBackup(backup))
            }
            Err(cause) => BackupLookup::Ambiguous {
                cause: cause.to_string(),
                clusters: all
                    .iter()
                    .filter_map(|it| Some(it.end_marker.as_ref()?.cluster_id))
                    .collect(),
            },
        })
    }

    fn catalog(&self) -> &Catalog {
        self.0.selected().next().expect("one generation is selected")
    }

    pub fn end_position(&self) -> FoundBackup {
        let index = self.catalog().newest_position().map_or(0, |newest| newest.index);
        FoundBackup { generation: self.catalog().generation.0, index }
    }

    /// The ID of the cluster that wrote the generation; 0 if its end marker is lost.
    pub fn cluster_id(&self) -> u64 {
        self.catalog().end_marker.as_ref().map_or(0, |end| end.cluster_id)
    }

    /// Restores into a temporary directory in `dir`. `identity` is the private key file. `token`
    /// must be random: it gives each restore a different cluster ID.
    pub fn stage(
        mut self,
        identity: &str,
        cluster: &NewCluster,
        dir: &DataDir,
        token: u64,
    ) -> Result<StagedRestore> {
        self.0.identity = load_decryption_key(self.catalog(), identity)?;
        check_latest_is_restorable(self.catalog())?;
        let catalog = self.0.choose_generation(RestoreTarget::Latest)?;
        let generation = catalog.generation;
        tracing::info!(history = %generation, "all members are empty; reading the backup");
        let scratch = create_staging_dir(dir)?;
        let RestoredBackup { replay, position, members, temp_dir, .. } =
            Restorer::new(&self.0, catalog, cluster, &scratch).restore(RestoreTarget::Latest)?;
        let term = catalog.end_marker.as_ref().map_or(0, |end| end.term);
        replay.finish(token, Some(self.0.recovery_mark(catalog, None)), term)?.close()?;
        let members = members.started_members();
        let state = StagedState { dir: dir.clone(), temp_dir };
        Ok(StagedRestore { state, generation, position, members })
    }
}

/// A restored state that is removed unless it is committed.
pub struct StagedRestore {
    state: StagedState,
    generation: Generation,
    position: Position,
    members: Vec<Member>,
}

impl StagedRestore {
    /// The members of the backed-up cluster that may have data.
    pub fn former_members(&self) -> Vec<Member> {
        self.members.clone()
    }

    /// The generation and the last log index of the backup when it was read.
    pub fn end_position(&self) -> FoundBackup {
        FoundBackup { generation: self.generation.0, index: self.position.index }
    }

    pub fn commit(self) -> io::Result<()> {
        self.state.commit(|| {
            tracing::warn!(history = %self.generation, end = %self.position,
                "restored the end of the backup; writes after it are lost");
        })
    }
}

/// Checks that the bucket's listings work: a server that is starting or stopping may list no files,
/// without an error.
fn check_listing(bucket: &dyn Destination) -> Result<()> {
    let is_listed = || anyhow::Ok(bucket.list("")?.iter().any(|(name, _)| name == MOUNTED_MARKER));
    if !is_listed()? {
        let text = "Coracle has written this to check that the server lists its files.\n";
        // A listing of a bucket's top level returns only directories.
        bucket.put(&format!("{MOUNTED_MARKER}/check"), &mut std::iter::once(Ok(text.into())))?;
        ensure!(is_listed()?, "{bucket} does not list a file that was just written to it");
    }
    Ok(())
}

/// Fails unless `dir` is known to be mounted. While a disk is unmounted, its path is missing or is
/// an empty directory on another disk.
fn check_mounted(dir: &Path) -> Result<()> {
    ensure!(
        dir.join(MOUNTED_MARKER).exists() || is_mount_point(dir),
        "{0} has no backup and may not be mounted. Mount it; for a new cluster, create the file \
         {0}/{MOUNTED_MARKER}, or start once without --start-from-backup",
        dir.display()
    );
    Ok(())
}

#[cfg(target_os = "linux")]
fn is_mount_point(dir: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    let status = statx(CWD, dir, AtFlags::empty(), StatxFlags::empty());
    status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

#[cfg(not(target_os = "linux"))]
fn is_mount_point(_: &Path) -> bool {
    false
}
