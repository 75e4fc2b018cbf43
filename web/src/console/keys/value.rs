//! A value as text. Of a large one, only the beginning is drawn at first.

use std::rc::Rc;

use coracle_api::console::KeyValue;
use yew::prelude::*;

use crate::console::{escapes, parts};
use crate::dom;
use crate::words::console::keys as text;

const SHOWN_BYTES: usize = 20_000;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) kv: Rc<KeyValue>,
}

#[component]
pub(super) fn Value(Props { kv }: &Props) -> Html {
    let is_whole = use_state(|| false);
    if kv.value.is_empty() {
        return html! { <p class="faint" data-testid="value">{ text::EMPTY }</p> };
    }
    let length = kv.value.len();
    let end = if *is_whole { length } else { length.min(SHOWN_BYTES) };
    let plain = escapes::plain(&kv.value);
    let shown = match plain {
        Some(text) => text[..text.floor_char_boundary(end)].to_owned(),
        None => escapes::lines(&kv.value[..end]),
    };
    let download = {
        let kv = kv.clone();
        // If the browser refuses it, the value is still on the page.
        move || _ = dom::download(&format!("value-{}.bin", kv.mod_revision), &kv.value)
    };
    html! {
        <>
            <pre class="key-value" data-testid="value" tabindex="0">{ shown }</pre>
            if plain.is_none() || end < length {
                <div class="actions faint">
                    if plain.is_none() { <span>{ text::ESCAPED }</span> }
                    if end < length {
                        <span>{ text::shortened(end, length) }</span>
                        { parts::button("show-all", text::SHOW_ALL, move || is_whole.set(true)) }
                    }
                    { parts::button("download", text::DOWNLOAD, download) }
                </div>
            }
        </>
    }
}
