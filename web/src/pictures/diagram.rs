//! The container for the space-time diagram. `www/diagram.js` draws it, and is loaded when it is
//! first shown.

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{MILLISECOND, Speed};
use wasm_bindgen_futures::spawn_local;
use yew::prelude::*;

use crate::control::{use_controller, use_slice};
use crate::dom;
use crate::state::PlaybackMsg;

#[component]
pub(crate) fn Diagram() -> Html {
    let control = use_controller();
    let (version, since, moment) = use_slice((), |state, ()| {
        let (lab, open) = (state.current_lab(), state.classroom.lesson());
        let time = if lab.is_paused() { lab.time } else { lab.time / (20 * MILLISECOND) };
        let version = format!("{} {time} {}", state.attempt, state.action_count);
        // In a step without goals, the diagram also shows the events of the step's setup script.
        let since = match open {
            Some(open) if open.task().challenge.is_some() => open.player.ready_at,
            Some(open) if open.has_goals() => open.player.ready_at + MILLISECOND,
            Some(open) if !open.task().scene.is_empty() => open.player.setup_started_at,
            _ => 0,
        };
        let moment =
            state.playback.is_rewound().then(|| (state.view.lab.time as f64 / 1e6).to_string());
        ((!state.classroom.is_preparing()).then_some(version), since / MILLISECOND, moment)
    });
    use_effect_with((), {
        let control = control.clone();
        move |()| {
            spawn_local(async move {
                if let Err(sentence) = dom::define_diagram().await {
                    control.show_notice(&sentence);
                }
            })
        }
    });
    let speed = use_mut_ref(|| Speed::Paused);
    let onchange = Callback::from(move |event: Event| {
        let Some(chosen) = dom::closest_attribute(&event, "data-chosen") else { return };
        let Ok(time) = chosen.parse() else {
            control.dispatch(PlaybackMsg::Rewind(None));
            return control.playback.set_speed(*speed.borrow());
        };
        if !control.store.read().playback.is_rewound() {
            speed.replace(control.store.read().playback.speed);
            control.playback.pause();
        }
        let control = control.clone();
        spawn_local(async move {
            match control.engine.query_all(&[Query::Moment(time)]).await.pop() {
                Some(Ok(QueryResult::Moment(moment))) => {
                    control.dispatch(PlaybackMsg::ShowState(moment))
                }
                _ => control.playback.rewind(time),
            }
        });
    });
    html! {
        <space-time data-testid="picture-diagram" data-version={version} data-moment={moment}
            data-since={since.to_string()} {onchange} />
    }
}
