//! Random histories, compared with a simple model: every watcher gets exactly its events.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Client, Harness, TestStore};
use crate::api::etcdserverpb::watch_create_request::FilterType;
use crate::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use crate::api::mvccpb::Event;
use crate::api::mvccpb::event::EventType;
use crate::watch::{History, RevisionEvents, WatchOptions};

/// A seeded random number generator (Knuth's MMIX constants), so that runs are reproducible.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.0 >> 33) % bound
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    fn key(&mut self) -> String {
        format!("k{}", self.below(12))
    }
}

/// The model's view of one watcher.
struct WatcherModel {
    request: WatchCreateRequest,
    /// The first revision for the watcher.
    start_revision: i64,
    /// The watcher has received all events below this revision.
    next_revision: i64,
    /// Events from a fragmented response that is incomplete.
    partial: Vec<Event>,
}

impl WatcherModel {
    fn matches(&self, event: &Event) -> bool {
        let key = &event.kv.as_ref().unwrap().key;
        let (start, end) = (&self.request.key, &self.request.range_end);
        let in_range = match end.as_ref() {
            b"" => key == start,
            b"\0" => key >= start,
            _ => key >= start && key < end,
        };
        let dropped = match event.r#type() {
            EventType::Put => FilterType::Noput,
            EventType::Delete => FilterType::Nodelete,
        };
        in_range && !self.request.filters.contains(&(dropped as i32))
    }

    /// The watcher's events in the revisions from `next` to `last`.
    fn events(&self, last: i64, store: &TestStore) -> Vec<Event> {
        let revisions = store.revisions_between(self.next_revision, last);
        let events = revisions.into_iter().flat_map(|entry| entry.events);
        events
            .filter(|event| self.matches(event))
            .map(|event| {
                let kv = event.kv.as_ref().unwrap();
                let created = kv.create_revision == kv.mod_revision;
                let prev_kv = (self.request.prev_kv && !created)
                    .then(|| store.value_before(&kv.key, kv.mod_revision))
                    .flatten();
                Event { prev_kv, ..event }
            })
            .collect()
    }
}

/// A client together with the model's expectations for its watchers.
struct CheckedClient {
    client: Client,
    live: BTreeMap<i64, WatcherModel>,
    /// Create requests that have no reply yet, in order.
    pending_creates: Vec<WatchCreateRequest>,
    /// The watcher whose next fragment must be the next response.
    fragmented: Option<i64>,
    pending_cancels: BTreeSet<i64>,
    coverage: Coverage,
}

/// How many times rare cases occurred, to check that the test covers them.
#[derive(Clone, Copy, Debug, Default)]
struct Coverage {
    progress: usize,
    fragments: usize,
    canceled: usize,
    compacted: usize,
    multi_revision_responses: usize,
    max_slow_watchers: usize,
}

impl CheckedClient {
    fn check(&mut self, response: WatchResponse, store: &TestStore) {
        let revision = response.header.as_ref().unwrap().revision;
        let id = response.watch_id;
        assert!(revision <= store.current_revision());
        if let Some(fragmented) = self.fragmented.take() {
            assert!(
                id == fragmented || self.pending_cancels.contains(&fragmented),
                "{fragmented} {id}"
            );
        }
        self.fragmented = response.fragment.then_some(id);
        if response.created {
            let request = self.pending_creates.remove(0);
            let start = match request.start_revision {
                0 => revision + 1,
                start => start,
            };
            let expected = WatcherModel {
                request,
                start_revision: start,
                next_revision: start,
                partial: Vec::new(),
            };
            assert!(self.live.insert(id, expected).is_none(), "{response:?}");
        } else if response.canceled {
            let Some(expected) = self.live.remove(&id) else {
                // A compaction cancelled the watcher before the client did.
                assert!(self.pending_cancels.remove(&id), "only live watchers are canceled");
                return;
            };
            // After a cancellation by a compaction, the client's own cancellation still gets a
            // reply.
            let is_requested = response.compact_revision == 0 && self.pending_cancels.remove(&id);
            assert!(is_requested || response.compact_revision != 0);
            self.coverage.canceled += 1;
            if response.compact_revision != 0 {
                self.coverage.compacted += 1;
                // Only an oversized revision can be compacted between its fragments.
                let begun = expected.partial.first().map(mod_revision);
                let begun =
                    begun.map(|revision| store.revisions_between(revision, revision).remove(0));
                assert!(begun.is_none_or(|entry| entry.events.len() > store.step_keys));
                assert!(response.compact_revision <= store.compact_revision());
                assert!(expected.next_revision < response.compact_revision);
            }
        } else if id == -1 {
            self.coverage.progress += 1;
            self.live.values_mut().for_each(|e| check_progress(e, revision, store));
        } else if response.events.is_empty() {
            self.coverage.progress += 1;
            check_progress(self.live.get_mut(&id).unwrap(), revision, store);
        } else {
            self.check_events(id, revision, response, store);
        }
    }

