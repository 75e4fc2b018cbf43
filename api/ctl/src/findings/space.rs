//! Findings about space: the quota, the database's growth and fragmentation, and free disk space.

use coracle_api::console::{Disk, Member, Report};

use super::display::{format_seconds, format_size, member_name};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{
    DetailsView, Warning, is_nearly_full, percent_of_quota, usable_endpoint, warning,
};

/// The free space that the WAL needs, in addition to the copy that a defragmentation makes.
const WAL_HEADROOM_BYTES: u64 = 256_000_000;
/// Growth is reported if it would fill the quota within `QUOTA_FORECAST_SECONDS`, as in etcd's
/// alert. It becomes a warning once it has lasted `SUSTAINED_GROWTH_SECONDS`.
const QUOTA_FORECAST_SECONDS: u64 = 4 * 3_600;
const SUSTAINED_GROWTH_SECONDS: u64 = 1_800;
/// The fragmentation threshold. A database that is more than half unused is reported once this many
/// bytes are unused. That is a note, or a warning if more than this many bytes are also in use, as
/// in etcd's alert.
const FRAGMENTATION_MIN_BYTES: u64 = 100 << 20;

pub(super) fn check_free_space(member: &Member, report: &Report) -> Option<Warning> {
    let needed = report.disk.size_in_use.saturating_add(WAL_HEADROOM_BYTES);
    let free = report.disk.free.filter(|free| *free < needed)?;
    let title = format!("The disk of {} has only {} free", member_name(member), format_size(free));
    let advice = format!(
        "The member stops if a write fails. Delete other files or enlarge the disk: the WAL and \
         defragmentation need about {}.",
        format_size(needed)
    );
    Some(warning(FindingKind::FreeSpace, title, advice))
}

pub(super) fn check_quota(observation: &Observation) -> Option<Warning> {
    let (member, report) =
        observation.reports().max_by_key(|(_, report)| percent_of_quota(report))?;
    let is_raised = observation.has_alarm("NOSPACE");
    if observation.is_standby() {
        return check_standby_quota(observation, member, report, is_raised);
    }
    let usage = dominant_usage(observation, report);
    let remedy = remedy(observation, &report.disk, usage);
    let mut finding = if is_raised {
        let title = "The quota is exhausted (NOSPACE): puts are rejected";
        let last =
            if observation.is_fenced() { "" } else { " The last command disarms the alarm." };
        warning(FindingKind::NoSpace, title.into(), remedy + last).critical()
    } else {
        let percent = percent_of_quota(report).filter(|_| is_nearly_full(report))?;
        let title = format!("{} is using {percent} % of its quota", member_name(member));
        warning(FindingKind::Quota, title, format!("At 100 %, puts are rejected. {remedy}"))
    };
    let contact = usable_endpoint(observation);
    let newest = observation.newest_report()?;
    // Do not suggest compacting a revision that is already compacted, because the command would
    // fail.
    if newest.compact_revision < newest.revision && usage != DominantUsage::Unused {
        finding =
            finding.with_command(&contact, &format!("compact --physical {}", newest.revision));
    }
    finding = finding.with_command(&contact, "defrag --cluster");
    Some(if is_raised { finding.with_disarm_command(observation) } else { finding })
}

/// A standby ignores its quota until it is promoted, and would forward a compaction to its primary.
fn check_standby_quota(
    observation: &Observation,
    member: &Member,
    report: &Report,
    is_raised: bool,
) -> Option<Warning> {
    let percent = percent_of_quota(report).filter(|_| is_raised || is_nearly_full(report))?;
    let title = format!("{} is using {percent} % of its quota", member_name(member));
    let advice = format!(
        "A standby stores all that its primary has, but after a promotion it rejects puts at \
         100 %. Raise --quota-backend-bytes to at least the primary's, and defragment. {}",
        long_term_remedy(observation)
    );
    let finding = warning(FindingKind::Quota, title, advice)
        .with_command(&usable_endpoint(observation), "defrag --cluster");
    Some(if is_raised { finding.with_disarm_command(observation) } else { finding })
}

/// What occupies most of a database's space.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DominantUsage {
    Unused,
    History {
        percent: u64,
    },
    Keys {
        percent: u64,
    },
    /// The queried member has no estimate of how much space old revisions use.
    Unknown,
}

fn dominant_usage(observation: &Observation, report: &Report) -> DominantUsage {
    match observation.reports().find_map(|(_, report)| report.disk.history_percent) {
        None => DominantUsage::Unknown,
        Some(_) if is_mostly_unused(&report.disk) => DominantUsage::Unused,
        Some(percent @ 50..) => DominantUsage::History { percent },
        Some(history) => DominantUsage::Keys { percent: 100 - history },
    }
}

