//! The field in which the user types a prefix.

use coracle_api::console::Data;
use yew::prelude::*;

use crate::controls::{BytesInput, use_bytes_input};
use crate::strings::keys as text;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) prefix: Data,
    pub(crate) onprefix: Callback<Data>,
}

#[component]
pub(super) fn PrefixField(props: &Props) -> Html {
    let BytesInput { value, oninput } = use_bytes_input(&props.prefix, &props.onprefix);
    html! {
        <input class="prefix-field bytes" data-testid="prefix" aria-label={text::PREFIX} {value}
            placeholder={text::PREFIX_HINT} autocapitalize="off" spellcheck="false" {oninput} />
    }
}
