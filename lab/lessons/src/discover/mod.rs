//! Interactive experiments in which the learner varies a parameter to discover a rule of Raft.
//!
//! | module | holds |
//! |---|---|
//! | [`election`] | one failover on real nodes, with a given amount of randomness |
//! | [`majorities`] | the puzzle of two groups that must overlap |

pub mod election;
pub mod majorities;
