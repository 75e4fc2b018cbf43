//! Keeps an empty member from bootstrapping a cluster while `--backup-to` may hold its lost data.
//!
//! Nothing is restored automatically, because the destination may be another cluster's.

use std::cell::RefCell;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use coracle_backup::catalog::Catalog;
use coracle_core::node::{DataDirState, InitialClusterState};
use coracle_core::platform::Disk;
use coracle_core::protocol;
use coracle_native::disk::NativeDisk;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::sleep;

use super::from_backup::run_on_detached_thread;
use super::peer_prober::PeerProber;
use super::search::MIN_BACKUP_DELAY;
use super::{BOOTSTRAP_WAIT_MESSAGE, NO_IDENTITY, member_flags};
use crate::config::Config;
use crate::join_policy::{BlockedReason, DestinationProbeResult, JoinFlags, PeerProbeResult};
use crate::server::peer_ports::PeerPorts;
use crate::server::wait_status::WaitReporter;
use crate::server::{ServeError, check_directories_unmoved};

const PEER_PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Reads the listings and end markers of the destination, and writes nothing.
pub(super) async fn probe(config: &Config) -> DestinationProbeResult {
    let address = config.backup_to.clone();
    let is_used = move || {
        let destination = address.context("--backup-to is missing")?.open(&[])?;
        let all = Catalog::read_all(&*destination)?;
        if all
            .iter()
            .any(|it| it.read_error.is_none() && (it.has_data() || !it.corrupt_markers.is_empty()))
        {
            return Ok(true);
        }
        all.into_iter().find_map(|it| it.read_error).map_or(Ok(false), |cause| Err(anyhow!(cause)))
    };
    match run_on_detached_thread(is_used).await {
        Ok(true) => DestinationProbeResult::Used,
        Ok(false) => DestinationProbeResult::Unused,
        Err(error) => DestinationProbeResult::Unreadable(format!("{error:#}")),
    }
}

/// The wait of a member that does not search for its cluster. Returns at once unless the node could
/// bootstrap an empty cluster: it `is_new`, or it was stopped before its first entry.
pub(in crate::server) async fn wait_for_unused_destination(
    config: &Config,
    disk: &Arc<NativeDisk>,
    is_new: bool,
) -> Result<(), ServeError> {
    let mut flags = member_flags(config);
    flags.may_bootstrap = flags.initial_member_id.is_some();
    // A restarted member ignores `--initial-cluster-state`.
    flags.may_bootstrap_empty =
        !is_new || config.node.initial_cluster_state == InitialClusterState::New;
    let is_empty =
        || is_new || DataDirState::awaits_bootstrap(&(disk.clone() as Arc<dyn Disk>), &config.node);
    if !flags.checks_destination() || !is_empty() {
        return Ok(());
    }
    // Invalid settings are no reason to wait.
    crate::backup::destination(config).map_err(ServeError::Backup)?;
    let ports = PeerPorts::bind(config)?;
    let prober = PeerProber::new(config, &flags, DataDirState::Empty, &ports);
    let waiting = WaitReporter::new(ports.status.clone());
    let latest = RefCell::new(DestinationProbeResult::Unreadable("no response yet".to_owned()));
    let waited = async {
        tokio::select! {
            () = read_until_unused(config, &latest) => {}
            () = find_bootstrapped_peer(&flags, &prober) => {}
            never = report(&flags, &latest, waiting) => match never {},
        }
    };
    // Respond as a process without a node, so that the other initial members keep waiting too.
    ports.serve_during(NO_IDENTITY, protocol::OLDEST, prober.own_response.clone(), waited).await?;
    check_directories_unmoved(config, disk)
}

async fn read_until_unused(config: &Config, latest: &RefCell<DestinationProbeResult>) {
    loop {
        let began = Instant::now();
        match probe(config).await {
            DestinationProbeResult::Unused => return,
            blocking => drop(latest.replace(blocking)),
        }
        sleep(began.elapsed().max(MIN_BACKUP_DELAY)).await;
    }
}

/// Returns once another initial member has had a leader. The node then follows that cluster, or
/// fails if it has run in it before, but bootstraps none.
async fn find_bootstrapped_peer(flags: &JoinFlags, prober: &PeerProber) {
    let polls = flags.other_initial_members().map(async |member| {
        loop {
            // Sleep first, so that a normal start sends no probe.
            sleep(PEER_PROBE_INTERVAL).await;
            if let PeerProbeResult::Running(table) = prober.probe(&member.peer_ur_ls).await
                && table.has_had_leader()
            {
                return;
            }
        }
    });
    if FuturesUnordered::from_iter(polls).next().await.is_none() {
        std::future::pending().await
    }
}

async fn report(
    flags: &JoinFlags,
    latest: &RefCell<DestinationProbeResult>,
    mut waiting: WaitReporter,
) -> Infallible {
    loop {
        waiting.back_off().await;
        let reason = BlockedReason::destination(flags, &latest.borrow());
        reason.iter().for_each(|reason| waiting.report(BOOTSTRAP_WAIT_MESSAGE, reason));
    }
}
