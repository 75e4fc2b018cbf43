//! A client's HTTP request: its head, and what its handler knows after the access check.

use std::sync::Arc;

use coracle_core::auth::Caller;

use crate::context::Context;
use crate::node::EdgeNode;

/// The request line and the relevant headers, as passed by the host.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct RequestHead {
    pub method: String,
    pub path: String,
    /// The part of the URL after `?`.
    pub query: String,
    /// The host in the request's URL, without its port.
    pub host: String,
    /// Whether the request arrived over HTTP, so that its sender chose the host.
    pub is_from_network: bool,
    /// The token from `Authorization`, from gRPC's metadata headers, or from a WebSocket's
    /// protocol.
    pub token: Option<String>,
    /// The header `Origin`, which browsers send for pages of other sites.
    pub origin: Option<String>,
    /// The header `content-length`.
    pub length: Option<String>,
    /// The header `grpc-timeout`.
    pub timeout: Option<String>,
    /// The header `grpc-metadata-client-api-version`.
    pub client_version: Option<String>,
    /// Whether the call must fail when the member has no leader (etcd's require-leader option).
    pub needs_leader: bool,
    /// Whether the request was forwarded by an object that does not know its name; see `by_id.rs`.
    pub is_by_id: bool,
    /// The error message for an empty store, if the store has data under other settings; see
    /// `usage.rs`.
    pub data_elsewhere: Option<String>,
    pub is_socket: bool,
    /// The saved stream state, for a WebSocket that was open when the object last hibernated.
    pub saved: Option<Vec<u8>>,
}

impl RequestHead {
    /// The token, without any `Bearer` prefix.
    pub(crate) fn token(&self) -> Option<&str> {
        let token = self.token.as_deref()?;
        Some(token.strip_prefix("Bearer ").unwrap_or(token))
    }
}

/// A request that has passed the access check.
pub(crate) struct AdmittedRequest<'a> {
    pub(crate) context: &'a Context,
    pub(crate) node: &'a Arc<EdgeNode>,
    pub(crate) head: &'a RequestHead,
    pub(crate) caller: Caller,
}
