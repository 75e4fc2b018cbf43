//! Receives entries, snapshots and forwarded writes from peers, and detects stalled commits.

pub(super) mod append_receiver;
pub(super) mod commit_stall;
pub(super) mod forward_receiver;
pub(super) mod snapshot_receiver;
