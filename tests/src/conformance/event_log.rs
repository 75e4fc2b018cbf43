//! A log of all keys' events, from which each watcher's expected events are derived.
//!
//! An idle watcher may still have events outstanding. The log is complete once it contains the
//! store's current revision, because every revision has an event. The log determines how many
//! events each watcher must receive, and the test waits until both servers have sent them.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::event::EventType;
use coracle_core::api::mvccpb::{Event, KeyValue};

use super::Protocol;
use super::generate::STREAMS;
use super::model::Model;
use super::operation::{Operation, Outcome, ReceivedEvents};
use super::ranges;
use super::server::Server;
use super::watch::Expectation;

/// The index of the event log's watch stream, which comes after the streams that the generator
/// uses.
pub(super) const LOG_STREAM: usize = STREAMS;
/// The watch id of the event log's watcher: the first id that a server assigns.
const LOG_WATCH_ID: i64 = 0;

/// The watch id of the probe (see [`EventLog::probe`]).
const PROBE_ID: i64 = 1_000_000;

pub struct EventLog {
    entries: Vec<Entry>,
    watchers: Vec<Watcher>,
    /// Whether a watcher with a past start revision was created since the last call to `settle`.
    catching_up: bool,
}

struct Entry {
    key: Bytes,
    revision: i64,
    deletion: bool,
    previous: Option<KeyValue>,
}

/// The expected state of a watcher that the sequence created.
struct Watcher {
    stream: usize,
    watch_id: i64,
    request: WatchCreateRequest,
    /// The first revision whose events the watcher must receive.
    start_revision: i64,
    /// Whether the watcher starts below the compacted revision, and therefore receives only a
    /// cancellation.
    compacted: bool,
    /// The number of log entries that were already compared.
    compared_entries: usize,
    /// Deletions at this revision are not counted (DIFF-W2).
    skip_deletes_at_revision: Option<i64>,
}

impl EventLog {
    /// An empty log.
    pub fn new() -> EventLog {
        EventLog { entries: Vec::new(), watchers: Vec::new(), catching_up: false }
    }

    /// Starts the log's watcher on both servers, after the events that it has.
    pub async fn start(&mut self, reference: &mut Server, subject: &mut Server) -> Result<()> {
        let everything = Operation::WatchCreate {
            stream: LOG_STREAM,
            request: WatchCreateRequest {
                key: Bytes::from_static(b"\0"),
                range_end: Bytes::from_static(b"\0"),
                start_revision: self.entries.last().map_or(1, |entry| entry.revision + 1),
                prev_kv: true,
                ..Default::default()
            },
        };
        for server in [reference, subject] {
            let outcome = server.execute(&everything, Protocol::Grpc).await?;
            ensure!(outcome.is_ok(), "a watcher on everything was rejected: {outcome:?}");
        }
        Ok(())
    }

    /// Tracks created and cancelled watchers. Call this before the model is updated.
    pub fn track(&mut self, operation: &Operation, outcome: &Outcome, model: &Model) {
        match (operation, outcome) {
            (Operation::WatchCreate { stream, request }, Outcome::Watch(created))
                if !created.canceled =>
            {
                let watcher = self.new_watcher(*stream, created.watch_id, request.clone(), model);
                self.catching_up |= watcher.start_revision <= model.revision;
                self.watchers.push(watcher);
            }
            (Operation::WatchCancel { stream, watch_id }, Outcome::Watch(_)) => {
                self.watchers
                    .retain(|watcher| (watcher.stream, watcher.watch_id) != (*stream, *watch_id));
            }
            (Operation::WatchReset { stream }, _) => {
                self.watchers.retain(|watcher| watcher.stream != *stream);
            }
            _ => {}
        }
    }

    fn new_watcher(
        &self,
        stream: usize,
        watch_id: i64,
        request: WatchCreateRequest,
        model: &Model,
    ) -> Watcher {
        let from = match request.start_revision {
            0 => model.revision + 1,
            start => start,
        };
        let at_compaction = model.compacted > 0 && from == model.compacted;
        Watcher {
            stream,
            watch_id,
            request,
            start_revision: from,
            compacted: from < model.compacted,
            compared_entries: self.entries.partition_point(|entry| entry.revision < from),
            skip_deletes_at_revision: at_compaction.then_some(from),
        }
    }

    /// The events that a watcher created now must receive, assuming that the log is up to date.
    pub fn expectation(&self, request: &WatchCreateRequest, model: &Model) -> Expectation {
        self.new_watcher(0, 0, request.clone(), model).expectation(&self.entries)
    }

    /// Fills in the previous values that the reference's events may lack (DIFF-W4).
    pub fn fill_prev_kvs(
        &self,
        request: &WatchCreateRequest,
        model: &Model,
        received: &mut ReceivedEvents,
    ) {
        add_prev_kvs(&self.entries, request, model, received);
    }

