//! Chooses the revision at which a recovered cluster continues.
//!
//! The state does not show how far the lost history went, and a second restore on empty disks knows
//! nothing of the first. So the revision is read from the clock, at a rate that no cluster sustains
//! between two recoveries.

use super::{RecoveryMark, RevisionChoice, RevisionRaise};

/// The largest accepted revision, version and create revision, which leaves room to increment them
/// without overflow. No real etcd cluster comes near it.
pub const MAX_REVISION: i64 = i64::MAX / 2;
/// The start of 2027 in Unix milliseconds, at which the clock's revision is 0.
const EPOCH_MILLIS: u64 = 1_798_761_600_000;
/// This rate keeps revisions below 10^14 until 2058. Lua's cjson, which APISIX uses, keeps only 14
/// digits.
const REVISIONS_PER_MILLISECOND: u64 = 100;
/// Without a usable clock, the lost history is assumed to be shorter than this.
const MARGIN: i64 = 1_000_000_000;

/// A revision at least [`MARGIN`] above `highest`. Restores of 0.7.0 and earlier started there.
pub fn estimated_revision(highest: i64) -> i64 {
    (highest / MARGIN + 2).saturating_mul(MARGIN)
}

impl RecoveryMark {
    /// The revision for a state at revision `current`. It is `current` if the history is kept.
    fn new_revision(&self, current: i64, unix_millis: u64) -> i64 {
        let highest = current.max(self.highest_revision);
        let by_clock = unix_millis.saturating_sub(EPOCH_MILLIS) as u128
            * u128::from(REVISIONS_PER_MILLISECOND);
        let by_clock = i64::try_from(by_clock).unwrap_or(i64::MAX);
        let revision = match self.choice {
            Some(RevisionChoice::BumpRevision(amount)) => current.saturating_add_unsigned(amount),
            Some(RevisionChoice::NewRevision(revision)) => revision,
            None if by_clock > highest => by_clock,
            // The clock is behind. Its lower digits still tell two restores of one state apart.
            None => estimated_revision(highest).saturating_add(by_clock % MARGIN),
        };
        revision.min(MAX_REVISION).max(current)
    }
}

impl RevisionRaise {
    /// The command that clears `marks` from a state at revision `current`; `None` without a mark.
    pub fn for_marks(marks: &[RecoveryMark], current: i64, unix_millis: u64) -> Option<Self> {
        let committed = marks.iter().map(|mark| mark.committed_revision).filter(|it| *it != 0);
        Some(RevisionRaise {
            marks: marks.iter().map(|mark| mark.id).collect(),
            cause: marks.first()?.cause,
            revision: marks.iter().map(|mark| mark.new_revision(current, unix_millis)).max()?,
            committed_revision: committed.min().unwrap_or(0),
            source: marks.iter().find_map(|mark| mark.source),
            former_revision: current,
            unix_millis,
        })
    }

    /// The term from which this command should be proposed: the seconds since the start of 2027,
    /// which no cluster's elections outrun. The lost history may have had later terms than the
    /// state, and Patroni takes a member with a lower term than it has seen for stale.
    pub(crate) fn min_term(&self) -> u64 {
        let seconds = self.unix_millis.saturating_sub(EPOCH_MILLIS) / 1_000;
        if self.raises_revision() { seconds } else { 0 }
    }

    /// Whether the command raises the revision, rather than only clearing marks.
    pub fn raises_revision(&self) -> bool {
        self.revision > self.former_revision
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;
    const NOW: u64 = EPOCH_MILLIS + 7 * 24 * 60 * MINUTE;

    fn by_default(current: i64, unix_millis: u64) -> i64 {
        RecoveryMark::restore(None).new_revision(current, unix_millis)
    }

    #[test]
    fn a_second_restore_rises_above_the_first_cluster() {
        let first = by_default(7, NOW);
        assert_eq!(first, 60_480_000_000);
        // Also from a snapshot that the first restored cluster has saved.
        for snapshot in [7, first + 10] {
            assert_eq!(by_default(snapshot, NOW + MINUTE), first + 6_000_000);
        }
    }

    #[test]
    fn revisions_keep_14_digits_for_three_decades() {
        assert!(by_default(7, EPOCH_MILLIS + 31 * 366 * 24 * 60 * MINUTE) < 10_i64.pow(14));
    }

    #[test]
    fn a_clock_that_is_behind_falls_back_to_an_estimate() {
        assert_eq!(by_default(7, 0), 2 * MARGIN);
        let mark = RecoveryMark { highest_revision: 5 * MARGIN, ..RecoveryMark::restore(None) };
        assert_eq!(mark.new_revision(7, 0), 7 * MARGIN);
        let ahead = 10_i64.pow(15);
        assert!(by_default(ahead, NOW) > ahead + MARGIN);
        assert!(by_default(ahead, NOW + MINUTE) > by_default(ahead, NOW));
    }

    #[test]
    fn an_explicit_choice_ignores_the_clock() {
        for (choice, expected) in [
            (RevisionChoice::BumpRevision(0), 7),
            (RevisionChoice::BumpRevision(100), 107),
            (RevisionChoice::BumpRevision(u64::MAX), MAX_REVISION),
            (RevisionChoice::NewRevision(50), 50),
            (RevisionChoice::NewRevision(3), 7),
        ] {
            assert_eq!(RecoveryMark::restore(Some(choice)).new_revision(7, NOW), expected);
        }
    }
}
