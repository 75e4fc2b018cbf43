//! The requests and responses between the console's page and a member, or `coracle demo`.
//!
//! Each request is a `POST` of JSON to `/console/` and the name of its [`Route`]. A response with
//! another status than 200 is a [`Failure`]. The header `Authorization` has the user's token, as in
//! the JSON gateway. The page asks again for what it follows, so the server keeps nothing for it.
//!
//! The demo also requires the header [`DEMO_TOKEN`]. It passes a request to the member in the
//! header [`DEMO_MEMBER`], or else to one that works.
//!
//! The page is served by the binary that answers it, so these messages are not a stable API.
//! Only [`Cluster`], [`Timeline`], [`Clients`] and [`Callers`] also travel between releases.

mod accounts;
mod activity;
mod bulk;
mod callers;
mod cluster;
mod durations;
mod keys;
mod locks;
mod past;
mod sentence;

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
pub use self::keys::*;
pub use self::locks::*;
pub use self::past::*;
pub use self::sentence::*;

/// The beginning of all paths.
pub const PATH: &str = "/console/";
/// The header with the token from the address that the demo prints.
pub const DEMO_TOKEN: &str = "coracle-demo-token";
/// The header with the number of one of the demo's members, from 1.
pub const DEMO_MEMBER: &str = "coracle-demo-member";

/// A request.
pub trait Route: Serialize + DeserializeOwned {
    /// The end of the path.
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
    "cluster" GetCluster => Cluster,
    "timeline" GetTimeline => Gathered<Timeline>,
    "clients" GetClients => Gathered<Clients>,
    "callers" GetCallers => Gathered<Callers>,
    "disconnect" Disconnect => Gathered<Disconnected>,
    "usage" GetUsage => Usage,
    "keys" ListKeys => KeyList,
    "key" GetKey => Option<KeyValue>,
    "history" GetHistory => History,
    "changes" GetChanges => Changes,
    "leases" ListLeases => LeaseList,
    "locks" ListLocks => Locks,
    "edit" Edit => Edited,
    "search" Search => KeyPage,
    "export" Export => KeyPage,
    "compare" CompareKeys => Vec<Compared>,
    "edits" EditKeys => Vec<Data>,
    "accounts" ListAccounts => Accounts,
    "manage" Manage => Option<String>,
    "past" GetPast => Past,
    "deletions" GetDeletions => Deletions,
    "undo-plan" PlanUndo => UndoPlan,
    "undo" Undo => Vec<Data>,
    "fault" Fault => (),
}

/// Why a request has failed. The status is that of the JSON gateway for the code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// gRPC's code.
    pub code: u32,
    pub message: String,
    /// Whether the caller has to log in, for the first time or again.
    #[serde(default)]
    pub needs_login: bool,
}

/// Asks what this console offers. It needs no user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetSession {}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub auth_enabled: bool,
    /// The user of the token or the client certificate, if it is valid.
    pub user: Option<String>,
    /// Whether [`Edit`] is switched on.
    pub can_write: bool,
    /// Whether this is the demo, which carries out [`Fault`]s.
    pub is_demo: bool,
    /// The most bytes of a key and its value together; `None` if no member has answered the demo.
    pub max_put_bytes: Option<u64>,
}

/// etcd's `Authenticate`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIn {
    pub name: String,
    pub password: String,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub token: String,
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
