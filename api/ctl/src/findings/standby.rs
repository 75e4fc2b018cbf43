//! Findings about a standby: whether it follows its primary, and whether its copy can be trusted.

use std::collections::{BTreeMap, BTreeSet};

use coracle_api::console::{Member, Standby};
use coracle_api::standby::{StandbyRole, StandbyStatus};

use super::display::{format_seconds, join_list, member_names, plural};
use super::kind::FindingKind;
use super::observation::Observation;
use super::recovery::RECOVERY_NOTICE_MS;
use super::warnings::{Warning, usable_endpoint, warning};

/// A standby lags if a revision has been missing for this long.
pub const LAG_THRESHOLD_MS: u64 = 10_000;
/// How long a verification may be overdue. Hashing a large store takes minutes, and a compaction
/// can make it inconclusive.
const VERIFICATION_GRACE_MS: u64 = 3_600_000;
/// Password hashes come with a snapshot of the primary, which may be large.
const STALE_PASSWORDS_MS: u64 = 3_600_000;

pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let Some(standby) = observation.standby() else { return Vec::new() };
    let mut all = vec![
        check_flags(observation, &standby.status),
        check_root_password(observation),
        check_saved_copy(observation, &standby.status),
    ];
    if standby.status.is_failing() {
        all.push(Some(failure(observation, &standby.status)));
    } else if standby.status.role().is_standby() {
        all.extend([
            check_lag(&standby.status),
            check_verification(observation, standby),
            check_primary_members(&standby.status),
            check_passwords(standby),
        ]);
    }
    all.into_iter().flatten().collect()
}

/// Adds a `coracle ctl` command for this cluster.
pub(super) fn with_ctl(observation: &Observation, finding: Warning, arguments: &str) -> Warning {
    finding.with_tool_command("coracle ctl", &usable_endpoint(observation), arguments)
}

/// The finding for a standby that does not follow its primary.
fn failure(observation: &Observation, status: &StandbyStatus) -> Warning {
    let revision = status.revision;
    let problem = match status.problem.trim_end_matches('.') {
        "" => String::new(),
        problem => format!("It reports: {problem}. "),
    };
    let finding = match status.role() {
        StandbyRole::Joining | StandbyRole::Seeding => {
            let title = "The standby has no copy of its primary yet".to_owned();
            let advice = "Until it has one, it rejects clients and cannot take over.";
            let finding = warning(FindingKind::StandbySeeding, title, problem.clone() + advice);
            let finding = with_ctl(observation, finding, "standby status");
            return if problem.is_empty() { finding } else { finding.critical() };
        }
        StandbyRole::Stopped => warning(
            FindingKind::StandbyStopped,
            format!("The standby has stopped following its primary at revision {revision}"),
            format!(
                "{problem}It serves only serializable reads, and may hold the only good copy, so \
                 save a snapshot before you change anything."
            ),
        )
        .with_command(&usable_endpoint(observation), "snapshot save --consistency=s standby.db"),
        _ if status.is_connected => {
            let title = "The standby has a problem with its primary".to_owned();
            let finding = warning(FindingKind::StandbyDisconnected, title, problem.trim_end());
            return with_ctl(observation, finding.critical(), "standby status");
        }
        _ => warning(
            FindingKind::StandbyDisconnected,
            "The standby is not connected to its primary".to_owned(),
            format!(
                "{problem}It serves only serializable reads, at revision {revision}. It \
                 reconnects automatically; fail over only if the primary is lost."
            ),
        ),
    };
    with_ctl(observation, finding.critical(), "standby failover --dry-run")
}

fn check_lag(status: &StandbyStatus) -> Option<Warning> {
    let title = format!(
        "The standby is {} and {} behind its primary",
        format_seconds(status.lag_millis / 1_000),
        plural(status.lag_revisions().unsigned_abs(), "revision")
    );
    let advice = "A failover would lose these writes, and requests through the standby wait for \
                  them. After an outage it catches up automatically; otherwise check its disks \
                  and the link to the primary.";
    (status.lag_millis >= LAG_THRESHOLD_MS).then(|| warning(FindingKind::StandbyLag, title, advice))
}

fn check_verification(observation: &Observation, standby: &Standby) -> Option<Warning> {
    let (age_ms, interval_ms) = match &standby.status.verified {
        None => (standby.unverified_ms, 0),
        Some(_) if standby.verification_interval_ms == 0 => return None,
        Some(last) => (
            observation.cluster.now_ms.saturating_sub(last.unix_millis),
            standby.verification_interval_ms,
        ),
    };
    let title = format!("The standby has not been verified for {}", format_seconds(age_ms / 1_000));
    let advice = "Its copy may be exact, but no comparison of hashes has proved that. Look for \
                  “the hashes are compared again later” in the leader's log: the primary may be \
                  too slow to hash its store, or compact too often.";
    (age_ms.saturating_sub(interval_ms) >= VERIFICATION_GRACE_MS)
        .then(|| warning(FindingKind::StandbyUnverified, title, advice))
}

