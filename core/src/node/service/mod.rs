//! One struct for each service of etcd's API.

pub(super) mod admission;
pub(super) mod auth;
pub(super) mod cluster;
pub(super) mod concurrency;
pub(super) mod election;
pub(super) mod keep_alive;
pub(super) mod kv;
pub(super) mod lease;
pub(super) mod lock;
pub(super) mod maintenance;
pub(super) mod peer;
mod range;
pub(super) mod range_stream;
pub(super) mod standby;
pub(super) mod watch;
mod watch_access;
