//! Decides whether the members of `--initial-cluster`, the founders, begin a cluster.
//!
//! Only the founder with the first name decides, and only when all answer that they are empty. Its
//! data directory records the decision. The others follow when they find it running, and get a
//! restored state from it through Raft. So no two members can restore different moments.

use coracle_core::api::coraclepb::{FoundBackup, Newcomer};
use coracle_core::api::etcdserverpb::Member;
use coracle_tools::utl::shell_word;

use super::reason::{describe, restore};
use super::{BackupAnswer, BackupEnd, Flags, Learned, Listing, PeerAnswer};
use super::{Reason, Received, Step, Table, Witness};

/// The reasons for a wait. There are none while an answer is outstanding.
type Objections = Vec<Reason>;

pub(super) fn decide(flags: &Flags, learned: &Learned) -> Step {
    attempt(flags, learned).unwrap_or_else(|reasons| Step::Wait(Reason::most_important(reasons)))
}

fn attempt(flags: &Flags, learned: &Learned) -> Result<Step, Objections> {
    let mut tables = flags.other_founders().filter_map(|it| learned.table_at(&it.peer_ur_ls));
    let begun = tables.find(|table| table.own.is_some());
    let founders = expect_founders(flags, learned, begun);
    // The witnesses of a cluster that has just begun are its other founders.
    let is_fellow = |it: &Witness| begun.is_some_and(|table| table.has(it.id, &it.peer_urls));
    let awaited = learned.awaited().filter(|witness| !is_fellow(witness));
    if let Some(reason) = Reason::former_cluster(flags, awaited) {
        let mut reasons = founders.err().unwrap_or_default();
        reasons.extend(learned.has_heard_all(flags).then_some(reason));
        return Err(reasons);
    }
    founders?;
    if flags.other_founders().next().is_some() {
        let urls = flags.peer_urls.join(",");
        match learned.peers.get(&flags.peer_urls).ok_or_else(Vec::new)? {
            PeerAnswer::Itself(_) => {}
            PeerAnswer::Silent(cause) => {
                return Err(vec![Reason::CannotReachItself { urls, cause: cause.clone() }]);
            }
            _ => return Ok(Step::Exit(Reason::Twin(urls))),
        }
    }
    let first = &flags.founders[0];
    let decides = Some(first.id) == flags.founder_id;
    match begun {
        Some(table) => follow(flags, learned, table, decides),
        None if decides => begin(flags, learned),
        None if learned.listened < 2 * flags.peer_calls_within => Err(Vec::new()),
        // The first member waits for this one's backup.
        None if matches!(learned.backup, Some(BackupAnswer::Unavailable(_))) => {
            backup_end(flags, learned).map(|_| Step::Wait(None))
        }
        None => Err(vec![Reason::FirstBegins(describe(first))]),
    }
}

/// Fails unless each other founder is empty, or belongs to the cluster that has `begun` and waits
/// for the first start of this member.
fn expect_founders(
    flags: &Flags,
    learned: &Learned,
    begun: Option<&Table>,
) -> Result<(), Objections> {
    let mut reasons = Vec::new();
    for founder in flags.other_founders() {
        let member = describe(founder);
        reasons.push(match learned.peers.get(&founder.peer_ur_ls).ok_or_else(Vec::new)? {
            PeerAnswer::Silent(cause) => Reason::NotEmpty { member, cause: cause.clone() },
            PeerAnswer::Itself(newcomer) | PeerAnswer::Empty(newcomer) => {
                match other_flags(flags, founder, newcomer) {
                    Some(difference) => Reason::OtherFlags { member, difference },
                    None if begun.is_some() || newcomer.awaited.is_empty() => continue,
                    None => Reason::FounderWaits { member, awaited: newcomer.awaited.join(", ") },
                }
            }
            PeerAnswer::Running(table) => {
                // A member that has restarted before its first entry has an empty table.
                let is_awaited = table.awaits(flags) || table.response.members.is_empty();
                let cluster_id = table.response.cluster_id;
                let is_begun = begun.is_some_and(|it| it.response.cluster_id == cluster_id);
                if is_awaited && is_begun && !table.response.refuses_clients {
                    continue;
                }
                return Err(vec![Reason::HasData(member)]);
            }
        });
    }
    if reasons.is_empty() { Ok(()) } else { Err(reasons) }
}

fn other_flags(flags: &Flags, founder: &Member, answer: &Newcomer) -> Option<String> {
    if answer.name != founder.name {
        Some(format!("has --name={}", answer.name))
    } else if answer.founders != flags.cluster_id {
        Some("has a different --initial-cluster or --initial-cluster-token".to_owned())
    } else if answer.starts_from_snapshot != flags.starts_from_snapshot {
        Some("differs from this member in --start-from-snapshot".to_owned())
    } else {
        let differs = answer.starts_from_backup != flags.starts_from_backup;
        differs.then(|| "differs from this member in --start-from-backup".to_owned())
    }
}

