//! Which history in a destination continues which.
//!
//! The first writer of a history compares its cluster with the histories that are there already,
//! and notes the result in the end marker. `--start-from-backup` follows all these notes, and
//! the commands those within one cluster.

use serde::{Deserialize, Serialize};

use crate::catalog::Catalog;
use crate::format::{End, History, Position};

/// A restore raises the revision by at least this much above all that are backed up, because
/// clients may have seen later ones. It rounds up to a multiple, so that all members get the same.
const MARGIN: i64 = 1_000_000_000;

/// The revision after a restore from a destination whose highest revision is `highest`.
pub fn raised_revision(highest: i64) -> i64 {
    (highest / MARGIN + 2).saturating_mul(MARGIN)
}

/// The revision at which a restore has started a cluster that is now at `revision`, unless it has
/// advanced by more than the margin.
pub fn restored_revision(revision: i64) -> i64 {
    revision / MARGIN * MARGIN
}

/// A history that was in the destination when another one began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    pub history: u64,
    /// Where it ended then.
    pub index: u64,
    pub relation: Relation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Relation {
    /// The same cluster has written it, before `backup end` or with other flags.
    Continued,
    /// The cluster was restored from this destination afterwards.
    Restored,
    /// The cluster does not have its data.
    Unrelated,
}

/// The histories that no other one continues.
pub fn heads(all: &[Catalog]) -> impl Iterator<Item = &Catalog> {
    all.iter().filter(|earlier| !all.iter().any(|later| continues(later, earlier)))
}

/// Whether the cluster of `earlier` has gone on with `later`. Unlike a restore, which only the
/// revision shows, that is known from the cluster's ID and its log.
pub fn continues_own(later: &Catalog, earlier: &Catalog) -> bool {
    continues(later, earlier)
        && notes_about(earlier, later).any(|note| note.relation == Relation::Continued)
}

/// False also if `earlier` has grown since, because two clusters have then run side by side.
pub fn continues(later: &Catalog, earlier: &Catalog) -> bool {
    let end = end_of(earlier);
    let later_end = end_of(later);
    notes_about(earlier, later).any(|note| match note.relation {
        // The former writer may have finished an upload after the note was made.
        Relation::Continued => {
            end.index <= later_end.index
                && end.revision <= later_end.revision
                && end.unix_millis <= later_end.unix_millis
        }
        Relation::Restored => end.index <= note.index,
        Relation::Unrelated => false,
    })
}

fn notes_about<'a>(earlier: &'a Catalog, later: &'a Catalog) -> impl Iterator<Item = &'a Earlier> {
    later.end.iter().flat_map(|end| &end.earlier).filter(|it| it.history == earlier.history.0)
}

/// The notes about the `others` for a new history, whose cluster and position are in `own`.
/// `last` is the cluster's last history, if its mark tells that. Otherwise `is_foreign` must tell
/// whether a position is not from the cluster's log.
pub(crate) fn relate(
    own: &End,
    last: Option<History>,
    others: &[Catalog],
    is_foreign: impl Fn(Position) -> bool,
) -> Vec<Earlier> {
    let note = |catalog: &Catalog, relation| Earlier {
        history: catalog.history.0,
        index: end_of(catalog).index,
        relation,
    };
    // The revision shows a restore also if it was made by hand, and by way of a snapshot file.
    let highest = others.iter().map(|other| end_of(other).revision).max().unwrap_or(0);
    let last = others.iter().find(|other| Some(other.history) == last);
    if last.is_none() && own.position.revision / MARGIN == raised_revision(highest) / MARGIN {
        return others.iter().map(|other| note(other, Relation::Restored)).collect();
    }
    let mut notes = Vec::new();
    if let Some(last) = last {
        notes.push(note(last, Relation::Continued));
        notes.extend(inherited(last));
    }
    // An unreadable history may be another user's. Without a note, it counts as not continued.
    for head in heads(others).filter(|head| head.unreadable.is_none()) {
        if notes.iter().any(|note| note.history == head.history.0) {
            continue;
        }
        let mut known = others.iter().flat_map(|other| notes_about(head, other));
        let was_unrelated = known.any(|note| note.relation == Relation::Unrelated);
        // An empty cluster with the same flags has the same ID, but other commands.
        let is_own = |end: &End| {
            last.is_none()
                && !was_unrelated
                && end.cluster_id == own.cluster_id
                && end.position.revision <= own.position.revision
                && !is_foreign(end.position)
        };
        if head.end.as_ref().is_some_and(is_own) {
            notes.push(note(head, Relation::Continued));
            notes.extend(inherited(head));
        } else {
            notes.push(note(head, Relation::Unrelated));
        }
    }
    notes
}

/// The notes of a continued history, which must still hold if the operator deletes it.
fn inherited(continued: &Catalog) -> impl Iterator<Item = Earlier> {
    let notes = continued.end.iter().flat_map(|end| &end.earlier);
    notes.filter(|note| note.relation != Relation::Unrelated).copied()
}

fn end_of(catalog: &Catalog) -> Position {
    catalog.newest().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Ends;

    /// Begins the history with the next number, for a cluster whose log has this `command`.
    fn begin(all: &mut Vec<Catalog>, cluster_id: u64, command: u64, revision: i64) {
        let position = Position { index: 10, command, revision, unix_millis: 0 };
        let mut end = End { cluster_id, position, ..End::default() };
        end.earlier = relate(&end, None, all, |other| other.command != command);
        let history = History(all.last().map_or(1, |last| last.history.0 + 1));
        all.push(Catalog::of_files(
            history,
            Ends { intact: vec![end], ..Ends::default() },
            &[],
            &[],
        ));
    }

    fn newest(all: &[Catalog]) -> Vec<u64> {
        heads(all).map(|head| head.history.0).collect()
    }

    #[test]
    fn the_chain_leads_through_restores_and_new_flags_also_after_a_deletion() {
        let mut all = Vec::new();
        begin(&mut all, 1, 1, 50);
        begin(&mut all, 2, 2, raised_revision(50) + 3);
        begin(&mut all, 2, 2, raised_revision(50) + 9);
        assert_eq!(newest(&all), [3]);
        all.remove(1);
        assert_eq!(newest(&all), [3]);
        begin(&mut all, 3, 3, raised_revision(raised_revision(50)));
        assert_eq!(newest(&all), [4]);
    }

    #[test]
    fn an_empty_cluster_with_the_same_id_continues_nothing() {
        let mut all = Vec::new();
        begin(&mut all, 1, 1, 50);
        begin(&mut all, 1, 2, 70);
        assert_eq!(newest(&all), [1, 2]);
        // Later its log no longer shows that the first history is foreign.
        let notes = relate(all[1].end.as_ref().unwrap(), None, &all, |_| false);
        let relations = Vec::from_iter(notes.iter().map(|note| note.relation));
        assert_eq!(relations, [Relation::Unrelated, Relation::Continued]);
    }

    #[test]
    fn a_member_that_is_rolled_back_into_its_earlier_history_makes_a_fork() {
        let mut all = Vec::new();
        begin(&mut all, 1, 1, 50);
        begin(&mut all, 1, 1, 70);
        all[0].end.as_mut().unwrap().position.unix_millis += 1;
        assert_eq!(newest(&all), [1, 2]);
    }

    #[test]
    fn a_cluster_that_runs_on_beside_its_restored_copy_makes_a_fork() {
        let mut all = Vec::new();
        begin(&mut all, 1, 1, 50);
        begin(&mut all, 2, 2, raised_revision(50));
        all[0].end.as_mut().unwrap().position.index += 1;
        assert_eq!(newest(&all), [1, 2]);
    }
}
