//! Queries about the state of the laboratory, called looks, and their answers.
//!
//! A look does not advance virtual time, is not recorded, and does not change the run. The JSON
//! formats of these types are the interface `window.coracle`, which `docs/laboratory-api.md`
//! describes, so existing properties must not change.
//!
//! | module | holds |
//! |---|---|
//! | this file | looks, and the answers about nodes and messages |
//! | [`state`] | the cluster at one moment |
//! | [`events`] | the history |
//! | [`requests`] | the steps of clients' requests |
//! | [`activity`], [`diagram`], [`history`] | what only the page's pictures use |
//! | [`condition`] | patterns for answers |
//! | [`json`] | formats of numbers, bytes and leases |

pub mod activity;
pub mod condition;
pub mod diagram;
pub mod events;
pub mod history;
pub mod json;
pub mod requests;
pub mod state;

pub use condition::Condition;
use coracle_core::error::Error;
pub use events::Events;
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub use state::State;

use crate::protocol::{
    ClientStatus, ClientView, Flight, Lab, MILLISECOND, MessageKind, Nanos, NodeNumber, PacketId,
};

/// The maximum number of keys in an answer.
const KEYS_MAX: u32 = 1_000;
/// The default number of log entries in an answer.
const ENTRIES: u32 = 100;
/// The default number of events in an answer.
const EVENTS: u32 = 1_000;

/// The default number of requests in an answer.
const REQUESTS: u32 = 10;

/// A query about the state of the laboratory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Look {
    State,
    Keys(KeysOf),
    Leases(NodeOf),
    Watches(NodeOf),
    Log(LogOf),
    Messages,
    Events(EventsOf),
    Clients,
    Requests(RequestsOf),
    Activity,
    /// Of a store with many keys, the section that begins with this key.
    History(Vec<u8>),
    Diagram(diagram::Stretch),
    /// The request and the answer of which this message is one.
    Exchange(PacketId),
    /// The cluster at an earlier time.
    Moment(Nanos),
    /// A hash of all keys and values, without revisions and the IDs of leases.
    KeysDigest,
}

/// Selects the latest `limit` requests, of all clients, of one client, or of one command in the
/// terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RequestsOf {
    pub client: Option<NodeNumber>,
    pub command: Option<u64>,
    pub limit: u32,
}

impl Default for RequestsOf {
    fn default() -> RequestsOf {
        RequestsOf { client: None, command: None, limit: REQUESTS }
    }
}

/// Selects keys: one, those with a prefix, or all. Without `node`, the leader is asked, or the node
/// with the highest applied index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KeysOf {
    pub node: Option<NodeNumber>,
    pub key: Option<String>,
    pub prefix: Option<String>,
    /// 0 selects the latest revision of the node.
    #[serde(with = "json::decimal")]
    pub revision: i64,
    pub limit: u32,
}

impl Default for KeysOf {
    fn default() -> KeysOf {
        KeysOf { node: None, key: None, prefix: None, revision: 0, limit: KEYS_MAX }
    }
}

impl KeysOf {
    /// The maximum number of keys in the answer.
    pub fn limit(&self) -> u32 {
        self.limit.clamp(1, KEYS_MAX)
    }
}

/// Selects a node, as in [`KeysOf`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeOf {
    pub node: Option<NodeNumber>,
}

/// Selects `limit` entries from an index on, or the last ones if `from` is 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogOf {
    pub node: Option<NodeNumber>,
    #[serde(with = "json::decimal")]
    pub from: u64,
    pub limit: u32,
}

impl Default for LogOf {
    fn default() -> LogOf {
        LogOf { node: None, from: 0, limit: ENTRIES }
    }
}

/// Selects the first `limit` events after a number, or the latest ones without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EventsOf {
    #[serde(with = "json::optional")]
    pub after: Option<u64>,
    pub node: Option<NodeNumber>,
    pub limit: u32,
}

impl Default for EventsOf {
    fn default() -> EventsOf {
        EventsOf { after: None, node: None, limit: EVENTS }
    }
}

