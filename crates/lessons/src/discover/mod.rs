//! The experiments of discovery steps.
//!
//! | module | holds |
//! |---|---|
//! | [`election`] | one failover on real nodes, with a given amount of randomness |
//! | [`majorities`] | the puzzle of two groups that must overlap |

pub mod election;
pub mod majorities;
