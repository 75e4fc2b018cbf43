//! Instructions for running the native server.

use yew::prelude::*;

use super::actions::HEADING_ID;
use crate::strings::classroom::server as strings;

#[component]
pub(super) fn ServerInstructions() -> Html {
    let step = |(text, command): &(&'static str, &'static str)| {
        html! { <li><p>{ *text }</p><pre tabindex="0">{ *command }</pre></li> }
    };
    html! {
        <>
            <h2 id={HEADING_ID} tabindex="-1">{ strings::TITLE }</h2>
            <p>{ strings::ABOUT }</p>
            <ol class="commands">{ for strings::STEPS.iter().map(step) }</ol>
            if let Some(href) = crate::dom::manual_url("index.html") {
                <p>{ strings::MANUAL_LINK_PREFIX }<a {href}>{ strings::MANUAL }</a>{ "." }</p>
            } else {
                <p>{ strings::MANUAL_LINK_PREFIX }{ strings::MANUAL_IN_SOURCE }</p>
            }
        </>
    }
}