impl Look {
    /// Returns the look with this name in `window.coracle`. Removes its options from `options`;
    /// what remains in a condition is the pattern of the answer.
    ///
    /// # Errors
    /// Returns a sentence if the look does not exist or an option is wrong.
    pub fn take(name: &str, options: &mut serde_json::Map<String, Value>) -> Result<Look, String> {
        let mut given = |names: &[&str]| {
            let taken = names.iter().filter_map(|name| options.remove_entry(*name));
            Value::Object(taken.collect())
        };
        let wrong = |error: serde_json::Error| format!("{name} does not take this: {error}");
        Ok(match name {
            "state" => Look::State,
            "keys" => {
                let given = given(&["node", "key", "prefix", "revision", "limit"]);
                Look::Keys(serde_json::from_value(given).map_err(wrong)?)
            }
            "leases" => Look::Leases(serde_json::from_value(given(&["node"])).map_err(wrong)?),
            "watches" => Look::Watches(serde_json::from_value(given(&["node"])).map_err(wrong)?),
            "log" => {
                let given = given(&["node", "from", "limit"]);
                Look::Log(serde_json::from_value(given).map_err(wrong)?)
            }
            "messages" => Look::Messages,
            "clients" => Look::Clients,
            "requests" => {
                let given = given(&["client", "command", "limit"]);
                Look::Requests(serde_json::from_value(given).map_err(wrong)?)
            }
            "events" => {
                let given = given(&["after", "node", "limit"]);
                Look::Events(serde_json::from_value(given).map_err(wrong)?)
            }
            _ => {
                return Err(format!(
                    "`{name}` is not one of state, keys, leases, watches, log, messages, events, \
                     clients and requests"
                ));
            }
        })
    }

    /// The node in the options.
    pub fn node(&self) -> Option<NodeNumber> {
        match self {
            Look::Keys(of) => of.node,
            Look::Leases(of) | Look::Watches(of) => of.node,
            Look::Log(of) => of.node,
            _ => None,
        }
    }
}

/// The answer to the [`Look`] of the same name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Seen {
    State(State),
    Keys(Keys),
    Leases(Leases),
    Watches(Watches),
    Log(Log),
    Messages(Vec<UnderWay>),
    Events(Events),
    Clients(Vec<Client>),
    Requests(Vec<requests::Request>),
    Activity(activity::Activity),
    History(history::History),
    Diagram(diagram::Diagram),
    Exchange(Box<diagram::Exchange>),
    Moment(Box<(Lab, Vec<Flight>)>),
    KeysDigest([u8; 32]),
}

impl Seen {
    /// Returns the value of the call in `window.coracle`.
    pub fn to_json(&self) -> Value {
        let json = match self {
            Seen::State(state) => serde_json::to_value(state),
            Seen::Keys(keys) => serde_json::to_value(keys),
            Seen::Leases(leases) => serde_json::to_value(leases),
            Seen::Watches(watches) => serde_json::to_value(watches),
            Seen::Log(log) => serde_json::to_value(log),
            Seen::Messages(messages) => serde_json::to_value(messages),
            Seen::Clients(clients) => serde_json::to_value(clients),
            Seen::Requests(requests) => serde_json::to_value(requests),
            Seen::Diagram(_)
            | Seen::Exchange(_)
            | Seen::Moment(_)
            | Seen::KeysDigest(_)
            | Seen::Activity(_)
            | Seen::History(_) => Ok(Value::Null),
            Seen::Events(events) => Ok(events.to_json(|_| None)),
        };
        // Serialization cannot fail, because these types contain only data.
        json.unwrap_or_default()
    }
}