fn follow(
    flags: &Flags,
    learned: &Learned,
    table: &Table,
    decides: bool,
) -> Result<Step, Objections> {
    let cluster_id = table.response.cluster_id;
    let is_empty_cluster = cluster_id == flags.cluster_id;
    if decides && !is_empty_cluster {
        return Err(vec![Reason::RestoredWithoutLeader]);
    }
    // The running member may have been down since the cluster's first seconds.
    let has_worked = match &learned.backup {
        // A handover has resolved that.
        Some(BackupAnswer::Ambiguous { clusters, .. }) if !is_empty_cluster => {
            clusters.contains(&cluster_id)
        }
        _ => backup_end(flags, learned)?.is_some_and(|end| end.cluster_id == cluster_id),
    };
    if has_worked {
        return Err(vec![Reason::HasData(format!("cluster {cluster_id:x}"))]);
    }
    if is_empty_cluster && flags.may_begin_empty {
        return Ok(Step::Follow(None));
    }
    let record = table.own.clone().expect("the table awaits this member");
    Ok(Step::Follow(Some(Box::new(Listing { table: table.response.clone(), record }))))
}

fn begin(flags: &Flags, learned: &Learned) -> Result<Step, Objections> {
    if let Some(caller) = learned.former_peers(flags).next() {
        let reason = Reason::Called(Witness::calling(caller).to_string());
        return Err(Vec::from_iter(learned.has_heard_all(flags).then_some(reason)));
    }
    // `admission` reports a URL that is not vacant.
    let is_silent = flags.join_urls.iter().all(|url| learned.is_vacant(url));
    if learned.listened < flags.peer_calls_within || !is_silent {
        return Err(Vec::new());
    }
    if learned.received == Received::Handover {
        return Ok(Step::Import);
    }
    let end = backup_end(flags, learned)?;
    if end.is_none() && learned.staged.is_some() {
        return Err(vec![Reason::BackupDisappeared]);
    }
    let former = learned.staged.iter().flat_map(|staged| &staged.former_members);
    let former = Vec::from_iter(former.filter(|member| member.peer_ur_ls != flags.peer_urls));
    expect_empty(flags, learned, &former)?;
    for member in flags.other_founders().chain(former) {
        if let PeerAnswer::Empty(other) = &learned.peers[&member.peer_ur_ls] {
            expect_newest(end.map(|end| end.found).unwrap_or_default(), other)?;
        }
    }
    match (end, &learned.staged) {
        (Some(end), Some(staged)) if staged.found == end.found => Ok(Step::Restore),
        (Some(_), _) => Ok(Step::Stage),
        (None, _) if flags.starts_from_snapshot => match learned.received {
            Received::Nothing => {
                Err(vec![Reason::NeedsSnapshot { data_dir: shell_word(&flags.data_dir) }])
            }
            _ => Ok(Step::Import),
        },
        (None, _) if !flags.may_begin_empty => Err(vec![Reason::EmptyForbidden]),
        (None, _) => match &flags.etcds_data {
            Some(folder) => Err(vec![Reason::EtcdsData(folder.clone())]),
            None => Ok(Step::Begin),
        },
    }
}

fn backup_end(flags: &Flags, learned: &Learned) -> Result<Option<BackupEnd>, Objections> {
    match &learned.backup {
        _ if !flags.starts_from_backup => Ok(None),
        None => Err(Vec::new()),
        Some(BackupAnswer::Missing) => Ok(None),
        Some(BackupAnswer::End(end)) => Ok(Some(*end)),
        Some(BackupAnswer::Ambiguous { cause, .. }) => {
            Err(vec![Reason::backup_unusable(flags, cause.clone(), "--history=GENERATION")])
        }
        Some(BackupAnswer::Unavailable(it)) => Err(vec![Reason::BackupUnavailable(it.clone())]),
    }
}

/// Fails unless the `former` members of the backed-up cluster are empty.
fn expect_empty(flags: &Flags, learned: &Learned, former: &[&Member]) -> Result<(), Objections> {
    for member in former {
        let cause = match learned.peers.get(&member.peer_ur_ls).ok_or_else(Vec::new)? {
            PeerAnswer::Itself(_) | PeerAnswer::Empty(_) => continue,
            PeerAnswer::Running(_) => {
                return Err(vec![Reason::BackupInUse(describe(member))]);
            }
            PeerAnswer::Silent(cause) => cause.clone(),
        };
        let (member, restore) = (describe(member), restore(flags));
        return Err(vec![Reason::BackupLists { member, cause, restore }]);
    }
    Ok(())
}

/// Fails if the `other` member may see more of the backup than this one, which has found `own`. If
/// each machine has its own folder, only that of the last writer is complete.
fn expect_newest(own: FoundBackup, other: &Newcomer) -> Result<(), Objections> {
    match other.backup {
        None if !other.starts_from_backup => Ok(()),
        None => Err(vec![Reason::BackupUnread(other.name.clone())]),
        Some(found) if found == FoundBackup::default() => Ok(()),
        Some(found) if found.history == own.history && found.index <= own.index => Ok(()),
        Some(_) => Err(vec![Reason::SeesMoreBackup(other.name.clone())]),
    }
}
