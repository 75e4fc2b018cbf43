//! `--join` and `--start-from-…`: a member without data finds its place in a cluster.
//!
//! [`crate::trust`] has the rules. The [`search`] asks other processes on their peer ports
//! ([`neighbours`]) and client ports ([`cluster_client`]), and reads [the backup](from_backup). It
//! stores only [its evidence](evidence_file) until it has a place, so a member that is killed
//! simply begins again. Meanwhile it answers on its peer ports that it is empty.
//!
//! Once the node runs, a learner has itself [promoted](promotion), and each member checks
//! [where `--join` leads](foreign_urls), and [what it would do without its data](dry_runs).

mod checks;
mod cluster_client;
mod dry_runs;
mod evidence_file;
mod foreign_urls;
mod from_backup;
mod from_snapshot;
mod neighbours;
mod promotion;
mod search;

use std::sync::Arc;
use std::time::Duration;

use coracle_core::cluster::{MemberIdentity, bootstrap_members, cluster_id, own_member};
use coracle_core::node::{InitialClusterState, StartError, Stored};
use coracle_core::platform::Disk;
use coracle_core::protocol;
use coracle_native::disk::NativeDisk;
use coracle_net::dial::are_same_urls;
use coracle_tools::utl::{DataDir, etcds_data_dirs};
use futures_util::future::join_all;

pub(super) use self::checks::keep_checking;
pub(super) use self::evidence_file::EvidenceFile;
pub(super) use self::from_snapshot::name_etcds_data;
use self::neighbours::Neighbours;
pub(super) use self::promotion::promote;
use self::search::Search;
use super::ServeError;
use super::peer_ports::PeerPorts;
use super::waiting::Waiting;
use crate::config::{Config, JoinConfig};
use crate::trust::{self, Evidence, Flags, Learned, Listing, Step};

const NO_IDS: MemberIdentity = MemberIdentity { cluster_id: 0, member_id: 0 };
const FOUNDING_WAIT: &str = "waiting before a new cluster may begin";

/// How the node gets its identity.
enum Place {
    /// It forms an empty cluster with the others of `--initial-cluster`.
    Founder,
    Listed(Box<Listing>),
    /// Its data directory now has the state of the backup, or of the received snapshot.
    Restored,
}

/// Returns whether the member is new. `config` then tells the node its place.
pub(super) async fn find_place(
    config: &mut Config,
    join: &JoinConfig,
    disk: &Arc<NativeDisk>,
) -> Result<bool, ServeError> {
    from_backup::check_key(config, join);
    let stored = Stored::on(&(disk.clone() as Arc<dyn Disk>), &config.node);
    let place = match stored {
        Stored::Member => None,
        Stored::Nothing => {
            name_etcds_data(config);
            stored.clear(&**disk).map_err(StartError::from)?;
            Some(search(config, join, disk, stored).await?)
        }
        Stored::OnlyLog if join.connection.endpoints.is_empty() => {
            tracing::warn!(
                remedy = "if that fails, move the WAL directory aside to restore the backup",
                "this member has a log but no database, and tries to apply the log again"
            );
            return Ok(false);
        }
        Stored::OnlyLog => {
            tracing::warn!(
                remedy = "if the majority is lost, start without --join to apply the log again, or \
                          move the WAL directory aside",
                "this member has a log but no database, and waits for a majority of its cluster"
            );
            let joining = JoinConfig { is_founder: false, ..join.clone() };
            let place = search(config, &joining, disk, stored).await?;
            stored.clear(&**disk).map_err(StartError::from)?;
            Some(place)
        }
    };
    from_snapshot::remove_unused(config);
    if let Some(Place::Founder) = place {
        return Ok(true);
    }
    // Whatever its files turn out to lack, the node must not begin an empty cluster.
    config.node.initial_cluster_state = InitialClusterState::Existing;
    let Some(Place::Listed(listing)) = place else { return Ok(false) };
    let Listing { table, record } = *listing;
    config.node.advertise_peer_urls = record.peer_ur_ls;
    config.node.joined_cluster = Some(Box::new(table));
    Ok(true)
}

async fn search(
    config: &Config,
    join: &JoinConfig,
    disk: &NativeDisk,
    stored: Stored,
) -> Result<Place, ServeError> {
    if let Some(fault) = &config.initial_cluster_fault {
        return Err(ServeError::InitialCluster(fault.clone()));
    }
    if config.node.force_new_cluster {
        let text = "--force-new-cluster needs data, and the data directory is empty. Is a disk not \
                    mounted? Otherwise remove that flag";
        return Err(ServeError::Join(text.to_owned()));
    }
    // A taken port must be found before the cluster has a learner that cannot start.
    super::check_client_ports(config)?;
    let ports = PeerPorts::bind(config)?;
    let flags = join_flags(config, join).await.map_err(ServeError::Join)?;
    let neighbours = Neighbours::new(config, &flags, stored, &ports);
    let responder = neighbours.own.clone();
    tracing::info!("the data directory is empty; looking for the cluster");
    let _announcement = from_snapshot::announce(join, &flags, disk);
    let found = Search::new(config, join, flags, disk, &neighbours, ports.status.clone())?.run();
    ports.serve_during(NO_IDS, protocol::OLDEST, responder, found).await?.map_err(ServeError::Join)
}

