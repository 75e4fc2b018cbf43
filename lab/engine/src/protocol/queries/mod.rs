//! Queries about the state of the laboratory, and their results.
//!
//! A query does not advance virtual time, is not recorded, and does not change the run. The JSON
//! formats of these types are the `window.coracle` API, which `docs/laboratory-api.md` describes,
//! so existing properties must not change.
//!
//! | module | holds |
//! |---|---|
//! | this file | queries, and the results about nodes and messages |
//! | [`state`] | the cluster's state at one point in time |
//! | [`events`] | the event history |
//! | [`requests`] | the steps of clients' requests |
//! | [`activity`], [`diagram`], [`history`] | data that only the web UI's pictures use |
//! | [`condition`] | patterns that results must match |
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
pub use state::ClusterState;

use crate::protocol::{
    ClientStatus, ClientView, Flight, Lab, MILLISECOND, MessageKind, Nanos, NodeNumber, PacketId,
};

/// The maximum number of keys in a query result.
const KEYS_MAX: u32 = 1_000;
/// The default number of log entries in a query result.
const DEFAULT_ENTRIES_LIMIT: u32 = 100;
/// The default number of events in a query result.
const DEFAULT_EVENTS_LIMIT: u32 = 1_000;

/// The default number of requests in a query result.
const DEFAULT_REQUESTS_LIMIT: u32 = 10;

/// A query about the state of the laboratory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    State,
    Keys(KeysQuery),
    Leases(NodeQuery),
    Watches(NodeQuery),
    Log(LogQuery),
    Messages,
    Events(EventsQuery),
    Clients,
    Requests(RequestsQuery),
    Activity,
    /// The recent revisions of the keys. In a large store, only a limited range of keys that starts
    /// at this key.
    History(Vec<u8>),
    Diagram(diagram::TimeRange),
    /// The request and response pair that this message belongs to.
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
pub struct RequestsQuery {
    pub client: Option<NodeNumber>,
    pub command: Option<u64>,
    pub limit: u32,
    /// Omits what happened after this time. `window.coracle` does not offer it.
    pub until: Option<Nanos>,
}

impl Default for RequestsQuery {
    fn default() -> RequestsQuery {
        RequestsQuery { client: None, command: None, limit: DEFAULT_REQUESTS_LIMIT, until: None }
    }
}

/// Selects one key, the keys with a prefix, or all keys. `node` defaults to the leader, or else the
/// node with the highest applied index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KeysQuery {
    pub node: Option<NodeNumber>,
    pub key: Option<String>,
    pub prefix: Option<String>,
    /// 0 selects the latest revision of the node.
    #[serde(with = "json::decimal")]
    pub revision: i64,
    pub limit: u32,
}

impl Default for KeysQuery {
    fn default() -> KeysQuery {
        KeysQuery { node: None, key: None, prefix: None, revision: 0, limit: KEYS_MAX }
    }
}

impl KeysQuery {
    /// The maximum number of keys in the result.
    pub fn limit(&self) -> u32 {
        self.limit.clamp(1, KEYS_MAX)
    }
}

/// Selects a node, as in [`KeysQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeQuery {
    pub node: Option<NodeNumber>,
}

/// Selects `limit` entries from an index on, or the last ones if `from` is 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogQuery {
    pub node: Option<NodeNumber>,
    #[serde(with = "json::decimal")]
    pub from: u64,
    pub limit: u32,
}

impl Default for LogQuery {
    fn default() -> LogQuery {
        LogQuery { node: None, from: 0, limit: DEFAULT_ENTRIES_LIMIT }
    }
}

/// Selects the first `limit` events after the event numbered `after`, or the latest events if
/// `after` is `None`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EventsQuery {
    #[serde(with = "json::optional")]
    pub after: Option<u64>,
    pub node: Option<NodeNumber>,
    pub limit: u32,
}

impl Default for EventsQuery {
    fn default() -> EventsQuery {
        EventsQuery { after: None, node: None, limit: DEFAULT_EVENTS_LIMIT }
    }
}

