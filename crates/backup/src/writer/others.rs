//! Watches the other histories in the destination, and reports those that concern this cluster.
//!
//! After the loss of all disks, a cluster without `--start-from-backup` begins empty. Members that
//! start on their former disks after a restore continue their own history. A copy that is restored
//! for a trial claims to succeed the original. All these clusters look healthy.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use super::Writer;
use super::schedule::IDLE_PERIODS;
use crate::catalog::{Ends, histories};
use crate::destination::Outage;
use crate::format::{End, History};
use crate::succession::Relation;

/// The longest pause between two checks while a history is reported.
const REPORTED_PAUSE: Duration = Duration::from_secs(10);
/// A check reads so many of the harmless histories again, in turn, because uploads wait for it.
const REREAD: usize = 4;

/// The IDs of the reported histories; see [`Backup`](coracle_api::console::Backup).
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Reported {
    pub(super) orphans: Vec<String>,
    pub(super) rivals: Vec<String>,
    pub(super) sharers: Vec<String>,
    pub(super) forked: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// It has no data yet, and so no notes.
    Open,
    Harmless,
    /// Another cluster has written it, and makes no claim on this one.
    Sharer,
    /// This cluster has begun without its data, and it has not grown since.
    Orphan,
    /// It has writes that this cluster lacks, or claims to succeed this cluster's history.
    Rival,
    /// Neither it nor this cluster's history has a note about the other. It is harmless only while
    /// a third history continues it.
    Unclaimed {
        is_idle: bool,
    },
}

struct Known {
    verdict: Verdict,
    read_at: Duration,
    /// Where it ended at the first check of this turn.
    first_index: Option<u64>,
    /// The histories that it continues.
    continued: Vec<u64>,
}

#[derive(Default)]
pub(super) struct Others {
    next_check: Duration,
    has_checked: bool,
    /// By the history's ID.
    known: BTreeMap<u64, Known>,
}

impl Others {
    /// Updates the writer's status if that is due. `end` is the marker of this cluster's `history`.
    pub(super) fn check(&mut self, writer: &Writer, history: History, end: &End) {
        let now = writer.source.monotonic();
        if now < self.next_check {
            return;
        }
        // The uploads report a destination that fails.
        let found = self.read(writer, history, end).ok();
        let idle_pause = writer.options.period() * IDLE_PERIODS;
        let is_quiet =
            found.as_ref().is_some_and(|it| it.orphans.is_empty() && it.rivals.is_empty());
        self.next_check = now + if is_quiet { idle_pause } else { idle_pause.min(REPORTED_PAUSE) };
        if let Some(found) = found {
            let former = std::mem::replace(&mut writer.state().others, found.clone());
            warn(writer, &found, &former);
        }
    }

