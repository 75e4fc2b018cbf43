//! Finds this member's record in a working cluster, or has one added. It removes no member.

use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::{Member, MemberAddRequest};
use coracle_core::error::Error;
use coracle_core::node::{DEFAULT_NAME, DEFAULT_PEER_URL};
use coracle_ctl::client::Client;
use coracle_net::dial::are_same_urls;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::cluster_client::{ClusterClient, Reached, Unreached, in_time, obstacle};
use super::neighbours::{Answer, describe, twin};
use super::{LOST_MAJORITY, Obstacle, Place, Search};
use crate::server::waiting::Waiting;

pub(super) async fn run(search: &Search<'_>) -> Result<Place, String> {
    let mut cluster = ClusterClient::new(&search.join.connection);
    let mut waiting = Waiting::new("waiting to join the cluster");
    loop {
        let learned = search.learned_urls.borrow().clone();
        let listed = cluster.list(&learned).await;
        let is_silent = matches!(listed, Err(Unreached { is_silent: true, .. }));
        search.is_cluster_silent.set(is_silent);
        let attempt = match listed {
            Ok(reached) => attempt(search, &reached).await,
            Err(_) if is_silent && search.join.is_founder && learned.is_empty() => {
                Err(Obstacle::Usual)
            }
            Err(Unreached { obstacle: Obstacle::Passing(reason), is_silent: false }) => {
                Err(Obstacle::Passing(format!("{reason}. {LOST_MAJORITY}")))
            }
            Err(unreached) => Err(unreached.obstacle),
        };
        match attempt {
            Ok(place) => return Ok(place),
            Err(Obstacle::Usual) => waiting.pause_quietly().await,
            Err(Obstacle::Passing(reason)) => waiting.pause(reason).await,
            Err(Obstacle::Final(reason)) => return Err(reason),
        }
    }
}

async fn attempt(search: &Search<'_>, reached: &Reached) -> Result<Place, Obstacle> {
    let node = &search.config.node;
    let members = &reached.list.members;
    let header = reached.list.header.unwrap_or_default();
    let own = find_own(members, &node.advertise_peer_urls).await;
    let reaches_itself = search.neighbours.check_own(&node.advertise_peer_urls).await;
    let is_answering = own.is_some_and(|own| own.id == header.member_id);
    if is_answering || matches!(reaches_itself, Err(Obstacle::Final(_))) {
        return Err(twin(&node.advertise_peer_urls));
    }
    let table = reach_a_peer(search, members, header.cluster_id).await?;
    let Some(own) = own else {
        reaches_itself?;
        add_learner(search, reached).await?;
        // The next attempt finds the record, as it does after a kill.
        return Err(Obstacle::Usual);
    };
    if !own.name.is_empty() && own.name != node.name {
        return Err(Obstacle::Final(format!(
            "this member's peer URLs are those of {}; start it with --name={} to take that \
             member's place, or give it its own --initial-advertise-peer-urls",
            describe(own),
            own.name
        )));
    }
    // The same URL can lead to this process from here, and to a living member from the cluster.
    let caller = search.neighbours.last_caller.recent();
    if !caller.is_some_and(|hello| hello.cluster_id == header.cluster_id && hello.to == own.id) {
        return Err(Obstacle::Passing(format!(
            "the cluster lists {}, but has not called this process yet; check that the members \
             can reach this URL, and that no other process has it",
            describe(own)
        )));
    }
    let local_member_id = format!("{:x}", own.id);
    tracing::info!(
        local_member_id,
        is_learner = own.is_learner,
        "found this member in the cluster's list"
    );
    let table = MembersResponse { members: members.clone(), ..table };
    Ok(Place::Listed { table, peer_urls: own.peer_ur_ls.clone() })
}

/// The member with the peer URLs `urls`, or with other names for the same addresses.
async fn find_own<'a>(members: &'a [Member], urls: &[String]) -> Option<&'a Member> {
    let is_equal = |member: &&Member| {
        member.peer_ur_ls.len() == urls.len()
            && urls.iter().all(|it| member.peer_ur_ls.contains(it))
    };
    if let Some(own) = members.iter().find(is_equal) {
        return Some(own);
    }
    let compare = async |it: &'a Member| are_same_urls(urls, &it.peer_ur_ls).await.then_some(it);
    let compared = FuturesUnordered::from_iter(members.iter().map(compare));
    compared.filter_map(std::future::ready).next().await
}

/// Fails unless a member answers on its peer port. A learner with the wrong peer certificate, or in
/// a cluster of etcd, would never catch up, and keep others from joining.
async fn reach_a_peer(
    search: &Search<'_>,
    members: &[Member],
    cluster_id: u64,
) -> Result<MembersResponse, Obstacle> {
    let asked = members.iter().map(|member| search.neighbours.ask(&member.peer_ur_ls));
    let mut answers = FuturesUnordered::from_iter(asked);
    let mut causes = Vec::new();
    while let Some(answer) = answers.next().await {
        match answer {
            Answer::Running(table) if table.cluster_id == cluster_id => return Ok(table),
            Answer::Silent(cause) => causes.push(cause),
            _ => causes.push("a peer URL leads to a process outside the cluster".to_owned()),
        }
    }
    causes.sort();
    Err(Obstacle::Passing(format!(
        "no member answers at its peer URL ({}); check `member list`, the firewall and the peer \
         certificates. Coracle cannot join a cluster of etcd",
        causes.join("; ")
    )))
}

async fn add_learner(search: &Search<'_>, reached: &Reached) -> Result<(), Obstacle> {
    let node = &search.config.node;
    let members = &reached.list.members;
    let is_local =
        |url: &String| ["//localhost:", "//127.", "//[::1]"].iter().any(|it| url.contains(it));
    if node.advertise_peer_urls == [DEFAULT_PEER_URL]
        && !members.iter().flat_map(|member| &member.peer_ur_ls).any(is_local)
    {
        return Err(Obstacle::Final(format!(
            "other machines cannot call this member at {DEFAULT_PEER_URL}; set \
             --initial-advertise-peer-urls and --listen-peer-urls"
        )));
    }
    if let Some(other) = members.iter().find(|it| it.name == node.name && it.name != DEFAULT_NAME) {
        return Err(Obstacle::Passing(format!(
            "the cluster already has {}; if this member replaces it, run `coracle ctl member \
             remove {:x}`, and otherwise choose another --name",
            describe(other),
            other.id
        )));
    }
    let mut learners = members.iter().filter(|member| member.is_learner);
    if let Some(learner) = learners.nth(node.max_learners.saturating_sub(1)) {
        return Err(Obstacle::Passing(format!(
            "the learner {} must be promoted first (--max-learners); only if it is gone for good, \
             run `coracle ctl member remove {:x}`",
            describe(learner),
            learner.id
        )));
    }
    let request =
        MemberAddRequest { peer_ur_ls: node.advertise_peer_urls.clone(), is_learner: true };
    let Err(error) = in_time(reached.client.member_add(request)).await else {
        tracing::info!("the cluster has added this member as a learner");
        return Ok(());
    };
    Err(match error.is(Error::Unhealthy) {
        true => Obstacle::Passing(format!(
            "{error}: too few voters have been up for five seconds; if one is gone for good, \
             remove it with `coracle ctl member remove`"
        )),
        false => obstacle("member add", &error),
    })
}