/// Keys of a node at one revision.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Keys {
    pub node: NodeNumber,
    #[serde(with = "json::decimal")]
    pub revision: i64,
    /// The revision of the last compaction, or 0.
    #[serde(with = "json::decimal")]
    pub compact_revision: i64,
    /// The number of matching keys, which can be greater than the number of elements in `keys`.
    pub count: u32,
    pub keys: Vec<Key>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Key {
    #[serde(with = "json::text")]
    pub key: Vec<u8>,
    #[serde(with = "json::text")]
    pub value: Vec<u8>,
    #[serde(with = "json::decimal")]
    pub create_revision: i64,
    #[serde(with = "json::decimal")]
    pub mod_revision: i64,
    #[serde(with = "json::decimal")]
    pub version: i64,
    /// 0 means no lease.
    #[serde(with = "json::lease")]
    pub lease: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Leases {
    pub node: NodeNumber,
    pub leases: Vec<Lease>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Lease {
    #[serde(with = "json::lease")]
    pub id: i64,
    /// The granted TTL in seconds.
    pub ttl: i64,
    /// The remaining time, which only the leader knows.
    pub left_ms: Option<f64>,
    pub keys: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Watches {
    pub node: NodeNumber,
    pub watches: Vec<Watch>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Watch {
    /// The number of the client that watches; 0 is the terminal.
    pub client: NodeNumber,
    #[serde(with = "json::text")]
    pub key: Vec<u8>,
    /// Empty for a watch of one key.
    #[serde(with = "json::text")]
    pub range_end: Vec<u8>,
    /// The node has sent all events before this revision.
    #[serde(with = "json::decimal")]
    pub next_revision: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Log {
    pub node: NodeNumber,
    /// The first entry in the log. A snapshot replaces earlier entries.
    #[serde(with = "json::decimal")]
    pub first: u64,
    #[serde(with = "json::decimal")]
    pub last: u64,
    #[serde(with = "json::decimal")]
    pub committed: u64,
    #[serde(with = "json::decimal")]
    pub applied: u64,
    pub entries: Vec<LogEntry>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LogEntry {
    #[serde(with = "json::decimal")]
    pub index: u64,
    #[serde(with = "json::decimal")]
    pub term: u64,
    pub command: String,
}

/// A message that has not arrived yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnderWay {
    #[serde(with = "json::decimal")]
    pub id: PacketId,
    pub from: NodeNumber,
    pub to: NodeNumber,
    pub kind: MessageKind,
    pub answer: bool,
    pub sent_ms: f64,
    pub arrives_ms: f64,
    /// Whether the network will lose it.
    pub lost: bool,
    #[serde(with = "json::fields")]
    pub fields: Vec<(String, String)>,
}

impl From<Flight> for UnderWay {
    fn from(flight: Flight) -> UnderWay {
        let Flight { id, from, to, sent, arrives, message, lost, .. } = flight;
        let [sent_ms, arrives_ms] = [sent, arrives].map(|at| at as f64 / MILLISECOND as f64);
        let (kind, answer, fields) = (message.kind, message.answer, message.fields);
        UnderWay { id, from, to, kind, answer, sent_ms, arrives_ms, lost, fields }
    }
}

/// A client that the picture of the cluster shows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Client {
    pub id: NodeNumber,
    pub name: String,
    pub condition: String,
    pub does: String,
    pub status: ClientStatus,
    pub lines: Vec<String>,
}

impl From<ClientView> for Client {
    fn from(client: ClientView) -> Client {
        let ClientView { id, name, condition, does, status, lines } = client;
        let (condition, does) = (condition.name().to_owned(), does.name().to_owned());
        Client { id, name, condition, does, status, lines }
    }
}

/// The failures of a look that the page explains. They reach it as text, like all errors of
/// `window.coracle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookError {
    FutureRevision,
    Compacted,
    NotRunning,
}

impl LookError {
    /// The text of this failure at `node`.
    pub(crate) fn to_wire(self, node: NodeNumber) -> String {
        match self {
            LookError::FutureRevision => Error::FutureRev.to_string(),
            LookError::Compacted => Error::Compacted.to_string(),
            LookError::NotRunning => format!("node {node} is not running: its data is on its disk"),
        }
    }

    /// `None` for any other failure.
    pub fn from_wire(node: NodeNumber, text: &str) -> Option<LookError> {
        let all = [LookError::FutureRevision, LookError::Compacted, LookError::NotRunning];
        all.into_iter().find(|error| error.to_wire(node) == text)
    }
}
