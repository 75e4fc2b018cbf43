//! The beginning of another experiment, and what the page then forgets.

use std::rc::Rc;

use coracle_lab::protocol::{NodeNumber, StorageKind};

use super::State;
use crate::model::Tour;

/// An experiment to begin, which deletes the current data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Beginning {
    New {
        seed: u64,
        nodes: NodeNumber,
        storage: StorageKind,
    },
    /// A saved experiment.
    Saved(String),
}

impl State {
    pub(super) fn begin_anew(&mut self) {
        self.runs.abandon();
        self.forget();
        self.classroom.found = None;
        // The visitor may be choosing an action in a held picture.
        self.view.selection.take_if(|_| self.playback.held.is_none());
        self.workspace.details = None;
        self.playing = None;
        self.guide = None;
        self.attempt += 1;
        self.fatal = None;
        self.asked = None;
        // The remaining notices are about the loaded experiment.
        self.view.notices.retain(|notice| notice.expires);
    }

    pub(super) fn reset(&mut self) {
        let old = std::mem::take(self);
        self.view.lab = old.present().clone();
        (self.is_alive, self.storage, self.fatal) = (old.is_alive, old.storage, old.fatal);
        // Tasks that are still running recognise by these numbers that they are outdated.
        (self.attempt, self.classroom.attempt) = (old.attempt + 1, old.classroom.attempt + 1);
        self.view.notice_number = old.view.notice_number;
        self.scenarios = old.scenarios;
    }

    /// Removes the data of the previous run.
    pub(super) fn forget(&mut self) {
        if let (Some(_), Some((_, flights))) = (&self.playback.held, &mut self.playback.present) {
            flights.clear();
        } else {
            self.playback.flights.clear();
            self.playback.present = None;
        }
        self.feed.clear();
        self.playback.past.clear();
        (self.playback.marks, self.playback.sought) = Default::default();
        self.runs.begin_anew();
        self.contents = Rc::default();
        (self.actions, self.has_broken_rule) = (0, false);
        self.classroom.tour = Tour::default();
    }
}
