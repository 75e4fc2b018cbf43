//! An event of a run, as `www/exercises/diagram.js` draws it (`RunEvent` in `xtask/types`).

use serde::Serialize;

use crate::Millis;
use crate::describe::clipped;
use crate::sandbox::Client;
use crate::store::Change;

pub(crate) const LETTERS_MAX: usize = 400;
const LABEL_LETTERS_MAX: usize = 120;

#[derive(Clone, Serialize)]
pub(crate) struct Event {
    pub(crate) time_ms: Millis,
    #[serde(flatten)]
    pub(crate) kind: Kind,
    pub(crate) client: Option<Client>,
    #[serde(flatten)]
    pub(crate) words: Words,
    /// The line of the code that caused it.
    pub(crate) line: Option<u32>,
    pub(crate) blame: Option<Blame>,
}

#[derive(Clone, PartialEq, Serialize)]
pub(crate) struct Words {
    /// A sentence that can be understood without the picture.
    pub(crate) text: String,
    /// What the picture shows.
    pub(crate) label: String,
}

#[derive(Clone, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Kind {
    Call,
    Return,
    Request {
        to: Lane,
        course: Course,
    },
    /// A delayed request reaches the store. `request` is the index of its event.
    Arrival {
        request: usize,
        is_late: bool,
    },
    /// It is also what a watch reports.
    Answer {
        from: Lane,
        is_lost: bool,
    },
    /// A call of the etcd client fails.
    Error,
    /// The output of `console.log`.
    Log,
    /// The code changes its cache.
    Cache,
    Revision {
        revision: i64,
        changes: Vec<Change>,
        /// Those of the keys in [`crate::checkers::Plan::shown`].
        values: Vec<Option<String>>,
        /// Whether the event before it is the request that has caused it.
        is_requested: bool,
    },
    /// The state of the resource from now on. It has no lines while it is idle.
    Resource {
        lines: Vec<String>,
    },
    /// A client crashes, and its call ends.
    Crash,
    /// A client is paused or cut off.
    Absence,
    /// The end of a crash or an absence.
    Recovery,
    /// A fault of the nodes.
    Fault,
    Note,
    /// The check fails, and not for a revision or for a state of the resource.
    Failure,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Lane {
    Store,
    Resource,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Course {
    /// It takes effect before the next event.
    Direct,
    /// It takes effect at its [`Kind::Arrival`].
    Delayed,
    Lost,
    /// No node has answered it.
    Open,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Blame {
    /// The check fails at this event.
    Fails,
    /// The check fails later, for a key that this revision has changed last.
    Suspect,
}

impl Words {
    pub(crate) fn new(text: &str, label: &str) -> Words {
        Words { text: clipped(text, LETTERS_MAX), label: clipped(label, LABEL_LETTERS_MAX) }
    }

    pub(crate) fn same(text: &str) -> Words {
        Words::new(text, text)
    }

    /// In the picture, the client's lane shows who acts.
    pub(crate) fn about(client: Client, phrase: &str) -> Words {
        Words::new(&format!("{client} {phrase}"), phrase)
    }

    /// The words of a request, as this client sends it.
    pub(crate) fn sent_by(&self, client: Client) -> Words {
        Words::new(&format!("{client}: {}", self.text), &self.label)
    }

    /// The words of an answer, as this client gets it for `request`.
    pub(crate) fn answering(&self, client: Client, request: &str) -> Words {
        Words::new(&format!("Response to {client}: {request} → {}", self.text), &self.label)
    }
}

impl Event {
    pub(crate) fn new(time_ms: Millis, kind: Kind, words: Words) -> Event {
        Event { time_ms, kind, client: None, words, line: None, blame: None }
    }
}
