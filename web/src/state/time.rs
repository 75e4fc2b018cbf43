//! The virtual time that the UI displays.

use std::rc::Rc;

use coracle_lab::protocol::{Lab, Nanos, Speed};

use super::State;
use super::guide::StopState;
use super::playback::flights::FrameTime;
use super::runs::CommandRun;
use crate::cluster_view::{PopoverMode, Selection};

/// How far drawing may extrapolate beyond the last frame, in wall-clock milliseconds.
const EXTRAPOLATION_MS_MAX: f64 = 17.0;

/// The earlier moment that a rewound view shows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PastMoment {
    attempt: u32,
    pub(crate) time: Nanos,
    /// The scenario's stop at this time. It precedes the next stop's actions, which have the same
    /// time.
    pub(crate) stop: Option<Rc<StopState>>,
}

impl State {
    /// `None` unless the view is rewound.
    pub(crate) fn past_moment(&self) -> Option<PastMoment> {
        self.playback.is_rewound().then(|| PastMoment {
            attempt: self.attempt,
            time: self.view.lab.time,
            stop: self.revisited_stop().cloned(),
        })
    }

    /// The time to draw. It is extrapolated slightly beyond the last frame, so that dots move
    /// smoothly.
    pub(crate) fn now(&self, wall_ms: f64) -> FrameTime {
        let rate = match self.playback.speed {
            Speed::Paused => 0.0,
            _ if self.view.lab.is_paused() => 0.0,
            Speed::Rate(rate) => self.playback.slow_rate.unwrap_or(rate),
            Speed::Full => f64::INFINITY,
        };
        let ahead_ms = (wall_ms - self.playback.frame_at).clamp(0.0, EXTRAPOLATION_MS_MAX);
        let ahead =
            if rate.is_finite() && !self.playback.is_waiting { ahead_ms * 1e6 * rate } else { 0.0 };
        FrameTime {
            time: self.view.lab.time + ahead as u64,
            wall_ms,
            rate,
            // Reduced motion does not apply to a recording, which plays only on request.
            is_motion_reduced: self.playback.prefers_reduced_motion
                && self.playback.pinned.is_none(),
        }
    }

    /// The speed at which to resume, if selecting a message paused time and its popover is now
    /// closed.
    pub(crate) fn auto_resume_speed(&self) -> Option<Speed> {
        let is_open = self.view.popover != PopoverMode::Closed
            && matches!(self.view.selection, Some(Selection::Message(_)));
        (self.playback.is_paused_for_message && !is_open && !self.playback.is_rewound())
            .then_some(self.playback.resume_speed)
    }

    /// The cluster's current state, even while the view is rewound.
    pub(crate) fn current_lab(&self) -> &Lab {
        self.playback.stashed_present.as_ref().map_or(&self.view.lab, |(lab, _)| lab)
    }

    /// Whether the view is rewound to a solved incident's initial state, to reveal its cause.
    pub(crate) fn shows_incident_cause(&self) -> bool {
        self.playback.is_rewound() && self.classroom.incident_start.is_some() && self.is_focused()
    }

    /// The commands in the terminal at the displayed time.
    pub(crate) fn shown_runs(&self) -> Vec<Rc<CommandRun>> {
        if let Some(stop) = self.revisited_stop() {
            return stop.runs.clone();
        }
        // While an incident's cause is shown, keep the commands that repaired it visible.
        match self.playback.is_rewound() && !self.shows_incident_cause() {
            true => self.runs.at(self.view.lab.time),
            false => self.runs.all(),
        }
    }
}
