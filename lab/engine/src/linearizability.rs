//! Checks from clients' requests and responses whether their operations are linearizable.
//!
//! Each response has a revision, so no search is needed: the revisions give the only candidate
//! order. That order must agree with real time, and each read must reflect the writes before it.
//! The simulator checks real time with the same [`newest_predecessors`], but checks values against
//! the members' final histories, which are not available while a run is in progress.

use serde::Serialize;

use crate::protocol::Nanos;
use crate::protocol::queries::activity::KeyRange;

/// The invocation and completion times of a call, and the revision in its response.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interval {
    pub started_at: Nanos,
    pub ended_at: Nanos,
    pub revision: i64,
}

/// For each call, the index of the call with the highest revision among those that ended before it
/// started.
pub fn newest_predecessors(calls: &[Interval]) -> Vec<Option<usize>> {
    let mut endpoints = Vec::new();
    for (index, call) in calls.iter().enumerate() {
        endpoints.extend([(call.started_at, false, index), (call.ended_at, true, index)]);
    }
    endpoints.sort_unstable();
    let (mut predecessors, mut newest) = (vec![None; calls.len()], None::<usize>);
    for (_, is_end, index) in endpoints {
        if !is_end {
            predecessors[index] = newest;
        } else if newest.is_none_or(|newest| calls[newest].revision < calls[index].revision) {
            newest = Some(index);
        }
    }
    predecessors
}

/// A get, put, delete or transaction.
#[derive(Clone, Debug, Default)]
pub struct Operation {
    /// The call's times and revision. If there was no response, the end time is `Nanos::MAX` and
    /// the revision is 0.
    pub interval: Interval,
    /// Whether the operation changed the store or, if there was no response, may have changed it.
    pub writes: bool,
    /// The key ranges that the operation read or wrote.
    pub ranges: Vec<RangeSnapshot>,
}

/// The complete content of a key range, as an operation read it or after the operation wrote it.
#[derive(Clone, Debug, Default)]
pub struct RangeSnapshot {
    pub range: KeyRange,
    /// The keys in the range, sorted.
    pub items: Vec<KeyState>,
}

#[derive(Clone, Debug, Default)]
pub struct KeyState {
    pub key: Vec<u8>,
    /// The checksum of the value, if the value is known.
    pub value: Option<u32>,
    pub mod_revision: i64,
    /// A key with a lease may be deleted without any client operation.
    pub has_lease: bool,
}

/// The result of [`check`]. The numbers are indexes into its list of operations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// A valid linearization. It includes a write without a response only if a read observed its
    /// effect.
    Order(Vec<usize>),
    /// A stale read: operation `later` misses an effect that operation `earlier` observed. If the
    /// two overlap in time, `link` is a third operation that orders them: it has at least the
    /// revision of `earlier`, and completed before `later` started.
    Missed { earlier: usize, link: Option<usize>, later: usize },
    /// The write `later` got a revision that `earlier` had already observed.
    Reused { earlier: usize, later: usize },
    /// A read found a value that no operation has written.
    Unwritten { later: usize },
}

impl RangeSnapshot {
    fn get(&self, key: &[u8]) -> Option<&KeyState> {
        self.items.binary_search_by(|it| it.key.as_slice().cmp(key)).ok().map(|at| &self.items[at])
    }
}

impl KeyState {
    fn has_same_value(&self, other: &KeyState) -> bool {
        self.value.zip(other.value).is_none_or(|(one, other)| one == other)
    }
}

