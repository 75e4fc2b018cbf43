//! The cluster and the terminal on which the site plays lesson scripts.

use std::cell::Cell;
use std::mem;
use std::pin::pin;

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{
    Action, Lab, LabResponse, LessonMode, MILLISECOND, Nanos, NodeNumber, Request, Settings, Speed,
};
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::{Laboratory, story};
use coracle_lessons::script::Command;
use futures_util::future::{Either, select};

use super::Director;
use crate::client::Engine;
use crate::state::typed_command::{TypedCommand, commands_after};
use crate::state::{Msg, PlaybackMsg};

/// The slowest playback rate, at which a 40 ms message takes about a second.
const PLAYBACK_RATE_MIN: f64 = 0.04;

/// How fast a script is played.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Pace {
    Full,
    /// Each `run` takes this many wall-clock milliseconds.
    FixedDuration(f64),
    /// At the visitor's speed, with short runs in slow motion.
    Scenario,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ScriptKind {
    /// The setup script of a step that the caller has already begun.
    Step,
    /// The script of a story, a challenge or a lesson check, which may restart its cluster.
    Directed,
    Scenario,
}

/// A script's handle to the cluster. Its calls fail once the visitor has switched to another step
/// or experiment, so that an unfinished script cannot change the new cluster.
pub(crate) struct ScriptCluster {
    pub(crate) director: Director,
    kind: ScriptKind,
    pub(crate) attempt: u32,
    pub(crate) pace: Cell<Pace>,
    /// An optional deadline. A `run` that reaches it clears it, and aborts the script with an empty
    /// error.
    pub(crate) deadline: Cell<Option<Nanos>>,
}

fn current_attempt(director: &Director, script: ScriptKind) -> u32 {
    let state = director.store.read();
    if script == ScriptKind::Scenario { state.attempt } else { state.classroom.attempt }
}

impl ScriptCluster {
    pub(crate) fn new(director: &Director, kind: ScriptKind) -> ScriptCluster {
        let (attempt, director) = (current_attempt(director, kind), director.clone());
        ScriptCluster { director, kind, attempt, pace: Pace::Full.into(), deadline: None.into() }
    }

    pub(crate) fn is_current(&self) -> bool {
        self.attempt == current_attempt(&self.director, self.kind)
    }

    pub(crate) fn engine(&self) -> Result<&Engine, String> {
        self.is_current().then_some(&self.director.engine).ok_or_else(String::new)
    }

    /// Runs a setup script, and draws only its result. Each of its instructions is a round trip
    /// through this thread, and would otherwise wait for the previous one to be rendered.
    pub(crate) async fn without_drawing<T>(&self, setup: impl Future<Output = T>) -> T {
        let store = &self.director.store;
        let superseded = pin!(async {
            while self.is_current() {
                _ = store.next_change().await;
            }
        });
        let setup = pin!(setup);
        match store.hold_drawing(select(setup, superseded)).await {
            Either::Left((result, _)) => result,
            Either::Right(((), setup)) => setup.await,
        }
    }

    /// The trace hash and the virtual time, which together identify the run so far.
    pub(crate) async fn fingerprint(&self) -> Result<String, String> {
        match self.engine()?.request_quietly(|id| Request::TraceHash { id }).await? {
            LabResponse::Text(hash) => Ok(format!("{hash} {}", self.state().await?.time)),
            _ => Err(String::new()),
        }
    }

    async fn play(&self, millis: u32, rate: Option<f64>) -> Result<(), String> {
        if let Some(until) = self.deadline.get() {
            let left = until.saturating_sub(self.state().await?.time) / MILLISECOND;
            if left < millis.into() {
                self.fast_forward(left as u32).await?;
                self.deadline.set(None);
                return Err(String::new());
            }
        }
        let is_skipped = {
            let state = self.director.store.read();
            state.playback.prefers_reduced_motion
                || state.classroom.lesson().is_some_and(|open| open.script_state.skipped_stops > 0)
        };
        let Some(rate) = rate.filter(|_| !is_skipped) else {
            return self.fast_forward(millis).await;
        };
        self.play_at(millis, Speed::Rate(rate.max(PLAYBACK_RATE_MIN))).await
    }

