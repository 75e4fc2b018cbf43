//! `--join` and `--start-from-…`: a member without data joins, rejoins or bootstraps a cluster.
//!
//! [`crate::join_policy`] has the rules. The [`mod@search`] probes other processes on their peer
//! ports ([`peer_prober`]) and client ports ([`cluster_client`]), and reads [the
//! backup](from_backup). Until the member has found its cluster, it persists only [the evidence of
//! its former cluster](evidence_file), so if it is killed, it simply starts over. Meanwhile its
//! peer ports report that it is empty.
//!
//! Once the node is running, a learner requests its [promotion]. Each member checks
//! [which cluster `--join` points to](foreign_urls), and [whether it could recover from data
//! loss](dry_runs).

mod checks;
mod cluster_client;
mod destination;
mod dry_runs;
mod evidence_file;
mod foreign_urls;
mod from_backup;
mod from_snapshot;
mod peer_prober;
mod promotion;
mod search;

use std::sync::Arc;
use std::time::Duration;

use coracle_core::cluster::{MemberIdentity, bootstrap_members, cluster_id, local_member};
use coracle_core::node::{DataDirState, InitialClusterState, StartError};
use coracle_core::platform::Disk;
use coracle_core::protocol;
use coracle_native::disk::NativeDisk;
use coracle_net::dial::are_same_urls;
use coracle_tools::utl::{DataDir, etcd_data_dirs};
use futures_util::future::join_all;

pub(super) use self::checks::spawn_checks;
pub(super) use self::destination::wait_for_unused_destination;
pub(super) use self::evidence_file::EvidenceFile;
pub(super) use self::from_snapshot::warn_of_etcd_data;
use self::peer_prober::PeerProber;
pub(super) use self::promotion::promote;
use self::search::ClusterSearch;
use super::ServeError;
use super::peer_ports::PeerPorts;
use super::wait_status::WaitReporter;
use crate::config::{Config, JoinConfig};
use crate::join_policy::{
    self, JoinFlags, JoinStep, MemberListing, MembershipEvidence, ProbeResults,
};

const NO_IDENTITY: MemberIdentity = MemberIdentity { cluster_id: 0, member_id: 0 };
const BOOTSTRAP_WAIT_MESSAGE: &str = "waiting before a new cluster may begin";

/// How the node gets its identity.
enum JoinOutcome {
    /// The node bootstraps an empty cluster with the other members of `--initial-cluster`.
    Bootstrap,
    ExistingMember(Box<MemberListing>),
    /// The data directory now has the state of the backup, or of the received snapshot.
    Restored,
}

/// Finds the member's cluster, and updates `config` accordingly. Returns whether the member is new.
pub(super) async fn find_cluster(
    config: &mut Config,
    join: &JoinConfig,
    disk: &Arc<NativeDisk>,
) -> Result<bool, ServeError> {
    from_backup::check_key(config, join);
    let stored = DataDirState::detect(&(disk.clone() as Arc<dyn Disk>), &config.node);
    let outcome = match stored {
        DataDirState::MemberData => {
            wait_for_unused_destination(config, disk, false).await?;
            None
        }
        DataDirState::Empty => {
            warn_of_etcd_data(config);
            stored.clear(&**disk).map_err(StartError::from)?;
            Some(search(config, join, disk, stored).await?)
        }
        DataDirState::OnlyLog if join.connection.endpoints.is_empty() => {
            tracing::warn!(
                remedy = "if that fails, move the WAL directory aside to restore the backup",
                "this member has a log but no database, and tries to apply the log again"
            );
            return Ok(false);
        }
        DataDirState::OnlyLog => {
            tracing::warn!(
                remedy = "if the majority is lost, start without --join to apply the log again, or \
                          move the WAL directory aside",
                "this member has a log but no database, and waits for a majority of its cluster"
            );
            let joining = JoinConfig { is_initial_member: false, ..join.clone() };
            let outcome = search(config, &joining, disk, stored).await?;
            stored.clear(&**disk).map_err(StartError::from)?;
            Some(outcome)
        }
    };
    from_snapshot::remove_unused_snapshot(config);
    if let Some(JoinOutcome::Bootstrap) = outcome {
        // The search has already heard from all initial members.
        config.node.force_bootstrap = true;
        return Ok(true);
    }
    // The member belongs to an existing cluster, so the node must not bootstrap an empty one, even
    // if its files turn out to be incomplete.
    config.node.initial_cluster_state = InitialClusterState::Existing;
    let Some(JoinOutcome::ExistingMember(listing)) = outcome else { return Ok(false) };
    let MemberListing { table, record } = *listing;
    config.node.advertise_peer_urls = record.peer_ur_ls;
    config.node.joined_cluster = Some(Box::new(table));
    Ok(true)
}

