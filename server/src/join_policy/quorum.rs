//! Determines from the probe results whether a cluster has lost its quorum, and which voter is
//! down.

use coracle_core::api::etcdserverpb::Member;

use super::reason::{ctl_command, describe_member, name_or_id, remove_command};
use super::{
    BlockedReason, ClientProbeResult, JoinFlags, MemberTableView, PeerProbeResult, ProbeResults,
};

#[derive(Clone, Copy, PartialEq)]
enum MemberPresence {
    /// The member is running with the cluster's data.
    Running,
    /// The process at the member's URL reports that it does not have the cluster's data.
    DataLost,
    /// The member is running with the data of another cluster, which the operator may want to keep.
    Replaced,
    Unreachable,
    NotProbed,
}

fn presence(results: &ProbeResults, table: &MemberTableView, member: &Member) -> MemberPresence {
    if table.own_record.as_ref().is_some_and(|own| own.id == member.id) {
        return MemberPresence::DataLost;
    }
    match results.peers.get(&member.peer_ur_ls) {
        None => MemberPresence::NotProbed,
        Some(PeerProbeResult::Unreachable(_)) => MemberPresence::Unreachable,
        Some(PeerProbeResult::Running(peer_table)) if !peer_table.response.refuses_clients => {
            match peer_table.is_same_cluster(table) {
                true => MemberPresence::Running,
                false => MemberPresence::Replaced,
            }
        }
        Some(_) => MemberPresence::DataLost,
    }
}

/// Advises `--force-new-cluster`, which removes all other members, if the responses of a member
/// with data prove quorum loss. Unreachable voters alone are no proof, because the fault may be in
/// this member's network.
pub(super) fn quorum_loss_advice(
    flags: &JoinFlags,
    results: &ProbeResults,
) -> Option<BlockedReason> {
    if results.quorum_tables().next().is_some() {
        return None;
    }
    let is_leaderless = |it: &ClientProbeResult| {
        matches!(it, ClientProbeResult::NoQuorum { has_no_leader: true, .. })
    };
    let is_confirmed = results.clients.values().any(is_leaderless);
    results.configured_tables(flags).filter(|table| !table.response.refuses_clients).find_map(
        |table| {
            let with = |wanted: &[MemberPresence]| {
                let members = table.response.members.iter();
                Vec::from_iter(members.filter(|it| wanted.contains(&presence(results, table, it))))
            };
            let voters = |members: &[&Member]| members.iter().filter(|it| !it.is_learner).count();
            let all = table.response.members.iter().filter(|it| !it.is_learner).count();
            let (lost, mut missing) = (
                with(&[MemberPresence::DataLost]),
                with(&[MemberPresence::DataLost, MemberPresence::Unreachable]),
            );
            missing.retain(|member| !member.is_learner);
            let is_lost = 2 * voters(if is_confirmed { &missing } else { &lost }) >= all;
            let survivors = with(&[MemberPresence::Running]);
            if let ([one, ..], [other, ..]) =
                (&survivors[..], &with(&[MemberPresence::Replaced])[..])
            {
                return Some(BlockedReason::PartlyRestored {
                    one: name_or_id(one),
                    other: name_or_id(other),
                });
            }
            let names =
                |members: &[&Member]| Vec::from_iter(members.iter().copied().map(name_or_id));
            let chosen = match survivors[..] {
                [] => return None,
                [only] => name_or_id(only),
                _ => "the one with the highest Raft index".to_owned(),
            };
            let (survivors, missing) =
                (names(&survivors).join(" or "), names(&missing).join(" and "));
            is_lost.then_some(BlockedReason::QuorumLost { survivors, missing, chosen })
        },
    )
}

/// Why the cluster at `url` has rejected `member add` with `cause`.
pub(crate) fn add_failure_reason(
    results: &ProbeResults,
    url: &str,
    cause: String,
    is_unhealthy: bool,
) -> BlockedReason {
    let table = results.quorum_tables().find(|(at, _)| *at == url).map(|(_, table)| table);
    let down = table.filter(|_| is_unhealthy).and_then(|table| {
        let is_down = |it: &&Member| {
            !it.is_learner && presence(results, table, it) == MemberPresence::Unreachable
        };
        table.other_members().find(is_down)
    });
    match down {
        Some(it) => BlockedReason::VoterDown {
            member: describe_member(it),
            remove: remove_command(it, url),
        },
        None => BlockedReason::NotAdded { cause, diagnose: ctl_command("diagnose", url) },
    }
}
