//! Converts a journal to the events of the picture, with each cause before its effects.
//!
//! The journal has a request at the time of its sending, and a node may answer it after later
//! revisions. So a request is placed by the revision in its answer, which directly follows it.

use serde_json::json;

use crate::Millis;
use crate::checkers::Plan;
use crate::event::{Blame, Course, Event, Kind, Lane, Words};
use crate::journal::{Access, Exchange, Handling, Journal, Row};
use crate::sandbox::Client;
use crate::schedule::Loss;

/// The events are sorted by this.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The number of a row.
    row: usize,
    phase: Phase,
}

/// The order of the events around a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// A request that has changed nothing, with its answer.
    Read,
    Error,
    /// The request that has made the row's revision.
    Write,
    Row,
    AnswerToWrite,
}

struct Placed {
    place: Place,
    /// The number of the row from which it comes.
    source: usize,
    event: Event,
}

/// `ExerciseRun` of `xtask/types` in JSON, or nothing if no client has acted. `start` is the time
/// at which the clients have started.
pub(crate) fn diagram(journal: &Journal, plan: &Plan, clients: usize, start: Millis) -> String {
    let mut events = events(&journal.rows);
    if !events.iter().any(|it| it.client.is_some() && !matches!(it.kind, Kind::Failure)) {
        return String::new();
    }
    for event in &mut events {
        event.time_ms -= start;
    }
    let run = json!({
        "clients": Vec::from_iter((0..clients).map(|index| Client(index).to_string())),
        "subject": plan.subject,
        "shown": plan.shown,
        "resource": plan.resource,
        "selected": first_selected(&events),
        "events": events,
    });
    run.to_string()
}

fn events(rows: &[Row]) -> Vec<Event> {
    let mut placed = Vec::new();
    for row in rows {
        let mut add = |place, event| placed.push(Placed { place, source: row.number, event });
        match &row.exchange {
            Some(exchange) => split(rows, row, exchange, &mut add),
            None => add(Place { row: row.number, phase: Phase::Row }, counted(row)),
        }
    }
    placed.sort_by_key(|it| it.place);
    for index in 1..placed.len() {
        let (earlier, rest) = placed.split_at_mut(index);
        let Placed { source, ref mut event, .. } = rest[0];
        match &mut event.kind {
            Kind::Arrival { request, .. } => {
                *request = earlier.iter().position(|it| it.source == source).unwrap_or(0);
            }
            Kind::Revision { is_requested, .. } => {
                *is_requested = earlier[index - 1].place.phase == Phase::Write;
            }
            _ => {}
        }
    }
    placed.into_iter().map(|it| it.event).collect()
}

/// The row's event, with the number of its repetitions.
fn counted(row: &Row) -> Event {
    let mut event = row.event.clone();
    if row.repeats > 0 {
        let times = format!(" ({} times)", row.repeats + 1);
        event.words.text += &times;
        event.words.label += &times;
    }
    event
}

/// Where a request has taken effect.
fn place_of_effect(rows: &[Row], request: &Row, handling: Handling) -> Place {
    let mut later = rows.iter().filter(|it| (request.number..handling.before).contains(&it.number));
    let next = later.find_map(|row| {
        let Kind::Revision { revision: made, ref changes, .. } = row.event.kind else {
            return None;
        };
        let phase = match handling.access {
            Access::Write { revision } if made == revision => Phase::Write,
            Access::Write { revision } | Access::Read { revision } if made > revision => {
                Phase::Read
            }
            Access::Revoke { lease } if changes.iter().any(|it| it.ends(lease)) => Phase::Write,
            _ => return None,
        };
        Some(Place { row: row.number, phase })
    });
    next.unwrap_or(Place { row: handling.before, phase: Phase::Read })
}

/// Adds the events of a request to a node.
fn split(rows: &[Row], row: &Row, exchange: &Exchange, add: &mut impl FnMut(Place, Event)) {
    let Some(client) = row.event.client else { return };
    let event = |time_ms, kind, words| Event { time_ms, kind, words, ..row.event.clone() };
    let sent = Place { row: row.number, phase: Phase::Row };
    let effect = exchange.handling.map(|handling| place_of_effect(rows, row, handling));
    let error = exchange.error.as_ref().map(|error| {
        let next = rows.iter().find(|it| it.number > row.number && it.event.time_ms >= error.time);
        let place = Place { row: next.map_or(usize::MAX, |it| it.number), phase: Phase::Error };
        let text = format!("{client}'s response to {}: {}", exchange.request, error.words.text);
        add(place, event(error.time, Kind::Error, Words::new(&text, &error.words.label)));
        place
    });
    let is_late = error.zip(effect).is_some_and(|(error, effect)| error < effect);
    let acts_before = |effect: Place| {
        let mut between =
            rows.iter().filter(|it| (row.number + 1..effect.row).contains(&it.number));
        between.any(|it| it.event.client == Some(client))
    };
    let course = match effect {
        None if exchange.loss == Some(Loss::Request) => Course::Lost,
        None => Course::Open,
        Some(effect) if is_late || exchange.is_slow || acts_before(effect) => Course::Delayed,
        Some(_) => Course::Direct,
    };
    let mut request = Event { kind: Kind::Request { to: Lane::Store, course }, ..counted(row) };
    if course == Course::Lost {
        request.words.text += ". The request is lost";
    }
    add(effect.filter(|_| course == Course::Direct).unwrap_or(sent), request);
    let Some((effect, handling)) = effect.zip(exchange.handling) else { return };
    if course == Course::Delayed {
        let label = match () {
            () if is_late => "arrives only after the error",
            () if exchange.is_slow => "arrives late",
            () => "arrives",
        };
        let words = Words::new(&format!("{client}'s request {label}: {}", exchange.request), label);
        add(effect, event(handling.time, Kind::Arrival { request: 0, is_late }, words));
    }
    if let Some(answer) = &exchange.answer {
        let is_lost = exchange.loss == Some(Loss::Answer);
        let mut words = answer.words.answering(client, &exchange.request);
        if is_lost {
            words.text += ". The response is lost";
        }
        let phase = if effect.phase == Phase::Write { Phase::AnswerToWrite } else { Phase::Read };
        let kind = Kind::Answer { from: Lane::Store, is_lost };
        add(Place { phase, ..effect }, event(answer.time, kind, words));
    }
}

/// The index of the event that explains a failure best: a request, if one has caused it.
fn first_selected(events: &[Event]) -> usize {
    let blamed = |blame| events.iter().position(|event| event.blame == Some(blame));
    let Some(failure) = blamed(Blame::Fails) else { return 0 };
    let index = blamed(Blame::Suspect).unwrap_or(failure);
    let Event { client, line, .. } = events[failure];
    let is_own = |it: &Event| it.client == client && matches!(it.kind, Kind::Request { .. });
    match events[index].kind {
        Kind::Revision { is_requested: true, .. } | Kind::Resource { .. } => index - 1,
        _ if line.is_some() => index,
        // The client's first request after a revision that it has missed, or else its last one.
        _ => (index..failure)
            .find(|at| is_own(&events[*at]))
            .or(events[..index].iter().rposition(is_own))
            .unwrap_or(index),
    }
}
