//! Opens and plays a story's stops, which are its steps.
//!
//! A story with a recording is played from that recording, while its nodes stay paused. They catch
//! up only when the reader or a script needs them. A story without a recording runs on live nodes.

use coracle_lab::protocol::{Nanos, Request, Settings, Speed, StorageKind};
use coracle_lessons::lesson::Step;
use coracle_lessons::play::{ScriptPlayer, story};
use wasm_bindgen_futures::spawn_local;

use super::director::DeferredAction;
use super::{Director, Pace, ScriptCluster, ScriptKind};
use crate::dom;
use crate::library::load::{Route, is_external, link};
use crate::state::classroom::{ClassroomMsg, OpenLesson, ReachedStop, ScriptPhase};
use crate::state::guide::GuideMsg;
use crate::state::playback::clip::{ClipCommand, ClipPlayer};
use crate::state::playback::pinned::PinMsg;
use crate::state::{Msg, PlaybackMsg};
use crate::strings::stories;

/// The wall-clock duration of a stop's animation in a story without a recording, in milliseconds.
const ANIMATION_MS: f64 = 3_000.0;
const DEFERRED_ACTIONS_MAX: usize = 100;

impl Director {
    /// Plays the open stop. A recorded stop jumps to its end if the reader `has_seen_it`.
    pub(crate) fn begin_stop(&self, has_seen_it: bool) {
        let Some(open) = self.open_lesson() else { return };
        let cluster = ScriptCluster::new(self, ScriptKind::Directed);
        self.deferred.take();
        self.store.dispatch(Msg::RunningPreset(None));
        self.store.dispatch(Msg::Guide(GuideMsg::Set(None)));
        self.engine.end_replay();
        let recording = self.store.read().playback.recording.clone();
        let Some(recording) = recording.filter(|_| !is_external(&open.name)) else {
            self.update_script(|it| it.phase = ScriptPhase::Playing);
            return spawn_local(async move { cluster.finish(cluster.play_stop().await).await });
        };
        self.engine.send(Request::Speed(Speed::Paused));
        if !self.store.read().has_frame {
            // Start a single-node cluster: `coracle.ready` needs some cluster to resolve, and one
            // node starts fastest.
            let settings =
                Settings { nodes: 1, storage: StorageKind::Memory, ..Settings::default() };
            self.engine.send(Request::Start { settings });
        }
        self.update_script(|it| it.phase = ScriptPhase::Stopped);
        cluster.report_prepared(Ok(ScriptPlayer::default()));
        let playback = ClipPlayer::new(recording, open.step, self.store.read().view.symbols());
        self.store.dispatch(PinMsg::ShowStop(playback.into()));
        if !has_seen_it && !self.store.read().playback.prefers_reduced_motion {
            self.control_recording(ClipCommand::Play);
        }
    }

    /// Plays, pauses or seeks the recording. If the live nodes have taken over, switches back to
    /// the recording first.
    pub(crate) fn control_recording(&self, control: ClipCommand) {
        let is_live = self.store.read().playback.clip().is_none();
        if let Some(open) = self.open_lesson().filter(|_| is_live) {
            let part = self.store.read().playback.stop_position;
            self.store.dispatch(ClassroomMsg::Step(open.step));
            self.begin_stop(true);
            self.store.dispatch(PinMsg::Clip(ClipCommand::Seek(part)));
        }
        self.store.dispatch(PinMsg::Clip(control));
    }

    /// Goes to the next or the previous stop of a story.
    pub(crate) fn switch_stop(&self, is_forward: bool) {
        let Some(open) = self.open_lesson() else { return };
        // Read the stop from the URL, which changes before the state does.
        let Route::Lesson { step: name, .. } = Route::current() else { return };
        let step = open.lesson.steps.iter().position(|it| it.id == name).unwrap_or(open.step);
        if is_forward && step == open.step && open.script_state.phase == ScriptPhase::Playing {
            self.update_script(|it| it.skipped_stops += 1);
            self.engine.send(Request::Hurry);
        } else {
            go_to_step(&open, if is_forward { step + 1 } else { step.saturating_sub(1) });
        }
    }

    /// Switches stops for the arrow keys, Space, and the PageUp and PageDown that presentation
    /// remotes send. Returns whether the key was handled.
    pub(crate) fn switch_stop_by_key(&self, key: &str) -> bool {
        let is_forward = matches!(key, "ArrowRight" | "PageDown" | " ");
        let is_story = self.store.read().classroom.is_story() && self.store.read().is_focused();
        let turns = is_story && (is_forward || matches!(key, "ArrowLeft" | "PageUp"));
        if turns {
            self.switch_stop(is_forward);
        }
        turns
    }

