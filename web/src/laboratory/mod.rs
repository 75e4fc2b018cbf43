//! The parts of the laboratory around the ring. `www/styles/laboratory.css` arranges them.
//!
//! | module | holds |
//! |---|---|
//! | [`menus`], [`settings`] | Scenarios and Share; Settings |
//! | [`network`] | the buttons below the ring |
//! | [`views`], [`stores`] | the tabs and their view; the keys of all nodes |
//! | [`client`], [`forms`] | Write and Read; the other requests |
//! | [`scenarios`], [`guide`] | plays a scenario; the panel with its text |
//! | [`figure`] | plays a question's story, embedded in the question's page |
//! | [`side_panel`], [`feed`] | details of the selection; the events |
//! | [`time_bar`], [`timeline`], [`messages`] | time; its slider; the messages in flight |

pub(crate) mod client;
mod feed;
pub(crate) mod figure;
pub(crate) mod forms;
pub(crate) mod guide;
pub(crate) mod menus;
mod messages;
pub(crate) mod network;
pub(crate) mod scenarios;
mod settings;
pub(crate) mod side_panel;
mod stores;
pub(crate) mod time_bar;
mod timeline;
pub(crate) mod views;

use yew::html::ChildrenProps;
use yew::prelude::*;

use crate::control::use_slice;

/// Disables the controls inside it after the engine has failed, and while a story plays its
/// recording.
#[component]
pub(crate) fn NeedsCluster(props: &ChildrenProps) -> Html {
    let disabled =
        use_slice((), |state, ()| state.fatal_error.is_some() || state.playback.clip().is_some());
    html! { <fieldset class="controls" {disabled}>{ props.children.clone() }</fieldset> }
}
