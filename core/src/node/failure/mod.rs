//! How a node fails: why it stops, what a storage failure leads to, and errors for peers.

pub(super) mod peer_status;
pub(super) mod stop;
pub(super) mod storage;
