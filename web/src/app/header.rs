//! The site's header: its name, the navigation links or a lesson's breadcrumbs, and the settings.

use coracle_lab::protocol::{StorageKind, StorageReason};
use yew::prelude::*;

use crate::classroom::breadcrumbs::Breadcrumbs;
use crate::components::nav_links::NavLinks;
use crate::control::{Controller, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::laboratory::menus::Menus;
use crate::state::classroom::ClassroomView;
use crate::state::{Msg, State};
use crate::strings::engine;
use crate::strings::labels::header as text;
use crate::widgets::dropdown::Dropdown;
use crate::widgets::logo;

#[component]
pub(crate) fn Header() -> Html {
    let control = use_controller();
    let is_laboratory = use_slice((), |state, ()| state.is_laboratory());
    let is_small = use_slice((), |state, ()| state.is_laboratory() && state.is_compact());
    let is_lesson = use_slice((), |state, ()| {
        matches!(
            state.classroom.view,
            ClassroomView::Lesson(_) | ClassroomView::Ending(_) | ClassroomView::Loading
        )
    });
    let can_switch = use_slice((), |state, ()| state.classroom.offers_laboratory());
    let lacks_cluster = use_slice((), |state, ()| {
        matches!(state.classroom.view, ClassroomView::Ending(_)) || state.classroom.is_discovery()
    });
    let unsaved = use_slice((), |state, ()| unsaved_reason(state));
    let theme = use_slice((), |state, ()| state.view.theme);
    use_effect_with(theme, |theme| dom::apply_theme(*theme));
    html! {
        <header class="header">
            { logo() }
            <h1>{ if is_small { text::LABORATORY } else { "Coracle" } }</h1>
            if is_lesson { <Breadcrumbs /> } else if !is_small { <NavLinks /> }
            if let Some(reason) = unsaved {
                <Dropdown id="unsaved" class="storage" label={html! { { text::UNSAVED } }}>
                    <p class="options-note">{ reason }</p>
                </Dropdown>
            }
            if can_switch { { laboratory_toggle(&control, is_laboratory) } }
            if lacks_cluster && !dom::is_embedded() {
                <a class="button quiet switch" href="./#laboratory" target="_blank"
                    title={text::NEW_TAB_TOOLTIP} data-testid="own-laboratory">
                    { icon(Icon::Tools) }<span>{ text::NEW_TAB_LABORATORY }</span>
                </a>
            }
            if is_laboratory { <Menus /> }
        </header>
    }
}

/// Why the cluster is not saved, unless that is the visitor's choice or nothing of theirs is in it.
fn unsaved_reason(state: &State) -> Option<String> {
    if state.clusters.is_guest() {
        return state.clusters.has_visitor_writes().then(|| engine::GUEST_NOT_SAVED.to_owned());
    }
    let is_shown = matches!(state.classroom.view, ClassroomView::Closed | ClassroomView::Tour);
    let is_unwanted =
        |it: &&StorageReason| it.kind() == StorageKind::Memory && **it != StorageReason::Asked;
    state.storage.as_ref().filter(|reason| is_shown && is_unwanted(reason)).map(engine::storage)
}

/// The button that switches between a lesson and the laboratory. It is the same element in both, so
/// that it keeps the focus.
fn laboratory_toggle(control: &Controller, is_laboratory: bool) -> Html {
    let (id, sign, label) = match is_laboratory {
        true => ("back-to-lesson", Icon::Back, text::BACK_TO_LESSON),
        false => ("open-laboratory", Icon::Tools, text::OPEN_LABORATORY),
    };
    html! {
        <button class={classes!("quiet", "switch", is_laboratory.then_some("is-chosen"))}
            data-testid={id} title={label}
            onclick={control.on(move |it| it.dispatch(Msg::InLaboratory(!is_laboratory)))}>
            { icon(sign) }<span>{ label }</span>
        </button>
    }
}
