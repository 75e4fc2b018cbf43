//! The requests from the web UI to the conductor.

use serde::{Deserialize, Serialize};

use super::{Action, Nanos, NodeNumber, Settings};
use crate::protocol::queries::Query;

/// A request from the web UI. The response is a [`Report`](super::Report) with the same `id`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Ends the running experiment and begins another one.
    Start {
        settings: Settings,
    },
    /// Takes over the disks from the browser tab that is using them, and restarts the cluster on
    /// them.
    TakeOver,
    Act {
        id: u64,
        action: Action,
    },
    /// Runs an etcdctl command line. With `advance`, time advances until the command exits, even
    /// while paused. `input` is the complete standard input, as lines; without it,
    /// [`Request::Input`] may follow.
    Exec {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
        input: Option<Vec<String>>,
        advance: bool,
    },
    /// A line for the standard input of a running command, or `None` for the end of the input.
    Input {
        id: u64,
        line: Option<String>,
    },
    /// Interrupts a running command, like Ctrl-C.
    Interrupt {
        id: u64,
    },
    /// Advances time by this number of virtual milliseconds at full speed, and then pauses it.
    Run {
        id: u64,
        millis: f64,
    },
    Speed(Speed),
    SlowMotion(SlowMotion),
    Lesson(LessonMode),
    /// Skips the current slow motion, so that its messages arrive immediately. Later requests wait
    /// until they have arrived, so that a command does not overtake the previous one.
    CatchUp,
    /// Handles the next event, or all events until a message arrives, and then pauses time.
    Step(StepUnit),
    /// The browser tab was shown or hidden. Virtual time is paused while the tab is hidden.
    Visible(bool),
    /// Requests a frame that shows the effects of all earlier requests, including the time that
    /// they advance. The response follows that frame. This request does not advance time itself.
    Frame {
        id: u64,
    },
    State {
        id: u64,
    },
    /// Runs a read-only query.
    #[serde(rename = "Look")]
    Query {
        id: u64,
        #[serde(rename = "look")]
        query: Query,
    },
    /// Checks whether a condition holds now. `condition` is the JSON of a
    /// [`crate::protocol::queries::Condition`].
    Holds {
        id: u64,
        condition: String,
    },
    /// Advances time until a condition holds, for at most `limit_ms` virtual milliseconds, and then
    /// pauses it.
    Until {
        id: u64,
        condition: String,
        limit_ms: f64,
    },
    /// Advances time by `millis` virtual milliseconds at this speed, and then pauses it. The user
    /// can pause or change the speed meanwhile; the run still ends at the same virtual time.
    Show {
        id: u64,
        millis: f64,
        speed: Speed,
    },
    /// Fast-forwards through the rest of the current [`Request::Show`], if there is one.
    Hurry,
    /// Changes the speed of a [`Request::Show`]. Unlike [`Request::Speed`], it has no effect if it
    /// arrives after the end of the run, when time must stay paused.
    ShowSpeed(Speed),
    TraceHash {
        id: u64,
    },
    Save {
        id: u64,
    },
    /// Saves the experiment, up to now or to an earlier time, as a string that is short enough for
    /// a link after compression.
    Link {
        id: u64,
        until: Option<Nanos>,
    },
    /// Requests the run up to an earlier time, for a replay elsewhere.
    Past {
        id: u64,
        until: Nanos,
    },
    /// Rewinds by replaying the run up to an earlier time. The rest of the run is discarded, and
    /// time is paused.
    GoBack {
        id: u64,
        until: Nanos,
    },
    /// Replays a saved experiment from the start, and pauses time at its end.
    Load {
        id: u64,
        experiment: String,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Speed {
    #[default]
    Paused,
    /// Virtual seconds per real second: 0.001 to 4.
    Rate(f64),
    /// At full speed.
    Full,
}

/// Which terminal commands are shown in slow motion, in addition to elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlowMotion {
    /// Slow motion is disabled, even for elections.
    #[default]
    Off,
    Writes,
    /// Reads and writes.
    All,
}

/// Whether a lesson is checking the terminal's commands. If so, the web UI receives
/// [`Report::Packet`](super::Report::Packet).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LessonMode {
    #[default]
    Off,
    Running,
    /// Time advances only while a command waits for its response, and for [`SETTLE_MS`] after an
    /// action or a packet to or from the terminal. Requests that advance time by a given amount are
    /// not affected.
    Waiting,
}

/// How long time keeps running after an action or a terminal packet in [`LessonMode::Waiting`], in
/// virtual milliseconds.
pub const SETTLE_MS: u32 = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepUnit {
    Event,
    Message,
}
