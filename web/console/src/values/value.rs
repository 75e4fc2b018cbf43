//! Shows a value in the form that suits its format.

use std::iter::once;
use std::rc::Rc;

use coracle_api::console::KeyValue;
use coracle_web::dom;
use yew::prelude::*;

use super::decoder::{Decoded, decode};
use super::lines::Line;
use super::listing::{Frame, listing};
use super::switches::{Choices, use_switches};
use crate::controls::{Button, job};
use crate::load::use_load;
use crate::words::keys::ESCAPED;
use crate::words::values as text;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) kv: Rc<KeyValue>,
}

struct Shown {
    kv: Rc<KeyValue>,
    decoded: Decoded,
}

#[component]
pub(crate) fn Value(props: &Props) -> Html {
    let loaded = use_load(props.kv.clone(), async |_, kv| {
        Ok(Shown { kv: kv.clone(), decoded: decode(&kv.key, &kv.value).await? })
    });
    let switches = use_switches(loaded.count);
    let content = use_memo((loaded.count, switches.choices()), |(_, choices)| {
        loaded.draw(|shown| content(shown, *choices))
    });
    html! {
        <div class="region">
            if let Some(shown) = loaded.value().filter(|it| !it.decoded.is_empty()) {
                <div class="actions switches">
                    <span class="faint" data-testid="format">{ shown.decoded.format() }</span>
                    { switches.draw(&[&shown.decoded]) }
                    { download(shown.kv.clone()) }
                </div>
            }
            { Html::clone(&content) }
        </div>
    }
}

fn download(kv: Rc<KeyValue>) -> Html {
    let name = format!("value-{}.bin", kv.mod_revision);
    let job = job(async move |_| Ok(dom::download(&name, &kv.value)?));
    html! { <Button id="download" label={text::DOWNLOAD} {job} /> }
}

fn content(Shown { kv, decoded }: &Shown, choices: Choices) -> Html {
    let Choices { reveals, has_managed, is_raw } = choices;
    let note = |sentence: &str| html! { <p class="faint" data-testid="value">{ sentence }</p> };
    if decoded.is_empty() {
        return note(text::EMPTY);
    }
    if decoded.has_tree() && !is_raw {
        return listing(
            Frame::Value,
            decoded.formatted(reveals, has_managed, kv.mod_revision).read(),
        );
    }
    if decoded.is_encrypted() && !is_raw {
        return note(text::NEEDS_KUBECTL);
    }
    if decoded.has_secrets() && !reveals {
        return note(text::HIDDEN_VALUE);
    }
    html! {
        <>
            { listing(Frame::Value, once(Line::plain(decoded.text(decoded.is_plain())))) }
            if !decoded.is_plain() { <p class="faint">{ ESCAPED }</p> }
        </>
    }
}
