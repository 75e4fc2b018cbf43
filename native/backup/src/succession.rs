//! Determines the successor relation between the backup generations in a destination.
//!
//! The first writer of a generation compares its cluster with the existing generations, and records
//! a link to each in the end marker. A restored cluster knows its source from its
//! [`RevisionRaise`]. `--start-from-backup` follows all these links; the backup commands follow
//! only those within one cluster.

use coracle_core::recovery::{RecoverySource, RevisionRaise, estimated_revision};
use serde::{Deserialize, Serialize};

use crate::catalog::Catalog;
use crate::format::{EndMarker, Generation, Position};

/// Releases up to 0.7.0 restored a cluster at a multiple of this revision.
const LEGACY_BUMP_UNIT: i64 = 1_000_000_000;

/// A link to a generation that was already in the destination when the current one started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierGeneration {
    #[serde(rename = "history")]
    pub generation: u64,
    /// The generation's last log index at that time.
    pub index: u64,
    pub relation: Relation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Relation {
    /// The same cluster wrote the earlier generation, before `backup end` or with different flags.
    Continued,
    /// The cluster was recovered, under a new ID, from the earlier generation's cluster or from a
    /// relative of it.
    Restored,
    /// The cluster does not have the earlier generation's data.
    Unrelated,
}

/// The generations that have no successor.
pub fn heads(all: &[Catalog]) -> impl Iterator<Item = &Catalog> {
    all.iter().filter(|earlier| !all.iter().any(|later| is_successor(later, earlier)))
}

/// Whether the cluster that wrote `earlier` went on to write `later`, without a restore.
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
        // The former writer may have finished an upload after the link was recorded. A forced
        // member's log may be shorter than the generation that it has abandoned.
        Relation::Continued => {
            (end.index <= later_end.index || (earlier.is_forked && end.index <= link.index))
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
        .filter(|it| it.generation == earlier.generation.0)
}

/// What a cluster knows about itself when it starts a generation.
pub(crate) struct NewGeneration<'a> {
    /// The cluster's ID and position.
    pub(crate) own: &'a EndMarker,
    /// The cluster's previous generation, if the backup mark names one.
    pub(crate) last: Option<Generation>,
    /// The cluster's last recovery.
    pub(crate) recovery: Option<RevisionRaise>,
}

