//! A dialog with the legend, the keyboard shortcuts and the glossary.

use yew::prelude::*;

use crate::control::{use_controller, use_slice};
use crate::state::Msg;
use crate::strings::glossary;
use crate::strings::labels::{keys as text, legend};
use crate::widgets::dialog::Dialog;

#[component]
pub(crate) fn Help() -> Html {
    let control = use_controller();
    let is_open = use_slice((), |state, ()| state.is_help_open);
    let onclose = Callback::from(move |()| control.dispatch(Msg::Help(false)));
    let row = |(key, text): &(&'static str, &'static str)| {
        html! { <><dt><kbd>{ *key }</kbd></dt><dd>{ *text }</dd></> }
    };
    let item = |text: &'static str| html! { <li>{ text }</li> };
    html! {
        <Dialog id="help" title={text::TITLE} {is_open} {onclose}>
            <h3>{ legend::TIPS_TITLE }</h3>
            <ul class="bullets">{ for legend::TIPS.map(item) }</ul>
            <h3>{ legend::TITLE }</h3>
            <ul class="bullets">{ for legend::ITEMS.map(item) }</ul>
            <h3>{ text::SHORTCUTS }</h3>
            <dl class="keys">{ for text::ALL.iter().map(row) }</dl>
            <p class="faint">{ text::SHORTCUTS_NOTE }</p>
            <h3>{ text::GLOSSARY }</h3>
            <dl class="glossary">
                { for glossary::all().map(|(word, meaning)| html! {
                    <><dt>{ word }</dt><dd>{ meaning }</dd></>
                }) }
            </dl>
        </Dialog>
    }
}
