//! Locks and elections as queues. A place is a key `NAME/LEASE` that belongs to this lease, and its
//! create revision is both its rank and its fencing token.

use coracle_lab::looks::Key;
use coracle_lab::looks::activity::Origin;
use coracle_lab::protocol::{ClientStatus, ClientView, Condition, Program};
use yew::prelude::*;

use super::scene::Scene;
use super::{Drawn, actor, group, span};
use crate::words::pictures::{self as text, queue as words};

/// The maximum number of queues, and of places in one queue, that are shown.
const QUEUES: usize = 2;
const PLACES: usize = 4;

/// The name of the queue in which this key is a place.
fn queue_of(key: &Key) -> Option<&[u8]> {
    key.key.strip_suffix(format!("/{:x}", key.lease).as_bytes()).filter(|_| key.lease != 0)
}

fn queue_of_program(program: &Program) -> Option<&[u8]> {
    match program {
        Program::Lock { name, .. } | Program::Elect { name, .. } => Some(name.as_bytes()),
        _ => None,
    }
}

fn owner(scene: &Scene, key: &Key) -> Option<Origin> {
    scene.activity.leases.iter().find(|it| it.id == key.lease).map(|it| it.origin)
}

pub(super) fn draw(scene: &Scene) -> Drawn {
    let latest = scene.store.keys.iter().filter_map(|key| key.versions.last());
    let of_clients = scene.clients.iter().filter_map(|client| queue_of_program(&client.does));
    let mut names: Vec<&[u8]> = Vec::new();
    for name in of_clients.chain(latest.filter_map(|version| queue_of(&version.of))) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let Some(first) = names.first() else { return (words::NONE.to_owned(), outline()) };
    let places = places(scene, first);
    let caption = words::caption(first, &places);
    let is_missing = |client: &&ClientView| {
        queue_of_program(&client.does)
            .is_some_and(|name| names[QUEUES.min(names.len())..].contains(&name))
    };
    let others = group("other-clients", scene.clients.iter().filter(is_missing).map(actor::client));
    (caption, names.iter().take(QUEUES).map(|name| queue(scene, name)).chain([others]).collect())
}

/// The present places of a queue, from its head.
fn places<'a>(scene: &'a Scene, name: &[u8]) -> Vec<&'a Key> {
    let mut places: Vec<_> =
        scene.store.present().filter(|it| queue_of(it) == Some(name)).collect();
    places.sort_by_key(|key| key.create_revision);
    places
}

fn queue(scene: &Scene, name: &[u8]) -> Html {
    let places = places(scene, name);
    let has_place = |client: &ClientView| {
        let mut owners = places.iter().take(PLACES).filter_map(|key| owner(scene, key));
        owners.any(|origin| origin.client == client.id)
    };
    let clients = scene.clients.iter().filter(|it| queue_of_program(&it.does) == Some(name));
    let mut cards: Vec<Html> = clients.filter(|it| !has_place(it)).map(outsider).collect();
    if cards.is_empty() {
        cards.extend(departed(scene, name).map(|key| {
            let token = span("large", words::token(key.create_revision));
            group("card place is-ended detail", [token, span("note", words::GONE)])
        }));
    }
    for (rank, key) in places.iter().take(PLACES).enumerate() {
        let before = rank.checked_sub(1).map(|rank| places[rank].create_revision);
        let mut parts = vec![
            span("card-title", words::rank(before, &key.value)),
            span("large", words::token(key.create_revision)),
        ];
        let origin = owner(scene, key);
        parts.extend(origin.map(|origin| actor::of(scene, origin)));
        parts.push(span("note detail", text::short(&key.key)));
        parts.extend(origin.and_then(|origin| scene.client(origin)).and_then(last_line));
        cards.push(group(classes!("card", "place", (rank == 0).then_some("is-head")), parts));
    }
    let hidden = places.len().saturating_sub(PLACES);
    cards.extend((hidden > 0).then(|| span("note", text::and_more(hidden))));
    group("queue-of", [span("card-title detail", words::title(name)), group("queue", cards)])
}

/// The place that has left the queue last.
fn departed<'a>(scene: &'a Scene, name: &[u8]) -> Option<&'a Key> {
    let latest = scene.store.keys.iter().filter_map(|key| key.versions.last());
    let gone = latest.filter(|it| it.last < scene.store.revision && queue_of(&it.of) == Some(name));
    gone.max_by_key(|version| version.last).map(|version| &version.of)
}

/// A client without a place. After a pause, it may not know that its lease has ended.
fn outsider(client: &ClientView) -> Html {
    let is_first = matches!(client.status, ClientStatus::Holding | ClientStatus::Leading);
    let is_mistaken = is_first && client.condition != Condition::Down;
    let mut parts = vec![span("card-title", words::OUTSIDE), actor::client(client)];
    parts.extend(is_mistaken.then(|| span("problem", words::MISTAKEN)));
    parts.extend(last_line(client));
    group("card place is-ended", parts)
}

fn last_line(client: &ClientView) -> Option<Html> {
    client.lines.last().map(|line| span("note detail is-line", line))
}

/// The places of a queue, before there is one.
fn outline() -> Html {
    let card = |title| {
        group("card place is-expected", [span("card-title", title), span("large", words::NO_TOKEN)])
    };
    group("queue", words::PLACES.map(card))
}