    /// Plays `millis` of virtual time at `rate` times the visitor's speed, and waits while the
    /// visitor has paused.
    async fn play_scenario(&self, millis: u32, rate: f64) -> Result<(), String> {
        let store = &self.director.store;
        let speed = || match store.read().playback.speed {
            Speed::Rate(own) => Speed::Rate(own * rate),
            other => other,
        };
        while speed() == Speed::Paused && self.is_current() {
            let _ = store.next_change().await;
        }
        let mut shown = speed();
        let mut run = pin!(self.play_at(millis, shown));
        loop {
            if let Either::Left((result, _)) = select(&mut run, store.next_change()).await {
                return result;
            }
            // `EngineDriver` already sends pause requests. Repeating one here would cancel a single
            // step.
            if mem::replace(&mut shown, speed()) != shown && shown != Speed::Paused {
                self.engine()?.send(Request::ShowSpeed(shown));
            }
        }
    }

    async fn fast_forward(&self, millis: u32) -> Result<(), String> {
        self.engine()?
            .request_quietly(|id| Request::Run { id, millis: millis.into() })
            .await
            .map(drop)
    }

    async fn play_at(&self, millis: u32, speed: Speed) -> Result<(), String> {
        let show = |id| Request::Show { id, millis: millis.into(), speed };
        self.engine()?.request_quietly(show).await.map(drop)
    }
}

impl Laboratory for ScriptCluster {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        let engine = self.engine()?;
        if self.kind == ScriptKind::Directed {
            self.director.update_script(|it| it.has_restarted = true);
            self.director.store.dispatch(Msg::NewExperiment);
            self.director.store.dispatch(Msg::ClearRuns);
        }
        engine.send(Request::Speed(Speed::Paused));
        if self.kind != ScriptKind::Scenario {
            engine.send(Request::Lesson(LessonMode::Running));
        }
        engine.send(Request::Start { settings });
        Ok(())
    }

    async fn state(&self) -> Result<Lab, String> {
        match self.engine()?.request_quietly(|id| Request::State { id }).await? {
            LabResponse::State(lab) => Ok(*lab),
            _ => Err(String::new()),
        }
    }

    async fn query(&self, look: Query) -> Result<QueryResult, String> {
        self.engine()?.query_all(&[look]).await.pop().unwrap_or_else(|| Err(String::new()))
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.engine()?.request_quietly(|id| Request::Act { id, action }).await.map(drop)
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        match self.pace.get() {
            Pace::Full => self.play(millis, None).await,
            Pace::FixedDuration(real) => self.play(millis, Some(f64::from(millis) / real)).await,
            Pace::Scenario => {
                self.play_scenario(millis, story::scenario_playback_speed(millis)).await
            }
        }
    }

    async fn run_between_polls(&self, millis: u32) -> Result<(), String> {
        match self.pace.get() {
            Pace::Scenario => self.play_scenario(millis, 1.0).await,
            pace => self.play(millis, (pace != Pace::Full).then_some(1.0)).await,
        }
    }

    /// Runs a command without showing it in the terminal, and returns its standard output.
    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let input = command.input.iter().map(|line| format!("{line}\n")).collect::<String>();
        let (_, printed, _) = self.engine()?.exec_with(&command.line, node, &input, None).await?;
        Ok(printed)
    }
}

impl Terminal for ScriptCluster {
    type Run = TypedCommand;

    fn start_command(&self, command: &Command, node: Option<NodeNumber>) {
        if self.is_current() {
            self.director.store.dispatch(PlaybackMsg::Rewind(None));
            self.director.driver.begin_command(&command.line, node, &command.input);
        }
    }

    fn interrupt(&self, id: u64) {
        if let Ok(engine) = self.engine() {
            engine.send(Request::Interrupt { id });
        }
    }

    fn executed_commands(&self) -> Vec<TypedCommand> {
        commands_after(&self.director.store.read().runs, 0)
    }
}
