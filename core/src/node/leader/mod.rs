//! The leader as this member sees it: who leads, whether it is live, and leadership transfer.

pub(super) mod proposals;
pub(super) mod state;
pub(super) mod tracker;
pub(super) mod transfer;
