//! The timeline's marks for elections, faults and writes, retained longer than the event feed.

use std::rc::Rc;

use coracle_core::trace::{Change, Event, Role};
use coracle_lab::protocol::{Frame, Lab, Nanos, Record, TraceEventKind};

use crate::model::logs;
use crate::strings::pictures::ellipsize;
use crate::strings::{raft, timeline as text};

const MARKS_MAX: usize = 2_000;
const LABEL_CHARS_MAX: usize = 10;
/// The minimum distance between two marks, the width of a label's character, and the gap between
/// two labels, in `rem`.
const MARK_SPACING: f64 = 0.35;
const CHAR_WIDTH: f64 = 0.46;
const LABEL_GAP: f64 = 0.5;

/// The kind of a timeline mark. Where marks collide, the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MarkKind {
    Write,
    Repair,
    Fault,
    Election { term: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TimelineMark {
    pub(crate) at: Nanos,
    pub(crate) kind: MarkKind,
    pub(crate) label: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimelineMarks {
    pub(crate) all: Rc<Vec<TimelineMark>>,
    /// The highest revision that has a mark. Every node applies each write, but only the first gets
    /// a mark.
    revision: i64,
}

impl TimelineMarks {
    pub(crate) fn ingest(&mut self, frame: &Frame) {
        for record in &frame.records {
            if let Some(mark) = self.mark_for_record(record, &frame.lab) {
                self.push(mark);
            }
        }
        // Restoring a snapshot can lower the cluster's revision.
        let highest = frame.lab.nodes.iter().map(|node| node.revision).max();
        self.revision = self.revision.min(highest.unwrap_or(0));
    }

    fn mark_for_record(&mut self, record: &Record, lab: &Lab) -> Option<TimelineMark> {
        let mark = |kind, label| Some(TimelineMark { at: record.at, kind, label });
        match &record.what {
            TraceEventKind::Node(Event::Role { role: Role::Leader, term, .. }) => {
                mark(MarkKind::Election { term: *term }, raft::short_term(*term))
            }
            TraceEventKind::Node(Event::Applied { index, revision, change, .. })
                if *revision > self.revision.max(1) =>
            {
                self.revision = *revision;
                let node = lab.nodes.iter().find(|node| node.id == record.node)?;
                let label = match (logs::label(node, *index), change) {
                    (label, _) if !label.is_empty() => label,
                    (_, Change::Put { key, .. }) => String::from_utf8_lossy(key).into_owned(),
                    _ => text::WRITE.to_owned(),
                };
                mark(
                    MarkKind::Write,
                    ellipsize(&raft::shorten_entry_label(&label, LABEL_CHARS_MAX), LABEL_CHARS_MAX),
                )
            }
            TraceEventKind::Acted(action) => {
                let fault = text::fault(action).map(|label| (MarkKind::Fault, label));
                let (kind, label) =
                    fault.or(text::repair(action).map(|it| (MarkKind::Repair, it)))?;
                mark(kind, label.to_owned())
            }
            _ => None,
        }
    }

    fn push(&mut self, mark: TimelineMark) {
        let all = Rc::make_mut(&mut self.all);
        all.push(mark);
        if all.len() > MARKS_MAX {
            // Downsample: drop every second write mark, or every second mark of any kind if there
            // are few writes.
            let has_writes =
                all.iter().filter(|it| it.kind == MarkKind::Write).count() > MARKS_MAX / 4;
            let mut is_odd = false;
            all.retain(|mark| {
                let is_spared = has_writes && mark.kind != MarkKind::Write;
                is_odd ^= !is_spared;
                is_spared || is_odd
            });
        }
    }
}

/// A mark that the layout has placed on the timeline's track.
#[derive(Debug, PartialEq)]
pub(crate) struct PlacedMark<'a> {
    pub(crate) mark: &'a TimelineMark,
    /// The offset of the label's centre from the mark in `rem`, if the label fits.
    pub(crate) label_offset: Option<f64>,
}

/// Selects the marks and labels that fit without collisions on a track that is `width` `rem` wide.
pub(crate) fn lay_out(marks: &[TimelineMark], span: Nanos, width: f64) -> Vec<PlacedMark<'_>> {
    let x = |mark: &TimelineMark| mark.at as f64 / span as f64 * width;
    let half = |mark: &TimelineMark| {
        let pill = if matches!(mark.kind, MarkKind::Election { .. }) { LABEL_GAP } else { 0.0 };
        (mark.label.chars().count() as f64 * CHAR_WIDTH + pill + LABEL_GAP) / 2.0
    };
    let mut marks: Vec<&TimelineMark> = marks.iter().collect();
    marks.sort_by_key(|mark| std::cmp::Reverse(mark.kind));
    let mut placed: Vec<PlacedMark> = Vec::new();
    for mark in marks {
        let distance = |other: &PlacedMark| (x(other.mark) - x(mark)).abs();
        if placed.iter().all(|other| distance(other) >= MARK_SPACING) {
            let is_clear = |shift: &f64| {
                placed.iter().all(|other| {
                    let apart = |by: f64| (x(other.mark) + by - x(mark) - shift).abs();
                    other.label_offset.is_none_or(|by| apart(by) >= half(mark) + half(other.mark))
                })
            };
            // A label can shift sideways as long as it stays above its mark.
            let aside = half(mark) - LABEL_GAP / 2.0;
            let shifts = [0.0, -0.5, 0.5, -1.0, 1.0].map(|part| part * aside);
            placed.push(PlacedMark { mark, label_offset: shifts.into_iter().find(is_clear) });
        }
    }
    placed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(at: Nanos, kind: MarkKind, label: &str) -> TimelineMark {
        TimelineMark { at, kind, label: label.to_owned() }
    }

    #[test]
    fn downsampling_keeps_election_marks() {
        let mut marks = TimelineMarks::default();
        marks.push(mark(0, MarkKind::Write, "x=0"));
        marks.push(mark(1, MarkKind::Election { term: 2 }, "t2"));
        (2..9_000).for_each(|at| marks.push(mark(at, MarkKind::Write, "x=1")));
        assert!(marks.all.len() <= MARKS_MAX);
        assert!(marks.all.iter().any(|mark| mark.label == "t2"));
    }

    #[test]
    fn fault_mark_hides_overlapping_write_label_and_mark() {
        let shown = |write_at| {
            let marks =
                [mark(write_at, MarkKind::Write, "x=1"), mark(100, MarkKind::Fault, "Crash")];
            lay_out(&marks, 480, 48.0)
                .iter()
                .map(|it| it.label_offset.is_some())
                .collect::<Vec<_>>()
        };
        assert_eq!(shown(50), [true, true]);
        assert_eq!(shown(94), [true, false]);
        assert_eq!(shown(99), [true]);
    }
}
