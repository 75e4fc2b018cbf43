//! Determines the successor relation between the backup generations in a destination.
//!
//! The first writer of a generation compares its cluster with the existing generations, and records
//! a link to each in the end marker. `--start-from-backup` follows all these links; the backup
//! commands follow only those within one cluster.

use serde::{Deserialize, Serialize};

use crate::catalog::Catalog;
use crate::format::{EndMarker, Generation, Position};

/// A restore bumps the revision at least this far above all backed-up revisions, because clients
/// may have seen later ones. The result is rounded up to a multiple of the margin, so that all
/// members get the same revision.
const REVISION_MARGIN: i64 = 1_000_000_000;

/// The revision after a restore from a destination whose highest revision is `highest`.
pub fn bumped_revision(highest: i64) -> i64 {
    (highest / REVISION_MARGIN + 2).saturating_mul(REVISION_MARGIN)
}

/// Infers the revision at which a restored cluster started from its current `revision`. Valid only
/// if the cluster has advanced by less than [`REVISION_MARGIN`] since the restore.
pub fn restored_revision(revision: i64) -> i64 {
    revision / REVISION_MARGIN * REVISION_MARGIN
}

/// A link to a generation that was already in the destination when the current one started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierGeneration {
    pub history: u64,
    /// The generation's last log index at that time.
    pub index: u64,
    pub relation: Relation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Relation {
    /// The same cluster wrote the earlier generation, before `backup end` or with different flags.
    Continued,
    /// The cluster was restored from this destination after the earlier generation was written.
    Restored,
    /// The cluster does not have the earlier generation's data.
    Unrelated,
}

/// The generations that have no successor.
pub fn heads(all: &[Catalog]) -> impl Iterator<Item = &Catalog> {
    all.iter().filter(|earlier| !all.iter().any(|later| is_successor(later, earlier)))
}

/// Whether the cluster that wrote `earlier` went on to write `later`. This is known from the
/// cluster ID and the log, whereas a restore can only be inferred from the revision.
pub fn continues_in_same_cluster(later: &Catalog, earlier: &Catalog) -> bool {
    is_successor(later, earlier)
        && links_to(earlier, later).any(|link| link.relation == Relation::Continued)
}

/// Whether `later` is a successor of `earlier`. False if `earlier` has grown since the link was
/// recorded, because two clusters must then have run concurrently.
pub fn is_successor(later: &Catalog, earlier: &Catalog) -> bool {
    let end = end_position(earlier);
    let later_end = end_position(later);
    links_to(earlier, later).any(|link| match link.relation {
        // The former writer may have finished an upload after the link was recorded.
        Relation::Continued => {
            end.index <= later_end.index
                && end.revision <= later_end.revision
                && end.unix_millis <= later_end.unix_millis
        }
        Relation::Restored => end.index <= link.index,
        Relation::Unrelated => false,
    })
}

fn links_to<'a>(
    earlier: &'a Catalog,
    later: &'a Catalog,
) -> impl Iterator<Item = &'a EarlierGeneration> {
    later
        .end_marker
        .iter()
        .flat_map(|end| &end.earlier)
        .filter(|it| it.history == earlier.generation.0)
}

/// Computes the links from a new generation to the `others`. `own` has the new generation's cluster
/// and position. `last` is the cluster's previous generation, if the backup mark names one.
/// Otherwise, `is_foreign_position` must report whether a position is absent from the cluster's
/// log.
pub(crate) fn link_to_earlier(
    own: &EndMarker,
    last: Option<Generation>,
    others: &[Catalog],
    is_foreign: impl Fn(Position) -> bool,
) -> Vec<EarlierGeneration> {
    let link = |catalog: &Catalog, relation| EarlierGeneration {
        history: catalog.generation.0,
        index: end_position(catalog).index,
        relation,
    };
    // Detect a restore by its revision bump, which also works for a manual restore from a snapshot
    // file.
    let highest = others.iter().map(|other| end_position(other).revision).max().unwrap_or(0);
    let last = others.iter().find(|other| Some(other.generation) == last);
    if last.is_none()
        && own.position.revision / REVISION_MARGIN == bumped_revision(highest) / REVISION_MARGIN
    {
        return others.iter().map(|other| link(other, Relation::Restored)).collect();
    }
    let mut links = Vec::new();
    if let Some(last) = last {
        links.push(link(last, Relation::Continued));
        links.extend(inherited_links(last));
    }
    // Skip unreadable generations, which may belong to another user. Without a link, they have no
    // successor.
    for head in heads(others).filter(|head| head.read_error.is_none()) {
        if links.iter().any(|link| link.history == head.generation.0) {
            continue;
        }
        let mut known = others.iter().flat_map(|other| links_to(head, other));
        let was_unrelated = known.any(|link| link.relation == Relation::Unrelated);
        // A cluster bootstrapped again with the same flags has the same ID, so check the commands
        // in its log too.
        let is_own = |end: &EndMarker| {
            last.is_none()
                && !was_unrelated
                && end.cluster_id == own.cluster_id
                && end.position.revision <= own.position.revision
                && !is_foreign(end.position)
        };
        if head.end_marker.as_ref().is_some_and(is_own) {
            links.push(link(head, Relation::Continued));
            links.extend(inherited_links(head));
        } else {
            links.push(link(head, Relation::Unrelated));
        }
    }
    links
}

