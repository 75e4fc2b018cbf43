//! The field in which the user types a prefix.

use coracle_api::console::Data;
use yew::prelude::*;

use crate::console::escapes;
use crate::dom;
use crate::words::console::keys as text;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) prefix: Data,
    pub(crate) onprefix: Callback<Data>,
}

/// An unfinished escape stands for itself.
fn bytes(typed: &str) -> Data {
    Data(escapes::parse(typed).unwrap_or_else(|| typed.into()))
}

#[component]
pub(super) fn PrefixField(props: &Props) -> Html {
    let typed = use_mut_ref(String::new);
    // The user's own spelling remains, unless a link has chosen another prefix.
    if bytes(&typed.borrow()) != props.prefix {
        typed.replace(escapes::line(&props.prefix));
    }
    let value = typed.borrow().clone();
    let oninput = props.onprefix.reform(move |event: InputEvent| {
        typed.replace(dom::value(&event));
        bytes(&typed.borrow())
    });
    html! {
        <input class="prefix-field bytes" data-testid="prefix" aria-label={text::PREFIX} {value}
            placeholder={text::PREFIX_HINT} autocapitalize="off" spellcheck="false" {oninput} />
    }
}
