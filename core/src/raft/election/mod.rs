//! Leader election. The rules and their reasons are in [the parent module](super).
//!
//! | role | decides, without side effects | waits and sends |
//! |---|---|---|
//! | candidate | [`timer`], [`ballot`] | [`candidate`], [`request_vote`], [`failover`] |
//! | voter | [`rejection`] | [`voter`] |
//! | both, after a restart | [`recovery`], [`copy`] | [`compare_logs`], [`rollback_guard`] |
//! | leader | [`health`], [`link_speed`] | [`leader`], [`compare_links`], [`transfer`] |

pub(super) mod ballot;
pub(super) mod candidate;
pub(super) mod compare_links;
pub(super) mod compare_logs;
pub(super) mod copy;
pub(super) mod failover;
mod health;
pub(super) mod leader;
pub(super) mod link_speed;
mod quorum;
pub(super) mod recovery;
mod rejection;
pub(super) mod request_vote;
pub(super) mod rollback_guard;
pub(super) mod timer;
pub(super) mod transfer;
pub(super) mod voter;
pub(super) mod write_gate;