    fn read(&mut self, writer: &Writer, own: History, own_end: &End) -> Result<Reported> {
        let mut listed = histories(&*writer.destination)?;
        listed.retain(|other| *other != own);
        self.known.retain(|id, _| listed.contains(&History(*id)));
        let harmless_since = |other: &History| {
            self.known
                .get(&other.0)
                .filter(|it| {
                    !matches!(it.verdict, Verdict::Open | Verdict::Orphan | Verdict::Rival)
                })
                .map(|it| it.read_at)
        };
        listed.sort_by_key(harmless_since);
        listed.truncate(listed.partition_point(|it| harmless_since(it).is_none()) + REREAD);
        let is_continued = |id| {
            own_end.earlier.iter().any(|it| it.history == id && it.relation == Relation::Continued)
        };
        for other in listed {
            let mut is_forked = false;
            let end = match Ends::read(&*writer.destination, other) {
                Ok(mut ends) => {
                    is_forked = ends.is_forked;
                    Some(ends.intact.pop().filter(|end| end.position.index > 0))
                }
                Err(error) if error.is::<Outage>() => return Err(error),
                // It may be another user's or a newer release's.
                Err(_) => None,
            };
            let index = end.as_ref().and_then(|end| Some(end.as_ref()?.position.index));
            let first_index = match self.known.get(&other.0) {
                Some(known) => known.first_index,
                None => index.filter(|_| !self.has_checked),
            };
            let own_note = own_end.earlier.iter().find(|note| note.history == other.0);
            let is_unrelated = own_note.is_some_and(|note| note.relation == Relation::Unrelated);
            let notes = end.iter().flatten().flat_map(|end| &end.earlier);
            let continued = notes.filter(|note| note.relation != Relation::Unrelated);
            let continued = continued.map(|note| note.history).collect();
            let has_snapshots = || writer.destination.list(&format!("{other}/snapshot"));
            let verdict = match end {
                // A fork is reported by itself, and only in the history that follows it.
                _ if is_forked && own_note.is_some() && !is_unrelated => Verdict::Harmless,
                // A copy of this cluster has begun it after their fork.
                Some(Some(End { forked_from: Some(common), .. }))
                    if is_continued(common) && !is_continued(other.0) =>
                {
                    Verdict::Rival
                }
                Some(Some(end)) => {
                    let is_idle = first_index == Some(end.position.index);
                    judge(writer, Pair { own, own_end, other, end: &end }, is_idle)
                }
                None if is_unrelated => Verdict::Orphan,
                Some(None) if is_unrelated && !has_snapshots()?.is_empty() => Verdict::Orphan,
                Some(None) if own_note.is_none() => Verdict::Open,
                _ => Verdict::Harmless,
            };
            let read_at = writer.source.monotonic();
            self.known.insert(other.0, Known { verdict, read_at, first_index, continued });
        }
        self.has_checked = true;
        Ok(self.report(own_end))
    }

    fn report(&self, own_end: &End) -> Reported {
        let is_continued = |id| self.known.values().any(|later| later.continued.contains(id));
        let verdict_on = |id, known: &Known| match known.verdict {
            Verdict::Unclaimed { .. } if is_continued(id) => Verdict::Harmless,
            Verdict::Unclaimed { is_idle: true } => Verdict::Orphan,
            Verdict::Unclaimed { is_idle: false } => Verdict::Sharer,
            verdict => verdict,
        };
        let with = |verdict| {
            let found = self.known.iter().filter(|(id, known)| verdict_on(*id, known) == verdict);
            found.map(|(id, _)| History(*id).to_string()).collect()
        };
        let forked = own_end.forked_from.filter(|id| self.known.contains_key(id));
        let forked = forked.map(|id| History(id).to_string());
        Reported {
            orphans: with(Verdict::Orphan),
            rivals: with(Verdict::Rival),
            sharers: with(Verdict::Sharer),
            forked,
        }
    }
}

/// This cluster's history and another one, each with its marker.
struct Pair<'a> {
    own: History,
    own_end: &'a End,
    other: History,
    end: &'a End,
}

/// `is_idle` tells that the other history was there when this turn began, and has not grown since.
/// A second cluster that is still writing only shares the destination.
fn judge(writer: &Writer, Pair { own, own_end, other, end }: Pair<'_>, is_idle: bool) -> Verdict {
    let own_note = own_end.earlier.iter().find(|note| note.history == other.0);
    let other_note = end.earlier.iter().find(|note| note.history == own.0);
    let has_grown = own_note.is_none_or(|note| end.position.index > note.index);
    let is_rival = match (own_note.map(|it| it.relation), other_note.map(|it| it.relation)) {
        (Some(Relation::Unrelated), _) if !has_grown => return Verdict::Orphan,
        (Some(Relation::Unrelated), _) | (None, Some(Relation::Unrelated)) if is_idle => true,
        (Some(Relation::Unrelated), _) | (None, Some(Relation::Unrelated)) => {
            return Verdict::Sharer;
        }
        (Some(Relation::Restored), _) => has_grown,
        // The former writer may have finished an upload after the note was made.
        (Some(Relation::Continued), _) => has_grown && writer.is_foreign(end.position),
        // A member that is cut off does not know that its own cluster has begun that history.
        (None, Some(Relation::Continued)) => writer.renew(|mark| mark),
        (None, Some(Relation::Restored)) => true,
        (None, None) => return Verdict::Unclaimed { is_idle },
    };
    if is_rival { Verdict::Rival } else { Verdict::Harmless }
}

fn warn(writer: &Writer, found: &Reported, former: &Reported) {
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
