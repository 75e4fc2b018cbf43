//! etcd's HTTP API for any host, without sockets: the [`health`] and [`metrics`] endpoints, and the
//! JSON gateway, which converts JSON requests to gRPC messages, and the replies to JSON.
//!
//! ```text
//! POST /v3/kv/put {"key":"Zm9v"} ──find──► Method ──request──► PutRequest, encoded ──► host's RPC
//!                 {"header":{…}} ◄──reply── Method ◄── PutResponse, encoded ◄────────┘
//! ```
//!
//! The conversion uses the protobuf descriptors of `api/proto`, which `cargo xtask codegen`
//! writes to `generated/`, and the table of RPCs. So a new field, message or RPC needs no change
//! here. Requests and replies are encoded messages: the native server passes them to its RPC layer,
//! and hosts without gRPC decode them into the types of `coracle_core::api`.
//!
//! The JSON is that of proto3, with the options of etcd's gateway (GW-02, GW-03). Names in replies
//! are as in the `.proto` file; requests may also use lowerCamelCase. 64-bit integers are strings,
//! bytes are base64, enums are names. Fields with their default value are omitted, and unknown
//! fields are ignored, unless that could change a request's meaning (`mistakes.rs`).

mod error;
pub mod health;
mod json_splitter;
pub mod metrics;
mod mistakes;
pub mod openapi;
mod reply_writer;
pub mod responses;
mod routes;
mod timeout;

use std::collections::HashMap;
use std::sync::LazyLock;

use bytes::Buf;
use prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions,
};

pub use error::{ErrorFormat, error_line, error_reply, http_status};
pub use json_splitter::JsonSplitter;
pub use reply_writer::ReplyWriter;
pub use timeout::parse_timeout;

use routes::ROUTES;

/// Every message and service of etcd's API: a `FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/etcd.bin");

static METHODS: LazyLock<HashMap<&'static str, Method>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("the generated descriptors are sound");
    let method = |route: &routes::Route| {
        let service = pool.get_service_by_name(route.service)?;
        let method = service.methods().find(|method| method.name() == route.rpc)?;
        Some(Method {
            service: route.service,
            name: route.rpc,
            rpc: format!("/{}/{}", route.service, route.rpc),
            input: method.input(),
            output: method.output(),
            client_streams: method.is_client_streaming(),
            server_streams: method.is_server_streaming(),
        })
    };
    ROUTES.iter().filter_map(|route| Some((route.path, method(route)?))).collect()
});

/// The RPC that a gateway path maps to.
#[derive(Debug)]
pub struct Method {
    service: &'static str,
    name: &'static str,
    rpc: String,
    input: MessageDescriptor,
    output: MessageDescriptor,
    client_streams: bool,
    server_streams: bool,
}

/// The JSON of a request or reply does not match its protobuf message.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct MalformedMessage(String);

impl From<serde_json::Error> for MalformedMessage {
    fn from(error: serde_json::Error) -> MalformedMessage {
        MalformedMessage(error.to_string())
    }
}

/// The RPC for `path`, if there is one.
pub fn find(path: &str) -> Option<&'static Method> {
    METHODS.get(path)
}

/// Every RPC that has a path. Each is returned once, even if it has several paths.
pub fn methods() -> impl Iterator<Item = &'static Method> {
    let is_first = |(index, route): &(usize, &routes::Route)| {
        let mut before = ROUTES[..*index].iter();
        !before.any(|other| (other.service, other.rpc) == (route.service, route.rpc))
    };
    ROUTES.iter().enumerate().filter(is_first).filter_map(|(_, route)| find(route.path))
}

/// The first path of the RPC called `name`, which may differ in case: `HashKv` for `HashKV`.
pub fn path_of(name: &str) -> Option<&'static str> {
    ROUTES.iter().find(|route| route.rpc.eq_ignore_ascii_case(name)).map(|route| route.path)
}

/// Every path of the gateway.
pub fn paths() -> impl Iterator<Item = &'static str> {
    ROUTES.iter().map(|route| route.path)
}

impl Method {
    /// `/package.Service/Method`, as in gRPC.
    pub fn rpc(&self) -> &str {
        &self.rpc
    }

    /// The service, with its package.
    pub fn service(&self) -> &'static str {
        self.service
    }

    /// The name within the service.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The RPC's type (unary or streaming), as labelled in metrics.
    pub fn rpc_type(&self) -> &'static str {
        match (self.client_streams, self.server_streams) {
            (false, false) => "unary",
            (true, false) => "client_stream",
            (false, true) => "server_stream",
            (true, true) => "bidi_stream",
        }
    }

    /// Whether the client sends a stream of messages.
    pub fn client_streams(&self) -> bool {
        self.client_streams
    }

    /// Whether the reply is a stream of messages, each wrapped as a `result`.
    pub fn server_streams(&self) -> bool {
        self.server_streams
    }

    /// Encodes a request from its JSON. Empty input is an empty request.
    ///
    /// # Errors
    /// Fails if `json` is not valid JSON, does not match the request type, or has an unknown enum
    /// value or a misspelt comparison.
    pub fn request_from_json(&self, json: &[u8]) -> Result<Vec<u8>, MalformedMessage> {
        if json.trim_ascii().is_empty() {
            return Ok(Vec::new());
        }
        let request = from_json(&self.input, json)?;
        mistakes::check(&self.input, json)?;
        Ok(request)
    }

    /// Converts an encoded request to JSON, for clients.
    ///
    /// # Errors
    /// Fails if `request` is not an encoded request of this method.
    pub fn request_to_json(&self, request: &[u8]) -> Result<String, MalformedMessage> {
        to_json(&self.input, request)
    }

    /// Encodes a reply from its JSON, for clients.
    ///
    /// # Errors
    /// Fails if `json` is not valid JSON, or does not match the response type.
    pub fn reply_from_json(&self, json: &[u8]) -> Result<Vec<u8>, MalformedMessage> {
        from_json(&self.output, json)
    }

    /// Converts an encoded reply to JSON.
    ///
    /// # Errors
    /// Fails if `reply` is not an encoded response of this method, which indicates a bug in the
    /// host.
    pub fn reply_to_json(&self, reply: &[u8]) -> Result<String, MalformedMessage> {
        to_json(&self.output, reply)
    }

    /// Returns an incremental converter for replies that may arrive in chunks.
    pub fn reply_writer(&self) -> ReplyWriter {
        ReplyWriter::new(self.output.clone())
    }
}

/// Encodes a message from its JSON.
fn from_json(kind: &MessageDescriptor, json: &[u8]) -> Result<Vec<u8>, MalformedMessage> {
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let mut json = serde_json::Deserializer::from_slice(json);
    let message = DynamicMessage::deserialize_with_options(kind.clone(), &mut json, &options)?;
    json.end()?;
    Ok(message.encode_to_vec())
}

/// Converts an encoded message to JSON.
fn to_json(kind: &MessageDescriptor, message: impl Buf) -> Result<String, MalformedMessage> {
    let broken = |error: &dyn std::error::Error| MalformedMessage(error.to_string());
    let length = message.remaining();
    let message = DynamicMessage::decode(kind.clone(), message).map_err(|error| broken(&error))?;
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(true)
        .skip_default_fields(true);
    let mut json = Vec::with_capacity(length + length / 2);
    message
        .serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)
        .map_err(|error| broken(&error))?;
    String::from_utf8(json).map_err(|error| broken(&error))
}

#[cfg(test)]
mod tests;
