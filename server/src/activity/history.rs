//! The samples and events of a member's last day.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_api::console::{
    Deletion, GetTimeline, GrowthRate, Sample, Timeline, TimelineEvent, TimelineEventKind,
};
use serde::{Deserialize, Serialize};

const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
/// Sample resolution: fine for the last hour, coarse for anything older.
const FINE_INTERVAL_MS: u64 = 5_000;
const COARSE_INTERVAL_MS: u64 = 120_000;
const MAX_FINE_SAMPLES: usize = (HOUR_MS / FINE_INTERVAL_MS) as usize + 1;
const MAX_COARSE_SAMPLES: usize = (DAY_MS / COARSE_INTERVAL_MS) as usize;
/// Maximum number of samples in a timeline, plus one at each end.
const MAX_POINTS: u64 = 360;
/// Maximum number of events kept per kind. Kubernetes compacts 288 times a day.
pub(super) const MAX_EVENTS_PER_KIND: usize = 300;
/// Maximum numbers of elections and deletions in a report.
const MAX_REPORTED_ELECTIONS: usize = 50;
const MAX_REPORTED_DELETIONS: usize = 3;
/// If more records than this are unsaved, the whole file is rewritten instead of appended to.
const MAX_UNSAVED_RECORDS: usize = 500;
/// Minimum length of each half of the period over which database growth is estimated.
const MIN_GROWTH_SPAN_MS: u64 = 10_000;
/// The record format version. Format 1 has no version line, and its samples lack durations, memory,
/// connections and leases. These are read as unknown, and the first save rewrites the file.
/// Releases that use format 1 skip the version line and unknown fields.
const FORMAT_VERSION: u32 = 2;

/// One line of the history file.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Record {
    Format(u32),
    Sample(Sample),
    Event(TimelineEvent),
}

/// A member's activity history. All lists are ordered oldest first.
#[derive(Default)]
pub(super) struct History {
    coarse_samples: VecDeque<Sample>,
    fine_samples: VecDeque<Sample>,
    /// The sample that is still accumulating, for the current interval.
    open_sample: Option<Sample>,
    events: BTreeMap<TimelineEventKind, Vec<TimelineEvent>>,
    /// The revisions of the deletions whose keys have all been written again.
    restored_deletions: BTreeSet<i64>,
    /// Records not yet written, or `None` if the whole file must be rewritten.
    pub(super) unsaved: Option<Vec<Record>>,
}

impl History {
    pub(super) fn add_sample(&mut self, sample: &Sample) {
        let at_ms = sample.at_ms / FINE_INTERVAL_MS * FINE_INTERVAL_MS;
        if self.open_sample.as_ref().is_some_and(|open| open.at_ms != at_ms) {
            self.finish_sample();
        }
        self.open_sample.get_or_insert_with(|| Sample { at_ms, ..Sample::default() }).add(sample);
    }

    pub(super) fn finish_sample(&mut self) {
        if let Some(sample) = self.open_sample.take() {
            // Expire events only by the time of a newly taken sample, because timestamps loaded
            // from the file may be corrupt.
            let oldest_ms = sample.at_ms.saturating_sub(DAY_MS);
            self.events.values_mut().for_each(|events| events.retain(|it| it.at_ms >= oldest_ms));
            self.insert(Record::Sample(sample));
        }
    }

    pub(super) fn add_event(&mut self, event: TimelineEvent) {
        self.insert(Record::Event(event));
    }

    pub(super) fn events_of_kind(&self, kind: &TimelineEventKind) -> &[TimelineEvent] {
        self.events.get(kind).map_or(&[], Vec::as_slice)
    }

    fn deletions(&self) -> impl Iterator<Item = &Deletion> {
        self.events_of_kind(&TimelineEventKind::Deletion).iter().flat_map(|it| &it.deletion)
    }

    fn is_restored(&self, deletion: &Deletion) -> bool {
        self.restored_deletions.contains(&deletion.revision)
    }

    /// The deletions that are not known to be restored, largest first.
    pub(super) fn outstanding_deletions(&self) -> Vec<Deletion> {
        let mut all = Vec::from_iter(self.deletions().filter(|it| !self.is_restored(it)).cloned());
        all.sort_by_key(|deletion| Reverse(deletion.keys));
        all
    }

    pub(super) fn mark_restored(&mut self, revision: i64) {
        // Rebuilding the set drops the revisions of evicted events.
        let restored =
            self.deletions().filter(|it| it.revision == revision || self.is_restored(it));
        self.restored_deletions = restored.map(|it| it.revision).collect();
    }

    /// The time of the latest sample.
    pub(super) fn last_sample_ms(&self) -> Option<u64> {
        self.fine_samples.back().map(|last| last.at_ms)
    }

    pub(super) fn insert(&mut self, record: Record) {
        self.unsaved.take_if(|unsaved| unsaved.len() >= MAX_UNSAVED_RECORDS);
        self.unsaved.iter_mut().for_each(|unsaved| unsaved.push(record.clone()));
        match record {
            Record::Format(_) => {}
            Record::Sample(sample) => self.push(sample),
            Record::Event(event) => {
                let events = self.events.entry(event.kind.clone()).or_default();
                if events.len() >= MAX_EVENTS_PER_KIND {
                    // Evict the oldest event, or the smallest deletion so that large ones are kept.
                    events.remove(
                        (0..events.len()).min_by_key(|at| deleted_keys(&events[*at])).unwrap_or(0),
                    );
                }
                events.push(event);
            }
        }
    }

