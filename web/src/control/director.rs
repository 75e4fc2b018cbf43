//! Directs the cluster in stories and challenges, where time passes only during a script.
//!
//! Before it continues, it compares the run with the one that its last script has left. If
//! anything else has changed the cluster, it plays all scripts again on a new one.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_lab::protocol::{Action, Request, Speed};
use coracle_lessons::lesson::Move;
use coracle_lessons::play::goals::Progress;
use coracle_lessons::play::recording::{LatestCall, Still};
use coracle_lessons::play::{Laboratory, Player, challenge};
use coracle_lessons::script::Instruction;
use wasm_bindgen_futures::spawn_local;

use super::stops::go_to;
use super::{Bench, Driver, Pace, Script, Store};
use crate::client::Engine;
use crate::state::PlaybackMsg;
use crate::state::classroom::{Change, Direction, Open, Phase};
use crate::state::playback::held::{Hold, Turn};
use crate::words::directed as words;

/// The real milliseconds of a turn.
const TURN_MS: f64 = 1_500.0;

/// An action of the reader that waits until the nodes have caught up.
pub(super) type Postponed = Box<dyn FnOnce()>;

#[derive(Clone)]
pub(crate) struct Director {
    pub(crate) store: Store,
    pub(crate) engine: Engine,
    pub(super) driver: Rc<Driver>,
    pub(super) postponed: Rc<RefCell<Vec<Postponed>>>,
}

impl Director {
    pub(super) fn new(driver: Rc<Driver>) -> Director {
        let Driver { store, engine } = Driver::clone(&driver);
        Director { store, engine, driver, postponed: Rc::default() }
    }

    pub(crate) fn open(&self) -> Option<Open> {
        self.store.read().classroom.lesson().cloned()
    }

    pub(crate) fn direct(&self, change: impl FnOnce(&mut Direction)) {
        let Some(Open { mut direction, .. }) = self.open() else { return };
        change(&mut direction);
        self.store.dispatch(Change::Direction(direction));
    }

    /// Begins the open challenge with these moves. With `is_shown`, the learner sees each turn.
    pub(crate) fn replay(&self, moves: Vec<String>, has_rule: bool, is_shown: bool) {
        self.store.dispatch(Change::Rewind);
        self.store.dispatch(Hold::Forget);
        let played = if is_shown { 0 } else { moves.len() };
        self.direct(|it| *it = Direction { moves, played, has_rule, ..Direction::default() });
        self.play_moves();
    }

    /// Takes the last move back. The picture of the turn before it is shown at once, while a new
    /// cluster plays the moves up to there.
    pub(crate) fn undo(&self) {
        let Some(Open { direction, .. }) = self.open() else { return };
        let Direction { mut moves, has_rule, .. } = direction;
        if moves.pop().is_none() {
            return;
        }
        // The move has not begun yet.
        if moves.len() > direction.played {
            return self.direct(|it| it.moves = moves);
        }
        let played = moves.len();
        let turn = self.store.read().playback.turns.get(&played).filter(|_| !has_rule).cloned();
        self.store.dispatch(Change::Rewind);
        self.direct(|it| *it = Direction { moves, played, ..Direction::default() });
        if has_rule {
            self.store.dispatch(Hold::Forget);
        }
        if let Some(Turn { still, progress }) = turn {
            self.store.dispatch(Hold::Still(still.into()));
            self.store.dispatch(Change::Progress(progress.into()));
        }
        self.play_moves();
    }

    pub(crate) fn make_move(&self, name: &str) {
        let Some(open) = self.open() else { return };
        if open.is_over() {
            return self.store.notice(words::OVER);
        }
        if open.direction.moves.len() == challenge::MOVES_MAX {
            return self.store.notice(words::TOO_MANY);
        }
        self.store.dispatch(PlaybackMsg::LookBack(None));
        self.direct(|it| it.moves.push(name.to_owned()));
        match open.direction.phase {
            Phase::Moving => self.engine.send(Request::Hurry),
            _ => self.play_moves(),
        }
    }

    fn play_moves(&self) {
        self.direct(|it| it.phase = Phase::Moving);
        let bench = Bench::new(self, Script::Directed);
        spawn_local(async move { bench.finish(bench.play_moves().await).await });
    }

