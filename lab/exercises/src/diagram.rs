//! Converts a run's journal to diagram events, in causal order.
//!
//! The journal records a request when it is sent, but a node may execute it after later revisions.
//! So a request is ordered by the revision in its response, and the response directly follows it.

use serde_json::json;

use crate::Millis;
use crate::checkers::Plan;
use crate::event::{Blame, Delivery, Event, EventKind, EventText, Lane};
use crate::journal::{Execution, Journal, RequestRecord, Row, StoreAccess};
use crate::sandbox::Client;
use crate::schedule::ConnectionLoss;

/// The position of an event in the diagram.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    /// The journal row that the event is ordered relative to.
    row: usize,
    phase: Phase,
}

/// The order of the events that belong to the same journal row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// A request that changed nothing, and its response.
    Read,
    Error,
    /// The request that created the row's revision.
    Write,
    Row,
    WriteResponse,
}

struct SortedEvent {
    sort_key: SortKey,
    /// The journal row that the event was derived from.
    source_row: usize,
    event: Event,
}

/// Returns the `ExerciseRun` of `xtask/types` as JSON, or an empty string if no client has acted.
/// `start` is the time at which the clients started.
pub(crate) fn diagram(journal: &Journal, plan: &Plan, clients: usize, start: Millis) -> String {
    let mut events = ordered_events(&journal.rows);
    if !events.iter().any(|it| it.client.is_some() && !matches!(it.kind, EventKind::Failure)) {
        return String::new();
    }
    for event in &mut events {
        event.time_ms -= start;
    }
    let run = json!({
        "clients": Vec::from_iter((0..clients).map(|index| Client(index).to_string())),
        "subject": plan.main_key,
        "shown": plan.shown_keys,
        "resource": plan.resource,
        "selected": initial_selection(&events),
        "events": events,
    });
    run.to_string()
}

fn ordered_events(rows: &[Row]) -> Vec<Event> {
    let mut sorted = Vec::new();
    for row in rows {
        let mut add =
            |sort_key, event| sorted.push(SortedEvent { sort_key, source_row: row.number, event });
        match &row.request_record {
            Some(exchange) => add_request_events(rows, row, exchange, &mut add),
            None => {
                add(SortKey { row: row.number, phase: Phase::Row }, event_with_repeat_count(row))
            }
        }
    }
    sorted.sort_by_key(|it| it.sort_key);
    for index in 1..sorted.len() {
        let (earlier, rest) = sorted.split_at_mut(index);
        let SortedEvent { source_row, ref mut event, .. } = rest[0];
        match &mut event.kind {
            EventKind::Arrival { request, .. } => {
                *request = earlier.iter().position(|it| it.source_row == source_row).unwrap_or(0);
            }
            EventKind::Revision { is_requested, .. } => {
                *is_requested = earlier[index - 1].sort_key.phase == Phase::Write;
            }
            _ => {}
        }
    }
    sorted.into_iter().map(|it| it.event).collect()
}

/// The row's event, with its repeat count appended to the text.
fn event_with_repeat_count(row: &Row) -> Event {
    let mut event = row.event.clone();
    if row.repeat_count > 0 {
        let times = format!(" ({} times)", row.repeat_count + 1);
        event.words.text += &times;
        event.words.label += &times;
    }
    event
}

/// The position in the diagram at which a request took effect.
fn effect_sort_key(rows: &[Row], request: &Row, execution: Execution) -> SortKey {
    let mut later =
        rows.iter().filter(|it| (request.number..execution.next_row).contains(&it.number));
    let next = later.find_map(|row| {
        let EventKind::Revision { revision: made, ref changes, .. } = row.event.kind else {
            return None;
        };
        let phase = match execution.access {
            StoreAccess::Write { revision } if made == revision => Phase::Write,
            StoreAccess::Write { revision } | StoreAccess::Read { revision } if made > revision => {
                Phase::Read
            }
            StoreAccess::Revoke { lease }
                if changes.iter().any(|it| it.deletes_leased_key(lease)) =>
            {
                Phase::Write
            }
            _ => return None,
        };
        Some(SortKey { row: row.number, phase })
    });
    next.unwrap_or(SortKey { row: execution.next_row, phase: Phase::Read })
}

