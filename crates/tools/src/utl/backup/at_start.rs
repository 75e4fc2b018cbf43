//! Restores the end of a backup for a member with `--start-from-backup`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, anyhow, bail, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::destination::{Address, Destination, Patient};
use coracle_backup::encoding::Identity;
use coracle_backup::format::{History, Position};
use coracle_backup::succession::{heads, raised_revision};
use coracle_core::api::coraclepb::FoundBackup;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::snapshot::NewCluster;

use super::progress::{Terminal, report_to_log};
use super::restoration::{Restoration, Restorer};
use super::{Backup, Target, list};
use crate::utl::DataDir;
use crate::utl::staging::{Staged, staging_folder};

/// Shows that a destination without a backup is there. In a folder, the operator makes it.
const MOUNTED: &str = "mounted";

/// A backup, reduced to the one history that no other continues.
pub struct BackupEnd(Backup);

/// What a destination that responds has to restore.
pub enum FoundEnd {
    /// It certainly has no backup.
    Missing,
    End(BackupEnd),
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

fn generations(destination: &dyn Destination) -> Result<Vec<Catalog>> {
    let mut all = Catalog::every(destination)?;
    all.retain(|catalog| catalog.has_data() || !catalog.damaged_ends.is_empty());
    Ok(all)
}

/// The one generation that no other continues. The errors have one line.
fn head(all: &[Catalog]) -> Result<&Catalog> {
    let heads = Vec::from_iter(heads(all));
    // It may continue the others.
    if let Some(unreadable) = heads.iter().find(|head| head.unreadable.is_some()) {
        bail!("{}", unreadable.problems()[0]);
    }
    match heads[..] {
        [only] if only.is_forked => bail!("{}: {}", only.history, list::FORKED),
        [only] => Ok(only),
        ref several => bail!(
            "the destination has the generations {}, and none continues the others",
            Vec::from_iter(several.iter().map(|it| it.history.to_string())).join(", ")
        ),
    }
}

/// Fails if the names of the files show that the last write cannot be restored.
fn check_end(catalog: &Catalog) -> Result<()> {
    if Target::End.period(catalog).is_some() {
        return Ok(());
    }
    let problem = catalog.problems().last().map(|it| format!(": {it}")).unwrap_or_default();
    bail!("cannot restore the end of the generation {}{problem}", catalog.history)
}

/// The key in the file `identity`, if `catalog` needs one.
fn key_for(catalog: &Catalog, identity: &str) -> Result<Option<Identity>, MissingKey> {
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
    let all = generations(&*address.open(&[])?)?;
    if all.is_empty() {
        // The alerts on the backup itself report that nothing is uploaded.
        return if let Address::Folder(folder) = address { check_mounted(folder) } else { Ok(()) };
    }
    let head = head(&all).map_err(|cause| anyhow!("{cause}; move the wrong ones elsewhere"))?;
    check_end(head)?;
    // Operators may keep the key off the machine until they need it.
    if Path::new(identity).exists() {
        key_for(head, identity)?;
    }
    ensure!(
        head.end.as_ref().is_none_or(|end| end.cluster_id == cluster_id),
        "it would restore the generation {}, which another cluster has written",
        head.history
    );
    Ok(())
}

impl BackupEnd {
    pub fn find(address: &Address) -> Result<FoundEnd> {
        report_to_log();
        let direct = address.open(&[])?;
        let destination = Patient::new(direct.clone(), Arc::new(Terminal));
        let check = || match address {
            Address::Folder(folder) => check_mounted(folder),
            Address::S3 { .. } => check_listing(&*direct),
        };
        let mut all = generations(&destination)?;
        if all.is_empty() {
            // The destination may come or go at any moment, so it is checked before and after.
            all = check().and_then(|()| generations(&destination))?;
        }
        if all.is_empty() {
            return check().map(|()| FoundEnd::Missing);
        }
        destination.check()?;
        Ok(match head(&all).map(|head| vec![head.history]) {
            Ok(selected) => {
                let backup = Backup { destination, identity: None, catalogs: all, selected };
                FoundEnd::End(BackupEnd(backup))
            }
            Err(cause) => FoundEnd::Ambiguous {
                cause: cause.to_string(),
                clusters: all.iter().filter_map(|it| Some(it.end.as_ref()?.cluster_id)).collect(),
            },
        })
    }

