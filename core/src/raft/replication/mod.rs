//! Copies the leader's log to the other members, and confirms the leader for reads.

pub(super) mod acknowledged;
mod append;
pub(super) mod followers;
pub(super) mod only_voter;
mod reads;
mod receive;
pub(super) mod snapshot;
#[cfg(test)]
mod tests;
