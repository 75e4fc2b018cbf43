//! The cluster and the terminal on which the page plays scripts.

use std::cell::Cell;
use std::mem;
use std::pin::pin;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{
    Action, Answer, Lab, LessonMode, MILLISECOND, Nanos, NodeNumber, Request, Settings, Speed,
};
use coracle_lessons::play::check::Terminal;
use coracle_lessons::play::{Laboratory, story};
use coracle_lessons::script::Command;
use futures_util::future::{Either, select};

use super::Director;
use crate::client::Engine;
use crate::state::typed::{Typed, typed};
use crate::state::{Msg, PlaybackMsg};

/// A message of 40 ms takes about a second at this speed.
const SLOWEST: f64 = 0.04;

/// How fast a script is played.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Pace {
    Full,
    /// Each `run` takes this many real milliseconds.
    Within(f64),
    /// At the visitor's speed, with short runs in slow motion.
    Scenario,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Script {
    /// The preparation of a step, which the caller has already begun.
    Step,
    /// A story, a challenge or a check, which may start its cluster again.
    Directed,
    Scenario,
}

/// Its calls fail when the visitor has gone on to another step or experiment, so that an unfinished
/// script does not change that cluster.
pub(crate) struct Bench {
    pub(crate) director: Director,
    script: Script,
    pub(crate) attempt: u32,
    pub(crate) pace: Cell<Pace>,
    /// A `run` that reaches this time clears it, and ends its script there with an empty error.
    pub(crate) until: Cell<Option<Nanos>>,
}

fn attempt(director: &Director, script: Script) -> u32 {
    let state = director.store.read();
    if script == Script::Scenario { state.attempt } else { state.classroom.attempt }
}

impl Bench {
    pub(crate) fn new(director: &Director, script: Script) -> Bench {
        let (attempt, director) = (attempt(director, script), director.clone());
        Bench { director, script, attempt, pace: Pace::Full.into(), until: None.into() }
    }

    pub(crate) fn is_current(&self) -> bool {
        self.attempt == attempt(&self.director, self.script)
    }

    pub(crate) fn engine(&self) -> Result<&Engine, String> {
        self.is_current().then_some(&self.director.engine).ok_or_else(String::new)
    }

    /// Identifies the run so far, and its time.
    pub(crate) async fn fingerprint(&self) -> Result<String, String> {
        match self.engine()?.ask_quietly(|id| Request::TraceHash { id }).await? {
            Answer::Text(hash) => Ok(format!("{hash} {}", self.state().await?.time)),
            _ => Err(String::new()),
        }
    }

    async fn show(&self, millis: u32, rate: Option<f64>) -> Result<(), String> {
        if let Some(until) = self.until.get() {
            let left = until.saturating_sub(self.state().await?.time) / MILLISECOND;
            if left < millis.into() {
                self.hurry(left as u32).await?;
                self.until.set(None);
                return Err(String::new());
            }
        }
        let is_skipped = {
            let state = self.director.store.read();
            state.playback.prefers_reduced_motion
                || state.classroom.lesson().is_some_and(|open| open.direction.skipped > 0)
        };
        let Some(rate) = rate.filter(|_| !is_skipped) else {
            return self.hurry(millis).await;
        };
        self.show_at(millis, Speed::Rate(rate.max(SLOWEST))).await
    }

    /// Multiplies `rate` by the visitor's speed, and waits while that is a pause.
    async fn show_scenario(&self, millis: u32, rate: f64) -> Result<(), String> {
        let store = &self.director.store;
        let speed = || match store.read().playback.speed {
            Speed::Rate(own) => Speed::Rate(own * rate),
            other => other,
        };
        while speed() == Speed::Paused && self.is_current() {
            let _ = store.next_change().await;
        }
        let mut shown = speed();
        let mut run = pin!(self.show_at(millis, shown));
        loop {
            if let Either::Left((result, _)) = select(&mut run, store.next_change()).await {
                return result;
            }
            // The driver sends pauses. Repeating one here would cancel a single step.
            if mem::replace(&mut shown, speed()) != shown && shown != Speed::Paused {
                self.engine()?.send(Request::ShowSpeed(shown));
            }
        }
    }

    async fn hurry(&self, millis: u32) -> Result<(), String> {
        self.engine()?.ask_quietly(|id| Request::Run { id, millis: millis.into() }).await.map(drop)
    }

    async fn show_at(&self, millis: u32, speed: Speed) -> Result<(), String> {
        let show = |id| Request::Show { id, millis: millis.into(), speed };
        self.engine()?.ask_quietly(show).await.map(drop)
    }
}

impl Laboratory for Bench {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        let engine = self.engine()?;
        if self.script == Script::Directed {
            self.director.direct(|it| it.has_restarted = true);
            self.director.store.dispatch(Msg::Restarted);
            self.director.store.dispatch(Msg::ClearRuns);
        }
        engine.send(Request::Speed(Speed::Paused));
        if self.script != Script::Scenario {
            engine.send(Request::Lesson(LessonMode::Running));
        }
        engine.send(Request::Start { settings });
        Ok(())
    }

    async fn state(&self) -> Result<Lab, String> {
        match self.engine()?.ask_quietly(|id| Request::State { id }).await? {
            Answer::State(lab) => Ok(*lab),
            _ => Err(String::new()),
        }
    }

    async fn look(&self, look: Look) -> Result<Seen, String> {
        self.engine()?.looks(&[look]).await.pop().unwrap_or_else(|| Err(String::new()))
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.engine()?.ask_quietly(|id| Request::Act { id, action }).await.map(drop)
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        match self.pace.get() {
            Pace::Full => self.show(millis, None).await,
            Pace::Within(real) => self.show(millis, Some(f64::from(millis) / real)).await,
            Pace::Scenario => self.show_scenario(millis, story::scenario_rate(millis)).await,
        }
    }

    async fn stride(&self, millis: u32) -> Result<(), String> {
        match self.pace.get() {
            Pace::Scenario => self.show_scenario(millis, 1.0).await,
            pace => self.show(millis, (pace != Pace::Full).then_some(1.0)).await,
        }
    }

    /// The terminal does not show this command.
    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let input = command.input.iter().map(|line| format!("{line}\n")).collect::<String>();
        let (_, printed, _) = self.engine()?.exec_with(&command.line, node, &input, None).await?;
        Ok(printed)
    }
}

impl Terminal for Bench {
    type Run = Typed;

    fn begin(&self, command: &Command, node: Option<NodeNumber>) {
        if self.is_current() {
            self.director.store.dispatch(PlaybackMsg::LookBack(None));
            self.director.driver.begin_command(&command.line, node, &command.input);
        }
    }

    fn interrupt(&self, id: u64) {
        if let Ok(engine) = self.engine() {
            engine.send(Request::Interrupt { id });
        }
    }

    fn runs(&self) -> Vec<Typed> {
        typed(&self.director.store.read().runs, 0)
    }
}
