//! The edge host: a member in a Durable Object, where only WebAssembly runs.
//!
//! A Durable Object is a JavaScript object with a single instance worldwide and its own SQLite
//! database. It has no threads, sockets or files, and the platform may evict it from memory between
//! two requests. `js/runner.js` passes requests to the module and sends its responses:
//!
//! ```text
//! fetch ──request────► Member ── step: all requests that have arrived ──► outputs ──► response
//!                        │  http: gateway, secret, /health      rpc: the node's methods
//!                        └─ disk: the files' pages ──► rows, written once, at the end of the step
//! ```
//!
//! A step and its rows are one transaction, and the platform holds back the object's outgoing
//! messages until its rows are durable. A response is therefore never based on data that could be
//! lost, although [`disk`] does nothing when the node syncs a file.
//!
//! The modules form layers. Each imports only from the rows below its own, which
//! `xtask/tests/source/layers.rs` checks.
//!
//! | modules | job |
//! |---|---|
//! | `object` | the interface to JavaScript |
//! | [`member`] | the member, as a function of its inputs and the time |
//! | `http`, `peer_messages`, `startup` | route clients' and members' requests; start the node |
//! | `streams`, `restore`, `hibernation` | streaming RPCs; snapshot restore; when to hibernate |
//! | `access`, `by_id`, `ranges` | who may call; objects opened by ID; long responses |
//! | `metadata`, `cluster_token` | state stored besides the files; the source of a store's IDs |
//! | `request`, `usage`, `quota`, `compaction` | a request's head; whether and how much is stored |
//! | `context` | the state that all requests share |
//! | [`settings`], `platform`, `summary` | the node's configuration and platform; stored status |
//! | `body`, `peers` | request bodies; the transport to other members |
//! | `memory`, `outbox` | which requests fit into memory; the outputs of a step |
//! | `rpc`, `call_metrics` | unary RPCs as methods of the node; their counters |
//! | [`disk`], `node`, `budget`, `isolate` | files as rows; the node's type; shares of memory |

mod access;
mod body;
mod budget;
mod by_id;
mod call_metrics;
mod cluster_token;
mod compaction;
mod context;
pub mod disk;
mod hibernation;
mod http;
mod isolate;
pub mod member;
mod memory;
mod metadata;
mod node;
#[cfg(any(target_arch = "wasm32", clippy))]
mod object;
mod outbox;
mod peer_messages;
mod peers;
mod platform;
mod quota;
mod ranges;
mod request;
mod restore;
mod rpc;
pub mod settings;
mod startup;
mod streams;
mod summary;
#[cfg(test)]
mod tests;
mod usage;

pub use memory::MemoryGauge;
pub use outbox::{CallId, HttpResponse, Output};
pub use request::RequestHead;
