//! Renders a value according to its format.

use std::iter::once;
use std::rc::Rc;

use coracle_api::console::KeyValue;
use coracle_web::dom;
use yew::prelude::*;

use super::decoder::{Decoded, decode};
use super::lines::Line;
use super::listing::{ListingKind, listing};
use super::toggles::{DisplayOptions, use_toggles};
use crate::controls::{Button, job};
use crate::load::use_load;
use crate::strings::keys::ESCAPING_HINT;
use crate::strings::values as text;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) kv: Rc<KeyValue>,
}

struct LoadedValue {
    kv: Rc<KeyValue>,
    decoded: Decoded,
}

#[component]
pub(crate) fn Value(props: &Props) -> Html {
    let loaded = use_load(props.kv.clone(), async |_, kv| {
        Ok(LoadedValue { kv: kv.clone(), decoded: decode(&kv.key, &kv.value).await? })
    });
    let toggles = use_toggles(loaded.count);
    let content = use_memo((loaded.count, toggles.options()), |(_, options)| {
        loaded.render(|shown| render_value(shown, *options))
    });
    html! {
        <div class="region">
            if let Some(shown) = loaded.value().filter(|it| !it.decoded.is_empty()) {
                <div class="actions switches">
                    <span class="faint" data-testid="format">{ shown.decoded.format() }</span>
                    { toggles.render(&[&shown.decoded]) }
                    { download_button(shown.kv.clone()) }
                </div>
            }
            { Html::clone(&content) }
        </div>
    }
}

fn download_button(kv: Rc<KeyValue>) -> Html {
    let name = format!("value-{}.bin", kv.mod_revision);
    let job = job(async move |_| Ok(dom::download(&name, &kv.value)?));
    html! { <Button id="download" label={text::DOWNLOAD} {job} /> }
}

fn render_value(LoadedValue { kv, decoded }: &LoadedValue, options: DisplayOptions) -> Html {
    let DisplayOptions { shows_secrets, shows_managed_fields, is_raw } = options;
    let note = |message: &str| html! { <p class="faint" data-testid="value">{ message }</p> };
    if decoded.is_empty() {
        return note(text::EMPTY);
    }
    if decoded.has_tree() && !is_raw {
        return listing(
            ListingKind::Value,
            decoded.formatted(shows_secrets, shows_managed_fields, kv.mod_revision).read(),
        );
    }
    if decoded.is_encrypted() && !is_raw {
        return note(text::NEEDS_KUBECTL);
    }
    if decoded.has_secrets() && !shows_secrets {
        return note(text::HIDDEN_VALUE);
    }
    html! {
        <>
            { listing(ListingKind::Value, once(Line::plain(decoded.text(decoded.is_plain())))) }
            if !decoded.is_plain() { <p class="faint">{ ESCAPING_HINT }</p> }
        </>
    }
}
