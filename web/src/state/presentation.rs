//! Derives from the state how the cluster view is presented.

use coracle_lab::looks::activity::Call;
use coracle_lessons::lesson::Picture;
use coracle_lessons::play::recording::LatestCall;
use coracle_lessons::symbol::{Focus, Symbol};

use super::State;
use super::classroom::View;
use super::display::{needs_repair, solution_uses};
use super::guide::Guide;
use crate::cluster_view::layout::geometry;
use crate::cluster_view::presentation::{Invitation, Presentation, Setting, Terminal};
use crate::model::{Tab, Tour};

/// For the cluster beside an article.
const BASIC: [Symbol; 9] = [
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

/// The laboratory shows the nodes' revisions only beside their keys.
const LABORATORY: [Symbol; 10] = {
    let [a, b, c, d, e, f, g, h, i] = BASIC;
    [a, b, c, d, e, f, g, h, i, Symbol::Names]
};

pub(super) fn presentation(state: &State) -> Presentation {
    let (classroom, pictures) = (&state.classroom, state.pictures());
    let is_used = |id: &&str| classroom.lesson().is_some_and(|it| solution_uses(it.task(), id));
    let asks_for_logs = |it: &Guide| it.story.steps[it.current()].task.show == [Picture::Logs];
    Presentation {
        setting: if state.is_focused() { Setting::Focused } else { Setting::Laboratory },
        symbols: Some(symbols(state).to_vec()),
        focus: focus(state),
        invitation: match (&classroom.view, &classroom.tour) {
            (View::Tour, Tour::Written { leader, .. }) if !needs_repair(state) => {
                Invitation::Node(*leader)
            }
            (View::Closed, _) if state.guide.is_none() && state.actions == 0 => {
                Invitation::FirstClick
            }
            _ => Invitation::None,
        },
        is_row: !pictures.contains(&Picture::Cluster),
        call_room: match () {
            () if state.is_laboratory() => geometry::Call::Omitted,
            () if classroom.view == View::Tour || classroom.is_story() => geometry::Call::Needed,
            () => geometry::Call::IfRoom,
        },
        is_narrated: classroom.is_story(),
        // The variables have the names of the Raft paper, which a story has not explained.
        has_variables: pictures.contains(&Picture::Logs) && !classroom.is_story()
            || state.figure().is_some_and(asks_for_logs),
        offered: ["elect", "transfer"].into_iter().filter(is_used).collect(),
        terminal: terminal(state),
    }
}

fn symbols(state: &State) -> &[Symbol] {
    match &state.classroom.view {
        _ if state.is_laboratory() && state.tab() != Tab::Keys => &LABORATORY,
        _ if !state.is_focused() => &Symbol::ALL,
        _ if state.shows_set_up() => &[],
        View::Lesson(open) => open.lesson.symbols(open.step).unwrap_or(&Symbol::ALL),
        View::Tour => state.classroom.tour.symbols(),
        _ => &BASIC,
    }
}

/// What the picture emphasises. A reader who has changed a story looks at something else.
fn focus(state: &State) -> Focus {
    if let Some(step) = state.told() {
        return step.task.focus.clone();
    }
    let applies = state.is_focused() && !state.classroom.is_disturbed();
    let open = state.classroom.lesson().filter(|_| applies);
    open.map(|open| open.task().focus.clone()).unwrap_or_default()
}

fn terminal(state: &State) -> Terminal {
    let (classroom, has_terminal) = (&state.classroom, state.controls().terminal);
    let latest = latest_call(state);
    let may_write = has_terminal || classroom.is_directed() || classroom.view == View::Tour;
    // A story introduces the reader in its first stop, and later draws them only with a call.
    let needs_call = classroom.is_story() && classroom.lesson().is_some_and(|open| open.step > 0);
    let is_wanted = may_write && (latest.is_some() || !needs_call);
    Terminal {
        is_shown: is_wanted && symbols(state).contains(&Symbol::You),
        has_source: has_terminal,
        is_running: latest.as_ref().is_some_and(|it| it.is_running),
        call: latest.map(|it| it.call),
    }
}

/// The latest call at the visible moment.
fn latest_call(state: &State) -> Option<LatestCall> {
    if let Some(held) = &state.playback.held {
        return held.call.clone();
    }
    let until = if state.playback.is_looking_back() { state.view.lab.time } else { u64::MAX };
    let period = state.classroom.prepared_at()..=until;
    let run_of = |call: &Call| state.runs.get(call.origin.command?);
    let mut calls =
        state.contents.activity.calls.iter().filter(|it| period.contains(&it.origin.at));
    let mut call = calls.rfind(|call| run_of(call).is_some())?.clone();
    let is_later = call.reply.take_if(|reply| reply.at > until).is_some();
    let is_running = is_later || run_of(&call)?.is_running();
    Some(LatestCall { call, is_running })
}
