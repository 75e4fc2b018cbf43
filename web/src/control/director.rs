//! Directs the cluster in stories and challenges, where time passes only during a script.
//!
//! Before it continues, it compares the run with the one that its last script has left. If
//! anything else has changed the cluster, it plays all scripts again on a new one.

use coracle_lab::protocol::{Action, Request, Speed};
use coracle_lessons::lesson::Move;
use coracle_lessons::play::goals::Progress;
use coracle_lessons::play::recording::{LatestCall, Still};
use coracle_lessons::play::{Laboratory, Player, challenge};
use coracle_lessons::script::Instruction;
use wasm_bindgen_futures::spawn_local;

use super::Controller;
use super::bench::Bench;
use super::stops::go_to;
use crate::state::Msg;
use crate::state::classroom::{Change, Open};
use crate::state::playback::held::{Hold, Turn};
use crate::words::directed as words;

/// The real milliseconds of a turn.
const TURN_MS: f64 = 1_500.0;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The visitor controls the cluster.
    #[default]
    Free,
    Moving,
    Stopped,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Direction {
    pub(crate) phase: Phase,
    /// Of the run at the end of the last script.
    fingerprint: String,
    /// How often the reader has asked for the next stop during the movement.
    pub(crate) skipped: usize,
    /// The chosen moves, and how many of them are played.
    pub(crate) moves: Vec<String>,
    pub(crate) played: usize,
    /// Whether the step has started a new cluster.
    pub(crate) has_restarted: bool,
    /// Whether the nodes are on their way to a recorded stop.
    pub(crate) is_catching_up: bool,
    /// Whether the rule is on that the challenge switches off.
    pub(crate) has_rule: bool,
}

impl Controller {
    pub(crate) fn open(&self) -> Option<Open> {
        self.store.read().classroom.lesson().cloned()
    }

    pub(crate) fn direct(&self, change: impl FnOnce(&mut Direction)) {
        let Some(Open { mut direction, .. }) = self.open() else { return };
        change(&mut direction);
        self.change(Change::Direction(direction));
    }

    /// Begins the open challenge with these moves. With `is_shown`, the learner sees each turn.
    pub(crate) fn replay(&self, moves: Vec<String>, has_rule: bool, is_shown: bool) {
        self.change(Change::Rewind);
        self.dispatch(Msg::Hold(Hold::Forget));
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
        let turn = self.store.read().turns.get(&played).filter(|_| !has_rule).cloned();
        self.change(Change::Rewind);
        self.direct(|it| *it = Direction { moves, played, ..Direction::default() });
        if has_rule {
            self.dispatch(Msg::Hold(Hold::Forget));
        }
        if let Some(Turn { still, progress }) = turn {
            self.dispatch(Msg::Hold(Hold::Still(still.into())));
            self.change(Change::Progress(progress.into()));
        }
        self.play_moves();
    }

    pub(crate) fn make_move(&self, name: &str) {
        let Some(open) = self.open() else { return };
        if open.is_over() {
            return self.notice(words::OVER);
        }
        if open.direction.moves.len() == challenge::MOVES_MAX {
            return self.notice(words::TOO_MANY);
        }
        self.dispatch(Msg::LookBack(None));
        self.direct(|it| it.moves.push(name.to_owned()));
        match open.direction.phase {
            Phase::Moving => self.engine().send(Request::Hurry),
            _ => self.play_moves(),
        }
    }

    fn play_moves(&self) {
        self.direct(|it| it.phase = Phase::Moving);
        let bench = Bench::new(self);
        spawn_local(async move { bench.finish(bench.play_moves().await).await });
    }

