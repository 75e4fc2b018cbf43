//! Opens the stops of a story.
//!
//! A story with a recording is shown from that, and its nodes stand still. They catch up only when
//! the reader or a script needs them. Other stories are played by their nodes.

use coracle_lab::protocol::{Nanos, Request, Settings, Speed, StorageKind};
use coracle_lessons::lesson::Step;
use coracle_lessons::play::{Player, story};
use wasm_bindgen_futures::spawn_local;

use super::director::Postponed;
use super::{Bench, Director, Pace, Script};
use crate::dom;
use crate::library::load::{Place, is_foreign, link};
use crate::state::classroom::{Change, Open, Phase, Reached};
use crate::state::guide::GuideMsg;
use crate::state::playback::clip::{ClipPlayer, Control};
use crate::state::playback::held::Hold;
use crate::state::{Msg, PlaybackMsg};
use crate::words::directed as words;

/// The real milliseconds of a movement in a story without a recording.
const MOVEMENT_MS: f64 = 3_000.0;
const POSTPONED_MAX: usize = 100;

impl Director {
    /// Plays the open stop. A recorded one stands at its end if the reader `has_seen_it`.
    pub(crate) fn begin_stop(&self, has_seen_it: bool) {
        let Some(open) = self.open() else { return };
        let bench = Bench::new(self, Script::Directed);
        self.postponed.take();
        self.store.dispatch(Msg::Playing(None));
        self.store.dispatch(Msg::Guide(GuideMsg::Set(None)));
        self.engine.end_replay();
        let recording = self.store.read().playback.recording.clone();
        let Some(recording) = recording.filter(|_| !is_foreign(&open.name)) else {
            self.direct(|it| it.phase = Phase::Moving);
            return spawn_local(async move { bench.finish(bench.play_stop().await).await });
        };
        self.engine.send(Request::Speed(Speed::Paused));
        if !self.store.read().is_alive {
            // `coracle.ready` waits for a cluster, and this one starts fastest.
            let settings =
                Settings { nodes: 1, storage: StorageKind::Memory, ..Settings::default() };
            self.engine.send(Request::Start { settings });
        }
        self.direct(|it| it.phase = Phase::Stopped);
        bench.prepared(Ok(Player::default()));
        let playback = ClipPlayer::new(recording, open.step, self.store.read().view.symbols());
        self.store.dispatch(Hold::Stop(playback.into()));
        if !has_seen_it && !self.store.read().playback.prefers_reduced_motion {
            self.control_stop(Control::Play);
        }
    }

    /// Plays, pauses or scrubs the recording. It returns if the nodes have taken over.
    pub(crate) fn control_stop(&self, control: Control) {
        let is_live = self.store.read().playback.clip().is_none();
        if let Some(open) = self.open().filter(|_| is_live) {
            let part = self.store.read().playback.stop_part;
            self.store.dispatch(Change::Step(open.step));
            self.begin_stop(true);
            self.store.dispatch(Hold::Control(Control::Seek(part)));
        }
        self.store.dispatch(Hold::Control(control));
    }

    /// Goes to the next stop of a story, or to the one before.
    pub(crate) fn turn_page(&self, is_forward: bool) {
        let Some(open) = self.open() else { return };
        // The address changes before the page does.
        let Place::Lesson { step: name, .. } = Place::now() else { return };
        let step = open.lesson.steps.iter().position(|it| it.id == name).unwrap_or(open.step);
        if is_forward && step == open.step && open.direction.phase == Phase::Moving {
            self.direct(|it| it.skipped += 1);
            self.engine.send(Request::Hurry);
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

    /// Returns whether the nodes of a story are behind its picture. `action` is then called when
    /// they have caught up, unless the reader has gone to another stop.
    pub(crate) fn postpones<C: Clone + 'static>(
        &self,
        caller: &C,
        action: impl FnOnce(&C) + 'static,
    ) -> bool {
        let is_behind = {
            let state = self.store.read();
            let is_played = state.classroom.is_story() && state.classroom.phase() == Phase::Moving;
            state.playback.clip().is_some() || is_played && state.classroom.is_preparing()
        };
        if is_behind {
            let caller = caller.clone();
            self.postpone(Box::new(move || action(&caller)));
        }
        is_behind
    }

    fn postpone(&self, action: Postponed) {
        if self.postponed.borrow().len() == POSTPONED_MAX {
            return self.store.notice(words::TOO_MANY_WAIT);
        }
        self.postponed.borrow_mut().push(action);
        self.store.dispatch(Hold::Await);
        let bench = Bench::new(self, Script::Directed);
        spawn_local(async move {
            let director = &bench.director;
            if bench.catch_up().await.is_ok() {
                director.postponed.take().into_iter().for_each(|action| action());
            }
        });
    }

    /// Gives a script of `window.coracle` the nodes at the end of the recorded stop. If the script
    /// only reads, the recording plays on.
    pub(crate) async fn catch_up_for_script(&self, only_reads: bool) {
        while self.store.read().playback.clip().is_some() {
            if !only_reads {
                self.control_stop(Control::Seek(1.0));
                self.store.dispatch(Hold::Await);
            }
            if Bench::new(self, Script::Directed).catch_up().await.is_ok() {
                return;
            }
        }
    }

    /// The laboratory needs live nodes. It is called before each repaint.
    pub(crate) fn catch_up_for_laboratory(&self) {
        let is_needed = {
            let state = self.store.read();
            !state.is_focused() && state.playback.clip().is_some() && !state.playback.awaits_nodes()
        };
        if is_needed {
            self.store.dispatch(Hold::Control(Control::Seek(1.0)));
            self.postpone(Box::new(|| {}));
        }
    }
}

pub(crate) fn go_to(open: &Open, step: usize) {
    let steps = &open.lesson.steps;
    dom::address::go(&link(&open.name, &steps[step.min(steps.len() - 1)].id));
}

impl Bench {
    async fn play_stop(&self) -> Result<(), String> {
        let open = self.open()?;
        let player = self.reach_beginning(&open).await?;
        self.director.store.dispatch(PlaybackMsg::LookBack(None));
        self.prepared(Ok(player.clone()));
        self.pace.set(Pace::Within(MOVEMENT_MS));
        self.reach_end(&open, player).await
    }

