//! Checks keys and values: every response is correct at its revision, every revision has exactly
//! one writer, and the order of revisions agrees with real time. The documentation of the parent
//! module explains why this is sufficient.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_core::api::mvccpb::KeyValue;
use coracle_core::api::mvccpb::event::EventType;
use coracle_lab::linearizability::{Interval, newest_predecessors};

use super::watch::revision_of;
use super::{
    Guard, History, Operation, Outcome, Report, Request, ResponseBody, Timeline, ViolationKind,
    Violations, Write,
};

/// Checks all operations of `history`, and that no watcher received a change before the write that
/// made it was requested.
pub(super) fn check(
    history: &History,
    timeline: &Timeline,
    report: &mut Report,
    violations: &mut Violations,
) {
    let mut checker = Checker { timeline, report, violations, writers: BTreeMap::new() };
    let mut observations = Vec::new();
    for operation in &history.operations {
        if let Outcome::Completed { revision, response: answer } = &operation.outcome {
            observations.extend(checker.check_response(operation, *revision, answer));
        }
    }
    check_real_time(&observations, checker.violations);
    check_monotonic_reads(&observations, checker.violations);
    for log in &history.watches {
        for response in &log.responses {
            if let Some(newest) = response.events.iter().map(revision_of).max() {
                observations.push(Observation::from_watch(&log.name, response.received, newest));
            }
        }
    }
    let first_seen = FirstObservations::new(&observations);
    checker.match_unknown_writes(&history.operations, &first_seen);
    checker.check_causality(&first_seen);
}

/// A revision that a client or a watcher observed in a response.
struct Observation<'a> {
    name: &'a str,
    process: Option<u64>,
    started_at: Duration,
    completed_at: Duration,
    revision: i64,
    source: ObservationSource,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ObservationSource {
    /// The response to the write that created the revision.
    Write,
    LinearizableRead,
    SerializableRead,
    /// A linearizable response to a write that changed nothing. It comes from the leader's state.
    Unchanged,
    Watch,
}

impl<'a> Observation<'a> {
    fn new(operation: &'a Operation, revision: i64, source: ObservationSource) -> Observation<'a> {
        Observation {
            name: &operation.client,
            process: operation.process,
            started_at: operation.started_at,
            completed_at: operation.completed_at,
            revision,
            source,
        }
    }

    fn from_watch(name: &'a str, received: Duration, revision: i64) -> Observation<'a> {
        let source = ObservationSource::Watch;
        Observation {
            name,
            process: None,
            started_at: received,
            completed_at: received,
            revision,
            source,
        }
    }
}

struct Checker<'a, 'h> {
    timeline: &'a Timeline,
    report: &'a mut Report,
    violations: &'a mut Violations,
    /// The operation that made each revision.
    writers: BTreeMap<i64, &'h Operation>,
}

impl<'h> Checker<'_, 'h> {
    /// Checks one response against the model's state at the response's revision.
    fn check_response(
        &mut self,
        operation: &'h Operation,
        revision: i64,
        answer: &'h ResponseBody,
    ) -> Option<Observation<'h>> {
        let source = match (&operation.request, answer) {
            (Request::Write { guard, writes }, ResponseBody::Written { previous }) => {
                if modifies_store(writes, previous) {
                    self.check_write(operation, revision, guard.as_ref(), writes, previous)?
                } else {
                    self.check_no_op(operation, revision, guard.as_ref(), writes)?
                }
            }
            (Request::Write { guard: Some(guard), .. }, ResponseBody::GuardFailed { current }) => {
                self.check_failed_guard(operation, revision, guard, current.as_ref())?
            }
            (Request::Read { key, range_end, serializable }, ResponseBody::Read { kvs, count }) => {
                self.check_revision_exists(operation, revision)?;
                self.check_read(operation, (key, range_end), revision, (kvs, *count));
                if *serializable {
                    self.report.serializable_reads += 1;
                    ObservationSource::SerializableRead
                } else {
                    self.report.linearizable_reads += 1;
                    ObservationSource::LinearizableRead
                }
            }
            (Request::ReadAtRevision { key, range_end, at }, ResponseBody::Read { kvs, count }) => {
                self.check_revision_exists(operation, revision)?;
                self.check_read(operation, (key, range_end), *at, (kvs, *count));
                self.report.linearizable_reads += 1;
                ObservationSource::LinearizableRead
            }
            _ => {
                self.report_wrong_response(
                    operation,
                    revision,
                    "the answer is to another kind of request",
                );
                return None;
            }
        };
        Some(Observation::new(operation, revision, source))
    }

