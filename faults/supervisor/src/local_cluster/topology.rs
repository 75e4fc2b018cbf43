//! Names the cluster's members and copies, and says what state their links are in.

use anyhow::Result;

use super::LocalCluster;
use super::clients::ClientRelays;
use super::faults::{MemberCondition, rejection_error};
use super::members::MemberStage;

impl LocalCluster {
    pub(crate) fn condition(&self, index: usize, leader: Option<usize>) -> MemberCondition {
        let others = self.members.len() - 1;
        let cut = (0..=others).filter(|other| self.network.link(index, *other).partition.is_some());
        match cut.count() {
            _ if self.members[index].stage() == MemberStage::Down => MemberCondition::Down,
            _ if self.members[index].is_frozen() => MemberCondition::Frozen,
            0 => MemberCondition::Running,
            count if count == others => MemberCondition::Isolated,
            _ if leader.is_some_and(|it| self.are_connected(index, it)) => MemberCondition::Running,
            _ => MemberCondition::Partitioned,
        }
    }

    /// A member's endpoint for the first copy of the program, or its direct endpoint in the demo.
    pub(super) fn endpoint(&self, index: usize) -> String {
        let relay = self.clients.iter().flat_map(|it| it.relays(Some(0), Some(index))).next();
        self.members[index]
            .scheme
            .url(relay.map_or(self.members[index].client_port, |relay| relay.port))
    }

    /// The index of the member that `given` names. `follower` resolves to a member that is not in
    /// `taken`.
    pub(super) async fn resolve_member(&self, given: &str, taken: &[usize]) -> Result<usize> {
        if matches!(given, "leader" | "follower") {
            let leader =
                self.leader().await.map_err(|error| rejection_error(error.to_string()))?.index;
            let follows = |index: &usize| {
                *index != leader && !taken.contains(index) && self.are_connected(*index, leader)
            };
            return match given {
                "leader" => Ok(leader),
                _ => (0..self.members.len()).find(follows).ok_or_else(|| {
                    rejection_error("no other member follows the leader; name a member instead")
                }),
            };
        }
        let address = given.rsplit("://").next().unwrap_or(given).trim_end_matches('/');
        let port = address.strip_prefix("127.0.0.1:").or(address.strip_prefix("localhost:"));
        let port = port.and_then(|port| port.parse().ok());
        let found = self.members.iter().find(|member| {
            let relays = self.clients.iter().flat_map(|it| it.relays(None, Some(member.index)));
            let mut ports = relays.map(|relay| relay.port).chain([member.client_port]);
            member.name == given || ports.any(|own| Some(own) == port)
        });
        found.map(|member| member.index).ok_or_else(|| {
            let names = self.names(0..self.members.len());
            rejection_error(format!(
                "{given:?} is not a member; use leader, follower, {names} or a member's endpoint"
            ))
        })
    }

    pub(super) async fn resolve_optional(&self, given: Option<String>) -> Result<Option<usize>> {
        match given {
            Some(given) => self.resolve_member(&given, &[]).await.map(Some),
            None => Ok(None),
        }
    }

    pub(super) fn names(&self, indexes: impl IntoIterator<Item = usize>) -> String {
        Vec::from_iter(indexes.into_iter().map(|index| &*self.members[index].name)).join(", ")
    }

    pub(crate) fn clients(&self) -> Result<&ClientRelays> {
        self.clients.as_ref().ok_or_else(|| {
            rejection_error(
                "the demo has only the members' faults; use `coracle test` for this one",
            )
        })
    }

    /// Converts the 1-based number of a program copy to its index.
    pub(super) fn copy_index(&self, number: Option<usize>) -> Result<Option<usize>> {
        let copies = self.clients()?.copy_count;
        match number {
            Some(number) if !(1..=copies).contains(&number) => Err(rejection_error(format!(
                "there is no copy {number}; this run has --copies={copies}, numbered from 1"
            ))),
            _ => Ok(number.map(|number| number - 1)),
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        let relays = self.clients.iter().flat_map(|clients| clients.relays(None, None));
        let members = 0..self.members.len();
        relays.clone().all(|relay| !relay.link().is_isolated)
            && members
                .clone()
                .all(|one| members.clone().all(|other| self.are_connected(one, other)))
    }
}