/// Checks operations for linearizability. If `is_complete` is false, older operations that are not
/// in the list may also have had an effect.
pub fn check(operations: &[&Operation], is_complete: bool) -> Verdict {
    let calls: Vec<Interval> = operations.iter().map(|it| it.interval).collect();
    let predecessors = newest_predecessors(&calls);
    let floor = |index: usize| predecessors[index].map_or(0, |other| calls[other].revision);
    // Order each operation no earlier than its real-time predecessors. A read that reports an older
    // revision is still valid if its keys have not changed since.
    let sort_key = |index: usize| {
        (
            calls[index].revision.max(floor(index)),
            !operations[index].writes || calls[index].revision <= floor(index),
        )
    };
    let mut sorted: Vec<usize> =
        (0..operations.len()).filter(|it| calls[*it].revision > 0).collect();
    sorted.sort_unstable_by_key(|index| (sort_key(*index), calls[*index].started_at, *index));
    let mut checker = Checker { operations, is_complete, order: Vec::new() };
    for (count, &later) in sorted.iter().enumerate() {
        let before = &sorted[..count];
        if operations[later].writes {
            let is_twin =
                |it: &usize| operations[*it].writes && calls[*it].revision == calls[later].revision;
            let newer = predecessors[later].filter(|_| calls[later].revision <= floor(later));
            if let Some(earlier) = newer.or(before.last().copied().filter(is_twin)) {
                return Verdict::Reused { earlier, later };
            }
        } else if let Some(&earlier) =
            before.iter().find(|it| !checker.is_consistent_with(**it, later))
        {
            let overlaps = calls[earlier].ended_at >= calls[later].started_at;
            let is_old = calls[later].revision < calls[earlier].revision;
            return Verdict::Missed {
                earlier,
                link: predecessors[later].filter(|_| overlaps && is_old),
                later,
            };
        } else if !checker.values_were_written(later, calls[sorted[0]].revision) {
            return Verdict::Unwritten { later };
        }
        checker.order.push(later);
    }
    Verdict::Order(checker.order)
}

struct Checker<'a> {
    operations: &'a [&'a Operation],
    is_complete: bool,
    order: Vec<usize>,
}

impl Checker<'_> {
    /// Whether the read `later` sees each key as `earlier` did, or a newer version of it.
    fn is_consistent_with(&mut self, earlier: usize, later: usize) -> bool {
        let (first, read) = (self.operations[earlier], self.operations[later]);
        let since = first.interval.revision;
        first.ranges.iter().all(|old| {
            read.ranges.iter().all(|new| {
                let is_current = |item: &KeyState| {
                    let is_same = |it: &KeyState| {
                        it.mod_revision == item.mod_revision && it.has_same_value(item)
                    };
                    item.mod_revision > since || old.get(&item.key).is_some_and(is_same)
                };
                let is_gone =
                    |it: &&KeyState| new.range.contains(&it.key) && new.get(&it.key).is_none();
                new.items.iter().filter(|it| old.range.contains(&it.key)).all(is_current)
                    && old.items.iter().filter(is_gone).all(|it| self.was_deleted(it, since, read))
            })
        })
    }

    /// Whether the key may have been deleted after revision `since` and before `read`.
    fn was_deleted(&mut self, item: &KeyState, since: i64, read: &Operation) -> bool {
        let removes = |view: &RangeSnapshot| {
            view.range.contains(&item.key) && view.get(&item.key).is_none_or(|it| it.has_lease)
        };
        since < read.interval.revision
            && (item.has_lease
                || self.find_write(since + 1, read.interval.revision, read, &removes))
    }

    /// Whether every value in the read that is newer than `first_revision` was written by some
    /// operation.
    fn values_were_written(&mut self, read: usize, first_revision: i64) -> bool {
        let read = self.operations[read];
        read.ranges.iter().flat_map(|view| &view.items).all(|item| {
            let puts = |view: &RangeSnapshot| {
                view.get(&item.key).is_some_and(|it| it.has_same_value(item))
            };
            self.find_write(item.mod_revision, item.mod_revision, read, &puts)
                || item.mod_revision <= first_revision
        })
    }

    /// Whether a write with a revision from `from` to `to` matches `predicate`. Failing that, a
    /// matching write without a response is accepted, and added to the linearization.
    fn find_write(
        &mut self,
        from: i64,
        to: i64,
        read: &Operation,
        predicate: &dyn Fn(&RangeSnapshot) -> bool,
    ) -> bool {
        let find = |from, to| {
            self.operations.iter().position(|it| {
                (from..=to).contains(&it.interval.revision)
                    && it.writes
                    && it.interval.started_at <= read.interval.ended_at
                    && it.ranges.iter().any(predicate)
            })
        };
        if find(from, to).is_some() {
            return true;
        }
        let Some(indeterminate) = find(0, 0) else { return !self.is_complete };
        if !self.order.contains(&indeterminate) {
            self.order.push(indeterminate);
        }
        true
    }
}