    fn catalog(&self) -> &Catalog {
        self.0.selected().next().expect("one history is selected")
    }

    pub fn found(&self) -> FoundBackup {
        let index = self.catalog().newest().map_or(0, |newest| newest.index);
        FoundBackup { history: self.catalog().history.0, index }
    }

    /// The cluster that has written the history; 0 if its end marker is lost.
    pub fn cluster_id(&self) -> u64 {
        self.catalog().end.as_ref().map_or(0, |end| end.cluster_id)
    }

    /// Restores into a temporary folder of `dir`. `identity` is the file with the private key.
    /// `token` must be random: it gives each restore another cluster ID.
    pub fn stage(
        mut self,
        identity: &str,
        cluster: &NewCluster,
        dir: &DataDir,
        token: u64,
    ) -> Result<StagedRestore> {
        self.0.identity = key_for(self.catalog(), identity)?;
        check_end(self.catalog())?;
        let catalog = self.0.choose(Target::End)?;
        let history = catalog.history;
        tracing::info!(%history, "all members are empty; reading the backup");
        let scratch = staging_folder(dir)?;
        let Restoration { replay, position, members, folder, .. } =
            Restorer::new(&self.0, catalog, cluster, &scratch).restore(Target::End)?;
        let revision = raised_revision(self.0.highest_revision());
        let term = catalog.end.as_ref().map_or(0, |end| end.term);
        replay.finish(token, Some(revision), term)?.close()?;
        let members = members.started();
        let state = Staged { dir: dir.clone(), folder };
        Ok(StagedRestore { state, history, position, revision, members })
    }
}

/// A restored state that is removed unless it is committed.
pub struct StagedRestore {
    state: Staged,
    history: History,
    position: Position,
    revision: i64,
    members: Vec<Member>,
}

impl StagedRestore {
    /// The members of the backed-up cluster that may have data.
    pub fn former_members(&self) -> Vec<Member> {
        self.members.clone()
    }

    /// Where the backup ended when it was read.
    pub fn found(&self) -> FoundBackup {
        FoundBackup { history: self.history.0, index: self.position.index }
    }

    pub fn commit(self) -> io::Result<()> {
        self.state.commit(|| {
            tracing::warn!(history = %self.history, end = %self.position,
                new_revision = self.revision,
                "restored the end of the backup; writes after it are lost");
        })
    }
}

/// A server that is starting or stopping may list no files, without an error.
fn check_listing(bucket: &dyn Destination) -> Result<()> {
    let is_listed = || anyhow::Ok(bucket.list("")?.iter().any(|(name, _)| name == MOUNTED));
    if !is_listed()? {
        let text = "Coracle has written this to check that the server lists its files.\n";
        // The top of a bucket lists only folders.
        bucket.put(&format!("{MOUNTED}/check"), &mut std::iter::once(Ok(text.into())))?;
        ensure!(is_listed()?, "{bucket} does not list a file that was just written to it");
    }
    Ok(())
}

/// While a disk is not mounted, its path is missing or leads to an empty folder on another disk.
fn check_mounted(folder: &Path) -> Result<()> {
    ensure!(
        folder.join(MOUNTED).exists() || is_mount_point(folder),
        "{0} has no backup and may not be mounted. Mount it; for a new cluster, create the file \
         {0}/{MOUNTED}, or start once without --start-from-backup",
        folder.display()
    );
    Ok(())
}

#[cfg(target_os = "linux")]
fn is_mount_point(folder: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    let status = statx(CWD, folder, AtFlags::empty(), StatxFlags::empty());
    status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

#[cfg(not(target_os = "linux"))]
fn is_mount_point(_: &Path) -> bool {
    false
}
