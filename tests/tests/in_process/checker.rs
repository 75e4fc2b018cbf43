//! Tests the history checker: correct histories pass, and every injected fault is detected.
//!
//! [`HistoryGenerator`] is a small sequential store that generates a correct history of concurrent
//! clients: each operation takes effect at a distinct instant between its start and its end.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::api::mvccpb::{Event, KeyValue};
use coracle_tests::check::{
    FinalState, Guard, History, Operation, Outcome, Request, ResponseBody, Timeline, ViolationKind,
    WatchLog, WatchResponse, Write, check, in_range,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const KEYS: usize = 4;
const OPERATIONS: usize = 300;

struct HistoryGenerator {
    random: StdRng,
    revision: i64,
    state: BTreeMap<Bytes, KeyValue>,
    /// The state at each revision, in order; the first is that of revision 1.
    snapshots: Vec<BTreeMap<Bytes, KeyValue>>,
    events: Vec<Event>,
    operations: Vec<Operation>,
}

fn range(state: &BTreeMap<Bytes, KeyValue>, key: &[u8], range_end: &[u8]) -> Vec<KeyValue> {
    state.values().filter(|kv| in_range(&kv.key, key, range_end)).cloned().collect()
}

impl HistoryGenerator {
    /// A correct history of random operations.
    fn history(seed: u64) -> History {
        let mut generator = HistoryGenerator {
            random: StdRng::seed_from_u64(seed),
            revision: 1,
            state: BTreeMap::new(),
            snapshots: vec![BTreeMap::new()],
            events: Vec::new(),
            operations: Vec::new(),
        };
        for number in 0..OPERATIONS {
            generator.step(number);
        }
        generator.finish()
    }

    fn step(&mut self, number: usize) {
        let request = self.request(number);
        let instant = Duration::from_millis(1000 + 10 * number as u64);
        let started_at = instant - Duration::from_millis(self.random.random_range(1..40));
        let completed_at = instant + Duration::from_millis(self.random.random_range(1..40));
        let is_unknown = self.random.random_ratio(1, 10);
        let outcome = if is_unknown {
            if self.random.random_bool(0.5) {
                self.apply(&request);
            }
            Outcome::Unknown
        } else {
            self.apply(&request)
        };
        let process = Some(number as u64 % 3);
        let client = format!("c{}", number % 5);
        self.operations.push(Operation {
            client,
            process,
            request,
            started_at,
            completed_at,
            outcome,
        });
    }

    fn request(&mut self, number: usize) -> Request {
        let key = self.key();
        let put = Write::Put { key: key.clone(), value: format!("value {number}").into() };
        let delete = Write::Delete { key: key.clone(), range_end: Bytes::new() };
        let current = self.state.get(&key).map_or(0, |kv| kv.mod_revision);
        match self.random.random_range(0..11) {
            0..=3 => Request::Write { guard: None, writes: vec![put] },
            4 => Request::Write { guard: None, writes: vec![delete] },
            5 => {
                let mod_revision = current - i64::from(self.random.random_bool(0.3));
                Request::Write { guard: Some(Guard { key, mod_revision }), writes: vec![put] }
            }
            6 => {
                let value = format!("other value {number}").into();
                let other = Write::Put { key: "pair".into(), value };
                Request::Write { guard: None, writes: vec![put, other] }
            }
            7 => Request::Read { key, range_end: Bytes::new(), serializable: false },
            8 => Request::Read { key, range_end: Bytes::new(), serializable: true },
            9 => {
                let at = self.random.random_range(1..=self.revision);
                Request::ReadAtRevision { key: "k".into(), range_end: "l".into(), at }
            }
            _ => Request::Read {
                key: Bytes::from_static(b"\0"),
                range_end: Bytes::from_static(b"\0"),
                serializable: false,
            },
        }
    }

    fn key(&mut self) -> Bytes {
        format!("k{}", self.random.random_range(0..KEYS)).into()
    }

    fn apply(&mut self, request: &Request) -> Outcome {
        let response = match request {
            Request::Read { key, range_end, .. } => {
                let kvs: Vec<KeyValue> = self.range(key, range_end);
                ResponseBody::Read { count: kvs.len() as i64, kvs }
            }
            Request::ReadAtRevision { key, range_end, at } => {
                let kvs = range(&self.snapshots[*at as usize - 1], key, range_end);
                ResponseBody::Read { count: kvs.len() as i64, kvs }
            }
            Request::Write { guard: Some(guard), .. } if !self.guard_holds(guard) => {
                ResponseBody::GuardFailed { current: self.state.get(&guard.key).cloned() }
            }
            Request::Write { writes, .. } => ResponseBody::Written { previous: self.write(writes) },
        };
        Outcome::Completed { revision: self.revision, response }
    }

    fn guard_holds(&self, guard: &Guard) -> bool {
        self.state.get(&guard.key).map_or(0, |kv| kv.mod_revision) == guard.mod_revision
    }

    fn range(&self, key: &[u8], range_end: &[u8]) -> Vec<KeyValue> {
        range(&self.state, key, range_end)
    }

    fn write(&mut self, writes: &[Write]) -> Vec<Vec<KeyValue>> {
        let revision = self.revision + 1;
        let mut previous = Vec::new();
        for write in writes {
            let replaced = match write {
                Write::Put { key, value } => {
                    let replaced = self.range(key, b"");
                    self.put(revision, key, value);
                    replaced
                }
                Write::Delete { key, range_end } => {
                    let deleted = self.range(key, range_end);
                    for kv in &deleted {
                        self.delete(revision, &kv.key);
                    }
                    deleted
                }
            };
            previous.push(replaced);
        }
        if self.events.last().is_some_and(|event| revision_of(event) == revision) {
            self.revision = revision;
            self.snapshots.push(self.state.clone());
        }
        previous
    }

    fn put(&mut self, revision: i64, key: &Bytes, value: &Bytes) {
        let old = self.state.get(key).cloned();
        let kv = KeyValue {
            key: key.clone(),
            value: value.clone(),
            create_revision: old.as_ref().map_or(revision, |old| old.create_revision),
            mod_revision: revision,
            version: old.as_ref().map_or(0, |old| old.version) + 1,
            lease: 0,
        };
        self.state.insert(key.clone(), kv.clone());
        let r#type = EventType::Put as i32;
        self.events.push(Event { r#type, kv: Some(kv), prev_kv: old });
    }

    fn delete(&mut self, revision: i64, key: &Bytes) {
        let old = self.state.remove(key);
        let kv = KeyValue { key: key.clone(), mod_revision: revision, ..Default::default() };
        let r#type = EventType::Delete as i32;
        self.events.push(Event { r#type, kv: Some(kv), prev_kv: old });
    }

    fn finish(mut self) -> History {
        let watches = vec![
            self.watch("all", b"\0", b"\0", 2, true),
            self.watch("one key", b"k1", b"", 2, false),
            self.watch("late", b"k", b"l", 50, true),
        ];
        let last = |member: &str| FinalState {
            member: member.to_string(),
            revision: self.revision,
            events: self.events.clone(),
            kvs: self.state.values().cloned().collect(),
        };
        let final_states = vec![last("n1"), last("n2"), last("n3")];
        History { operations: self.operations, watches, final_states }
    }

    /// A watcher that received the events in random batches of whole revisions, and some progress
    /// notifications.
    fn watch(
        &mut self,
        name: &str,
        key: &'static [u8],
        range_end: &'static [u8],
        start_revision: i64,
        prev_kv: bool,
    ) -> WatchLog {
        let mut log = WatchLog {
            name: name.to_string(),
            key: Bytes::from_static(key),
            range_end: Bytes::from_static(range_end),
            start_revision,
            prev_kv,
            complete_through: self.revision,
            ..Default::default()
        };
        // All events arrive long after the last operation; a separate test covers arrival times.
        let received = Duration::from_secs(3600);
        let mut batch: Vec<Event> = Vec::new();
        let events = self.events.iter().filter(|event| {
            revision_of(event) >= start_revision
                && in_range(&event.kv.as_ref().unwrap().key, key, range_end)
        });
        for event in events {
            let revision = revision_of(event);
            let newest = batch.last().map_or(0, revision_of);
            if revision > newest && !batch.is_empty() && self.random.random_bool(0.5) {
                let events = std::mem::take(&mut batch);
                let connection = log.reconnects;
                let response =
                    WatchResponse { received, connection, header_revision: newest, events };
                log.responses.push(response.clone());
                if self.random.random_bool(0.2) {
                    let header_revision = revision - 1;
                    let events = Vec::new();
                    log.responses.push(WatchResponse { header_revision, events, ..response });
                }
                log.reconnects += usize::from(self.random.random_bool(0.1));
            }
            let mut event = event.clone();
            event.prev_kv = event.prev_kv.filter(|_| prev_kv);
            batch.push(event);
        }
        let header_revision = self.revision;
        let connection = log.reconnects;
        log.responses.push(WatchResponse { received, connection, header_revision, events: batch });
        log
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().unwrap().mod_revision
}

/// Injects a fault into a correct history, and returns the kinds of violations that the checker
/// finds.
fn violations_after(inject: impl FnOnce(&mut History)) -> Vec<ViolationKind> {
    let mut history = HistoryGenerator::history(7);
    inject(&mut history);
    match check(&history) {
        Ok(report) => panic!("the injected fault was not found: {report}"),
        Err(violations) => violations.iter().map(|violation| violation.kind).collect(),
    }
}

#[track_caller]
fn assert_violation_detected(kind: ViolationKind, inject: impl FnOnce(&mut History)) {
    let kinds = violations_after(inject);
    assert!(kinds.contains(&kind), "{kind:?} is not among {kinds:?}");
}

/// The first acknowledged operation at or after index `from` that satisfies `predicate`.
fn find_operation(
    history: &mut History,
    from: usize,
    predicate: impl Fn(&Request, &ResponseBody) -> bool,
) -> &mut Operation {
    history.operations[from..]
        .iter_mut()
        .find(|operation| match &operation.outcome {
            Outcome::Completed { response: answer, .. } => predicate(&operation.request, answer),
            _ => false,
        })
        .unwrap()
}

fn is_put(request: &Request, answer: &ResponseBody) -> bool {
    let is_put = |write: &Write| matches!(write, Write::Put { .. });
    matches!(answer, ResponseBody::Written { .. })
        && matches!(request, Request::Write { guard: None, writes } if writes.iter().all(is_put))
}

fn is_full_range_read(request: &Request, _: &ResponseBody) -> bool {
    matches!(request, Request::Read { range_end, .. } if !range_end.is_empty())
}

fn response_revision(operation: &mut Operation) -> &mut i64 {
    match &mut operation.outcome {
        Outcome::Completed { revision, .. } => revision,
        _ => unreachable!("find() returns answered operations"),
    }
}

/// The log of the watcher that watches all keys.
fn all_keys_watch_log(history: &mut History) -> &mut WatchLog {
    &mut history.watches[0]
}

/// The index of a watch response, other than the first, that has more than `count` events.
fn find_large_response(log: &WatchLog, count: usize) -> usize {
    1 + log.responses[1..].iter().position(|response| response.events.len() > count).unwrap()
}

#[test]
fn correct_histories_pass() {
    for seed in 0..200 {
        let history = HistoryGenerator::history(seed);
        let report = check(&history).unwrap_or_else(|violations| {
            let lines: Vec<String> = violations.iter().map(ToString::to_string).collect();
            panic!("seed {seed}:\n{}", lines.join("\n"));
        });
        assert!(report.acknowledged_writes > 50, "{report}");
        assert!(report.unknown_writes_applied > 0, "{report}");
        assert!(report.linearizable_reads > 20 && report.serializable_reads > 5, "{report}");
        assert!(report.watch_events > 100 && report.watch_progress > 0, "{report}");
    }
}

#[test]
fn an_empty_store_passes() {
    let last = FinalState { member: "n1".to_string(), revision: 1, ..Default::default() };
    let history = History { final_states: vec![last], ..Default::default() };
    assert_eq!(check(&history).unwrap().revisions, 1);
}

#[test]
fn a_history_without_final_states_is_rejected() {
    assert_violation_detected(ViolationKind::BrokenTimeline, |history| {
        history.final_states.clear()
    });
}

#[test]
fn detects_a_lost_final_write() {
    // The last write is missing everywhere, as after a crash that lost it.
    assert_violation_detected(ViolationKind::LostWrite, |history| {
        let newest = history.final_states[0].revision;
        for last in &mut history.final_states {
            last.events.retain(|event| revision_of(event) < newest);
            last.revision = newest - 1;
            let timeline = Timeline::replay(&last.events).unwrap();
            last.kvs = timeline.range_at(b"\0", b"\0", newest - 1).into_iter().cloned().collect();
        }
        for log in &mut history.watches {
            log.complete_through = newest - 1;
            for response in &mut log.responses {
                response.events.retain(|event| revision_of(event) < newest);
            }
        }
        let newest_writer = Operation {
            client: "c9".to_string(),
            process: None,
            request: Request::Write {
                guard: None,
                writes: vec![Write::Put { key: "k0".into(), value: "vanished".into() }],
            },
            started_at: Duration::from_secs(100),
            completed_at: Duration::from_secs(101),
            outcome: Outcome::Completed {
                revision: newest,
                response: ResponseBody::Written { previous: vec![Vec::new()] },
            },
        };
        history.operations.push(newest_writer);
    });
}

#[test]
fn detects_a_lost_write_in_mid_history() {
    // The history contains another value at the revision of an acknowledged put.
    assert_violation_detected(ViolationKind::LostWrite, |history| {
        let operation = find_operation(history, 100, is_put);
        if let Request::Write { writes, .. } = &mut operation.request
            && let Write::Put { value, .. } = &mut writes[0]
        {
            *value = "another value".into();
        }
    });
}

#[test]
fn detects_two_acknowledged_writes_at_one_revision() {
    assert_violation_detected(ViolationKind::TwoWriters, |history| {
        let operation = find_operation(history, 100, is_put).clone();
        history.operations.push(operation);
    });
}

#[test]
fn detects_a_write_without_a_request() {
    assert_violation_detected(ViolationKind::PhantomWrite, |history| {
        find_operation(history, 100, is_put).outcome = Outcome::Rejected;
    });
}

#[test]
fn detects_an_indeterminate_write_applied_twice() {
    // The same put took effect at two revisions, like a retry of a request that is not idempotent.
    assert_violation_detected(ViolationKind::PhantomWrite, |history| {
        let operation = find_operation(history, 100, is_put);
        operation.outcome = Outcome::Unknown;
        let repeated = operation.request.clone();
        let other = find_operation(history, 150, is_put);
        other.outcome = Outcome::Unknown;
        other.request = repeated;
    });
}

#[test]
fn detects_a_historical_read_of_the_wrong_revision() {
    assert_violation_detected(ViolationKind::WrongAnswer, |history| {
        let read = find_operation(history, 100, |request, _| {
            matches!(request, Request::ReadAtRevision { .. })
        });
        if let Request::ReadAtRevision { at, .. } = &mut read.request {
            *at = 1;
        }
    });
}

#[test]
fn detects_a_stale_read() {
    // The read began after a later write had been acknowledged, but returns the state before that
    // write.
    assert_violation_detected(ViolationKind::StaleRead, |history| {
        let read = find_operation(history, 100, is_full_range_read);
        let length = read.completed_at - read.started_at;
        read.started_at += Duration::from_millis(500);
        read.completed_at = read.started_at + length;
    });
}

#[test]
fn serializable_reads_may_be_stale_but_are_monotonic_on_each_process() {
    let is_serializable = |request: &Request, _: &ResponseBody| {
        matches!(request, Request::Read { serializable: true, .. })
    };
    let mut history = HistoryGenerator::history(7);
    let read = find_operation(&mut history, 100, is_serializable);
    read.started_at += Duration::from_millis(500);
    read.completed_at += Duration::from_millis(500);
    read.process = Some(99);
    check(&history).unwrap();

    assert_violation_detected(ViolationKind::SerializableWentBack, |history| {
        let read = find_operation(history, 100, is_serializable);
        read.started_at += Duration::from_millis(500);
        read.completed_at += Duration::from_millis(500);
    });
}

#[test]
fn detects_a_decreasing_revision() {
    assert_violation_detected(ViolationKind::RevisionWentBack, |history| {
        let write = find_operation(history, 100, is_put);
        write.started_at += Duration::from_millis(500);
        write.completed_at += Duration::from_millis(500);
    });
}

#[test]
fn detects_an_event_received_before_its_write_was_sent() {
    assert_violation_detected(ViolationKind::SeenBeforeWritten, |history| {
        let response = &mut all_keys_watch_log(history).responses[20];
        response.received = Duration::from_millis(1);
    });
}

#[test]
fn detects_a_response_from_an_unknown_revision() {
    assert_violation_detected(ViolationKind::UnknownRevision, |history| {
        let read = find_operation(history, 100, is_full_range_read);
        *response_revision(read) = 1_000_000;
    });
}

#[test]
fn detects_a_wrong_value_in_a_read() {
    assert_violation_detected(ViolationKind::WrongAnswer, |history| {
        let read = find_operation(history, 100, is_full_range_read);
        if let Outcome::Completed { response: ResponseBody::Read { kvs, .. }, .. } =
            &mut read.outcome
        {
            kvs[0].value = "wrong".into();
        }
    });
}

#[test]
fn detects_a_non_atomic_read() {
    // One key is from an earlier revision than the others.
    assert_violation_detected(ViolationKind::WrongAnswer, |history| {
        let read = find_operation(history, 150, is_full_range_read);
        if let Outcome::Completed { response: ResponseBody::Read { kvs, count }, .. } =
            &mut read.outcome
        {
            kvs.remove(0);
            *count -= 1;
        }
    });
}

#[test]
fn detects_a_wrong_prev_kv_in_a_put_response() {
    assert_violation_detected(ViolationKind::WrongAnswer, |history| {
        let put = find_operation(history, 100, is_put);
        if let Outcome::Completed { response: ResponseBody::Written { previous }, .. } =
            &mut put.outcome
        {
            previous[0].clear();
        }
    });
}

#[test]
fn detects_a_txn_compare_that_wrongly_failed() {
    assert_violation_detected(ViolationKind::WrongAnswer, |history| {
        let operation = find_operation(history, 50, |_, answer| {
            matches!(answer, ResponseBody::GuardFailed { current: Some(_) })
        });
        if let (
            Request::Write { guard: Some(guard), .. },
            Outcome::Completed {
                response: ResponseBody::GuardFailed { current: Some(current) },
                ..
            },
        ) = (&mut operation.request, &operation.outcome)
        {
            guard.mod_revision = current.mod_revision;
        }
    });
}

#[test]
fn detects_diverged_members() {
    assert_violation_detected(ViolationKind::MembersDiffer, |history| {
        let FinalState { events, kvs, .. } = &mut history.final_states[1];
        let event =
            events.iter_mut().find(|event| revision_of(event) == kvs[0].mod_revision).unwrap();
        kvs[0].value = "only here".into();
        event.kv = Some(kvs[0].clone());
    });
    assert_violation_detected(ViolationKind::MembersDiffer, |history| {
        history.final_states[2].kvs.pop();
    });
}

#[test]
fn detects_a_gap_in_the_history() {
    assert_violation_detected(ViolationKind::BrokenTimeline, |history| {
        history.final_states[0].events.remove(50);
    });
}

#[test]
fn detects_a_duplicated_event() {
    assert_violation_detected(ViolationKind::DuplicateEvent, |history| {
        let log = all_keys_watch_log(history);
        let repeated = log.responses[10].clone();
        log.responses.insert(11, repeated);
    });
}

#[test]
fn detects_an_event_repeated_after_a_reconnect() {
    assert_violation_detected(ViolationKind::DuplicateEvent, |history| {
        let log = all_keys_watch_log(history);
        let at = log.responses.windows(2).position(|pair| pair[0].connection != pair[1].connection);
        let at = at.unwrap();
        let mut repeated = log.responses[at].clone();
        repeated.connection += 1;
        log.responses.insert(at + 1, repeated);
    });
}

#[test]
fn detects_a_missing_event() {
    assert_violation_detected(ViolationKind::MissingEvent, |history| {
        let log = all_keys_watch_log(history);
        let at = find_large_response(log, 1);
        log.responses[at].events.remove(0);
    });
}

#[test]
fn detects_a_missing_last_event() {
    assert_violation_detected(ViolationKind::MissingEvent, |history| {
        all_keys_watch_log(history).responses.last_mut().unwrap().events.pop();
    });
}

#[test]
fn detects_a_premature_progress_notification() {
    assert_violation_detected(ViolationKind::MissingEvent, |history| {
        let log = all_keys_watch_log(history);
        let mut progress = log.responses[10].clone();
        progress.events.clear();
        log.responses.insert(10, progress);
    });
}

#[test]
fn detects_reordered_events() {
    assert_violation_detected(ViolationKind::ReorderedEvent, |history| {
        let log = all_keys_watch_log(history);
        let at = find_large_response(log, 1);
        log.responses[at].events.reverse();
    });
}

#[test]
fn detects_a_revision_split_across_two_responses() {
    assert_violation_detected(ViolationKind::SplitRevision, |history| {
        let log = all_keys_watch_log(history);
        let at = log.responses.iter().position(|response| {
            response.events.len() > 1
                && revision_of(&response.events[0]) == revision_of(&response.events[1])
        });
        let at = at.unwrap();
        let mut second = log.responses[at].clone();
        second.events.remove(0);
        log.responses[at].events.truncate(1);
        log.responses.insert(at + 1, second);
    });
}

#[test]
fn detects_a_wrong_value_in_an_event() {
    assert_violation_detected(ViolationKind::WrongEvent, |history| {
        let event = &mut all_keys_watch_log(history).responses[10].events[0];
        event.kv.as_mut().unwrap().value = "wrong".into();
    });
}

#[test]
fn detects_a_phantom_event() {
    assert_violation_detected(ViolationKind::WrongEvent, |history| {
        let event = &mut all_keys_watch_log(history).responses[10].events[0];
        event.kv.as_mut().unwrap().key = "no such key".into();
    });
}

#[test]
fn detects_a_wrong_prev_kv_in_an_event() {
    assert_violation_detected(ViolationKind::WrongPrevKv, |history| {
        let events = all_keys_watch_log(history)
            .responses
            .iter_mut()
            .flat_map(|response| &mut response.events);
        let event = events.skip(20).find(|event| event.prev_kv.is_some()).unwrap();
        event.prev_kv.as_mut().unwrap().value = "wrong".into();
    });
}

#[test]
fn detects_a_header_revision_below_its_events() {
    assert_violation_detected(ViolationKind::WrongWatchHeader, |history| {
        all_keys_watch_log(history).responses[10].header_revision = 3;
    });
}
