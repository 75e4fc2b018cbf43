//! Shows the diff between two values of a key.

use coracle_api::console::{Data, GetKey};
use futures_util::future::try_join;
use yew::prelude::*;

use super::decoder::{Decoded, decode};
use super::listing::{ListingKind, listing};
use super::toggles::{DisplayOptions, use_toggles};
use crate::api::Api;
use crate::error::Error;
use crate::load::use_load;
use crate::strings::values as text;
use crate::widgets::{self, muted_text};

#[derive(Clone, PartialEq)]
pub(crate) enum DiffSide {
    Current,
    AtRevision(i64),
    Value(Data),
}

impl DiffSide {
    /// Fetches this side's value. Returns `None` if the key does not exist.
    async fn value(&self, api: &Api, key: &Data) -> Result<Option<Data>, Error> {
        let revision = match self {
            DiffSide::Current => 0,
            DiffSide::AtRevision(revision) => *revision,
            DiffSide::Value(value) => return Ok(Some(value.clone())),
        };
        Ok(api.call(&GetKey { key: key.clone(), revision }).await?.map(|kv| kv.value))
    }
}

#[derive(Clone, Properties, PartialEq)]
pub(crate) struct Props {
    /// The key whose values are compared. Yew reserves the property name `key`.
    pub(crate) name: Data,
    pub(crate) from: DiffSide,
    pub(crate) to: DiffSide,
    /// The heading. It is updated together with the diff, once both sides have loaded.
    #[prop_or_default]
    pub(crate) title: Option<AttrValue>,
}

struct LoadedDiff {
    title: Option<AttrValue>,
    is_equal: bool,
    /// A key that does not exist is represented by an empty value.
    old: Decoded,
    new: Decoded,
}

impl LoadedDiff {
    async fn load(api: &Api, Props { name, from, to, title }: &Props) -> Result<LoadedDiff, Error> {
        let (old, new) = try_join(from.value(api, name), to.value(api, name)).await?;
        Ok(LoadedDiff {
            title: title.clone(),
            is_equal: old == new,
            old: decode(name, &old.unwrap_or_default()).await?,
            new: decode(name, &new.unwrap_or_default()).await?,
        })
    }

    /// The sides that appear in the diff: the nonempty ones, unless both are equal.
    fn visible_sides(&self) -> Vec<&Decoded> {
        [&self.old, &self.new].into_iter().filter(|it| !self.is_equal && !it.is_empty()).collect()
    }
}

#[component]
pub(crate) fn Diff(props: &Props) -> Html {
    let loaded = use_load(props.clone(), LoadedDiff::load);
    let toggles = use_toggles(loaded.count);
    let content = use_memo((loaded.count, toggles.options()), |(_, options)| {
        loaded
            .render(|shown| content(shown, *options).unwrap_or_else(|error| widgets::error(&error)))
    });
    html! {
        <>
            if let Some(title) = loaded.value().and_then(|it| it.title.clone()) {
                <h3>{ title }</h3>
            }
            { Html::clone(&content) }
            if let Some(shown) = loaded.value() {
                <div class="actions switches">{ toggles.render(&shown.visible_sides()) }</div>
            }
        </>
    }
}

fn content(shown: &LoadedDiff, options: DisplayOptions) -> Result<Html, Error> {
    let sides = shown.visible_sides();
    Ok(if shown.is_equal {
        muted_text(text::IDENTICAL)
    } else if sides.is_empty() {
        muted_text(text::EMPTY)
    } else if !options.is_raw && sides.iter().all(|it| it.has_tree()) {
        changed_fields(shown, options)?
    } else if !options.is_raw && sides.iter().any(|it| it.is_encrypted()) {
        muted_text(text::ENCRYPTED)
    } else if !options.shows_secrets && sides.iter().any(|it| it.has_secrets()) {
        muted_text(text::HIDDEN_DIFF)
    } else {
        listing(ListingKind::Diff, shown.old.changed_lines(&shown.new)?.read())
    })
}

fn changed_fields(
    LoadedDiff { old, new, .. }: &LoadedDiff,
    options: DisplayOptions,
) -> Result<Html, Error> {
    let mut lines = old.changed_fields(new, options.shows_secrets, options.shows_managed_fields)?;
    if lines.is_none() {
        // If no visible field differs, the change may be only in the hidden Kubernetes
        // `managedFields`, so diff again with them included.
        lines = old.changed_fields(new, options.shows_secrets, true)?;
    }
    let note = match old.annotations() == new.annotations() {
        true => lines.is_none().then_some(text::LAYOUT_DIFFERS),
        false => Some(text::ANNOTATIONS_DIFFER),
    };
    Ok(html! {
        <>
            if let Some(lines) = lines { { listing(ListingKind::Diff, lines.read()) } }
            if let Some(note) = note { { muted_text(note) } }
        </>
    })
}