    /// Is called before the visitor changes the cluster or its time. A story then lets time run.
    /// A challenge refuses, and makes the move that consists of this action, if there is one.
    pub(crate) fn may_interfere(&self, action: Option<&Action>) -> bool {
        let Some(open) = self.open().filter(|it| it.direction.phase != Phase::Free) else {
            return true;
        };
        let Some(rules) = &open.task().challenge else {
            self.store.dispatch(Change::Left);
            // This ends the movement, which would pause time later.
            self.engine.send(Request::Run { id: self.engine.next_id(), millis: 0.0 });
            self.store.dispatch(PlaybackMsg::LookBack(None));
            self.driver.set_speed(Speed::Rate(1.0));
            return true;
        };
        let lab = self.store.read().view.lab.clone();
        let is_it = |it: &&Move| match &it.script[..] {
            [Instruction::Act(text)] => {
                open.player.action(&lab, text).is_ok_and(|it| Some(&it) == action)
            }
            _ => false,
        };
        match rules.moves.iter().find(is_it) {
            Some(found) => self.make_move(&found.name),
            None => self.store.notice(words::ONLY_MOVES),
        }
        false
    }
}

impl Bench {
    /// The open step, unless the visitor has gone on.
    pub(crate) fn open(&self) -> Result<Open, String> {
        self.director.open().filter(|_| self.is_current()).ok_or_else(String::new)
    }

    pub(crate) fn prepared(&self, result: Result<Player, String>) {
        self.director.store.dispatch(Change::Prepared { attempt: self.attempt, result });
    }

    /// Replaces a held picture by the present state of the nodes.
    pub(crate) async fn release(&self) -> Result<(), String> {
        // If the engine has ended, the page says so.
        let _ = self.engine()?.ask_quietly(|id| Request::Frame { id }).await;
        self.open()?;
        self.director.store.dispatch(Hold::Release);
        Ok(())
    }

    /// Keeps the present state for "Undo".
    async fn keep_turn(&self, moves: usize, progress: &Progress) -> Result<(), String> {
        let still = Still { lab: self.state().await?, call: LatestCall::of(self).await };
        let turn = Box::new(Turn { still, progress: progress.clone() });
        self.open()?;
        self.director.store.dispatch(Hold::Keep { moves, turn });
        Ok(())
    }

    /// Plays the moves that the learner has seen on a new cluster, at full speed.
    async fn repeat_moves(&self, open: &Open) -> Result<(Player, Progress), String> {
        let Direction { ref moves, played, has_rule, .. } = open.direction;
        let mut game = challenge::prepare(self, open.task(), has_rule).await?;
        for (number, name) in moves[..played].iter().enumerate() {
            self.keep_turn(number, &game.1).await?;
            challenge::turn(self, open.task(), &mut game, name).await?;
        }
        self.keep_turn(played, &game.1).await?;
        self.release().await?;
        self.prepared(Ok(game.0.clone()));
        Ok(game)
    }

    async fn play_moves(&self) -> Result<(), String> {
        let (director, open) = (&self.director, self.open()?);
        let Direction { mut played, ref fingerprint, .. } = open.direction;
        let mut game = (open.player.clone(), open.progress.clone());
        if fingerprint.is_empty() || *fingerprint != self.fingerprint().await? {
            game = self.repeat_moves(&open).await?;
        }
        self.pace.set(Pace::Within(TURN_MS));
        loop {
            self.open()?;
            director.store.dispatch(Change::Progress(game.1.clone().into()));
            director.direct(|it| it.played = played);
            let now = self.open()?;
            let Some(name) = now.direction.moves.get(played).filter(|_| !now.is_over()) else {
                director.direct(|it| it.moves.truncate(played));
                if now.is_done() && now.earns_credit() {
                    director.store.dispatch(Change::Won(Some(now.into())));
                }
                return Ok(());
            };
            let refusal = challenge::turn(self, open.task(), &mut game, name).await?;
            if let Some(reason) = refusal {
                director.store.notice(&words::no_effect(&reason));
            }
            played += 1;
            self.keep_turn(played, &game.1).await?;
        }
    }

    /// Notes the end of a script, and continues with what the visitor has asked for meanwhile.
    pub(crate) async fn finish(&self, result: Result<(), String>) {
        let fingerprint = self.fingerprint().await.unwrap_or_default();
        let (director, Ok(open)) = (&self.director, self.open()) else { return };
        director.engine.send(Request::Speed(Speed::Paused));
        director.direct(|it| (it.phase, it.fingerprint) = (Phase::Stopped, fingerprint));
        if let Err(reason) = result {
            director.direct(|it| it.fingerprint.clear());
            director.store.dispatch(Hold::Release);
            self.prepared(Err(reason));
        } else if open.direction.skipped > 0 {
            go_to(&open, open.step + open.direction.skipped);
        } else if open.direction.played < open.direction.moves.len() {
            director.play_moves();
        }
    }
}
