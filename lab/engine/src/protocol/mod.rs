//! The messages between the web UI, the conductor and the nodes.
//!
//! The web UI and the conductor exchange lists of [`Request`]s and [`Report`]s; the conductor and a
//! node exchange [`StepInput`]s and [`StepOutput`]s. All messages are encoded with
//! [`encode`], so that the bytes can be transferred between workers without a copy. Virtual
//! time is in nanoseconds since the start of the experiment.
//!
//! The JSON form of an [`Action`] is the argument of `window.coracle.act`, and saved experiments
//! contain it.

mod action;
mod node;
pub mod queries;
mod report;
mod request;
mod settings;
mod task;
mod view;

pub use self::action::*;
pub use self::node::*;
pub use self::report::*;
pub use self::request::*;
pub use self::settings::*;
pub use self::task::*;
pub use self::view::*;

/// Virtual time, in nanoseconds since the start.
pub type Nanos = u64;
pub const MILLISECOND: Nanos = 1_000_000;

/// A node of the laboratory, from 1 to 9. 0 is the client that runs the terminal's commands.
pub type NodeNumber = u8;
pub const CLIENT: NodeNumber = 0;
pub const MAX_NODES: NodeNumber = 9;
/// The number of the first simulated client.
pub const FIRST_CLIENT: NodeNumber = 11;
pub const MAX_CLIENTS: NodeNumber = 5;

/// The first ID for replayed commands. The web UI numbers its own commands from 1.
pub const REPLAYED_ID_BASE: u64 = 1 << 40;

/// Identifies a client's call: the client, and its call ID.
pub type ClientCall = (NodeNumber, u64);

/// The ID of a message on the virtual network, assigned in send order.
pub type PacketId = u64;

/// The error message for a node whose process is not running. The request was definitely not
/// executed.
pub const CONNECTION_REFUSED: &str = "connection refused";

/// Whether this number belongs to the terminal or to a simulated client.
pub(crate) fn is_client(number: NodeNumber) -> bool {
    number == CLIENT || number >= FIRST_CLIENT
}

/// Encodes a message between conductor and node.
///
/// # Errors
/// Fails if the format cannot represent `message`, which never happens for the messages of
/// this module.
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
