//! Findings about recoveries, and about writes that they may have lost.

use coracle_api::console::{Member, Report};
use coracle_api::hidden::escape_hidden;

use super::display::{format_seconds, join_list, member_name};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{Warning, warning};

const DAY_MS: u64 = 86_400_000;
/// How long a recovery is reported.
pub(super) const RECOVERY_NOTICE_MS: u64 = 30 * DAY_MS;

pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let mut all = Vec::from_iter(check_last_recovery(observation));
    all.extend(check_outsiders(observation));
    for (member, report) in observation.reports() {
        all.extend(check_former_members(member, report));
        all.extend(check_startup_wait(member, report));
        all.extend(check_overwritten_entries(member, report));
    }
    all
}

fn check_last_recovery(observation: &Observation) -> Option<Warning> {
    let last = observation.newest_report()?.recovery.last.as_ref()?;
    let (cause, ago) = (escape_hidden(&last.cause), format_seconds(last.ago_ms / 1_000));
    let (former, raised) = (last.former_revision, last.revision);
    let loss = match last.is_failover {
        true => format!(
            "Any writes at the former primary after revision {former} are missing here. If its \
             data survives, `coracle utl diff` shows them."
        ),
        false => format!(
            "Any writes after revision {former} are lost, so check them against your applications \
             or a backup."
        ),
    };
    let advice =
        format!("{loss} The revision was raised to {raised}, and earlier ones are compacted.");
    let found = warning(FindingKind::Recovery, format!("The cluster {cause} {ago} ago"), advice);
    // An operator who has restored or forced the cluster already knows.
    let is_known = !last.is_from_copy || last.ago_ms >= DAY_MS;
    (last.ago_ms < RECOVERY_NOTICE_MS).then(|| found.downgrade_to_note_if(is_known))
}

fn check_outsiders(observation: &Observation) -> Vec<Warning> {
    let is_outsider = |member: &&Member| {
        observation.reports().any(|(_, report)| report.recovery.outsiders.contains(&member.id))
    };
    let finding = |member: &Member| {
        let name = member_name(member);
        let advice = format!(
            "{name} says that it has removed the other members, as after --force-new-cluster. \
             Each side may have writes that the other lacks. Stop {name}, keep its data, and \
             compare it with a snapshot of this cluster by `coracle utl diff`."
        );
        warning(FindingKind::SplitCluster, format!("{name} runs as a second cluster"), advice)
            .critical()
    };
    observation.members().map(|(member, _)| member).filter(is_outsider).map(finding).collect()
}

fn check_former_members(member: &Member, report: &Report) -> Option<Warning> {
    let former = Some(&report.recovery.former_members).filter(|all| !all.is_empty())?;
    let title = format!("Members from before the restore still dial {}", member_name(member));
    let advice = format!(
        "If they have a quorum, they accept writes as a second cluster. Stop {}, keep their data, \
         and compare it with a snapshot of this cluster by `coracle utl diff`.",
        escape_hidden(&join_list(former))
    );
    Some(warning(FindingKind::SplitCluster, title, advice).critical())
}

fn check_startup_wait(member: &Member, report: &Report) -> Option<Warning> {
    let wait = report.recovery.wait.as_ref()?;
    let title = format!("{} serves no keys yet", member_name(member));
    let advice = format!("It reports: {}. To continue, {}.", wait.reason, wait.remedy);
    Some(warning(FindingKind::StartupWait, title, escape_hidden(&advice)).critical())
}

fn check_overwritten_entries(member: &Member, report: &Report) -> Option<Warning> {
    let files = Some(&report.recovery.overwritten).filter(|files| !files.is_empty())?;
    let title = format!("{} has set aside writes that a leader overwrote", member_name(member));
    let advice = format!(
        "After an ordinary crash, no client was told that they succeeded. If other members have \
         lost data, they may be lost acknowledged writes. Read and then delete {}.",
        escape_hidden(&join_list(files))
    );
    let follows_copy = report.recovery.last.as_ref().is_some_and(|last| last.is_from_copy);
    Some(
        warning(FindingKind::OverwrittenEntries, title, advice).downgrade_to_note_if(!follows_copy),
    )
}
