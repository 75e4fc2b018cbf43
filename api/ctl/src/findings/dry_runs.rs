//! Findings from dry runs, which check whether a rejoin or restore would work after data loss.

use coracle_api::console::{BootstrapFlags, Member, Report};

use super::display::member_name;
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{Warning, warning};

/// Appended to the advice, because a member's dry runs check the settings that it was started with.
const RESTART_ADVICE: &str = "Restart the member after correcting a setting.";

pub(super) fn check_rejoin_dry_run(member: &Member, report: &Report) -> Option<Warning> {
    let cause = report.dry_runs.join.as_ref()?;
    let title =
        format!("{} could not rejoin the cluster after losing its disk", member_name(member));
    Some(warning(
        FindingKind::JoinDryRun,
        title,
        format!("A dry run failed: {cause}. {RESTART_ADVICE}"),
    ))
}

pub(super) fn findings(observation: &Observation) -> impl Iterator<Item = Warning> {
    [check_restore_dry_run(observation), check_bootstrap_flags(observation)].into_iter().flatten()
}

fn check_restore_dry_run(observation: &Observation) -> Option<Warning> {
    let (member, cause) = observation
        .reports()
        .find_map(|(member, it)| Some((member, it.dry_runs.backup.as_ref()?)))?;
    let title = "--start-from-backup could not restore this cluster".to_owned();
    let advice = format!("A dry run on {} failed: {cause}. {RESTART_ADVICE}", member_name(member));
    Some(warning(FindingKind::BackupDryRun, title, advice))
}

/// Reports members whose bootstrap flags disagree. This matters only if a backup or snapshot to
/// restore from is configured; otherwise the members would merely fail to bootstrap an empty
/// cluster.
fn check_bootstrap_flags(observation: &Observation) -> Option<Warning> {
    let all =
        || observation.reports().filter_map(|(member, it)| Some((member, it.dry_runs.bootstrap?)));
    let restores = |flags: &BootstrapFlags| flags.starts_from_backup || flags.starts_from_snapshot;
    let (one, expected) = all().find(|(_, flags)| restores(flags))?;
    let (other, found) = all().find(|(_, flags)| *flags != expected)?;
    let flag = if found.starts_from_backup != expected.starts_from_backup {
        "--start-from-backup"
    } else if found.starts_from_snapshot != expected.starts_from_snapshot {
        "--start-from-snapshot"
    } else {
        "--initial-cluster or its token"
    };
    let title = format!("{} and {} disagree on {flag}", member_name(one), member_name(other));
    let advice = format!(
        "If all disks were lost, they would wait instead of restoring. Set the same value on all \
         members. {RESTART_ADVICE}"
    );
    Some(warning(FindingKind::BootstrapFlags, title, advice))
}
