//! Findings about the continuous backup.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_api::console::{Backup, Member};
use coracle_api::go::format_duration;
use coracle_api::hidden::escape_hidden;

use super::display::{format_seconds, join_list, member_name, member_names};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{Warning, warning};

pub(super) fn findings(observation: &Observation) -> impl Iterator<Item = Warning> {
    [
        check_backup_failure,
        check_lost_files,
        check_retention_mismatch,
        check_forked_backup,
        check_orphaned_generation,
        check_conflicting_generation,
        check_shared_destination,
    ]
    .into_iter()
    .filter_map(|find| find(observation))
}

fn backup_reports(observation: &Observation) -> impl Iterator<Item = (&Member, &Backup)> {
    observation.reports().filter_map(|(member, report)| Some((member, report.backup.as_ref()?)))
}

/// The reports of backup writers. There can be several, because an isolated member may still
/// believe that it is the writer.
fn writer_reports(observation: &Observation) -> impl Iterator<Item = &Backup> {
    backup_reports(observation).map(|(_, backup)| backup).filter(|backup| backup.is_writer)
}

/// The backup status with the highest backed-up revision. The status from a lagging or isolated
/// member would overstate the backup's lag.
pub fn newest_backup(observation: &Observation) -> Option<&Backup> {
    let all = observation.reports().filter_map(|(_, report)| report.backup.as_ref());
    all.max_by_key(|it| (it.revision, !it.lacks_flag, it.is_writer))
}

fn check_backup_failure(observation: &Observation) -> Option<Warning> {
    let all = || backup_reports(observation);
    let newest = newest_backup(observation)?;
    let unsaved = format!("Revisions after {} are not backed up.", newest.revision);
    // A member without a report may be the one with `--backup-to`.
    let lacking = all().filter(|(_, it)| it.lacks_flag).count();
    let is_behind = newest.lag_ms > newest.max_lag_ms;
    if lacking == all().count() && (is_behind || lacking == observation.members().count()) {
        let advice = format!(
            "{unsaved} Restart the members with --backup-to. If you stopped the backup on purpose, \
             run coracle ctl backup end."
        );
        return Some(warning(
            FindingKind::Backup,
            "No member is running the backup".to_owned(),
            advice,
        ));
    }
    let failed = all().filter(|(_, it)| it.error.is_some()).max_by_key(|(_, it)| it.is_writer);
    let title = if is_behind {
        format!("The backup is {} behind", format_seconds(newest.lag_ms / 1_000))
    } else {
        format!(
            "The backup is failing on {}",
            member_name(failed.filter(|(_, it)| it.is_writer)?.0)
        )
    };
    let mut advice =
        "Check that the --backup-to destination is reachable and has free space.".to_owned();
    if is_behind {
        advice = format!("{unsaved} {advice}");
    }
    if let Some((member, backup)) = failed {
        advice += &format!(" The error on {}: {}", member_name(member), backup.error.as_deref()?);
    }
    Some(warning(FindingKind::Backup, title, advice))
}

fn check_orphaned_generation(observation: &Observation) -> Option<Warning> {
    let writer = writer_reports(observation).find(|backup| !backup.orphans.is_empty())?;
    let title = "This cluster was bootstrapped without the data of an earlier backup".to_owned();
    let advice = format!(
        "The --backup-to destination also contains the generation {}. If the members lost their \
         disks, restore it with coracle restore --history; --start-from-backup does that \
         automatically. Otherwise move its directory out of the destination.",
        writer.orphans.join(" and ")
    );
    Some(warning(FindingKind::EarlierBackup, title, advice))
}

fn check_conflicting_generation(observation: &Observation) -> Option<Warning> {
    let writer = writer_reports(observation).find(|backup| !backup.rivals.is_empty())?;
    let title = "The backup has writes that this cluster lacks".to_owned();
    let advice = format!(
        "Another cluster has written the generation {} to the --backup-to destination. If the \
         members started from outdated disks, restore it with coracle restore --history. Otherwise \
         give that cluster its own destination and move the directory there.",
        writer.rivals.join(" and ")
    );
    Some(warning(FindingKind::RivalBackup, title, advice))
}

fn check_shared_destination(observation: &Observation) -> Option<Warning> {
    let writer = writer_reports(observation).find(|backup| !backup.sharers.is_empty())?;
    let title = "Another cluster uses the same backup destination".to_owned();
    let advice = format!(
        "While its generation {} is there, a restore needs --history, and --start-from-backup \
         waits. Give each cluster its own --backup-to and move that directory.",
        writer.sharers.join(" and ")
    );
    Some(warning(FindingKind::SharedBackup, title, advice).downgrade_to_note_if(true))
}

fn check_forked_backup(observation: &Observation) -> Option<Warning> {
    let generation = writer_reports(observation).find_map(|backup| backup.forked.as_ref())?;
    let title = "A copy of this cluster has written to its backup".to_owned();
    let advice = format!(
        "The last writes in the generation {generation} may come from either cluster, so this \
         cluster has started a new generation. Stop the copy or give it its own --backup-to. Then \
         run coracle ctl backup end to clear this warning."
    );
    Some(warning(FindingKind::ForkedBackup, title, advice))
}

fn check_lost_files(observation: &Observation) -> Option<Warning> {
    let loss = writer_reports(observation).find_map(|backup| backup.loss.as_deref())?;
    let title = "The backup has lost files within its retention period".to_owned();
    let advice = format!(
        "The first loss: {}. Run coracle utl backup list to see what can still be restored. Find \
         out what is deleting files from the destination, such as a bucket lifecycle rule or a \
         cleanup job. This warning clears when the files reappear or expire, or after coracle ctl \
         backup end.",
        escape_hidden(loss)
    );
    Some(warning(FindingKind::LostBackupFiles, title, advice))
}

fn check_retention_mismatch(observation: &Observation) -> Option<Warning> {
    let mut groups = BTreeMap::<u64, Vec<&Member>>::new();
    for (member, backup) in backup_reports(observation) {
        if let Some(millis) = backup.retention_ms {
            groups.entry(millis).or_default().push(member);
        }
    }
    let describe = |(millis, members): (&u64, &Vec<&Member>)| match millis {
        0 => format!("0 (no limit) on {}", member_names(members)),
        _ => format!(
            "{} on {}",
            format_duration(Duration::from_millis(*millis)),
            member_names(members)
        ),
    };
    let title = "The members disagree on --backup-retention".to_owned();
    let advice = format!(
        "It is {}. The longest retention wins until all members have a shorter one. Set the same \
         value on every member.",
        join_list(&Vec::from_iter(groups.iter().map(describe)))
    );
    (groups.len() > 1).then(|| warning(FindingKind::BackupRetention, title, advice))
}
