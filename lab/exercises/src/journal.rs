//! Records the events of a run, and condenses them for display to the student.

use crate::Millis;
use crate::event::{Blame, Event, EventKind, EventText};
use crate::label::CACHE_PREFIX;
use crate::sandbox::Client;
use crate::schedule::ConnectionLoss;

/// A long journal is truncated to this many rows from its start and as many from its end.
const HEAD_AND_TAIL_ROWS: usize = 100;
/// How many preceding rows are searched for a duplicate of a new row.
const DEDUP_WINDOW_ROWS: usize = 12;

/// The events of a run. Their number is bounded by the run's limits on requests and outputs.
#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) rows: Vec<Row>,
}

pub(crate) struct Row {
    /// The row's index before the journal is shortened.
    pub(crate) number: usize,
    pub(crate) event: Event,
    /// If the event is a request to a node, the outcome of that request.
    pub(crate) request_record: Option<RequestRecord>,
    pub(crate) repeat_count: usize,
}

#[derive(Default)]
pub(crate) struct RequestRecord {
    /// The request's description, without the client's name.
    pub(crate) request: String,
    /// Whether the request is internal to `etcd.lock`. Such a request is shown only if a fault
    /// affects it.
    pub(crate) is_lock_internal: bool,
    pub(crate) loss: Option<ConnectionLoss>,
    pub(crate) is_slow: bool,
    pub(crate) execution: Option<Execution>,
    /// The node's response, unless the connection had already closed.
    pub(crate) response: Option<ClientResult>,
    /// The error that the client gets instead of a response.
    pub(crate) error: Option<ClientResult>,
}

/// When and how a node executed a request.
#[derive(Clone, Copy)]
pub(crate) struct Execution {
    pub(crate) time: Millis,
    /// The number of the next journal row at the time of the response.
    pub(crate) next_row: usize,
    pub(crate) access: StoreAccess,
}

/// How a request accessed the store. This determines its position among the revisions in the
/// diagram.
#[derive(Clone, Copy)]
pub(crate) enum StoreAccess {
    Read { revision: i64 },
    Write { revision: i64 },
    Revoke { lease: i64 },
    Rejected,
}

pub(crate) struct ClientResult {
    /// When the response or error reaches the client.
    pub(crate) time: Millis,
    pub(crate) description: EventText,
}

impl Row {
    fn is_collapsible(&self) -> bool {
        use EventKind::{Answer, Cache, Error, Log, Request};
        matches!(self.event.kind, Request { .. } | Answer { .. } | Cache | Error | Log)
    }

    /// Merges `later` into this row if both are cache changes by the same client and line of code.
    /// Returns whether it did.
    fn merge_cache_change(&mut self, later: &Event) -> bool {
        let Event { ref kind, client, line, ref mut words, .. } = self.event;
        let is_cache = matches!((kind, &later.kind), (EventKind::Cache, EventKind::Cache));
        let belongs = is_cache && client == later.client && line == later.line;
        if belongs {
            let label = later.words.label.trim_start_matches(CACHE_PREFIX);
            let text = format!("{}; {}", words.text, later.words.text);
            *words = EventText::new(&text, &format!("{}, {label}", words.label));
        }
        belongs
    }

    /// Whether `later` duplicates this row. A request that wrote to the store or lost its
    /// connection is never a duplicate.
    fn is_duplicated_by(&self, later: &Row) -> bool {
        let outcome = |row: &Row| {
            let exchange = row.request_record.as_ref()?;
            Some(exchange.response.as_ref().or(exchange.error.as_ref())?.description.text.clone())
        };
        let is_special = |row: &Row| {
            row.request_record.as_ref().is_some_and(|exchange| {
                let access = exchange.execution.map(|execution| execution.access);
                exchange.loss.is_some() || matches!(access, Some(StoreAccess::Write { .. }))
            })
        };
        self.event.line == later.event.line
            && self.event.words == later.event.words
            && outcome(self) == outcome(later)
            && !is_special(self)
            && !is_special(later)
    }
}

impl Journal {
    pub(crate) fn add(&mut self, event: Event) -> &mut Row {
        let number = self.rows.len();
        self.rows.push(Row { number, event, request_record: None, repeat_count: 0 });
        &mut self.rows[number]
    }

