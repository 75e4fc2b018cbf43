//! The head of the page: its name, the other views or the place in a lesson, and the settings.

use coracle_lab::protocol::{StorageKind, StorageReason};
use yew::prelude::*;

use super::icon::{Icon, icon};
use super::laboratory_menu::LaboratoryMenu;
use crate::classroom::crumbs::Crumbs;
use crate::classroom::state::View;
use crate::classroom::ways::Ways;
use crate::dom;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::state::{Msg, Theme};
use crate::words::engine;
use crate::words::labels::header as text;

#[component]
pub(crate) fn Header() -> Html {
    let visitor = use_visitor();
    let (note, theme, is_projected) =
        use_slice((), |state, ()| (state.storage.clone(), state.theme, state.is_projected));
    let (is_focused, is_lesson) = use_slice((), |state, ()| {
        let view = &state.classroom.view;
        (state.is_focused(), matches!(view, View::Lesson(_) | View::Loading))
    });
    let is_laboratory = use_slice((), |state, ()| state.classroom.view == View::Closed);
    // A visitor whose data is not saved must learn that also without the tools.
    let note = note.filter(|it| !is_focused || !is_lesson && it.kind() == StorageKind::Memory);
    let has_cluster =
        use_slice((), |state, ()| !state.is_concealed() && !state.classroom.hides_cluster());
    use_effect_with(theme, |theme| dom::apply_theme(*theme));
    use_effect_with(is_projected, |is_projected| dom::project(*is_projected));
    let project = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.dispatch(Msg::Projected(!is_projected)))
    };
    let help = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.dispatch(Msg::Help(true)))
    };
    html! {
        <header class="header">
            { logo() }
            <h1>{ "Coracle" }</h1>
            if is_lesson { <Crumbs /> } else { <Ways /> }
            if is_laboratory && is_focused { <LaboratoryMenu /> }
            if has_cluster { { storage_chip(note) } }
            if !is_focused {
                { theme_button(&visitor, theme) }
                <button class="quiet" data-testid="projector" onclick={project}
                    title={text::PROJECTOR_HINT} aria-label={text::PROJECTOR}
                    aria-pressed={is_projected.to_string()}>{ icon(Icon::Projector) }</button>
                <button class="quiet" data-testid="help-button" onclick={help}
                    title={text::HELP_HINT} aria-label={text::HELP}>{ "?" }</button>
            }
            if has_cluster { { tools_button(&visitor, !is_focused) } }
        </header>
    }
}

pub fn logo() -> Html {
    html! {
        <svg class="logo" viewBox="0 0 32 32" aria-hidden="true">
            <path class="logo-boat" d="M3 11h26a13 12 0 0 1-26 0z" />
            <path class="logo-rib" d="M11 11q1 7 5 11.5M21 11q-1 7-5 11.5" />
            <path class="logo-wave" d="M2 28q3.5-3 7 0t7 0 7 0 7 0" />
        </svg>
    }
}

fn tools_button(visitor: &Visitor, has_tools: bool) -> Html {
    let visitor = visitor.clone();
    let onclick = Callback::from(move |_| visitor.show_tools(!has_tools));
    html! {
        <button class={classes!("quiet", "all-tools", has_tools.then_some("is-chosen"))}
            {onclick} data-testid="all-tools" aria-pressed={has_tools.to_string()}>
            { icon(Icon::Tools) }<span>{ text::ALL_TOOLS }</span>
        </button>
    }
}

/// Shows where the data is stored. A click opens the explanation.
fn storage_chip(note: Option<StorageReason>) -> Html {
    let Some(note) = note else { return html! {} };
    let (id, text) = match note.kind() {
        StorageKind::Browser => ("browser", text::DISKS_IN_BROWSER),
        StorageKind::Memory => ("memory", text::DISKS_IN_MEMORY),
    };
    html! {
        <details class="dropdown storage" data-testid="storage" data-kind={id}>
            <summary class="button quiet">{ text }</summary>
            <p>{ engine::storage(&note) }</p>
        </details>
    }
}

pub fn theme_button(visitor: &Visitor, theme: Theme) -> Html {
    let (next, sign, label) = match theme {
        Theme::Auto => (Theme::Light, Icon::Auto, text::THEME_AUTO),
        Theme::Light => (Theme::Dark, Icon::Sun, text::THEME_LIGHT),
        Theme::Dark => (Theme::Auto, Icon::Moon, text::THEME_DARK),
    };
    let visitor = visitor.clone();
    let onclick = Callback::from(move |_| visitor.dispatch(Msg::Theme(next)));
    html! {
        <button class="quiet" data-testid="theme" {onclick} title={label} aria-label={label}>
            { icon(sign) }
        </button>
    }
}