    /// Compares what a read found with the model's state at `revision`.
    fn check_read(
        &mut self,
        operation: &Operation,
        (key, range_end): (&[u8], &[u8]),
        revision: i64,
        (kvs, count): (&[KeyValue], i64),
    ) {
        let expected = self.timeline.range_at(key, range_end, revision);
        if count != expected.len() as i64 || !expected.iter().copied().eq(kvs) {
            self.report_wrong_response(
                operation,
                revision,
                &format!("got {kvs:?}, not {expected:?}"),
            );
        }
    }

    fn check_write(
        &mut self,
        operation: &'h Operation,
        revision: i64,
        guard: Option<&Guard>,
        writes: &[Write],
        previous: &[Vec<KeyValue>],
    ) -> Option<ObservationSource> {
        self.report.acknowledged_writes += 1;
        let events = self.timeline.events_at(revision);
        if !writes_match_revision(self.timeline, guard, writes, revision) {
            self.violations.add(
                ViolationKind::LostWrite,
                format!(
                    "{} was acknowledged at revision {revision}, where the history has {events:?}: \
                     {operation:?}",
                    operation.client
                ),
            );
            return None;
        }
        let expected = writes.iter().map(|write| affected_kvs(self.timeline, write, revision - 1));
        if !expected.eq(previous.iter().map(|kvs| kvs.iter().collect::<Vec<_>>())) {
            self.report_wrong_response(
                operation,
                revision,
                &format!("previous values are not {previous:?}"),
            );
        }
        if let Some(other) = self.writers.insert(revision, operation) {
            self.violations.add(
                ViolationKind::TwoWriters,
                format!("revision {revision} was given to {other:?} and to {operation:?}"),
            );
        }
        Some(ObservationSource::Write)
    }

    /// A delete that found no key: it is checked like a read that returned nothing.
    fn check_no_op(
        &mut self,
        operation: &Operation,
        revision: i64,
        guard: Option<&Guard>,
        writes: &[Write],
    ) -> Option<ObservationSource> {
        self.check_revision_exists(operation, revision)?;
        self.report.linearizable_reads += 1;
        let holds = guard.is_none_or(|guard| guard_holds(self.timeline, guard, revision));
        if !holds || writes.iter().any(|w| !affected_kvs(self.timeline, w, revision).is_empty()) {
            self.report_wrong_response(operation, revision, "there was something to change");
        }
        Some(ObservationSource::Unchanged)
    }

    fn check_failed_guard(
        &mut self,
        operation: &Operation,
        revision: i64,
        guard: &Guard,
        current: Option<&KeyValue>,
    ) -> Option<ObservationSource> {
        self.check_revision_exists(operation, revision)?;
        self.report.linearizable_reads += 1;
        let expected = self.timeline.value_at(&guard.key, revision);
        if guard_holds(self.timeline, guard, revision) || expected != current {
            self.report_wrong_response(operation, revision, &format!("the key was {expected:?}"));
        }
        Some(ObservationSource::Unchanged)
    }

    fn check_revision_exists(&mut self, operation: &Operation, revision: i64) -> Option<()> {
        if revision >= 1 && revision <= self.timeline.last_revision() {
            return Some(());
        }
        self.violations.add(
            ViolationKind::UnknownRevision,
            format!(
                "{operation:?} answered at revision {revision}; the history ends at {}",
                self.timeline.last_revision()
            ),
        );
        None
    }

    fn report_wrong_response(&mut self, operation: &Operation, revision: i64, detail: &str) {
        self.violations.add(
            ViolationKind::WrongAnswer,
            format!("at revision {revision}, {detail}: {operation:?}"),
        );
    }

