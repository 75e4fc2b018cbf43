//! The trace of a run: a hash of all records, and the latest records for the page.
//!
//! The hash does not include notes, which explain events, so that a later release can add notes to
//! the same run.

use std::collections::VecDeque;

use coracle_core::trace::{Event, Role};
use sha2::{Digest, Sha256};

use crate::protocol::{Record, What};

/// How many records are kept for the next frame. Sending more would take longer than a fast run
/// itself.
const KEPT: usize = 500;

/// The hash of all records, and the records since the last frame.
#[derive(Default)]
pub(super) struct Trace {
    hash: Sha256,
    /// The actions, violations and milestones that `fresh` had no room for.
    notable: VecDeque<Record>,
    fresh: VecDeque<Record>,
    omitted: u64,
    /// The revision of the last write that has left `fresh`.
    revision: i64,
    /// Whether a record since the last frame is about something else than a message.
    pub(super) has_events: bool,
}

impl Trace {
    /// Appends a record. The hash depends on the order of the calls.
    pub(super) fn push(&mut self, record: Record) {
        let is_note = matches!(record.what, What::Node(Event::Note(_)));
        // Encoding cannot fail, because a record contains only data.
        if !is_note && let Ok(bytes) = postcard::to_stdvec(&record) {
            self.hash.update((bytes.len() as u64).to_le_bytes());
            self.hash.update(&bytes);
        }
        self.has_events |=
            !matches!(record.what, What::Sent { .. } | What::Delivered { .. } | What::Lost { .. });
        self.fresh.push_back(record);
        if self.fresh.len() <= KEPT {
            return;
        }
        let Some(oldest) = self.fresh.pop_front() else { return };
        // The timeline marks elections and writes. They leave room for the actions.
        let room = match oldest.what {
            What::Acted(_) | What::Failed(_) | What::Violation(_) => 2 * KEPT,
            What::Node(Event::Role { role: Role::Leader, .. }) => KEPT,
            What::Node(Event::Applied { revision, .. }) if revision > self.revision.max(1) => {
                self.revision = revision;
                KEPT
            }
            _ => 0,
        };
        match self.notable.len() < room {
            true => self.notable.push_back(oldest),
            false => self.omitted += 1,
        }
    }

    /// The hash of all records so far, in hex.
    pub(super) fn hash(&self) -> String {
        let digest = self.hash.clone().finalize();
        digest.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Removes and returns the records since the last call, oldest first, and how many were
    /// omitted.
    pub(super) fn take(&mut self) -> (Vec<Record>, u64) {
        self.has_events = false;
        let records = self.notable.drain(..).chain(self.fresh.drain(..)).collect();
        (records, std::mem::take(&mut self.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Action, Loss};

    #[test]
    fn actions_of_the_visitor_are_never_omitted() {
        let mut trace = Trace::default();
        let lost = |id| Record { at: id, node: 1, what: What::Lost { id, to: 2, why: Loss::Cut } };
        trace.push(lost(0));
        assert!(!trace.has_events);
        let crash = Record { at: 1, node: 0, what: What::Acted(Action::Crash(1)) };
        trace.push(crash.clone());
        (2..2 + KEPT as u64).map(lost).for_each(|record| trace.push(record));
        assert!(trace.has_events);
        let (records, omitted) = trace.take();
        assert!(!trace.has_events);
        assert_eq!((records.len(), omitted), (KEPT + 1, 1));
        assert_eq!(records[..2], [crash, lost(2)]);
        assert_eq!(trace.take(), (Vec::new(), 0));
    }
}
