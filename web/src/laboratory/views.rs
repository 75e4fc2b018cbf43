//! The card next to the ring: its tabs, and the selected view.

use coracle_lessons::lesson::Picture;
use yew::prelude::*;

use super::feed::FeedPanel;
use super::stores::KeysPanel;
use crate::components::logs::Logs;
use crate::control::{Controller, use_controller, use_slice};
use crate::model::Tab;
use crate::pictures::ConceptDiagrams;
use crate::pictures::diagram::Diagram;
use crate::state::workspace::WorkspaceMsg;
use crate::strings::views::{self as text, ViewEntry};
use crate::widgets::dropdown::{Dropdown, dropdown_label, hint, option};

#[component]
pub(crate) fn Views() -> Html {
    let control = use_controller();
    let (tab, is_compact) = use_slice((), |state, ()| (state.tab(), state.is_compact()));
    let key_order = Tab::Picture(Picture::Keys);
    let is_open = |view: &ViewEntry| view.tab == if tab == key_order { Tab::Keys } else { tab };
    let (first, rest): (&[ViewEntry], _) = match is_compact {
        true => (&text::COMPACT_TABS, [&text::WIDE_TABS[2..], &text::MORE_VIEWS].concat()),
        false => (&text::WIDE_TABS, text::MORE_VIEWS.to_vec()),
    };
    let button = |view: &ViewEntry| {
        html! {
            <button class="tab" data-testid={format!("view-{}", view.id)}
                onclick={open_tab_callback(&control, view.tab)}
                aria-pressed={is_open(view).to_string()}>
                { view.name }
            </button>
        }
    };
    let item = |view: &ViewEntry| {
        let id = format!("view-{}", view.id);
        option(&id, view.name, hint(view.description), open_tab_callback(&control, view.tab))
    };
    let other = rest.iter().find(|view| is_open(view));
    let label = other.filter(|_| !is_compact).map_or(text::MORE, |view| view.name);
    let segment = |of: Tab, id: &'static str, name: &'static str| {
        html! {
            <button class={classes!("segment", (tab == of).then_some("is-chosen"))} data-testid={id}
                onclick={open_tab_callback(&control, of)} aria-pressed={(tab == of).to_string()}>
                { name }
            </button>
        }
    };
    html! {
        <section class="view card" aria-label={text::TITLE}>
            <nav class="tabs" aria-label={text::TITLE}>
                { for first.iter().map(button) }
                <Dropdown id="more-views" label={dropdown_label(label)}
                    button={if other.is_some() { "tab is-open" } else { "tab" }}>
                    { for rest.iter().map(item) }
                </Dropdown>
            </nav>
            if tab == Tab::Keys || tab == key_order {
                <div class="segments" role="group" aria-label={text::KEYS}>
                    { segment(Tab::Keys, "keys-by-node", text::BY_NODE) }
                    { segment(key_order, "keys-in-order", text::IN_ORDER) }
                </div>
            }
            <div class="view-body">{ tab_content(tab) }</div>
        </section>
    }
}

fn open_tab_callback(control: &Controller, tab: Tab) -> Callback<MouseEvent> {
    control.on(move |it| it.change_workspace(WorkspaceMsg::Tab(tab)))
}

fn tab_content(tab: Tab) -> Html {
    match tab {
        Tab::Logs => html! { <Logs /> },
        Tab::Keys => html! { <KeysPanel /> },
        Tab::Picture(Picture::Diagram) => html! { <Diagram /> },
        Tab::Picture(_) => html! { <ConceptDiagrams /> },
        Tab::Events => html! { <FeedPanel node={None} /> },
        // The terminal is always in the document, and is positioned here.
        Tab::Client => html! {},
    }
}
