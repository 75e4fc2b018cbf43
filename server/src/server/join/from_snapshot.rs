//! `--start-from-snapshot`, the handover of `coracle restore`, and the data of etcd that an empty
//! member does not use.

use std::path::PathBuf;

use anyhow::Context;
use coracle_backup::destination::Address;
use coracle_core::snapshot::NewCluster;
use coracle_native::disk::NativeDisk;
use coracle_tools::utl::{
    Announcement, ReceivedSnapshot, Receiver, StagedSnapshot, closed_folders, etcds_data_dirs,
    etcds_snapshots,
};

use super::data_dir;
use super::from_backup::on_thread;
use crate::config::{Config, JoinConfig};
use crate::trust::{Flags, Reason, Received};

/// Lets `coracle restore` hand a state to this member, if it has a flag that allows a restore.
pub(super) fn announce(
    join: &JoinConfig,
    flags: &Flags,
    disk: &NativeDisk,
) -> Option<Announcement> {
    let first = flags.founders.first().filter(|_| accepts_handover(flags))?;
    let receiver = Receiver {
        name: flags.name.clone(),
        first_member: first.name.clone(),
        peer_urls: flags.founders.iter().flat_map(|it| it.peer_ur_ls.clone()).collect(),
        backup_to: Some(flags.backup_to.clone()).filter(|address| !address.is_empty()),
        backup_identity: join.backup_identity.clone(),
    };
    let announced = receiver.announce(disk.member_directory());
    announced.inspect_err(|error| tracing::warn!(%error, "cannot accept `coracle restore`")).ok()
}

fn accepts_handover(flags: &Flags) -> bool {
    flags.starts_from_backup || flags.starts_from_snapshot
}

pub(super) fn received(config: &Config, flags: &Flags) -> Received {
    match ReceivedSnapshot::find(&data_dir(config)).filter(|_| accepts_handover(flags)) {
        None => Received::Nothing,
        Some(snapshot) if snapshot.is_handover() => Received::Handover,
        Some(_) => Received::Snapshot,
    }
}

/// Restores the received snapshot into a temporary folder, as the state of the founders' cluster.
pub(super) async fn stage(config: &Config, flags: &Flags) -> Result<StagedSnapshot, Reason> {
    let snapshot = ReceivedSnapshot::find(&data_dir(config));
    let own_id = flags.founder_id.expect("only the first founder restores");
    let cluster = NewCluster::of(flags.founders.clone(), own_id);
    let stage = move || snapshot.context("it has disappeared")?.stage(&cluster, rand::random());
    on_thread(stage).await.map_err(|error| Reason::snapshot_unusable(flags, format!("{error:#}")))
}

/// For a member that has its place in a cluster.
pub(super) fn remove_unused(config: &Config) {
    let dir = data_dir(config);
    if ReceivedSnapshot::find(&dir).is_some() {
        tracing::warn!(
            reason = "only the first member of a new cluster with --start-from-snapshot restores \
                      one, and only if there is no backup to start from",
            "deleting a received snapshot that this member has no use for"
        );
    }
    if let Err(error) = ReceivedSnapshot::remove_all(&dir) {
        tracing::warn!(%error, "cannot delete the received snapshot");
    }
}

/// Warns of etcd's files within or beside the data directory, and in the backup's folder.
pub(in crate::server) fn name_etcds_data(config: &Config) {
    let own = std::path::absolute(&config.data_dir).unwrap_or_default();
    let mut found: Vec<PathBuf> = own.ancestors().take(2).flat_map(etcds_data_dirs).collect();
    found.extend(closed_folders(&own));
    if ReceivedSnapshot::find(&data_dir(config)).is_none() {
        found.extend(etcds_snapshots(&own));
    }
    if let Some(Address::Folder(folder)) = &config.backup_to {
        found.extend(etcds_snapshots(folder));
    }
    if !found.is_empty() {
        let paths = Vec::from_iter(found.iter().map(|path| path.display().to_string())).join(", ");
        tracing::warn!(
            paths,
            remedy = "to keep that data, bootstrap the cluster with --start-from-snapshot, or give \
                      each member its etcd data directory as --data-dir",
            "this member is empty, and does not use what may be data of etcd near it"
        );
    }
}
