//! The laboratory's engine: real nodes in virtual time.
//!
//! | module | holds |
//! |---|---|
//! | [`protocol`] | the messages between the web UI, the conductor and the nodes |
//! | [`conductor`] | virtual time, the network, the user's actions |
//! | [`queries`] | queries about the laboratory's state, with stable JSON formats |
//! | `client` | terminal commands, membership changes and simulated clients |
//! | [`shell`] | parses the commands in text that is pasted into the terminal |
//! | [`node`] | a process that runs the store's node, as a function of its inputs |
//! | [`linearizability`] | checks whether clients' operations are linearizable |
//! | [`availability`] | whether the cluster can commit a write |
//! | `write_risk` | why a write may fail although its nodes are connected |

#![forbid(unsafe_code)]

pub mod availability;
mod client;
pub mod conductor;
pub mod linearizability;
pub mod node;
pub mod protocol;
pub mod queries;
pub mod shell;
mod write_risk;

pub use client::{CONNECTION_REFUSED, parse_replicas, split_words};
pub use shell::{ShellCommand, split_commands};

/// Encodes a message between conductor and node.
///
/// # Errors
/// Fails if the format cannot represent `message`, which never happens for the messages of
/// [`protocol`].
pub fn encode<T: serde::Serialize>(message: &T) -> Result<Vec<u8>, String> {
    postcard::to_vec(message).map_err(|error| error.to_string())
}

/// Decodes a message that [`encode`] has written.
///
/// # Errors
/// Fails if the bytes are not an encoded `T`.
pub fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    postcard::from_bytes(bytes).map_err(|error| error.to_string())
}
