//! The edge host: a member in a Durable Object, where only WebAssembly runs.
//!
//! A Durable Object is a JavaScript object that exists only once in the world, with its own SQLite
//! database. It has no threads, sockets or files, and the platform may remove it from memory
//! between two requests. `js/runner.js` passes requests to the module and sends its answers:
//!
//! ```text
//! fetch ──ask, body──► Member ── step: all requests that have arrived ──► outputs ──► answer
//!                        │  http: gateway, secret, /health      rpc: the node's methods
//!                        └─ disk: the files' pages ──► rows, written once, at the end of the step
//! ```
//!
//! A step and its rows are one transaction, and the platform sends no message of the object before
//! its rows are durable. An answer is therefore never based on data that could be lost, although
//! [`disk`] does nothing when the node syncs a file.
//!
//! | module | holds |
//! |---|---|
//! | [`member`] | the member, as a function of its inputs and the time |
//! | `outbox` | outputs: answers, and messages to other members |
//! | `http`, `access`, `body` | HTTP requests: routes, who may send them, and their bodies |
//! | `by_id` | requests whose caller did not know the store's name |
//! | `rpc`, `streams`, `ranges` | etcd's RPCs as methods of the node |
//! | `memory`, `budget` | which requests fit into the memory, and which wait for it |
//! | `isolate` | the memory that other stores in the same isolate leave |
//! | `notes`, `sleep` | what outlives the object besides the files, and when it may end |
//! | `compaction` | automatic compaction |
//! | `calls` | counters of calls |
//! | [`disk`] | the member's files as pages in rows |
//! | `platform`, `peers` | the node's platform: clock, random numbers, passwords, other members |
//! | `restore` | replaces the data with a snapshot |
//! | `object` | the interface to JavaScript |

mod access;
mod body;
mod budget;
mod by_id;
mod calls;
mod cluster_token;
mod compaction;
pub mod disk;
mod http;
mod isolate;
pub mod member;
mod memory;
mod notes;
#[cfg(any(target_arch = "wasm32", clippy))]
mod object;
mod outbox;
mod peers;
mod platform;
mod ranges;
mod restore;
mod rpc;
mod sleep;
mod streams;
#[cfg(test)]
mod tests;

pub use http::Head;
pub use memory::Gauge;
pub use outbox::{Answer, CallId, Output};
