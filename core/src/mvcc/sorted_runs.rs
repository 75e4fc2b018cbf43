//! Sorts millions of revisions in small steps: each run is sorted when it is added, and the runs
//! are merged while the revisions are taken out.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::revision::Revision;

/// A set of revisions that yields them in ascending order.
#[derive(Default)]
pub(super) struct SortedRuns {
    runs: BinaryHeap<Run>,
    len: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    lowest: Reverse<Revision>,
    /// The run's remaining revisions, in descending order.
    rest: Vec<Revision>,
}

impl SortedRuns {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn add(&mut self, mut run: Vec<Revision>) {
        self.len += run.len();
        run.sort_unstable_by(|one, other| other.cmp(one));
        if let Some(lowest) = run.pop() {
            run.shrink_to_fit();
            self.runs.push(Run { lowest: Reverse(lowest), rest: run });
        }
    }

    pub(super) fn peek(&self) -> Option<Revision> {
        self.runs.peek().map(|run| run.lowest.0)
    }

    pub(super) fn pop(&mut self) -> Option<Revision> {
        let mut run = self.runs.peek_mut()?;
        let lowest = run.lowest.0;
        match run.rest.pop() {
            Some(next) => run.lowest = Reverse(next),
            None => drop(PeekMut::pop(run)),
        }
        self.len -= 1;
        Some(lowest)
    }

    /// Removes all revisions above a pivot near the median, and returns the pivot, which is kept.
    pub(super) fn drop_upper_half(&mut self) -> Option<Revision> {
        let median = |run: &Run| run.rest.get(run.rest.len() / 2).copied().unwrap_or(run.lowest.0);
        let mut medians: Vec<Revision> = self.runs.iter().map(median).collect();
        let middle = medians.len().checked_sub(1)? / 2;
        let pivot = *medians.select_nth_unstable(middle).1;
        let mut runs = std::mem::take(&mut self.runs).into_vec();
        runs.retain(|run| run.lowest.0 <= pivot);
        for Run { rest, .. } in &mut runs {
            *rest = rest[rest.partition_point(|revision| *revision > pivot)..].to_vec();
        }
        self.len = runs.iter().map(|run| 1 + run.rest.len()).sum();
        self.runs = runs.into();
        Some(pivot)
    }
}
