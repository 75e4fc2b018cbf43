//! The API between the console's web UI and a member or `coracle demo`.
//!
//! Each request is a JSON `POST` to `/console/` followed by the name of its [`Route`]. A response
//! with a status other than 200 is a [`ErrorResponse`]. The `Authorization` header carries the
//! user's token, as in the JSON gateway. The web UI polls for updates, so the server keeps no state
//! for it.
//!
//! The demo also requires the header [`DEMO_TOKEN_HEADER`]. It forwards a request to the member
//! named in the header [`DEMO_MEMBER_HEADER`], or else to a working one.
//!
//! The web UI is served by the same binary that handles its requests, so these messages are not a
//! stable API. Only [`Cluster`], [`Timeline`], [`Clients`] and [`Callers`] are also exchanged
//! between different releases.

mod accounts;
mod activity;
mod bulk;
mod callers;
mod cluster;
mod durations;
mod event_message;
mod keys;
mod locks;
mod past_changes;

use std::ops::Deref;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::accounts::*;
pub use self::activity::*;
pub use self::bulk::*;
pub use self::callers::*;
pub use self::cluster::*;
pub use self::durations::*;
pub use self::event_message::*;
pub use self::keys::*;
pub use self::locks::*;
pub use self::past_changes::*;

/// The path prefix of all routes.
pub const PATH_PREFIX: &str = "/console/";
/// The header that carries the token from the URL that the demo prints.
pub const DEMO_TOKEN_HEADER: &str = "coracle-demo-token";
/// The header that selects one of the demo's members by its 1-based number.
pub const DEMO_MEMBER_HEADER: &str = "coracle-demo-member";

/// A console API request, with its path and response type.
pub trait Route: Serialize + DeserializeOwned {
    /// The last segment of the path.
    const NAME: &str;
    type Response: Serialize + DeserializeOwned;
}

macro_rules! routes {
    ($($name:literal $request:ty => $response:ty,)*) => {
        $(impl Route for $request {
            const NAME: &str = $name;
            type Response = $response;
        })*

        /// The names of all routes.
        pub const ROUTES: &[&str] = &[$($name),*];
    };
}

routes! {
    "session" GetSession => Session,
    "login" LogIn => Token,
    "logout" LogOut => Revocation,
    "rights" GetRights => Rights,
    "cluster" GetCluster => Cluster,
    "timeline" GetTimeline => MemberResponses<Timeline>,
    "clients" GetClients => MemberResponses<Clients>,
    "callers" GetCallers => MemberResponses<Callers>,
    "disconnect" Disconnect => MemberResponses<DisconnectResult>,
    "usage" GetUsage => Usage,
    "keys" ListKeys => KeyList,
    "key" GetKey => Option<KeyValue>,
    "history" GetHistory => KeyHistory,
    "changes" GetChanges => Changes,
    "leases" ListLeases => LeaseList,
    "locks" ListLocks => Locks,
    "edit" Edit => EditResult,
    "search" Search => KeyPage,
    "export" Export => KeyPage,
    "compare" CompareKeys => Vec<KeyComparison>,
    "edits" EditKeys => Vec<Data>,
    "accounts" ListAccounts => Accounts,
    "manage" AdminRequest => Option<String>,
    "past" GetPastChanges => PastChanges,
    "deletions" GetDeletions => Deletions,
    "undo-plan" PlanUndo => UndoPlan,
    "undo" Undo => Vec<Data>,
    "fault" Fault => (),
}

/// An error response. The HTTP status is the one that the JSON gateway uses for the gRPC code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// The gRPC status code.
    pub code: u32,
    pub message: String,
    /// Whether the caller has to log in, for the first time or again.
    #[serde(default)]
    pub needs_login: bool,
}

/// Requests the console's capabilities. Needs no authentication.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetSession {}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub auth_enabled: bool,
    /// The user of the token or the client certificate, if it is valid.
    pub user: Option<String>,
    /// Whether [`Edit`] requests are enabled.
    pub can_write: bool,
    /// Whether this is the demo, which can inject [`Fault`]s.
    pub is_demo: bool,
    /// Maximum combined size of a key and its value; `None` if no member has responded to the demo.
    pub max_put_bytes: Option<u64>,
}

/// Logs in through etcd's `Authenticate` RPC.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIn {
    pub name: String,
    pub password: String,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub token: String,
}

/// Invalidates the request's token. It needs a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOut {}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Revocation {
    /// No member accepts the token any more.
    Revoked,
    /// The token is a JWT, which no member stores, so it remains valid.
    SignedToken,
    /// The token remains valid, because some members may run a release that cannot revoke it.
    UpgradePending,
}

/// A key or a value, which is base64 in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Data(pub Vec<u8>);

impl From<&[u8]> for Data {
    fn from(bytes: &[u8]) -> Data {
        Data(bytes.to_vec())
    }
}

impl Deref for Data {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Data, D::Error> {
        let text = String::deserialize(deserializer)?;
        BASE64_STANDARD.decode(text).map(Data).map_err(D::Error::custom)
    }
}
