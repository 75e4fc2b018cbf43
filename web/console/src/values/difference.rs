//! Shows how two values of a key differ.

use coracle_api::console::{Data, GetKey};
use futures_util::future::try_join;
use yew::prelude::*;

use super::decoder::{Decoded, decode};
use super::listing::{Frame, listing};
use super::switches::{Choices, use_switches};
use crate::api::{Api, Error};
use crate::load::use_load;
use crate::parts::{self, faint};
use crate::words::values as text;

#[derive(Clone, PartialEq)]
pub(crate) enum Side {
    Current,
    AtRevision(i64),
    Given(Data),
}

impl Side {
    /// `None` if the key does not exist.
    async fn value(&self, api: &Api, key: &Data) -> Result<Option<Data>, Error> {
        let revision = match self {
            Side::Current => 0,
            Side::AtRevision(revision) => *revision,
            Side::Given(value) => return Ok(Some(value.clone())),
        };
        Ok(api.call(&GetKey { key: key.clone(), revision }).await?.map(|kv| kv.value))
    }
}

#[derive(Clone, Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) name: Data,
    pub(crate) from: Side,
    pub(crate) to: Side,
    /// It changes together with the lines below it, when both sides have arrived.
    #[prop_or_default]
    pub(crate) title: Option<AttrValue>,
}

struct Shown {
    title: Option<AttrValue>,
    is_equal: bool,
    /// A key that does not exist has an empty value here.
    old: Decoded,
    new: Decoded,
}

impl Shown {
    async fn load(api: &Api, Props { name, from, to, title }: &Props) -> Result<Shown, Error> {
        let (old, new) = try_join(from.value(api, name), to.value(api, name)).await?;
        Ok(Shown {
            title: title.clone(),
            is_equal: old == new,
            old: decode(name, &old.unwrap_or_default()).await?,
            new: decode(name, &new.unwrap_or_default()).await?,
        })
    }

    /// The sides of which something is drawn.
    fn drawn(&self) -> Vec<&Decoded> {
        [&self.old, &self.new].into_iter().filter(|it| !self.is_equal && !it.is_empty()).collect()
    }
}

#[component]
pub(crate) fn Difference(props: &Props) -> Html {
    let loaded = use_load(props.clone(), Shown::load);
    let switches = use_switches(loaded.count);
    let content = use_memo((loaded.count, switches.choices()), |(_, choices)| {
        loaded.draw(|shown| content(shown, *choices).unwrap_or_else(|error| parts::error(&error)))
    });
    html! {
        <>
            if let Some(title) = loaded.value().and_then(|it| it.title.clone()) {
                <h3>{ title }</h3>
            }
            { Html::clone(&content) }
            if let Some(shown) = loaded.value() {
                <div class="actions switches">{ switches.draw(&shown.drawn()) }</div>
            }
        </>
    }
}

fn content(shown: &Shown, choices: Choices) -> Result<Html, Error> {
    let sides = shown.drawn();
    Ok(if shown.is_equal {
        faint(text::SAME)
    } else if sides.is_empty() {
        faint(text::EMPTY)
    } else if !choices.is_raw && sides.iter().all(|it| it.has_tree()) {
        changed_fields(shown, choices)?
    } else if !choices.is_raw && sides.iter().any(|it| it.is_encrypted()) {
        faint(text::ENCRYPTED)
    } else if !choices.reveals && sides.iter().any(|it| it.has_secrets()) {
        faint(text::HIDDEN_DIFFERENCE)
    } else {
        listing(Frame::Difference, shown.old.changed_lines(&shown.new)?.read())
    })
}

fn changed_fields(Shown { old, new, .. }: &Shown, choices: Choices) -> Result<Html, Error> {
    let mut lines = old.changed_fields(new, choices.reveals, choices.has_managed)?;
    if lines.is_none() {
        // Only the managed fields may have changed.
        lines = old.changed_fields(new, choices.reveals, true)?;
    }
    let note = match old.remarks() == new.remarks() {
        true => lines.is_none().then_some(text::OTHER_LAYOUT),
        false => Some(text::OTHER_REMARKS),
    };
    Ok(html! {
        <>
            if let Some(lines) = lines { { listing(Frame::Difference, lines.read()) } }
            if let Some(note) = note { { faint(note) } }
        </>
    })
}
