//! `--start-from-backup`: finds and restores the latest state in the backup.

use std::io;

use anyhow::{Context, Result, bail};
use coracle_backup::destination::Outage;
use coracle_backup::encoding::Identity;
use coracle_core::snapshot::NewCluster;
use coracle_tools::utl::{self, BackupLookup, MissingKey, StagedRestore};
use tokio::sync::oneshot;

use super::data_dir;
use crate::config::{Config, JoinConfig};
use crate::join_policy::{BackupEnd, BackupProbeResult, BlockedReason, JoinFlags};

const MISSING_DESTINATION_ERROR: &str = "--backup-to is missing";

pub(super) async fn probe_backup(config: &Config) -> BackupProbeResult {
    let address = config.backup_to.clone();
    let find = move || utl::LatestBackup::find(&address.context(MISSING_DESTINATION_ERROR)?);
    match run_on_detached_thread(find).await {
        Ok(BackupLookup::Missing) => BackupProbeResult::Missing,
        Ok(BackupLookup::Found(end)) => BackupProbeResult::Found(BackupEnd {
            found: end.end_position(),
            cluster_id: end.cluster_id(),
        }),
        Ok(BackupLookup::Ambiguous { cause, clusters }) => {
            BackupProbeResult::Ambiguous { cause, clusters }
        }
        Err(error) => BackupProbeResult::Unavailable(format!("{error:#}")),
    }
}

/// Restores the backup's latest state into a temporary directory, as the state of a cluster of the
/// initial members.
pub(super) async fn stage_backup(
    config: &Config,
    join: &JoinConfig,
    flags: &JoinFlags,
) -> Result<StagedRestore, BlockedReason> {
    let own_id = flags.initial_member_id.expect("only the first founder restores");
    let cluster = NewCluster::from_members(flags.initial_members.clone(), own_id);
    let (address, dir) = (config.backup_to.clone(), data_dir(config));
    let identity = join.backup_identity.clone();
    let staged = run_on_detached_thread(move || {
        match utl::LatestBackup::find(&address.context(MISSING_DESTINATION_ERROR)?)? {
            BackupLookup::Found(end) => end.stage(&identity, &cluster, &dir, rand::random()),
            _ => bail!("the backup has changed"),
        }
    });
    staged.await.map_err(|error| match format!("{error:#}") {
        // Choosing another point in time would not help with these errors.
        cause if error.is::<MissingKey>() || error.is::<Outage>() || error.is::<io::Error>() => {
            BlockedReason::BackupUnavailable(cause)
        }
        cause => BlockedReason::backup_unusable(flags, cause, "--index=N"),
    })
}

/// Runs blocking `work` on its own thread. The runtime's pool is avoided, because shutting it down
/// would wait for a backup destination that hangs.
pub(super) async fn run_on_detached_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name("restore".to_owned());
    thread.spawn(move || _ = sender.send(work()))?;
    result.await?
}

/// Warns if `--backup-identity` cannot decrypt the backup. Runs at every start, so that a wrong key
/// is found before a disaster.
pub(super) fn check_key(config: &Config, join: &JoinConfig) {
    let encoding = &config.backup_encoding;
    let fits = |it: Identity| encoding.layers().check(Some(&it), &encoding.public_keys).is_ok();
    if join.starts_from_backup
        && encoding.layers().is_encrypted
        && !Identity::read(&join.backup_identity).is_ok_and(fits)
    {
        tracing::warn!(
            "--start-from-backup cannot restore until --backup-identity names a readable file with \
             a private key of --backup-encrypt-to"
        );
    }
}
