//! Tells from the answers whether a cluster has lost its majority, and which voter is down.

use coracle_core::api::etcdserverpb::Member;

use super::reason::{ctl, describe, name, removal};
use super::{ClientAnswer, Flags, Learned, PeerAnswer, Reason, Table};

#[derive(Clone, Copy, PartialEq)]
enum Presence {
    /// It runs with the cluster's data.
    Running,
    /// The process at its URL answers that it does not have that data.
    Lost,
    /// It runs with the data of another cluster, which may be the one to keep.
    Replaced,
    Silent,
    NotAsked,
}

fn presence(learned: &Learned, table: &Table, member: &Member) -> Presence {
    if table.own.as_ref().is_some_and(|own| own.id == member.id) {
        return Presence::Lost;
    }
    match learned.peers.get(&member.peer_ur_ls) {
        None => Presence::NotAsked,
        Some(PeerAnswer::Silent(_)) => Presence::Silent,
        Some(PeerAnswer::Running(its)) if !its.response.refuses_clients => {
            match its.is_of_same_cluster(table) {
                true => Presence::Running,
                false => Presence::Replaced,
            }
        }
        Some(_) => Presence::Lost,
    }
}

/// The advice to force a new cluster, which removes all other members. It needs a member with data
/// whose answers show that it has no majority. Silent voters alone do not show that: the fault may
/// be in this member's network.
pub(super) fn lost_majority(flags: &Flags, learned: &Learned) -> Option<Reason> {
    if learned.majorities().next().is_some() {
        return None;
    }
    let is_leaderless =
        |it: &ClientAnswer| matches!(it, ClientAnswer::Minority { has_no_leader: true, .. });
    let is_confirmed = learned.clients.values().any(is_leaderless);
    learned.named_tables(flags).filter(|table| !table.response.refuses_clients).find_map(|table| {
        let with = |wanted: &[Presence]| {
            let members = table.response.members.iter();
            Vec::from_iter(members.filter(|it| wanted.contains(&presence(learned, table, it))))
        };
        let voters = |members: &[&Member]| members.iter().filter(|it| !it.is_learner).count();
        let all = table.response.members.iter().filter(|it| !it.is_learner).count();
        let (lost, mut missing) =
            (with(&[Presence::Lost]), with(&[Presence::Lost, Presence::Silent]));
        missing.retain(|member| !member.is_learner);
        let is_lost = 2 * voters(if is_confirmed { &missing } else { &lost }) >= all;
        let survivors = with(&[Presence::Running]);
        if let ([one, ..], [other, ..]) = (&survivors[..], &with(&[Presence::Replaced])[..]) {
            return Some(Reason::PartlyRestored { one: name(one), other: name(other) });
        }
        let names = |members: &[&Member]| Vec::from_iter(members.iter().copied().map(name));
        let chosen = match survivors[..] {
            [] => return None,
            [only] => name(only),
            _ => "the one with the highest Raft index".to_owned(),
        };
        let (survivors, missing) = (names(&survivors).join(" or "), names(&missing).join(" and "));
        is_lost.then_some(Reason::LostMajority { survivors, missing, chosen })
    })
}

/// Why the cluster at `url` has rejected `member add` with `cause`.
pub(crate) fn not_added(learned: &Learned, url: &str, cause: String, is_unhealthy: bool) -> Reason {
    let table = learned.majorities().find(|(at, _)| *at == url).map(|(_, table)| table);
    let down = table.filter(|_| is_unhealthy).and_then(|table| {
        let is_down =
            |it: &&Member| !it.is_learner && presence(learned, table, it) == Presence::Silent;
        table.others().find(is_down)
    });
    match down {
        Some(it) => Reason::VoterDown { member: describe(it), remove: removal(it, url) },
        None => Reason::NotAdded { cause, diagnose: ctl("diagnose", url) },
    }
}
