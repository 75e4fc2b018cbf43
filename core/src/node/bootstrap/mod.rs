//! Determines this member's identity: from its data, from the flags, or from the cluster that it
//! joins.

pub(super) mod data_presence;
pub(super) mod initial_state;
mod join;
pub(super) mod leader_lease;

use std::collections::BTreeSet;
use std::time::Duration;

pub(super) use self::join::fetch_members;
use self::join::{adopt_identity, initial_cluster_urls, join};
use crate::api::coraclepb as pb;
use crate::api::etcdserverpb::{Member, MemberUpdateRequest};
use crate::backend::Backend;
use crate::cluster::{
    ClusterVersion, IdentityCheck, MemberIdentity, Members, bootstrap_members, check_identity,
    cluster_id, local_member,
};
use crate::error::Fatal;
use crate::node::config::{InitialClusterState, NodeConfig};
use crate::node::repair::{MemberFile, StartError};
use crate::node::version::{ETCD_VERSION, LOCAL_VERSION};
use crate::platform::Runtime;
use crate::platform::{Clock, Platform, parse_peer_url};

/// The default value of `--name`.
pub const DEFAULT_NAME: &str = "default";
/// The default value of `--initial-advertise-peer-urls`.
pub const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// The result of [`bootstrap`].
pub(super) struct Bootstrap {
    pub(super) identity: MemberIdentity,
    /// The initial voters, if this is an initial member of a cluster that may still have to be
    /// bootstrapped; otherwise empty.
    pub(super) initial_voters: BTreeSet<u64>,
    pub(super) directory: DirectoryStatus,
}

/// The state in which startup found the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirectoryStatus {
    Initialized,
    /// The stored identity contradicts the flags, or the member continues under a new cluster ID.
    OtherIdentity,
    Empty,
    /// The directory is empty, but the cluster knows that this member has run before.
    Wiped,
}

impl Bootstrap {
    /// Stores the identity and the [leader lease duration](leader_lease::store). Call this only
    /// after the log has been validated, so that a failed start changes nothing.
    pub(super) fn store(
        &self,
        config: &NodeConfig,
        backend: &Backend,
    ) -> Result<Option<Duration>, Fatal> {
        if self.directory != DirectoryStatus::Initialized {
            self.identity.store(backend);
            backend.flush()?;
        }
        leader_lease::store(config, backend)
    }
}

/// Finds this member's identity and seeds the member table. As in etcd, the `--initial-cluster*`
/// flags apply only to a new data directory.
pub(super) async fn bootstrap(
    runtime: Runtime,
    config: &NodeConfig,
    platform: &dyn Platform,
    clock: &Clock,
    backend: &Backend,
    members: &Members,
) -> Result<Bootstrap, StartError> {
    let initial = bootstrap_members(&config.initial_cluster, &config.initial_cluster_token);
    if let Some(stored) = MemberIdentity::load(backend)? {
        let identity = confirm_identity(config, stored, members)?;
        let directory = if identity == stored {
            DirectoryStatus::Initialized
        } else {
            DirectoryStatus::OtherIdentity
        };
        let known = MemberFile::load(&*platform.disk());
        let known = known.filter(|file| file.owner.member_id == identity.member_id);
        let known = known.map(|file| file.others).unwrap_or_default();
        let initial_voters = seed_on_restart(config, identity, initial, known, members);
        if members.is_empty() && config.initial_cluster_state == InitialClusterState::Existing {
            // Without a member file, only the peers can tell whom to dial for the peer key. If they
            // are down, the member waits for a leader to dial it.
            _ = join(runtime, config, platform, clock, members).await;
        }
        return Ok(Bootstrap { identity, initial_voters, directory });
    }
    check_initial_cluster(config)?;
    let (identity, initial_voters) = match (&config.joined_cluster, config.initial_cluster_state) {
        (Some(table), _) => (adopt_identity(config, table, members)?, BTreeSet::new()),
        (None, InitialClusterState::New) => {
            let (listed, mut config) = (initial_cluster_urls(config), config.clone());
            if platform.transport().are_same_urls(&listed, &config.advertise_peer_urls).await {
                config.advertise_peer_urls = listed;
            }
            let config = &config;
            let (own, voters) = seed_new_cluster(config, initial, members)?;
            let mut responses = check_not_bootstrapped(config, platform, own).await?.into_iter();
            match responses.find(|response| is_restored(response, own)) {
                Some(restored) => (adopt_identity(config, &restored, members)?, BTreeSet::new()),
                None => (own, voters),
            }
        }
        (None, InitialClusterState::Existing) => {
            (join(runtime, config, platform, clock, members).await?, BTreeSet::new())
        }
    };
    let has_run = members.get(identity.member_id).is_some_and(|own| !own.client_ur_ls.is_empty());
    let directory = if has_run { DirectoryStatus::Wiped } else { DirectoryStatus::Empty };
    Ok(Bootstrap { identity, initial_voters, directory })
}

