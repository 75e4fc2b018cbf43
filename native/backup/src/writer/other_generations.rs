//! Monitors the other generations in the destination, and reports those that affect this cluster.
//!
//! Three situations look healthy without this check. After the loss of all disks, a cluster without
//! `--start-from-backup` starts empty. After a restore, members that start on their old disks
//! continue their old generation. A test restore creates a copy whose generation is recorded as the
//! original's successor.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use super::Writer;
use super::schedule::IDLE_INTERVALS;
use crate::catalog::{EndMarkers, generations};
use crate::destination::Outage;
use crate::format::{EndMarker, Generation};
use crate::succession::Relation;

/// Maximum interval between checks while a [`Verdict::Orphan`] or [`Verdict::Rival`] generation is
/// reported.
const RECHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// How many of the harmless generations each check rereads, round-robin. It is limited because
/// checks delay uploads.
const REREADS_PER_CHECK: usize = 4;

/// The IDs of the reported generations; see [`Backup`](coracle_api::console::Backup).
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct ReportedGenerations {
    pub(super) orphans: Vec<String>,
    pub(super) rivals: Vec<String>,
    pub(super) sharing_destination: Vec<String>,
    pub(super) forked: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// The generation has no data yet, and therefore no links to others.
    Undecided,
    Harmless,
    /// An unrelated cluster writes the generation, which is not recorded as a successor of this
    /// cluster's.
    SharesDestination,
    /// This cluster started without the generation's data, and the generation has not grown since.
    Orphan,
    /// The generation has writes that this cluster lacks, or is recorded as the successor of this
    /// cluster's generation.
    Rival,
    /// There is no link in either direction between the generation and this cluster's. It is
    /// harmless only while a third generation succeeds it.
    Unlinked {
        is_idle: bool,
    },
}

struct KnownGeneration {
    verdict: Verdict,
    read_at: Duration,
    /// The generation's last log index at the first check of this writer session.
    first_index: Option<u64>,
    /// The IDs of this generation's predecessors.
    predecessors: Vec<u64>,
}

#[derive(Default)]
pub(super) struct OtherGenerations {
    next_check: Duration,
    has_checked: bool,
    /// The cached results of the checks, by generation ID.
    generations: BTreeMap<u64, KnownGeneration>,
}

impl OtherGenerations {
    /// Checks the other generations and updates the writer's status, if the check interval has
    /// elapsed. `end` is the end marker of this cluster's `generation`.
    pub(super) fn check(&mut self, writer: &Writer, generation: Generation, end: &EndMarker) {
        let now = writer.source.monotonic_now();
        if now < self.next_check {
            return;
        }
        // Ignore errors: uploads already report a failing destination.
        let found = self.read(writer, generation, end).ok();
        let idle_pause = writer.options.upload_interval() * IDLE_INTERVALS;
        let is_quiet =
            found.as_ref().is_some_and(|it| it.orphans.is_empty() && it.rivals.is_empty());
        self.next_check =
            now + if is_quiet { idle_pause } else { idle_pause.min(RECHECK_INTERVAL_MAX) };
        if let Some(found) = found {
            let former = std::mem::replace(&mut writer.state().other_generations, found.clone());
            log_warnings(writer, &found, &former);
        }
    }

    fn read(
        &mut self,
        writer: &Writer,
        own: Generation,
        own_marker: &EndMarker,
    ) -> Result<ReportedGenerations> {
        let mut listed = generations(&*writer.destination)?;
        listed.retain(|other| *other != own);
        self.generations.retain(|id, _| listed.contains(&Generation(*id)));
        let harmless_since = |other: &Generation| {
            self.generations
                .get(&other.0)
                .filter(|it| {
                    !matches!(it.verdict, Verdict::Undecided | Verdict::Orphan | Verdict::Rival)
                })
                .map(|it| it.read_at)
        };
        listed.sort_by_key(harmless_since);
        listed.truncate(
            listed.partition_point(|it| harmless_since(it).is_none()) + REREADS_PER_CHECK,
        );
        let is_continued = |id| {
            own_marker
                .earlier
                .iter()
                .any(|it| it.generation == id && it.relation == Relation::Continued)
        };
        for other in listed {
            let mut is_forked = false;
            let end = match EndMarkers::read(&*writer.destination, other) {
                Ok(mut markers) => {
                    is_forked = markers.is_forked;
                    Some(markers.intact.pop().filter(|end| end.position.index > 0))
                }
                Err(error) if error.is::<Outage>() => return Err(error),
                // The generation may belong to another user, or be from a newer release.
                Err(_) => None,
            };
            let index = end.as_ref().and_then(|end| Some(end.as_ref()?.position.index));
            let first_index = match self.generations.get(&other.0) {
                Some(known) => known.first_index,
                None => index.filter(|_| !self.has_checked),
            };
            let own_link = own_marker.earlier.iter().find(|link| link.generation == other.0);
            let is_unrelated = own_link.is_some_and(|link| link.relation == Relation::Unrelated);
            let links = end.iter().flatten().flat_map(|end| &end.earlier);
            let continued = links.filter(|link| link.relation != Relation::Unrelated);
            let predecessors = continued.map(|link| link.generation).collect();
            let has_snapshots = || writer.destination.list(&format!("{other}/snapshot"));
            let verdict = match end {
                // A forked predecessor is reported separately, and only while the current
                // generation directly follows it.
                _ if is_forked && own_link.is_some() && !is_unrelated => Verdict::Harmless,
                // A copy of this cluster started the generation after the two forked.
                Some(Some(EndMarker { forked_from: Some(common), .. }))
                    if is_continued(common) && !is_continued(other.0) =>
                {
                    Verdict::Rival
                }
                Some(Some(end)) => {
                    let is_idle = first_index == Some(end.position.index);
                    let pair = GenerationPair { own, own_marker, other, other_marker: &end };
                    classify(writer, pair, is_idle)
                }
                None if is_unrelated => Verdict::Orphan,
                Some(None) if is_unrelated && !has_snapshots()?.is_empty() => Verdict::Orphan,
                Some(None) if own_link.is_none() => Verdict::Undecided,
                _ => Verdict::Harmless,
            };
            let read_at = writer.source.monotonic_now();
            self.generations
                .insert(other.0, KnownGeneration { verdict, read_at, first_index, predecessors });
        }
        self.has_checked = true;
        Ok(self.report(own_marker))
    }

