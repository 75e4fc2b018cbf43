//! Playback: the speed of virtual time, and the recorded states used for rewinding.
//!
//! | module | holds |
//! |---|---|
//! | [`rewind`], [`marks`] | the recorded earlier states; the marks on the timeline |
//! | [`pinned`], [`clip`] | a recorded state shown instead of the engine's; its animation |
//! | [`flights`], [`speed`] | the messages on the canvas; the possible speeds |

pub(crate) mod clip;
pub(crate) mod flights;
pub(crate) mod marks;
pub(crate) mod pinned;
pub(crate) mod rewind;
pub(crate) mod speed;

use std::collections::BTreeMap;
use std::mem;
use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Nanos, Speed};
use coracle_lessons::play::recording::Recording;

use self::flights::InFlightMessages;
use self::marks::TimelineMarks;
use self::pinned::{PinMsg, PinnedState, SavedTurn};
use self::rewind::RewindBuffer;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Playback {
    /// The current state and its messages, stashed while a rewound or pinned state is shown.
    pub(crate) stashed_present: Option<(Lab, InFlightMessages)>,
    pub(crate) rewind_buffer: RewindBuffer,
    pub(crate) marks: TimelineMarks,
    /// The time that the visitor has selected on the timeline. The displayed state can be earlier.
    pub(crate) seek_time: Option<Nanos>,
    pub(crate) pinned: Option<PinnedState>,
    /// The last playback position in the clip of a story's stop, from 0 to 1. It is kept after the
    /// view switches to the live cluster.
    pub(crate) stop_position: f64,
    /// The recording of the lesson that was loaded last.
    pub(crate) recording: Option<Rc<Recording>>,
    /// The saved states of the open challenge, by number of moves played.
    pub(crate) saved_turns: BTreeMap<usize, SavedTurn>,
    /// When the last frame arrived, in wall-clock milliseconds.
    pub(crate) frame_at: f64,
    pub(crate) speed: Speed,
    /// The speed before the pause.
    pub(crate) resume_speed: Speed,
    /// Whether selecting a message paused the running simulation, in a lesson or the tour.
    pub(crate) is_paused_for_message: bool,
    /// The rate of time while slow motion replaces `speed`.
    pub(crate) slow_rate: Option<f64>,
    /// Whether time is paused because a lesson is waiting for the learner.
    pub(crate) is_waiting: bool,
    /// Whether the simulation is fast-forwarding: too fast to follow, and CPU-bound.
    pub(crate) is_fast_forward: bool,
    pub(crate) wants_slow_motion: bool,
    pub(crate) prefers_reduced_motion: bool,
    pub(crate) flights: InFlightMessages,
    pub(crate) shows_heartbeats: bool,
}

impl Default for Playback {
    fn default() -> Playback {
        Playback {
            stashed_present: None,
            rewind_buffer: RewindBuffer::default(),
            marks: TimelineMarks::default(),
            seek_time: None,
            pinned: None,
            stop_position: 1.0,
            recording: None,
            saved_turns: BTreeMap::new(),
            frame_at: 0.0,
            speed: Speed::Rate(1.0),
            resume_speed: Speed::Rate(1.0),
            is_paused_for_message: false,
            slow_rate: None,
            is_waiting: false,
            is_fast_forward: false,
            wants_slow_motion: true,
            prefers_reduced_motion: false,
            flights: InFlightMessages::default(),
            shows_heartbeats: true,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PlaybackMsg {
    /// The visitor chose a speed.
    Speed(Speed),
    /// Rewinds the view to this time, or returns to the present.
    Rewind(Option<Nanos>),
    /// Shows an earlier state that the engine has recorded.
    ShowState(Box<(Lab, Vec<Flight>)>),
    /// See [`Playback::seek_time`].
    SeekTime(Nanos),
    Pin(PinMsg),
    SlowMotion(bool),
    ReducedMotion(bool),
    Heartbeats(bool),
}

impl Playback {
    /// Applies a playback message. `shown` is the cluster state in the view.
    pub(super) fn apply(&mut self, shown: &mut Lab, msg: PlaybackMsg) {
        match msg {
            PlaybackMsg::Speed(speed) => self.choose_speed(speed),
            PlaybackMsg::Rewind(time) => self.rewind(shown, time),
            PlaybackMsg::ShowState(moment) => self.show_state(shown, moment.0, &moment.1),
            PlaybackMsg::SeekTime(time) => self.seek_time = Some(time),
            PlaybackMsg::Pin(hold) => self.apply_pin(shown, hold),
            PlaybackMsg::SlowMotion(is_wanted) => self.wants_slow_motion = is_wanted,
            PlaybackMsg::ReducedMotion(is_reduced) => {
                // Reduced motion hides heartbeats, which never stop. The visitor can enable them
                // again.
                (self.prefers_reduced_motion, self.shows_heartbeats) = (is_reduced, !is_reduced);
            }
            PlaybackMsg::Heartbeats(is_shown) => self.shows_heartbeats = is_shown,
        }
    }

    /// Takes over the settings that apply to every cluster.
    pub(super) fn adopt_preferences(&mut self, other: &Playback) {
        self.wants_slow_motion = other.wants_slow_motion;
        self.prefers_reduced_motion = other.prefers_reduced_motion;
        self.shows_heartbeats = other.shows_heartbeats;
    }

    pub(crate) fn choose_speed(&mut self, speed: Speed) {
        self.is_paused_for_message = false;
        self.speed = speed;
        if speed != Speed::Paused {
            self.resume_speed = speed;
        }
    }

    pub(crate) fn is_rewound(&self) -> bool {
        self.stashed_present.is_some() && self.pinned.is_none()
    }

    pub(crate) fn rewind(&mut self, shown: &mut Lab, time: Option<Nanos>) {
        if self.pinned.is_some() {
            return;
        }
        self.seek_time = None;
        match time.and_then(|time| self.rewind_buffer.at(time)) {
            Some(moment) => self.show_state(shown, moment.lab.clone(), &moment.flights),
            None => {
                if let Some((lab, flights)) = self.stashed_present.take() {
                    (*shown, self.flights) = (lab, flights);
                }
            }
        }
    }

    pub(crate) fn show_state(&mut self, shown: &mut Lab, lab: Lab, flights: &[Flight]) {
        self.seek_time = None;
        let lab = mem::replace(shown, lab);
        let flights = mem::replace(&mut self.flights, InFlightMessages::from_recorded(flights));
        self.stashed_present.get_or_insert((lab, flights));
    }
}