    /// If a story's nodes lag behind the displayed recording, defers `action` until they have
    /// caught up, and returns true. The action is dropped if the reader moves to another stop.
    pub(crate) fn defer_if_behind<C: Clone + 'static>(
        &self,
        caller: &C,
        action: impl FnOnce(&C) + 'static,
    ) -> bool {
        let is_behind = {
            let state = self.store.read();
            let is_played =
                state.classroom.is_story() && state.classroom.phase() == ScriptPhase::Playing;
            state.playback.clip().is_some() || is_played && state.classroom.is_preparing()
        };
        if is_behind {
            let caller = caller.clone();
            self.defer(Box::new(move || action(&caller)));
        }
        is_behind
    }

    fn defer(&self, action: DeferredAction) {
        if self.deferred.borrow().len() == DEFERRED_ACTIONS_MAX {
            return self.store.show_notice(stories::QUEUE_FULL);
        }
        self.deferred.borrow_mut().push(action);
        self.store.dispatch(PinMsg::AwaitEngine);
        let cluster = ScriptCluster::new(self, ScriptKind::Directed);
        spawn_local(async move {
            let director = &cluster.director;
            if cluster.catch_up().await.is_ok() {
                director.deferred.take().into_iter().for_each(|action| action());
            }
        });
    }

    /// Advances the nodes to the end of the recorded stop, for a `window.coracle` script. If the
    /// script only reads, the recording keeps playing.
    pub(crate) async fn catch_up_for_script(&self, is_read_only: bool) {
        while self.store.read().playback.clip().is_some() {
            if !is_read_only {
                self.control_recording(ClipCommand::Seek(1.0));
                self.store.dispatch(PinMsg::AwaitEngine);
            }
            if ScriptCluster::new(self, ScriptKind::Directed).catch_up().await.is_ok() {
                return;
            }
        }
    }

    /// Makes the nodes catch up when a story is opened in the laboratory, which needs live nodes.
    /// Called before each repaint.
    pub(crate) fn catch_up_for_laboratory(&self) {
        let is_needed = {
            let state = self.store.read();
            !state.is_focused()
                && state.playback.clip().is_some()
                && !state.playback.has_deferred_action()
        };
        if is_needed {
            self.store.dispatch(PinMsg::Clip(ClipCommand::Seek(1.0)));
            self.defer(Box::new(|| {}));
        }
    }
}

pub(crate) fn go_to_step(open: &OpenLesson, step: usize) {
    let steps = &open.lesson.steps;
    dom::url::set_fragment(&link(&open.name, &steps[step.min(steps.len() - 1)].id));
}

impl ScriptCluster {
    async fn play_stop(&self) -> Result<(), String> {
        let open = self.open_lesson()?;
        let player = self.advance_to_start(&open).await?;
        self.director.store.dispatch(PlaybackMsg::Rewind(None));
        self.report_prepared(Ok(player.clone()));
        self.pace.set(Pace::FixedDuration(ANIMATION_MS));
        self.advance_to_end(&open, player).await
    }

    /// Advances the nodes to the end of the recorded stop. If an action is deferred, advances them
    /// to the displayed time instead, and shows them. Concurrent calls are serialized.
    async fn catch_up(&self) -> Result<(), String> {
        let director = &self.director;
        while self.open_lesson()?.script_state.is_catching_up
            || director.store.read().classroom.is_preparing()
        {
            let _ = director.store.next_change().await;
        }
        let is_awaited = director.store.read().playback.has_deferred_action();
        let until = match director.store.read().playback.clip() {
            Some(playback) => {
                (is_awaited && playback.fraction_played() < 1.0).then(|| playback.time())
            }
            None => return Ok(()),
        };
        director.update_script(|it| it.is_catching_up = true);
        let result = self.advance_to(until).await;
        if is_awaited || result.is_err() {
            self.unpin().await?;
        }
        self.open_lesson()?;
        director.update_script(|it| it.is_catching_up = false);
        result.inspect_err(|reason| self.report_prepared(Err(reason.clone())))
    }

    /// Advances the nodes to `until` within the open stop, or to its end.
    async fn advance_to(&self, until: Option<Nanos>) -> Result<(), String> {
        let open = self.open_lesson()?;
        if until.is_none()
            && self.last_reached_stop(&open).await?.is_some_and(|it| it.step == open.step)
        {
            return Ok(());
        }
        let player = self.advance_to_start(&open).await?;
        self.deadline.set(until);
        let result = self.advance_to_end(&open, player).await;
        let has_arrived = until.is_some() && self.deadline.take().is_none();
        if has_arrived { Ok(()) } else { result }
    }

    /// The last stop that the nodes reached, unless something else has changed them since.
    async fn last_reached_stop(&self, open: &OpenLesson) -> Result<Option<ReachedStop>, String> {
        let reached = self.director.store.read().classroom.reached_stop.clone();
        let Some(reached) = reached.filter(|it| it.lesson == open.lesson) else { return Ok(None) };
        Ok((reached.fingerprint == self.fingerprint().await?).then_some(reached))
    }

    async fn advance_to_start(&self, open: &OpenLesson) -> Result<ScriptPlayer, String> {
        let steps = &open.lesson.steps[..=open.step];
        let continues = |step: &Step| step.task.stop.as_ref().is_some_and(|stop| !stop.is_first);
        let is_on_the_way =
            |it: &ReachedStop| it.step < open.step && steps[it.step + 1..].iter().all(continues);
        let player = match self.last_reached_stop(open).await?.filter(is_on_the_way) {
            Some(ReachedStop { step, mut player, .. }) => {
                for step in &steps[step + 1..open.step] {
                    story::play(self, &mut player, &step.task).await?;
                }
                player
            }
            None => story::prepare(self, steps).await?,
        };
        self.open_lesson()?;
        self.director.store.dispatch(Msg::ClearRuns);
        Ok(player)
    }

    async fn advance_to_end(
        &self,
        open: &OpenLesson,
        mut player: ScriptPlayer,
    ) -> Result<(), String> {
        story::play(self, &mut player, open.task()).await?;
        let fingerprint = self.fingerprint().await?;
        self.report_prepared(Ok(player.clone()));
        let reached =
            ReachedStop { lesson: open.lesson.clone(), step: open.step, fingerprint, player };
        self.director.store.dispatch(ClassroomMsg::ReachedStop(reached.into()));
        Ok(())
    }
}