    fn check_events(&mut self, id: i64, revision: i64, response: WatchResponse, store: &TestStore) {
        let expected = self.live.get_mut(&id).expect("events only for live watchers");
        expected.partial.extend(response.events);
        if response.fragment {
            assert!(expected.request.fragment);
            self.coverage.fragments += 1;
            return;
        }
        // The response covers all revisions up to the one in its header, so no event up to that
        // revision may be missing.
        let mut wanted = expected.events(revision, store);
        for (got, wanted) in expected.partial.iter().zip(&mut wanted) {
            if got.prev_kv.is_none() && mod_revision(got) - 1 < store.compact_revision() {
                wanted.prev_kv = None;
            }
        }
        let revisions: BTreeSet<_> = wanted.iter().map(mod_revision).collect();
        self.coverage.multi_revision_responses += usize::from(revisions.len() > 1);
        let (got, next) = (summary(&expected.partial), expected.next_revision);
        let wanted = summary(&wanted);
        assert_eq!(got, wanted, "watcher {id} from revision {next} up to {revision}");
        expected.partial.clear();
        expected.next_revision = expected.start_revision.max(revision + 1);
    }

    fn pull(&mut self, store: &TestStore) -> bool {
        let Some(response) = self.client.pull() else { return false };
        self.check(response, store);
        true
    }

    fn create(&mut self, random: &mut Random, current: i64) {
        let (key, other) = (random.key(), random.key());
        let (key, range_end) = match random.below(4) {
            0 | 1 => (key, String::new()),
            2 => (key, "\0".to_owned()),
            _ => (key.clone().min(other.clone()), format!("{}x", key.max(other))),
        };
        let start_revision = match random.below(4) {
            0 | 1 => 0,
            2 => (current - i64::try_from(random.below(60)).unwrap()).max(1),
            _ => current + i64::try_from(random.below(20)).unwrap(),
        };
        let filters = match random.below(6) {
            0 => vec![FilterType::Noput as i32],
            1 => vec![FilterType::Nodelete as i32],
            _ => Vec::new(),
        };
        let request = WatchCreateRequest {
            key: Bytes::from(key),
            range_end: Bytes::from(range_end),
            start_revision,
            progress_notify: random.one_in(2),
            filters,
            prev_kv: random.one_in(3),
            watch_id: 0,
            fragment: random.one_in(3),
        };
        self.pending_creates.push(request.clone());
        self.client.create(request);
    }
}

fn mod_revision(event: &Event) -> i64 {
    event.kv.as_ref().unwrap().mod_revision
}

