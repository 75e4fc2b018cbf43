//! Decides whether a member without data returns to a cluster, or has itself added to one.

use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::{DEFAULT_NAME, DEFAULT_PEER_URL};

use super::reason::{ctl, describe, removal};
use super::{ClientAnswer, Flags, Learned, Listing, PeerAnswer, Reason, Step, Table, Witness};

/// A cluster, and the client URL at which it has answered.
#[derive(Clone, Copy)]
struct Reached<'a> {
    url: &'a str,
    table: &'a Table,
}

pub(super) fn decide(flags: &Flags, learned: &Learned) -> Step {
    attempt(flags, learned).unwrap_or_else(|step| step)
}

fn attempt(flags: &Flags, learned: &Learned) -> Result<Step, Step> {
    let clusters = clusters(flags, learned);
    let (listing, others): (Vec<Reached>, _) =
        clusters.iter().partition(|it| it.table.lists(flags));
    let unstarted = unstarted_record(flags, learned);
    if clusters.is_empty() && unstarted.is_none() {
        return Ok(without_majority(flags, learned));
    }
    expect_no_twin(flags, learned)?;
    let fitting = listing.iter().filter(|it| it.table.own_ids().is_some_and(|it| flags.fit(it)));
    if let [own] = Vec::from_iter(fitting)[..] {
        return take_record(flags, learned, own.table);
    }
    if let Some(table) = unstarted.filter(|_| listing.is_empty()) {
        return take_record(flags, learned, table);
    }
    // The first answer may come from a URL that is outdated.
    if !learned.has_heard_all(flags) {
        return Err(Step::Wait(None));
    }
    match (&listing[..], &others[..]) {
        ([own], _) => {
            let cluster_id = own.table.response.cluster_id;
            expect_none(flags, learned.awaited().filter(|it| it.cluster_id != cluster_id))?;
            take_record(flags, learned, own.table)
        }
        ([], [only]) => join(flags, learned, *only),
        ([one, other, ..], _) | ([], [one, other, ..]) => Err(two_clusters(*one, *other)),
        ([], []) => unreachable!("a cluster has answered"),
    }
}

/// One answer for each cluster with a majority; if possible, one that lists this member.
fn clusters<'a>(flags: &Flags, learned: &'a Learned) -> Vec<Reached<'a>> {
    let mut clusters: Vec<Reached> = Vec::new();
    for (url, table) in learned.majorities() {
        match clusters.iter_mut().find(|it| it.table.is_of_same_cluster(table)) {
            Some(known) if table.lists(flags) => *known = Reached { url, table },
            Some(_) => {}
            None => clusters.push(Reached { url, table }),
        }
    }
    clusters
}

fn without_majority(flags: &Flags, learned: &Learned) -> Step {
    let occupied =
        Vec::from_iter(learned.clients.iter().filter(|(url, _)| !learned.is_vacant(url)));
    if !learned.has_heard_all(flags) || (occupied.is_empty() && flags.may_found) {
        return Step::Wait(None);
    }
    if let Err(exit) = expect_no_refused_login(learned) {
        return exit;
    }
    let cause = |answer: &ClientAnswer| answer.cause().unwrap_or_default().to_owned();
    let refuses = |answer: &ClientAnswer| match answer {
        ClientAnswer::Minority { table: Some(it), .. } => it.response.refuses_clients,
        _ => false,
    };
    let members = occupied.iter().filter(|(_, it)| matches!(it, ClientAnswer::Minority { .. }));
    wait(match (members.min_by_key(|(_, answer)| refuses(answer)), occupied.first()) {
        (Some((url, answer)), _) if refuses(answer) => {
            Reason::OnlyRefusing { diagnose: ctl("diagnose", url) }
        }
        (Some((url, answer)), _) => {
            Reason::NoLeader { cause: cause(answer), diagnose: ctl("diagnose", url) }
        }
        (None, Some((_, answer))) if flags.may_found => Reason::UrlHangs(cause(answer)),
        (None, Some((_, answer))) => Reason::NoMember(cause(answer)),
        (None, None) => {
            Reason::NoMember(learned.clients.values().next().map(cause).unwrap_or_default())
        }
    })
}

fn expect_no_refused_login(learned: &Learned) -> Result<(), Step> {
    learned.clients.values().try_for_each(|answer| match answer {
        ClientAnswer::Refused(text) => Err(Step::Exit(Reason::Refused(text.clone()))),
        _ => Ok(()),
    })
}

