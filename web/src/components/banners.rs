//! Important messages: violated guarantees, a stopped engine, the place of the disks, and failed
//! actions.

use coracle_lab::protocol::StorageReason;
use yew::prelude::*;

use crate::control::{Controller, use_controller, use_slice};
use crate::icon::{Icon, icon};
use crate::state::{Msg, Notice};
use crate::words::labels::{self, banners as text};
use crate::words::{classroom, engine};

#[component]
pub fn Banners() -> Html {
    let control = use_controller();
    let (fatal, note, notices) = use_slice((), |state, ()| {
        (state.fatal.clone(), state.storage.clone(), state.notices.clone())
    });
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
            if is_elsewhere { { take_over(&control) } }
            <div class="notices" role="status">
                { for notices.iter().map(|notice| notice_view(&control, notice)) }
            </div>
        </>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct ViolationsProps {
    pub(crate) is_in_picture: bool,
}

/// The violated guarantees. Some lessons break the rules that they depend on, and show them as a
/// part of the picture.
#[component]
pub(crate) fn Violations(props: &ViolationsProps) -> Html {
    let (violations, is_lesson, is_in_picture) = use_slice((), |state, ()| {
        let is_lesson = state.classroom.lesson().is_some();
        let has_room = is_lesson && state.is_focused() && !state.geometry.plan.is_row;
        (state.lab.violations.clone(), is_lesson, has_room)
    });
    html! {
        if !violations.is_empty() && is_in_picture == props.is_in_picture {
            <div class="banner is-bad" role="alert" data-testid="violations" tabindex="0">
                <strong>
                    { if is_lesson { classroom::VIOLATIONS } else { text::VIOLATIONS } }
                </strong>
                <ul>{ for violations.iter().map(|text| html! { <li>{ text }</li> }) }</ul>
                if !is_lesson { <p>{ text::PLEASE_REPORT }</p> }
            </div>
        }
    }
}

/// Offers to take over the disks from another tab.
fn take_over(control: &Controller) -> Html {
    let control = control.clone();
    let onclick = Callback::from(move |_| control.take_over());
    html! {
        <div class="banner" data-testid="take-over-banner">
            <p>{ engine::storage(&StorageReason::OtherTab) }</p>
            <button data-testid="take-over" title={text::TAKE_OVER_HINT} {onclick}>
                { text::TAKE_OVER }
            </button>
        </div>
    }
}

fn notice_view(control: &Controller, notice: &Notice) -> Html {
    let (control, number) = (control.clone(), notice.number);
    let onclick = Callback::from(move |_| control.dispatch(Msg::Unnotice(number)));
    html! {
        <div class="notice" key={number} data-testid="notice">
            <p>{ notice.text.clone() }</p>
            <button class="quiet" {onclick} aria-label={labels::CLOSE}>
                { icon(Icon::Close) }
            </button>
        </div>
    }
}
