//! Decides whether the initial members, those in `--initial-cluster`, bootstrap a cluster.
//!
//! Only the initial member whose name sorts first decides, and only when all report that they are
//! empty. Its data directory records the decision. The others join when they find it running, and
//! receive a restored state from it through Raft. So no two members can restore different points in
//! time. With `--force-bootstrap`, any initial member decides, because the first may be absent and
//! all empty clusters are equal.

use coracle_core::api::coraclepb::{FoundBackup, JoinerStatus};
use coracle_core::api::etcdserverpb::Member;
use coracle_tools::utl::shell_quote;

use super::reason::{describe_member, restore_command};
use super::{
    BackupEnd, BackupProbeResult, ClientProbeResult, JoinFlags, MemberListing, PeerProbeResult,
    ProbeResults,
};
use super::{BlockedReason, FormerPeer, JoinStep, MemberTableView, ReceivedState};

/// The reasons why the member must wait. Empty if it is only waiting for a probe or a timer.
type WaitReasons = Vec<BlockedReason>;

pub(super) fn decide(flags: &JoinFlags, results: &ProbeResults) -> JoinStep {
    try_decide(flags, results)
        .unwrap_or_else(|reasons| JoinStep::Wait(BlockedReason::most_important(reasons)))
}

fn try_decide(flags: &JoinFlags, results: &ProbeResults) -> Result<JoinStep, WaitReasons> {
    let mut tables =
        flags.other_initial_members().filter_map(|it| results.table_at(&it.peer_ur_ls));
    let bootstrapped = tables.find(|table| table.own_record.is_some());
    let initial_members = ensure_initial_members_ready(flags, results, bootstrapped);
    // Do not wait for former peers that are in the newly bootstrapped cluster: they are just the
    // other initial members.
    let is_initial_peer =
        |it: &FormerPeer| bootstrapped.is_some_and(|table| table.has_member(it.id, &it.peer_urls));
    let awaited = results.peers_with_data().filter(|peer| !is_initial_peer(peer));
    if let Some(reason) = BlockedReason::former_cluster(flags, awaited) {
        let mut reasons = initial_members.err().unwrap_or_default();
        reasons.extend(results.is_complete(flags).then_some(reason));
        return Err(reasons);
    }
    initial_members?;
    if flags.other_initial_members().next().is_some() {
        let urls = flags.peer_urls.join(",");
        match results.peers.get(&flags.peer_urls).ok_or_else(Vec::new)? {
            PeerProbeResult::Itself(_) => {}
            PeerProbeResult::Unreachable(cause) => {
                return Err(vec![BlockedReason::CannotReachItself { urls, cause: cause.clone() }]);
            }
            _ => return Ok(JoinStep::Exit(BlockedReason::DuplicateMember(urls))),
        }
    }
    if !bootstrapped.is_some_and(MemberTableView::has_had_leader) {
        ensure_destination_unused(flags, results)?;
    }
    let first = &flags.initial_members[0];
    let decides = Some(first.id) == flags.initial_member_id;
    match bootstrapped {
        Some(table) => join_bootstrapped(flags, results, table, decides),
        None if decides || flags.force_bootstrap => bootstrap_cluster(flags, results),
        None if results.listened_for < 2 * flags.peer_contact_timeout => Err(Vec::new()),
        // The deciding initial member is waiting for this member to read its backup, so report why
        // the backup is unavailable.
        None if matches!(results.backup, Some(BackupProbeResult::Unavailable(_))) => {
            latest_backup_state(flags, results).map(|_| JoinStep::Wait(None))
        }
        None => Err(vec![BlockedReason::AwaitingFirstMember(describe_member(first))]),
    }
}

fn ensure_destination_unused(flags: &JoinFlags, results: &ProbeResults) -> Result<(), WaitReasons> {
    if !flags.checks_destination() {
        return Ok(());
    }
    let result = results.destination.as_ref().ok_or_else(Vec::new)?;
    BlockedReason::destination(flags, result).map_or(Ok(()), |reason| Err(vec![reason]))
}

