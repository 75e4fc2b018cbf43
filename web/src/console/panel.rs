//! A part of the console that a script of `www/panels` draws. The script is loaded when it is
//! shown.

use serde_json::Value;
use yew::prelude::*;

use super::poll::use_api;
use crate::dom;

/// Another `input` starts the panel again.
pub(super) fn panel(name: &'static str, input: &Value) -> Html {
    html! { <Panel {name} input={input.to_string()} /> }
}

#[derive(Clone, Properties, PartialEq)]
struct Props {
    name: &'static str,
    input: AttrValue,
}

#[component]
fn Panel(props: &Props) -> Html {
    let (api, element) = (use_api(), use_node_ref());
    use_effect_with(props.clone(), {
        let element = element.clone();
        move |props| {
            let shown = dom::panel::show(&element, props.name, &props.input, move |route, body| {
                let api = api.clone();
                async move { api.post(&route, None, &body).await.map_err(|it| it.sentence()) }
            });
            move || drop(shown)
        }
    });
    html! { <><div key={props.name} class="scripted" ref={element} /></> }
}
