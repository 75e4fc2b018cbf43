//! The menus in the laboratory's header.

use coracle_lessons::lesson::Entry;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::NeedsCluster;
use super::scenarios::{SCENARIO_PREFIX, load_scenario_list};
use super::settings::Settings;
use crate::control::{ExperimentStart, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::presets::Preset;
use crate::strings::labels::{experiment, header as text};
use crate::strings::scenarios;
use crate::widgets::dropdown::{Dropdown, dropdown_label, heading, hint, option, shortcut};

#[component]
pub(crate) fn Menus() -> Html {
    let is_playing =
        use_slice((), |state, ()| state.guide.is_some() || state.running_preset.is_some());
    // Used as a key, so that starting a new experiment closes the Share menu.
    let attempt = use_slice((), |state, ()| state.attempt);
    let share = html! { <>{ icon(Icon::Share) }<span class="if-wide">{ text::SHARE }</span></> };
    html! {
        <div class="menus">
            <NeedsCluster>
                <Dropdown id="scenarios" label={dropdown_label(text::SCENARIOS)}
                    button={if is_playing { "quiet is-chosen" } else { "quiet" }}>
                    <ScenariosMenu />
                </Dropdown>
                <Dropdown key={attempt} id="share" label={share} name={text::SHARE}>
                    <ShareMenu />
                </Dropdown>
            </NeedsCluster>
            <Dropdown id="settings" label={icon(Icon::More)} name={text::SETTINGS}>
                <Settings />
            </Dropdown>
        </div>
    }
}

#[component]
fn ScenariosMenu() -> Html {
    let control = use_controller();
    let guided = use_slice((), |state, ()| state.guide.as_ref().map(|guide| guide.name.clone()));
    let all = use_slice((), |state, ()| state.scenarios.clone());
    use_effect_with((), {
        let control = control.clone();
        // If the list fails to load, the menu shows only the presets.
        move |()| spawn_local(async move { _ = load_scenario_list(&control).await })
    });
    let playing = use_slice((), |state, ()| state.running_preset.as_ref().map(|it| it.preset));
    let link = |scenario: &Entry| {
        html! {
            <a class="option" href={format!("{SCENARIO_PREFIX}{}", scenario.id)}
                title={scenario.about.clone()}
                data-testid={format!("scenario-{}", scenario.id)}
                aria-current={(guided.as_ref() == Some(&scenario.id)).then_some("true")}>
                { &scenario.title }
            </a>
        }
    };
    let button = |preset: Preset| {
        let (name, about) = preset.name_and_description();
        let is_playing = playing == Some(preset);
        html! {
            <button class="option" data-testid={format!("preset-{}", preset.id())} title={about}
                onclick={control.on(move |it| {
                    it.cluster.play_preset((!is_playing).then_some(preset))
                })}
                aria-pressed={is_playing.to_string()}>
                <span>{ name }</span>
                if is_playing { { hint(scenarios::STOP) } }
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
fn ShareMenu() -> Html {
    let control = use_controller();
    let is_rewound = use_slice((), |state, ()| state.playback.is_rewound());
    let extent = if is_rewound { hint(experiment::WHOLE_RUN) } else { Html::default() };
    let copy = control.on(|it| it.cluster.copy_link());
    let onchange = {
        let control = control.clone();
        Callback::from(move |event: Event| {
            let control = control.clone();
            spawn_local(async move {
                match dom::read_selected_file(event).await {
                    Some(text) => control.cluster.confirm_and_start(ExperimentStart::Saved(text)),
                    None => control.show_notice(experiment::UNREADABLE),
                }
            });
        })
    };
    html! {
        <>
            { option("copy-link", experiment::LINK, shortcut("Alt+S"), copy) }
            { option("save", experiment::SAVE, extent, control.on(|it| it.cluster.save())) }
            <label class="option">
                { experiment::LOAD }
                <input class="hidden" type="file" accept=".json,application/json"
                    data-testid="load" {onchange} />
            </label>
        </>
    }
}
