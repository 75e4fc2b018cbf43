//! `--join` and `--start-from-backup`: a member without data finds its place in a cluster.
//!
//! It tries two ways at once, and stores nothing until one succeeds. So a member that is killed
//! simply begins again.
//!
//! - [`admission`]: a working cluster lists this member, or adds it as a learner.
//! - [`founding`]: all members of `--initial-cluster` answer, and none knows an earlier life of
//!   this one. The first of them begins the cluster, empty or [from the backup](from_backup).
//!
//! Meanwhile it answers on its peer ports that it is empty ([`neighbours`]). Once the node runs, a
//! learner has itself [promoted](promotion).

mod admission;
mod cluster_client;
mod founding;
mod from_backup;
mod neighbours;
mod promotion;

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::cluster::MemberIdentity;
use coracle_core::node::{InitialClusterState, StartError, Stored};
use coracle_core::platform::Disk;
use coracle_core::protocol;
use coracle_native::disk::NativeDisk;
use coracle_tools::utl::{DataDir, finish_restore};

use self::neighbours::Neighbours;
pub(super) use self::promotion::promote;
use super::ServeError;
use super::peer_ports::PeerPorts;
use crate::config::{Config, JoinConfig};

const LOST_MAJORITY: &str = "If the majority is lost for good, start the member with the newest \
                             data once with --force-new-cluster; the empty ones then join it";

/// How the node gets its identity.
enum Place {
    /// It forms an empty cluster with the others of `--initial-cluster`.
    Founder,
    /// It is the member with these peer URLs in this table.
    Listed { table: MembersResponse, peer_urls: Vec<String> },
    /// Its data directory now has the state of the backup.
    Restored,
}

/// Why an attempt has found no place.
#[derive(Debug, PartialEq)]
enum Obstacle {
    /// A wait that is part of an ordinary start, or whose reason the other way reports.
    Usual,
    /// Time or an operator can remove it while this member waits.
    Passing(String),
    /// The flags are wrong.
    Final(String),
}

/// What the two ways share.
struct Search<'a> {
    config: &'a Config,
    join: &'a JoinConfig,
    neighbours: Neighbours,
    /// Whether all URLs of `--join` were silent at the last attempt. False before the first one.
    is_cluster_silent: Cell<bool>,
    /// The client URLs that the members of `--initial-cluster` have named.
    learned_urls: RefCell<Vec<String>>,
}

/// Returns whether the member is new. `config` then tells the node its place.
pub(super) async fn find_place(
    config: &mut Config,
    join: &JoinConfig,
    disk: &Arc<NativeDisk>,
) -> Result<bool, ServeError> {
    from_backup::check_key(config, join);
    let unusable = |cause| ServeError::DataDir { path: config.data_dir.clone(), cause };
    finish_restore(&data_dir(config)).map_err(unusable)?;
    let disk: Arc<dyn Disk> = disk.clone();
    let stored = Stored::on(&disk, &config.node);
    let place = match stored {
        Stored::Member => None,
        Stored::Nothing => {
            stored.clear(&*disk).map_err(StartError::from)?;
            Some(search(config, join, stored).await?)
        }
        Stored::OnlyLog if join.connection.endpoints.is_empty() => {
            tracing::warn!(
                remedy = "if that fails, move the folder of the log away to restore the backup",
                "this member has a log but no database, and tries to apply the log again"
            );
            return Ok(false);
        }
        Stored::OnlyLog => {
            tracing::warn!(
                remedy = "if the majority is lost, start without --join to apply the log again, or \
                          move the folder of the log away",
                "this member has a log but no database, and waits for a majority of its cluster"
            );
            let joining = JoinConfig { is_founder: false, ..join.clone() };
            let place = search(config, &joining, stored).await?;
            stored.clear(&*disk).map_err(StartError::from)?;
            Some(place)
        }
    };
    if let Some(Place::Founder) = place {
        return Ok(true);
    }
    // Whatever its files turn out to lack, the node must not begin an empty cluster.
    config.node.initial_cluster_state = InitialClusterState::Existing;
    let Some(Place::Listed { table, peer_urls }) = place else { return Ok(false) };
    config.node.advertise_peer_urls = peer_urls;
    config.node.joined_cluster = Some(Box::new(table));
    Ok(true)
}

async fn search(config: &Config, join: &JoinConfig, stored: Stored) -> Result<Place, ServeError> {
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
    let search = Search {
        config,
        join,
        neighbours: Neighbours::new(config, join, stored, &ports),
        is_cluster_silent: Cell::new(join.connection.endpoints.is_empty()),
        learned_urls: RefCell::default(),
    };
    tracing::info!("the data directory is empty; looking for the cluster");
    let has_peers = !join.connection.endpoints.is_empty();
    let found = async {
        tokio::select! {
            found = founding::run(&search), if join.is_founder => found,
            found = admission::run(&search), if has_peers => found,
            never = from_backup::report(&search), if has_peers && join.starts_from_backup => {
                match never {}
            }
        }
    };
    let no_ids = MemberIdentity { cluster_id: 0, member_id: 0 };
    let responder = search.neighbours.own.clone();
    ports.serve_during(no_ids, protocol::OLDEST, responder, found).await?.map_err(ServeError::Join)
}

fn data_dir(config: &Config) -> DataDir {
    DataDir::new(&config.data_dir, config.wal_dir.as_deref())
}
