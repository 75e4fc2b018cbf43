//! Directs the cluster in stories and challenges, where time passes only during a script.
//!
//! Before it continues, it compares the run with the one that its last script has left. If
//! anything else has changed the cluster, it plays all scripts again on a new one.

use coracle_lab::protocol::{Action, Request, Speed};
use coracle_lessons::lesson::Move;
use coracle_lessons::play::{challenge, story};
use coracle_lessons::script::Instruction;
use wasm_bindgen_futures::spawn_local;

use super::bench::Bench;
use super::load::{Place, link};
use super::state::{Change, Open};
use crate::dom;
use crate::hooks::Visitor;
use crate::state::Msg;
use crate::words::directed as words;

/// The real milliseconds of a movement in a story, and of a turn.
const MOVEMENT_MS: f64 = 3_000.0;
const TURN_MS: f64 = 1_500.0;
/// The terminal keeps no more commands.
pub(super) const MOVES_MAX: usize = 100;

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
    pub(super) phase: Phase,
    /// Of the run at the end of the last script.
    fingerprint: String,
    /// How often the reader has asked for the next stop during the movement.
    pub(super) skipped: usize,
    /// The chosen moves, and how many of them are played.
    pub(super) moves: Vec<String>,
    played: usize,
    /// Whether the rule is on that the challenge switches off.
    pub(super) has_rule: bool,
}

impl Visitor {
    fn open(&self) -> Option<Open> {
        self.store.read().classroom.lesson().cloned()
    }

    fn direct(&self, change: impl FnOnce(&mut Direction)) {
        let Some(Open { mut direction, .. }) = self.open() else { return };
        change(&mut direction);
        self.change(Change::Direction(direction));
    }

    /// Plays the open stop of a story. `before` is the step that was open until now.
    pub(super) fn begin_stop(&self, before: Option<Open>) {
        self.direct(|it| it.phase = Phase::Moving);
        let bench = Bench::new(self);
        spawn_local(async move { bench.finish(bench.play_stop(before).await).await });
    }

    /// Goes to the next stop of a story, or to the one before.
    pub(super) fn turn_page(&self, is_forward: bool) {
        let Some(open) = self.open() else { return };
        // The address changes before the page does.
        let Place::Lesson { step: name, .. } = Place::now() else { return };
        let step = open.lesson.steps.iter().position(|it| it.id == name).unwrap_or(open.step);
        if is_forward && step == open.step && open.direction.phase == Phase::Moving {
            self.direct(|it| it.skipped += 1);
            self.engine().send(Request::Hurry);
        } else {
            go_to(&open, if is_forward { step + 1 } else { step.saturating_sub(1) });
        }
    }

    /// Returns whether the key has this function. Presenters send PageUp and PageDown.
    pub(crate) fn turn_page_by_key(&self, key: &str) -> bool {
        let is_forward = matches!(key, "ArrowRight" | "PageDown" | " ");
        let is_story = self.store.read().classroom.is_story() && self.store.read().is_focused();
        let turns = is_story && (is_forward || matches!(key, "ArrowLeft" | "PageUp"));
        if turns {
            self.turn_page(is_forward);
        }
        turns
    }

    /// Begins the open challenge with these moves. With `is_shown`, the learner sees each turn.
    pub(super) fn replay(&self, moves: Vec<String>, has_rule: bool, is_shown: bool) {
        self.change(Change::Rewind);
        self.direct(|it| *it = Direction { moves, has_rule, ..Direction::default() });
        self.play_moves(is_shown);
    }

    pub(super) fn make_move(&self, name: &str) {
        let Some(open) = self.open().filter(|open| !open.is_over()) else { return };
        if open.direction.moves.len() == MOVES_MAX {
            return self.notice(words::TOO_MANY);
        }
        self.dispatch(Msg::LookBack(None));
        self.direct(|it| it.moves.push(name.to_owned()));
        match open.direction.phase {
            Phase::Moving => self.engine().send(Request::Hurry),
            _ => self.play_moves(true),
        }
    }

    fn play_moves(&self, is_shown: bool) {
        self.direct(|it| it.phase = Phase::Moving);
        let bench = Bench::new(self);
        spawn_local(async move { bench.finish(bench.play_moves(is_shown).await).await });
    }

