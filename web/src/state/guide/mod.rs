//! The open scenario: a story from `www/scenarios` that the laboratory shows in its own layout.

#[cfg(test)]
mod tests;

use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Nanos, PastRun};
use coracle_lessons::Lesson;
use coracle_lessons::lesson::{Entry, Step};
use coracle_lessons::play::ScriptPlayer;

use super::feed::EventFeed;
use super::runs::CommandRun;
use super::{State, workspace};
use crate::model::Tab;

/// How long, in virtual time, a stop's text stays on screen after the stop is reached.
const STOP_TEXT_LIFETIME: Nanos = 200_000_000;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ScenarioGuide {
    /// The scenario's name in links.
    pub(crate) name: String,
    pub(crate) story: Rc<Lesson>,
    /// The stops reached so far. `player` is the script player at the last one.
    pub(crate) stop_states: Vec<Rc<StopState>>,
    pub(crate) player: ScriptPlayer,
    pub(crate) phase: GuidePhase,
    /// Whether the panel is collapsed to make space for the client.
    pub(crate) is_collapsed: bool,
    /// Whether this is a question's embedded figure, whose text the embedding page shows.
    pub(crate) is_figure: bool,
}

/// What the page showed at a stop. A time does not identify it, because the next stop's first
/// actions have the same.
#[derive(Debug, Default)]
pub(crate) struct StopState {
    lab: Lab,
    flights: Vec<Flight>,
    pub(super) runs: Vec<Rc<CommandRun>>,
    pub(crate) feed: EventFeed,
    pub(crate) run: PastRun,
}

impl StopState {
    /// Records the present as a stop. `run` is the run up to it.
    pub(crate) fn capture(state: &State, run: PastRun) -> StopState {
        let lab = state.current_lab().clone();
        let present = state.playback.stashed_present.as_ref();
        let flights = present.map_or(&state.playback.flights, |(_, flights)| flights);
        let flights = flights.in_flight(lab.time, true);
        StopState { lab, flights, runs: state.runs.all(), feed: state.feed.clone(), run }
    }
}

/// By identity, because components compare the guide after each frame.
impl PartialEq for StopState {
    fn eq(&self, other: &StopState) -> bool {
        std::ptr::eq(self, other)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GuidePhase {
    /// Playing to the next stop.
    Playing,
    Stopped,
    /// The next stop was not reached.
    Failed,
}

impl GuidePhase {
    /// The phase's name in a DOM attribute, for scripts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            GuidePhase::Playing => "moving",
            GuidePhase::Stopped => "stopped",
            GuidePhase::Failed => "lost",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GuideMsg {
    ScenariosLoaded(Vec<Entry>),
    Set(Option<Box<ScenarioGuide>>),
    /// Shows a stop that has been reached, and its text.
    Revisit(usize),
}

impl ScenarioGuide {
    /// A guide that plays `story` to its first stop.
    pub(crate) fn new(name: String, story: Rc<Lesson>) -> ScenarioGuide {
        ScenarioGuide {
            name,
            story,
            stop_states: Vec::new(),
            player: ScriptPlayer::default(),
            phase: GuidePhase::Playing,
            is_collapsed: false,
            is_figure: false,
        }
    }

    /// The index of the stop that was reached last, or of the one that is being played.
    pub(crate) fn current_stop(&self) -> usize {
        self.stop_states.len() - usize::from(self.phase == GuidePhase::Stopped)
    }

    /// Whether the visitor has let time pass since the last stop.
    pub(crate) fn has_left_stop(&self, present: &Lab) -> bool {
        self.stop_states.last().is_some_and(|stop_state| present.time > stop_state.lab.time)
    }
}

impl State {
    /// The story of a question's embedded figure, until the reader takes control of its cluster.
    pub(crate) fn figure(&self) -> Option<&ScenarioGuide> {
        self.guide.as_ref().filter(|guide| guide.is_figure)
    }

    /// The stop to which the view is rewound.
    pub(crate) fn revisited_stop(&self) -> Option<&Rc<StopState>> {
        let guide = self.guide.as_ref().filter(|_| self.playback.is_rewound())?;
        guide.stop_states.iter().rfind(|stop| stop.lab.time == self.view.lab.time)
    }

    /// The index of the stop whose text describes the displayed time.
    pub(crate) fn visible_stop(&self) -> Option<usize> {
        let guide = self.guide.as_ref().filter(|guide| guide.phase == GuidePhase::Stopped)?;
        let (time, is_past) = (self.view.lab.time, self.playback.is_rewound());
        // Unless rewound, always use the last stop: the frame that reaches it may still be in
        // flight, so the displayed time can be earlier.
        let stop = guide
            .stop_states
            .iter()
            .rposition(|stop_state| !is_past || stop_state.lab.time <= time)?;
        (time <= guide.stop_states[stop].lab.time + STOP_TEXT_LIFETIME).then_some(stop)
    }

    /// Whether the scenario's panel replaces the client panel. It is hidden when no stop's text
    /// applies.
    pub(crate) fn shows_guide(&self) -> bool {
        let has_text = |guide: &ScenarioGuide| {
            guide.phase != GuidePhase::Stopped || self.visible_stop().is_some()
        };
        self.guide.as_ref().is_some_and(|guide| !guide.is_collapsed && has_text(guide))
    }

    /// Whether a scenario's script controls time.
    pub(crate) fn is_scenario_playing(&self) -> bool {
        self.guide.as_ref().is_some_and(|guide| guide.phase == GuidePhase::Playing)
    }

    /// The stop whose text is on the screen.
    pub(crate) fn visible_step(&self) -> Option<&Step> {
        self.guide.as_ref().filter(|_| self.shows_guide())?.story.steps.get(self.visible_stop()?)
    }

    pub(super) fn apply_guide_msg(&mut self, msg: GuideMsg) {
        match msg {
            GuideMsg::ScenariosLoaded(scenarios) => return self.scenarios = Rc::new(scenarios),
            GuideMsg::Set(guide) => self.guide = guide.map(|it| *it),
            GuideMsg::Revisit(stop) => {
                let has_left =
                    self.guide.as_ref().is_some_and(|it| it.has_left_stop(self.current_lab()));
                let Some(guide) = &mut self.guide else { return };
                guide.is_collapsed = false;
                let (shown, is_past) =
                    (&mut self.view.lab, has_left || stop + 1 < guide.stop_states.len());
                match guide.stop_states.get(stop).filter(|_| is_past) {
                    Some(stop_state) => {
                        self.playback.show_state(shown, stop_state.lab.clone(), &stop_state.flights)
                    }
                    None => self.playback.rewind(shown, None),
                }
            }
        }
        if let Some(step) = self.visible_step() {
            let tab = Tab::for_pictures(&step.task.show);
            self.change_workspace(workspace::WorkspaceMsg::Tab(tab));
        }
    }
}
