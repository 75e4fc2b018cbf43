//! The engine as used for the preparation of a step. The terminal does not show these commands.

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{
    Action, Answer, Lab, LessonMode, NodeNumber, Request, Settings, Speed,
};
use coracle_lessons::play::Laboratory;
use coracle_lessons::script::Command;

use super::Controller;
use crate::client::Engine;

/// The cluster of one attempt at a step. Its calls fail when the learner has gone on to another
/// step, so that an unfinished preparation does not change the cluster of that step.
pub(crate) struct StepCluster {
    pub(crate) control: Controller,
    pub(crate) attempt: u32,
}

impl StepCluster {
    pub(crate) fn is_current(&self) -> bool {
        self.control.store.read().classroom.attempt == self.attempt
    }

    pub(crate) fn engine(&self) -> Result<&Engine, String> {
        self.is_current().then(|| self.control.engine()).ok_or_else(String::new)
    }
}

impl Laboratory for StepCluster {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.engine()?.send(Request::Speed(Speed::Paused));
        self.engine()?.send(Request::Lesson(LessonMode::Running));
        self.engine()?.send(Request::Start { settings });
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
        self.engine()?.ask_quietly(|id| Request::Run { id, millis: millis.into() }).await.map(drop)
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let input = command.input.iter().map(|line| format!("{line}\n")).collect::<String>();
        let (_, printed, _) = self.engine()?.exec_with(&command.line, node, &input, None).await?;
        Ok(printed)
    }
}
