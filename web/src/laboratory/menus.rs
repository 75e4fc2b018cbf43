//! The menus in the laboratory's header.

use coracle_lessons::lesson::Entry;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::NeedsCluster;
use super::scenarios::{SCENARIO, list};
use super::settings::Settings;
use crate::control::{use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::Beginning;
use crate::state::presets::Preset;
use crate::widgets::dropdown::{Dropdown, heading, opener, option, remark, shortcut};
use crate::words::labels::{experiment, header as text};
use crate::words::scenarios;

#[component]
pub(crate) fn Menus() -> Html {
    let is_playing = use_slice((), |state, ()| state.guide.is_some() || state.playing.is_some());
    // A new experiment closes the menu in which it was chosen.
    let attempt = use_slice((), |state, ()| state.attempt);
    let share = html! { <>{ icon(Icon::Share) }<span class="if-wide">{ text::SHARE }</span></> };
    html! {
        <div class="menus">
            <NeedsCluster>
                <Dropdown id="scenarios" label={opener(text::SCENARIOS)}
                    button={if is_playing { "quiet is-chosen" } else { "quiet" }}>
                    <Scenarios />
                </Dropdown>
                <Dropdown key={attempt} id="share" label={share} name={text::SHARE}>
                    <Share />
                </Dropdown>
            </NeedsCluster>
            <Dropdown id="settings" label={icon(Icon::More)} name={text::SETTINGS}>
                <Settings />
            </Dropdown>
        </div>
    }
}

#[component]
fn Scenarios() -> Html {
    let control = use_controller();
    let guided = use_slice((), |state, ()| state.guide.as_ref().map(|guide| guide.name.clone()));
    let all = use_slice((), |state, ()| state.scenarios.clone());
    use_effect_with((), {
        let control = control.clone();
        // Without the list, the menu has only the presets.
        move |()| spawn_local(async move { _ = list(&control).await })
    });
    let playing = use_slice((), |state, ()| state.playing.as_ref().map(|it| it.preset));
    let link = |scenario: &Entry| {
        html! {
            <a class="option" href={format!("{SCENARIO}{}", scenario.id)}
                title={scenario.about.clone()}
                data-testid={format!("scenario-{}", scenario.id)}
                aria-current={(guided.as_ref() == Some(&scenario.id)).then_some("true")}>
                { &scenario.title }
            </a>
        }
    };
    let button = |preset: Preset| {
        let (name, about) = preset.words();
        let is_playing = playing == Some(preset);
        html! {
            <button class="option" data-testid={format!("preset-{}", preset.id())} title={about}
                onclick={control.on(move |it| it.cluster.play((!is_playing).then_some(preset)))}
                aria-pressed={is_playing.to_string()}>
                <span>{ name }</span>
                if is_playing { { remark(scenarios::STOP) } }
            </button>
        }
    };
    html! {
        <>
            { heading(scenarios::GUIDED) }{ for all.iter().map(link) }
            <hr />
            { heading(scenarios::PRESETS) }{ for Preset::ALL.into_iter().map(button) }
        </>
    }
}

#[component]
fn Share() -> Html {
    let control = use_controller();
    let copy = control.on(|it| it.cluster.copy_link());
    let onchange = {
        let control = control.clone();
        Callback::from(move |event: Event| {
            let control = control.clone();
            spawn_local(async move {
                match dom::chosen_file(event).await {
                    Some(text) => control.cluster.begin_if_allowed(Beginning::Saved(text)),
                    None => control.notice(experiment::UNREADABLE),
                }
            });
        })
    };
    html! {
        <>
            { option("copy-link", experiment::LINK, shortcut("S"), copy) }
            { option("save", experiment::SAVE, html! {}, control.on(|it| it.cluster.save())) }
            <label class="option">
                { experiment::LOAD }
                <input class="hidden" type="file" accept=".json,application/json"
                    data-testid="load" {onchange} />
            </label>
        </>
    }
}
