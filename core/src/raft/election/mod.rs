//! Which member leads. The rules and their reasons are in [the parent module](super).
//!
//! | role | decides, without side effects | waits and sends |
//! |---|---|---|
//! | candidate | [`timer`], [`ballot`] | [`candidate`] |
//! | voter | [`refusal`] | [`voter`] |
//! | both, after a restart | [`recovery`] | [`compare_logs`] |
//! | leader | [`health`] | [`leader`], [`transfer`] |

pub(super) mod ballot;
mod candidate;
mod compare_logs;
mod health;
mod leader;
pub(super) mod recovery;
mod refusal;
pub(super) mod timer;
mod transfer;
mod voter;