    fn report(&self, own_marker: &EndMarker) -> ReportedGenerations {
        let is_continued =
            |id| self.generations.values().any(|later| later.predecessors.contains(id));
        let verdict_on = |id, known: &KnownGeneration| match known.verdict {
            Verdict::Unlinked { .. } if is_continued(id) => Verdict::Harmless,
            Verdict::Unlinked { is_idle: true } => Verdict::Orphan,
            Verdict::Unlinked { is_idle: false } => Verdict::SharesDestination,
            verdict => verdict,
        };
        let with = |verdict| {
            let found =
                self.generations.iter().filter(|(id, known)| verdict_on(*id, known) == verdict);
            found.map(|(id, _)| Generation(*id).to_string()).collect()
        };
        let forked = own_marker.forked_from.filter(|id| self.generations.contains_key(id));
        let forked = forked.map(|id| Generation(id).to_string());
        ReportedGenerations {
            orphans: with(Verdict::Orphan),
            rivals: with(Verdict::Rival),
            sharing_destination: with(Verdict::SharesDestination),
            forked,
        }
    }
}

/// This cluster's generation and another one, each with its end marker.
struct GenerationPair<'a> {
    own: Generation,
    own_marker: &'a EndMarker,
    other: Generation,
    other_marker: &'a EndMarker,
}

/// Classifies the other generation. `is_idle` means that it existed when this writer session
/// started, and has not grown since. A second cluster that is still writing merely shares the
/// destination.
fn classify(
    writer: &Writer,
    GenerationPair { own, own_marker, other, other_marker }: GenerationPair<'_>,
    is_idle: bool,
) -> Verdict {
    let own_link = own_marker.earlier.iter().find(|link| link.generation == other.0);
    let other_link = other_marker.earlier.iter().find(|link| link.generation == own.0);
    let has_grown = own_link.is_none_or(|link| other_marker.position.index > link.index);
    let is_rival = match (own_link.map(|it| it.relation), other_link.map(|it| it.relation)) {
        (Some(Relation::Unrelated), _) if !has_grown => return Verdict::Orphan,
        (Some(Relation::Unrelated), _) | (None, Some(Relation::Unrelated)) if is_idle => true,
        (Some(Relation::Unrelated), _) | (None, Some(Relation::Unrelated)) => {
            return Verdict::SharesDestination;
        }
        (Some(Relation::Restored), _) => has_grown,
        // The former writer may have finished an upload after the link was recorded.
        (Some(Relation::Continued), _) => {
            has_grown && writer.is_foreign_position(other_marker.position)
        }
        // An isolated member may not know that its own cluster started the successor, so report a
        // rival only if this member can still renew the mark.
        (None, Some(Relation::Continued)) => writer.renew_mark(|mark| mark),
        (None, Some(Relation::Restored)) => {
            // An idle cluster looks dead. A write, which needs a quorum, invalidates the link, so
            // that `--start-from-backup` does not prefer a rehearsal. The next check retries it.
            let applied = writer.source.position().unwrap_or_default().index;
            if other_link.is_some_and(|link| applied <= link.index) {
                _ = writer.source.write_no_op();
            }
            true
        }
        (None, None) => return Verdict::Unlinked { is_idle },
    };
    if is_rival { Verdict::Rival } else { Verdict::Harmless }
}

fn log_warnings(writer: &Writer, found: &ReportedGenerations, former: &ReportedGenerations) {
    let destination = writer.destination.to_string();
    if !found.orphans.is_empty() && found.orphans != former.orphans {
        tracing::warn!(
            histories = found.orphans.join(","),
            destination,
            remedy = "if this cluster should have that data, restore it with `coracle restore \
                      --history`; otherwise move its directory away",
            "the destination has an earlier backup, and this cluster has begun without its data"
        );
    }
    if !found.rivals.is_empty() && found.rivals != former.rivals {
        tracing::warn!(
            histories = found.rivals.join(","),
            destination,
            remedy = "if this cluster should have those writes, restore them with `coracle \
                      restore --history`; otherwise move that directory away",
            "the backup has writes that this cluster lacks"
        );
    }
}
