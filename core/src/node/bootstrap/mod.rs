//! Determines this member's identity: from its data, from the flags, or from the cluster that it
//! joins.

pub(super) mod data_presence;
mod join;
pub(super) mod leader_lease;

use std::collections::BTreeSet;
use std::time::Duration;

use self::join::{adopt, ask_for_members, join, listed_urls};
use crate::api::coraclepb as pb;
use crate::api::etcdserverpb::{Member, MemberUpdateRequest};
use crate::backend::Backend;
use crate::cluster::{
    ClusterVersion, MemberIdentity, Members, Verdict, bootstrap_members, cluster_id, judge,
    own_member,
};
use crate::error::Fatal;
use crate::node::config::{InitialClusterState, NodeConfig};
use crate::node::repair::StartError;
use crate::node::version::{ETCD_VERSION, OWN_VERSION};
use crate::platform::Runtime;
use crate::platform::{Clock, Platform, parse_peer_url};

/// `--name` of a member that is started without the flag.
pub const DEFAULT_NAME: &str = "default";
/// `--initial-advertise-peer-urls` of a member that is started without the flag.
pub const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// The result of [`bootstrap`].
pub(super) struct Bootstrap {
    pub(super) identity: MemberIdentity,
    /// The voters, if this is one of the first members of a cluster, which may have to be formed;
    /// otherwise empty.
    pub(super) form: BTreeSet<u64>,
    pub(super) directory: Directory,
}

/// What the data directory has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Directory {
    Own,
    /// By the flags, the stored identity is wrong.
    OtherIdentity,
    Empty,
    /// It is empty, but the cluster knows that this member has run before.
    Wiped,
}

impl Bootstrap {
    /// Stores the identity and the [lease promise](leader_lease::store). The log must have been
    /// accepted, so that a refused start changes nothing.
    pub(super) fn store(
        &self,
        config: &NodeConfig,
        backend: &Backend,
    ) -> Result<Option<Duration>, Fatal> {
        if self.directory != Directory::Own {
            self.identity.store(backend);
            backend.flush()?;
        }
        leader_lease::store(config, backend)
    }
}

/// Finds this member's identity and seeds the member table. As in etcd, flags about the initial
/// cluster count only for a new data directory.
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
        let directory = if identity == stored { Directory::Own } else { Directory::OtherIdentity };
        let form = restart(config, identity, initial, members);
        return Ok(Bootstrap { identity, form, directory });
    }
    check_initial_cluster(config)?;
    let (identity, form) = match (&config.joined_cluster, config.initial_cluster_state) {
        (Some(table), _) => (adopt(config, table, members)?, BTreeSet::new()),
        (None, InitialClusterState::New) => {
            let (listed, mut config) = (listed_urls(config), config.clone());
            if platform.transport().are_same_urls(&listed, &config.advertise_peer_urls).await {
                config.advertise_peer_urls = listed;
            }
            let config = &config;
            let (own, voters) = form_new(config, initial, members)?;
            let mut answers = refuse_a_second_start(config, platform, own).await?.into_iter();
            match answers.find(|answer| is_restored(answer, own)) {
                Some(restored) => (adopt(config, &restored, members)?, BTreeSet::new()),
                None => (own, voters),
            }
        }
        (None, InitialClusterState::Existing) => {
            (join(runtime, config, platform, clock, members).await?, BTreeSet::new())
        }
    };
    let has_run = members.get(identity.member_id).is_some_and(|own| !own.client_ur_ls.is_empty());
    let directory = if has_run { Directory::Wiped } else { Directory::Empty };
    Ok(Bootstrap { identity, form, directory })
}

impl NodeConfig {
    /// The identity of the cluster of one that a member without data would form, unless it has the
    /// default peer URL, at which other machines cannot call it.
    pub fn lone_identity(&self) -> Option<MemberIdentity> {
        let initial = bootstrap_members(&self.initial_cluster, &self.initial_cluster_token);
        let [only] = &initial[..] else { return None };
        let is_new = self.initial_cluster_state == InitialClusterState::New;
        (is_new && only.peer_ur_ls != [DEFAULT_PEER_URL])
            .then(|| MemberIdentity { member_id: only.id, cluster_id: cluster_id(&initial) })
    }
}

/// Refuses data that a newer release may have written: this release could misread it.
pub(super) fn check_version(stored: &ClusterVersion) -> Result<(), StartError> {
    match stored.get() {
        Some(version) if version > OWN_VERSION => Err(StartError::Config(format!(
            "invalid downgrade; server version is lower than determined cluster version \
             (current-server-version: {}, determined-cluster-version: {version})",
            ETCD_VERSION
        ))),
        _ => Ok(()),
    }
}