/// Fails unless every other initial member is empty, or belongs to the newly `bootstrapped` cluster
/// and is waiting for this member's first start.
fn ensure_initial_members_ready(
    flags: &JoinFlags,
    results: &ProbeResults,
    bootstrapped: Option<&MemberTableView>,
) -> Result<(), WaitReasons> {
    let mut reasons = Vec::new();
    for initial_member in flags.other_initial_members() {
        let member = describe_member(initial_member);
        reasons.push(match results.peers.get(&initial_member.peer_ur_ls).ok_or_else(Vec::new)? {
            PeerProbeResult::Unreachable(_) if flags.force_bootstrap => continue,
            PeerProbeResult::Unreachable(cause) => {
                BlockedReason::NotConfirmedEmpty { member, cause: cause.clone() }
            }
            PeerProbeResult::Itself(newcomer) | PeerProbeResult::Empty(newcomer) => {
                match flag_mismatch(flags, initial_member, newcomer) {
                    Some(difference) => BlockedReason::FlagMismatch { member, difference },
                    None if bootstrapped.is_some() || newcomer.awaited.is_empty() => continue,
                    None => BlockedReason::InitialMemberWaiting {
                        member,
                        awaited: newcomer.awaited.join(", "),
                    },
                }
            }
            PeerProbeResult::Running(table) => {
                // A member that has restarted before its first entry has an empty member table.
                let is_awaited =
                    table.awaits_first_start(flags) || table.response.members.is_empty();
                let cluster_id = table.response.cluster_id;
                let is_bootstrapped =
                    bootstrapped.is_some_and(|it| it.response.cluster_id == cluster_id);
                if is_awaited && is_bootstrapped && !table.response.refuses_clients {
                    continue;
                }
                return Err(vec![BlockedReason::PeerHasData(member)]);
            }
        });
    }
    if reasons.is_empty() { Ok(()) } else { Err(reasons) }
}

fn flag_mismatch(
    flags: &JoinFlags,
    initial_member: &Member,
    reply: &JoinerStatus,
) -> Option<String> {
    if reply.name != initial_member.name {
        Some(format!("has --name={}", reply.name))
    } else if reply.founders != flags.cluster_id {
        Some("has a different --initial-cluster or --initial-cluster-token".to_owned())
    } else if reply.starts_from_snapshot != flags.starts_from_snapshot {
        Some("differs from this member in --start-from-snapshot".to_owned())
    } else {
        let differs = reply.starts_from_backup != flags.starts_from_backup;
        differs.then(|| "differs from this member in --start-from-backup".to_owned())
    }
}

fn join_bootstrapped(
    flags: &JoinFlags,
    results: &ProbeResults,
    table: &MemberTableView,
    decides: bool,
) -> Result<JoinStep, WaitReasons> {
    let cluster_id = table.response.cluster_id;
    let is_empty_cluster = cluster_id == flags.cluster_id;
    if decides && !is_empty_cluster {
        return Err(vec![BlockedReason::RestoredWithoutLeader]);
    }
    // Check whether this cluster has already written to the backup. It may only look new because
    // the responding member has been down since just after the bootstrap.
    let has_worked = match &results.backup {
        // The backup holds several clusters, but `coracle restore` has already chosen one, so check
        // only whether this cluster is among them.
        Some(BackupProbeResult::Ambiguous { clusters, .. }) if !is_empty_cluster => {
            clusters.contains(&cluster_id)
        }
        _ => latest_backup_state(flags, results)?.is_some_and(|end| end.cluster_id == cluster_id),
    };
    if has_worked {
        return Err(vec![BlockedReason::PeerHasData(format!("cluster {cluster_id:x}"))]);
    }
    if is_empty_cluster && flags.may_bootstrap_empty {
        return Ok(JoinStep::JoinBootstrapped(None));
    }
    let record = table.own_record.clone().expect("the table awaits this member");
    Ok(JoinStep::JoinBootstrapped(Some(Box::new(MemberListing {
        table: table.response.clone(),
        record,
    }))))
}