    /// Finds, for every revision without an acknowledged writer, an operation of unknown outcome
    /// that may have written it.
    ///
    /// Several deletes can have the same effect, so this is a bipartite matching: an earlier
    /// assignment is changed if another delete fits that revision too (Kuhn's algorithm).
    fn match_unknown_writes(
        &mut self,
        operations: &'h [Operation],
        first_seen: &FirstObservations,
    ) {
        let unknown: Vec<&Operation> = operations
            .iter()
            .filter(|operation| matches!(operation.outcome, Outcome::Unknown))
            .filter(|operation| matches!(operation.request, Request::Write { .. }))
            .collect();
        let mut matching = Matching { candidates: BTreeMap::new(), assignments: BTreeMap::new() };
        let mut revoked_leases = BTreeSet::new();
        for revision in 2..=self.timeline.last_revision() {
            if self.writers.contains_key(&revision) {
                continue;
            }
            // A revision that revokes a lease is written by the cluster, so it needs no client
            // operation. Each lease is revoked only once.
            if self
                .timeline
                .revoked_lease(revision)
                .is_some_and(|lease| revoked_leases.insert(lease))
            {
                continue;
            }
            let (_, seen) = first_seen.get(revision);
            let candidates = (0..unknown.len())
                .filter(|index| unknown[*index].started_at < seen)
                .filter(|index| has_effect(self.timeline, unknown[*index], revision))
                .collect();
            matching.candidates.insert(revision, candidates);
            if !matching.assign(revision, &mut BTreeSet::new()) {
                self.violations.add(
                    ViolationKind::PhantomWrite,
                    format!(
                        "no operation can have written revision {revision}: {:?}",
                        self.timeline.events_at(revision)
                    ),
                );
            }
        }
        self.report.unknown_writes_applied = matching.assignments.len();
        self.report.unknown_writes_not_applied = unknown.len() - matching.assignments.len();
        for (index, revision) in matching.assignments {
            self.writers.insert(revision, unknown[index]);
        }
    }

    fn check_causality(&mut self, first_seen: &FirstObservations) {
        for (revision, writer) in &self.writers {
            let (name, seen) = first_seen.get(*revision);
            if seen < writer.started_at {
                self.violations.add(
                    ViolationKind::SeenBeforeWritten,
                    format!(
                        "{name} saw revision {revision} or later at {seen:?}, before {writer:?}"
                    ),
                );
            }
        }
    }
}

/// Checks that a linearizable response has at least the newest revision that was known when the
/// request started.
fn check_real_time(observations: &[Observation<'_>], violations: &mut Violations) {
    for_each_with_predecessor(observations.iter().collect(), |observation, known| {
        let (kind, broken) = match observation.source {
            ObservationSource::Write => {
                (ViolationKind::RevisionWentBack, observation.revision <= known.revision)
            }
            ObservationSource::LinearizableRead | ObservationSource::Unchanged => {
                (ViolationKind::StaleRead, observation.revision < known.revision)
            }
            ObservationSource::SerializableRead | ObservationSource::Watch => return,
        };
        if broken {
            violations.add(kind, describe_stale(observation, known));
        }
    });
}

/// Serializable reads from one process never return an older revision than an earlier read.
fn check_monotonic_reads(observations: &[Observation<'_>], violations: &mut Violations) {
    let mut reads: BTreeMap<u64, Vec<&Observation<'_>>> = BTreeMap::new();
    for observation in observations {
        let is_read = matches!(
            observation.source,
            ObservationSource::LinearizableRead | ObservationSource::SerializableRead
        );
        if let (true, Some(process)) = (is_read, observation.process) {
            reads.entry(process).or_default().push(observation);
        }
    }
    for of_one_process in reads.into_values() {
        for_each_with_predecessor(of_one_process, |observation, known| {
            if observation.source == ObservationSource::SerializableRead
                && observation.revision < known.revision
            {
                violations
                    .add(ViolationKind::SerializableWentBack, describe_stale(observation, known));
            }
        });
    }
}

/// Calls `check` with each observation and the newest observation that had ended before it started.
fn for_each_with_predecessor<'a>(
    mut by_start: Vec<&Observation<'a>>,
    mut check: impl FnMut(&Observation<'a>, &Observation<'a>),
) {
    by_start.sort_by_key(|observation| observation.started_at);
    let interval = |it: &&Observation<'_>| {
        let [started_at, ended_at] =
            [it.started_at, it.completed_at].map(|time| time.as_nanos() as u64);
        Interval { started_at, ended_at, revision: it.revision }
    };
    let known = newest_predecessors(&by_start.iter().map(interval).collect::<Vec<_>>());
    for (observation, known) in by_start.iter().zip(known) {
        if let Some(known) = known {
            check(observation, by_start[known]);
        }
    }
}

