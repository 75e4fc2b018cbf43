//! Requests to peers outside of Raft, and what they measure: reachability and clock drift.

pub(super) mod client;
pub(super) mod cluster_clock;
pub(super) mod contacts;
pub(super) mod leader_reachability;
pub(super) mod probe;
