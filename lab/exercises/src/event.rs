//! An event of a run, as `www/exercises/diagram.js` draws it (`RunEvent` in `xtask/types`).

use coracle_core::humanize::truncated;
use serde::Serialize;

use crate::Millis;
use crate::sandbox::Client;
use crate::store::KeyChange;

pub(crate) const TEXT_CHARS_MAX: usize = 400;
const LABEL_CHARS_MAX: usize = 120;

#[derive(Clone, Serialize)]
pub(crate) struct Event {
    pub(crate) time_ms: Millis,
    #[serde(flatten)]
    pub(crate) kind: EventKind,
    pub(crate) client: Option<Client>,
    #[serde(flatten)]
    pub(crate) words: EventText,
    /// The line of the student's code that caused the event.
    pub(crate) line: Option<u32>,
    pub(crate) blame: Option<Blame>,
}

#[derive(Clone, PartialEq, Serialize)]
pub(crate) struct EventText {
    /// A full sentence that can be understood without the diagram.
    pub(crate) text: String,
    /// The short label in the diagram.
    pub(crate) label: String,
}

#[derive(Clone, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum EventKind {
    Call,
    Return,
    Request {
        to: Lane,
        course: Delivery,
    },
    /// A delayed request reaches the store. `request` is the index of the event that sent it.
    Arrival {
        request: usize,
        is_late: bool,
    },
    /// A response, or a notification from a watch.
    Answer {
        from: Lane,
        is_lost: bool,
    },
    /// A call of the etcd client fails.
    Error,
    /// The output of `console.log`.
    Log,
    /// The student's code changes its cache.
    Cache,
    Revision {
        revision: i64,
        changes: Vec<KeyChange>,
        /// The values at this revision of the keys in [`crate::checkers::Plan::shown_keys`].
        values: Vec<Option<String>>,
        /// Whether the preceding event is the request that created this revision.
        is_requested: bool,
    },
    /// The new state of the external resource. `lines` is empty while the resource is idle.
    Resource {
        lines: Vec<String>,
    },
    /// A client crashes, which aborts its call.
    Crash,
    /// A client is paused or isolated.
    Absence,
    /// A client recovers from a crash, a pause or isolation.
    Recovery,
    /// A fault in the cluster, as opposed to a client.
    Fault,
    Note,
    /// A failed check that is not attributed to a revision or to a state of the resource.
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
pub(crate) enum Delivery {
    /// The request takes effect before the next event.
    Direct,
    /// The request takes effect at its [`EventKind::Arrival`].
    Delayed,
    Lost,
    /// The request is still pending: no node has responded to it.
    Open,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Blame {
    /// The check fails at this event.
    Fails,
    /// This revision was the last to change the key on which the check later fails.
    Suspect,
}

impl EventText {
    pub(crate) fn new(text: &str, label: &str) -> EventText {
        EventText {
            text: truncated(text, TEXT_CHARS_MAX),
            label: truncated(label, LABEL_CHARS_MAX),
        }
    }

    pub(crate) fn with_same_label(text: &str) -> EventText {
        EventText::new(text, text)
    }

    /// Prefixes the sentence with the client's name. The label omits the name, because the client's
    /// lane in the diagram shows it.
    pub(crate) fn with_subject(client: Client, phrase: &str) -> EventText {
        EventText::new(&format!("{client} {phrase}"), phrase)
    }

    /// Prefixes a request's description with the name of the client that sends it.
    pub(crate) fn sent_by(&self, client: Client) -> EventText {
        EventText::new(&format!("{client}: {}", self.text), &self.label)
    }

    /// Prefixes a response's description with the receiving `client` and the `request` that it
    /// responds to.
    pub(crate) fn as_response_to(&self, client: Client, request: &str) -> EventText {
        EventText::new(&format!("Response to {client}: {request} → {}", self.text), &self.label)
    }
}

impl Event {
    pub(crate) fn new(time_ms: Millis, kind: EventKind, words: EventText) -> Event {
        Event { time_ms, kind, client: None, words, line: None, blame: None }
    }
}