/// The relevant parts of events: revision, key, kind, size and previous revision.
fn summary(events: &[Event]) -> Vec<(i64, Bytes, i32, usize, Option<i64>)> {
    let summary = |event: &Event| {
        let kv = event.kv.as_ref().unwrap();
        let previous = event.prev_kv.as_ref().map(|kv| kv.mod_revision);
        (kv.mod_revision, kv.key.clone(), event.r#type, kv.value.len(), previous)
    };
    events.iter().map(summary).collect()
}

fn check_progress(expected: &mut WatcherModel, revision: i64, store: &TestStore) {
    // Progress means that there are no more events up to this revision.
    assert_eq!(summary(&expected.events(revision, store)), []);
    assert!(revision >= expected.request.start_revision, "no progress before the start");
    expected.next_revision = expected.next_revision.max(revision + 1);
}

fn commit(harness: &Harness, random: &mut Random) -> RevisionEvents {
    let value = if random.one_in(12) { "x".repeat(300_000) } else { random.below(99).to_string() };
    let mut keys: Vec<String> = (0..=random.below(4)).map(|_| random.key()).collect();
    keys.sort();
    keys.dedup();
    let changes: Vec<_> = keys
        .iter()
        .map(|key| (key.as_str(), (!random.one_in(3)).then_some(value.as_str())))
        .collect();
    harness.store.commit(&changes)
}

fn run(seed: u64, step_keys: usize, coverage: &mut Coverage) {
    let random = &mut Random(seed);
    let harness = Harness::with_options(WatchOptions {
        max_request_bytes: 1,
        ring_revisions: usize::try_from(1 + random.below(12)).unwrap(),
        ring_bytes: 1_000_000,
        step_keys,
        ..WatchOptions::default()
    });
    let mut unpublished = Vec::new();
    let mut clients: Vec<CheckedClient> = Vec::new();
    for _ in 0..1_500 {
        let current = harness.store.current_revision();
        let chosen = usize::try_from(random.below(clients.len().max(1) as u64)).unwrap();
        match random.below(100) {
            0..30 => unpublished.push(commit(&harness, random)),
            30..55 => unpublished.drain(..).for_each(|entry| harness.hub.publish(entry)),
            55..57 if clients.len() < 6 => clients.push(CheckedClient {
                client: harness.stream(),
                live: BTreeMap::new(),
                pending_creates: Vec::new(),
                fragmented: None,
                pending_cancels: BTreeSet::new(),
                coverage: Coverage::default(),
            }),
            57 => harness.store.compact((current - 15).max(1)),
            58 if random.one_in(4) => {
                // Simulate a Raft snapshot that is installed before the committed revisions are
                // published.
                unpublished.clear();
                harness.hub.reset(current);
            }
            59 if clients.len() > 1 && random.one_in(8) => drop(clients.remove(chosen)),
            _ => {}
        }
        coverage.max_slow_watchers =
            coverage.max_slow_watchers.max(harness.hub.stats().slow_watchers);
        let Some(client) = clients.get_mut(chosen) else { continue };
        match random.below(100) {
            0..6 => client.create(random, current),
            6..8 => {
                if let Some((&id, _)) = client.live.first_key_value() {
                    client.client.cancel(id);
                    client.pending_cancels.insert(id);
                }
            }
            8..12 => client.client.request_progress(),
            12..16 => client.client.tick(),
            16..50 => {
                client.pull(&harness.store);
            }
            50..56 => while client.pull(&harness.store) {},
            _ => {}
        }
    }
    unpublished.drain(..).for_each(|entry| harness.hub.publish(entry));
    let current = harness.store.current_revision();
    for client in &mut clients {
        while client.pull(&harness.store) {}
        assert!(client.pending_creates.is_empty());
        coverage.progress += client.coverage.progress;
        coverage.fragments += client.coverage.fragments;
        coverage.canceled += client.coverage.canceled;
        coverage.compacted += client.coverage.compacted;
        coverage.multi_revision_responses += client.coverage.multi_revision_responses;
        for (id, expected) in &client.live {
            let missing = expected.events(current, &harness.store);
            assert_eq!(summary(&missing), [], "watcher {id} misses events");
        }
    }
    let live = clients.iter().map(|client| client.live.len()).sum();
    assert_eq!(harness.hub.stats().watchers, live);
    assert_eq!(harness.hub.stats().slow_watchers, 0);
}

#[test]
fn watch_14_random_watchers_receive_exactly_the_events_of_the_model() {
    run_seeds(WatchOptions::default().step_keys);
}

#[test]
fn watch_14_random_watchers_match_the_model_with_oversized_revisions() {
    run_seeds(2);
}

fn run_seeds(step_keys: usize) {
    let mut coverage = Coverage::default();
    for seed in 0..40 {
        println!("seed {seed}");
        run(seed, step_keys, &mut coverage);
    }
    let rarest = [
        coverage.progress,
        coverage.fragments,
        coverage.canceled,
        coverage.multi_revision_responses,
    ];
    assert!(rarest.into_iter().min() > Some(50) && coverage.compacted > 10, "{coverage:?}");
    assert!(coverage.max_slow_watchers > 5, "{coverage:?}");
}
