//! Coracle's store: etcd's API over Raft and MVCC, with no platform in it.
//!
//! `ARCHITECTURE.md` has a map of the modules, and follows a put through them.

#![forbid(unsafe_code)]

pub mod api;
pub mod apply;
pub mod auth;
pub mod backend;
mod checksum;
pub mod cluster;
pub mod error;
pub mod journal;
pub mod key_range;
pub mod lease;
pub mod limits;
pub mod lineage;
pub mod logging;
pub mod meters;
pub mod mvcc;
pub mod node;
mod notify;
pub mod platform;
pub mod protocol;
pub mod quota;
pub mod raft;
mod record_file;
mod set_aside;
pub mod snapshot;
pub mod timeline;
pub mod trace;
pub mod wal;
pub mod watch;

use logging::log;

pub use coracle_api::{hidden, humanize, rpcs, sync};
