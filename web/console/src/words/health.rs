//! Says whether writes work in a real cluster. It says only what the reports show: a member that
//! does not answer may still work, and a member in a minority knows nothing about the others.

use coracle_api::console::{Member, ProcessState};
use coracle_ctl::findings::leadership::{
    LeaderStatus, leader_status, no_response_title, requester_name, voters,
};
use coracle_ctl::findings::observation::Observation;
use coracle_lab::outlook::{WriteOutlook, write_outlook};
use coracle_lab::protocol::{Condition, Lab, NodeView};
use coracle_web::strings::situation::{for_members, split_verdict};

use super::{member_name, member_names};

const MAY_FAIL: &str = "Writes may fail.";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Health {
    /// A few words, such as "Writes work."
    pub(crate) verdict: String,
    pub(crate) reason: String,
}

impl Health {
    fn new(verdict: impl Into<String>, reason: impl Into<String>) -> Health {
        Health { verdict: verdict.into(), reason: reason.into() }
    }

    pub(crate) fn text(&self) -> String {
        format!("{} {}", self.verdict, self.reason)
    }

    /// For a report after which the server has stopped answering.
    pub(crate) fn outdated(&self) -> Health {
        let reason = format!("The last report was: {}", self.text());
        Health::new("The current state is unknown.", reason)
    }
}

pub(crate) fn health(seen: &Observation, lab: &Lab) -> Health {
    let is_known = |member: &Member| match member.process {
        Some(ProcessState::Running(_)) | None => member.report.is_some(),
        Some(_) => true,
    };
    let refusing = seen.reports().filter(|(_, report)| report.refuses_clients);
    let refusing: Vec<_> = refusing.map(|(member, _)| member).collect();
    if !refusing.is_empty() {
        let verb = if refusing.len() == 1 { "rejects" } else { "reject" };
        let reason = format!("{} {verb} reads and writes. ", member_names(&refusing));
        return Health::new("The members' data has diverged.", reason + &verdict(seen).text());
    }
    // The demo knows all processes and links, as the laboratory does.
    if seen.is_demo() && seen.cluster.members.iter().all(is_known) {
        let names: Vec<String> = seen.cluster.members.iter().map(member_name).collect();
        let cut_off = cut_off(lab, &names);
        let text =
            for_members(lab, &names) + &if cut_off.is_empty() { lagging(seen) } else { cut_off };
        let (verdict, reason) = split_verdict(&text);
        return Health::new(verdict, reason.trim_start());
    }
    let mut health = verdict(seen);
    let silent: Vec<_> = seen.cluster.members.iter().filter(|it| it.error.is_some()).collect();
    if !silent.is_empty() {
        health.reason += &format!(" {}.", no_response_title(seen, &silent));
    }
    health.reason += &lagging(seen);
    health
}

fn lagging(seen: &Observation) -> String {
    let late: Vec<_> = seen.members().filter_map(|(it, trend)| trend.lag.map(|_| it)).collect();
    match late.len() {
        0 => String::new(),
        1 => format!(" {} is lagging: requests to it may time out.", member_names(&late)),
        _ => format!(" {} are lagging: requests to them may time out.", member_names(&late)),
    }
}

/// Names the running nodes without any link, while the others have a majority.
fn cut_off(lab: &Lab, names: &[String]) -> String {
    if matches!(write_outlook(lab), WriteOutlook::NoQuorum { .. }) {
        return String::new();
    }
    let is_alone = |node: &NodeView| {
        let cuts = lab.links.iter().filter(|way| way.from == node.id && way.cut).count();
        node.condition == Condition::Up && cuts > 0 && cuts + 1 == lab.nodes.len()
    };
    let isolated = lab.nodes.iter().zip(names).filter(|(node, _)| is_alone(node));
    isolated.map(|(_, name)| format!(" {name} is isolated: writes through it fail.")).collect()
}

fn verdict(seen: &Observation) -> Health {
    let count = voters(seen).count();
    match leader_status(seen) {
        LeaderStatus::NoQuorum(reached) if seen.is_demo() => Health::new(
            MAY_FAIL,
            format!(
                "Only {reached} of {count} voting members are reachable, which is not a quorum."
            ),
        ),
        LeaderStatus::NoQuorum(reached) => Health::new(
            format!("Writes through {} may fail.", requester_name(seen)),
            format!(
                "It reaches only {reached} of {count} voting members, which is not a quorum, and \
                 cannot tell whether the others still work."
            ),
        ),
        LeaderStatus::Leaderless => {
            Health::new("Writes wait for an election.", "No member reports a leader.")
        }
        LeaderStatus::Unconfirmed(leader) => Health::new(
            MAY_FAIL,
            format!(
                "{} was the last known leader, but no majority confirms it now.",
                member_name(leader)
            ),
        ),
        LeaderStatus::Confirmed(leader, followers) => led(seen, leader, followers),
    }
}

fn led(seen: &Observation, leader: &Member, followers: usize) -> Health {
    let terms = seen.reports().filter(|(_, it)| it.leader == Some(leader.id));
    let term = terms.map(|(_, report)| report.term).max().unwrap_or(0);
    let leads = format!("{} leads in term {term}", member_name(leader));
    let count = voters(seen).count();
    let is_stalled = |member: &Member| {
        let limit = u64::from(seen.cluster.election_ms);
        member.report.as_ref().is_some_and(|report| report.disk.stalled_ms > limit)
    };
    let stalled = voters(seen).filter(|member| is_stalled(member)).count();
    let own = seen.member(seen.cluster.viewpoint).and_then(|member| member.report.as_ref());
    let despite = |verdict, cause| Health::new(verdict, format!("{cause}. {leads}."));
    let reach = match count {
        _ if seen.has_alarm("CORRUPT") => {
            return despite("Writes are rejected.", "The CORRUPT alarm is raised");
        }
        _ if seen.has_alarm("NOSPACE") => {
            return despite("Puts are rejected.", "The database is out of space (NOSPACE)");
        }
        _ if is_stalled(leader) || followers.saturating_sub(stalled) <= count / 2 => {
            return despite(MAY_FAIL, "A disk is stalled");
        }
        1 => "is the only voting member".into(),
        _ if followers == count => format!("reaches all {count} voting members"),
        _ => format!("reaches {followers} of {count} voting members, a majority"),
    };
    let verdict = match own.is_some_and(|own| own.leader != Some(leader.id)) {
        true => format!("Writes work, but not through {}.", requester_name(seen)),
        false => "Writes work.".to_owned(),
    };
    Health::new(verdict, format!("{leads}, and {reach}."))
}
