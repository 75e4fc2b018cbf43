//! Messages exchanged with a client's sandbox, whose side is in `www/exercises/guest`.

use coracle_lab::protocol::{FIRST_CLIENT, NodeNumber};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wasm_bindgen::prelude::*;

use crate::Millis;

const CLIENT_NAMES: [&str; 3] = ["ada", "bob", "cem"];
/// The offset between the clients' clocks, so that solutions cannot use timestamps instead of
/// revisions.
const CLOCK_SKEW: Millis = 3_600_000;

#[wasm_bindgen]
extern "C" {
    /// The class in `www/exercises/sandboxes.js`.
    pub type Sandboxes;
    #[wasm_bindgen(method, js_name = deliver)]
    fn deliver_json(this: &Sandboxes, client: usize, clock: Millis, input: &str) -> String;
}

impl Sandboxes {
    /// Delivers an input, and runs the client until it blocks. Returns `None` if its outputs are
    /// malformed.
    pub(crate) fn deliver(&self, to: Client, now: Millis, input: &Input) -> Option<Vec<Output>> {
        let input = serde_json::to_string(input).ok()?;
        let clock = now + CLOCK_SKEW * to.0 as Millis;
        serde_json::from_str(&self.deliver_json(to.0, clock, &input)).ok()
    }
}

/// A client (one running copy of the student's code), identified by its zero-based index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Client(pub(crate) usize);

impl Client {
    /// The client's address in the simulated network.
    pub(crate) fn node_number(self) -> NodeNumber {
        FIRST_CLIENT + self.0 as NodeNumber
    }
}

impl std::fmt::Display for Client {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(CLIENT_NAMES[self.0])
    }
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Input {
    /// Replaces the client's interpreter by a new one.
    Start {
        code: String,
        seed: u32,
        first_node: NodeNumber,
        withheld: &'static [&'static str],
    },
    /// Calls the student's function with the etcd client and these arguments.
    Call {
        name: &'static str,
        given: Vec<Argument>,
    },
    /// Fires the earliest timer, if it is due.
    Timer,
    /// A chunk of an HTTP response.
    Answer {
        id: u32,
        status: u16,
        body: String,
        is_last: bool,
    },
    /// The connection failed. If it was refused, the request certainly had no effect.
    Broken {
        id: u32,
        is_refused: bool,
    },
    ToolResult {
        id: u32,
        result: Result<String, String>,
    },
}

/// An argument of the student's function: a value, or an object whose use is reported to the
/// checker as a [`Tool`] call or a [`CacheChange`].
#[derive(Serialize)]
#[serde(tag = "type", content = "value", rename_all = "snake_case")]
pub(crate) enum Argument {
    Value(Value),
    Work,
    Run,
    Disk,
    Cache,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Output {
    Request(Request),
    Cancel {
        id: u32,
    },
    Tool {
        id: u32,
        tool: Tool,
        line: Option<u32>,
    },
    Cache {
        change: CacheChange,
        line: Option<u32>,
    },
    Log {
        text: String,
        line: Option<u32>,
    },
    /// A method of the etcd client has failed. The code may catch the error.
    Rejected {
        text: String,
        line: Option<u32>,
    },
    /// A call of `etcd.lock` has acquired the lock.
    Locked {
        token: f64,
        line: Option<u32>,
    },
    Returned {
        value: Option<bool>,
    },
    Threw {
        text: String,
        line: Option<u32>,
    },
    /// The interpreter was terminated for exceeding a sandbox limit.
    Stopped {
        limit: SandboxLimit,
        line: Option<u32>,
    },
    /// The client is idle. `millis` is the time until its earliest timer.
    Waits {
        millis: Option<Millis>,
    },
}

/// A request to the JSON gateway.
#[derive(Deserialize)]
pub(crate) struct Request {
    pub(crate) id: u32,
    pub(crate) node: NodeNumber,
    pub(crate) path: String,
    pub(crate) body: String,
    pub(crate) line: Option<u32>,
    /// Whether `etcd.lock` made the request.
    pub(crate) is_of_lock: bool,
}

/// A tool call: a call to a resource outside etcd, which takes virtual time.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Tool {
    Work,
    Run { job: String },
    Read { token: Option<f64> },
    Write { text: String, token: Option<f64> },
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CacheChange {
    Set { key: String, value: String },
    Delete { key: String },
    Clear,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SandboxLimit {
    Steps,
    Outputs,
    Memory,
}
