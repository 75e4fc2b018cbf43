//! What Raft stores: the [`log`] with the vote, and the [`state_machine`] to which committed
//! entries are applied.
//!
//! A raft [`snapshot`] is the applied state itself, made durable. The entries before it are then
//! purged from the log.

pub mod applied;
pub(super) mod catch_up;
pub(super) mod force;
pub mod headroom;
pub mod log;
pub(super) mod purge;
pub(super) mod slow;
pub mod snapshot;
pub mod state_machine;
pub mod stopped;
