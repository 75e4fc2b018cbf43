//! The health summary, which says whether writes work in a real cluster. It claims only what the
//! reports show: an unresponsive member may still be working, and a member in a minority partition
//! knows nothing about the others.

use coracle_api::console::{Member, ProcessState};
use coracle_ctl::findings::leadership::{
    LeaderStatus, leader_status, no_response_title, requester_name, voters,
};
use coracle_ctl::findings::observation::Observation;
use coracle_lab::availability::{WritePrediction, predict_write};
use coracle_lab::protocol::{Condition, Lab, NodeView};
use coracle_web::strings::situation::{members_caption, split_verdict};

use super::{member_name, member_names};

const WRITES_MAY_FAIL: &str = "Writes may fail.";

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

    /// The summary to show once the server has stopped responding. It quotes `self` as the last
    /// known state.
    pub(crate) fn to_stale(&self) -> Health {
        let reason = format!("The last report was: {}", self.text());
        Health::new("The current state is unknown.", reason)
    }
}

pub(crate) fn health(observation: &Observation, lab: &Lab) -> Health {
    let is_known = |member: &Member| match member.process {
        Some(ProcessState::Running(_)) | None => member.report.is_some(),
        Some(_) => true,
    };
    let rejecting = observation.reports().filter(|(_, report)| report.refuses_clients);
    let rejecting: Vec<_> = rejecting.map(|(member, _)| member).collect();
    if !rejecting.is_empty() {
        let verb = if rejecting.len() == 1 { "rejects" } else { "reject" };
        let reason = format!("{} {verb} reads and writes. ", member_names(&rejecting));
        return Health::new(
            "The members' data has diverged.",
            reason + &health_from_reports(observation).text(),
        );
    }
    // Like the laboratory, the demo knows the state of all processes and links.
    if observation.is_demo() && observation.cluster.members.iter().all(is_known) {
        let names: Vec<String> = observation.cluster.members.iter().map(member_name).collect();
        let describe_isolated = describe_isolated(lab, &names);
        let text = members_caption(lab, &names)
            + &if describe_isolated.is_empty() {
                describe_lagging(observation)
            } else {
                describe_isolated
            };
        let (verdict, reason) = split_verdict(&text);
        return Health::new(verdict, reason.trim_start());
    }
    let mut health = health_from_reports(observation);
    let unresponsive: Vec<_> =
        observation.cluster.members.iter().filter(|it| it.error.is_some()).collect();
    if !unresponsive.is_empty() {
        health.reason += &format!(" {}.", no_response_title(observation, &unresponsive));
    }
    health.reason += &describe_lagging(observation);
    health
}

fn describe_lagging(observation: &Observation) -> String {
    let lagging: Vec<_> =
        observation.members().filter_map(|(it, trend)| trend.lag.map(|_| it)).collect();
    match lagging.len() {
        0 => String::new(),
        1 => format!(" {} is lagging: requests to it may time out.", member_names(&lagging)),
        _ => format!(" {} are lagging: requests to them may time out.", member_names(&lagging)),
    }
}

/// Describes the running nodes that are isolated from all peers, provided that the remaining nodes
/// have a quorum.
fn describe_isolated(lab: &Lab, names: &[String]) -> String {
    if matches!(predict_write(lab), WritePrediction::NoQuorum { .. }) {
        return String::new();
    }
    let is_isolated = |node: &NodeView| {
        let cuts = lab.links.iter().filter(|link| link.from == node.id && link.cut).count();
        node.condition == Condition::Up && cuts > 0 && cuts + 1 == lab.nodes.len()
    };
    let isolated = lab.nodes.iter().zip(names).filter(|(node, _)| is_isolated(node));
    isolated.map(|(_, name)| format!(" {name} is isolated: writes through it fail.")).collect()
}

fn health_from_reports(observation: &Observation) -> Health {
    let count = voters(observation).count();
    match leader_status(observation) {
        LeaderStatus::NoQuorum(reached) if observation.is_demo() => Health::new(
            WRITES_MAY_FAIL,
            format!(
                "Only {reached} of {count} voting members are reachable, which is not a quorum."
            ),
        ),
        LeaderStatus::NoQuorum(reached) => Health::new(
            format!("Writes through {} may fail.", requester_name(observation)),
            format!(
                "It reaches only {reached} of {count} voting members, which is not a quorum, and \
                 cannot tell whether the others still work."
            ),
        ),
        LeaderStatus::Leaderless => {
            Health::new("Writes wait for an election.", "No member reports a leader.")
        }
        LeaderStatus::Unconfirmed(leader) => Health::new(
            WRITES_MAY_FAIL,
            format!(
                "{} was the last known leader, but no majority confirms it now.",
                member_name(leader)
            ),
        ),
        LeaderStatus::Confirmed(leader, followers) => {
            health_with_leader(observation, leader, followers)
        }
    }
}

fn health_with_leader(observation: &Observation, leader: &Member, followers: usize) -> Health {
    let terms = observation.reports().filter(|(_, it)| it.leader == Some(leader.id));
    let term = terms.map(|(_, report)| report.term).max().unwrap_or(0);
    let leads = format!("{} leads in term {term}", member_name(leader));
    let count = voters(observation).count();
    let is_stalled = |member: &Member| {
        let limit = u64::from(observation.cluster.election_ms);
        member.report.as_ref().is_some_and(|report| report.disk.stalled_ms > limit)
    };
    let stalled = voters(observation).filter(|member| is_stalled(member)).count();
    let local =
        observation.member(observation.cluster.viewpoint).and_then(|member| member.report.as_ref());
    let with_problem = |verdict, cause| Health::new(verdict, format!("{cause}. {leads}."));
    let reach = match count {
        _ if observation.is_fenced() => {
            return with_problem("Clients are rejected.", "A standby has fenced this cluster");
        }
        _ if observation.lacks_primary() => {
            return with_problem("Writes fail.", "This standby does not follow its primary");
        }
        _ if observation.has_alarm("CORRUPT") => {
            return with_problem("Writes are rejected.", "The CORRUPT alarm is raised");
        }
        _ if observation.has_alarm("NOSPACE") && !observation.is_standby() => {
            return with_problem("Puts are rejected.", "The database is out of space (NOSPACE)");
        }
        _ if is_stalled(leader) || followers.saturating_sub(stalled) <= count / 2 => {
            return with_problem(WRITES_MAY_FAIL, "A disk is stalled");
        }
        1 => "is the only voting member".into(),
        _ if followers == count => format!("reaches all {count} voting members"),
        _ => format!("reaches {followers} of {count} voting members, a majority"),
    };
    let verdict = match local.is_some_and(|local| local.leader != Some(leader.id)) {
        true => format!("Writes work, but not through {}.", requester_name(observation)),
        false if observation.is_standby() => "Writes go to the primary.".to_owned(),
        false => "Writes work.".to_owned(),
    };
    Health::new(verdict, format!("{leads}, and {reach}."))
}