    fn push(&mut self, sample: Sample) {
        self.fine_samples.push_back(sample);
        if self.fine_samples.len() > MAX_FINE_SAMPLES
            && let Some(old) = self.fine_samples.pop_front()
        {
            let at_ms = old.at_ms / COARSE_INTERVAL_MS * COARSE_INTERVAL_MS;
            match self.coarse_samples.back_mut().filter(|last| last.at_ms == at_ms) {
                Some(last) => last.add(&old),
                None => self.coarse_samples.push_back(Sample { at_ms, ..old }),
            }
            self.coarse_samples
                .drain(..self.coarse_samples.len().saturating_sub(MAX_COARSE_SAMPLES));
        }
    }

    /// The records from which this history can be built again.
    pub(super) fn records(&self) -> Vec<Record> {
        let samples =
            self.coarse_samples.iter().chain(&self.fine_samples).cloned().map(Record::Sample);
        let events = self.events.values().flatten().cloned().map(Record::Event);
        [Record::Format(FORMAT_VERSION)].into_iter().chain(samples).chain(events).collect()
    }

    pub(super) fn timeline(&self, query: &GetTimeline, now_ms: u64) -> Timeline {
        let length = query.seconds.saturating_mul(1_000).clamp(60_000, DAY_MS);
        let until_ms = query.until_ms.unwrap_or(now_ms).min(now_ms);
        let from_ms = until_ms.saturating_sub(length);
        let unit = if now_ms - from_ms > HOUR_MS { COARSE_INTERVAL_MS } else { FINE_INTERVAL_MS };
        let step_ms = (length / MAX_POINTS).next_multiple_of(unit);
        let mut steps = BTreeMap::new();
        for sample in self.coarse_samples.iter().chain(&self.fine_samples).chain(&self.open_sample)
        {
            let at_ms = sample.at_ms / step_ms * step_ms;
            if at_ms <= until_ms && at_ms + step_ms > from_ms {
                steps
                    .entry(at_ms)
                    .or_insert_with(|| Sample { at_ms, ..Sample::default() })
                    .add(sample);
            }
        }
        let events = self.events.values().flatten();
        let events = events.filter(|it| (from_ms..=until_ms).contains(&it.at_ms));
        let mut events = Vec::from_iter(events.cloned());
        for deletion in events.iter_mut().flat_map(|event| &mut event.deletion) {
            deletion.is_restored = self.is_restored(deletion);
        }
        Timeline { step_ms, samples: steps.into_values().collect(), events }
    }

    /// The database's growth rate in the last hour, since its minimum size. Uses the slower half of
    /// that period, so that a single import does not count as steady growth.
    pub(super) fn steady_growth(&self, now_ms: u64) -> Option<GrowthRate> {
        let hour = || self.fine_samples.iter().filter(|it| now_ms.abs_diff(it.at_ms) <= HOUR_MS);
        let first = hour().rev().min_by_key(|sample| sample.size)?;
        let last = hour().next_back()?;
        let middle = hour().find(|it| it.at_ms >= first.at_ms.midpoint(last.at_ms))?;
        let rate = |from: &Sample, to: &Sample| {
            let millis = to.at_ms.checked_sub(from.at_ms).filter(|it| *it >= MIN_GROWTH_SPAN_MS)?;
            Some(to.size.saturating_sub(from.size).saturating_mul(1_000) / millis)
        };
        let bytes_per_second = rate(first, middle)?.min(rate(middle, last)?);
        let seconds = (last.at_ms - first.at_ms) / 1_000;
        (bytes_per_second > 0).then_some(GrowthRate { seconds, bytes_per_second })
    }

    /// The last hour's elections, largest outstanding deletions and latest crash, for a report.
    pub(super) fn notable_events(&self, now_ms: u64) -> Vec<TimelineEvent> {
        let recent = |kind| {
            self.events_of_kind(&kind).iter().rev().filter(|it| now_ms.abs_diff(it.at_ms) < HOUR_MS)
        };
        let mut deletions: Vec<_> = recent(TimelineEventKind::Deletion).collect();
        deletions.retain(|event| !event.deletion.as_ref().is_some_and(|it| self.is_restored(it)));
        deletions.sort_by_key(|event| Reverse(deleted_keys(event)));
        deletions.truncate(MAX_REPORTED_DELETIONS);
        let crash = recent(TimelineEventKind::Start).find(|event| event.follows_crash);
        recent(TimelineEventKind::Election)
            .take(MAX_REPORTED_ELECTIONS)
            .chain(deletions)
            .chain(crash)
            .cloned()
            .collect()
    }
}

fn deleted_keys(event: &TimelineEvent) -> u64 {
    event.deletion.as_ref().map_or(0, |deletion| deletion.keys)
}