/// Returns the identity with which the member continues, usually the stored one. The first release
/// stored the leader's identity when it installed a snapshot; that is corrected, because two
/// members with one identity could both be elected.
fn confirm_identity(
    config: &NodeConfig,
    stored: MemberIdentity,
    members: &Members,
) -> Result<MemberIdentity, StartError> {
    // A member that continues alone may have any name and address, also those of a lost member.
    if config.force_new_cluster {
        return Ok(stored);
    }
    match judge(stored.member_id, members, &config.name, &config.advertise_peer_urls) {
        Verdict::Right => Ok(stored),
        Verdict::BelongsTo(member_id) => {
            crate::log!(
                warn,
                "the data directory had the identity of member {:x}; by name and peer URLs it \
                 belongs to member {member_id:x}, which continues with it",
                stored.member_id
            );
            Ok(MemberIdentity { member_id, ..stored })
        }
        // A restart may be without flags or under another name.
        Verdict::Foreign(_) if config.name == DEFAULT_NAME => Ok(stored),
        Verdict::Foreign(other) => Err(StartError::Config(format!(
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

/// Seeds the member table of a member that stopped before it had applied the entries about the
/// members. Returns the voters if this is one of the first members, since the cluster may not have
/// been formed yet.
fn restart(
    config: &NodeConfig,
    identity: MemberIdentity,
    initial: Vec<Member>,
    members: &Members,
) -> BTreeSet<u64> {
    if cluster_id(&initial) != identity.cluster_id {
        return BTreeSet::new();
    }
    if initial.iter().any(|member| member.id == identity.member_id) {
        let form = initial.iter().map(|member| member.id).collect();
        members.seed(initial, true);
        return form;
    }
    if members.is_empty() {
        // This member was added later, in place of the first member with its name.
        let mut known = initial;
        known.retain(|member| member.name != config.name);
        known.push(Member {
            id: identity.member_id,
            name: config.name.clone(),
            peer_ur_ls: config.advertise_peer_urls.clone(),
            ..Member::default()
        });
        members.seed(known, false);
    }
    BTreeSet::new()
}

fn form_new(
    config: &NodeConfig,
    initial: Vec<Member>,
    members: &Members,
) -> Result<(MemberIdentity, BTreeSet<u64>), StartError> {
    let own = own_member(&initial, &config.name, &config.advertise_peer_urls);
    let own = own.map_err(StartError::Config)?;
    let identity = MemberIdentity { member_id: own.id, cluster_id: cluster_id(&initial) };
    let voters = initial.iter().map(|member| member.id).collect();
    members.seed(initial, true);
    Ok((identity, voters))
}

/// Whether `answer` is from a cluster of the same members as `own`'s that was restored from a
/// snapshot. A member without data cannot compute the ID of such a cluster, so it joins it.
fn is_restored(answer: &pb::MembersResponse, own: MemberIdentity) -> bool {
    answer.cluster_id != own.cluster_id && cluster_id(&answer.members) == own.cluster_id
}

/// Fails if other members know that this member has started before: its data is lost then. As a new
/// member it could vote for a leader that lacks entries which it has acknowledged. (etcd:
/// `isMemberBootstrapped`) Otherwise returns their answers.
async fn refuse_a_second_start(
    config: &NodeConfig,
    platform: &dyn Platform,
    own: MemberIdentity,
) -> Result<Vec<pb::MembersResponse>, StartError> {
    let mut answers = Vec::new();
    if config.bootstrap_patience.is_zero() {
        return Ok(answers);
    }
    let others = config.initial_cluster.iter().filter(|(name, _)| *name != config.name);
    for (_, url) in others {
        // A member that does not answer counts as not started.
        let Ok(answer) = ask_for_members(platform, url, config.bootstrap_patience).await else {
            continue;
        };
        let known = answer.members.iter().find(|member| member.id == own.member_id);
        if known.is_some_and(|member| !member.client_ur_ls.is_empty()) {
            let own = MemberIdentity { cluster_id: answer.cluster_id, ..own };
            return Err(StartError::AlreadyBootstrapped { own, members: answer.members });
        }
        answers.push(answer);
    }
    Ok(answers)
}

/// This member's record in a cluster of itself alone: the one in the member table or, if the log
/// ended before it recorded this member, one from its own flags. A learner becomes a voter.
pub(super) fn member_alone(config: &NodeConfig, own: MemberIdentity, members: &Members) -> Member {
    let known = members.get(own.member_id).unwrap_or_else(|| Member {
        id: own.member_id,
        name: config.name.clone(),
        peer_ur_ls: config.advertise_peer_urls.clone(),
        ..Member::default()
    });
    Member { is_learner: false, ..known }
}

/// The change that gives `own` the peer URLs of its flags, if these name other ones. A member that
/// continues alone on another machine must be reachable for the members that are added later.
pub(super) fn new_address(config: &NodeConfig, own: &Member) -> Option<MemberUpdateRequest> {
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
