//! Shows a recorded state in place of the engine's: a moment of a story, or the turn to which
//! "Undo" returns. The engine can meanwhile play its scripts again without changing the picture.

use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Speed};
use coracle_lessons::play::goals::Progress;
use coracle_lessons::play::recording::{LatestCall, Recording, Still};

use super::Playback;
use super::clip::{ClipPlayer, Control};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Held {
    pub(crate) call: Option<LatestCall>,
    playback: Option<ClipPlayer>,
    is_awaited: bool,
}

/// A challenge after some moves.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Turn {
    pub(crate) still: Still,
    pub(crate) progress: Progress,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Hold {
    /// The recording of the lesson that is being opened, if it has one.
    Loaded(Option<Rc<Recording>>),
    Stop(Box<ClipPlayer>),
    Control(Control),
    /// Keeps the state of a challenge after this number of moves.
    Keep {
        moves: usize,
        turn: Box<Turn>,
    },
    /// Forgets the kept states.
    Forget,
    Still(Box<Still>),
    Await,
    /// Shows the engine's state again.
    Release,
}

impl Playback {
    pub(crate) fn clip(&self) -> Option<&ClipPlayer> {
        self.held.as_ref()?.playback.as_ref()
    }

    /// Whether an action of the visitor waits until the engine has reached the held state.
    pub(crate) fn awaits_nodes(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.is_awaited)
    }

    pub(crate) fn hold(&mut self, shown: &mut Lab, hold: Hold) {
        match hold {
            Hold::Loaded(recording) => self.recording = recording,
            Hold::Stop(playback) => self.show_playback(shown, *playback),
            Hold::Control(control) => {
                let held = self.held.as_mut().filter(|held| !held.is_awaited);
                if let Some(mut playback) = held.and_then(|held| held.playback.take()) {
                    playback.control(control);
                    self.show_playback(shown, playback);
                }
            }
            Hold::Keep { moves, turn } => drop(self.turns.insert(moves, *turn)),
            Hold::Forget => self.turns.clear(),
            Hold::Still(still) => self.show_held(shown, *still, &[], None),
            Hold::Await => {
                self.hold(shown, Hold::Control(Control::Pause));
                self.held.iter_mut().for_each(|held| held.is_awaited = true);
            }
            Hold::Release => {
                if self.held.take().is_some() {
                    self.look_back(shown, None);
                    self.flights.settle();
                    self.choose_speed(Speed::Paused);
                }
            }
        }
    }

    fn show_playback(&mut self, shown: &mut Lab, playback: ClipPlayer) {
        self.stop_part = playback.part();
        self.show_held(shown, playback.still(), &playback.flights(), Some(playback));
    }

    fn show_held(
        &mut self,
        shown: &mut Lab,
        mut still: Still,
        flights: &[Flight],
        playback: Option<ClipPlayer>,
    ) {
        still.lab.speed = Speed::Paused;
        self.show_moment(shown, still.lab, flights);
        self.held = Some(Held { call: still.call, playback, is_awaited: false });
    }
}