async fn search(
    config: &Config,
    join: &JoinConfig,
    disk: &NativeDisk,
    stored: DataDirState,
) -> Result<JoinOutcome, ServeError> {
    if let Some(error) = &config.initial_cluster_error {
        return Err(ServeError::InitialCluster(error.clone()));
    }
    if config.node.force_new_cluster {
        let text = "--force-new-cluster needs data, and the data directory is empty. Is a disk not \
                    mounted? Otherwise remove that flag";
        return Err(ServeError::Join(text.to_owned()));
    }
    crate::backup::destination(config).map_err(ServeError::Backup)?;
    // Detect a port conflict before the cluster adds a learner that cannot start.
    super::check_client_ports(config)?;
    let ports = PeerPorts::bind(config)?;
    let flags = join_flags(config, join).await.map_err(ServeError::Join)?;
    let prober = PeerProber::new(config, &flags, stored, &ports);
    let responder = prober.own_response.clone();
    tracing::info!("the data directory is empty; looking for the cluster");
    let _announcement = from_snapshot::create_waiting_marker(join, &flags, disk);
    let found = ClusterSearch::new(config, join, flags, disk, &prober, ports.status.clone())?.run();
    ports
        .serve_during(NO_IDENTITY, protocol::OLDEST, responder, found)
        .await?
        .map_err(ServeError::Join)
}

/// Guards the bootstrap of an empty member without `--join`: waits while a member of its former
/// cluster may still have the data, and fails if one reports that it does.
pub(super) async fn wait_for_former_peers(
    config: &Config,
    disk: &NativeDisk,
) -> Result<(), ServeError> {
    if config.node.initial_cluster_state != InitialClusterState::New {
        return Ok(());
    }
    let mut file = EvidenceFile::new(disk);
    let mut results = ProbeResults { evidence: file.load()?, ..ProbeResults::default() };
    if results.evidence.is_empty() {
        return Ok(());
    }
    let (flags, ports) = (member_flags(config), PeerPorts::bind(config)?);
    let prober = PeerProber::new(config, &flags, DataDirState::Empty, &ports);
    let mut waiting = WaitReporter::new(ports.status.clone());
    let waited = async {
        while !file.was_deleted() {
            super::check_directories_unmoved(config, disk)?;
            // More members of the former cluster may connect meanwhile.
            results.incoming_peers = prober.callers.list();
            results.peers.clear();
            results.evidence = MembershipEvidence::updated(&flags, &results);
            file.store(&results.evidence);
            let known = results.evidence.witnesses.iter().map(|peer| &peer.peer_urls);
            let urls = Vec::from_iter(known.filter(|urls| !urls.is_empty()));
            let replies = join_all(urls.iter().map(|urls| prober.probe(urls))).await;
            results.peers = urls.into_iter().cloned().zip(replies).collect();
            match join_policy::decide_without_join(&flags, &results) {
                JoinStep::Wait(reason) => {
                    reason.iter().for_each(|it| waiting.report(BOOTSTRAP_WAIT_MESSAGE, it))
                }
                JoinStep::Exit(reason) => {
                    return Err(ServeError::FormerCluster(reason.to_string()));
                }
                _ => break,
            }
            waiting.back_off().await;
        }
        Ok(())
    };
    // Serve the peer ports, because the former peers may be waiting for this member's response too.
    ports.serve_during(NO_IDENTITY, protocol::OLDEST, prober.own_response.clone(), waited).await?
}

/// The join policy's inputs that do not depend on `--join`.
fn member_flags(config: &Config) -> JoinFlags {
    let node = &config.node;
    let initial_members = bootstrap_members(&node.initial_cluster, &node.initial_cluster_token);
    JoinFlags {
        name: node.name.clone(),
        peer_urls: node.advertise_peer_urls.clone(),
        cluster_id: cluster_id(&initial_members),
        initial_member_id: initial_members.iter().find(|it| it.name == node.name).map(|own| own.id),
        initial_members,
        may_bootstrap_empty: node.initial_cluster_state == InitialClusterState::New,
        force_bootstrap: node.force_bootstrap,
        max_learners: node.max_learners,
        leader_contact_timeout: config.former_peers_wait,
        data_dir: std::path::absolute(&config.data_dir).unwrap_or_default().display().to_string(),
        backup_to: config
            .backup_to
            .as_ref()
            .map(|it| it.canonical().to_string())
            .unwrap_or_default(),
        ..JoinFlags::default()
    }
}

async fn join_flags(config: &Config, join: &JoinConfig) -> Result<JoinFlags, String> {
    let mut flags = member_flags(config);
    flags.join_urls.clone_from(&join.connection.endpoints);
    flags.may_bootstrap = join.is_initial_member;
    flags.starts_from_backup = join.starts_from_backup;
    flags.starts_from_snapshot = join.starts_from_snapshot;
    flags.etcd_data_dir =
        etcd_data_dirs(&config.data_dir).first().map(|it| it.display().to_string());
    // Add the probe interval to the timeout: a former peer without a leader connects only when it
    // sends its periodic probes.
    let waits_for_probes = !flags.join_urls.is_empty() && !config.former_peers_wait.is_zero();
    let probe = if waits_for_probes { config.node.probe_interval } else { Duration::ZERO };
    flags.peer_contact_timeout = config.former_peers_wait + probe;
    if flags.may_bootstrap {
        let own = match flags.initial_members.iter().find(|member| member.name == flags.name) {
            Some(own) if are_same_urls(&own.peer_ur_ls, &flags.peer_urls).await => own,
            _ => local_member(&flags.initial_members, &flags.name, &flags.peer_urls)?,
        };
        flags.peer_urls = own.peer_ur_ls.clone();
    }
    Ok(flags)
}

fn data_dir(config: &Config) -> DataDir {
    DataDir::new(&config.data_dir, config.wal_dir.as_deref())
}
