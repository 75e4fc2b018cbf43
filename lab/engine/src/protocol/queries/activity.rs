//! Clients' recent requests and responses, for the web UI's diagrams; not in `window.coracle`.

use serde::{Deserialize, Serialize};

use crate::protocol::{Method, Nanos, NodeNumber};

/// The recent activity of clients. Each list has the oldest element first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Activity {
    /// The terminal's calls, except streams.
    pub calls: Vec<Call>,
    pub transactions: Vec<Transaction>,
    pub watchers: Vec<Watcher>,
    pub leases: Vec<LeaseActivity>,
}

impl Activity {
    pub fn origins_mut(&mut self) -> impl Iterator<Item = &mut RequestOrigin> {
        (self.calls.iter_mut().map(|it| &mut it.origin))
            .chain(self.transactions.iter_mut().map(|it| &mut it.origin))
            .chain(self.watchers.iter_mut().map(|it| &mut it.origin))
            .chain(self.leases.iter_mut().map(|it| &mut it.origin))
    }
}

/// Which client sent a request, to which node, and when.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestOrigin {
    /// The client's number; 0 is the terminal.
    pub client: NodeNumber,
    /// The web UI's ID for the terminal command that sent the request.
    pub command: Option<u64>,
    pub node: NodeNumber,
    pub at: Nanos,
}

/// One key, or a range, as in etcd's requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    pub key: Vec<u8>,
    /// Empty for one key, and `[0]` for all keys from `key` on.
    pub end: Vec<u8>,
}

impl KeyRange {
    pub fn contains(&self, key: &[u8]) -> bool {
        match self.end.as_slice() {
            [] => key == self.key,
            [0] => key >= self.key.as_slice(),
            end => key >= self.key.as_slice() && key < end,
        }
    }

    /// Whether the range is exactly the keys with the prefix `key`.
    pub fn is_prefix(&self) -> bool {
        match (self.key.split_last(), self.end.split_last()) {
            (Some((last, start)), Some((next, same))) => {
                start == same && last.checked_add(1) == Some(*next)
            }
            _ => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Call {
    pub origin: RequestOrigin,
    pub method: Method,
    /// A short description of the request, such as `put a=1`.
    pub label: String,
    /// The keys of a get, put or del.
    pub range: Option<KeyRange>,
    /// The revision at which a get reads, or 0.
    pub revision: i64,
    pub reply: Option<Reply>,
}

/// The response or error that ended a call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    pub at: Nanos,
    /// A short description of the result, or the error message.
    pub label: String,
    pub is_error: bool,
    /// The store's revision in the response.
    pub revision: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Transaction {
    pub origin: RequestOrigin,
    pub comparisons: Vec<Comparison>,
    /// The operations as commands of etcdctl.
    pub success: Vec<String>,
    pub failure: Vec<String>,
    pub reply: Option<Reply>,
    pub succeeded: bool,
    /// The store revision at which the comparisons were evaluated.
    pub compared_at: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub key: Vec<u8>,
    pub operator: Operator,
    pub operand: Operand,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operator {
    Equal,
    NotEqual,
    Less,
    Greater,
}

/// The field of a key that a comparison tests, and the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operand {
    Value(Vec<u8>),
    Version(i64),
    Create(i64),
    Mod(i64),
    Lease(i64),
}

/// A watch from its client's point of view. The same record continues when the client reconnects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Watcher {
    /// The request that opened the watch. Its `node` is updated when the client reconnects.
    pub origin: RequestOrigin,
    pub range: KeyRange,
    /// The watch's start revision. If the request specified none, it is 0 until the node reports
    /// its current revision.
    pub start: i64,
    /// The latest events that have reached the client.
    pub events: Vec<WatchEvent>,
    /// The total number of events that have reached the client.
    pub count: u64,
    /// The compaction revision that cancelled the watch, or 0.
    pub compacted: i64,
    /// When the watch was closed.
    pub closed: Option<Nanos>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchEvent {
    pub at: Nanos,
    pub revision: i64,
    pub key: String,
    /// `None` for a deletion.
    pub value: Option<String>,
}

impl WatchEvent {
    /// The key and the first word of a multi-word value, such as the writer in `bob 7`. Events for
    /// which both are equal form a series: one client's repeated writes.
    fn series_key(&self) -> Option<(&str, &str)> {
        Some((&self.key, self.value.as_ref()?.split_once(' ')?.0))
    }

    /// Trims a list to `limit` events. Events in the middle of a series are evicted before older
    /// ones, so that a client that writes every second does not displace another client's only
    /// write.
    pub fn trim(events: &mut Vec<WatchEvent>, limit: usize) {
        let is_series = |three: &[WatchEvent]| {
            three[1].series_key().is_some()
                && three.iter().all(|it| it.series_key() == three[1].series_key())
        };
        while events.len() > limit {
            events.remove(events.windows(3).position(is_series).map_or(0, |before| before + 1));
        }
    }
}

/// A lease as its clients see it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LeaseActivity {
    pub id: i64,
    pub ttl: i64,
    /// The origin of the latest keep-alive, or else of the grant.
    pub origin: RequestOrigin,
    pub renewals: u64,
}
