//! `--start-from-backup`: finds and restores the end of the backup.

use std::io;

use anyhow::{Context, Result, bail};
use coracle_backup::destination::Outage;
use coracle_backup::encoding::Identity;
use coracle_core::snapshot::NewCluster;
use coracle_tools::utl::{self, FoundEnd, MissingKey, StagedRestore};
use tokio::sync::oneshot;

use super::data_dir;
use crate::config::{Config, JoinConfig};
use crate::trust::{BackupAnswer, BackupEnd, Flags, Reason};

const NO_ADDRESS: &str = "--backup-to is missing";

pub(super) async fn find_end(config: &Config) -> BackupAnswer {
    let address = config.backup_to.clone();
    match on_thread(move || utl::BackupEnd::find(&address.context(NO_ADDRESS)?)).await {
        Ok(FoundEnd::Missing) => BackupAnswer::Missing,
        Ok(FoundEnd::End(end)) => {
            BackupAnswer::End(BackupEnd { found: end.found(), cluster_id: end.cluster_id() })
        }
        Ok(FoundEnd::Ambiguous { cause, clusters }) => BackupAnswer::Ambiguous { cause, clusters },
        Err(error) => BackupAnswer::Unavailable(format!("{error:#}")),
    }
}

/// Restores the end of the backup into a temporary folder, as the state of the founders' cluster.
pub(super) async fn stage(
    config: &Config,
    join: &JoinConfig,
    flags: &Flags,
) -> Result<StagedRestore, Reason> {
    let own_id = flags.founder_id.expect("only the first founder restores");
    let cluster = NewCluster::of(flags.founders.clone(), own_id);
    let (address, dir) = (config.backup_to.clone(), data_dir(config));
    let identity = join.backup_identity.clone();
    let staged = on_thread(move || match utl::BackupEnd::find(&address.context(NO_ADDRESS)?)? {
        FoundEnd::End(end) => end.stage(&identity, &cluster, &dir, rand::random()),
        _ => bail!("the backup has changed"),
    });
    staged.await.map_err(|error| match format!("{error:#}") {
        // No other point in time would help with these.
        cause if error.is::<MissingKey>() || error.is::<Outage>() || error.is::<io::Error>() => {
            Reason::BackupUnavailable(cause)
        }
        cause => Reason::backup_unusable(flags, cause, "--index=N"),
    })
}

/// The thread is not the runtime's, which would wait for a hanging destination at its end.
pub(super) async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name("restore".to_owned());
    thread.spawn(move || _ = sender.send(work()))?;
    result.await?
}

/// Warns at every start, so that a wrong key is not found only after a disaster.
pub(super) fn check_key(config: &Config, join: &JoinConfig) {
    let encoding = &config.backup_encoding.wanted;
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