fn describe_stale(observation: &Observation<'_>, known: &Observation<'_>) -> String {
    format!(
        "{} began at {:?} and got revision {}; {} had got {} at {:?}",
        observation.name,
        observation.started_at,
        observation.revision,
        known.name,
        known.revision,
        known.completed_at
    )
}

/// For each revision: which operation or watcher first received it or a later one, and when.
struct FirstObservations<'a> {
    /// Sorted by revision. The times never decrease as the revision increases.
    by_revision: BTreeMap<i64, (&'a str, Duration)>,
}

impl<'a> FirstObservations<'a> {
    fn new(observations: &[Observation<'a>]) -> FirstObservations<'a> {
        let mut newest_first: Vec<&Observation<'a>> = observations.iter().collect();
        newest_first.sort_by_key(|observation| -observation.revision);
        let mut by_revision = BTreeMap::new();
        let mut earliest = ("no client", Duration::MAX);
        for observation in newest_first {
            if observation.completed_at < earliest.1 {
                earliest = (observation.name, observation.completed_at);
            }
            by_revision.insert(observation.revision, earliest);
        }
        FirstObservations { by_revision }
    }

    fn get(&self, revision: i64) -> (&'a str, Duration) {
        self.by_revision
            .range(revision..)
            .next()
            .map_or(("no client", Duration::MAX), |(_, seen)| *seen)
    }
}

/// Assigns operations of unknown outcome to revisions.
struct Matching {
    /// For each revision, the operations that may have written it.
    candidates: BTreeMap<i64, Vec<usize>>,
    /// For each operation, the revision that it is assigned to.
    assignments: BTreeMap<usize, i64>,
}

impl Matching {
    /// Assigns an operation to `revision`; reassigns other operations if necessary.
    fn assign(&mut self, revision: i64, tried: &mut BTreeSet<usize>) -> bool {
        for index in self.candidates.get(&revision).cloned().unwrap_or_default() {
            if !tried.insert(index) {
                continue;
            }
            let is_free = match self.assignments.get(&index).copied() {
                Some(other) => self.assign(other, tried),
                None => true,
            };
            if is_free {
                self.assignments.insert(index, revision);
                return true;
            }
        }
        false
    }
}

fn has_effect(timeline: &Timeline, operation: &Operation, revision: i64) -> bool {
    match &operation.request {
        Request::Write { guard, writes } => {
            writes_match_revision(timeline, guard.as_ref(), writes, revision)
        }
        Request::Read { .. } | Request::ReadAtRevision { .. } => false,
    }
}

/// Whether the events of `revision` are exactly what these writes do to the state before it.
fn writes_match_revision(
    timeline: &Timeline,
    guard: Option<&Guard>,
    writes: &[Write],
    revision: i64,
) -> bool {
    let before = revision - 1;
    if guard.is_some_and(|guard| !guard_holds(timeline, guard, before)) {
        return false;
    }
    let mut events = timeline.events_at(revision).iter();
    let mut next_is = |kind: EventType, key: &[u8], value: &[u8]| {
        events.next().is_some_and(|event| {
            event.r#type() == kind
                && event.kv.as_ref().is_some_and(|kv| kv.key == key && kv.value == value)
        })
    };
    for write in writes {
        let matches = match write {
            Write::Put { key, value } => next_is(EventType::Put, key, value),
            Write::Delete { .. } => affected_kvs(timeline, write, before)
                .iter()
                .all(|deleted| next_is(EventType::Delete, &deleted.key, b"")),
        };
        if !matches {
            return false;
        }
    }
    // The effect is at least one event, and the revision has no other events.
    events.next().is_none() && !timeline.events_at(revision).is_empty()
}

/// The key-values that `write` replaces or deletes in the state at `revision`.
fn affected_kvs<'t>(timeline: &'t Timeline, write: &Write, revision: i64) -> Vec<&'t KeyValue> {
    match write {
        Write::Put { key, .. } => timeline.range_at(key, b"", revision),
        Write::Delete { key, range_end } => timeline.range_at(key, range_end, revision),
    }
}

fn guard_holds(timeline: &Timeline, guard: &Guard, revision: i64) -> bool {
    let current = timeline.value_at(&guard.key, revision).map_or(0, |kv| kv.mod_revision);
    current == guard.mod_revision
}

fn modifies_store(writes: &[Write], previous: &[Vec<KeyValue>]) -> bool {
    writes.iter().any(|write| matches!(write, Write::Put { .. }))
        || previous.iter().any(|kvs| !kvs.is_empty())
}