/// For an empty member without `--join` that would form a cluster: waits while a member of its
/// former one may still have the data, and fails if one answers that it has.
pub(super) async fn outlast_former_cluster(
    config: &Config,
    disk: &NativeDisk,
) -> Result<(), ServeError> {
    if config.node.initial_cluster_state != InitialClusterState::New {
        return Ok(());
    }
    let mut file = EvidenceFile::of(disk);
    let mut learned = Learned { evidence: file.load()?, ..Learned::default() };
    if learned.evidence.is_empty() {
        return Ok(());
    }
    let (flags, ports) = (member_flags(config), PeerPorts::bind(config)?);
    let neighbours = Neighbours::new(config, &flags, Stored::Nothing, &ports);
    let mut waiting = Waiting::new(ports.status.clone());
    let outlasted = async {
        while !file.was_deleted() {
            super::check_in_place(config, disk)?;
            // Further members of the former cluster may call meanwhile.
            learned.callers = neighbours.callers.list();
            learned.peers.clear();
            learned.evidence = Evidence::after(&flags, &learned);
            file.store(&learned.evidence);
            let known = learned.evidence.witnesses.iter().map(|witness| &witness.peer_urls);
            let urls = Vec::from_iter(known.filter(|urls| !urls.is_empty()));
            let answers = join_all(urls.iter().map(|urls| neighbours.ask(urls))).await;
            learned.peers = urls.into_iter().cloned().zip(answers).collect();
            match trust::decide_without_join(&flags, &learned) {
                Step::Wait(reason) => {
                    reason.iter().for_each(|it| waiting.report(FOUNDING_WAIT, it))
                }
                Step::Exit(reason) => return Err(ServeError::FormerCluster(reason.to_string())),
                _ => break,
            }
            waiting.pause().await;
        }
        Ok(())
    };
    // The witnesses may be waiting for this member's answer too.
    ports.serve_during(NO_IDS, protocol::OLDEST, neighbours.own.clone(), outlasted).await?
}

/// The flags that do not depend on `--join`.
fn member_flags(config: &Config) -> Flags {
    let node = &config.node;
    let founders = bootstrap_members(&node.initial_cluster, &node.initial_cluster_token);
    Flags {
        name: node.name.clone(),
        peer_urls: node.advertise_peer_urls.clone(),
        cluster_id: cluster_id(&founders),
        founder_id: founders.iter().find(|it| it.name == node.name).map(|own| own.id),
        founders,
        may_begin_empty: node.initial_cluster_state == InitialClusterState::New,
        max_learners: node.max_learners,
        leader_calls_within: config.former_peers_wait,
        data_dir: std::path::absolute(&config.data_dir).unwrap_or_default().display().to_string(),
        backup_to: config
            .backup_to
            .as_ref()
            .map(|it| it.canonical().to_string())
            .unwrap_or_default(),
        ..Flags::default()
    }
}

async fn join_flags(config: &Config, join: &JoinConfig) -> Result<Flags, String> {
    let mut flags = member_flags(config);
    flags.join_urls.clone_from(&join.connection.endpoints);
    flags.may_found = join.is_founder;
    flags.starts_from_backup = join.starts_from_backup;
    flags.starts_from_snapshot = join.starts_from_snapshot;
    flags.etcds_data = etcds_data_dirs(&config.data_dir).first().map(|it| it.display().to_string());
    // A member without a leader calls only with its probes.
    let waits_for_probes = !flags.join_urls.is_empty() && !config.former_peers_wait.is_zero();
    let probe = if waits_for_probes { config.node.probe_interval } else { Duration::ZERO };
    flags.peer_calls_within = config.former_peers_wait + probe;
    if flags.may_found {
        let own = match flags.founders.iter().find(|member| member.name == flags.name) {
            Some(own) if are_same_urls(&own.peer_ur_ls, &flags.peer_urls).await => own,
            _ => own_member(&flags.founders, &flags.name, &flags.peer_urls)?,
        };
        flags.peer_urls = own.peer_ur_ls.clone();
    }
    Ok(flags)
}

fn data_dir(config: &Config) -> DataDir {
    DataDir::new(&config.data_dir, config.wal_dir.as_deref())
}
