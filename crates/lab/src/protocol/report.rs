//! The conductor's reports to the page.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Body, Flight, Lab, Nanos, NodeNumber, PacketId, Record, StorageKind};
use crate::looks::Seen;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    /// The changes since the last frame. The conductor sends one per animation frame while the
    /// cluster changes, and whenever [`crate::conductor::Conductor::needs_frame`] says so.
    Frame(Box<Frame>),
    /// A repeated run has started a command.
    Began {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
    },
    /// A repeated run has passed input to a command.
    Typed {
        id: u64,
        text: String,
    },
    /// Output of a command.
    Output {
        id: u64,
        stream: Stream,
        data: Vec<u8>,
    },
    /// A packet that a command has sent to `node`, or received from it. See [`LessonMode`].
    Packet {
        id: u64,
        node: NodeNumber,
        at: Nanos,
        body: Body,
    },
    /// A command wrote a file, which the page offers to save.
    File {
        id: u64,
        name: String,
        data: Vec<u8>,
    },
    /// The command ended.
    Exit {
        id: u64,
        code: i32,
    },
    Done {
        id: u64,
        result: Result<Answer, String>,
    },
    /// Where the disks are stored, and why.
    Storage(StorageReason),
    /// The engine has ended.
    Fatal(End),
}

/// Where the disks are stored, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageReason {
    /// In the browser's file system.
    Browser,
    /// In memory, because the settings say so.
    Asked,
    /// In memory, because another tab uses the browser's file system.
    OtherTab,
    /// In memory, because the browser does not permit files. Contains the browser's reason.
    Refused(String),
    /// In the browser's file system, which had no whole cluster of an earlier visit.
    Empty,
    /// In memory, because the browser has removed or damaged the files.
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

/// Why the engine has ended or has not started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The browser cannot run it. Contains the browser's reason.
    NotStarted(String),
    /// The page and the engine are from different builds.
    OtherBuild(String),
    /// A bug in the engine.
    Broken(String),
    /// Another tab took the disks.
    DisksTaken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stream {
    Stdout,
    Stderr,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Nothing,
    State(Box<Lab>),
    Text(String),
    Seen(Box<Seen>),
    /// Whether the condition holds.
    Holds(bool),
    /// The number of virtual milliseconds until the condition held.
    Took(f64),
    /// The experiment was loaded, but its trace differs from the saved one.
    OtherCourse(OtherCourse),
}

/// How a repeated run differs from the original. Its text is the result of `window.coracle.load`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherCourse {
    pub outcome: Outcome,
    /// How many actions were impossible.
    pub left_out: usize,
}

/// Whether a repeated run ends with the original's leader, keys, running nodes and cut links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Same,
    Changed,
    /// The original has no digest of its outcome, but all of its actions were repeated.
    ProbablySame,
    /// The original has no digest, and an action was impossible or names a message by its number.
    Doubtful,
}

impl fmt::Display for OtherCourse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "The experiment is loaded, but it took another course than when it was saved, as \
             happens with another version of Coracle: its actions were repeated at the same \
             times, and what followed from them differs.",
        )?;
        match self.left_out {
            0 => Ok(()),
            count => write!(f, " Actions that were impossible there and are left out: {count}."),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    pub lab: Lab,
    /// Virtual seconds per real second, while [`SlowMotion`] has replaced the chosen speed.
    pub slow_rate: Option<f64>,
    /// Whether time stands still because of [`LessonMode::Waiting`].
    pub is_waiting: bool,
    /// Whether a long run is going as fast as it can, so that the page should draw little. The host
    /// sets it, because it depends on real time.
    pub is_hurried: bool,
    /// Messages sent since the last frame.
    pub sent: Vec<Flight>,
    /// Messages that were lost since the last frame, and when.
    pub lost: Vec<(PacketId, Nanos)>,
    /// Messages whose arrival a visitor changed.
    pub delayed: Vec<(PacketId, Nanos)>,
    /// The trace since the last frame, oldest first. If there are too many records, the oldest are
    /// omitted, except actions of the visitor and violations.
    pub records: Vec<Record>,
    /// The number of omitted records.
    pub omitted: u64,
}
