//! The recording of a story, from which the web UI can show any point in time without running the
//! nodes.
//!
//! A test records it from real nodes, and fails if the checked-in file differs. Only the web UI of
//! the same commit reads the file, so the format (postcard, deflate and base64) is unversioned.

use std::io::{Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use coracle_lab::protocol::queries::activity::Call;
use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Flight, Lab, Nanos};
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::{Deserialize, Serialize};

use super::check::Terminal;
use super::goals::ExecutedCommand;
use crate::lesson::{Lesson, Picture, Task};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Recording {
    /// The result of [`scripts`] in JSON.
    pub scripts: String,
    /// One clip for each step of the story.
    pub clips: Vec<Clip>,
}

/// The recorded animation of one story step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Clip {
    pub start: Nanos,
    pub end: Nanos,
    /// The keyframes: the state at the start, and after each millisecond in which the state
    /// changed.
    pub stills: Vec<Keyframe>,
    pub flights: Vec<Flight>,
}

/// The displayed cluster state at one point in time, excluding messages in flight.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Keyframe {
    pub lab: Lab,
    pub call: Option<LatestCall>,
}

/// The latest RPC sent from the terminal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LatestCall {
    pub call: Call,
    /// Whether the command that sent the RPC is still running.
    pub is_running: bool,
}

/// The setup and scripts of each step, which fully determine the lesson's run.
pub fn scripts(lesson: &Lesson) -> Vec<Task> {
    let scripts = |task: &Task| Task {
        setup: task.setup.clone(),
        scene: task.scene.clone(),
        stop: task.stop.clone(),
        ..Task::default()
    };
    lesson.steps.iter().map(|step| scripts(&step.task)).collect()
}

/// Whether a lesson is a story that shows only the cluster and its logs, which are all that a
/// recording can display.
pub fn can_be_recorded(lesson: &Lesson) -> bool {
    let is_recorded = |picture: &Picture| matches!(picture, Picture::Cluster | Picture::Logs);
    lesson.steps.iter().all(|it| it.task.stop.is_some() && it.task.show.iter().all(is_recorded))
}

impl Recording {
    /// Decodes a recording. Returns `None` if the file is corrupt, or if the scripts of `lesson`
    /// have changed since it was recorded.
    pub fn decode(file: &str, lesson: &Lesson) -> Option<Recording> {
        let compressed = STANDARD.decode(file.trim()).ok()?;
        let mut bytes = Vec::new();
        DeflateDecoder::new(compressed.as_slice()).read_to_end(&mut bytes).ok()?;
        let recording: Recording = coracle_lab::protocol::decode(&bytes).ok()?;
        let recorded: Vec<Task> = serde_json::from_str(&recording.scripts).ok()?;
        (recorded == scripts(lesson)).then_some(recording)
    }

    /// Encodes the recording as the contents of its file.
    ///
    /// # Errors
    /// If the recording cannot be encoded.
    pub fn encode(&self) -> std::io::Result<String> {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(&coracle_lab::protocol::encode(self).map_err(std::io::Error::other)?)?;
        Ok(STANDARD.encode(encoder.finish()?) + "\n")
    }
}

impl Clip {
    /// The state at this time, or the first one if the time is before the start.
    pub fn keyframe_at(&self, time: Nanos) -> &Keyframe {
        let count = self.stills.partition_point(|keyframe| keyframe.lab.time <= time);
        &self.stills[count.saturating_sub(1)]
    }
}

impl LatestCall {
    pub async fn query(terminal: &impl Terminal) -> Option<LatestCall> {
        let Ok(QueryResult::Activity(activity)) = terminal.query(Query::Activity).await else {
            return None;
        };
        let runs = terminal.executed_commands();
        activity.calls.into_iter().rev().find_map(|call| {
            let run = runs.iter().find(|run| Some(run.id()) == call.origin.command)?;
            Some(LatestCall { call, is_running: run.exit_code().is_none() })
        })
    }
}