/// The links of a continued generation. Its successor copies them, so that they survive if the
/// operator deletes that generation.
fn inherited_links(continued: &Catalog) -> impl Iterator<Item = EarlierGeneration> {
    let links = continued.end_marker.iter().flat_map(|end| &end.earlier);
    links.filter(|link| link.relation != Relation::Unrelated).copied()
}

fn end_position(catalog: &Catalog) -> Position {
    catalog.newest_position().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::EndMarkers;

    /// Starts a generation with the next ID, for a cluster whose log has this `command`.
    fn start_generation(all: &mut Vec<Catalog>, cluster_id: u64, command: u64, revision: i64) {
        let position = Position { index: 10, command, revision, unix_millis: 0 };
        let mut end = EndMarker { cluster_id, position, ..EndMarker::default() };
        end.earlier = link_to_earlier(&end, None, all, |other| other.command != command);
        let generation = Generation(all.last().map_or(1, |last| last.generation.0 + 1));
        all.push(Catalog::from_files(
            generation,
            EndMarkers { intact: vec![end], ..EndMarkers::default() },
            &[],
            &[],
        ));
    }

    fn head_ids(all: &[Catalog]) -> Vec<u64> {
        heads(all).map(|head| head.generation.0).collect()
    }

    #[test]
    fn succession_survives_restores_flag_changes_and_deletions() {
        let mut all = Vec::new();
        start_generation(&mut all, 1, 1, 50);
        start_generation(&mut all, 2, 2, bumped_revision(50) + 3);
        start_generation(&mut all, 2, 2, bumped_revision(50) + 9);
        assert_eq!(head_ids(&all), [3]);
        all.remove(1);
        assert_eq!(head_ids(&all), [3]);
        start_generation(&mut all, 3, 3, bumped_revision(bumped_revision(50)));
        assert_eq!(head_ids(&all), [4]);
    }

    #[test]
    fn recreated_cluster_with_same_id_is_not_a_successor() {
        let mut all = Vec::new();
        start_generation(&mut all, 1, 1, 50);
        start_generation(&mut all, 1, 2, 70);
        assert_eq!(head_ids(&all), [1, 2]);
        // The first generation stays unrelated even once the cluster's log can no longer prove that
        // another cluster wrote it.
        let links = link_to_earlier(all[1].end_marker.as_ref().unwrap(), None, &all, |_| false);
        let relations = Vec::from_iter(links.iter().map(|link| link.relation));
        assert_eq!(relations, [Relation::Unrelated, Relation::Continued]);
    }

    #[test]
    fn rolled_back_member_creates_a_fork() {
        let mut all = Vec::new();
        start_generation(&mut all, 1, 1, 50);
        start_generation(&mut all, 1, 1, 70);
        all[0].end_marker.as_mut().unwrap().position.unix_millis += 1;
        assert_eq!(head_ids(&all), [1, 2]);
    }

    #[test]
    fn original_running_alongside_restored_copy_creates_a_fork() {
        let mut all = Vec::new();
        start_generation(&mut all, 1, 1, 50);
        start_generation(&mut all, 2, 2, bumped_revision(50));
        all[0].end_marker.as_mut().unwrap().position.index += 1;
        assert_eq!(head_ids(&all), [1, 2]);
    }
}
