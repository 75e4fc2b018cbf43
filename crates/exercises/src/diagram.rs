//! Converts a journal to the data of `www/diagram-svg.js` (`ExerciseRun` in `xtask/types`).

use coracle_lessons::exercise::EventKind;
use serde_json::{Value, json};

use crate::Millis;
use crate::journal::{Exchange, Journal, Row};
use crate::sandbox::Client;

/// The time that is drawn after the last event, for answers that are on their way.
const MARGIN: Millis = 40;

pub(crate) fn diagram(journal: &Journal, clients: usize) -> String {
    let since = |time: Millis| time.saturating_sub(journal.start);
    let mut faults = Vec::new();
    let mut operations = Vec::new();
    let mut messages = Vec::new();
    let mut events = Vec::new();
    for row in &journal.rows {
        let mut items = Vec::new();
        if row.kind == EventKind::Fault {
            items.push(format!("fault-{}", faults.len()));
            faults.push(json!({ "time_ms": since(row.time), "text": row.text }));
        }
        if let Some(exchange) = &row.exchange {
            items.push(format!("operation-{}", operations.len()));
            operations.push(operation(row, exchange, journal.start));
            for mut message in arrows(exchange, journal.start) {
                items.push(format!("message-{}", messages.len()));
                message["id"] = messages.len().to_string().into();
                messages.push(message);
            }
        }
        events.push(json!({ "time_ms": since(row.time), "text": row.sentence(), "items": items }));
    }
    let clients = (0..clients).map(Client);
    let clients = clients.map(|it| json!({ "id": it.number(), "name": it.to_string() }));
    let states = journal.states.iter().map(|it| {
        let term = it.term.to_string();
        json!({ "time_ms": since(it.time), "id": it.id, "state": it.name, "term": term })
    });
    let run = json!({
        "time_ms": journal.rows.last().map_or(0, |row| since(row.time)) + MARGIN,
        "clients": Value::from_iter(clients),
        "states": Value::from_iter(states),
        "faults": faults,
        "operations": operations,
        "messages": messages,
        "events": events,
        "cuts": [],
        "heartbeats": [],
        "verdict": {},
    });
    run.to_string()
}

fn operation(row: &Row, exchange: &Exchange, start: Millis) -> Value {
    let outcome = exchange.outcome.as_ref();
    json!({
        "client": exchange.client.number(),
        // The list of events has the keys. With them, most labels would find no room.
        "label": row.text.split([' ', ':', '(']).next(),
        "begun_ms": row.time - start,
        "ended_ms": outcome.map(|it| it.time - start),
        "result": outcome.and_then(|it| it.text.split([':', ';']).next()),
        // The drawing only asks whether it is "0", which means that there is no result.
        "revision": if outcome.is_some() { "" } else { "0" },
    })
}

fn arrows(exchange: &Exchange, start: Millis) -> impl Iterator<Item = Value> {
    [false, true].into_iter().filter_map(move |is_answer| {
        let flight = if is_answer { exchange.answer } else { exchange.request }?;
        let client = exchange.client.number();
        let node = exchange.node?;
        Some(json!({
            "from": if is_answer { node } else { client },
            "to": if is_answer { client } else { node },
            "kind": "client",
            "answer": is_answer,
            "sent_ms": flight.sent - start,
            "arrives_ms": flight.arrives - start,
            "lost": flight.is_lost,
            "fields": [],
        }))
    })
}
