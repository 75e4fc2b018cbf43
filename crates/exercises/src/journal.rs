//! Records a run, and shortens it to a list that a student can read.

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::exercise::{Event, EventKind};

use crate::Millis;
use crate::describe::clipped;
use crate::sandbox::Client;

pub(crate) const LETTERS_MAX: usize = 400;
/// Of a longer run, the list has this many rows from the beginning and as many from the end.
const HALF_ROWS_MAX: usize = 100;
/// How many rows back a repetition is looked for.
const LOOP_ROWS_MAX: usize = 12;

/// The limits of a run bound its size.
#[derive(Default)]
pub(crate) struct Journal {
    /// When the clients start. The student sees times from then on.
    pub(crate) start: Millis,
    pub(crate) rows: Vec<Row>,
    pub(crate) states: Vec<State>,
}

pub(crate) struct Row {
    pub(crate) time: Millis,
    pub(crate) kind: EventKind,
    pub(crate) text: String,
    pub(crate) line: Option<u32>,
    pub(crate) exchange: Option<Exchange>,
    repeats: usize,
}

/// A request to a node, or the call of a tool.
pub(crate) struct Exchange {
    pub(crate) client: Client,
    pub(crate) node: Option<NodeNumber>,
    pub(crate) request: Option<Flight>,
    pub(crate) answer: Option<Flight>,
    pub(crate) outcome: Option<Outcome>,
}

#[derive(Clone, Copy)]
pub(crate) struct Flight {
    pub(crate) sent: Millis,
    pub(crate) arrives: Millis,
    pub(crate) is_lost: bool,
}

pub(crate) struct Outcome {
    pub(crate) time: Millis,
    pub(crate) text: String,
}

/// A node or a client has this state in the diagram from `time` on.
pub(crate) struct State {
    pub(crate) time: Millis,
    pub(crate) id: NodeNumber,
    pub(crate) name: &'static str,
    pub(crate) term: u64,
}

impl Row {
    pub(crate) fn sentence(&self) -> String {
        let Some(Exchange { client, outcome, .. }) = &self.exchange else {
            return self.text.clone();
        };
        let outcome = outcome.as_ref().map_or("no answer", |outcome| &outcome.text);
        format!("{client}: {} → {outcome}", self.text)
    }
}

impl Journal {
    pub(crate) fn add(&mut self, time: Millis, kind: EventKind, text: &str, line: Option<u32>) {
        let text = clipped(text, LETTERS_MAX);
        self.rows.push(Row { time, kind, text, line, exchange: None, repeats: 0 });
    }

    /// Adds the row of an exchange, and returns its index.
    pub(crate) fn begin(
        &mut self,
        time: Millis,
        client: Client,
        text: &str,
        line: Option<u32>,
    ) -> usize {
        let row = self.rows.len();
        self.add(time, EventKind::Request, text, line);
        self.rows[row].exchange =
            Some(Exchange { client, node: None, request: None, answer: None, outcome: None });
        row
    }

    /// The exchange of a row, until it has an outcome.
    pub(crate) fn open(&mut self, row: Option<usize>) -> Option<&mut Exchange> {
        self.rows[row?].exchange.as_mut().filter(|exchange| exchange.outcome.is_none())
    }

    pub(crate) fn end(&mut self, row: Option<usize>, time: Millis, text: &str) {
        if let Some(exchange) = self.open(row) {
            exchange.outcome = Some(Outcome { time, text: clipped(text, LETTERS_MAX) });
        }
    }

    /// Ends the exchanges whose results have not reached a client before its crash.
    pub(crate) fn interrupt(&mut self, client: Client, time: Millis) {
        let all = self.rows.iter_mut().filter_map(|row| row.exchange.as_mut());
        for Exchange { outcome, .. } in all.filter(|exchange| exchange.client == client) {
            if outcome.as_ref().is_none_or(|outcome| outcome.time >= time) {
                *outcome = Some(Outcome { time, text: "interrupted".to_owned() });
            }
        }
    }

    /// The line of the client's latest request.
    pub(crate) fn last_line(&self, client: Client) -> Option<u32> {
        let is_own = |row: &&Row| row.exchange.as_ref().is_some_and(|it| it.client == client);
        self.rows.iter().rev().filter(is_own).find_map(|row| row.line)
    }

    /// Counts the rows that a loop repeats while nothing else happens, and omits the middle of a
    /// long run.
    pub(crate) fn shorten(&mut self) {
        for row in std::mem::take(&mut self.rows) {
            let sentence = row.sentence();
            let recent = self.rows.iter_mut().rev().take(LOOP_ROWS_MAX);
            let mut of_loop =
                recent.take_while(|it| matches!(it.kind, EventKind::Request | EventKind::Log));
            match of_loop.find(|it| it.line == row.line && it.sentence() == sentence) {
                Some(first) => first.repeats += 1,
                None => self.rows.push(row),
            }
        }
        if self.rows.len() > 2 * HALF_ROWS_MAX + 1 {
            let end = self.rows.split_off(self.rows.len() - HALF_ROWS_MAX);
            let omitted = self.rows.split_off(HALF_ROWS_MAX);
            let text = format!("{} events are omitted here", omitted.len());
            self.add(omitted[0].time, EventKind::Note, &text, None);
            self.rows.extend(end);
        }
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        let event = |row: &Row| {
            let text = match row.repeats {
                0 => row.sentence(),
                repeats => format!("{} ({} times)", row.sentence(), repeats + 1),
            };
            Event { time_ms: row.time - self.start, kind: row.kind, text, line: row.line }
        };
        self.rows.iter().map(event).collect()
    }
}
