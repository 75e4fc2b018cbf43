//! Drives the cluster in stories and challenges, where time advances only while a script runs.
//!
//! Before continuing, the director compares the run with the one that its last script produced. If
//! anything else has changed the cluster, it replays all scripts on a new cluster.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_lab::protocol::{Action, Request, Speed};
use coracle_lessons::lesson::Move;
use coracle_lessons::play::goals::Progress;
use coracle_lessons::play::recording::{Keyframe, LatestCall};
use coracle_lessons::play::{Laboratory, ScriptPlayer, challenge};
use coracle_lessons::script::Instruction;
use wasm_bindgen_futures::spawn_local;

use super::stops::go_to_step;
use super::{EngineDriver, Pace, ScriptCluster, ScriptKind, Store};
use crate::client::Engine;
use crate::state::PlaybackMsg;
use crate::state::classroom::{ClassroomMsg, OpenLesson, ScriptPhase, ScriptState};
use crate::state::playback::pinned::{PinMsg, SavedTurn};
use crate::strings::stories;

/// The wall-clock duration of a challenge's turn, in milliseconds.
const TURN_MS: f64 = 1_500.0;

/// An action of the reader that is deferred until the nodes have caught up.
pub(super) type DeferredAction = Box<dyn FnOnce()>;

#[derive(Clone)]
pub(crate) struct Director {
    pub(crate) store: Store,
    pub(crate) engine: Engine,
    pub(super) driver: Rc<EngineDriver>,
    pub(super) deferred: Rc<RefCell<Vec<DeferredAction>>>,
}

impl Director {
    pub(super) fn new(driver: Rc<EngineDriver>) -> Director {
        let EngineDriver { store, engine } = EngineDriver::clone(&driver);
        Director { store, engine, driver, deferred: Rc::default() }
    }

    pub(crate) fn open_lesson(&self) -> Option<OpenLesson> {
        self.store.read().classroom.lesson().cloned()
    }

    pub(crate) fn update_script(&self, change: impl FnOnce(&mut ScriptState)) {
        let Some(OpenLesson { mut script_state, .. }) = self.open_lesson() else { return };
        change(&mut script_state);
        self.store.dispatch(ClassroomMsg::ScriptState(script_state));
    }

    /// Restarts the open challenge and plays these moves. With `is_shown`, each turn is animated.
    pub(crate) fn replay(&self, moves: Vec<String>, is_rule_enabled: bool, is_shown: bool) {
        self.store.dispatch(ClassroomMsg::RestartChallenge);
        self.store.dispatch(PinMsg::ClearTurns);
        let played_moves = if is_shown { 0 } else { moves.len() };
        self.update_script(|it| {
            *it = ScriptState { moves, played_moves, is_rule_enabled, ..ScriptState::default() }
        });
        self.play_moves();
    }

    /// Undoes the last move. The previous turn's saved state is shown immediately, while a new
    /// cluster replays the moves up to it.
    pub(crate) fn undo(&self) {
        let Some(OpenLesson { script_state, .. }) = self.open_lesson() else { return };
        let ScriptState { mut moves, is_rule_enabled, .. } = script_state;
        if moves.pop().is_none() {
            return;
        }
        // The move has not started yet, so it only needs to be dequeued.
        if moves.len() > script_state.played_moves {
            return self.update_script(|it| it.moves = moves);
        }
        let played_moves = moves.len();
        let turn = self
            .store
            .read()
            .playback
            .saved_turns
            .get(&played_moves)
            .filter(|_| !is_rule_enabled)
            .cloned();
        self.store.dispatch(ClassroomMsg::RestartChallenge);
        self.update_script(|it| {
            *it = ScriptState { moves, played_moves, ..ScriptState::default() }
        });
        if is_rule_enabled {
            self.store.dispatch(PinMsg::ClearTurns);
        }
        if let Some(SavedTurn { keyframe, progress }) = turn {
            self.store.dispatch(PinMsg::ShowState(keyframe.into()));
            self.store.dispatch(ClassroomMsg::Progress(progress.into()));
        }
        self.play_moves();
    }

    pub(crate) fn make_move(&self, name: &str) {
        let Some(open) = self.open_lesson() else { return };
        if open.is_over() {
            return self.store.show_notice(stories::ATTEMPT_OVER);
        }
        if open.script_state.moves.len() == challenge::MOVES_MAX {
            return self.store.show_notice(stories::TOO_MANY_MOVES);
        }
        self.store.dispatch(PlaybackMsg::Rewind(None));
        self.update_script(|it| it.moves.push(name.to_owned()));
        match open.script_state.phase {
            ScriptPhase::Playing => self.engine.send(Request::Hurry),
            _ => self.play_moves(),
        }
    }

    fn play_moves(&self) {
        self.update_script(|it| it.phase = ScriptPhase::Playing);
        let cluster = ScriptCluster::new(self, ScriptKind::Directed);
        spawn_local(async move { cluster.finish(cluster.play_moves().await).await });
    }