    /// Brings the nodes to the end of the recorded stop. If an action waits, brings them to the
    /// moment that is shown instead, and shows them. Callers take turns.
    async fn catch_up(&self) -> Result<(), String> {
        let director = &self.director;
        while self.open()?.direction.is_catching_up
            || director.store.read().classroom.is_preparing()
        {
            let _ = director.store.next_change().await;
        }
        let is_awaited = director.store.read().playback.awaits_nodes();
        let until = match director.store.read().playback.clip() {
            Some(playback) => (is_awaited && playback.part() < 1.0).then(|| playback.time()),
            None => return Ok(()),
        };
        director.direct(|it| it.is_catching_up = true);
        let result = self.reach(until).await;
        if is_awaited || result.is_err() {
            self.release().await?;
        }
        self.open()?;
        director.direct(|it| it.is_catching_up = false);
        result.inspect_err(|reason| self.prepared(Err(reason.clone())))
    }

    /// Brings the nodes to this time of the open stop, or to its end.
    async fn reach(&self, until: Option<Nanos>) -> Result<(), String> {
        let open = self.open()?;
        if until.is_none() && self.reached(&open).await?.is_some_and(|it| it.step == open.step) {
            return Ok(());
        }
        let player = self.reach_beginning(&open).await?;
        self.until.set(until);
        let result = self.reach_end(&open, player).await;
        let has_arrived = until.is_some() && self.until.take().is_none();
        if has_arrived { Ok(()) } else { result }
    }

    /// Where the nodes stand, unless something else has changed them since.
    async fn reached(&self, open: &Open) -> Result<Option<Reached>, String> {
        let reached = self.director.store.read().classroom.reached.clone();
        let Some(reached) = reached.filter(|it| it.lesson == open.lesson) else { return Ok(None) };
        Ok((reached.fingerprint == self.fingerprint().await?).then_some(reached))
    }

    async fn reach_beginning(&self, open: &Open) -> Result<Player, String> {
        let steps = &open.lesson.steps[..=open.step];
        let continues = |step: &Step| step.task.stop.as_ref().is_some_and(|stop| !stop.is_first);
        let is_on_the_way =
            |it: &Reached| it.step < open.step && steps[it.step + 1..].iter().all(continues);
        let player = match self.reached(open).await?.filter(is_on_the_way) {
            Some(Reached { step, mut player, .. }) => {
                for step in &steps[step + 1..open.step] {
                    story::play(self, &mut player, &step.task).await?;
                }
                player
            }
            None => story::prepare(self, steps).await?,
        };
        self.open()?;
        self.director.store.dispatch(Msg::ClearRuns);
        Ok(player)
    }

    async fn reach_end(&self, open: &Open, mut player: Player) -> Result<(), String> {
        story::play(self, &mut player, open.task()).await?;
        let fingerprint = self.fingerprint().await?;
        self.prepared(Ok(player.clone()));
        let reached = Reached { lesson: open.lesson.clone(), step: open.step, fingerprint, player };
        self.director.store.dispatch(Change::Reached(reached.into()));
        Ok(())
    }
}
