//! Decides which files of a generation have expired, and deletes them.
//!
//! The effective retention is the longest among all members with a destination, even if their
//! addresses differ, because two paths can name the same directory. The end marker records it on
//! behalf of members that are down.

use std::time::Duration;

use anyhow::Result;
use coracle_api::go::format_duration;

use super::Options;
use crate::catalog::{Catalog, is_before};
use crate::destination::Destination;
use crate::format::Snapshot;

/// The minimum number of snapshots to keep, with all commands after them.
pub(super) const KEPT_SNAPSHOTS_MIN: usize = 3;

/// A peer's response to a query for its `--backup-retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRetention {
    Millis(u64),
    NoDestination,
    Unreachable,
}

/// The longer of two retentions, where zero means unlimited.
pub(super) fn max_retention(one: u64, other: u64) -> u64 {
    if one == 0 || other == 0 { 0 } else { one.max(other) }
}

/// Computes the cluster's retention. `recorded` is the marker's value, which is used for
/// unreachable peers. Nothing expires while the result is `None`.
pub(super) fn cluster_retention(
    recorded: Option<u64>,
    own: u64,
    others: &[PeerRetention],
) -> Option<u64> {
    others.iter().try_fold(own, |so_far, other| match other {
        PeerRetention::Millis(millis) => Some(max_retention(so_far, *millis)),
        PeerRetention::NoDestination => Some(so_far),
        PeerRetention::Unreachable => recorded.map(|recorded| max_retention(so_far, recorded)),
    })
}

pub(super) fn format_retention(millis: u64) -> String {
    if millis == 0 {
        "unlimited".to_owned()
    } else {
        format_duration(Duration::from_millis(millis))
    }
}

/// How many snapshots are kept regardless of their age, or `None` if all are.
///
/// A clock that is far ahead makes all snapshots look expired, so always keep as many as a busy
/// cluster would create within the retention period.
fn min_snapshots_to_keep(Options { retention, snapshot_interval, .. }: Options) -> Option<usize> {
    let intervals = retention.as_millis().div_ceil(snapshot_interval.as_millis().max(1));
    let kept = usize::try_from(intervals + 1).ok()?.max(KEPT_SNAPSHOTS_MIN);
    (!retention.is_zero()).then_some(kept)
}

/// Returns the oldest snapshot's log index if the files look as they do after [`delete_before`]:
/// that snapshot predates the retention period, no log is older, and the minimum number of
/// snapshots exists. Any earlier snapshots have then expired rather than been lost, even if an end
/// marker still lists them.
pub(super) fn expired_before(catalog: &Catalog, now: u64, options: Options) -> Option<u64> {
    let oldest = catalog.snapshots.first()?;
    let cutoff_millis = now.checked_sub(options.retention.as_millis() as u64)?;
    let has_older_log = catalog.logs.iter().any(|log| log.to.index <= oldest.index);
    let has_enough = catalog.snapshots.len() >= min_snapshots_to_keep(options)?;
    (oldest.unix_millis <= cutoff_millis && !has_older_log && has_enough).then_some(oldest.index)
}

/// The position in `snapshots` of the oldest one that is still needed, or `None` if nothing has
/// expired.
pub(super) fn oldest_needed(snapshots: &[Snapshot], now: u64, options: Options) -> Option<usize> {
    let retention = options.retention;
    let cutoff_millis =
        now.checked_sub(retention.as_millis() as u64).filter(|_| !retention.is_zero())?;
    let candidates = &snapshots[..=snapshots.len().checked_sub(min_snapshots_to_keep(options)?)?];
    // If the clocks were once behind, an expired timestamp may follow an unexpired one.
    let first_kept = |it: &Snapshot| (cutoff_millis + 1..=now).contains(&it.taken_millis);
    let before = &candidates[..candidates.iter().position(first_kept).unwrap_or(candidates.len())];
    before.iter().rposition(|snapshot| snapshot.taken_millis <= cutoff_millis)
}

/// Deletes the files that are needed only for restore points before log index `index`.
pub(super) fn delete_before(
    destination: &dyn Destination,
    catalog: &Catalog,
    index: u64,
    retention_millis: u64,
) -> Result<()> {
    // If the snapshot at `index` is missing, keep the one before it instead.
    let kept = catalog.snapshots.iter().rfind(|snapshot| snapshot.index <= index);
    let Some(kept) = kept.filter(|_| !catalog.is_forked) else { return Ok(()) };
    let snapshots = catalog.snapshots.iter().filter(|snapshot| snapshot.index < kept.index);
    let logs = catalog.logs.iter().filter(|log| log.to.index <= kept.index);
    let names = snapshots.map(|snapshot| catalog.snapshot_name(*snapshot));
    let mut files = 0;
    let deleted = (names.chain(logs.map(|log| catalog.log_name(*log)))).try_for_each(|name| {
        assert!(is_before(&name, index), "a file that the retention needs would be deleted");
        destination.remove(&name).map(|()| files += 1)
    });
    if files > 0 {
        tracing::info!(history = %catalog.generation, files, before = %kept,
            retention = format_retention(retention_millis), "deleted expired files of the backup");
    }
    deleted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_keeps_its_restore_points_despite_clock_jumps() {
        for (times, now, retention, interval, needed) in [
            (&[10, 20, 30, 40, 50, 60][..], 65, 40, 10, Some(1)),
            (&[10, 20, 30, 40, 50, 60], 65, 60, 10, None),
            (&[10, 20, 30, 40, 50, 60], 65, 0, 10, None),
            (&[10, 20, 30, 40, 50, 60], 9_999, 40, 10, Some(1)),
            (&[10, 20, 30, 40, 50, 60], 9_999, 35, 10, Some(1)),
            (&[10, 20, 30, 40, 50, 60], 9_999, 40, 40, Some(3)),
            (&[10, 30, 1, 40, 50, 60], 65, 40, 40, Some(0)),
            (&[10, 9_999, 20, 40, 50, 60], 65, 40, 40, Some(2)),
            (&[10, 20], 9_999, 40, 40, None),
        ] {
            let (position, sha256) = (Default::default(), String::new);
            let snapshot = |&taken_millis| Snapshot {
                position,
                taken_millis,
                sha256: sha256(),
                gap_from: None,
            };
            let snapshots: Vec<_> = times.iter().map(snapshot).collect();
            let options = Options {
                max_lag: Duration::ZERO,
                snapshot_interval: Duration::from_millis(interval),
                retention: Duration::from_millis(retention),
            };
            let found = oldest_needed(&snapshots, now, options);
            assert_eq!(found, needed, "{times:?} at {now}");
        }
    }
}