impl NodeConfig {
    /// The identity of the single-member cluster that this member would bootstrap if it had no
    /// data. `None` if it has the default peer URL, which other machines cannot reach.
    pub fn single_member_identity(&self) -> Option<MemberIdentity> {
        let initial = bootstrap_members(&self.initial_cluster, &self.initial_cluster_token);
        let [only] = &initial[..] else { return None };
        let is_new = self.initial_cluster_state == InitialClusterState::New;
        (is_new && only.peer_ur_ls != [DEFAULT_PEER_URL])
            .then(|| MemberIdentity { member_id: only.id, cluster_id: cluster_id(&initial) })
    }
}

/// Rejects data that a newer release may have written: this release could misread it.
pub(super) fn check_version(stored: &ClusterVersion) -> Result<(), StartError> {
    match stored.get() {
        Some(version) if version > LOCAL_VERSION => Err(StartError::Config(format!(
            "invalid downgrade; server version is lower than determined cluster version \
             (current-server-version: {}, determined-cluster-version: {version})",
            ETCD_VERSION
        ))),
        _ => Ok(()),
    }
}

/// Returns the identity that the member runs with, usually the stored one. Corrects a data
/// directory in which an early build of 0.1.0 stored the leader's identity during a snapshot
/// install, because two members with one identity could both be elected.
fn confirm_identity(
    config: &NodeConfig,
    stored: MemberIdentity,
    members: &Members,
) -> Result<MemberIdentity, StartError> {
    // With `--force-new-cluster`, the member may take any name and address, even a lost member's.
    if config.force_new_cluster {
        return Ok(stored);
    }
    match check_identity(stored.member_id, members, &config.name, &config.advertise_peer_urls) {
        IdentityCheck::Matches => Ok(stored),
        IdentityCheck::BelongsTo(member_id) => {
            crate::log!(
                warn,
                "the data directory had the identity of member {:x}; by name and peer URLs it \
                 belongs to member {member_id:x}, which continues with it",
                stored.member_id
            );
            Ok(MemberIdentity { member_id, ..stored })
        }
        // A member may be restarted without flags, or under another name.
        IdentityCheck::Foreign(_) if config.name == DEFAULT_NAME => Ok(stored),
        IdentityCheck::Foreign(other) => Err(StartError::Config(format!(
            "the data directory has the identity of member {:x} ({}, {}), and the cluster has no \
             member {} with the peer URLs {}. If it is {} under a new name, start it once with \
             --name={} or with its former --initial-advertise-peer-urls. If the other members are \
             lost, start it once with --force-new-cluster. Only if the cluster works without this \
             member, move the directory aside and add the member again",
            stored.member_id,
            other.name,
            other.peer_ur_ls.join(","),
            config.name,
            config.advertise_peer_urls.join(","),
            other.name,
            other.name,
        ))),
    }
}

/// Seeds the member table of a member that stopped before it had applied the membership entries.
/// `known` are the peers in its member file, which it must be able to dial for the peer key.
/// Returns the voters if this is an initial member, since the cluster may not have been
/// bootstrapped yet.
fn seed_on_restart(
    config: &NodeConfig,
    identity: MemberIdentity,
    initial: Vec<Member>,
    mut known: Vec<Member>,
    members: &Members,
) -> BTreeSet<u64> {
    if cluster_id(&initial) == identity.cluster_id {
        if initial.iter().any(|member| member.id == identity.member_id) {
            let initial_voters = initial.iter().map(|member| member.id).collect();
            members.set_seeds(initial, true);
            return initial_voters;
        }
        // This member was added later, to replace the initial member of the same name.
        known = initial;
        known.retain(|member| member.name != config.name);
    } else if known.is_empty() {
        return BTreeSet::new();
    }
    if members.is_empty() {
        known.push(Member {
            id: identity.member_id,
            name: config.name.clone(),
            peer_ur_ls: config.advertise_peer_urls.clone(),
            ..Member::default()
        });
        members.set_seeds(known, false);
    }
    BTreeSet::new()
}

