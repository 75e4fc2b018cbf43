//! Derives the cluster view's display options from the state.

use coracle_lab::protocol::queries::activity::Call;
use coracle_lessons::lesson::Picture;
use coracle_lessons::play::recording::LatestCall;
use coracle_lessons::symbol::{Focus, Symbol};
use coracle_ring::geometry;

use super::State;
use super::classroom::ClassroomView;
use super::display::{needs_repair, solution_uses};
use super::guide::ScenarioGuide;
use crate::cluster_view::presentation::{ClickPrompt, Presentation, TerminalDisplay, ViewContext};
use crate::model::{Tab, TourStep};

/// The symbols for the cluster shown next to an article.
const BASIC_SYMBOLS: [Symbol; 9] = [
    Symbol::You,
    Symbol::Roles,
    Symbol::Timers,
    Symbol::Votes,
    Symbol::Heartbeats,
    Symbol::Terms,
    Symbol::Logs,
    Symbol::Commits,
    Symbol::Indexes,
];

/// The laboratory's symbols. Node revisions are added only while the Keys tab is open.
const LABORATORY_SYMBOLS: [Symbol; 10] = {
    let [a, b, c, d, e, f, g, h, i] = BASIC_SYMBOLS;
    [a, b, c, d, e, f, g, h, i, Symbol::Names]
};

pub(super) fn presentation(state: &State) -> Presentation {
    let (classroom, pictures) = (&state.classroom, state.pictures());
    let is_used = |id: &&str| classroom.lesson().is_some_and(|it| solution_uses(it.task(), id));
    let asks_for_logs =
        |it: &ScenarioGuide| it.story.steps[it.current_stop()].task.show == [Picture::Logs];
    Presentation {
        context: if state.is_focused() { ViewContext::Focused } else { ViewContext::Laboratory },
        symbols: Some(symbols(state).to_vec()),
        focus: focus(state),
        click_prompt: match (&classroom.view, &classroom.tour) {
            (ClassroomView::Tour, TourStep::Written { leader, .. }) if !needs_repair(state) => {
                ClickPrompt::Node(*leader)
            }
            (ClassroomView::Closed, _) if state.guide.is_none() && state.action_count == 0 => {
                ClickPrompt::FirstClick
            }
            _ => ClickPrompt::None,
        },
        is_row: !pictures.contains(&Picture::Cluster),
        request_space: match () {
            () if state.is_laboratory() => geometry::RequestSpace::Omitted,
            () if classroom.view == ClassroomView::Tour || classroom.is_story() => {
                geometry::RequestSpace::Needed
            }
            () => geometry::RequestSpace::IfItFits,
        },
        is_narrated: classroom.is_story(),
        // Stories hide the node variables, because they do not introduce the Raft paper's names.
        has_variables: pictures.contains(&Picture::Logs) && !classroom.is_story()
            || state.figure().is_some_and(asks_for_logs),
        featured_actions: ["elect", "transfer"].into_iter().filter(is_used).collect(),
        terminal: terminal(state),
    }
}

fn symbols(state: &State) -> &[Symbol] {
    match &state.classroom.view {
        _ if state.is_laboratory() && state.tab() != Tab::Keys => &LABORATORY_SYMBOLS,
        _ if !state.is_focused() => &Symbol::ALL,
        _ if state.shows_preparation() => &[],
        ClassroomView::Lesson(open) => open.lesson.symbols(open.step).unwrap_or(&Symbol::ALL),
        ClassroomView::Tour => state.classroom.tour.symbols(),
        _ => &BASIC_SYMBOLS,
    }
}

/// What the picture highlights. Nothing is highlighted once the reader has changed a story's
/// cluster.
fn focus(state: &State) -> Focus {
    if let Some(step) = state.visible_step() {
        return step.task.focus.clone();
    }
    let applies = state.is_focused() && !state.classroom.is_story_modified();
    let open = state.classroom.lesson().filter(|_| applies);
    open.map(|open| open.task().focus.clone()).unwrap_or_default()
}

fn terminal(state: &State) -> TerminalDisplay {
    let (classroom, has_terminal) = (&state.classroom, state.controls().has_terminal);
    let latest = latest_call(state);
    let may_write =
        has_terminal || classroom.is_directed() || classroom.view == ClassroomView::Tour;
    // A story shows the reader's terminal in its first stop, and in later stops only if it has sent
    // a request.
    let needs_call = classroom.is_story() && classroom.lesson().is_some_and(|open| open.step > 0);
    let is_wanted = may_write && (latest.is_some() || !needs_call);
    TerminalDisplay {
        is_shown: is_wanted && symbols(state).contains(&Symbol::You),
        shows_responder: has_terminal,
        is_running: latest.as_ref().is_some_and(|it| it.is_running),
        call: latest.map(|it| it.call),
    }
}

/// The terminal's latest call at the displayed time.
fn latest_call(state: &State) -> Option<LatestCall> {
    if let Some(pinned) = &state.playback.pinned {
        return pinned.latest_call.clone();
    }
    let until = if state.playback.is_rewound() { state.view.lab.time } else { u64::MAX };
    let period = state.classroom.prepared_at()..=until;
    let run_of = |call: &Call| state.runs.get(call.origin.command?);
    let mut calls =
        state.contents.activity.calls.iter().filter(|it| period.contains(&it.origin.at));
    let mut call = calls.rfind(|call| run_of(call).is_some())?.clone();
    let is_later = call.reply.take_if(|reply| reply.at > until).is_some();
    let is_running = is_later || run_of(&call)?.is_running();
    Some(LatestCall { call, is_running })
}
