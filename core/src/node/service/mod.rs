//! The methods of a node for each service of etcd's API, one file per service.

mod auth;
mod cluster;
mod concurrency;
pub(super) mod election;
mod encoded;
pub(super) mod keep_alive;
mod kv;
mod lease;
mod lock;
pub(super) mod maintenance;
mod range;
pub(super) mod range_stream;
pub(super) mod watch;