/// Adds the diagram events for one request to a node: send, arrival, response and error.
fn add_request_events(
    rows: &[Row],
    row: &Row,
    exchange: &RequestRecord,
    add: &mut impl FnMut(SortKey, Event),
) {
    let Some(client) = row.event.client else { return };
    let event = |time_ms, kind, words| Event { time_ms, kind, words, ..row.event.clone() };
    let sent = SortKey { row: row.number, phase: Phase::Row };
    let effect = exchange.execution.map(|execution| effect_sort_key(rows, row, execution));
    let error = exchange.error.as_ref().map(|error| {
        let next = rows.iter().find(|it| it.number > row.number && it.event.time_ms >= error.time);
        let sort_key =
            SortKey { row: next.map_or(usize::MAX, |it| it.number), phase: Phase::Error };
        let text =
            format!("{client}'s response to {}: {}", exchange.request, error.description.text);
        add(
            sort_key,
            event(error.time, EventKind::Error, EventText::new(&text, &error.description.label)),
        );
        sort_key
    });
    let is_late = error.zip(effect).is_some_and(|(error, effect)| error < effect);
    let acts_before = |effect: SortKey| {
        let mut between =
            rows.iter().filter(|it| (row.number + 1..effect.row).contains(&it.number));
        between.any(|it| it.event.client == Some(client))
    };
    let course = match effect {
        None if exchange.loss == Some(ConnectionLoss::Request) => Delivery::Lost,
        None => Delivery::Open,
        Some(effect) if is_late || exchange.is_slow || acts_before(effect) => Delivery::Delayed,
        Some(_) => Delivery::Direct,
    };
    let mut request = Event {
        kind: EventKind::Request { to: Lane::Store, course },
        ..event_with_repeat_count(row)
    };
    if course == Delivery::Lost {
        request.words.text += ". The request is lost";
    }
    add(effect.filter(|_| course == Delivery::Direct).unwrap_or(sent), request);
    let Some((effect, execution)) = effect.zip(exchange.execution) else { return };
    if course == Delivery::Delayed {
        let label = match () {
            () if is_late => "arrives only after the error",
            () if exchange.is_slow => "arrives late",
            () => "arrives",
        };
        let words =
            EventText::new(&format!("{client}'s request {label}: {}", exchange.request), label);
        add(effect, event(execution.time, EventKind::Arrival { request: 0, is_late }, words));
    }
    if let Some(response) = &exchange.response {
        let is_lost = exchange.loss == Some(ConnectionLoss::Response);
        let mut words = response.description.as_response_to(client, &exchange.request);
        if is_lost {
            words.text += ". The response is lost";
        }
        let phase = if effect.phase == Phase::Write { Phase::WriteResponse } else { Phase::Read };
        let kind = EventKind::Answer { from: Lane::Store, is_lost };
        add(SortKey { phase, ..effect }, event(response.time, kind, words));
    }
}

/// The index of the event to select initially: the one that best explains the failure, preferably
/// the request that caused it.
fn initial_selection(events: &[Event]) -> usize {
    let blamed = |blame| events.iter().position(|event| event.blame == Some(blame));
    let Some(failure) = blamed(Blame::Fails) else { return 0 };
    let index = blamed(Blame::Suspect).unwrap_or(failure);
    let Event { client, line, .. } = events[failure];
    let is_own = |it: &Event| it.client == client && matches!(it.kind, EventKind::Request { .. });
    match events[index].kind {
        EventKind::Revision { is_requested: true, .. } | EventKind::Resource { .. } => index - 1,
        _ if line.is_some() => index,
        // Select the client's first request after the revision that it missed, or else its last
        // request before that revision.
        _ => (index..failure)
            .find(|at| is_own(&events[*at]))
            .or(events[..index].iter().rposition(is_own))
            .unwrap_or(index),
    }
}