/// Computes the links from a new generation to the `others`. If the cluster has no previous
/// generation, `is_foreign` must report whether a position is absent from its log.
pub(crate) fn link_to_earlier(
    NewGeneration { own, last, recovery }: NewGeneration<'_>,
    others: &[Catalog],
    is_foreign: impl Fn(Position) -> bool,
) -> Vec<EarlierGeneration> {
    let link = |catalog: &Catalog, relation| EarlierGeneration {
        generation: catalog.generation.0,
        index: end_position(catalog).index,
        relation,
    };
    let last = others.iter().find(|other| Some(other.generation) == last);
    let mut links = Vec::new();
    if let Some(last) = last {
        // A forced copy keeps the backup mark, but not the cluster ID.
        let is_copy = last.end_marker.as_ref().is_some_and(|end| end.cluster_id != own.cluster_id);
        links.push(link(last, if is_copy { Relation::Restored } else { Relation::Continued }));
        links.extend(inherited_links(last));
    } else if let Some(raise) = recovery.filter(RevisionRaise::raises_revision) {
        let replaced = relatives(raise.source.unwrap_or_default(), own.cluster_id, others);
        links.extend(replaced.into_iter().map(|other| link(other, Relation::Restored)));
    } else if has_legacy_bump(own.position.revision, others) {
        return others.iter().map(|other| link(other, Relation::Restored)).collect();
    }
    // Skip unreadable generations, which may belong to another user. Without a link, they have no
    // successor.
    for head in heads(others).filter(|head| head.read_error.is_none()) {
        if links.iter().any(|link| link.generation == head.generation.0) {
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

/// The generations that a restore from `source` replaces: those of the source's cluster, and all
/// that are linked to them, as by an earlier restore. The restored cluster `own_id` continues its
/// own generations instead.
fn relatives(source: RecoverySource, own_id: u64, all: &[Catalog]) -> Vec<&Catalog> {
    let cluster_id = |catalog: &Catalog| catalog.end_marker.as_ref().map(|end| end.cluster_id);
    let is_source = |catalog: &&Catalog| {
        catalog.generation.0 == source.generation
            || (source.cluster_id != 0 && cluster_id(catalog) == Some(source.cluster_id))
    };
    let follows = |later: &Catalog, id: u64| inherited_links(later).any(|it| it.generation == id);
    let (mut found, mut rest): (Vec<_>, Vec<_>) = all
        .iter()
        .filter(|catalog| own_id == 0 || cluster_id(catalog) != Some(own_id))
        .partition(|catalog| is_source(catalog) || follows(catalog, source.generation));
    let is_linked = |one: &Catalog, other: &Catalog| {
        follows(one, other.generation.0) || follows(other, one.generation.0)
    };
    while let Some(next) = rest.iter().position(|it| found.iter().any(|known| is_linked(it, known)))
    {
        found.push(rest.remove(next));
    }
    found
}

/// Whether a cluster at `revision` was restored from these generations by 0.7.0 or earlier, which
/// stored a bumped revision and no record of the restore.
fn has_legacy_bump(revision: i64, others: &[Catalog]) -> bool {
    let highest = others.iter().map(|other| end_position(other).revision).max().unwrap_or(0);
    revision / LEGACY_BUMP_UNIT == estimated_revision(highest) / LEGACY_BUMP_UNIT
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
        push_generation(all, EndMarker { cluster_id, position, ..EndMarker::default() }, None);
    }

    /// As [`start_generation`], for a cluster that was restored from `source`.
    fn start_restored(all: &mut Vec<Catalog>, cluster_id: u64, source: RecoverySource) {
        let revision = 1_000 * cluster_id.cast_signed();
        let position = Position { index: 10, command: cluster_id, revision, unix_millis: 0 };
        let raise = RevisionRaise { revision, source: Some(source), ..RevisionRaise::default() };
        let end = EndMarker { cluster_id, position, ..EndMarker::default() };
        push_generation(all, end, Some(raise));
    }

    fn push_generation(
        all: &mut Vec<Catalog>,
        mut end: EndMarker,
        recovery: Option<RevisionRaise>,
    ) {
        let new = NewGeneration { own: &end, last: None, recovery };
        end.earlier = link_to_earlier(new, all, |other| other.command != end.position.command);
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
    fn a_restore_replaces_only_the_relatives_of_its_source() {
        let mut all = Vec::new();
        start_generation(&mut all, 1, 1, 50);
        start_generation(&mut all, 9, 9, 70);
        start_restored(&mut all, 2, RecoverySource { generation: 1, cluster_id: 1 });
        assert_eq!(head_ids(&all), [2, 3]);
        // A snapshot file names only its cluster.
        start_restored(&mut all, 3, RecoverySource { generation: 0, cluster_id: 1 });
        assert_eq!(head_ids(&all), [2, 4]);
        // A flag change, and then a restore from a copy of a generation that was deleted here.
        start_restored(&mut all, 3, RecoverySource { generation: 0, cluster_id: 1 });
        assert!(continues_in_same_cluster(&all[4], &all[3]));
        all.remove(0);
        start_restored(&mut all, 4, RecoverySource { generation: 1, cluster_id: 1 });
        assert_eq!(head_ids(&all), [2, 6]);
        // A snapshot of etcd.
        start_restored(&mut all, 5, RecoverySource::default());
        assert_eq!(head_ids(&all), [2, 6, 7]);
    }

    #[test]
    fn forced_member_with_a_shorter_log_continues_the_forked_generation() {
        let mut all = Vec::new();
        start_generation(&mut all, 1, 1, 50);
        start_generation(&mut all, 1, 1, 5_000);
        all[1].end_marker.as_mut().unwrap().position.index -= 1;
        assert_eq!(head_ids(&all), [1, 2]);
        all[0].is_forked = true;
        assert_eq!(head_ids(&all), [2]);
    }

    #[test]
    fn succession_survives_restores_by_0_7_0_flag_changes_and_deletions() {
        let mut all = Vec::new();
        start_generation(&mut all, 1, 1, 50);
        start_generation(&mut all, 2, 2, estimated_revision(50) + 3);
        start_generation(&mut all, 2, 2, estimated_revision(50) + 9);
        assert_eq!(head_ids(&all), [3]);
        all.remove(1);
        assert_eq!(head_ids(&all), [3]);
        start_generation(&mut all, 3, 3, estimated_revision(estimated_revision(50)));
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
        let own = all[1].end_marker.as_ref().unwrap();
        let links =
            link_to_earlier(NewGeneration { own, last: None, recovery: None }, &all, |_| false);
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
        start_restored(&mut all, 2, RecoverySource { generation: 1, cluster_id: 1 });
        all[0].end_marker.as_mut().unwrap().position.index += 1;
        assert_eq!(head_ids(&all), [1, 2]);
    }
}
