//! The sentence above a real cluster. It says only what the reports show: a member that does not
//! answer may still work, and a member in a minority knows nothing about the others.

use coracle_api::console::{Member, Process};
use coracle_ctl::findings::observation::Observation;
use coracle_ctl::findings::standing::{Standing, asker, no_answer, standing, voters};
use coracle_lab::outlook::{Outlook, outlook};
use coracle_lab::protocol::{Condition, Lab, NodeView};
use coracle_web::words::node_first;
use coracle_web::words::situation::situation;

use super::{name, names};

pub(crate) fn caption(seen: &Observation, lab: &Lab) -> String {
    let is_known = |member: &Member| match member.process {
        Some(Process::Running(_)) | None => member.report.is_some(),
        Some(_) => true,
    };
    let refusing = seen.reports().filter(|(_, report)| report.refuses_clients);
    let refusing: Vec<_> = refusing.map(|(member, _)| member).collect();
    if !refusing.is_empty() {
        let verb = if refusing.len() == 1 { "refuses" } else { "refuse" };
        let refusal = format!("{} {verb} reads and writes", names(&refusing));
        return format!("The members have different data: {refusal}. {}", verdict(seen));
    }
    // The demo knows all processes and links, as the laboratory does.
    if seen.is_demo() && seen.cluster.members.iter().all(is_known) {
        let cut_off = cut_off(lab);
        return situation(lab) + &if cut_off.is_empty() { lagging(seen) } else { cut_off };
    }
    let mut caption = verdict(seen);
    let silent: Vec<_> = seen.cluster.members.iter().filter(|it| it.error.is_some()).collect();
    if !silent.is_empty() {
        caption += &format!(" {}.", no_answer(seen, &silent));
    }
    caption + &lagging(seen)
}

fn lagging(seen: &Observation) -> String {
    let late: Vec<_> = seen.members().filter_map(|(it, trend)| trend.lag.map(|_| it)).collect();
    match late.len() {
        0 => String::new(),
        1 => format!(" {} lags: requests to it can time out.", names(&late)),
        _ => format!(" {} lag: requests to them can time out.", names(&late)),
    }
}

/// Names the running nodes without any link, while the others have a majority.
fn cut_off(lab: &Lab) -> String {
    if matches!(outlook(lab), Outlook::Blocked { .. }) {
        return String::new();
    }
    let is_alone = |node: &&NodeView| {
        let cuts = lab.links.iter().filter(|way| way.from == node.id && way.cut).count();
        node.condition == Condition::Up && cuts > 0 && cuts + 1 == lab.nodes.len()
    };
    let sentence = |node: &NodeView| {
        let node = node_first(node.id);
        format!(" {node} is cut off and reaches no majority: writes through it fail.")
    };
    lab.nodes.iter().filter(is_alone).map(sentence).collect()
}

fn verdict(seen: &Observation) -> String {
    let (count, asker) = (voters(seen).count(), asker(seen));
    match standing(seen) {
        Standing::Minority(reached) if seen.is_demo() => {
            format!("Only {reached} of {count} voting members can be reached: that is no majority.")
        }
        Standing::Minority(reached) => format!(
            "{asker} reaches no majority, only {reached} of {count} voting members: writes through \
             it can fail. It cannot tell whether the others still work."
        ),
        Standing::Leaderless => "No member reports a leader: writes wait for an election.".into(),
        Standing::Unconfirmed(leader) => format!(
            "{} was the last known leader, but no majority confirms it now: writes may fail.",
            name(leader)
        ),
        Standing::Led(leader, followers) => {
            let term = seen.reports().filter(|(_, it)| it.leader == Some(leader.id));
            let term = term.map(|(_, report)| report.term).max().unwrap_or(0);
            let writes = writes(seen, leader, followers);
            format!("{} is the leader of term {term}. {writes}", name(leader))
        }
    }
}

fn writes(seen: &Observation, leader: &Member, followers: usize) -> String {
    let count = voters(seen).count();
    let is_stalled = |member: &Member| {
        let limit = u64::from(seen.cluster.election_ms);
        member.report.as_ref().is_some_and(|report| report.disk.stalled_ms > limit)
    };
    let stalled = voters(seen).filter(|member| is_stalled(member)).count();
    let own = seen.member(seen.cluster.viewpoint).and_then(|member| member.report.as_ref());
    let reason = match count {
        _ if seen.has_alarm("CORRUPT") => {
            return "The alarm CORRUPT is raised: writes are refused.".into();
        }
        _ if seen.has_alarm("NOSPACE") => {
            return "The database is out of space (NOSPACE): puts are refused.".into();
        }
        _ if is_stalled(leader) || followers.saturating_sub(stalled) <= count / 2 => {
            return "A disk does not finish its write: writes may fail.".into();
        }
        1 => "It is the only voting member".into(),
        _ if followers == count => format!("It reaches all {count} voting members"),
        _ => format!("It reaches {followers} of {count} voting members, a majority"),
    };
    match own.is_some_and(|own| own.leader != Some(leader.id)) {
        true => format!("{reason}: writes work, but not through {}.", asker(seen)),
        false => format!("{reason}: writes work."),
    }
}
