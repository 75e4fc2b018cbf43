//! Log replication and ReadIndex. The rules are explained in [the parent module](super).
//!
//! | | decides, without side effects | waits and sends |
//! |---|---|---|
//! | leader | [`window`], [`acknowledged`], [`notices`] | [`pipeline`], [`append`], [`snapshot`] |
//! | | [`followers`], [`store_time`] | |
//! | follower | | [`receive`] |
//! | reads | [`confirmations`], [`only_voter`] | [`reads`] |

pub(super) mod acknowledged;
pub(super) mod append;
mod chunk_window;
pub(super) mod confirmations;
pub(super) mod followers;
mod lazy;
pub(super) mod notices;
pub(super) mod only_voter;
pub(super) mod pacing;
pub(super) mod pipeline;
pub(super) mod reads;
pub(super) mod receive;
pub(super) mod snapshot;
pub(super) mod store_time;
#[cfg(test)]
mod tests;
pub(super) mod window;