    /// Is called before the visitor changes the cluster or its time. A story then lets time run.
    /// A challenge refuses, and makes the move that consists of this action, if there is one.
    pub(crate) fn may_interfere(&self, action: Option<&Action>) -> bool {
        let Some(open) = self.open().filter(|it| it.direction.phase != Phase::Free) else {
            return true;
        };
        let Some(rules) = &open.task().challenge else {
            self.change(Change::Left);
            // This ends the movement, which would pause time later.
            self.engine().send(Request::Run { id: self.engine().next_id(), millis: 0.0 });
            self.speed(Speed::Rate(1.0));
            return true;
        };
        let lab = self.store.read().lab.clone();
        let is_it = |it: &&Move| match &it.script[..] {
            [Instruction::Act(text)] => {
                open.player.action(&lab, text).is_ok_and(|it| Some(&it) == action)
            }
            _ => false,
        };
        match rules.moves.iter().find(is_it) {
            Some(found) => self.make_move(&found.name),
            None => self.notice(words::ONLY_MOVES),
        }
        false
    }
}

impl Bench {
    /// The open step, unless the visitor has gone on.
    pub(crate) fn open(&self) -> Result<Open, String> {
        self.cluster.control.open().filter(|_| self.cluster.is_current()).ok_or_else(String::new)
    }

    pub(crate) fn prepared(&self, result: Result<Player, String>) {
        self.cluster.control.change(Change::Prepared { attempt: self.cluster.attempt, result });
    }

    /// Replaces a held picture by the present state of the nodes.
    pub(crate) async fn release(&self) -> Result<(), String> {
        // If the engine has ended, the page says so.
        let _ = self.cluster.engine()?.ask_quietly(|id| Request::Frame { id }).await;
        self.open()?;
        self.cluster.control.dispatch(Msg::Hold(Hold::Release));
        Ok(())
    }

    /// Keeps the present state for "Undo".
    async fn keep_turn(&self, moves: usize, progress: &Progress) -> Result<(), String> {
        let still = Still { lab: self.state().await?, call: LatestCall::of(self).await };
        let turn = Box::new(Turn { still, progress: progress.clone() });
        self.open()?;
        self.cluster.control.dispatch(Msg::Hold(Hold::Keep { moves, turn }));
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
        let (control, open) = (&self.cluster.control, self.open()?);
        let Direction { mut played, ref fingerprint, .. } = open.direction;
        let mut game = (open.player.clone(), open.progress.clone());
        if fingerprint.is_empty() || *fingerprint != self.fingerprint().await? {
            game = self.repeat_moves(&open).await?;
        }
        self.shown_ms.set(Some(TURN_MS));
        loop {
            self.open()?;
            control.change(Change::Progress(game.1.clone().into()));
            control.direct(|it| it.played = played);
            let now = self.open()?;
            let Some(name) = now.direction.moves.get(played).filter(|_| !now.is_over()) else {
                control.direct(|it| it.moves.truncate(played));
                if now.is_done() && now.earns_credit() {
                    control.credit(&now);
                }
                return Ok(());
            };
            let refusal = challenge::turn(self, open.task(), &mut game, name).await?;
            if let Some(reason) = refusal {
                control.notice(&words::no_effect(&reason));
            }
            played += 1;
            self.keep_turn(played, &game.1).await?;
        }
    }

    /// Notes the end of a script, and continues with what the visitor has asked for meanwhile.
    pub(crate) async fn finish(&self, result: Result<(), String>) {
        let fingerprint = self.fingerprint().await.unwrap_or_default();
        let (control, Ok(open)) = (&self.cluster.control, self.open()) else { return };
        control.engine().send(Request::Speed(Speed::Paused));
        control.direct(|it| (it.phase, it.fingerprint) = (Phase::Stopped, fingerprint));
        if let Err(reason) = result {
            control.direct(|it| it.fingerprint.clear());
            control.dispatch(Msg::Hold(Hold::Release));
            self.prepared(Err(reason));
        } else if open.direction.skipped > 0 {
            go_to(&open, open.step + open.direction.skipped);
        } else if open.direction.played < open.direction.moves.len() {
            control.play_moves();
        }
    }
}
