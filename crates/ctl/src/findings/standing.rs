//! Which member leads, and which members reach each other, according to their reports.

use coracle_api::console::{Cluster, Member};
use coracle_api::raft::Role;

use super::observation::Observation;
use super::words::{name, names};

/// What the reports say about the leadership.
pub enum Standing<'a> {
    /// A majority follows this leader. Contains the number of these voters.
    Led(&'a Member, usize),
    /// Only this number of voters answers, which is no majority.
    Minority(usize),
    /// Members name this leader, but no majority confirms it.
    Unconfirmed(&'a Member),
    Leaderless,
}

pub fn voters(seen: &Observation) -> impl Iterator<Item = &Member> {
    seen.cluster.members.iter().filter(|member| member.is_voter())
}

pub fn standing(seen: &Observation) -> Standing<'_> {
    let majority = voters(seen).count() / 2 + 1;
    let answering = || voters(seen).filter(|member| member.error.is_none());
    if answering().count() < majority {
        return Standing::Minority(answering().count());
    }
    let serving = seen.reports().filter(|(_, report)| !report.refuses_clients);
    let named = serving.filter_map(|(_, it)| Some((it.term, seen.member(it.leader?)?)));
    let Some((_, leader)) = named.max_by_key(|(term, _)| *term) else {
        return Standing::Leaderless;
    };
    let own = leader.report.as_ref();
    let follows = |member: &&Member| {
        // A member of an older release has no report, so only its connection counts.
        member.report.as_ref().is_none_or(|report| report.leader == Some(leader.id))
            && own.is_none_or(|own| !own.unreachable.contains(&member.id))
    };
    let count = answering().filter(follows).count();
    let leads = leader.error.is_none() && own.is_none_or(|own| own.role == Role::Leader);
    if leads && count >= majority {
        Standing::Led(leader, count)
    } else {
        Standing::Unconfirmed(leader)
    }
}

/// The member that asks the others, or the demo.
pub fn asker(seen: &Observation) -> String {
    seen.member(seen.cluster.viewpoint).map_or_else(|| "the demo".into(), name)
}

pub fn no_answer(seen: &Observation, silent: &[&Member]) -> String {
    let verb = if silent.len() == 1 { "does" } else { "do" };
    format!("{} {verb} not respond to {}", names(silent), asker(seen))
}

/// Whether `from` says that it cannot reach `to`.
pub fn misses(cluster: &Cluster, from: &Member, to: &Member) -> bool {
    let is_listed = from.report.as_ref().is_some_and(|it| it.unreachable.contains(&to.id));
    is_listed || (from.id == cluster.viewpoint && to.error.is_some())
}
