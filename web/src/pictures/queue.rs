//! Draws locks and elections as queues of waiters. A waiter is a key `NAME/LEASE` attached to that
//! lease, and its create revision is both its queue position and its fencing token.

use coracle_lab::protocol::queries::Key;
use coracle_lab::protocol::queries::activity::RequestOrigin;
use coracle_lab::protocol::{ClientStatus, ClientView, Condition, Program};
use yew::prelude::*;

use super::scene::Scene;
use super::{RenderedPicture, actor, group, span};
use crate::strings::pictures::{self as text, queue as strings};

/// The maximum number of queues, and of waiters in one queue, that are shown.
const QUEUES_MAX: usize = 2;
const WAITERS_MAX: usize = 4;

/// The name of the lock or election for which this key is a waiter, if any.
fn queue_of(key: &Key) -> Option<&[u8]> {
    key.key.strip_suffix(format!("/{:x}", key.lease).as_bytes()).filter(|_| key.lease != 0)
}

fn queue_of_program(program: &Program) -> Option<&[u8]> {
    match program {
        Program::Lock { name, .. } | Program::Elect { name, .. } => Some(name.as_bytes()),
        _ => None,
    }
}

fn owner(scene: &Scene, key: &Key) -> Option<RequestOrigin> {
    scene.activity.leases.iter().find(|it| it.id == key.lease).map(|it| it.origin)
}

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let latest = scene.store.keys.iter().filter_map(|key| key.versions.last());
    let of_clients = scene.clients.iter().filter_map(|client| queue_of_program(&client.does));
    let mut names: Vec<&[u8]> = Vec::new();
    for name in of_clients.chain(latest.filter_map(|version| queue_of(&version.of))) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let Some(first) = names.first() else { return (strings::NONE.to_owned(), placeholder()) };
    let places = waiters(scene, first);
    let caption = strings::caption(first, &places);
    let is_missing = |client: &&ClientView| {
        queue_of_program(&client.does)
            .is_some_and(|name| names[QUEUES_MAX.min(names.len())..].contains(&name))
    };
    let others = group("other-clients", scene.clients.iter().filter(is_missing).map(actor::client));
    (
        caption,
        names.iter().take(QUEUES_MAX).map(|name| queue(scene, name)).chain([others]).collect(),
    )
}

/// The keys currently in a queue, head first.
fn waiters<'a>(scene: &'a Scene, name: &[u8]) -> Vec<&'a Key> {
    let mut waiters: Vec<_> =
        scene.store.current_keys().filter(|it| queue_of(it) == Some(name)).collect();
    waiters.sort_by_key(|key| key.create_revision);
    waiters
}

fn queue(scene: &Scene, name: &[u8]) -> Html {
    let places = waiters(scene, name);
    let is_queued = |client: &ClientView| {
        let mut owners = places.iter().take(WAITERS_MAX).filter_map(|key| owner(scene, key));
        owners.any(|origin| origin.client == client.id)
    };
    let clients = scene.clients.iter().filter(|it| queue_of_program(&it.does) == Some(name));
    let mut cards: Vec<Html> = clients.filter(|it| !is_queued(it)).map(unqueued_client).collect();
    if cards.is_empty() {
        cards.extend(last_departed(scene, name).map(|key| {
            let token = span("large", strings::token(key.create_revision));
            group("card place is-ended detail", [token, span("note", strings::LEFT_QUEUE)])
        }));
    }
    for (rank, key) in places.iter().take(WAITERS_MAX).enumerate() {
        let before = rank.checked_sub(1).map(|rank| places[rank].create_revision);
        let mut parts = vec![
            span("card-title", strings::waiter_title(before, &key.value)),
            span("large", strings::token(key.create_revision)),
        ];
        let origin = owner(scene, key);
        parts.extend(origin.map(|origin| actor::for_origin(scene, origin)));
        parts.push(span("note detail", text::abbreviate(&key.key)));
        parts.extend(origin.and_then(|origin| scene.client(origin)).and_then(last_line));
        cards.push(group(classes!("card", "place", (rank == 0).then_some("is-head")), parts));
    }
    let hidden = places.len().saturating_sub(WAITERS_MAX);
    cards.extend((hidden > 0).then(|| span("note", text::overflow_label(hidden))));
    group("queue-of", [span("card-title detail", strings::title(name)), group("queue", cards)])
}

/// The key that most recently left the queue.
fn last_departed<'a>(scene: &'a Scene, name: &[u8]) -> Option<&'a Key> {
    let latest = scene.store.keys.iter().filter_map(|key| key.versions.last());
    let gone = latest.filter(|it| it.last < scene.store.revision && queue_of(&it.of) == Some(name));
    gone.max_by_key(|version| version.last).map(|version| &version.of)
}

/// The card of a client that is not in the queue. A client that was paused may not know yet that
/// its lease has expired.
fn unqueued_client(client: &ClientView) -> Html {
    let is_first = matches!(client.status, ClientStatus::Holding | ClientStatus::Leading);
    let is_mistaken = is_first && client.condition != Condition::Down;
    let mut parts = vec![span("card-title", strings::NOT_QUEUED), actor::client(client)];
    parts.extend(is_mistaken.then(|| span("problem", strings::STALE_HOLDER)));
    parts.extend(last_line(client));
    group("card place is-ended", parts)
}

fn last_line(client: &ClientView) -> Option<Html> {
    client.lines.last().map(|line| span("note detail is-line", line))
}

/// The placeholder for a queue, shown until one exists.
fn placeholder() -> Html {
    let card = |title| {
        group(
            "card place is-expected",
            [span("card-title", title), span("large", strings::NO_TOKEN)],
        )
    };
    group("queue", strings::PLACEHOLDERS.map(card))
}
