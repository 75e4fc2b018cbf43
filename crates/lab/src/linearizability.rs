//! Decides from clients' requests and answers whether their operations are linearizable.
//!
//! Each answer has a revision, so no search is needed: the revisions give the only order in
//! question. It must agree with real time, and each read must show the writes before it. The
//! simulator checks real time with the same [`newest_known`], and values against the members' final
//! histories, which a run that still goes on does not have.

use serde::Serialize;

use crate::looks::activity::KeyRange;
use crate::protocol::Nanos;

/// A call from its request to its answer, and the revision in the answer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interval {
    pub started: Nanos,
    pub ended: Nanos,
    pub revision: i64,
}

/// For each call, the one with the highest revision among those that ended before it started.
pub fn newest_known(calls: &[Interval]) -> Vec<Option<usize>> {
    let mut moments = Vec::new();
    for (index, call) in calls.iter().enumerate() {
        moments.extend([(call.started, false, index), (call.ended, true, index)]);
    }
    moments.sort_unstable();
    let (mut known, mut newest) = (vec![None; calls.len()], None::<usize>);
    for (_, is_end, index) in moments {
        if !is_end {
            known[index] = newest;
        } else if newest.is_none_or(|newest| calls[newest].revision < calls[index].revision) {
            newest = Some(index);
        }
    }
    known
}

/// A get, put, delete or transaction.
#[derive(Clone, Debug, Default)]
pub struct Operation {
    /// Without an answer, the end is `Nanos::MAX` and the revision 0.
    pub interval: Interval,
    /// Whether it has changed the store, or without an answer may have.
    pub writes: bool,
    /// What it has read or written.
    pub views: Vec<View>,
}

/// All keys of a range.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub range: KeyRange,
    /// Sorted by their keys.
    pub items: Vec<Item>,
}

#[derive(Clone, Debug, Default)]
pub struct Item {
    pub key: Vec<u8>,
    /// A checksum, if the value is known.
    pub value: Option<u32>,
    pub mod_revision: i64,
    /// Such a key may disappear without an operation.
    pub has_lease: bool,
}

/// The result of [`judge`]. Numbers are places in its list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// A possible order. It has a write without an answer only if a read has shown its effect.
    Order(Vec<usize>),
    /// `later` does not show the effect that `earlier` shows. `link` is needed if the two overlap:
    /// it has at least the revision of `earlier`, and ended before `later` began.
    Missed { earlier: usize, link: Option<usize>, later: usize },
    /// The write `later` got a revision that `earlier` shows to be used already.
    Reused { earlier: usize, later: usize },
    /// A read found a value that no operation has written.
    Unwritten { later: usize },
}

impl View {
    fn get(&self, key: &[u8]) -> Option<&Item> {
        self.items.binary_search_by(|it| it.key.as_slice().cmp(key)).ok().map(|at| &self.items[at])
    }
}

impl Item {
    fn has_value_of(&self, other: &Item) -> bool {
        self.value.zip(other.value).is_none_or(|(one, other)| one == other)
    }
}

/// Judges operations. Unless the list `is_complete`, older ones may still have had an effect.
pub fn judge(all: &[&Operation], is_complete: bool) -> Verdict {
    let calls: Vec<Interval> = all.iter().map(|it| it.interval).collect();
    let known = newest_known(&calls);
    let floor = |index: usize| known[index].map_or(0, |other| calls[other].revision);
    // A read at an old revision is right if its keys have not changed since.
    let place = |index: usize| {
        (
            calls[index].revision.max(floor(index)),
            !all[index].writes || calls[index].revision <= floor(index),
        )
    };
    let mut sorted: Vec<usize> = (0..all.len()).filter(|it| calls[*it].revision > 0).collect();
    sorted.sort_unstable_by_key(|index| (place(*index), calls[*index].started, *index));
    let mut checker = Checker { all, is_complete, order: Vec::new() };
    for (count, &later) in sorted.iter().enumerate() {
        let before = &sorted[..count];
        if all[later].writes {
            let is_twin =
                |it: &usize| all[*it].writes && calls[*it].revision == calls[later].revision;
            let newer = known[later].filter(|_| calls[later].revision <= floor(later));
            if let Some(earlier) = newer.or(before.last().copied().filter(is_twin)) {
                return Verdict::Reused { earlier, later };
            }
        } else if let Some(&earlier) = before.iter().find(|it| !checker.follows(**it, later)) {
            let overlaps = calls[earlier].ended >= calls[later].started;
            let is_old = calls[later].revision < calls[earlier].revision;
            return Verdict::Missed {
                earlier,
                link: known[later].filter(|_| overlaps && is_old),
                later,
            };
        } else if !checker.has_writers(later, calls[sorted[0]].revision) {
            return Verdict::Unwritten { later };
        }
        checker.order.push(later);
    }
    Verdict::Order(checker.order)
}

struct Checker<'a> {
    all: &'a [&'a Operation],
    is_complete: bool,
    order: Vec<usize>,
}

impl Checker<'_> {
    /// Whether the read `later` shows each key as `earlier` does, or a later change of it.
    fn follows(&mut self, earlier: usize, later: usize) -> bool {
        let (first, read) = (self.all[earlier], self.all[later]);
        let since = first.interval.revision;
        first.views.iter().all(|old| {
            read.views.iter().all(|new| {
                let is_current = |item: &Item| {
                    let is_same =
                        |it: &Item| it.mod_revision == item.mod_revision && it.has_value_of(item);
                    item.mod_revision > since || old.get(&item.key).is_some_and(is_same)
                };
                let is_gone =
                    |it: &&Item| new.range.contains(&it.key) && new.get(&it.key).is_none();
                new.items.iter().filter(|it| old.range.contains(&it.key)).all(is_current)
                    && old.items.iter().filter(is_gone).all(|it| self.was_deleted(it, since, read))
            })
        })
    }

    /// Whether a key can have been deleted after the revision `since`, and before `read`.
    fn was_deleted(&mut self, item: &Item, since: i64, read: &Operation) -> bool {
        let removes = |view: &View| {
            view.range.contains(&item.key) && view.get(&item.key).is_none_or(|it| it.has_lease)
        };
        since < read.interval.revision
            && (item.has_lease
                || self.find_write(since + 1, read.interval.revision, read, &removes))
    }

    /// Whether an operation has written each value of a read that is newer than `first_revision`.
    fn has_writers(&mut self, read: usize, first_revision: i64) -> bool {
        let read = self.all[read];
        read.views.iter().flat_map(|view| &view.items).all(|item| {
            let puts = |view: &View| view.get(&item.key).is_some_and(|it| it.has_value_of(item));
            self.find_write(item.mod_revision, item.mod_revision, read, &puts)
                || item.mod_revision <= first_revision
        })
    }

    /// Looks for a write that `fits` at these revisions. One without an answer joins the order.
    fn find_write(
        &mut self,
        from: i64,
        to: i64,
        read: &Operation,
        fits: &dyn Fn(&View) -> bool,
    ) -> bool {
        let find = |from, to| {
            self.all.iter().position(|it| {
                (from..=to).contains(&it.interval.revision)
                    && it.writes
                    && it.interval.started <= read.interval.ended
                    && it.views.iter().any(fits)
            })
        };
        if find(from, to).is_some() {
            return true;
        }
        let Some(unanswered) = find(0, 0) else { return !self.is_complete };
        if !self.order.contains(&unanswered) {
            self.order.push(unanswered);
        }
        true
    }
}