    /// Returns whether the visitor may change the cluster or its time. A story allows the change,
    /// and lets time run freely from then on. A challenge rejects it, but if `action` matches one
    /// of the challenge's moves, plays that move instead.
    pub(crate) fn permits_change(&self, action: Option<&Action>) -> bool {
        let Some(open) =
            self.open_lesson().filter(|it| it.script_state.phase != ScriptPhase::Interactive)
        else {
            return true;
        };
        let Some(rules) = &open.task().challenge else {
            self.store.dispatch(ClassroomMsg::AbandonCluster);
            // A zero-length `Run` request cancels the current animation, which would otherwise
            // pause time when it ends.
            self.engine.send(Request::Run { id: self.engine.next_id(), millis: 0.0 });
            self.store.dispatch(PlaybackMsg::Rewind(None));
            self.driver.set_speed(Speed::Rate(1.0));
            return true;
        };
        let lab = self.store.read().view.lab.clone();
        let matches_action = |it: &&Move| match &it.script[..] {
            [Instruction::Act(text)] => {
                open.player.parse_action(&lab, text).is_ok_and(|it| Some(&it) == action)
            }
            _ => false,
        };
        match rules.moves.iter().find(matches_action) {
            Some(found) => self.make_move(&found.name),
            None => self.store.show_notice(stories::ONLY_MOVES_ALLOWED),
        }
        false
    }
}

impl ScriptCluster {
    /// The open lesson. Fails if the visitor has since left the step for which this script runs.
    pub(crate) fn open_lesson(&self) -> Result<OpenLesson, String> {
        self.director.open_lesson().filter(|_| self.is_current()).ok_or_else(String::new)
    }

    pub(crate) fn report_prepared(&self, result: Result<ScriptPlayer, String>) {
        self.director.store.dispatch(ClassroomMsg::Prepared { attempt: self.attempt, result });
    }

    /// Replaces the pinned state in the view with the nodes' current state.
    pub(crate) async fn unpin(&self) -> Result<(), String> {
        // If the engine has stopped, the UI already says so.
        let _ = self.engine()?.request_quietly(|id| Request::Frame { id }).await;
        self.open_lesson()?;
        self.director.store.dispatch(PinMsg::Unpin);
        Ok(())
    }

    /// Saves the current state for "Undo".
    async fn save_turn(&self, moves: usize, progress: &Progress) -> Result<(), String> {
        let keyframe = Keyframe { lab: self.state().await?, call: LatestCall::query(self).await };
        let turn = Box::new(SavedTurn { keyframe, progress: progress.clone() });
        self.open_lesson()?;
        self.director.store.dispatch(PinMsg::SaveTurn { moves, turn });
        Ok(())
    }

    /// Replays the moves played so far on a new cluster, at full speed.
    async fn replay_moves(&self, open: &OpenLesson) -> Result<(ScriptPlayer, Progress), String> {
        let ScriptState { ref moves, played_moves, is_rule_enabled, .. } = open.script_state;
        let mut game = challenge::prepare(self, open.task(), is_rule_enabled).await?;
        for (number, name) in moves[..played_moves].iter().enumerate() {
            self.save_turn(number, &game.1).await?;
            challenge::play_move(self, open.task(), &mut game, name).await?;
        }
        self.save_turn(played_moves, &game.1).await?;
        self.unpin().await?;
        self.report_prepared(Ok(game.0.clone()));
        Ok(game)
    }

    async fn play_moves(&self) -> Result<(), String> {
        let (director, open) = (&self.director, self.open_lesson()?);
        let ScriptState { mut played_moves, ref fingerprint, .. } = open.script_state;
        let mut game = (open.player.clone(), open.progress.clone());
        if fingerprint.is_empty() || *fingerprint != self.fingerprint().await? {
            game = self.replay_moves(&open).await?;
        }
        self.pace.set(Pace::FixedDuration(TURN_MS));
        loop {
            self.open_lesson()?;
            director.store.dispatch(ClassroomMsg::Progress(game.1.clone().into()));
            director.update_script(|it| it.played_moves = played_moves);
            let now = self.open_lesson()?;
            let Some(name) = now.script_state.moves.get(played_moves).filter(|_| !now.is_over())
            else {
                director.update_script(|it| it.moves.truncate(played_moves));
                if now.is_done() && now.earns_credit() {
                    director.store.dispatch(ClassroomMsg::ChallengeWon(Some(now.into())));
                }
                return Ok(());
            };
            let rejection = challenge::play_move(self, open.task(), &mut game, name).await?;
            if let Some(reason) = rejection {
                director.store.show_notice(&stories::no_effect(&reason));
            }
            played_moves += 1;
            self.save_turn(played_moves, &game.1).await?;
        }
    }

    /// Records the end of a script, and then handles the stops or moves that the visitor has
    /// requested meanwhile.
    pub(crate) async fn finish(&self, result: Result<(), String>) {
        let fingerprint = self.fingerprint().await.unwrap_or_default();
        let (director, Ok(open)) = (&self.director, self.open_lesson()) else { return };
        director.engine.send(Request::Speed(Speed::Paused));
        director
            .update_script(|it| (it.phase, it.fingerprint) = (ScriptPhase::Stopped, fingerprint));
        if let Err(reason) = result {
            director.update_script(|it| it.fingerprint.clear());
            director.store.dispatch(PinMsg::Unpin);
            self.report_prepared(Err(reason));
        } else if open.script_state.skipped_stops > 0 {
            go_to_step(&open, open.step + open.script_state.skipped_stops);
        } else if open.script_state.played_moves < open.script_state.moves.len() {
            director.play_moves();
        }
    }
}
