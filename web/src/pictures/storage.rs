//! Draws a node's database size relative to its quota, the `NOSPACE` alarm, and a saved snapshot.

use coracle_lab::shell::CommandPurpose;
use yew::prelude::*;

use super::scene::{ButtonCommand, Scene};
use super::{RenderedPicture, bar, group, span};
use crate::strings::pictures::{self as text, storage as strings};

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let store = &*scene.store;
    let quota = u64::try_from(store.quota).unwrap_or(0);
    let free = store.size.saturating_sub(store.size_in_use);
    let part = |bytes: u64| bytes as f64 / quota.max(store.size).max(1) as f64;
    let mut parts = vec![
        span("card-title", strings::DATABASE),
        span("large", strings::size(store.size, quota)),
        group("meter", [bar("meter-part", part(store.size_in_use)), bar("meter-free", part(free))]),
        span("note", strings::usage_breakdown(store.size_in_use, free)),
    ];
    parts.extend(store.is_full.then(|| span("problem", strings::ALARM)));
    let database = group(classes!("card", "database", store.is_full.then_some("is-full")), parts);

    let is_snapshot =
        |it: &ButtonCommand| matches!(it.purpose, CommandPurpose::SaveSnapshot { .. });
    let saved = scene.commands.iter().rev().find_map(|typed| match &typed.purpose {
        CommandPurpose::SaveSnapshot { file } if typed.code == Some(0) => Some(file),
        _ => None,
    });
    let snapshot = match saved {
        Some(file) => {
            let file = span("large", text::abbreviate(file.as_bytes()));
            Some(group(
                "card",
                [span("card-title", strings::SNAPSHOT), file, span("note", strings::SAVED)],
            ))
        }
        None if scene.button_commands.iter().any(is_snapshot) => {
            let parts = [span("card-title", strings::SNAPSHOT), span("large", strings::NOT_SAVED)];
            Some(group("card is-expected", parts))
        }
        None => None,
    };
    (
        strings::caption(store.is_full, saved.is_some()).to_owned(),
        group("stack", [database].into_iter().chain(snapshot)),
    )
}
