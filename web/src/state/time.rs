//! The moment that the page shows.

use std::rc::Rc;

use coracle_lab::protocol::{Lab, Speed};

use super::State;
use super::playback::flights::Moment;
use super::runs::Run;
use crate::cluster_view::{Popover, Selection};

/// How far the page may draw ahead of the last frame, in real milliseconds.
const AHEAD_MS: f64 = 17.0;

impl State {
    /// The current moment. It is slightly ahead of the last frame, so that dots move smoothly.
    pub(crate) fn now(&self, real: f64) -> Moment {
        let rate = match self.playback.speed {
            Speed::Paused => 0.0,
            _ if self.view.lab.is_paused() => 0.0,
            Speed::Rate(rate) => self.playback.slow_rate.unwrap_or(rate),
            Speed::Full => f64::INFINITY,
        };
        let ahead_ms = (real - self.playback.frame_at).clamp(0.0, AHEAD_MS);
        let ahead =
            if rate.is_finite() && !self.playback.is_waiting { ahead_ms * 1e6 * rate } else { 0.0 };
        Moment {
            time: self.view.lab.time + ahead as u64,
            real,
            rate,
            // A recording moves only when the reader asks for that.
            is_still: self.playback.prefers_reduced_motion && self.playback.held.is_none(),
        }
    }

    /// The speed with which time must continue, if a message has paused it and its card is closed.
    pub(crate) fn speed_after_message(&self) -> Option<Speed> {
        let is_open = self.view.popover != Popover::Closed
            && matches!(self.view.selection, Some(Selection::Message(_)));
        (self.playback.is_paused_for_message && !is_open && !self.playback.is_looking_back())
            .then_some(self.playback.resume)
    }

    /// The cluster in the present, even if an earlier moment is visible.
    pub(crate) fn present(&self) -> &Lab {
        self.playback.present.as_ref().map_or(&self.view.lab, |(lab, _)| lab)
    }

    /// Whether the picture shows the cause of an incident that is solved.
    pub(crate) fn is_revealing(&self) -> bool {
        self.playback.is_looking_back() && self.classroom.found.is_some() && self.is_focused()
    }

    /// The commands in the terminal, at the moment that is shown.
    pub(crate) fn shown_runs(&self) -> Vec<Rc<Run>> {
        // The repair of an incident remains visible beside its cause.
        match self.playback.is_looking_back() && !self.is_revealing() {
            true => self.runs.at(self.view.lab.time),
            false => self.runs.all(),
        }
    }
}