/// The table in which `member add` has made this member a voter that has not started yet.
///
/// If the cluster needs this member for its majority, no linearizable table exists. A record with
/// a name is not taken in this way: that member has acknowledged entries, and needs a repair.
fn unstarted_record<'a>(flags: &'a Flags, learned: &'a Learned) -> Option<&'a Table> {
    let tables = learned.named_tables(flags).filter(|table| !table.response.refuses_clients);
    let tables = Vec::from_iter(tables);
    tables.iter().copied().find(|table| {
        let Some(own) = table.own.as_ref().filter(|it| it.name.is_empty() && !it.is_learner) else {
            return false;
        };
        let cluster_id = table.response.cluster_id;
        let knows_more = |other: &&Table| {
            let has_run = |it: &Member| it.id == own.id && !it.name.is_empty();
            other.response.cluster_id == cluster_id
                && (other.response.removed.contains(&own.id)
                    || other.response.members.iter().any(has_run))
        };
        let voters = || table.response.members.iter().filter(|member| !member.is_learner);
        let is_needed = voters().filter(|it| !it.name.is_empty()).count() <= voters().count() / 2;
        (is_needed || learned.has_heard_all(flags))
            && !tables.iter().any(knows_more)
            && learned.majorities().all(|(_, it)| !it.is_of_same_cluster(table))
            && learned.awaited().all(|witness| witness.cluster_id == cluster_id)
    })
}

fn expect_no_twin(flags: &Flags, learned: &Learned) -> Result<(), Step> {
    let is_answering = learned.clients.values().any(|answer| match answer {
        ClientAnswer::Majority { table, member_id } => {
            table.own.as_ref().is_some_and(|own| own.id == *member_id)
        }
        _ => false,
    });
    match learned.peers.get(&flags.peer_urls) {
        None => Err(Step::Wait(None)),
        Some(PeerAnswer::Itself(_) | PeerAnswer::Silent(_)) if !is_answering => Ok(()),
        Some(_) => Err(Step::Exit(Reason::Twin(flags.peer_urls.join(",")))),
    }
}

fn take_record(flags: &Flags, learned: &Learned, table: &Table) -> Result<Step, Step> {
    let record = table.own.clone().expect("the table lists this member");
    let of_peer = peer_table(flags, learned, table)?;
    // The same URL can lead to this process from here, and to a living member from the cluster.
    let cluster_id = table.response.cluster_id;
    if !learned.callers.iter().any(|it| it.cluster_id == cluster_id && it.to == record.id) {
        return Err(wait(Reason::NotCalled(describe(&record))));
    }
    let members = table.response.members.clone();
    let table = MembersResponse { members, ..of_peer.response.clone() };
    Ok(Step::Return(Box::new(Listing { table, record })))
}

/// Fails unless a member of the cluster answers on its peer port. A learner with the wrong peer
/// certificate, or in a cluster of etcd, would never catch up, and keep others from joining.
fn peer_table<'a>(flags: &Flags, learned: &'a Learned, of: &Table) -> Result<&'a Table, Step> {
    let mut tables = learned.peer_tables().map(|(_, table)| table);
    if let Some(table) = tables.find(|it| it.is_of_same_cluster(of) && !it.response.refuses_clients)
    {
        return Ok(table);
    }
    if !learned.has_heard_all(flags) {
        return Err(Step::Wait(None));
    }
    let mut causes = of.others().filter_map(|member| match learned.peers.get(&member.peer_ur_ls) {
        Some(PeerAnswer::Silent(cause)) => Some(format!("{}: {cause}", describe(member))),
        _ => None,
    });
    let outside = || "a peer URL points to a process outside the cluster".to_owned();
    Err(wait(Reason::NoPeer(causes.next().unwrap_or_else(outside))))
}