fn seed_new_cluster(
    config: &NodeConfig,
    initial: Vec<Member>,
    members: &Members,
) -> Result<(MemberIdentity, BTreeSet<u64>), StartError> {
    let own = local_member(&initial, &config.name, &config.advertise_peer_urls);
    let own = own.map_err(StartError::Config)?;
    let identity = MemberIdentity { member_id: own.id, cluster_id: cluster_id(&initial) };
    let voters = initial.iter().map(|member| member.id).collect();
    members.set_seeds(initial, true);
    Ok((identity, voters))
}

/// Whether `response` comes from a cluster that has the same initial members as `own`'s cluster,
/// but another ID because it was restored from a snapshot. A member without data cannot compute
/// that ID, so it joins instead of bootstrapping.
fn is_restored(response: &pb::MembersResponse, own: MemberIdentity) -> bool {
    response.cluster_id != own.cluster_id && cluster_id(&response.members) == own.cluster_id
}

/// Fails if other members know that this member has started before, which means that it has lost
/// its data (etcd: `isMemberBootstrapped`). As a new member it could vote for a leader that lacks
/// entries which it has acknowledged. Otherwise returns the members' responses.
async fn check_not_bootstrapped(
    config: &NodeConfig,
    platform: &dyn Platform,
    own: MemberIdentity,
) -> Result<Vec<pb::MembersResponse>, StartError> {
    let mut responses = Vec::new();
    if config.bootstrap_timeout.is_zero() {
        return Ok(responses);
    }
    let others = config.initial_cluster.iter().filter(|(name, _)| *name != config.name);
    for (_, url) in others {
        // The running member waits for those that do not respond (`task/startup_wait.rs`).
        let Ok(response) = fetch_members(platform, url.clone(), config.bootstrap_timeout).await
        else {
            continue;
        };
        let known = response.members.iter().find(|member| member.id == own.member_id);
        if known.is_some_and(|member| !member.client_ur_ls.is_empty()) {
            let own = MemberIdentity { cluster_id: response.cluster_id, ..own };
            return Err(StartError::AlreadyBootstrapped { own, members: response.members });
        }
        responses.push(response);
    }
    Ok(responses)
}

/// This member's record for `--force-new-cluster`: taken from the member table or, if the log never
/// recorded this member, built from its flags. A learner becomes a voter.
pub(super) fn sole_member_record(
    config: &NodeConfig,
    own: MemberIdentity,
    members: &Members,
) -> Member {
    let known = members.get(own.member_id).unwrap_or_else(|| Member {
        id: own.member_id,
        name: config.name.clone(),
        peer_ur_ls: config.advertise_peer_urls.clone(),
        ..Member::default()
    });
    Member { is_learner: false, ..known }
}

/// The update that sets the peer URLs of `own` to those in the flags, if they have changed. After
/// `--force-new-cluster` on another machine, members that are added later must be able to reach
/// this one.
pub(super) fn peer_url_update(config: &NodeConfig, own: &Member) -> Option<MemberUpdateRequest> {
    let urls = &config.advertise_peer_urls;
    let is_same = BTreeSet::from_iter(urls) == BTreeSet::from_iter(&own.peer_ur_ls);
    let has_moved = !is_same && *urls != [DEFAULT_PEER_URL];
    has_moved.then(|| MemberUpdateRequest { id: own.id, peer_ur_ls: urls.clone() })
}

fn check_initial_cluster(config: &NodeConfig) -> Result<(), StartError> {
    if config.initial_cluster.is_empty() {
        return Err(StartError::Config(
            "--initial-cluster is empty: it must name at least this member".to_owned(),
        ));
    }
    let mut seen = BTreeSet::new();
    for (_, url) in &config.initial_cluster {
        parse_peer_url(url).map_err(StartError::Config)?;
        if !seen.insert(url) {
            return Err(StartError::Config(format!(
                "--initial-cluster has the peer URL {url} more than once"
            )));
        }
    }
    Ok(())
}
