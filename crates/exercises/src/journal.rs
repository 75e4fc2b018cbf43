//! Records a run, and shortens it to what a student can read.

use crate::Millis;
use crate::event::{Blame, Event, EventKind, EventText};
use crate::label::CACHE_PREFIX;
use crate::sandbox::Client;
use crate::schedule::ConnectionLoss;

/// A long journal is truncated to this many rows from its start and as many from its end.
const EDGE_ROWS_MAX: usize = 100;
/// How many preceding rows are searched for a duplicate of a new row.
const LOOP_ROWS_MAX: usize = 12;

/// The events of a run. The run's limits bound their number.
#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) rows: Vec<Row>,
}

pub(crate) struct Row {
    /// The row's index before the journal is shortened.
    pub(crate) number: usize,
    pub(crate) event: Event,
    /// If the event is a request to a node, the outcome of that request.
    pub(crate) exchange: Option<Exchange>,
    pub(crate) repeats: usize,
}

#[derive(Default)]
pub(crate) struct Exchange {
    /// The request's description, without the client's name.
    pub(crate) request: String,
    /// Whether the request is internal to `etcd.lock`. It is then shown only if a fault hits it.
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

/// How a request accessed the store, which orders it relative to the revisions.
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
    pub(crate) words: EventText,
}

impl Row {
    fn can_repeat(&self) -> bool {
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

    /// Whether `later` duplicates this row. A request that wrote or hit a connection fault is never
    /// a duplicate.
    fn is_repeated_by(&self, later: &Row) -> bool {
        let outcome = |row: &Row| {
            let exchange = row.exchange.as_ref()?;
            Some(exchange.response.as_ref().or(exchange.error.as_ref())?.words.text.clone())
        };
        let is_special = |row: &Row| {
            row.exchange.as_ref().is_some_and(|exchange| {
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
        self.rows.push(Row { number, event, exchange: None, repeats: 0 });
        &mut self.rows[number]
    }

    pub(crate) fn exchange(&mut self, row: Option<usize>) -> Option<&mut Exchange> {
        self.rows[row?].exchange.as_mut()
    }

    /// Records the error that ends a request, unless the client receives a response.
    pub(crate) fn record_error(&mut self, row: Option<usize>, time: Millis, text: &str) {
        let is_open =
            |it: &&mut Exchange| it.response.is_none() || it.loss == Some(ConnectionLoss::Response);
        if let Some(exchange) = self.exchange(row).filter(is_open) {
            exchange.error.get_or_insert(ClientResult { time, words: EventText::unabridged(text) });
        }
    }

    /// Marks the responses and errors that are in flight to a crashed client as undelivered.
    pub(crate) fn drop_in_flight_responses(&mut self, client: Client, time: Millis) {
        let own = self.rows.iter_mut().filter(|row| row.event.client == Some(client));
        for exchange in own.filter_map(|row| row.exchange.as_mut()) {
            exchange.error.take_if(|error| error.time >= time);
            if exchange.response.as_ref().is_some_and(|response| response.time >= time) {
                exchange.loss = Some(ConnectionLoss::Response);
            }
        }
    }

    /// The source line of the client's latest request.
    pub(crate) fn last_line(&self, client: Client) -> Option<u32> {
        let is_own =
            |it: &&Event| it.client == Some(client) && matches!(it.kind, EventKind::Request { .. });
        self.rows.iter().rev().map(|row| &row.event).filter(is_own).find_map(|event| event.line)
    }

    /// Marks the latest event as the one at which the check fails.
    pub(crate) fn blame_last(&mut self) {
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

    /// Hides the internal requests of locks, merges cache changes, collapses the rows that a loop
    /// repeats while nothing else happens, and omits the middle of a long run.
    pub(crate) fn shorten(&mut self) {
        for row in std::mem::take(&mut self.rows) {
            let is_hidden =
                row.exchange.as_ref().is_some_and(|it| it.is_lock_internal && it.loss.is_none());
            if is_hidden
                || self.rows.last_mut().is_some_and(|last| last.merge_cache_change(&row.event))
            {
                continue;
            }
            let recent = self.rows.iter_mut().rev().take(LOOP_ROWS_MAX);
            match recent.take_while(|it| it.can_repeat()).find(|it| it.is_repeated_by(&row)) {
                Some(first) => first.repeats += 1,
                None => self.rows.push(row),
            }
        }
        if self.rows.len() <= 2 * EDGE_ROWS_MAX + 1 {
            return;
        }
        let end = self.rows.split_off(self.rows.len() - EDGE_ROWS_MAX);
        let mut middle = self.rows.split_off(EDGE_ROWS_MAX);
        let words = EventText::unabridged("Events are omitted here");
        let event = Event::new(middle[0].event.time_ms, EventKind::Note, words);
        self.rows.push(Row { number: middle[0].number, event, exchange: None, repeats: 0 });
        // Keep the last omitted revision, which is the store's state at the start of the remaining
        // rows.
        let is_revision = |row: &&Row| matches!(row.event.kind, EventKind::Revision { .. });
        let last_revision = middle.iter().rfind(is_revision).map(|row| row.number);
        middle.retain(|row| row.event.blame.is_some() || Some(row.number) == last_revision);
        self.rows.extend(middle.into_iter().chain(end));
    }
}
