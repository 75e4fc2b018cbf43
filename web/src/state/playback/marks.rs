//! The marks on the timeline: elections, faults and writes. They outlast the lines of the feed.

use std::rc::Rc;

use coracle_core::trace::{Change, Event, Role};
use coracle_lab::protocol::{Frame, Lab, Nanos, Record, What};

use crate::model::logs;
use crate::words::pictures::clipped;
use crate::words::{raft, timeline as text};

const MARKS_MAX: usize = 2_000;
const LETTERS_MAX: usize = 10;
/// The least distance between two signs, the width of a label's character, and the room between two
/// labels, in `rem`.
const SIGN: f64 = 0.35;
const LETTER: f64 = 0.46;
const GAP: f64 = 0.5;

/// Where marks collide, the greater kind wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Write,
    Repair,
    Fault,
    Election { term: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) at: Nanos,
    pub(crate) kind: Kind,
    pub(crate) label: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    pub(crate) all: Rc<Vec<Mark>>,
    /// The highest revision that has a mark. Every node applies it, but only the first one counts.
    revision: i64,
}

impl Marks {
    pub(crate) fn absorb(&mut self, frame: &Frame) {
        for record in &frame.records {
            if let Some(mark) = self.mark(record, &frame.lab) {
                self.push(mark);
            }
        }
        // A restore lowers the revision.
        let highest = frame.lab.nodes.iter().map(|node| node.revision).max();
        self.revision = self.revision.min(highest.unwrap_or(0));
    }

    fn mark(&mut self, record: &Record, lab: &Lab) -> Option<Mark> {
        let mark = |kind, label| Some(Mark { at: record.at, kind, label });
        match &record.what {
            What::Node(Event::Role { role: Role::Leader, term, .. }) => {
                mark(Kind::Election { term: *term }, raft::short_term(*term))
            }
            What::Node(Event::Applied { index, revision, change, .. })
                if *revision > self.revision.max(1) =>
            {
                self.revision = *revision;
                let node = lab.nodes.iter().find(|node| node.id == record.node)?;
                let label = match (logs::label(node, *index), change) {
                    (label, _) if !label.is_empty() => label,
                    (_, Change::Put { key, .. }) => String::from_utf8_lossy(key).into_owned(),
                    _ => text::WRITE.to_owned(),
                };
                mark(Kind::Write, clipped(&raft::entry(&label, LETTERS_MAX), LETTERS_MAX))
            }
            What::Acted(action) => {
                let fault = text::fault(action).map(|label| (Kind::Fault, label));
                let (kind, label) = fault.or(text::repair(action).map(|it| (Kind::Repair, it)))?;
                mark(kind, label.to_owned())
            }
            _ => None,
        }
    }

    fn push(&mut self, mark: Mark) {
        let all = Rc::make_mut(&mut self.all);
        all.push(mark);
        if all.len() > MARKS_MAX {
            // Drops every second write, or every second mark if there are few writes.
            let has_writes = all.iter().filter(|it| it.kind == Kind::Write).count() > MARKS_MAX / 4;
            let mut is_odd = false;
            all.retain(|mark| {
                let is_spared = has_writes && mark.kind != Kind::Write;
                is_odd ^= !is_spared;
                is_spared || is_odd
            });
        }
    }
}

/// A mark that has room on the track.
#[derive(Debug, PartialEq)]
pub(crate) struct Placed<'a> {
    pub(crate) mark: &'a Mark,
    /// The distance of its label's centre from the sign in `rem`, if the label has room.
    pub(crate) label: Option<f64>,
}

/// Selects the signs and labels that do not collide on a track of `width` in `rem`.
pub(crate) fn place(marks: &[Mark], span: Nanos, width: f64) -> Vec<Placed<'_>> {
    let x = |mark: &Mark| mark.at as f64 / span as f64 * width;
    let half = |mark: &Mark| {
        let pill = if matches!(mark.kind, Kind::Election { .. }) { GAP } else { 0.0 };
        (mark.label.chars().count() as f64 * LETTER + pill + GAP) / 2.0
    };
    let mut marks: Vec<&Mark> = marks.iter().collect();
    marks.sort_by_key(|mark| std::cmp::Reverse(mark.kind));
    let mut placed: Vec<Placed> = Vec::new();
    for mark in marks {
        let distance = |other: &Placed| (x(other.mark) - x(mark)).abs();
        if placed.iter().all(|other| distance(other) >= SIGN) {
            let is_clear = |shift: &f64| {
                placed.iter().all(|other| {
                    let apart = |by: f64| (x(other.mark) + by - x(mark) - shift).abs();
                    other.label.is_none_or(|by| apart(by) >= half(mark) + half(other.mark))
                })
            };
            // A label can move aside as long as it stays above its sign.
            let aside = half(mark) - GAP / 2.0;
            let shifts = [0.0, -0.5, 0.5, -1.0, 1.0].map(|part| part * aside);
            placed.push(Placed { mark, label: shifts.into_iter().find(is_clear) });
        }
    }
    placed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(at: Nanos, kind: Kind, label: &str) -> Mark {
        Mark { at, kind, label: label.to_owned() }
    }

    #[test]
    fn an_election_outlasts_many_writes() {
        let mut marks = Marks::default();
        marks.push(mark(0, Kind::Write, "x=0"));
        marks.push(mark(1, Kind::Election { term: 2 }, "t2"));
        (2..9_000).for_each(|at| marks.push(mark(at, Kind::Write, "x=1")));
        assert!(marks.all.len() <= MARKS_MAX);
        assert!(marks.all.iter().any(|mark| mark.label == "t2"));
    }

    #[test]
    fn a_write_yields_its_label_and_then_its_sign_to_a_fault() {
        let shown = |write_at| {
            let marks = [mark(write_at, Kind::Write, "x=1"), mark(100, Kind::Fault, "Crash")];
            place(&marks, 480, 48.0).iter().map(|it| it.label.is_some()).collect::<Vec<_>>()
        };
        assert_eq!(shown(50), [true, true]);
        assert_eq!(shown(94), [true, false]);
        assert_eq!(shown(99), [true]);
    }
}
