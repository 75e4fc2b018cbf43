//! The native host: runs one node with gRPC and HTTP over TCP, and with files on disk.
//!
//! [`embed`] runs members inside another program.
//!
//! The modules form layers. Each imports only from the rows below its own, which
//! `xtask/tests/source/layers.rs` checks. To call a higher layer, a module takes a trait or a
//! closure.
//!
//! | modules | job |
//! |---|---|
//! | `commands` | the subcommands that run no server |
//! | [`demo`], [`testing`] | `coracle demo`; `coracle test` and `coracle fault` |
//! | [`embed`], `local_cluster`, [`proxy`] | in-process members; child processes; proxies |
//! | [`server`] | starts and stops everything |
//! | `http` | the JSON gateway, health checks and metrics |
//! | `rpc`, `console` | the services: translate calls for [`coracle_core::node::Node`] |
//! | [`supervised`] | a member's link to `local_cluster`, which can intercept its calls |
//! | `front` | the client transport: reads calls from sockets, and passes them to a handler |
//! | `activity`, `audit` | the activity history and client statistics; the audit log |
//! | `callers`, `platform`, `backup` | rate limits; the node's files and peers; its backup |
//! | `scheduling`, `secrets`, `security`, `discovery` | fair queuing; tokens; TLS; bootstrap |
//! | [`config`], `system`, `proto`, `join_policy` | flags; the OS; gRPC messages; join rules |
//!
//! Request handling logic is implemented in the `core` crate.

pub mod config;
pub mod demo;
pub mod embed;
pub mod proxy;
pub mod server;
pub mod supervised;
pub mod testing;

mod activity;
mod audit;
mod backup;
mod callers;
mod commands;
mod console;
mod discovery;
mod front;
mod http;
mod join_policy;
mod local_cluster;
mod platform;
mod proto;
mod rpc;
mod scheduling;
mod secrets;
mod security;
mod system;

pub use self::commands::{links, outline, restore, suggestion};
pub use self::server::start_failure;
#[doc(hidden)]
pub use self::system::allocator::StaggeredAllocator;
pub use self::system::{descriptors, sd_notify};
