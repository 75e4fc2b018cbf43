//! Leader election. The rules and their reasons are in [the parent module](super).
//!
//! | role | decides, without side effects | waits and sends |
//! |---|---|---|
//! | candidate | [`timer`], [`ballot`] | [`candidate`], [`failover`] |
//! | voter | [`rejection`] | [`voter`] |
//! | both, after a restart | [`recovery`], [`copy`] | [`compare_logs`] |
//! | leader | [`health`], [`link_speed`] | [`leader`], [`compare_links`], [`transfer`] |

pub(super) mod ballot;
mod candidate;
mod compare_links;
mod compare_logs;
pub(super) mod copy;
mod failover;
mod health;
mod leader;
pub(super) mod link_speed;
pub(super) mod recovery;
mod rejection;
pub(super) mod timer;
mod transfer;
mod voter;
pub(super) mod write_gate;
