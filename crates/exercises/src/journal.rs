//! Records a run, and shortens it to what a student can read.

use crate::Millis;
use crate::event::{Blame, Event, Kind, Words};
use crate::label::CACHE;
use crate::sandbox::Client;
use crate::schedule::Loss;

/// Of a longer run, this many rows from the beginning are kept, and as many from the end.
const HALF_ROWS_MAX: usize = 100;
/// How many rows back a repetition is looked for.
const LOOP_ROWS_MAX: usize = 12;

/// The limits of a run bound its size.
#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) rows: Vec<Row>,
}

pub(crate) struct Row {
    /// Its index before the journal is shortened.
    pub(crate) number: usize,
    pub(crate) event: Event,
    /// What has become of a request to a node.
    pub(crate) exchange: Option<Exchange>,
    pub(crate) repeats: usize,
}

#[derive(Default)]
pub(crate) struct Exchange {
    /// The request's text, without its client.
    pub(crate) request: String,
    /// Whether it is a step inside `etcd.lock`, which is shown only if a fault hits it.
    pub(crate) is_detail: bool,
    pub(crate) loss: Option<Loss>,
    pub(crate) is_slow: bool,
    pub(crate) handling: Option<Handling>,
    /// What the node has sent, unless the connection had ended by then.
    pub(crate) answer: Option<Outcome>,
    /// What the client gets in place of an answer.
    pub(crate) error: Option<Outcome>,
}

/// A node has carried out a request.
#[derive(Clone, Copy)]
pub(crate) struct Handling {
    pub(crate) time: Millis,
    /// The number of the next row at the time of the answer.
    pub(crate) before: usize,
    pub(crate) access: Access,
}

/// What an answer says about the place of its request among the revisions.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    Read { revision: i64 },
    Write { revision: i64 },
    Revoke { lease: i64 },
    Refused,
}

pub(crate) struct Outcome {
    /// When it reaches the client.
    pub(crate) time: Millis,
    pub(crate) words: Words,
}

impl Row {
    fn can_repeat(&self) -> bool {
        use Kind::{Answer, Cache, Error, Log, Request};
        matches!(self.event.kind, Request { .. } | Answer { .. } | Cache | Error | Log)
    }

    /// Adds a change of the cache to those that the same line has just made.
    fn absorbs(&mut self, later: &Event) -> bool {
        let Event { ref kind, client, line, ref mut words, .. } = self.event;
        let is_cache = matches!((kind, &later.kind), (Kind::Cache, Kind::Cache));
        let belongs = is_cache && client == later.client && line == later.line;
        if belongs {
            let label = later.words.label.trim_start_matches(CACHE);
            let text = format!("{}; {}", words.text, later.words.text);
            *words = Words::new(&text, &format!("{}, {label}", words.label));
        }
        belongs
    }

    /// A request with a loss, or one that has written, keeps its own row.
    fn is_repeated_by(&self, later: &Row) -> bool {
        let outcome = |row: &Row| {
            let exchange = row.exchange.as_ref()?;
            Some(exchange.answer.as_ref().or(exchange.error.as_ref())?.words.text.clone())
        };
        let is_special = |row: &Row| {
            row.exchange.as_ref().is_some_and(|exchange| {
                let access = exchange.handling.map(|handling| handling.access);
                exchange.loss.is_some() || matches!(access, Some(Access::Write { .. }))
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

    /// Records the error that ends a request, unless the client gets its answer.
    pub(crate) fn fail(&mut self, row: Option<usize>, time: Millis, text: &str) {
        let is_open = |it: &&mut Exchange| it.answer.is_none() || it.loss == Some(Loss::Answer);
        if let Some(exchange) = self.exchange(row).filter(is_open) {
            exchange.error.get_or_insert(Outcome { time, words: Words::same(text) });
        }
    }

    /// Notes that the answers and errors which are on their way do not reach a crashed client.
    pub(crate) fn interrupt(&mut self, client: Client, time: Millis) {
        let own = self.rows.iter_mut().filter(|row| row.event.client == Some(client));
        for exchange in own.filter_map(|row| row.exchange.as_mut()) {
            exchange.error.take_if(|error| error.time >= time);
            if exchange.answer.as_ref().is_some_and(|answer| answer.time >= time) {
                exchange.loss = Some(Loss::Answer);
            }
        }
    }

    /// The line of the client's latest request.
    pub(crate) fn last_line(&self, client: Client) -> Option<u32> {
        let is_own =
            |it: &&Event| it.client == Some(client) && matches!(it.kind, Kind::Request { .. });
        self.rows.iter().rev().map(|row| &row.event).filter(is_own).find_map(|event| event.line)
    }

    /// Marks the latest event as the one at which the check fails.
    pub(crate) fn blame_last(&mut self) {
        if let Some(Row { event, .. }) = self.rows.last_mut() {
            event.blame = Some(Blame::Fails);
            event.words.text += ". The check fails";
        }
    }

    /// Marks the latest revision that has changed this key.
    pub(crate) fn suspect(&mut self, key: &str) {
        let has_changed = |row: &&mut Row| match &row.event.kind {
            Kind::Revision { changes, .. } => changes.iter().any(|change| change.key == key),
            _ => false,
        };
        if let Some(row) = self.rows.iter_mut().rfind(has_changed) {
            row.event.blame = Some(Blame::Suspect);
        }
    }

    /// Omits details, joins the changes of a cache, counts the rows that a loop repeats while
    /// nothing else happens, and omits the middle of a long run.
    pub(crate) fn shorten(&mut self) {
        for row in std::mem::take(&mut self.rows) {
            let is_hidden =
                row.exchange.as_ref().is_some_and(|it| it.is_detail && it.loss.is_none());
            if is_hidden || self.rows.last_mut().is_some_and(|last| last.absorbs(&row.event)) {
                continue;
            }
            let recent = self.rows.iter_mut().rev().take(LOOP_ROWS_MAX);
            match recent.take_while(|it| it.can_repeat()).find(|it| it.is_repeated_by(&row)) {
                Some(first) => first.repeats += 1,
                None => self.rows.push(row),
            }
        }
        if self.rows.len() <= 2 * HALF_ROWS_MAX + 1 {
            return;
        }
        let end = self.rows.split_off(self.rows.len() - HALF_ROWS_MAX);
        let mut middle = self.rows.split_off(HALF_ROWS_MAX);
        let words = Words::same("Events are omitted here");
        let event = Event::new(middle[0].event.time_ms, Kind::Note, words);
        self.rows.push(Row { number: middle[0].number, event, exchange: None, repeats: 0 });
        // The end needs the state of the store in which it begins.
        let is_revision = |row: &&Row| matches!(row.event.kind, Kind::Revision { .. });
        let last_revision = middle.iter().rfind(is_revision).map(|row| row.number);
        middle.retain(|row| row.event.blame.is_some() || Some(row.number) == last_revision);
        self.rows.extend(middle.into_iter().chain(end));
    }
}
