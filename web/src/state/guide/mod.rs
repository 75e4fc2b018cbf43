//! The open scenario: a story from `www/scenarios` that the laboratory shows in its own layout.

#[cfg(test)]
mod tests;

use std::rc::Rc;

use coracle_lab::protocol::{Lab, Nanos};
use coracle_lessons::Lesson;
use coracle_lessons::lesson::{Entry, Step};
use coracle_lessons::play::Player;

use super::{State, workspace};
use crate::model::Tab;

/// The text of a stop holds for this much virtual time.
const VALID_FOR: Nanos = 200_000_000;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Guide {
    /// Its name in links.
    pub(crate) name: String,
    pub(crate) story: Rc<Lesson>,
    /// The cluster at each stop that has been reached, and the player at the last one.
    pub(crate) told: Vec<Rc<Lab>>,
    pub(crate) player: Player,
    pub(crate) phase: Phase,
    /// Whether it has made room for the client.
    pub(crate) is_folded: bool,
    /// Whether it is the story of a question, whose page shows the texts.
    pub(crate) is_figure: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// On the way to the next stop.
    Moving,
    Stopped,
    /// The next stop was not reached.
    Lost,
}

impl Phase {
    /// Its name in the document, for scripts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Phase::Moving => "moving",
            Phase::Stopped => "stopped",
            Phase::Lost => "lost",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GuideMsg {
    Listed(Vec<Entry>),
    Set(Option<Box<Guide>>),
    /// Shows a stop that has been reached, and its text.
    Revisited(usize),
}

impl Guide {
    /// The index of the stop that was reached last, or of the one that is being played.
    pub(crate) fn current(&self) -> usize {
        self.told.len() - usize::from(self.phase == Phase::Stopped)
    }

    /// Whether the visitor has let time pass since the last stop.
    pub(crate) fn has_left_stop(&self, present: &Lab) -> bool {
        self.told.last().is_some_and(|told| present.time > told.time)
    }
}

impl State {
    /// The story of a question, until the reader takes over its cluster.
    pub(crate) fn figure(&self) -> Option<&Guide> {
        self.guide.as_ref().filter(|guide| guide.is_figure)
    }

    /// The index of the stop whose text describes the visible moment.
    pub(crate) fn stop(&self) -> Option<usize> {
        let guide = self.guide.as_ref().filter(|guide| guide.phase == Phase::Stopped)?;
        let (time, is_past) = (self.view.lab.time, self.playback.is_looking_back());
        // In the present, the last frame before a stop can still be on its way.
        let stop = guide.told.iter().rposition(|told| !is_past || told.time <= time)?;
        (time <= guide.told[stop].time + VALID_FOR).then_some(stop)
    }

    /// Whether a scenario takes the client's place. Away from its stops, it has nothing to say.
    pub(crate) fn shows_guide(&self) -> bool {
        let has_text = |guide: &Guide| guide.phase != Phase::Stopped || self.stop().is_some();
        self.guide.as_ref().is_some_and(|guide| !guide.is_folded && has_text(guide))
    }

    /// Whether a scenario's script controls time.
    pub(crate) fn is_guided(&self) -> bool {
        self.guide.as_ref().is_some_and(|guide| guide.phase == Phase::Moving)
    }

    /// The stop whose text is on the screen.
    pub(crate) fn told(&self) -> Option<&Step> {
        self.guide.as_ref().filter(|_| self.shows_guide())?.story.steps.get(self.stop()?)
    }

    pub(super) fn change_guide(&mut self, msg: GuideMsg) {
        match msg {
            GuideMsg::Listed(scenarios) => return self.scenarios = Rc::new(scenarios),
            GuideMsg::Set(guide) => self.guide = guide.map(|it| *it),
            GuideMsg::Revisited(stop) => {
                let has_left =
                    self.guide.as_ref().is_some_and(|it| it.has_left_stop(self.present()));
                let Some(guide) = &mut self.guide else { return };
                guide.is_folded = false;
                let (shown, is_past) =
                    (&mut self.view.lab, has_left || stop + 1 < guide.told.len());
                match guide.told.get(stop).filter(|_| is_past) {
                    Some(told) => self.playback.show_moment(shown, Lab::clone(told), &[]),
                    None => self.playback.look_back(shown, None),
                }
            }
        }
        if let Some(step) = self.told() {
            let tab = Tab::of(&step.task.show);
            self.change_workspace(workspace::Change::Tab(tab));
        }
    }
}
