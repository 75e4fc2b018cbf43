//! Playback: the speed of time, and the record from which the page shows earlier moments.
//!
//! | module | holds |
//! |---|---|
//! | [`past`], [`marks`] | the record of earlier moments; the marks on the timeline |
//! | [`held`], [`clip`] | a recorded state in place of the engine's; its movement |
//! | [`flights`], [`speed`] | the messages on the canvas; the possible speeds |

pub(crate) mod clip;
pub(crate) mod flights;
pub(crate) mod held;
pub(crate) mod marks;
pub(crate) mod past;
pub(crate) mod speed;

use std::collections::BTreeMap;
use std::mem;
use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Nanos, Speed};
use coracle_lessons::play::recording::Recording;

use self::flights::Flights;
use self::held::{Held, Hold, Turn};
use self::marks::Marks;
use self::past::Past;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Playback {
    /// The present and its messages, while an earlier or a held moment is visible.
    pub(crate) present: Option<(Lab, Flights)>,
    pub(crate) past: Past,
    pub(crate) marks: Marks,
    /// The time that the visitor has chosen on the timeline. The visible moment can be earlier.
    pub(crate) sought: Option<Nanos>,
    pub(crate) held: Option<Held>,
    /// How much of a recorded stop was shown last, also after the nodes have taken over.
    pub(crate) stop_part: f64,
    /// Of the lesson that was loaded last.
    pub(crate) recording: Option<Rc<Recording>>,
    /// The open challenge after each number of moves.
    pub(crate) turns: BTreeMap<usize, Turn>,
    /// The arrival of the last frame, in real milliseconds.
    pub(crate) frame_at: f64,
    pub(crate) speed: Speed,
    /// The speed before the pause.
    pub(crate) resume: Speed,
    /// Whether time ran until the visitor selected a message, in a lesson or the tour.
    pub(crate) is_paused_for_message: bool,
    /// The rate of time while slow motion replaces `speed`.
    pub(crate) slow_rate: Option<f64>,
    /// Whether time stands still, because a lesson waits for the learner.
    pub(crate) is_waiting: bool,
    /// Whether time runs too fast to follow, and the cluster needs the processor.
    pub(crate) is_racing: bool,
    pub(crate) wants_slow_motion: bool,
    pub(crate) prefers_reduced_motion: bool,
    pub(crate) flights: Flights,
    pub(crate) heartbeats: bool,
}

impl Default for Playback {
    fn default() -> Playback {
        Playback {
            present: None,
            past: Past::default(),
            marks: Marks::default(),
            sought: None,
            held: None,
            stop_part: 1.0,
            recording: None,
            turns: BTreeMap::new(),
            frame_at: 0.0,
            speed: Speed::Rate(1.0),
            resume: Speed::Rate(1.0),
            is_paused_for_message: false,
            slow_rate: None,
            is_waiting: false,
            is_racing: false,
            wants_slow_motion: true,
            prefers_reduced_motion: false,
            flights: Flights::default(),
            heartbeats: true,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PlaybackMsg {
    /// The visitor chose a speed.
    Speed(Speed),
    /// Shows an earlier moment, or the present.
    LookBack(Option<Nanos>),
    /// Shows an earlier moment that the engine has recorded.
    Moment(Box<(Lab, Vec<Flight>)>),
    /// See [`Playback::sought`].
    Sought(Nanos),
    Hold(Hold),
    SlowMotion(bool),
    ReducedMotion(bool),
    Heartbeats(bool),
}

impl Playback {
    /// `shown` is the cluster in the view.
    pub(super) fn change(&mut self, shown: &mut Lab, msg: PlaybackMsg) {
        match msg {
            PlaybackMsg::Speed(speed) => self.choose_speed(speed),
            PlaybackMsg::LookBack(time) => self.look_back(shown, time),
            PlaybackMsg::Moment(moment) => self.show_moment(shown, moment.0, &moment.1),
            PlaybackMsg::Sought(time) => self.sought = Some(time),
            PlaybackMsg::Hold(hold) => self.hold(shown, hold),
            PlaybackMsg::SlowMotion(is_wanted) => self.wants_slow_motion = is_wanted,
            PlaybackMsg::ReducedMotion(is_reduced) => {
                // Heartbeats never stop. The visitor can show them again.
                (self.prefers_reduced_motion, self.heartbeats) = (is_reduced, !is_reduced);
            }
            PlaybackMsg::Heartbeats(is_shown) => self.heartbeats = is_shown,
        }
    }

    pub(crate) fn choose_speed(&mut self, speed: Speed) {
        self.is_paused_for_message = false;
        self.speed = speed;
        if speed != Speed::Paused {
            self.resume = speed;
        }
    }

    pub(crate) fn is_looking_back(&self) -> bool {
        self.present.is_some() && self.held.is_none()
    }

    pub(crate) fn look_back(&mut self, shown: &mut Lab, time: Option<Nanos>) {
        if self.held.is_some() {
            return;
        }
        self.sought = None;
        match time.and_then(|time| self.past.at(time)) {
            Some(moment) => self.show_moment(shown, moment.lab.clone(), &moment.flights),
            None => {
                if let Some((lab, flights)) = self.present.take() {
                    (*shown, self.flights) = (lab, flights);
                }
            }
        }
    }

    pub(crate) fn show_moment(&mut self, shown: &mut Lab, lab: Lab, flights: &[Flight]) {
        self.sought = None;
        let lab = mem::replace(shown, lab);
        let flights = mem::replace(&mut self.flights, Flights::still(flights));
        self.present.get_or_insert((lab, flights));
    }
}
