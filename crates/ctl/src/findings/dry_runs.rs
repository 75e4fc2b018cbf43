//! Findings about what would fail after a loss of data.

use coracle_api::console::{BootstrapFlags, Member, Report};

use super::observation::Observation;
use super::warnings::{Warning, warning};
use super::words::name;

/// A member checks the settings that it was started with.
const RESTART: &str = "Restart the member after correcting a setting.";

pub(super) fn of(member: &Member, report: &Report) -> Option<Warning> {
    let cause = report.dry_runs.join.as_ref()?;
    let title = format!("{} could not rejoin the cluster after losing its disk", name(member));
    Some(warning("join-dry-run", title, format!("A dry run failed: {cause}. {RESTART}")))
}

pub(super) fn all(seen: &Observation) -> impl Iterator<Item = Warning> {
    [failed_restore(seen), unequal_flags(seen)].into_iter().flatten()
}

fn failed_restore(seen: &Observation) -> Option<Warning> {
    let (member, cause) =
        seen.reports().find_map(|(member, it)| Some((member, it.dry_runs.backup.as_ref()?)))?;
    let title = "--start-from-backup could not restore this cluster".to_owned();
    let advice = format!("A dry run on {} failed: {cause}. {RESTART}", name(member));
    Some(warning("backup-dry-run", title, advice))
}

/// Without a source to restore from, such members would only refuse to bootstrap an empty cluster.
fn unequal_flags(seen: &Observation) -> Option<Warning> {
    let all = || seen.reports().filter_map(|(member, it)| Some((member, it.dry_runs.bootstrap?)));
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
    let title = format!("{} and {} disagree on {flag}", name(one), name(other));
    let advice = format!(
        "If all disks were lost, they would wait instead of restoring. Set the same value on all \
         members. {RESTART}"
    );
    Some(warning("bootstrap-flags", title, advice))
}
