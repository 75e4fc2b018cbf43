//! The native host: runs one node with gRPC and HTTP over TCP, and with files on disk.
//!
//! [`embed`] runs members inside another program.
//!
//! The modules in the order of a call: [`config`] has the flags, [`server`] starts and stops
//! everything, `front` reads calls from sockets, `rpc` and `http` translate them for
//! [`coracle_core::node::Node`], and `platform` provides the node's files and transport.
//! `console` serves the page for a live cluster, and [`demo`] runs three members behind it.
//! `activity` records the history and the clients that the console shows.
//! [`proxy`] puts the same front before other members.
//!
//! What a request does is decided in core.

pub mod config;
pub mod demo;
pub mod embed;
pub mod proxy;
pub mod server;

mod activity;
mod backup;
mod callers;
mod commands;
mod console;
mod discovery;
mod front;
mod http;
mod platform;
mod proto;
mod rpc;
mod scheduling;
mod secrets;
mod security;
mod system;
mod trust;

pub use self::commands::{links, outline};
pub use self::server::refusal;
pub use self::system::{descriptors, sd_notify};