fn check_primary_members(status: &StandbyStatus) -> Option<Warning> {
    let verified = status.verified.as_ref().filter(|it| !it.diverged_endpoint.is_empty())?;
    let title = format!("The primary's member at {} has diverged", verified.diverged_endpoint);
    let advice = format!(
        "At revision {}, its hash differed from that of the standby and of another member. Remove \
         it from --standby-of. Then compare the primary's members with etcdctl endpoint hashkv \
         --cluster, and replace that one.",
        verified.revision
    );
    Some(warning(FindingKind::DivergedPrimary, title, advice))
}

fn check_passwords(standby: &Standby) -> Option<Warning> {
    let time = format_seconds(standby.stale_passwords_ms / 1_000);
    let title = format!("The standby has lacked the primary's current passwords for {time}");
    let advice = "The primary checks logins meanwhile, but a switchover is refused, and after a \
                  failover an old password may apply. Only a snapshot of the primary has the \
                  hashes: check the leader's log and free disk space, and whether something keeps \
                  changing users.";
    (standby.stale_passwords_ms >= STALE_PASSWORDS_MS)
        .then(|| warning(FindingKind::StandbyPasswords, title, advice))
}

/// The record of a copy outlives its file. Its member omits it from its report once the file is
/// gone, and the finding expires in case that member is gone too.
fn check_saved_copy(observation: &Observation, status: &StandbyStatus) -> Option<Warning> {
    let owner = &status.saved_copy.as_ref()?.member;
    let report = observation.reports().find(|(member, _)| member.name == *owner);
    let status = report.and_then(|(_, it)| it.standby.as_ref()).map_or(status, |it| &it.status);
    let copy = status.saved_copy.as_ref()?;
    let age_ms = observation.cluster.now_ms.saturating_sub(copy.unix_millis);
    let (member, path, revision) = (&copy.member, &copy.path, copy.revision);
    let (content, remedy) = match copy.has_lost_writes {
        true => (
            "writes that the primary lacks",
            "Compare it with a snapshot of the primary by coracle utl diff, and reapply the writes \
             that you need. Then delete it.",
        ),
        false => (
            "the standby's earlier state",
            "A new snapshot of the primary has replaced that state. Delete the file unless you \
             need its history.",
        ),
    };
    let title = format!("{member} saved {content} {} ago", format_seconds(age_ms / 1_000));
    let advice = format!("The snapshot {path} has revision {revision}. {remedy}");
    let finding = warning(FindingKind::SavedCopy, title, advice);
    (age_ms < RECOVERY_NOTICE_MS).then(|| finding.downgrade_to_note_if(!copy.has_lost_writes))
}

fn check_flags(observation: &Observation, status: &StandbyStatus) -> Option<Warning> {
    let mut groups = BTreeMap::<BTreeSet<&str>, Vec<&Member>>::new();
    for (member, report) in observation.reports() {
        let endpoints = report.standby.iter().flat_map(|it| &it.status.endpoints);
        groups.entry(endpoints.map(String::as_str).collect()).or_default().push(member);
    }
    let describe = |(endpoints, members): (&BTreeSet<&str>, &Vec<&Member>)| {
        let value = Vec::from_iter(endpoints.iter().copied()).join(",");
        let value = if value.is_empty() { "unset" } else { &value };
        format!("{value} on {}", member_names(members))
    };
    let advice = format!(
        "It is {}. Each member uses its own value, so a change of leader may interrupt the {}. \
         Set the same URLs on every member.",
        join_list(&Vec::from_iter(groups.iter().map(describe))),
        if status.role().is_standby() { "replication" } else { "fencing of the former primary" }
    );
    let mut all = observation.reports().filter_map(|(_, report)| report.standby.as_ref());
    let is_used = all.any(|it| it.status.role().is_standby() || it.status.is_fencing());
    let title = "The members disagree on --standby-of".to_owned();
    (groups.len() > 1 && is_used).then(|| warning(FindingKind::StandbyFlags, title, advice))
}

fn check_root_password(observation: &Observation) -> Option<Warning> {
    let members = Vec::from_iter(observation.reports().filter_map(|(member, report)| {
        report.standby.as_ref()?.has_unused_root_password.then_some(member)
    }));
    let names = member_names(&members);
    let title = format!("Authentication is disabled despite --root-password-file on {names}");
    let advice = match observation.is_standby() {
        true => {
            "A standby has its primary's users, so any client can read and write all keys. After \
             a promotion, the next restart would enable authentication and lock clients out. \
             Enable it at the primary, with this password for root, or remove the flag."
        }
        false => {
            "This cluster has its former primary's users. The next restart enables \
             authentication, so first give the clients their credentials, or remove the flag."
        }
    };
    (!members.is_empty()).then(|| warning(FindingKind::StandbyRootPassword, title, advice))
}