    /// Is called before the visitor changes the cluster or its time. A story then lets time run.
    /// A challenge refuses, and makes the move that consists of this action, if there is one.
    pub(crate) fn may_interfere(&self, action: Option<&Action>) -> bool {
        let Some(open) = self.open().filter(|it| it.direction.phase != Phase::Free) else {
            return true;
        };
        let Some(rules) = &open.task().challenge else {
            if self.store.read().classroom.is_preparing() {
                return false;
            }
            self.change(Change::Left);
            // This ends the movement, which would pause time later.
            self.engine().send(Request::Run { id: self.engine().next_id(), millis: 0.0 });
            self.speed(Speed::Rate(1.0));
            return true;
        };
        let lab = self.store.read().present().clone();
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

fn go_to(open: &Open, step: usize) {
    let steps = &open.lesson.steps;
    dom::address::go(&link(&open.name, &steps[step.min(steps.len() - 1)].id));
}

impl Bench {
    /// The open step, unless the visitor has gone on.
    fn open(&self) -> Result<Open, String> {
        self.cluster.visitor.open().filter(|_| self.cluster.is_current()).ok_or_else(String::new)
    }

    async fn play_stop(&self, before: Option<Open>) -> Result<(), String> {
        let (visitor, open) = (&self.cluster.visitor, self.open()?);
        let continues = open.task().stop.as_ref().is_some_and(|stop| !stop.is_first);
        let before =
            before.filter(|it| continues && it.step + 1 == open.step && it.lesson == open.lesson);
        let mut player = match before {
            Some(it) if it.direction.fingerprint == self.fingerprint().await? => it.player,
            _ => story::prepare(self, &open.lesson.steps[..=open.step]).await?,
        };
        self.open()?;
        visitor.dispatch(Msg::LookBack(None));
        visitor.dispatch(Msg::ClearRuns);
        visitor
            .change(Change::Prepared { attempt: self.cluster.attempt, result: Ok(player.clone()) });
        self.shown_ms.set(Some(MOVEMENT_MS));
        story::play(self, &mut player, open.task()).await?;
        visitor.change(Change::Prepared { attempt: self.cluster.attempt, result: Ok(player) });
        Ok(())
    }

    async fn play_moves(&self, is_shown: bool) -> Result<(), String> {
        let (visitor, open) = (&self.cluster.visitor, self.open()?);
        let Direction { mut played, has_rule, ref fingerprint, .. } = open.direction;
        let mut game = (open.player.clone(), open.progress.clone());
        if fingerprint.is_empty() || *fingerprint != self.fingerprint().await? {
            (game, played) = (challenge::prepare(self, open.task(), has_rule).await?, 0);
            visitor.change(Change::Prepared {
                attempt: self.cluster.attempt,
                result: Ok(game.0.clone()),
            });
        }
        loop {
            self.open()?;
            visitor.change(Change::Progress(game.1.clone().into()));
            visitor.direct(|it| it.played = played);
            let now = self.open()?;
            let Some(name) = now.direction.moves.get(played).filter(|_| !now.is_over()) else {
                visitor.direct(|it| it.moves.truncate(played));
                if now.is_done() && now.earns_credit() {
                    visitor.credit(&now);
                }
                return Ok(());
            };
            let is_shown = is_shown && played >= open.direction.played;
            self.shown_ms.set(is_shown.then_some(TURN_MS));
            let refusal = challenge::turn(self, open.task(), &mut game, name).await?;
            if let Some(reason) = refusal.filter(|_| is_shown) {
                visitor.notice(&words::no_effect(&reason));
            }
            played += 1;
        }
    }

    /// Notes the end of a script, and continues with what the visitor has asked for meanwhile.
    async fn finish(&self, result: Result<(), String>) {
        let fingerprint = self.fingerprint().await.unwrap_or_default();
        let (visitor, Ok(open)) = (&self.cluster.visitor, self.open()) else { return };
        visitor.engine().send(Request::Speed(Speed::Paused));
        visitor.direct(|it| (it.phase, it.fingerprint) = (Phase::Stopped, fingerprint));
        if let Err(reason) = result {
            visitor.direct(|it| it.fingerprint.clear());
            visitor.change(Change::Prepared { attempt: self.cluster.attempt, result: Err(reason) });
        } else if open.direction.skipped > 0 {
            go_to(&open, open.step + open.direction.skipped);
        } else if open.direction.played < open.direction.moves.len() {
            visitor.play_moves(true);
        }
    }
}
