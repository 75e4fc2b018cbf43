//! Runs the laboratory as an interactive figure, embedded in a question's page. That page shows the
//! steps' texts, and selects a step through this frame's URL (`www/question.js`).

use std::rc::Rc;

use coracle_lab::protocol::Speed;
use coracle_lessons::Lesson;
use coracle_lessons::lesson::DEFAULT_QUESTION_OUTPUTS;
use yew::prelude::*;

use super::scenarios::{Approach, play_from};
use crate::components::output::Output;
use crate::control::{Controller, use_slice};
use crate::dom::url;
use crate::library::load;
use crate::model::Tab;
use crate::state::guide::{GuideMsg, GuidePhase, ScenarioGuide};
use crate::state::runs::CommandRun;
use crate::state::{Msg, State, workspace};
use crate::strings::scenarios as text;

/// The prefix of a figure's URL fragment. After it, a question's name with `&step=NUMBER` plays
/// that step, and the name alone gives the reader control of the cluster.
pub(crate) const QUESTION_PREFIX: &str = "#question=";
const QUESTIONS_DIR: &str = "questions";

pub(crate) async fn open(control: Controller, fragment: String) {
    let mut parts = fragment.trim_start_matches(QUESTION_PREFIX).split('&');
    let name = parts.next().unwrap_or_default();
    let Some(number) = parts.find_map(|part| part.strip_prefix("step=")) else {
        return give_control(&control, &fragment).await;
    };
    let present = control.store.get(|it| it.figure().filter(|it| it.name == name).cloned());
    let story = match &present {
        Some(guide) => Ok(guide.story.clone()),
        None if name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-') => {
            load::fetch_json::<Lesson>(QUESTIONS_DIR, name).await.map(Rc::new)
        }
        None => Err(text::NO_STEP.to_owned()),
    };
    let story = match story {
        _ if url::fragment() != fragment => return,
        Ok(story) => story,
        Err(reason) => return control.show_notice(&reason),
    };
    let stop = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    let Some(stop) = stop.filter(|stop| *stop < story.steps.len()) else {
        return control.show_notice(text::NO_STEP);
    };
    let tab = Tab::for_pictures(&story.steps[stop].task.show);
    let continues = story.steps[stop].task.stop.as_ref().is_some_and(|it| !it.is_first);
    match present
        .filter(|it| continues && it.phase == GuidePhase::Stopped && it.stop_states.len() == stop)
    {
        Some(guide) => play_from(&control, guide, Approach::Continue),
        None => {
            // Placeholders suffice: a figure never revisits a stop, so only their count matters.
            let stop_states = vec![Rc::default(); stop];
            let guide = ScenarioGuide::new(name.to_owned(), story);
            let guide = ScenarioGuide { stop_states, is_figure: true, ..guide };
            play_from(&control, guide, Approach::Restart);
        }
    }
    control.change_workspace(workspace::WorkspaceMsg::Tab(tab));
}

/// Gives the reader control of the cluster. Time stays paused until the reader acts, because many
/// steps end in a transient state.
async fn give_control(control: &Controller, fragment: &str) {
    control.dispatch(Msg::Guide(GuideMsg::Set(None)));
    control.playback.set_speed(Speed::Paused);
    let actions = control.store.read().action_count;
    while url::fragment() == fragment && control.store.read().playback.speed == Speed::Paused {
        if control.store.read().action_count != actions {
            return control.playback.set_speed(Speed::Rate(1.0));
        }
        _ = control.store.next_change().await;
    }
}

#[derive(Clone, PartialEq)]
struct FigureState {
    phase: GuidePhase,
    /// The index of the step that is shown or being played.
    stop: usize,
    runs: Vec<Rc<CommandRun>>,
    /// The name and the latest lines of each client.
    clients: Vec<(String, String)>,
}

fn figure_state(state: &State, (): &()) -> Option<FigureState> {
    let guide = state.figure()?;
    let stop = guide.current_stop();
    let count =
        guide.story.steps[stop].task.stop.as_ref()?.outputs.unwrap_or(DEFAULT_QUESTION_OUTPUTS);
    let mut runs = state.shown_runs();
    runs.drain(..runs.len().saturating_sub(count));
    let clients = state.view.lab.clients.iter().filter_map(|client| {
        let lines = &client.lines[client.lines.len().saturating_sub(count)..];
        (!lines.is_empty()).then(|| (client.name.clone(), lines.join("\n")))
    });
    Some(FigureState { phase: guide.phase, stop, runs, clients: clients.collect() })
}

/// The latest output of the story's clients and commands. The embedding page reads the story's
/// progress from this element's attributes.
#[component]
pub(crate) fn FigureOutput() -> Html {
    let Some(FigureState { phase, stop, runs, clients }) = use_slice((), figure_state) else {
        return html! {};
    };
    let client = |(name, lines): &(String, String)| {
        html! { <li><code>{ name }</code><samp class="lines out">{ lines }</samp></li> }
    };
    let call = |run: &Rc<CommandRun>| {
        html! {
            <li>
                <code>{ &run.line }</code>
                <span>{ for run.node.map(text::sent_to) }</span>
                if run.output.is_empty() {
                    <span>{ text::WAITING }</span>
                } else {
                    <samp><Output run={run.clone()} /></samp>
                }
            </li>
        }
    };
    html! {
        <ul id="figure" class="card figure-calls" data-state={phase.name()}
            data-step={(stop + 1).to_string()}>
            { for clients.iter().map(client).chain(runs.iter().map(call)) }
        </ul>
    }
}
