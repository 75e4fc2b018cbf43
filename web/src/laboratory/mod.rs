//! The parts of the laboratory around the ring. `www/styles/laboratory.css` arranges them.
//!
//! | module | holds |
//! |---|---|
//! | [`menus`], [`settings`] | Scenarios and Share; Settings |
//! | [`network`] | the buttons below the ring |
//! | [`views`], [`stores`] | the tabs and their view; the keys of all nodes |
//! | [`client`], [`forms`] | Write and Read; the other requests |
//! | [`guide`] | the text of a scenario |
//! | [`side_panel`], [`steps`], [`feed`] | details of the selection; of a command; the events |
//! | [`time_bar`], [`timeline`], [`messages`] | time; its slider; the messages in flight |

pub(crate) mod client;
mod feed;
pub(crate) mod forms;
pub(crate) mod guide;
pub(crate) mod menus;
mod messages;
pub(crate) mod network;
mod settings;
pub(crate) mod side_panel;
mod stores;
pub(crate) mod time_bar;
mod timeline;
pub(crate) mod views;

use coracle_lessons::lesson::Picture;
use yew::html::ChildrenProps;
use yew::prelude::*;

use crate::control::use_slice;
use crate::state::{State, Tab};

/// The classes of the page.
pub(crate) fn layout_classes(state: &State) -> Vec<&'static str> {
    let tab = state.tab();
    let classes = [
        ("page", true),
        ("is-laboratory", true),
        (if state.is_compact() { "is-compact" } else { "is-wide" }, true),
        ("is-low", state.is_low()),
        ("has-side-panel", state.has_side_panel()),
        ("has-guide", state.shows_guide()),
        ("has-terminal", tab == Tab::Client),
        ("has-folded-client", state.is_client_folded()),
        ("has-large-terminal", state.display.is_terminal_large),
        ("shows-logs", tab == Tab::Logs),
        ("shows-diagram", tab == Tab::Picture(Picture::Diagram)),
    ];
    classes.into_iter().filter_map(|(class, applies)| applies.then_some(class)).collect()
}

/// Disables its controls after the engine has failed, and while a story shows its recording.
#[component]
pub(crate) fn NeedsCluster(props: &ChildrenProps) -> Html {
    let disabled = use_slice((), |state, ()| state.fatal.is_some() || state.clip().is_some());
    html! { <fieldset class="controls" {disabled}>{ props.children.clone() }</fieldset> }
}
