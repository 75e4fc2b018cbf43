//! The laboratory as the figure of a question's page. That page has the steps and their texts, and
//! selects one with this frame's address (`www/question.js`).

use std::rc::Rc;

use coracle_lab::protocol::Speed;
use coracle_lessons::Lesson;
use coracle_lessons::lesson::OUTPUTS_OF_QUESTION;
use coracle_lessons::play::Player;
use yew::prelude::*;

use super::scenarios::play_from;
use crate::components::output::Output;
use crate::control::{Controller, use_slice};
use crate::dom::address;
use crate::library::load;
use crate::model::Tab;
use crate::state::guide::{Guide, GuideMsg, Phase};
use crate::state::runs::Run;
use crate::state::{Msg, State, workspace};
use crate::words::scenarios as text;

/// The beginning of a figure's address. `NAME&step=NUMBER` plays a step, and `NAME` alone hands the
/// cluster over to the reader.
pub(crate) const QUESTION: &str = "#question=";
const STORIES: &str = "questions";

pub(crate) async fn open(control: Controller, fragment: String) {
    let mut parts = fragment.trim_start_matches(QUESTION).split('&');
    let name = parts.next().unwrap_or_default();
    let Some(number) = parts.find_map(|part| part.strip_prefix("step=")) else {
        return hand_over(&control, &fragment).await;
    };
    let present = control.store.get(|it| it.figure().filter(|it| it.name == name).cloned());
    let story = match &present {
        Some(guide) => Ok(guide.story.clone()),
        None if name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-') => {
            load::published::<Lesson>(STORIES, name).await.map(Rc::new)
        }
        None => Err(text::NO_STEP.to_owned()),
    };
    let story = match story {
        _ if address::fragment() != fragment => return,
        Ok(story) => story,
        Err(reason) => return control.notice(&reason),
    };
    let stop = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    let Some(stop) = stop.filter(|stop| *stop < story.steps.len()) else {
        return control.notice(text::NO_STEP);
    };
    let tab = Tab::of(&story.steps[stop].task.show);
    let continues = story.steps[stop].task.stop.as_ref().is_some_and(|it| !it.is_first);
    match present.filter(|it| continues && it.phase == Phase::Stopped && it.told.len() == stop) {
        Some(guide) => play_from(&control, guide, false),
        None => {
            // A figure never revisits a stop, so only the number of these states matters.
            let told = vec![Rc::default(); stop];
            let (name, player, phase) = (name.to_owned(), Player::default(), Phase::Moving);
            let guide =
                Guide { name, story, told, player, phase, is_folded: false, is_figure: true };
            play_from(&control, guide, true);
        }
    }
    control.arrange(workspace::Change::Tab(tab));
}

/// Time stays paused until the reader acts, because many steps end in a brief state.
async fn hand_over(control: &Controller, fragment: &str) {
    control.dispatch(Msg::Guide(GuideMsg::Set(None)));
    control.playback.speed(Speed::Paused);
    let actions = control.store.read().actions;
    while address::fragment() == fragment && control.store.read().playback.speed == Speed::Paused {
        if control.store.read().actions != actions {
            return control.playback.speed(Speed::Rate(1.0));
        }
        _ = control.store.next_change().await;
    }
}

#[derive(Clone, PartialEq)]
struct Shown {
    phase: Phase,
    /// The index of the step that is shown or being played.
    stop: usize,
    runs: Vec<Rc<Run>>,
    /// The name and the latest lines of each client.
    clients: Vec<(String, String)>,
}

fn shown(state: &State, (): &()) -> Option<Shown> {
    let guide = state.figure()?;
    let stop = guide.current();
    let count = guide.story.steps[stop].task.stop.as_ref()?.outputs.unwrap_or(OUTPUTS_OF_QUESTION);
    let mut runs = state.shown_runs();
    runs.drain(..runs.len().saturating_sub(count));
    let clients = state.view.lab.clients.iter().filter_map(|client| {
        let lines = &client.lines[client.lines.len().saturating_sub(count)..];
        (!lines.is_empty()).then(|| (client.name.clone(), lines.join("\n")))
    });
    Some(Shown { phase: guide.phase, stop, runs, clients: clients.collect() })
}

/// The latest output of the story's clients and commands. The question's page reads the progress
/// from the attributes.
#[component]
pub(crate) fn FigureCalls() -> Html {
    let Some(Shown { phase, stop, runs, clients }) = use_slice((), shown) else { return html! {} };
    let client = |(name, lines): &(String, String)| {
        html! { <li><code>{ name }</code><samp class="lines out">{ lines }</samp></li> }
    };
    let call = |run: &Rc<Run>| {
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
