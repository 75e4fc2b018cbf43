//! Banners for violated guarantees, a stopped engine, disks in use by another tab, and failed
//! actions.

use coracle_lab::protocol::StorageReason;
use yew::prelude::*;

use crate::cluster_view::components::chrome::Notices;
use crate::control::{Controller, use_controller, use_slice};
use crate::strings::labels::banners as text;
use crate::strings::{classroom, engine};

#[component]
pub(crate) fn Banners() -> Html {
    let control = use_controller();
    let (fatal, note) =
        use_slice((), |state, ()| (state.fatal_error.clone(), state.storage.clone()));
    let is_elsewhere = note == Some(StorageReason::OtherTab);
    html! {
        <>
            <Violations is_in_picture=false />
            if let Some(sentence) = fatal {
                <div class="banner is-bad" role="alert" data-testid="fatal">
                    <p>{ sentence }</p>
                    <p>{ text::STOPPED }</p>
                </div>
            }
            if is_elsewhere { { take_over_button(&control) } }
            <Notices />
        </>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct ViolationsProps {
    pub(crate) is_in_picture: bool,
}

/// Lists the violated Raft guarantees. Some lessons deliberately break one of Raft's rules, and
/// show the resulting violations in the picture. A violation is a bug only if no rule has been
/// broken.
#[component]
pub(crate) fn Violations(props: &ViolationsProps) -> Html {
    let (violations, is_expected, is_in_picture) = use_slice((), |state, ()| {
        let is_lesson = state.classroom.lesson().is_some();
        let has_room = is_lesson && state.is_focused() && !state.view.geometry.plan.is_row;
        (state.view.lab.violations.clone(), is_lesson || state.has_broken_rule, has_room)
    });
    html! {
        if !violations.is_empty() && is_in_picture == props.is_in_picture {
            <div class="banner is-bad" role="alert" data-testid="violations" tabindex="0">
                <strong>
                    { if is_expected { classroom::VIOLATIONS } else { text::VIOLATIONS } }
                </strong>
                <ul>{ for violations.iter().map(|text| html! { <li>{ text }</li> }) }</ul>
                if !is_expected { <p>{ text::PLEASE_REPORT }</p> }
            </div>
        }
    }
}

/// Offers to take over the disks from another tab.
fn take_over_button(control: &Controller) -> Html {
    let onclick = control.on(move |it| it.cluster.take_over_disks());
    html! {
        <div class="banner" data-testid="take-over-banner">
            <p>{ engine::storage(&StorageReason::OtherTab) }</p>
            <button data-testid="take-over" title={text::TAKE_OVER_HINT} {onclick}>
                { text::TAKE_OVER }
            </button>
        </div>
    }
}
