//! `--start-from-snapshot`, the handover of a restored state from `coracle restore`, and warnings
//! about etcd data that an empty member does not use.

use std::path::PathBuf;

use anyhow::Context;
use coracle_backup::destination::Address;
use coracle_core::snapshot::NewCluster;
use coracle_native::disk::NativeDisk;
use coracle_tools::utl::{
    ReceivedSnapshot, StagedSnapshot, WaitingMarker, WaitingMember, etcd_data_dirs, etcd_snapshots,
    unreadable_dirs,
};

use super::data_dir;
use super::from_backup::run_on_detached_thread;
use crate::config::{Config, JoinConfig};
use crate::join_policy::{BlockedReason, JoinFlags, ReceivedState};

/// Creates the marker that tells `coracle restore` that this member is waiting for a restored
/// state, if one of its flags allows a restore.
pub(super) fn create_waiting_marker(
    join: &JoinConfig,
    flags: &JoinFlags,
    disk: &NativeDisk,
) -> Option<WaitingMarker> {
    let first = flags.initial_members.first().filter(|_| accepts_handover(flags))?;
    let receiver = WaitingMember {
        name: flags.name.clone(),
        first_member: first.name.clone(),
        peer_urls: flags.initial_members.iter().flat_map(|it| it.peer_ur_ls.clone()).collect(),
        backup_to: Some(flags.backup_to.clone()).filter(|address| !address.is_empty()),
        backup_identity: join.backup_identity.clone(),
    };
    let announced = receiver.announce(disk.member_directory());
    announced.inspect_err(|error| tracing::warn!(%error, "cannot accept `coracle restore`")).ok()
}

fn accepts_handover(flags: &JoinFlags) -> bool {
    flags.starts_from_backup || flags.starts_from_snapshot
}

pub(super) fn received_state(config: &Config, flags: &JoinFlags) -> ReceivedState {
    match ReceivedSnapshot::find(&data_dir(config)).filter(|_| accepts_handover(flags)) {
        None => ReceivedState::Nothing,
        Some(snapshot) if snapshot.is_handover() => ReceivedState::Handover,
        Some(_) => ReceivedState::Snapshot,
    }
}

/// Restores the received snapshot into a temporary directory, as the state of a cluster of the
/// initial members.
pub(super) async fn stage_snapshot(
    config: &Config,
    flags: &JoinFlags,
) -> Result<StagedSnapshot, BlockedReason> {
    let snapshot = ReceivedSnapshot::find(&data_dir(config));
    let own_id = flags.initial_member_id.expect("only the first founder restores");
    let cluster = NewCluster::from_members(flags.initial_members.clone(), own_id);
    let stage = move || snapshot.context("it has disappeared")?.stage(&cluster, rand::random());
    run_on_detached_thread(stage)
        .await
        .map_err(|error| BlockedReason::snapshot_unusable(flags, format!("{error:#}")))
}

/// Deletes any received snapshot. Call this once the member has found its cluster.
pub(super) fn remove_unused_snapshot(config: &Config) {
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

/// Warns of etcd's files in or next to the data directory, and in the backup directory.
pub(in crate::server) fn warn_of_etcd_data(config: &Config) {
    let own = std::path::absolute(&config.data_dir).unwrap_or_default();
    let mut found: Vec<PathBuf> = own.ancestors().take(2).flat_map(etcd_data_dirs).collect();
    found.extend(unreadable_dirs(&own));
    if ReceivedSnapshot::find(&data_dir(config)).is_none() {
        found.extend(etcd_snapshots(&own));
    }
    if let Some(Address::Directory(dir)) = &config.backup_to {
        found.extend(etcd_snapshots(dir));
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
