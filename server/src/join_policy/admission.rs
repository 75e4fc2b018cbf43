//! Decides whether a member without data rejoins a cluster, or asks to be added to one.

use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::{DEFAULT_NAME, DEFAULT_PEER_URL};

use super::reason::{ctl_command, describe_member, remove_command};
use super::{
    BlockedReason, ClientProbeResult, FormerPeer, JoinFlags, JoinStep, MemberListing,
    MemberTableView, PeerProbeResult, ProbeResults,
};

/// A cluster's member table, and the client URL that returned it.
#[derive(Clone, Copy)]
struct ReachedCluster<'a> {
    url: &'a str,
    table: &'a MemberTableView,
}

pub(super) fn decide(flags: &JoinFlags, results: &ProbeResults) -> JoinStep {
    try_decide(flags, results).unwrap_or_else(|step| step)
}

fn try_decide(flags: &JoinFlags, results: &ProbeResults) -> Result<JoinStep, JoinStep> {
    let clusters = clusters_with_quorum(flags, results);
    let (listing, others): (Vec<ReachedCluster>, _) =
        clusters.iter().partition(|it| it.table.lists_self(flags));
    let unstarted = table_with_unstarted_voter(flags, results);
    if clusters.is_empty() && unstarted.is_none() {
        return Ok(decide_without_quorum(flags, results));
    }
    ensure_no_duplicate_member(flags, results)?;
    let matching =
        listing.iter().filter(|it| it.table.own_ids().is_some_and(|it| flags.matches(it)));
    if let [own] = Vec::from_iter(matching)[..] {
        return adopt_record(flags, results, own.table);
    }
    if let Some(table) = unstarted.filter(|_| listing.is_empty()) {
        return adopt_record(flags, results, table);
    }
    // Wait for all probes: the first response may come from an outdated URL.
    if !results.is_complete(flags) {
        return Err(JoinStep::Wait(None));
    }
    match (&listing[..], &others[..]) {
        ([own], _) => {
            let cluster_id = own.table.response.cluster_id;
            ensure_no_former_peer(
                flags,
                results.peers_with_data().filter(|it| it.cluster_id != cluster_id),
            )?;
            adopt_record(flags, results, own.table)
        }
        ([], [only]) => decide_join(flags, results, *only),
        ([one, other, ..], _) | ([], [one, other, ..]) => {
            Err(wait_for_cluster_conflict(*one, *other))
        }
        ([], []) => unreachable!("a cluster has answered"),
    }
}

/// One response for each cluster that has a quorum; if possible, one that lists this member.
fn clusters_with_quorum<'a>(
    flags: &JoinFlags,
    results: &'a ProbeResults,
) -> Vec<ReachedCluster<'a>> {
    let mut clusters: Vec<ReachedCluster> = Vec::new();
    for (url, table) in results.quorum_tables() {
        match clusters.iter_mut().find(|it| it.table.is_same_cluster(table)) {
            Some(known) if table.lists_self(flags) => *known = ReachedCluster { url, table },
            Some(_) => {}
            None => clusters.push(ReachedCluster { url, table }),
        }
    }
    clusters
}

fn decide_without_quorum(flags: &JoinFlags, results: &ProbeResults) -> JoinStep {
    let occupied =
        Vec::from_iter(results.clients.iter().filter(|(url, _)| !results.has_no_member_at(url)));
    if !results.is_complete(flags) || (occupied.is_empty() && flags.may_bootstrap) {
        return JoinStep::Wait(None);
    }
    if let Err(exit) = ensure_no_auth_rejection(results) {
        return exit;
    }
    let cause = |reply: &ClientProbeResult| reply.cause().unwrap_or_default().to_owned();
    let rejects_clients = |reply: &ClientProbeResult| match reply {
        ClientProbeResult::NoQuorum { table: Some(it), .. } => it.response.refuses_clients,
        _ => false,
    };
    let members =
        occupied.iter().filter(|(_, it)| matches!(it, ClientProbeResult::NoQuorum { .. }));
    wait(match (members.min_by_key(|(_, reply)| rejects_clients(reply)), occupied.first()) {
        (Some((url, reply)), _) if rejects_clients(reply) => {
            BlockedReason::OnlyRejectingMembers { diagnose: ctl_command("diagnose", url) }
        }
        (Some((url, reply)), _) => {
            BlockedReason::NoLeader { cause: cause(reply), diagnose: ctl_command("diagnose", url) }
        }
        (None, Some((_, reply))) if flags.may_bootstrap => BlockedReason::UrlHangs(cause(reply)),
        (None, Some((_, reply))) => BlockedReason::NoQuorumResponse(cause(reply)),
        (None, None) => BlockedReason::NoQuorumResponse(
            results.clients.values().next().map(cause).unwrap_or_default(),
        ),
    })
}

fn ensure_no_auth_rejection(results: &ProbeResults) -> Result<(), JoinStep> {
    results.clients.values().try_for_each(|reply| match reply {
        ClientProbeResult::AuthRejected(text) => {
            Err(JoinStep::Exit(BlockedReason::AuthRejected(text.clone())))
        }
        _ => Ok(()),
    })
}

