//! Pins the view to a recorded state instead of the engine's: a point in a story, or the turn to
//! which "Undo" returns. The engine can meanwhile replay its scripts without changing the picture.

use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Speed};
use coracle_lessons::play::goals::Progress;
use coracle_lessons::play::recording::{Keyframe, LatestCall, Recording};

use super::Playback;
use super::clip::{ClipCommand, ClipPlayer};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PinnedState {
    pub(crate) latest_call: Option<LatestCall>,
    playback: Option<ClipPlayer>,
    has_deferred_action: bool,
}

/// The saved state of a challenge after a number of moves.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SavedTurn {
    pub(crate) keyframe: Keyframe,
    pub(crate) progress: Progress,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PinMsg {
    /// The recording of the lesson that is being opened, if it has one.
    RecordingLoaded(Option<Rc<Recording>>),
    ShowStop(Box<ClipPlayer>),
    Clip(ClipCommand),
    /// Saves the state of a challenge after this number of moves.
    SaveTurn {
        moves: usize,
        turn: Box<SavedTurn>,
    },
    /// Discards the saved turns.
    ClearTurns,
    ShowState(Box<Keyframe>),
    AwaitEngine,
    /// Unpins the view, so that it shows the engine's state again.
    Unpin,
}

impl Playback {
    pub(crate) fn clip(&self) -> Option<&ClipPlayer> {
        self.pinned.as_ref()?.playback.as_ref()
    }

    /// Whether an action of the visitor is deferred until the engine has reached the pinned state.
    pub(crate) fn has_deferred_action(&self) -> bool {
        self.pinned.as_ref().is_some_and(|pinned| pinned.has_deferred_action)
    }

    pub(crate) fn apply_pin(&mut self, shown: &mut Lab, msg: PinMsg) {
        match msg {
            PinMsg::RecordingLoaded(recording) => self.recording = recording,
            PinMsg::ShowStop(playback) => self.show_playback(shown, *playback),
            PinMsg::Clip(control) => {
                let pinned = self.pinned.as_mut().filter(|pinned| !pinned.has_deferred_action);
                if let Some(mut playback) = pinned.and_then(|pinned| pinned.playback.take()) {
                    playback.control(control);
                    self.show_playback(shown, playback);
                }
            }
            PinMsg::SaveTurn { moves, turn } => drop(self.saved_turns.insert(moves, *turn)),
            PinMsg::ClearTurns => self.saved_turns.clear(),
            PinMsg::ShowState(still) => self.pin_state(shown, *still, &[], None),
            PinMsg::AwaitEngine => {
                self.apply_pin(shown, PinMsg::Clip(ClipCommand::Pause));
                self.pinned.iter_mut().for_each(|pinned| pinned.has_deferred_action = true);
            }
            PinMsg::Unpin => {
                if self.pinned.take().is_some() {
                    self.rewind(shown, None);
                    self.flights.remove_finished();
                    self.choose_speed(Speed::Paused);
                }
            }
        }
    }

    fn show_playback(&mut self, shown: &mut Lab, playback: ClipPlayer) {
        self.stop_position = playback.fraction_played();
        self.pin_state(shown, playback.current_keyframe(), &playback.flights(), Some(playback));
    }

    fn pin_state(
        &mut self,
        shown: &mut Lab,
        mut still: Keyframe,
        flights: &[Flight],
        playback: Option<ClipPlayer>,
    ) {
        still.lab.speed = Speed::Paused;
        self.show_state(shown, still.lab, flights);
        self.pinned =
            Some(PinnedState { latest_call: still.call, playback, has_deferred_action: false });
    }
}
