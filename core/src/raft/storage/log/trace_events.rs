//! Traces which entries the log contains, for hosts that display logs.

use std::sync::Arc;

use super::super::state_machine::describe;
use super::LogShared;
use super::read::LogReader;
use crate::raft::types::{Entry, LogId};
use crate::trace::{Event, Note, Trace};

/// When a log is opened, the contents of this many entries at its end are traced.
const ENTRIES_TRACED_ON_OPEN: u64 = 200;

/// Reports a log's entries to the host's trace.
pub(crate) struct LogTracer<'a> {
    pub(super) shared: &'a Arc<LogShared>,
}

impl LogTracer<'_> {
    /// Traces the contents of a log that was just opened.
    pub(crate) fn opened(&self) {
        let trace = &self.shared.host.trace;
        if !trace.is_enabled() {
            return;
        }
        let (first, next, ids) = {
            let state = self.shared.state.lock();
            let (first, next) = (state.index.first_index(), state.index.next_index());
            let ids: Vec<LogId> = (first..next).filter_map(|at| state.index.log_id(at)).collect();
            (first, next, ids)
        };
        trace.emit(|| Event::Note(Note::LogOpened { first }));
        trace_log_ids(trace, ids.into_iter());
        if let Some(last) = next.checked_sub(1) {
            trace.emit(|| Event::Note(Note::LogDurable { last }));
        }
        let reader = LogReader { shared: self.shared };
        for entry in reader.peek(next.saturating_sub(ENTRIES_TRACED_ON_OPEN)..next) {
            trace_entry(trace, &entry);
        }
    }

    /// Traces appended entries. Their contents are traced only by the leader that created them,
    /// because they are the same on all members.
    pub(super) fn appended(&self, entries: &[Entry]) {
        let trace = &self.shared.host.trace;
        if !trace.is_enabled() {
            return;
        }
        trace_log_ids(trace, entries.iter().map(|entry| entry.log_id));
        let vote = self.shared.state.lock().vote.filter(|vote| vote.committed);
        let own_id = self.shared.options.owner.member_id;
        let leads = vote.map(|vote| vote.leader_id).filter(|leader| leader.voted_for == own_id);
        let own_term = leads.map(|leader| leader.term);
        for entry in entries {
            let term = entry.log_id.leader_id.term;
            // Term 0 has no leader: every initial member creates the first entry itself.
            if term == 0 || Some(term) == own_term {
                trace_entry(trace, entry);
            }
        }
    }
}

/// Traces consecutive log IDs, with one event per term.
fn trace_log_ids(trace: &Trace, ids: impl Iterator<Item = LogId>) {
    let mut run: Option<(u64, u64, u64)> = None;
    let emit_run =
        |(first, last, term)| trace.emit(|| Event::Note(Note::Logged { first, last, term }));
    for LogId { leader_id, index } in ids {
        run = match run {
            Some((first, _, term)) if term == leader_id.term => Some((first, index, term)),
            other => {
                other.into_iter().for_each(emit_run);
                Some((index, index, leader_id.term))
            }
        };
    }
    run.into_iter().for_each(emit_run);
}

fn trace_entry(trace: &Trace, entry: &Entry) {
    let (change, command) = describe(&entry.payload);
    let LogId { leader_id, index } = entry.log_id;
    trace.emit(|| Event::Note(Note::Entry { index, term: leader_id.term, command, change }));
}
