//! The samples and events of a member's last day.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use coracle_api::console::{GetTimeline, Growth, Occurrence, OccurrenceKind, Sample, Timeline};
use serde::{Deserialize, Serialize};

const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
/// The interval of the samples of the last hour, and of the earlier ones.
const FINE_MS: u64 = 5_000;
const COARSE_MS: u64 = 120_000;
const FINE: usize = (HOUR_MS / FINE_MS) as usize + 1;
const COARSE: usize = (DAY_MS / COARSE_MS) as usize;
/// The most samples in an answer, apart from one at each end.
const POINTS: u64 = 360;
/// The events of each kind. Kubernetes compacts 288 times a day.
pub(super) const EVENTS: usize = 300;
/// The elections and deletions in a report.
const NOTABLE_ELECTIONS: usize = 50;
const NOTABLE_DELETIONS: usize = 3;
/// With more records that wait for the disk, the whole file is written instead.
const UNSAVED: usize = 500;
/// Each half of a shorter period says too little about the database's growth.
const GROWTH_HALF_MS: u64 = 10_000;
/// The format of the records. Format 1 names no number, and its samples lack the durations, the
/// memory, the connections and the leases. These are read as unknown, and the first save replaces
/// the file. Releases of format 1 skip the line and the fields that they do not know.
const FORMAT: u32 = 2;

/// A line of the file.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Record {
    Format(u32),
    Sample(Sample),
    Event(Occurrence),
}

/// All lists have the oldest first.
#[derive(Default)]
pub(super) struct History {
    coarse: VecDeque<Sample>,
    fine: VecDeque<Sample>,
    /// The sample whose interval has not ended.
    open: Option<Sample>,
    events: BTreeMap<OccurrenceKind, Vec<Occurrence>>,
    /// `None` if the file has to be replaced.
    pub(super) unsaved: Option<Vec<Record>>,
}

impl History {
    pub(super) fn measure(&mut self, sample: &Sample) {
        let at_ms = sample.at_ms / FINE_MS * FINE_MS;
        if self.open.as_ref().is_some_and(|open| open.at_ms != at_ms) {
            self.close();
        }
        self.open.get_or_insert_with(|| Sample { at_ms, ..Sample::default() }).add(sample);
    }

    pub(super) fn close(&mut self) {
        if let Some(sample) = self.open.take() {
            // Samples from the file end no events, because their times may be damaged.
            let oldest_ms = sample.at_ms.saturating_sub(DAY_MS);
            self.events.values_mut().for_each(|events| events.retain(|it| it.at_ms >= oldest_ms));
            self.insert(Record::Sample(sample));
        }
    }

    pub(super) fn note(&mut self, event: Occurrence) {
        self.insert(Record::Event(event));
    }

    pub(super) fn of_kind(&self, kind: &OccurrenceKind) -> &[Occurrence] {
        self.events.get(kind).map_or(&[], Vec::as_slice)
    }

    /// The time of the latest sample.
    pub(super) fn last_ms(&self) -> Option<u64> {
        self.fine.back().map(|last| last.at_ms)
    }

    pub(super) fn insert(&mut self, record: Record) {
        self.unsaved.take_if(|unsaved| unsaved.len() >= UNSAVED);
        self.unsaved.iter_mut().for_each(|unsaved| unsaved.push(record.clone()));
        match record {
            Record::Format(_) => {}
            Record::Sample(sample) => self.push(sample),
            Record::Event(event) => {
                let events = self.events.entry(event.kind.clone()).or_default();
                if events.len() >= EVENTS {
                    // The oldest one, but many small deletions must not displace a large one.
                    events.remove(
                        (0..events.len()).min_by_key(|at| deleted(&events[*at])).unwrap_or(0),
                    );
                }
                events.push(event);
            }
        }
    }

    fn push(&mut self, sample: Sample) {
        self.fine.push_back(sample);
        if self.fine.len() > FINE
            && let Some(old) = self.fine.pop_front()
        {
            let at_ms = old.at_ms / COARSE_MS * COARSE_MS;
            match self.coarse.back_mut().filter(|last| last.at_ms == at_ms) {
                Some(last) => last.add(&old),
                None => self.coarse.push_back(Sample { at_ms, ..old }),
            }
            self.coarse.drain(..self.coarse.len().saturating_sub(COARSE));
        }
    }

    /// The records from which this history can be built again.
    pub(super) fn records(&self) -> Vec<Record> {
        let samples = self.coarse.iter().chain(&self.fine).cloned().map(Record::Sample);
        let events = self.events.values().flatten().cloned().map(Record::Event);
        [Record::Format(FORMAT)].into_iter().chain(samples).chain(events).collect()
    }

    pub(super) fn timeline(&self, asked: &GetTimeline, now_ms: u64) -> Timeline {
        let length = asked.seconds.saturating_mul(1_000).clamp(60_000, DAY_MS);
        let until_ms = asked.until_ms.unwrap_or(now_ms).min(now_ms);
        let from_ms = until_ms.saturating_sub(length);
        let unit = if now_ms - from_ms > HOUR_MS { COARSE_MS } else { FINE_MS };
        let step_ms = (length / POINTS).next_multiple_of(unit);
        let mut steps = BTreeMap::new();
        for sample in self.coarse.iter().chain(&self.fine).chain(&self.open) {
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
        Timeline {
            step_ms,
            samples: steps.into_values().collect(),
            events: events.cloned().collect(),
        }
    }

    /// The database's growth in the last hour, from when it began. One import is no growth, so the
    /// slower half counts.
    pub(super) fn steady_growth(&self, now_ms: u64) -> Option<Growth> {
        let hour = || self.fine.iter().filter(|it| now_ms.abs_diff(it.at_ms) <= HOUR_MS);
        let first = hour().rev().min_by_key(|sample| sample.size)?;
        let last = hour().next_back()?;
        let middle = hour().find(|it| it.at_ms >= first.at_ms.midpoint(last.at_ms))?;
        let rate = |from: &Sample, to: &Sample| {
            let millis = to.at_ms.checked_sub(from.at_ms).filter(|it| *it >= GROWTH_HALF_MS)?;
            Some(to.size.saturating_sub(from.size).saturating_mul(1_000) / millis)
        };
        let bytes_per_second = rate(first, middle)?.min(rate(middle, last)?);
        let seconds = (last.at_ms - first.at_ms) / 1_000;
        (bytes_per_second > 0).then_some(Growth { seconds, bytes_per_second })
    }

    /// The events for a report.
    pub(super) fn notable(&self, now_ms: u64) -> Vec<Occurrence> {
        let recent = |kind| {
            self.of_kind(&kind).iter().rev().filter(|it| now_ms.abs_diff(it.at_ms) < HOUR_MS)
        };
        let mut deletions: Vec<_> = recent(OccurrenceKind::Deletion).collect();
        deletions.sort_by_key(|event| Reverse(deleted(event)));
        deletions.truncate(NOTABLE_DELETIONS);
        let crash = recent(OccurrenceKind::Start).find(|event| event.follows_crash);
        recent(OccurrenceKind::Election)
            .take(NOTABLE_ELECTIONS)
            .chain(deletions)
            .chain(crash)
            .cloned()
            .collect()
    }
}

fn deleted(event: &Occurrence) -> u64 {
    event.deletion.as_ref().map_or(0, |deletion| deletion.keys)
}
