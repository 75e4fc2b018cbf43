//! Conditions about the result of a repair: the applications, and the health of the cluster. Their
//! sentences name symptoms, and no causes.

use coracle_core::trace::Role;
use coracle_lab::protocol::{ClientStatus, ClientView, Condition as State, Lab, NodeView};

use super::miss::{Check, Miss, counted, shown};
use super::nodes::up;
use crate::condition::{Applications, Condition};

/// A member that has applied this many entries fewer than the leader is still catching up.
const LAG_MAX: u64 = 5;

pub(super) fn holds(wanted: &Condition, lab: &Lab) -> Check {
    wanted.applications.map_or(Ok(()), |wanted| applications(wanted, lab))?;
    wanted.healthy.map_or(Ok(()), |least| health(least.into(), lab).map_err(Miss::State))
}

fn applications(wanted: Applications, lab: &Lab) -> Check {
    let mut all = lab.clients.iter().filter(|client| client.does.is_application());
    let status = match wanted {
        Applications::Served => {
            let suffers =
                |it: &&ClientView| it.condition != State::Up || it.status != ClientStatus::Served;
            return match (all.clone().next(), all.find(suffers)) {
                (None, _) => Err(Miss::Goal),
                (_, None) => Ok(()),
                (_, Some(client)) => {
                    let name = shown(client.name.as_bytes());
                    let verb =
                        if client.condition == State::Up { "working yet" } else { "running" };
                    Err(Miss::State(format!("The application {name} is not {verb}.")))
                }
            };
        }
        Applications::Failing => ClientStatus::Failing,
        Applications::Lost => ClientStatus::Lost,
        Applications::Stale => ClientStatus::Stale,
    };
    if all.any(|client| client.status == status) { Ok(()) } else { Err(Miss::Goal) }
}

/// Checks the members that the leader counts, so that machines outside of the cluster do not
/// matter.
fn health(least: usize, lab: &Lab) -> Result<(), String> {
    let leaders = up(lab).filter(|node| node.role == Role::Leader);
    let leader = leaders.max_by_key(|node| node.term).ok_or("The cluster has no leader.")?;
    let works = |member: &u64| {
        let follows = |node: &NodeView| {
            let is_current = node.term == leader.term && node.applied + LAG_MAX >= leader.applied;
            node.member == *member && node.leader == Some(leader.id) && is_current
        };
        up(lab).any(follows)
    };
    let is_heard = |member: &u64| {
        let node = up(lab).find(|node| node.member == *member).map(|node| node.id);
        let ways = [(Some(leader.id), node), (node, Some(leader.id))];
        !lab.links.iter().any(|it| it.cut && ways.contains(&(Some(it.from), Some(it.to))))
    };
    if !leader.voters.iter().all(|member| works(member) && is_heard(member)) {
        return Err("Not every member is running and following the leader.".to_owned());
    }
    if leader.voters.len() < least {
        let voters = counted(leader.voters.len(), "voter");
        return Err(format!("The cluster has only {voters}."));
    }
    match up(lab).any(|node| leader.voters.contains(&node.member) && node.refusal.is_some()) {
        true => Err("A member is rejecting writes.".to_owned()),
        false => Ok(()),
    }
}
