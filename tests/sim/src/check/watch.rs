//! Checks watches. A watcher must receive the timeline, filtered by its range, from its first
//! revision on: in order, each event once, all events of a revision in one response, none missing,
//! with the correct previous values, no matter how often it reconnected (WATCH-06, -08, -11, -14).
//! A progress notification with revision r is only allowed after all events up to r.

use coracle_core::api::mvccpb::Event;

use super::{Report, Timeline, ViolationKind, Violations, WatchLog, WatchResponse, in_range};

/// Checks one watcher's log. Reports only its first violation.
pub(super) fn check(
    log: &WatchLog,
    timeline: &Timeline,
    report: &mut Report,
    violations: &mut Violations,
) {
    let expected: Vec<&Event> = timeline
        .events_from(log.start_revision)
        .filter(|event| in_range(key_of(event), &log.key, &log.range_end))
        .collect();
    let mut checker = LogChecker { log, expected, next: 0, last_header: (0, 0) };
    for (index, response) in log.responses.iter().enumerate() {
        match checker.check_response(index, response) {
            Ok(()) if response.events.is_empty() => report.watch_progress += 1,
            Ok(()) => report.watch_events += response.events.len(),
            Err((kind, detail)) => {
                violations.add(kind, format!("watcher {}: {detail}", log.name));
                return;
            }
        }
    }
    if let Some(missing) = checker.expected.get(checker.next)
        && revision_of(missing) <= log.complete_through
    {
        let detail = format!("watcher {}: never got {missing:?}", log.name);
        violations.add(ViolationKind::MissingEvent, detail);
    }
}

type Finding = (ViolationKind, String);

/// Compares a log with the expected events, one after the other.
struct LogChecker<'a> {
    log: &'a WatchLog,
    expected: Vec<&'a Event>,
    /// Index of the next expected event.
    next: usize,
    /// Connection and header revision of the last response.
    last_header: (usize, i64),
}

impl LogChecker<'_> {
    fn check_response(&mut self, index: usize, response: &WatchResponse) -> Result<(), Finding> {
        self.check_header(response)?;
        if let (Some(first), true) = (response.events.first(), self.next > 0)
            && revision_of(first) == revision_of(self.expected[self.next - 1])
            && self.expected.get(self.next).is_some_and(|next| is_same_change(next, first))
        {
            return Err((
                ViolationKind::SplitRevision,
                format!("revision {} came in two responses", revision_of(first)),
            ));
        }
        for event in &response.events {
            self.check_event(index, event)?;
        }
        match self.expected.get(self.next) {
            Some(missing)
                if response.events.is_empty()
                    && revision_of(missing) <= response.header_revision =>
            {
                Err((
                    ViolationKind::MissingEvent,
                    format!(
                        "was told of progress to {} before {missing:?}",
                        response.header_revision
                    ),
                ))
            }
            _ => Ok(()),
        }
    }

    fn check_header(&mut self, response: &WatchResponse) -> Result<(), Finding> {
        let revision = response.header_revision;
        let newest = response.events.iter().map(revision_of).max().unwrap_or(0);
        let (connection, last) = self.last_header;
        self.last_header = (response.connection, revision);
        if revision < newest {
            let detail = format!("header revision {revision}, but an event of {newest}");
            return Err((ViolationKind::WrongWatchHeader, detail));
        }
        if connection == response.connection && revision < last {
            let detail = format!("header revision {revision} after {last}");
            return Err((ViolationKind::WrongWatchHeader, detail));
        }
        Ok(())
    }

    fn check_event(&mut self, response: usize, event: &Event) -> Result<(), Finding> {
        match self.expected.get(self.next) {
            Some(expected) if is_same_change(expected, event) => {
                check_contents(expected, event, self.log.prev_kv)?;
                self.next += 1;
                Ok(())
            }
            _ => Err(self.diagnose(response, event)),
        }
    }

    /// Explains why `event` is not the expected one.
    fn diagnose(&self, response: usize, event: &Event) -> Finding {
        let index = self.expected.iter().position(|expected| is_same_change(expected, event));
        match (index, self.expected.get(self.next)) {
            (None, _) => {
                (ViolationKind::WrongEvent, format!("got {event:?}, which never happened"))
            }
            (Some(index), _) if index < self.next => {
                (ViolationKind::DuplicateEvent, format!("got {event:?} again"))
            }
            (Some(_), Some(next)) if self.is_delivered_later(response, next) => {
                (ViolationKind::ReorderedEvent, format!("got {event:?} before {next:?}"))
            }
            (Some(_), next) => {
                (ViolationKind::MissingEvent, format!("got {event:?}, but {next:?} comes first"))
            }
        }
    }

    fn is_delivered_later(&self, response: usize, wanted: &Event) -> bool {
        let rest = &self.log.responses[response..];
        rest.iter().flat_map(|response| &response.events).any(|event| is_same_change(event, wanted))
    }
}

/// Whether both events are the same change: one revision changes a key only once.
fn is_same_change(left: &Event, right: &Event) -> bool {
    revision_of(left) == revision_of(right) && key_of(left) == key_of(right)
}

fn check_contents(expected: &Event, event: &Event, prev_kv: bool) -> Result<(), Finding> {
    if event.r#type != expected.r#type || event.kv != expected.kv {
        return Err((ViolationKind::WrongEvent, format!("got {event:?} instead of {expected:?}")));
    }
    let former = if prev_kv { expected.prev_kv.as_ref() } else { None };
    if event.prev_kv.as_ref() != former {
        return Err((
            ViolationKind::WrongPrevKv,
            format!("got prev_kv {:?} instead of {former:?}", event.prev_kv),
        ));
    }
    Ok(())
}

/// The revision of an event; 0 if it has no key-value.
pub(super) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn key_of(event: &Event) -> &[u8] {
    event.kv.as_ref().map_or(&[], |kv| &kv.key)
}
