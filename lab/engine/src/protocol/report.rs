//! The reports from the conductor to the web UI.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Body, Flight, Lab, Nanos, NodeNumber, PacketId, Record, StorageKind};
use crate::protocol::queries::QueryResult;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    /// The changes since the last frame. The conductor sends one per animation frame while the
    /// cluster changes, and whenever [`crate::conductor::Conductor::needs_frame`] returns true.
    Frame(Box<Frame>),
    /// A replay has started a command.
    Began {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
    },
    /// A replay has started, or started over, so the commands replayed so far are obsolete.
    ReplayRestarted,
    /// A replay has passed input to a command.
    Typed {
        id: u64,
        text: String,
    },
    /// The virtual time of the preceding reports about commands. At full speed, the next frame is
    /// much later.
    CommandsAt(Nanos),
    /// Output of a command.
    Output {
        id: u64,
        stream: OutputStream,
        data: Vec<u8>,
    },
    /// A packet that a command has sent to `node`, or received from it. See
    /// [`LessonMode`](super::LessonMode).
    Packet {
        id: u64,
        node: NodeNumber,
        at: Nanos,
        body: Body,
    },
    /// A command wrote a file, which the web UI offers as a download.
    File {
        id: u64,
        name: String,
        data: Vec<u8>,
    },
    /// The command exited.
    Exit {
        id: u64,
        code: i32,
    },
    Done {
        id: u64,
        result: Result<LabResponse, String>,
    },
    /// Where the disks are stored, and why.
    Storage(StorageReason),
    /// The laboratory's engine has stopped with an unrecoverable error.
    Fatal(FatalReason),
}

/// Where the disks are stored, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageReason {
    /// In the browser's file system.
    Browser,
    /// In memory, because the settings request that.
    Asked,
    /// In memory, because another tab uses the browser's file system.
    OtherTab,
    /// In memory, because the browser denies access to its file system. Contains the browser's
    /// error message.
    Refused(String),
    /// In the browser's file system, but empty, because no complete cluster from an earlier session
    /// was found there.
    Empty,
    /// In memory, because the browser has removed or corrupted the files.
    Lost,
}

impl StorageReason {
    pub fn kind(&self) -> StorageKind {
        match self {
            StorageReason::Browser | StorageReason::Empty => StorageKind::Browser,
            _ => StorageKind::Memory,
        }
    }
}

/// Why the laboratory's engine has stopped or failed to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FatalReason {
    /// The browser cannot run the engine. Contains the browser's reason.
    NotStarted(String),
    /// The web UI and the engine are from different builds.
    OtherBuild(String),
    /// A bug in the engine.
    Broken(String),
    /// Another browser tab has taken over the nodes' disks.
    DisksTaken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutputStream {
    Stdout,
    Stderr,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LabResponse {
    Nothing,
    State(Box<Lab>),
    Text(String),
    #[serde(rename = "Seen")]
    QueryResult(Box<QueryResult>),
    /// Whether the condition holds.
    Holds(bool),
    /// The virtual milliseconds that elapsed before the condition became true.
    Took(f64),
    /// The experiment was loaded, but its replay diverged from the saved trace.
    #[serde(rename = "OtherCourse")]
    Diverged(ReplayDivergence),
    Past(Box<PastRun>),
}

/// A run up to an earlier time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastRun {
    /// The text for [`Request::Load`](super::Request::Load).
    pub experiment: String,
    /// The web UI's ID for each command, by its ID in the experiment.
    pub command_ids: BTreeMap<u64, u64>,
}

/// How a replay diverged from the original run. Its `Display` output is shown to the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayDivergence {
    pub outcome: ReplayOutcome,
    /// How many actions were skipped because they were impossible.
    #[serde(rename = "left_out")]
    pub skipped_actions: usize,
}

/// Whether a replay ends with the same leader, keys, running nodes and cut links as the original
/// run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplayOutcome {
    Same,
    Changed,
    /// The original run has no outcome digest to compare with, but all of its actions were
    /// replayed.
    ProbablySame,
    /// The original run has no outcome digest to compare with, and an action was impossible or
    /// refers to a message by an ID that may have changed.
    Doubtful,
}

impl fmt::Display for ReplayDivergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.outcome {
            ReplayOutcome::Same => {
                "The experiment is loaded, and ends as it did when it was saved."
            }
            ReplayOutcome::Changed => {
                "This run ends differently than when it was saved, which can happen with a \
                 different version of Coracle: the leader, the keys, the running nodes or the cut \
                 links are not the same. Saving or sharing it again keeps all its actions."
            }
            ReplayOutcome::ProbablySame => {
                "This run was saved with an earlier version of Coracle. All its actions were \
                 replayed."
            }
            ReplayOutcome::Doubtful => {
                "This run was saved with an earlier version of Coracle, and may have taken another \
                 course. Saving or sharing it again keeps all its actions."
            }
        })?;
        match self.skipped_actions {
            0 => Ok(()),
            count => write!(f, " Actions that were impossible and were skipped: {count}."),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    pub lab: Lab,
    /// The slow-motion rate in virtual seconds per real second, while
    /// [`SlowMotion`](super::SlowMotion) overrides the chosen speed.
    pub slow_rate: Option<f64>,
    /// Whether time is paused because of [`LessonMode::Waiting`](super::LessonMode::Waiting).
    pub is_waiting: bool,
    /// Whether a long run is advancing at full speed, so that the web UI should render less. The
    /// host sets this, because it depends on real time.
    pub is_hurried: bool,
    /// Messages sent since the last frame.
    pub sent: Vec<Flight>,
    /// Messages that were lost since the last frame, and when.
    pub lost: Vec<(PacketId, Nanos)>,
    /// Messages that the user has delayed, with their new arrival times.
    pub delayed: Vec<(PacketId, Nanos)>,
    /// The trace since the last frame, oldest first. If there are too many records, the oldest are
    /// omitted, except user actions and violations.
    pub records: Vec<Record>,
    /// The number of omitted records.
    pub omitted: u64,
}
