//! The native host: runs one node with gRPC and HTTP over TCP, and with files on disk.
//!
//! [`embed`] runs members inside another program.
//!
//! The modules in the order of a call: [`config`] has the flags, [`server`] starts and stops
//! everything, `front` reads calls from sockets (`net`, `tls`), `rpc` and `http` translate them for
//! [`coracle_core::node::Node`], and `platform` provides the node's files and transport.
//! [`ctl_client`] runs etcdctl's commands, and [`utl`] works on files while no member runs.
//! `console` serves the page for a live cluster, and [`demo`] runs three members behind it.
//!
//! Invariants: only this crate knows tokio, HTTP/2 and tonic. What a request does is decided in
//! core.

pub mod config;
pub mod embed;
pub mod server;

mod announcements;
mod client;
mod console;
mod discovery;
mod front;
mod http;
mod net;
mod ports;
mod rpc;
mod secrets;
mod tls;
mod traces;
mod turns;

mod platform;

pub mod codec;
pub mod ctl_client;
pub mod demo;
pub mod descriptors;
pub mod grpc;
pub mod links;
pub mod logging;
pub mod outline;
pub mod refusal;
pub mod sd_notify;
pub mod tcp_gateway;
pub mod utl;