/// Finds a member table that lists this member as a voter that was added with `member add` but has
/// not started yet.
///
/// If the cluster needs this member for its quorum, no linearizable member table is available, so a
/// non-linearizable one is used. A record that has a name is never adopted this way: that member
/// has already acknowledged entries, and needs a repair.
fn table_with_unstarted_voter<'a>(
    flags: &'a JoinFlags,
    results: &'a ProbeResults,
) -> Option<&'a MemberTableView> {
    let tables = results.configured_tables(flags).filter(|table| !table.response.refuses_clients);
    let tables = Vec::from_iter(tables);
    tables.iter().copied().find(|table| {
        let Some(own) = table.own_record.as_ref().filter(|it| it.name.is_empty() && !it.is_learner)
        else {
            return false;
        };
        let cluster_id = table.response.cluster_id;
        let knows_more = |other: &&MemberTableView| {
            let has_run = |it: &Member| it.id == own.id && !it.name.is_empty();
            other.response.cluster_id == cluster_id
                && (other.response.removed.contains(&own.id)
                    || other.response.members.iter().any(has_run))
        };
        let voters = || table.response.members.iter().filter(|member| !member.is_learner);
        let is_needed = voters().filter(|it| !it.name.is_empty()).count() <= voters().count() / 2;
        (is_needed || results.is_complete(flags))
            && !tables.iter().any(knows_more)
            && results.quorum_tables().all(|(_, it)| !it.is_same_cluster(table))
            && results.peers_with_data().all(|peer| peer.cluster_id == cluster_id)
    })
}

fn ensure_no_duplicate_member(flags: &JoinFlags, results: &ProbeResults) -> Result<(), JoinStep> {
    let is_responding = results.clients.values().any(|reply| match reply {
        ClientProbeResult::Quorum { table, member_id } => {
            table.own_record.as_ref().is_some_and(|own| own.id == *member_id)
        }
        _ => false,
    });
    match results.peers.get(&flags.peer_urls) {
        None => Err(JoinStep::Wait(None)),
        Some(PeerProbeResult::Itself(_) | PeerProbeResult::Unreachable(_)) if !is_responding => {
            Ok(())
        }
        Some(_) => Err(JoinStep::Exit(BlockedReason::DuplicateMember(flags.peer_urls.join(",")))),
    }
}

fn adopt_record(
    flags: &JoinFlags,
    results: &ProbeResults,
    table: &MemberTableView,
) -> Result<JoinStep, JoinStep> {
    let record = table.own_record.clone().expect("the table lists this member");
    let of_peer = peer_table(flags, results, table)?;
    // Wait until the cluster connects to this process. The peer URL may resolve to this process
    // locally, but to a different, running member from the cluster's side.
    let cluster_id = table.response.cluster_id;
    if !results.incoming_peers.iter().any(|it| it.cluster_id == cluster_id && it.to == record.id) {
        return Err(wait(BlockedReason::NotContactedByCluster(describe_member(&record))));
    }
    let members = table.response.members.clone();
    let table = MembersResponse { members, ..of_peer.response.clone() };
    Ok(JoinStep::Rejoin(Box::new(MemberListing { table, record })))
}

/// The cluster's member table as returned by one of its peer ports; fails if no member responds
/// there. This check prevents adding a learner that has the wrong peer certificate, or adding one
/// to an etcd cluster: it would never catch up, and would block others from joining.
fn peer_table<'a>(
    flags: &JoinFlags,
    results: &'a ProbeResults,
    of: &MemberTableView,
) -> Result<&'a MemberTableView, JoinStep> {
    let mut tables = results.peer_tables().map(|(_, table)| table);
    if let Some(table) = tables.find(|it| it.is_same_cluster(of) && !it.response.refuses_clients) {
        return Ok(table);
    }
    if !results.is_complete(flags) {
        return Err(JoinStep::Wait(None));
    }
    let mut causes =
        of.other_members().filter_map(|member| match results.peers.get(&member.peer_ur_ls) {
            Some(PeerProbeResult::Unreachable(cause)) => {
                Some(format!("{}: {cause}", describe_member(member)))
            }
            _ => None,
        });
    let outside = || "a peer URL points to a process outside the cluster".to_owned();
    Err(wait(BlockedReason::PeersUnreachable(causes.next().unwrap_or_else(outside))))
}

