//! Evaluates conditions on application status and cluster health, for incident steps. The messages
//! describe symptoms without revealing causes.

use coracle_core::trace::Role;
use coracle_lab::protocol::{ClientStatus, ClientView, Condition as State, Lab, NodeView};

use super::mismatch::{CheckResult, Mismatch, abbreviate, pluralize};
use super::nodes::running_nodes;
use crate::condition::{ApplicationStatus, Condition};

/// A member whose applied index lags the leader's by more than this is still catching up.
const LAG_MAX: u64 = 5;

pub(super) fn check_service_health(expected: &Condition, lab: &Lab) -> CheckResult {
    expected.applications.map_or(Ok(()), |expected| check_applications(expected, lab))?;
    expected
        .healthy
        .map_or(Ok(()), |voters_min| check_health(voters_min.into(), lab).map_err(Mismatch::State))
}

fn check_applications(expected: ApplicationStatus, lab: &Lab) -> CheckResult {
    let mut all = lab.clients.iter().filter(|client| client.does.is_application());
    let status = match expected {
        ApplicationStatus::Served => {
            let is_failing =
                |it: &&ClientView| it.condition != State::Up || it.status != ClientStatus::Served;
            return match (all.clone().next(), all.find(is_failing)) {
                (None, _) => Err(Mismatch::Goal),
                (_, None) => Ok(()),
                (_, Some(client)) => {
                    let name = abbreviate(client.name.as_bytes());
                    let verb =
                        if client.condition == State::Up { "working yet" } else { "running" };
                    Err(Mismatch::State(format!("The application {name} is not {verb}.")))
                }
            };
        }
        ApplicationStatus::Failing => ClientStatus::Failing,
        ApplicationStatus::Lost => ClientStatus::Lost,
        ApplicationStatus::Stale => ClientStatus::Stale,
    };
    if all.any(|client| client.status == status) { Ok(()) } else { Err(Mismatch::Goal) }
}

/// Checks the health of the voters in the leader's membership, ignoring machines outside the
/// cluster.
fn check_health(voters_min: usize, lab: &Lab) -> Result<(), String> {
    let leaders = running_nodes(lab).filter(|node| node.role == Role::Leader);
    let leader = leaders.max_by_key(|node| node.term).ok_or("The cluster has no leader.")?;
    let works = |member: &u64| {
        let follows = |node: &NodeView| {
            let is_current = node.term == leader.term && node.applied + LAG_MAX >= leader.applied;
            node.member == *member && node.leader == Some(leader.id) && is_current
        };
        running_nodes(lab).any(follows)
    };
    let is_connected = |member: &u64| {
        let node = running_nodes(lab).find(|node| node.member == *member).map(|node| node.id);
        let directions = [(Some(leader.id), node), (node, Some(leader.id))];
        !lab.links.iter().any(|it| it.cut && directions.contains(&(Some(it.from), Some(it.to))))
    };
    if !leader.voters.iter().all(|member| works(member) && is_connected(member)) {
        return Err("Not every member is running and following the leader.".to_owned());
    }
    if leader.voters.len() < voters_min {
        let voters = pluralize(leader.voters.len(), "voter");
        return Err(format!("The cluster has only {voters}."));
    }
    match running_nodes(lab)
        .any(|node| leader.voters.contains(&node.member) && node.refusal.is_some())
    {
        true => Err("A member is rejecting writes.".to_owned()),
        false => Ok(()),
    }
}