fn is_mostly_unused(disk: &Disk) -> bool {
    disk.size_in_use < disk.size / 2
}

fn remedy(observation: &Observation, disk: &Disk, usage: DominantUsage) -> String {
    match usage {
        DominantUsage::Unused => format!(
            "Only {} of {} are in use; defragment to free the rest.",
            format_size(disk.size_in_use),
            format_size(disk.size)
        ),
        DominantUsage::History { percent } => format!(
            "About {percent} % of the data is history. The commands compact it and reclaim the \
             space. {}",
            long_term_remedy(observation)
        ),
        DominantUsage::Keys { percent } => format!(
            "About {percent} % of the data is current values. Delete keys you do not need, or \
             raise --quota-backend-bytes. Then compact and defragment. After deleting keys, check \
             this warning again: compact needs the new revision."
        ),
        DominantUsage::Unknown => format!(
            "Compact the history and defragment. {} If the current keys need the space, raise \
             --quota-backend-bytes.",
            long_term_remedy(observation)
        ),
    }
}

/// Whether all reporting members compact automatically. All must, because only the leader compacts,
/// and any voter can become the leader.
fn has_auto_compaction(observation: &Observation) -> bool {
    let known = || observation.reports().map(|(_, report)| report.disk.auto_compaction);
    known().next().is_some() && known().all(|is_on| is_on)
}

fn long_term_remedy(observation: &Observation) -> &'static str {
    match has_auto_compaction(observation) {
        _ if observation.is_standby() => {
            "A standby compacts only when its primary does, so keep less history there."
        }
        true => "To keep less history, shorten --auto-compaction-retention.",
        false if observation.newest_report().is_some_and(|it| it.compact_revision > 0) => {
            "If a client compacts, as Kubernetes does, check its interval and the current keys. \
             Otherwise start all members with --auto-compaction-mode=space \
             --auto-compaction-retention=5m."
        }
        false => {
            "To keep the history from filling the quota, start all members with \
             --auto-compaction-mode=space --auto-compaction-retention=5m."
        }
    }
}

/// Early warnings about growth and fragmentation, while the quota is not yet nearly full.
pub(super) fn early_warnings(observation: &Observation) -> Vec<Warning> {
    if check_quota(observation).is_some() {
        return Vec::new();
    }
    [check_growth(observation), check_fragmentation(observation)].into_iter().flatten().collect()
}

fn check_growth(observation: &Observation) -> Option<Warning> {
    let all = observation.reports().filter_map(|(_, Report { disk, recent, .. })| {
        // Ignore growth in a mostly unused database, as after a large compaction, because writes
        // reuse the free space.
        let growth = recent.as_ref()?.steady_growth.filter(|_| !is_mostly_unused(disk))?;
        Some((disk.quota?.saturating_sub(disk.size).checked_div(growth.bytes_per_second)?, growth))
    });
    let (left, growth) =
        all.min_by_key(|(left, _)| *left).filter(|(left, _)| *left < QUOTA_FORECAST_SECONDS)?;
    let title = format!(
        "At its current growth rate, the database will fill the quota in {}",
        format_seconds(left)
    );
    let advice = format!(
        "It has grown by {} per second for {}. Check which clients write the most. {}",
        format_size(growth.bytes_per_second),
        format_seconds(growth.seconds),
        long_term_remedy(observation)
    );
    let may_end = growth.seconds < SUSTAINED_GROWTH_SECONDS
        || has_auto_compaction(observation) && !observation.is_standby();
    Some(
        warning(FindingKind::Growth, title, advice)
            .downgrade_to_note_if(may_end)
            .with_period(growth.seconds)
            .with_details(DetailsView::Clients),
    )
}

fn check_fragmentation(observation: &Observation) -> Option<Warning> {
    let unused = |disk: &Disk| disk.size.saturating_sub(disk.size_in_use);
    let all = observation.reports().filter(|(_, report)| is_mostly_unused(&report.disk));
    let (member, Report { disk, .. }) = all.max_by_key(|(_, report)| unused(&report.disk))?;
    let title = format!(
        "The database of {} uses only {} of its {}",
        member_name(member),
        format_size(disk.size_in_use),
        format_size(disk.size)
    );
    let advice = "Later writes reuse the rest, and defragmentation frees it. With --self-healing, \
                  members defragment automatically, at most once an hour.";
    let finding = warning(FindingKind::Fragmentation, title, advice)
        .with_command(&usable_endpoint(observation), "defrag --cluster");
    (unused(disk) >= FRAGMENTATION_MIN_BYTES)
        .then(|| finding.downgrade_to_note_if(disk.size_in_use <= FRAGMENTATION_MIN_BYTES))
}
