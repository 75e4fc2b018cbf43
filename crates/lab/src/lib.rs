//! The laboratory's engine: real nodes in virtual time.
//!
//! | module | holds |
//! |---|---|
//! | [`protocol`] | the messages between page, conductor and nodes |
//! | [`conductor`] | virtual time, the network, the visitor's actions |
//! | [`looks`] | queries about the laboratory's state, with stable JSON formats |
//! | `client` | the terminal's commands and changes of the membership |
//! | [`shell`] | finds the commands in a text that is pasted into the terminal |
//! | [`node`] | a process that runs the store's node, as a function of its inputs |
//! | [`linearizability`] | whether clients' operations have a possible order |
//! | [`outlook`] | whether the cluster can commit a write |
//! | `trouble` | what can make a write fail although its nodes reach each other |

#![forbid(unsafe_code)]

mod client;
pub mod conductor;
pub mod linearizability;
pub mod looks;
pub mod node;
pub mod outlook;
pub mod protocol;
pub mod shell;
mod trouble;

pub use client::{REFUSED, replicas, split_words};
pub use shell::{ShellCommand, split_commands};

/// Encodes a message between conductor and node.
///
/// # Errors
/// If the format cannot represent `message`. It can represent all messages of [`protocol`].
pub fn encode<T: serde::Serialize>(message: &T) -> Result<Vec<u8>, String> {
    postcard::to_stdvec(message).map_err(|error| error.to_string())
}

/// Decodes a message that [`encode`] has written.
///
/// # Errors
/// If the bytes are not an encoded `T`.
pub fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    postcard::from_bytes(bytes).map_err(|error| error.to_string())
}
