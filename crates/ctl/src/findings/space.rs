//! The findings about space: the quota, the database's growth and unused part, and the disk.

use coracle_api::console::{Disk, Member, Report};

use super::observation::Observation;
use super::warnings::{Details, Warning, contact, is_nearly_full, percent_of_quota, warning};
use super::words::{duration, name, size};

/// The free space that the log needs besides the copy of a defragmentation.
const SPARE_BYTES: u64 = 256_000_000;
/// Growth is named if it fills the quota within this time, as by etcd's alert. It is a warning when
/// it has lasted for the second time.
const FULL_SECONDS: u64 = 4 * 3_600;
const LASTING_SECONDS: u64 = 1_800;
/// A database that is more than half unused causes a note from this many unused bytes, and a
/// warning from this many used ones, as in etcd's alert.
const FRAGMENTED_BYTES: u64 = 100 << 20;

pub(super) fn free_space(member: &Member, report: &Report) -> Option<Warning> {
    let needed = report.disk.size_in_use.saturating_add(SPARE_BYTES);
    let free = report.disk.free.filter(|free| *free < needed)?;
    let title = format!("The disk of {} has only {} free", name(member), size(free));
    let advice = format!(
        "The member stops if a write fails. Delete other files or enlarge the disk: the WAL and \
         defragmentation need about {}.",
        size(needed)
    );
    Some(warning("free-space", title, advice))
}

pub(super) fn quota(seen: &Observation) -> Option<Warning> {
    let (member, report) = seen.reports().max_by_key(|(_, report)| percent_of_quota(report))?;
    let is_raised = seen.has_alarm("NOSPACE");
    let content = content(seen, report);
    let remedy = remedy(seen, &report.disk, content);
    let mut found = if is_raised {
        let title = "The quota is exhausted (NOSPACE): puts are rejected";
        warning("nospace", title.into(), remedy + " The last command disarms the alarm.").critical()
    } else {
        let percent = percent_of_quota(report).filter(|_| is_nearly_full(report))?;
        let title = format!("{} is using {percent} % of its quota", name(member));
        warning("quota", title, format!("At 100 %, puts are rejected. {remedy}"))
    };
    let contact = contact(seen);
    let newest = seen.newest()?;
    // A second compaction at the same revision fails.
    if newest.compact_revision < newest.revision && content != Content::Unused {
        found = found.command(&contact, &format!("compact --physical {}", newest.revision));
    }
    found = found.command(&contact, "defrag --cluster");
    Some(if is_raised { found.command(&contact, "alarm disarm") } else { found })
}

/// What takes most of a database.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    Unused,
    History {
        percent: u64,
    },
    Keys {
        percent: u64,
    },
    /// A member of an older release was asked.
    Unknown,
}

fn content(seen: &Observation, report: &Report) -> Content {
    match seen.reports().find_map(|(_, report)| report.disk.history_percent) {
        None => Content::Unknown,
        Some(_) if is_mostly_unused(&report.disk) => Content::Unused,
        Some(percent @ 50..) => Content::History { percent },
        Some(history) => Content::Keys { percent: 100 - history },
    }
}

fn is_mostly_unused(disk: &Disk) -> bool {
    disk.size_in_use < disk.size / 2
}

fn remedy(seen: &Observation, disk: &Disk, content: Content) -> String {
    match content {
        Content::Unused => format!(
            "Only {} of {} are in use; defragment to free the rest.",
            size(disk.size_in_use),
            size(disk.size)
        ),
        Content::History { percent } => format!(
            "About {percent} % of the data is history. The commands compact it and reclaim the \
             space. {}",
            lasting_remedy(seen)
        ),
        Content::Keys { percent } => format!(
            "About {percent} % of the data is current values. Delete keys you do not need, or \
             raise --quota-backend-bytes. Then compact and defragment. After deleting keys, check \
             this warning again: compact needs the new revision."
        ),
        Content::Unknown => format!(
            "Compact the history and defragment. {} If the current keys need the space, raise \
             --quota-backend-bytes.",
            lasting_remedy(seen)
        ),
    }
}

/// Only the leader compacts, and any voter can become the leader.
fn compacts(seen: &Observation) -> bool {
    let known = || seen.reports().filter_map(|(_, report)| report.disk.auto_compaction);
    known().next().is_some() && known().all(|is_on| is_on)
}

fn lasting_remedy(seen: &Observation) -> &'static str {
    match compacts(seen) {
        true => "To keep less history, shorten --auto-compaction-retention.",
        false if seen.newest().is_some_and(|it| it.compact_revision > 0) => {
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

/// What matters before the quota is nearly full.
pub(super) fn outlook(seen: &Observation) -> Vec<Warning> {
    if quota(seen).is_some() {
        return Vec::new();
    }
    [growth(seen), fragmentation(seen)].into_iter().flatten().collect()
}

fn growth(seen: &Observation) -> Option<Warning> {
    let all = seen.reports().filter_map(|(_, Report { disk, recent, .. })| {
        // After a large compaction, writes reuse its space.
        let growth = recent.as_ref()?.steady_growth.filter(|_| !is_mostly_unused(disk))?;
        Some((disk.quota?.saturating_sub(disk.size).checked_div(growth.bytes_per_second)?, growth))
    });
    let (left, growth) =
        all.min_by_key(|(left, _)| *left).filter(|(left, _)| *left < FULL_SECONDS)?;
    let title = format!(
        "At its current growth rate, the database will fill the quota in {}",
        duration(left)
    );
    let advice = format!(
        "It has grown by {} per second for {}. Check which clients write the most. {}",
        size(growth.bytes_per_second),
        duration(growth.seconds),
        lasting_remedy(seen)
    );
    let may_end = growth.seconds < LASTING_SECONDS || compacts(seen);
    Some(warning("growth", title, advice).note_if(may_end).see(Details::Clients))
}

fn fragmentation(seen: &Observation) -> Option<Warning> {
    let unused = |disk: &Disk| disk.size.saturating_sub(disk.size_in_use);
    let all = seen.reports().filter(|(_, report)| is_mostly_unused(&report.disk));
    let (member, Report { disk, .. }) = all.max_by_key(|(_, report)| unused(&report.disk))?;
    let title = format!(
        "The database of {} uses only {} of its {}",
        name(member),
        size(disk.size_in_use),
        size(disk.size)
    );
    let advice = "Later writes reuse the rest, and defragmentation frees it. With --self-healing, \
                  members defragment automatically, at most once an hour.";
    let found = warning("fragmentation", title, advice).command(&contact(seen), "defrag --cluster");
    (unused(disk) >= FRAGMENTED_BYTES).then(|| found.note_if(disk.size_in_use <= FRAGMENTED_BYTES))
}
