//! The size of a node's database against its quota, the alarm, and a saved snapshot.

use yew::prelude::*;

use super::scene::{Scene, Typed};
use super::{Drawn, bar, group, span};
use crate::words::pictures::{self as text, storage as words};

pub(super) fn draw(scene: &Scene) -> Drawn {
    let store = &*scene.store;
    let quota = u64::try_from(store.quota).unwrap_or(0);
    let free = store.size.saturating_sub(store.size_in_use);
    let part = |bytes: u64| bytes as f64 / quota.max(store.size).max(1) as f64;
    let mut parts = vec![
        span("card-title", words::DATABASE),
        span("large", words::size(store.size, quota)),
        group("meter", [bar("meter-part", part(store.size_in_use)), bar("meter-free", part(free))]),
        span("note", words::parts(store.size_in_use, free)),
    ];
    parts.extend(store.is_full.then(|| span("problem", words::ALARM)));
    let database = group(classes!("card", "database", store.is_full.then_some("is-full")), parts);

    let is_snapshot = |line: &str| line.starts_with("snapshot save");
    let is_saved = |typed: &&Typed| typed.code == Some(0) && is_snapshot(&typed.line);
    let saved = scene.commands.iter().rfind(is_saved);
    let snapshot = match saved {
        Some(typed) => {
            let file = typed.line.split(' ').skip(2).find(|word| !word.starts_with('-'));
            let file = span("large", text::short(file.unwrap_or_default().as_bytes()));
            Some(group(
                "card",
                [span("card-title", words::SNAPSHOT), file, span("note", words::SAVED)],
            ))
        }
        None if scene.offered.iter().any(|command| is_snapshot(&command.line)) => {
            let parts = [span("card-title", words::SNAPSHOT), span("large", words::NOT_SAVED)];
            Some(group("card is-expected", parts))
        }
        None => None,
    };
    (
        words::caption(store.is_full, saved.is_some()).to_owned(),
        group("stack", [database].into_iter().chain(snapshot)),
    )
}
