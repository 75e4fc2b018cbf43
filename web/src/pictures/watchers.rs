//! Draws the watchers, each with the events that it has received.

use coracle_lab::protocol::queries::activity::{WatchEvent, Watcher};
use coracle_lab::protocol::{ClientView, Condition};
use coracle_lab::shell::CommandPurpose;
use yew::prelude::*;

use super::scene::Scene;
use super::{RenderedPicture, actor, group, span};
use crate::strings::pictures::{self as text, watchers as strings};

/// The maximum number of watchers that are shown, and of events across all of them.
const WATCHERS_MAX: usize = 3;
const EVENTS_MAX: usize = 8;
/// The maximum number of events per watcher when the picture is too small for details.
const BRIEF_EVENTS_MAX: usize = 4;

/// The latest watchers. Locks and controllers also watch, but have pictures of their own.
pub(super) fn visible_watchers(scene: &Scene) -> Vec<&Watcher> {
    let is_wanted = |watcher: &&Watcher| match scene.client(watcher.origin) {
        Some(client) => client.does.is_watcher(),
        None => scene
            .command(watcher.origin)
            .is_some_and(|typed| typed.purpose == CommandPurpose::Watch),
    };
    let mut shown: Vec<_> = scene.activity.watchers.iter().filter(is_wanted).collect();
    while shown.len() > WATCHERS_MAX {
        shown.remove(shown.iter().position(|it| !is_open(scene, it)).unwrap_or(0));
    }
    shown
}

/// Whether the watcher still expects events, although its connection may be broken.
pub(super) fn is_open(scene: &Scene, watcher: &Watcher) -> bool {
    let is_paused =
        scene.client(watcher.origin).is_some_and(|it| it.condition == Condition::Paused);
    watcher.compacted == 0 && (is_paused || actor::is_running(scene, watcher.origin))
}

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let shown = visible_watchers(scene);
    let caption = strings::caption(&shown);
    let limit = EVENTS_MAX / shown.len().max(1);
    let mut cards: Vec<Html> = shown.iter().map(|watcher| card(scene, watcher, limit)).collect();
    if cards.is_empty() {
        let offered = scene.button_command(CommandPurpose::Watch);
        let line =
            offered.map(|command| span("actor-command", text::abbreviate(command.line.as_bytes())));
        let title = line.unwrap_or_else(|| span("card-title", strings::WATCHER));
        let parts = [title, span("placeholder", strings::EVENTS_PLACEHOLDER)];
        cards.push(group("card watcher is-expected", parts));
    }
    let is_missing = |client: &&ClientView| {
        let has_card = shown.iter().any(|watcher| watcher.origin.client == client.id);
        client.does.is_watcher() && !has_card
    };
    cards.push(group("other-clients", scene.clients.iter().filter(is_missing).map(actor::client)));
    (caption, group("watchers", cards))
}

fn card(scene: &Scene, watcher: &Watcher, limit: usize) -> Html {
    let mut latest = watcher.events.clone();
    WatchEvent::trim(&mut latest, limit);
    let mut brief = latest.clone();
    WatchEvent::trim(&mut brief, BRIEF_EVENTS_MAX);
    let mut parts = vec![
        actor::for_origin(scene, watcher.origin),
        span("note detail", strings::description(watcher)),
    ];
    let omitted = watcher.count - latest.len() as u64;
    parts.extend((omitted > 0).then(|| span("note detail", strings::omitted(omitted))));
    let events = latest.iter().map(|it| event(it, !brief.contains(it)));
    parts.push(html! { <ol class="events">{ for events }</ol> });
    let is_open = is_open(scene, watcher);
    if watcher.compacted > 0 {
        parts.push(span("problem", strings::compacted(watcher.compacted)));
    } else if is_open && scene.crashed_nodes.contains(&watcher.origin.node) {
        parts.push(span("problem", strings::disconnected(watcher.origin.node)));
    } else if latest.is_empty() && is_open {
        parts.push(span("placeholder", strings::WAITING));
    }
    group(classes!("card", "watcher", (!is_open).then_some("is-ended")), parts)
}

fn event(event: &WatchEvent, is_detail: bool) -> Html {
    let (class, kind) = if event.value.is_some() { ("", "PUT") } else { ("is-deletion", "DELETE") };
    html! {
        <li class={classes!("event", class, is_detail.then_some("detail"))}>
            { span("number", event.revision.to_string()) }
            { span("kind", kind) }
            { span("key", text::abbreviate(event.key.as_bytes())) }
            { for event.value.iter().map(|it| span("value", text::abbreviate(it.as_bytes()))) }
        </li>
    }
}