    pub(crate) fn request_record(&mut self, row: Option<usize>) -> Option<&mut RequestRecord> {
        self.rows[row?].request_record.as_mut()
    }

    /// Records the error that ends a request, unless the client receives a response.
    pub(crate) fn record_error(&mut self, row: Option<usize>, time: Millis, text: &str) {
        let is_open = |it: &&mut RequestRecord| {
            it.response.is_none() || it.loss == Some(ConnectionLoss::Response)
        };
        if let Some(exchange) = self.request_record(row).filter(is_open) {
            exchange.error.get_or_insert(ClientResult {
                time,
                description: EventText::with_same_label(text),
            });
        }
    }

    /// Marks the responses and errors that are in flight to a crashed client as undelivered.
    pub(crate) fn drop_in_flight_responses(&mut self, client: Client, time: Millis) {
        let own = self.rows.iter_mut().filter(|row| row.event.client == Some(client));
        for exchange in own.filter_map(|row| row.request_record.as_mut()) {
            exchange.error.take_if(|error| error.time >= time);
            if exchange.response.as_ref().is_some_and(|response| response.time >= time) {
                exchange.loss = Some(ConnectionLoss::Response);
            }
        }
    }

    /// The source line of the client's latest request.
    pub(crate) fn last_source_line(&self, client: Client) -> Option<u32> {
        let is_own =
            |it: &&Event| it.client == Some(client) && matches!(it.kind, EventKind::Request { .. });
        self.rows.iter().rev().map(|row| &row.event).filter(is_own).find_map(|event| event.line)
    }

    /// Marks the latest event as the one at which the check fails.
    pub(crate) fn mark_last_as_failing(&mut self) {
        if let Some(Row { event, .. }) = self.rows.last_mut() {
            event.blame = Some(Blame::Fails);
            event.words.text += ". The check fails";
        }
    }

    /// Marks the latest revision that changed `key` as the suspected cause of the failure.
    pub(crate) fn mark_suspect(&mut self, key: &str) {
        let has_changed = |row: &&mut Row| match &row.event.kind {
            EventKind::Revision { changes, .. } => changes.iter().any(|change| change.key == key),
            _ => false,
        };
        if let Some(row) = self.rows.iter_mut().rfind(has_changed) {
            row.event.blame = Some(Blame::Suspect);
        }
    }

    /// Condenses the journal: hides the internal requests of locks, merges cache changes, collapses
    /// the duplicate rows of a polling loop, and omits the middle of a long run.
    pub(crate) fn shorten(&mut self) {
        for row in std::mem::take(&mut self.rows) {
            let is_hidden = row
                .request_record
                .as_ref()
                .is_some_and(|it| it.is_lock_internal && it.loss.is_none());
            if is_hidden
                || self.rows.last_mut().is_some_and(|last| last.merge_cache_change(&row.event))
            {
                continue;
            }
            let recent = self.rows.iter_mut().rev().take(DEDUP_WINDOW_ROWS);
            match recent.take_while(|it| it.is_collapsible()).find(|it| it.is_duplicated_by(&row)) {
                Some(first) => first.repeat_count += 1,
                None => self.rows.push(row),
            }
        }
        if self.rows.len() <= 2 * HEAD_AND_TAIL_ROWS + 1 {
            return;
        }
        let end = self.rows.split_off(self.rows.len() - HEAD_AND_TAIL_ROWS);
        let mut middle = self.rows.split_off(HEAD_AND_TAIL_ROWS);
        let words = EventText::with_same_label("Events are omitted here");
        let event = Event::new(middle[0].event.time_ms, EventKind::Note, words);
        self.rows.push(Row {
            number: middle[0].number,
            event,
            request_record: None,
            repeat_count: 0,
        });
        // Keep the last omitted revision, which is the store's state at the start of the remaining
        // rows.
        let is_revision = |row: &&Row| matches!(row.event.kind, EventKind::Revision { .. });
        let last_revision = middle.iter().rfind(is_revision).map(|row| row.number);
        middle.retain(|row| row.event.blame.is_some() || Some(row.number) == last_revision);
        self.rows.extend(middle.into_iter().chain(end));
    }
}