fn join(flags: &Flags, learned: &Learned, cluster: Reached) -> Result<Step, Step> {
    // The cluster that refuses the password may be the right one.
    expect_no_refused_login(learned)?;
    let of_peer = peer_table(flags, learned, cluster.table)?;
    let refusing = learned.peer_tables().map(|(_, table)| table);
    let refusing = Vec::from_iter(refusing.filter(|table| table.response.refuses_clients));
    expect_no_other_cluster(flags, learned, cluster)?;
    let is_answered_for = |witness: &Witness| {
        witness.cluster_id == cluster.table.response.cluster_id
            && (cluster.table.has(witness.id, &witness.peer_urls)
                || of_peer.response.removed.contains(&witness.own_id)
                || refusing.iter().any(|table| table.has(witness.id, &witness.peer_urls)))
    };
    expect_none(flags, learned.awaited().filter(|witness| !is_answered_for(witness)))?;
    if learned.listened < flags.leader_calls_within {
        return Err(Step::Wait(None));
    }
    if let Some(other) = &cluster.table.own {
        let name = other.name.clone();
        return Err(Step::Exit(Reason::OtherName { member: describe(other), name }));
    }
    if let Some(PeerAnswer::Silent(cause)) = learned.peers.get(&flags.peer_urls) {
        let urls = flags.peer_urls.join(",");
        return Err(wait(Reason::CannotReachItself { urls, cause: cause.clone() }));
    }
    expect_room(flags, cluster)?;
    Ok(Step::Join(cluster.url.to_owned()))
}

/// Fails if this member may belong to another cluster than the one that would add it.
fn expect_no_other_cluster(flags: &Flags, learned: &Learned, cluster: Reached) -> Result<(), Step> {
    let is_other =
        |table: &Table| !table.is_of_same_cluster(cluster.table) && !table.response.refuses_clients;
    if let Some((url, table)) = learned.client_tables().find(|(_, table)| is_other(table)) {
        return Err(two_clusters(cluster, Reached { url, table }));
    }
    if let Some((urls, table)) =
        learned.peer_tables().find(|(_, it)| is_other(it) && it.lists(flags))
    {
        return Err(two_clusters(cluster, Reached { url: &urls.join(","), table }));
    }
    let cluster_id = cluster.table.response.cluster_id;
    if let Some(caller) = learned.former_peers(flags).find(|it| it.cluster_id != cluster_id) {
        return Err(wait(Reason::Called(Witness::calling(caller).to_string())));
    }
    // The other founders may be down, and have this member's cluster.
    let is_in_cluster = |founder: &Member| {
        cluster.table.others().any(|member| member.peer_ur_ls == founder.peer_ur_ls)
            || learned
                .table_at(&founder.peer_ur_ls)
                .is_some_and(|it| it.is_of_same_cluster(cluster.table))
    };
    let is_named = cluster_id == flags.cluster_id || flags.other_founders().any(is_in_cluster);
    if flags.may_found && !is_named {
        return Err(wait(Reason::Unrelated(cluster.describe())));
    }
    Ok(())
}

fn expect_room(flags: &Flags, Reached { url, table }: Reached) -> Result<(), Step> {
    let members = &table.response.members;
    let is_local =
        |url: &String| ["//localhost:", "//127.", "//[::1]"].iter().any(|it| url.contains(it));
    if flags.peer_urls == [DEFAULT_PEER_URL]
        && !members.iter().flat_map(|member| &member.peer_ur_ls).any(is_local)
    {
        return Err(Step::Exit(Reason::DefaultPeerUrl));
    }
    if let Some(other) = members.iter().find(|it| it.name == flags.name && it.name != DEFAULT_NAME)
    {
        return Err(wait(Reason::NameTaken {
            member: describe(other),
            remove: removal(other, url),
        }));
    }
    let mut learners = members.iter().filter(|member| member.is_learner);
    match learners.nth(flags.max_learners.saturating_sub(1)) {
        Some(it) => {
            Err(wait(Reason::LearnerInTheWay { member: describe(it), remove: removal(it, url) }))
        }
        None => Ok(()),
    }
}

fn expect_none<'a>(flags: &Flags, awaited: impl Iterator<Item = &'a Witness>) -> Result<(), Step> {
    Reason::former_cluster(flags, awaited).map_or(Ok(()), |reason| Err(wait(reason)))
}

fn two_clusters(one: Reached, other: Reached) -> Step {
    wait(Reason::TwoClusters { one: one.describe(), other: other.describe() })
}

fn wait(reason: Reason) -> Step {
    Step::Wait(Some(reason))
}

impl Reached<'_> {
    fn describe(self) -> String {
        format!("cluster {:x} at {}", self.table.response.cluster_id, self.url)
    }
}
