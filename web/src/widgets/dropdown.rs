//! A button that opens a menu, and the rows of such a menu.

use yew::prelude::*;

use crate::dom;
use crate::icon::{Icon, icon};

/// The selector for the elements that close the menu when clicked.
const CLOSING_ELEMENTS: &str = "a, button:not([data-stays])";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    /// The button's element ID, which is also its test ID.
    pub(crate) id: &'static str,
    pub(crate) label: Html,
    /// The accessible name of a button whose label is only an icon, or can be hidden.
    #[prop_or_default]
    pub(crate) name: Option<&'static str>,
    #[prop_or("quiet")]
    pub(crate) button: &'static str,
    /// The classes that place the menu: `opens-up`, `opens-right`.
    #[prop_or_default]
    pub(crate) class: Classes,
    #[prop_or_default]
    pub(crate) disabled: bool,
    /// The menu's rows, which are rendered only while it is open.
    pub(crate) children: Html,
}

#[component]
pub(crate) fn Dropdown(props: &Props) -> Html {
    let Props { id, ref label, name, button, ref class, disabled, ref children } = *props;
    let is_open = use_state_eq(|| false);
    let frame = format!("{id}-dropdown");
    use_effect_with(*is_open, {
        let (setter, frame) = (is_open.setter(), frame.clone());
        move |is_open| {
            let listeners =
                is_open.then(|| dom::on_outside_interaction(frame, move || setter.set(false)));
            move || drop(listeners)
        }
    });
    let close = {
        let setter = is_open.setter();
        move || {
            setter.set(false);
            dom::focus(id);
        }
    };
    let onkeydown = {
        let (close, is_open) = (close.clone(), *is_open);
        Callback::from(move |event: KeyboardEvent| {
            if is_open && event.key() == "Escape" {
                event.stop_propagation();
                close();
            }
        })
    };
    let chosen = Callback::from(move |event: MouseEvent| {
        if dom::is_within(&event, CLOSING_ELEMENTS) {
            close();
        }
    });
    let toggle = {
        let is_open = is_open.clone();
        Callback::from(move |_| is_open.set(!*is_open))
    };
    html! {
        <div id={frame} class={classes!("dropdown", class.clone())} {onkeydown}>
            <button {id} type="button" class={button} data-testid={id} onclick={toggle} {disabled}
                aria-expanded={is_open.to_string()} aria-label={name} title={name}>
                { label.clone() }
            </button>
            if *is_open {
                <div class="options" data-testid={format!("{id}-menu")} onclick={chosen}>
                    { children.clone() }
                </div>
            }
        </div>
    }
}

/// The label of a button that opens a menu.
pub(crate) fn dropdown_label(text: impl Into<AttrValue>) -> Html {
    html! { <><span>{ text.into() }</span>{ icon(Icon::Down) }</> }
}

/// A menu row that is a button. `aside` is shown at its end.
pub(crate) fn option(id: &str, label: &str, aside: Html, onclick: Callback<MouseEvent>) -> Html {
    html! {
        <button type="button" class="option" data-testid={id.to_owned()} {onclick}>
            <span>{ label.to_owned() }</span>{ aside }
        </button>
    }
}

pub(crate) fn shortcut(key: &'static str) -> Html {
    html! { <kbd aria-hidden="true">{ key }</kbd> }
}

pub(crate) fn hint(text: &'static str) -> Html {
    html! { <small>{ text }</small> }
}

pub(crate) fn heading(text: impl Into<AttrValue>) -> Html {
    html! { <p class="options-heading">{ text.into() }</p> }
}

/// A row with a label and small buttons.
pub(crate) fn row(label: &'static str, buttons: Html) -> Html {
    html! {
        <div class="option" role="group" aria-label={label}><span>{ label }</span>{ buttons }</div>
    }
}

pub(crate) fn checkbox(id: &str, label: &'static str, checked: bool, set: Callback<bool>) -> Html {
    let onchange = set.reform(|event: Event| dom::is_checked(&event));
    html! {
        <label class="option">
            <span>{ label }</span>
            <input type="checkbox" data-testid={id.to_owned()} {checked} {onchange} />
        </label>
    }
}