impl Query {
    /// Builds the query with this name in `window.coracle`, and removes its options from `options`.
    /// In a condition, the remaining properties are the pattern that the result must match.
    ///
    /// # Errors
    /// Fails if there is no such query, or an option is invalid.
    pub fn from_options(
        name: &str,
        options: &mut serde_json::Map<String, Value>,
    ) -> Result<Query, String> {
        let mut given = |names: &[&str]| {
            let taken = names.iter().filter_map(|name| options.remove_entry(*name));
            Value::Object(taken.collect())
        };
        let wrong = |error: serde_json::Error| format!("{name} does not take this: {error}");
        Ok(match name {
            "state" => Query::State,
            "keys" => {
                let given = given(&["node", "key", "prefix", "revision", "limit"]);
                Query::Keys(serde_json::from_value(given).map_err(wrong)?)
            }
            "leases" => Query::Leases(serde_json::from_value(given(&["node"])).map_err(wrong)?),
            "watches" => Query::Watches(serde_json::from_value(given(&["node"])).map_err(wrong)?),
            "log" => {
                let given = given(&["node", "from", "limit"]);
                Query::Log(serde_json::from_value(given).map_err(wrong)?)
            }
            "messages" => Query::Messages,
            "clients" => Query::Clients,
            "requests" => {
                let given = given(&["client", "command", "limit"]);
                Query::Requests(serde_json::from_value(given).map_err(wrong)?)
            }
            "events" => {
                let given = given(&["after", "node", "limit"]);
                Query::Events(serde_json::from_value(given).map_err(wrong)?)
            }
            _ => {
                return Err(format!(
                    "`{name}` is not one of state, keys, leases, watches, log, messages, events, \
                     clients and requests"
                ));
            }
        })
    }

    /// The node that the query's options specify, if any.
    pub fn node(&self) -> Option<NodeNumber> {
        match self {
            Query::Keys(options) => options.node,
            Query::Leases(options) | Query::Watches(options) => options.node,
            Query::Log(options) => options.node,
            _ => None,
        }
    }
}

/// The result of the [`Query`] variant with the same name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum QueryResult {
    State(ClusterState),
    Keys(Keys),
    Leases(Leases),
    Watches(Watches),
    Log(Log),
    Messages(Vec<InFlightMessage>),
    Events(Events),
    Clients(Vec<Client>),
    Requests(Vec<requests::RequestTrace>),
    Activity(activity::Activity),
    History(history::StoreHistory),
    Diagram(diagram::Diagram),
    Exchange(Box<diagram::Exchange>),
    Moment(Box<(Lab, Vec<Flight>)>),
    KeysDigest([u8; 32]),
}

impl QueryResult {
    /// The result as `window.coracle` returns it.
    pub fn to_json(&self) -> Value {
        let json = match self {
            QueryResult::State(state) => serde_json::to_value(state),
            QueryResult::Keys(keys) => serde_json::to_value(keys),
            QueryResult::Leases(leases) => serde_json::to_value(leases),
            QueryResult::Watches(watches) => serde_json::to_value(watches),
            QueryResult::Log(log) => serde_json::to_value(log),
            QueryResult::Messages(messages) => serde_json::to_value(messages),
            QueryResult::Clients(clients) => serde_json::to_value(clients),
            QueryResult::Requests(requests) => serde_json::to_value(requests),
            QueryResult::Diagram(_)
            | QueryResult::Exchange(_)
            | QueryResult::Moment(_)
            | QueryResult::KeysDigest(_)
            | QueryResult::Activity(_)
            | QueryResult::History(_) => Ok(Value::Null),
            QueryResult::Events(events) => Ok(events.to_json(|_| None)),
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

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InFlightMessage {
    #[serde(with = "json::decimal")]
    pub id: PacketId,
    pub from: NodeNumber,
    pub to: NodeNumber,
    pub kind: MessageKind,
    pub answer: bool,
    pub sent_ms: f64,
    pub arrives_ms: f64,
    /// Whether the network will drop the message.
    pub lost: bool,
    #[serde(with = "json::fields")]
    pub fields: Vec<(String, String)>,
}

impl From<Flight> for InFlightMessage {
    fn from(flight: Flight) -> InFlightMessage {
        let Flight { id, from, to, sent, arrives, message, lost, .. } = flight;
        let [sent_ms, arrives_ms] = [sent, arrives].map(|at| at as f64 / MILLISECOND as f64);
        let (kind, response, fields) = (message.kind, message.answer, message.fields);
        InFlightMessage { id, from, to, kind, answer: response, sent_ms, arrives_ms, lost, fields }
    }
}

/// A simulated client.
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

/// The query errors that the web UI explains to the user. They are sent as strings, like all errors
/// of `window.coracle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryError {
    FutureRevision,
    Compacted,
    NotRunning,
}

impl QueryError {
    /// The error message for this failure at `node`.
    pub(crate) fn to_wire(self, node: NodeNumber) -> String {
        match self {
            QueryError::FutureRevision => Error::FutureRev.to_string(),
            QueryError::Compacted => Error::Compacted.to_string(),
            QueryError::NotRunning => {
                format!("node {node} is not running: its data is on its disk")
            }
        }
    }

    /// Parses an error message from `node`. Returns `None` for any other error.
    pub fn from_wire(node: NodeNumber, text: &str) -> Option<QueryError> {
        let all = [QueryError::FutureRevision, QueryError::Compacted, QueryError::NotRunning];
        all.into_iter().find(|error| error.to_wire(node) == text)
    }
}