fn bootstrap_cluster(flags: &JoinFlags, results: &ProbeResults) -> Result<JoinStep, WaitReasons> {
    if let Some(caller) = results.incoming_former_peers(flags).next() {
        let reason = BlockedReason::ContactedByPeer(FormerPeer::from_hello(caller).to_string());
        return Err(Vec::from_iter(results.is_complete(flags).then_some(reason)));
    }
    // Wait while any `--join` URL may still have a member behind it. The `admission` module reports
    // the reason.
    let hangs = |url| matches!(results.clients.get(url), Some(ClientProbeResult::Inconclusive(_)));
    let is_silent = (flags.join_urls.iter())
        .all(|url| results.has_no_member_at(url) || (flags.force_bootstrap && hangs(url)));
    if results.listened_for < flags.peer_contact_timeout || !is_silent {
        return Err(Vec::new());
    }
    if results.received == ReceivedState::Handover {
        return Ok(JoinStep::ImportSnapshot);
    }
    let end = latest_backup_state(flags, results)?;
    if end.is_none() && results.staged.is_some() {
        return Err(vec![BlockedReason::BackupDisappeared]);
    }
    let former = results.staged.iter().flat_map(|staged| &staged.former_members);
    let former = Vec::from_iter(former.filter(|member| member.peer_ur_ls != flags.peer_urls));
    ensure_former_members_empty(flags, results, &former)?;
    for member in flags.other_initial_members().chain(former) {
        if let PeerProbeResult::Empty(other) = &results.peers[&member.peer_ur_ls] {
            ensure_newest_backup(end.map(|end| end.found).unwrap_or_default(), other)?;
            // Each machine may have its own backup directory.
            if other.may_have_backup && !flags.force_bootstrap {
                return Err(vec![BlockedReason::PeerMayHaveBackup(other.name.clone())]);
            }
        }
    }
    match (end, &results.staged) {
        (Some(end), Some(staged)) if staged.found == end.found => Ok(JoinStep::RestoreBackup),
        (Some(_), _) => Ok(JoinStep::StageBackup),
        (None, _) if flags.starts_from_snapshot => match results.received {
            ReceivedState::Nothing => {
                Err(vec![BlockedReason::NeedsSnapshot { data_dir: shell_quote(&flags.data_dir) }])
            }
            _ => Ok(JoinStep::ImportSnapshot),
        },
        (None, _) if !flags.may_bootstrap_empty => Err(vec![BlockedReason::EmptyClusterForbidden]),
        (None, _) => match &flags.etcd_data_dir {
            Some(dir) => Err(vec![BlockedReason::EtcdDataPresent(dir.clone())]),
            None => Ok(JoinStep::BootstrapEmpty),
        },
    }
}

fn latest_backup_state(
    flags: &JoinFlags,
    results: &ProbeResults,
) -> Result<Option<BackupEnd>, WaitReasons> {
    match &results.backup {
        _ if !flags.starts_from_backup => Ok(None),
        None => Err(Vec::new()),
        Some(BackupProbeResult::Missing) => Ok(None),
        Some(BackupProbeResult::Found(end)) => Ok(Some(*end)),
        Some(BackupProbeResult::Ambiguous { cause, .. }) => {
            Err(vec![BlockedReason::backup_unusable(flags, cause.clone(), "--history=GENERATION")])
        }
        Some(BackupProbeResult::Unavailable(it)) => {
            Err(vec![BlockedReason::BackupUnavailable(it.clone())])
        }
    }
}

/// Fails unless the `former` members of the backed-up cluster are empty.
fn ensure_former_members_empty(
    flags: &JoinFlags,
    results: &ProbeResults,
    former: &[&Member],
) -> Result<(), WaitReasons> {
    for member in former {
        let cause = match results.peers.get(&member.peer_ur_ls).ok_or_else(Vec::new)? {
            PeerProbeResult::Itself(_) | PeerProbeResult::Empty(_) => continue,
            PeerProbeResult::Running(_) => {
                return Err(vec![BlockedReason::BackupInUse(describe_member(member))]);
            }
            PeerProbeResult::Unreachable(cause) => cause.clone(),
        };
        let (member, restore) = (describe_member(member), restore_command(flags));
        return Err(vec![BlockedReason::BackupMemberUnreachable { member, cause, restore }]);
    }
    Ok(())
}

/// Fails if the `other` member may see a newer backup than `own`, the one that this member has
/// found. If each machine has its own backup directory, only the last writer's is complete.
fn ensure_newest_backup(own: FoundBackup, other: &JoinerStatus) -> Result<(), WaitReasons> {
    match other.backup {
        None if !other.starts_from_backup => Ok(()),
        None => Err(vec![BlockedReason::PeerCannotReadBackup(other.name.clone())]),
        Some(found) if found == FoundBackup::default() => Ok(()),
        Some(found) if found.generation == own.generation && found.index <= own.index => Ok(()),
        Some(_) => Err(vec![BlockedReason::PeerHasNewerBackup(other.name.clone())]),
    }
}
