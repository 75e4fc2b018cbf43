//! Determines from the reports which member is the leader, and which members can reach each other.

use coracle_api::console::{Cluster, Member};
use coracle_api::raft::Role;

use super::display::{member_name, member_names};
use super::observation::Observation;

/// The cluster's leadership status, according to the reports.
pub enum LeaderStatus<'a> {
    /// A majority follows this leader. Contains the number of voters that follow it.
    Confirmed(&'a Member, usize),
    /// Only this many voters respond, which is less than a quorum.
    NoQuorum(usize),
    /// Some members report this member as their leader, but no majority confirms it.
    Unconfirmed(&'a Member),
    Leaderless,
}

pub fn voters(observation: &Observation) -> impl Iterator<Item = &Member> {
    observation.cluster.members.iter().filter(|member| member.is_voter())
}

pub fn leader_status(observation: &Observation) -> LeaderStatus<'_> {
    let majority = voters(observation).count() / 2 + 1;
    let responding = || voters(observation).filter(|member| member.error.is_none());
    if responding().count() < majority {
        return LeaderStatus::NoQuorum(responding().count());
    }
    let serving = observation.reports().filter(|(_, report)| !report.refuses_clients);
    let named = serving.filter_map(|(_, it)| Some((it.term, observation.member(it.leader?)?)));
    let Some((_, leader)) = named.max_by_key(|(term, _)| *term) else {
        return LeaderStatus::Leaderless;
    };
    let own = leader.report.as_ref();
    let follows = |member: &&Member| {
        // If a member responds without a report, only its connection counts.
        member.report.as_ref().is_none_or(|report| report.leader == Some(leader.id))
            && own.is_none_or(|own| !own.unreachable.contains(&member.id))
    };
    let count = responding().filter(follows).count();
    let leads = leader.error.is_none() && own.is_none_or(|own| own.role == Role::Leader);
    if leads && count >= majority {
        LeaderStatus::Confirmed(leader, count)
    } else {
        LeaderStatus::Unconfirmed(leader)
    }
}

/// The name of the member that collects the reports, or "the demo" if the demo's supervisor does.
pub fn requester_name(observation: &Observation) -> String {
    observation.member(observation.cluster.viewpoint).map_or_else(|| "the demo".into(), member_name)
}

pub fn no_response_title(observation: &Observation, silent: &[&Member]) -> String {
    let verb = if silent.len() == 1 { "does" } else { "do" };
    format!("{} {verb} not respond to {}", member_names(silent), requester_name(observation))
}

/// Whether `from` reports that it cannot reach `to`.
pub fn cannot_reach(cluster: &Cluster, from: &Member, to: &Member) -> bool {
    let is_listed = from.report.as_ref().is_some_and(|it| it.unreachable.contains(&to.id));
    is_listed || (from.id == cluster.viewpoint && to.error.is_some())
}
