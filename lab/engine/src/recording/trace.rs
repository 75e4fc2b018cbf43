//! The trace of a run: a hash of all records, and the latest records for the web UI.
//!
//! The hash excludes `Note` events, which only explain other events.

use std::collections::VecDeque;

use coracle_core::trace::{Event, Role};
use sha2::{Digest, Sha256};

use crate::protocol::{Record, TraceEventKind};

/// How many records are kept for the next UI frame. At high speed, sending more would take longer
/// than the simulation itself.
const FRAME_RECORDS_MAX: usize = 500;

/// The hash of all records, and the records since the last frame.
#[derive(Default)]
pub(super) struct Trace {
    hash: Sha256,
    /// The actions, violations, elections and writes that were evicted from `recent`, but are still
    /// reported.
    retained: VecDeque<Record>,
    recent: VecDeque<Record>,
    omitted_count: u64,
    /// The revision of the last write that was evicted from `recent`.
    last_evicted_revision: i64,
    /// Whether any record since the last frame is something other than a message.
    has_events: bool,
}

impl Trace {
    /// Appends a record. The hash depends on the order of the calls.
    pub(super) fn push(&mut self, record: Record) {
        let is_note = matches!(record.what, TraceEventKind::Node(Event::Note(_)));
        // Encoding cannot fail, because a record contains only data.
        if !is_note && let Ok(bytes) = postcard::to_vec(&record) {
            self.hash.update((bytes.len() as u64).to_le_bytes());
            self.hash.update(&bytes);
        }
        self.has_events |= !matches!(
            record.what,
            TraceEventKind::Sent { .. }
                | TraceEventKind::Delivered { .. }
                | TraceEventKind::Lost { .. }
        );
        self.recent.push_back(record);
        if self.recent.len() <= FRAME_RECORDS_MAX {
            return;
        }
        let Some(oldest) = self.recent.pop_front() else { return };
        // Retain evicted elections and writes for the timeline, but reserve half of the capacity
        // for actions, failures and violations.
        let room = match oldest.what {
            TraceEventKind::Acted(_) | TraceEventKind::Failed(_) | TraceEventKind::Violation(_) => {
                2 * FRAME_RECORDS_MAX
            }
            TraceEventKind::Node(Event::Role { role: Role::Leader, .. }) => FRAME_RECORDS_MAX,
            TraceEventKind::Node(Event::Applied { revision, .. })
                if revision > self.last_evicted_revision.max(1) =>
            {
                self.last_evicted_revision = revision;
                FRAME_RECORDS_MAX
            }
            _ => 0,
        };
        match self.retained.len() < room {
            true => self.retained.push_back(oldest),
            false => self.omitted_count += 1,
        }
    }

    pub(super) fn has_events(&self) -> bool {
        self.has_events
    }

    /// The hash of all records so far, in hex.
    pub(super) fn hash(&self) -> String {
        let digest = self.hash.clone().finalize();
        base16ct::lower::encode_string(&digest)
    }

    /// Removes and returns the records since the last call, oldest first, and how many were
    /// omitted.
    pub(super) fn take(&mut self) -> (Vec<Record>, u64) {
        self.has_events = false;
        let records = self.retained.drain(..).chain(self.recent.drain(..)).collect();
        (records, std::mem::take(&mut self.omitted_count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Action, LossReason};

    #[test]
    fn user_actions_are_never_omitted() {
        let mut trace = Trace::default();
        let lost = |id| Record {
            at: id,
            node: 1,
            what: TraceEventKind::Lost { id, to: 2, why: LossReason::Cut },
        };
        trace.push(lost(0));
        assert!(!trace.has_events);
        let crash = Record { at: 1, node: 0, what: TraceEventKind::Acted(Action::Crash(1)) };
        trace.push(crash.clone());
        (2..2 + FRAME_RECORDS_MAX as u64).map(lost).for_each(|record| trace.push(record));
        assert!(trace.has_events);
        let (records, omitted) = trace.take();
        assert!(!trace.has_events);
        assert_eq!((records.len(), omitted), (FRAME_RECORDS_MAX + 1, 1));
        assert_eq!(records[..2], [crash, lost(2)]);
        assert_eq!(trace.take(), (Vec::new(), 0));
    }
}
