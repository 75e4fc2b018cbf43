//! The native host: runs one node with gRPC and HTTP over TCP, and with files on disk.
//!
//! [`embed`] runs members inside another program, and is the only stable API. The other public
//! modules are for the `coracle` program (`cli`) and its supervisor (`faults`).
//!
//! The modules form layers. Each imports only from the rows below its own, which
//! `xtask/tests/source/layers.rs` checks. To call a higher layer, a module takes a trait or a
//! closure.
//!
//! | modules | job |
//! |---|---|
//! | [`embed`], [`proxy`] | members inside another program; the gRPC proxy |
//! | [`server`] | starts and stops everything |
//! | `http` | the JSON gateway, health checks and metrics |
//! | `rpc`, `console` | the services: translate calls for [`coracle_core::node::Node`] |
//! | [`supervised`] | a member's link to its supervisor (`faults`), which can intercept its calls |
//! | `front` | the client transport: reads calls from sockets, and passes them to a handler |
//! | `activity`, `audit`, `standby` | the activity history; the audit log; a standby's status |
//! | `callers`, `platform`, `backup` | rate limits; the node's files and peers; its backup |
//! | `scheduling`, `secrets`, `security`, `discovery` | fair queuing; tokens; TLS; bootstrap |
//! | [`config`], `system`, `proto`, `join_policy` | flags; the OS; gRPC messages; join rules |
//!
//! Request handling logic is implemented in the `core` crate.

pub mod config;
pub mod embed;
pub mod proxy;
pub mod server;
pub mod supervised;

#[doc(hidden)]
pub mod console;
#[doc(hidden)]
pub mod front;
#[doc(hidden)]
pub mod platform;
#[doc(hidden)]
pub mod security;
#[doc(hidden)]
pub mod system;

mod activity;
mod audit;
mod backup;
mod callers;
mod discovery;
mod http;
mod join_policy;
mod proto;
mod rpc;
mod scheduling;
mod secrets;
mod standby;
