//! Leader tracking: the current leader, its liveness, and leadership transfer.

pub(super) mod proposals;
pub(super) mod state;
pub(super) mod tracker;
pub(super) mod transfer;
