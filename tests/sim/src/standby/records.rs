//! What the clients of both sites have seen, and its check by [the usual checkers](crate::check).
//!
//! Those need consecutive revisions, so the revisions after a raise are renumbered.

use coracle_core::api::mvccpb::{Event, KeyValue};

use super::Site;
use super::ledger::{History, last_revision};
use crate::check::{self, FinalState, Operation, Outcome, Report, Request, ResponseBody, WatchLog};
use crate::violation::Violation;

#[derive(Default)]
pub(super) struct Records {
    /// Each operation, from its start on, with the site that it was sent to.
    pub operations: Vec<(Site, Operation)>,
    pub watches: Vec<(Site, WatchLog)>,
}

/// The revisions that have events, in order.
struct Numbering(Vec<i64>);

impl Records {
    pub(super) fn check(&self, history: &History) -> Result<Report, Violation> {
        let written = history.iter().filter(|(_, revision)| !revision.events.is_empty());
        let numbering = Numbering(written.map(|(number, _)| *number).collect());
        let last = last_revision(history);
        let mut state = FinalState {
            member: "the primary".to_owned(),
            revision: last,
            events: history.values().flat_map(|revision| revision.events.clone()).collect(),
            kvs: history[&last].kvs.clone(),
        };
        numbering.revision(&mut state.revision);
        numbering.events(&mut state.events);
        numbering.kvs(&mut state.kvs);
        let history = check::History {
            operations: self.operations.iter().map(|(_, it)| numbering.operation(it)).collect(),
            watches: self.watches.iter().map(|(_, it)| numbering.watch(it)).collect(),
            final_states: vec![state],
        };
        check::check(&history).map_err(|mut found| found.remove(0).into())
    }

    /// Forgets what the direct clients of a lost primary have seen after `revision`. What its
    /// standby has told clients must still hold.
    pub(super) fn forget_after(&mut self, lost: Site, revision: i64) {
        for (_, operation) in self.operations.iter_mut().filter(|(site, _)| *site == lost) {
            if matches!(operation.outcome, Outcome::Completed { revision: it, .. } if it > revision)
            {
                operation.outcome = Outcome::Unknown;
            }
        }
        for (_, log) in self.watches.iter_mut().filter(|(site, _)| *site == lost) {
            let kept = log.responses.iter().take_while(|it| it.header_revision <= revision);
            log.responses.truncate(kept.count());
        }
    }
}

impl Numbering {
    /// A raised revision gets the number of the one before it, which has the same keys.
    fn revision(&self, revision: &mut i64) {
        if *revision > 1 {
            *revision = 1 + self.0.partition_point(|written| written <= revision) as i64;
        }
    }

    fn kvs<'a>(&self, kvs: impl IntoIterator<Item = &'a mut KeyValue>) {
        for kv in kvs {
            self.revision(&mut kv.create_revision);
            self.revision(&mut kv.mod_revision);
        }
    }

    fn events(&self, events: &mut [Event]) {
        self.kvs(events.iter_mut().flat_map(|it| it.kv.iter_mut().chain(&mut it.prev_kv)));
    }

    fn operation(&self, operation: &Operation) -> Operation {
        let mut operation = operation.clone();
        match &mut operation.request {
            Request::Write { guard: Some(guard), .. } => {
                // A guard from a lost revision must not match the revision before the raise.
                match guard.mod_revision == 0 || self.0.binary_search(&guard.mod_revision).is_ok() {
                    true => self.revision(&mut guard.mod_revision),
                    false => guard.mod_revision = -1,
                }
            }
            Request::ReadAtRevision { at, .. } => self.revision(at),
            _ => {}
        }
        if let Outcome::Completed { revision, response } = &mut operation.outcome {
            self.revision(revision);
            match response {
                ResponseBody::Written { previous } => self.kvs(previous.iter_mut().flatten()),
                ResponseBody::GuardFailed { current } => self.kvs(current),
                ResponseBody::Read { kvs, .. } => self.kvs(kvs),
            }
        }
        operation
    }

    fn watch(&self, log: &WatchLog) -> WatchLog {
        let (mut log, mut before) = (log.clone(), log.start_revision - 1);
        self.revision(&mut before);
        log.start_revision = before + 1;
        self.revision(&mut log.complete_through);
        for response in &mut log.responses {
            self.revision(&mut response.header_revision);
            self.events(&mut response.events);
        }
        log
    }
}