    /// Waits until every watcher has received its past events, including watchers that have none.
    ///
    /// Every 100 ms, etcd sends the past events to all unsynced watchers. A compaction before that
    /// would cancel them. The probe is an extra unsynced watcher that is certain to get an event:
    /// once that event arrives, the other watchers have caught up too.
    async fn probe(server: &mut Server, revision: i64) -> Result<()> {
        let probe = Operation::WatchCreate {
            stream: LOG_STREAM,
            request: WatchCreateRequest {
                key: Bytes::from_static(b"\0"),
                range_end: Bytes::from_static(b"\0"),
                start_revision: revision,
                watch_id: PROBE_ID,
                ..Default::default()
            },
        };
        server.execute(&probe, Protocol::Grpc).await?;
        let received =
            wait_for_events(server, LOG_STREAM, PROBE_ID, Expectation::Through(revision)).await?;
        if received.events.is_empty() {
            bail!("a watcher from revision {revision} received no event of it");
        }
        let cancel = Operation::WatchCancel { stream: LOG_STREAM, watch_id: PROBE_ID };
        server.execute(&cancel, Protocol::Grpc).await?;
        Ok(())
    }

    /// Waits until both servers have sent all events up to the model's revision; returns the events
    /// that their watchers have received since the previous call.
    pub async fn settle(
        &mut self,
        reference: &mut Server,
        subject: &mut Server,
        model: &Model,
    ) -> Result<(Outcome, Outcome)> {
        let revision = model.revision;
        if std::mem::take(&mut self.catching_up) && revision > model.compacted.max(1) {
            for server in [&mut *reference, &mut *subject] {
                EventLog::probe(server, revision).await?;
            }
        }
        let last = self.entries.last().map_or(1, |entry| entry.revision);
        let expectation =
            if revision > last { Expectation::Through(revision) } else { Expectation::Events(0) };
        let mut expected =
            vec![wait_for_events(reference, LOG_STREAM, LOG_WATCH_ID, expectation).await?];
        let mut actual =
            vec![wait_for_events(subject, LOG_STREAM, LOG_WATCH_ID, expectation).await?];
        self.entries.extend(expected[0].events.iter().map(Entry::new));
        let end = self.entries.last().map_or(1, |entry| entry.revision);
        if end != revision {
            bail!("the reference's events end at revision {end}, its store at {revision}");
        }
        for watcher in &mut self.watchers {
            let expectation = watcher.expectation(&self.entries);
            watcher.compared_entries = self.entries.len().max(watcher.compared_entries);
            let mut received =
                wait_for_events(reference, watcher.stream, watcher.watch_id, expectation).await?;
            add_prev_kvs(&self.entries, &watcher.request, model, &mut received);
            expected.push(received);
            actual.push(
                wait_for_events(subject, watcher.stream, watcher.watch_id, expectation).await?,
            );
            let got = expected.last().map_or(0, |received| received.events.len());
            if matches!(expectation, Expectation::Events(count) if count != got) {
                bail!(
                    "the reference sent {got} events, expected {expectation:?} for {:?}",
                    watcher.request
                );
            }
        }
        self.watchers.retain(|watcher| !watcher.compacted);
        let (mut expected, mut actual) = (Outcome::Settled(expected), Outcome::Settled(actual));
        reference.leases.from_server(&mut expected);
        subject.leases.from_server(&mut actual);
        Ok((expected, actual))
    }
}

impl Default for EventLog {
    fn default() -> Self {
        EventLog::new()
    }
}

impl Entry {
    fn new(event: &Event) -> Entry {
        let kv = event.kv.clone().unwrap_or_default();
        let deletion = event.r#type() == EventType::Delete;
        Entry { key: kv.key, revision: kv.mod_revision, deletion, previous: event.prev_kv.clone() }
    }
}

impl Watcher {
    fn expectation(&self, event_log: &[Entry]) -> Expectation {
        if self.compacted {
            return Expectation::Cancellation;
        }
        let fresh = event_log.get(self.compared_entries..).unwrap_or_default();
        Expectation::Events(fresh.iter().filter(|entry| self.must_receive(entry)).count())
    }

    fn must_receive(&self, entry: &Entry) -> bool {
        let filtered = self.request.filters.contains(&i32::from(entry.deletion));
        let ignored = entry.deletion && self.skip_deletes_at_revision == Some(entry.revision);
        let watched = ranges::contains(&self.request.key, &self.request.range_end, &entry.key);
        watched && entry.revision >= self.start_revision && !filtered && !ignored
    }
}

/// etcd registers a watcher's `prev_kv` option only after starting the watcher, so the first events
/// occasionally lack their previous values (DIFF-W4). Fills them in from the log, unless they are
/// compacted.
fn add_prev_kvs(
    event_log: &[Entry],
    request: &WatchCreateRequest,
    model: &Model,
    got: &mut ReceivedEvents,
) {
    for event in got.events.iter_mut().filter(|event| request.prev_kv && event.prev_kv.is_none()) {
        let Some(kv) = &event.kv else { continue };
        // A created key has no previous value, even if the same revision has deleted one.
        if kv.mod_revision <= model.compacted || kv.mod_revision == kv.create_revision {
            continue;
        }
        let mut entries =
            event_log[event_log.partition_point(|it| it.revision < kv.mod_revision)..].iter();
        event.prev_kv = entries.find(|it| it.key == kv.key).and_then(|it| it.previous.clone());
    }
}

/// Waits until a watcher meets `expectation`; returns what it received.
async fn wait_for_events(
    server: &mut Server,
    stream: usize,
    watch_id: i64,
    expectation: Expectation,
) -> Result<ReceivedEvents> {
    let name = server.name;
    let (events, canceled) = server
        .take_events(stream, watch_id, expectation)
        .await
        .with_context(|| format!("watcher {watch_id} of stream {stream} of {name}"))?;
    Ok(ReceivedEvents { stream, watch_id, events, canceled })
}
