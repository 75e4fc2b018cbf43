//! Draws the leases, each with the client that renews it, its remaining TTL, and its keys.

use coracle_lab::protocol::queries::Lease;
use coracle_lab::protocol::queries::activity::LeaseActivity;
use coracle_lab::protocol::{ClientView, Program};
use yew::prelude::*;

use super::scene::Scene;
use super::{RenderedPicture, actor, arrow, bar, group, span};
use crate::strings::pictures::{self as text, leases as strings};

/// The maximum number of leases, and of keys of one lease, that are shown.
const LEASES_MAX: usize = 3;
const KEYS_MAX: usize = 4;

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let uses = &scene.activity.leases;
    let use_of = |lease: &Lease| uses.iter().find(|it| it.id == lease.id);
    let newest = &scene.leases[scene.leases.len().saturating_sub(LEASES_MAX)..];
    let mut shown: Vec<_> = newest.iter().map(|lease| (Some(lease), use_of(lease))).collect();
    // Show expired leases too, unless their client has a newer one.
    for ended in uses.iter().rev().filter(|it| !scene.leases.iter().any(|lease| lease.id == it.id))
    {
        let is_same = |it: &LeaseActivity| it.origin.client == ended.origin.client;
        if shown.len() < LEASES_MAX && !shown.iter().any(|(_, it)| it.is_some_and(is_same)) {
            shown.push((None, Some(ended)));
        }
    }
    let caption = match shown.first() {
        _ if scene.leases.len() > 1 => strings::multiple_leases_caption(scene.leases.len()),
        Some((Some(lease), used)) => strings::live_caption(lease, is_renewed(scene, *used)),
        Some((None, _)) => strings::EXPIRED.to_owned(),
        None => strings::NONE.to_owned(),
    };
    let mut rows: Vec<Html> = shown.iter().map(|(lease, used)| row(scene, *lease, *used)).collect();
    if rows.is_empty() {
        rows.push(placeholder(scene));
    }
    let hidden = scene.leases.len() - newest.len();
    rows.extend((hidden > 0).then(|| span("note", text::overflow_label(hidden))));
    let is_missing = |client: &&ClientView| {
        let has_row =
            shown.iter().any(|(_, it)| it.is_some_and(|it| it.origin.client == client.id));
        matches!(client.does, Program::Register { .. }) && !has_row
    };
    rows.push(group("other-clients", scene.clients.iter().filter(is_missing).map(actor::client)));
    (caption, rows.into_iter().collect())
}

fn is_renewed(scene: &Scene, used: Option<&LeaseActivity>) -> bool {
    used.is_some_and(|used| actor::is_running(scene, used.origin))
}

fn row(scene: &Scene, lease: Option<&Lease>, used: Option<&LeaseActivity>) -> Html {
    let holder = used.filter(|used| used.renewals > 0 || scene.client(used.origin).is_some());
    let client = match holder {
        Some(used) => actor::for_origin(scene, used.origin),
        None => span("placeholder", strings::NO_CLIENT),
    };
    let is_renewed = lease.is_some() && is_renewed(scene, holder);
    let renewal =
        arrow(strings::renewals(holder.map_or(0, |it| it.renewals), is_renewed), !is_renewed);
    let (id, ttl) =
        lease.map(|it| (it.id, it.ttl)).or(used.map(|it| (it.id, it.ttl))).unwrap_or_default();
    let left = lease.map_or(Some(0.0), |lease| lease.left_ms);
    let part = left.map_or(1.0, |left| left / 1e3 / ttl.max(1) as f64);
    let card = [
        span("card-title", strings::title(ttl)),
        span("large", strings::remaining_ttl(lease.is_some(), left, scene.is_rewound)),
        group("meter", [bar("meter-part", part)]),
        span("note", format!("{id:016x}")),
    ];
    let card = group(classes!("card", "lease", lease.is_none().then_some("is-ended")), card);
    let keys = match lease {
        Some(lease) => attached_key_rows(scene, lease),
        None => deleted_key_rows(scene, id),
    };
    group(
        "flow",
        [client, renewal, card, arrow(strings::HOLDS, lease.is_none()), group("stack", keys)],
    )
}

fn key_row(class: &'static str, name: &[u8], value: impl Into<String>) -> Html {
    group(classes!("key-row", class), [span("key", text::abbreviate(name)), span("value", value)])
}

fn attached_key_rows(scene: &Scene, lease: &Lease) -> Vec<Html> {
    let row = |name: &String| {
        let found = scene.store.current_keys().find(|key| key.key == name.as_bytes());
        key_row(
            "has-lease",
            name.as_bytes(),
            found.map(|it| text::abbreviate(&it.value)).unwrap_or_default(),
        )
    };
    let mut rows: Vec<Html> = lease.keys.iter().take(KEYS_MAX).map(row).collect();
    let hidden = lease.keys.len() - rows.len();
    rows.extend((hidden > 0).then(|| span("note", text::more_keys(hidden as u64))));
    rows.extend(expected_key_rows(scene));
    rows.extend(rows.is_empty().then(|| span("placeholder", strings::NO_KEYS)));
    rows
}

fn deleted_key_rows(scene: &Scene, id: i64) -> Vec<Html> {
    let keys = scene.store.keys.iter();
    let held = keys.filter(|key| key.versions.last().is_some_and(|it| it.of.lease == id));
    let mut rows: Vec<Html> =
        held.take(KEYS_MAX).map(|it| key_row("is-deleted", &it.key, text::DELETED)).collect();
    rows.extend(rows.is_empty().then(|| span("placeholder", strings::NO_KEYS)));
    rows
}

fn expected_key_rows(scene: &Scene) -> Vec<Html> {
    let keys = scene.expected_keys();
    keys.iter().take(KEYS_MAX).map(|name| key_row("is-expected", name, text::NOT_WRITTEN)).collect()
}

/// The placeholder for a lease and its keys, shown until one is granted.
fn placeholder(scene: &Scene) -> Html {
    let card = [
        span("card-title", strings::LEASE),
        span("large", strings::NOT_GRANTED),
        group("meter", []),
    ];
    let mut keys = expected_key_rows(scene);
    keys.extend(keys.is_empty().then(|| span("placeholder", strings::NO_KEYS)));
    let parts = [
        span("placeholder", strings::NO_CLIENT),
        arrow(strings::renewals(0, false), true),
        group("card lease is-expected", card),
        arrow(strings::HOLDS, true),
        group("stack", keys),
    ];
    group("flow", parts)
}