fn decide_join(
    flags: &JoinFlags,
    results: &ProbeResults,
    cluster: ReachedCluster,
) -> Result<JoinStep, JoinStep> {
    // Do not join while another cluster rejects the `--join` credentials, because that may be the
    // cluster that this member belongs to.
    ensure_no_auth_rejection(results)?;
    let of_peer = peer_table(flags, results, cluster.table)?;
    let rejecting = results.peer_tables().map(|(_, table)| table);
    let rejecting = Vec::from_iter(rejecting.filter(|table| table.response.refuses_clients));
    ensure_no_other_cluster(flags, results, cluster)?;
    let is_accounted_for = |peer: &FormerPeer| {
        peer.cluster_id == cluster.table.response.cluster_id
            && (cluster.table.has_member(peer.id, &peer.peer_urls)
                || of_peer.response.removed.contains(&peer.own_id)
                || rejecting.iter().any(|table| table.has_member(peer.id, &peer.peer_urls)))
    };
    ensure_no_former_peer(flags, results.peers_with_data().filter(|peer| !is_accounted_for(peer)))?;
    if results.listened_for < flags.leader_contact_timeout {
        return Err(JoinStep::Wait(None));
    }
    if let Some(other) = &cluster.table.own_record {
        let name = other.name.clone();
        return Err(JoinStep::Exit(BlockedReason::NameMismatch {
            member: describe_member(other),
            name,
        }));
    }
    if let Some(PeerProbeResult::Unreachable(cause)) = results.peers.get(&flags.peer_urls) {
        let urls = flags.peer_urls.join(",");
        return Err(wait(BlockedReason::CannotReachItself { urls, cause: cause.clone() }));
    }
    ensure_can_be_added(flags, cluster)?;
    Ok(JoinStep::Join(cluster.url.to_owned()))
}

/// Fails if this member may belong to a different cluster than the one that would add it.
fn ensure_no_other_cluster(
    flags: &JoinFlags,
    results: &ProbeResults,
    cluster: ReachedCluster,
) -> Result<(), JoinStep> {
    let is_other = |table: &MemberTableView| {
        !table.is_same_cluster(cluster.table) && !table.response.refuses_clients
    };
    if let Some((url, table)) = results.client_tables().find(|(_, table)| is_other(table)) {
        return Err(wait_for_cluster_conflict(cluster, ReachedCluster { url, table }));
    }
    if let Some((urls, table)) =
        results.peer_tables().find(|(_, it)| is_other(it) && it.lists_self(flags))
    {
        return Err(wait_for_cluster_conflict(
            cluster,
            ReachedCluster { url: &urls.join(","), table },
        ));
    }
    let cluster_id = cluster.table.response.cluster_id;
    if let Some(caller) =
        results.incoming_former_peers(flags).find(|it| it.cluster_id != cluster_id)
    {
        return Err(wait(BlockedReason::ContactedByPeer(
            FormerPeer::from_hello(caller).to_string(),
        )));
    }
    // An initial member joins only a cluster that matches its `--initial-cluster`. Otherwise its
    // real cluster may be on the other initial members, which may just be down.
    let is_in_cluster = |initial_member: &Member| {
        cluster.table.other_members().any(|member| member.peer_ur_ls == initial_member.peer_ur_ls)
            || results
                .table_at(&initial_member.peer_ur_ls)
                .is_some_and(|it| it.is_same_cluster(cluster.table))
    };
    let is_named =
        cluster_id == flags.cluster_id || flags.other_initial_members().any(is_in_cluster);
    if flags.may_bootstrap && !is_named {
        return Err(wait(BlockedReason::UnrelatedCluster(cluster.describe())));
    }
    Ok(())
}

fn ensure_can_be_added(
    flags: &JoinFlags,
    ReachedCluster { url, table }: ReachedCluster,
) -> Result<(), JoinStep> {
    let members = &table.response.members;
    let is_local =
        |url: &String| ["//localhost:", "//127.", "//[::1]"].iter().any(|it| url.contains(it));
    if flags.peer_urls == [DEFAULT_PEER_URL]
        && !members.iter().flat_map(|member| &member.peer_ur_ls).any(is_local)
    {
        return Err(JoinStep::Exit(BlockedReason::DefaultPeerUrl));
    }
    if let Some(other) = members.iter().find(|it| it.name == flags.name && it.name != DEFAULT_NAME)
    {
        return Err(wait(BlockedReason::NameTaken {
            member: describe_member(other),
            remove: remove_command(other, url),
        }));
    }
    let mut learners = members.iter().filter(|member| member.is_learner);
    match learners.nth(flags.max_learners.saturating_sub(1)) {
        Some(it) => Err(wait(BlockedReason::LearnerLimitReached {
            member: describe_member(it),
            remove: remove_command(it, url),
        })),
        None => Ok(()),
    }
}

fn ensure_no_former_peer<'a>(
    flags: &JoinFlags,
    awaited: impl Iterator<Item = &'a FormerPeer>,
) -> Result<(), JoinStep> {
    BlockedReason::former_cluster(flags, awaited).map_or(Ok(()), |reason| Err(wait(reason)))
}

fn wait_for_cluster_conflict(one: ReachedCluster, other: ReachedCluster) -> JoinStep {
    wait(BlockedReason::TwoClusters { one: one.describe(), other: other.describe() })
}

fn wait(reason: BlockedReason) -> JoinStep {
    JoinStep::Wait(Some(reason))
}

impl ReachedCluster<'_> {
    fn describe(self) -> String {
        format!("cluster {:x} at {}", self.table.response.cluster_id, self.url)
    }
}
