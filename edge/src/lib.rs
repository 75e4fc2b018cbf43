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
//! | module | holds |
//! |---|---|
//! | [`member`] | the member, as a function of its inputs and the time |
//! | `outbox` | outputs: responses, and messages to other members |
//! | `http`, `access`, `body` | HTTP requests: routes, who may send them, and their bodies |
//! | `by_id` | requests that reached an object by its ID, without the store's name |
//! | `usage` | whether the store has data, which objects under other settings ask |
//! | `rpc`, `streams`, `ranges` | etcd's RPCs as methods of the node |
//! | `memory`, `budget` | which requests fit into the memory, and which wait for it |
//! | `isolate` | memory sharing with other stores in the same isolate |
//! | `metadata`, `hibernation` | state stored besides the files, and when the member hibernates |
//! | `compaction`, `quota` | automatic compaction, and the storage quota |
//! | `call_metrics` | RPC counters |
//! | [`disk`] | the member's files as pages in rows |
//! | `platform`, `peers` | the node's platform: clock, random numbers, passwords, other members |
//! | `restore` | replaces the data with a snapshot |
//! | `object` | the interface to JavaScript |

mod access;
mod body;
mod budget;
mod by_id;
mod call_metrics;
mod cluster_token;
mod compaction;
pub mod disk;
mod hibernation;
mod http;
mod isolate;
pub mod member;
mod memory;
mod metadata;
#[cfg(any(target_arch = "wasm32", clippy))]
mod object;
mod outbox;
mod peers;
mod platform;
mod quota;
mod ranges;
mod restore;
mod rpc;
mod streams;
#[cfg(test)]
mod tests;
mod usage;

pub use http::RequestHead;
pub use memory::MemoryGauge;
pub use outbox::{CallId, HttpResponse, Output};
