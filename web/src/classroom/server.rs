//! Instructions for running the native server.

use yew::prelude::*;

use super::actions::HEADING;
use crate::words::classroom::server as words;

#[component]
pub(super) fn Server() -> Html {
    let step = |(text, command): &(&'static str, &'static str)| {
        html! { <li><p>{ *text }</p><pre tabindex="0">{ *command }</pre></li> }
    };
    html! {
        <>
            <h2 id={HEADING} tabindex="-1">{ words::TITLE }</h2>
            <p>{ words::ABOUT }</p>
            <ol class="commands">{ for words::STEPS.iter().map(step) }</ol>
            if let Some(href) = crate::dom::manual("index.html") {
                <p>{ words::MORE }<a {href}>{ words::MANUAL }</a>{ "." }</p>
            } else {
                <p>{ words::MORE }{ words::MANUAL_IN_SOURCE }</p>
            }
        </>
    }
}
