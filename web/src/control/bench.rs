//! The cluster and the terminal on which the page plays scripts: for a check, a story or a
//! challenge.

use std::cell::Cell;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{
    Action, Answer, Lab, MILLISECOND, Nanos, NodeNumber, Request, Settings, Speed,
};
use coracle_lessons::play::Laboratory;
use coracle_lessons::play::check::Terminal;
use coracle_lessons::script::Command;

use super::Controller;
use super::step_cluster::StepCluster;
use crate::state::Msg;
use crate::state::typed::{Typed, typed};

/// A message of 40 ms takes about a second at this speed.
const SLOWEST: f64 = 0.04;

pub(crate) struct Bench {
    pub(crate) cluster: StepCluster,
    /// The real milliseconds in which a `run` is shown. Without them, it runs at full speed.
    pub(crate) shown_ms: Cell<Option<f64>>,
    /// A `run` that reaches this time clears it, and ends its script there with an empty error.
    pub(crate) until: Cell<Option<Nanos>>,
}

impl Bench {
    pub(crate) fn new(control: &Controller) -> Bench {
        let attempt = control.store.read().classroom.attempt;
        Bench {
            cluster: StepCluster { control: control.clone(), attempt },
            shown_ms: Cell::new(None),
            until: Cell::new(None),
        }
    }

    /// Identifies the run so far, and its time.
    pub(crate) async fn fingerprint(&self) -> Result<String, String> {
        match self.cluster.engine()?.ask_quietly(|id| Request::TraceHash { id }).await? {
            Answer::Text(hash) => Ok(format!("{hash} {}", self.state().await?.time)),
            _ => Err(String::new()),
        }
    }

    async fn show(&self, millis: u32, rate: Option<f64>) -> Result<(), String> {
        if let Some(until) = self.until.get() {
            let left = until.saturating_sub(self.state().await?.time) / MILLISECOND;
            if left < millis.into() {
                self.cluster.run(left as u32).await?;
                self.until.set(None);
                return Err(String::new());
            }
        }
        let is_skipped = {
            let state = self.cluster.control.store.read();
            state.prefers_reduced_motion
                || state.classroom.lesson().is_some_and(|open| open.direction.skipped > 0)
        };
        let Some(rate) = rate.filter(|_| !is_skipped) else {
            return self.cluster.run(millis).await;
        };
        let (limit_ms, speed) = (millis.into(), Speed::Rate(rate.max(SLOWEST)));
        self.cluster
            .engine()?
            .ask_quietly(|id| Request::Show { id, condition: None, limit_ms, speed })
            .await
            .map(drop)
    }
}

impl Laboratory for Bench {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.cluster.engine()?;
        self.cluster.control.direct(|it| it.has_restarted = true);
        self.cluster.control.dispatch(Msg::Restarted);
        self.cluster.control.dispatch(Msg::ClearRuns);
        self.cluster.start(settings).await
    }

    async fn state(&self) -> Result<Lab, String> {
        self.cluster.state().await
    }

    async fn look(&self, look: Look) -> Result<Seen, String> {
        self.cluster.look(look).await
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.cluster.act(action).await
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        self.show(millis, self.shown_ms.get().map(|real| f64::from(millis) / real)).await
    }

    async fn stride(&self, millis: u32) -> Result<(), String> {
        self.show(millis, self.shown_ms.get().map(|_| 1.0)).await
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        self.cluster.exec(command, node).await
    }
}

impl Terminal for Bench {
    type Run = Typed;

    fn begin(&self, command: &Command, node: Option<NodeNumber>) {
        if self.cluster.is_current() {
            self.cluster.control.dispatch(Msg::LookBack(None));
            self.cluster.control.begin_command(&command.line, node, &command.input);
        }
    }

    fn interrupt(&self, id: u64) {
        if let Ok(engine) = self.cluster.engine() {
            engine.send(Request::Interrupt { id });
        }
    }

    fn runs(&self) -> Vec<Typed> {
        typed(&self.cluster.control.store.read().runs, 0)
    }
}
