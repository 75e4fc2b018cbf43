//! Says whether writes work in a real cluster. It says only what the reports show: a member that
//! does not answer may still work, and a member in a minority knows nothing about the others.

use coracle_api::console::{Member, Process};
use coracle_ctl::findings::observation::Observation;
use coracle_ctl::findings::standing::{Standing, asker, no_answer, standing, voters};
use coracle_lab::outlook::{Outlook, outlook};
use coracle_lab::protocol::{Condition, Lab, NodeView};
use coracle_web::words::node_first;
use coracle_web::words::situation::{situation, split};

use super::{name, names};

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
        Health::new("The present state is unknown.", reason)
    }
}

pub(crate) fn health(seen: &Observation, lab: &Lab) -> Health {
    let is_known = |member: &Member| match member.process {
        Some(Process::Running(_)) | None => member.report.is_some(),
        Some(_) => true,
    };
    let refusing = seen.reports().filter(|(_, report)| report.refuses_clients);
    let refusing: Vec<_> = refusing.map(|(member, _)| member).collect();
    if !refusing.is_empty() {
        let verb = if refusing.len() == 1 { "refuses" } else { "refuse" };
        let reason = format!("{} {verb} reads and writes. ", names(&refusing));
        return Health::new("The members have different data.", reason + &verdict(seen).text());
    }
    // The demo knows all processes and links, as the laboratory does.
    if seen.is_demo() && seen.cluster.members.iter().all(is_known) {
        let cut_off = cut_off(lab);
        let text = situation(lab) + &if cut_off.is_empty() { lagging(seen) } else { cut_off };
        let (verdict, reason) = split(&text);
        return Health::new(verdict, reason.trim_start());
    }
    let mut health = verdict(seen);
    let silent: Vec<_> = seen.cluster.members.iter().filter(|it| it.error.is_some()).collect();
    if !silent.is_empty() {
        health.reason += &format!(" {}.", no_answer(seen, &silent));
    }
    health.reason += &lagging(seen);
    health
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

fn verdict(seen: &Observation) -> Health {
    let count = voters(seen).count();
    match standing(seen) {
        Standing::Minority(reached) if seen.is_demo() => Health::new(
            MAY_FAIL,
            format!(
                "Only {reached} of {count} voting members can be reached: that is no majority."
            ),
        ),
        Standing::Minority(reached) => Health::new(
            format!("Writes through {} can fail.", asker(seen)),
            format!(
                "It reaches no majority, only {reached} of {count} voting members, and cannot tell \
                 whether the others still work."
            ),
        ),
        Standing::Leaderless => {
            Health::new("Writes wait for an election.", "No member reports a leader.")
        }
        Standing::Unconfirmed(leader) => Health::new(
            MAY_FAIL,
            format!("{} was the last known leader, but no majority confirms it now.", name(leader)),
        ),
        Standing::Led(leader, followers) => led(seen, leader, followers),
    }
}

fn led(seen: &Observation, leader: &Member, followers: usize) -> Health {
    let terms = seen.reports().filter(|(_, it)| it.leader == Some(leader.id));
    let term = terms.map(|(_, report)| report.term).max().unwrap_or(0);
    let leads = format!("{} leads in term {term}", name(leader));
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
            return despite("Writes are refused.", "The alarm CORRUPT is raised");
        }
        _ if seen.has_alarm("NOSPACE") => {
            return despite("Puts are refused.", "The database is out of space (NOSPACE)");
        }
        _ if is_stalled(leader) || followers.saturating_sub(stalled) <= count / 2 => {
            return despite(MAY_FAIL, "A disk does not finish its write");
        }
        1 => "is the only voting member".into(),
        _ if followers == count => format!("reaches all {count} voting members"),
        _ => format!("reaches {followers} of {count} voting members, a majority"),
    };
    let verdict = match own.is_some_and(|own| own.leader != Some(leader.id)) {
        true => format!("Writes work, but not through {}.", asker(seen)),
        false => "Writes work.".to_owned(),
    };
    Health::new(verdict, format!("{leads}, and {reach}."))
}
