//! Finds damage in a member's files, and repairs it from the other members.
//!
//! | damaged | repair | needs |
//! |---|---|---|
//! | large values | fetches each, and writes it in its place | any member with that value |
//! | the database | fetches a whole state, and keeps the log | one member that is not behind |
//! | the log | fetches a whole state, and begins a new log | a majority without this member |
//!
//! A running node first tries a repair without a stop (`online.rs`). If that fails, it stops with
//! [`StopReason::Damaged`], and its host starts it again. A start checks all files. If it fails,
//! the host runs a [`Repair`] and starts once more. So Raft never runs on damaged files, and to the
//! others a member that is being repaired is one that is down: it neither votes nor acknowledges.
//!
//! A repair destroys nothing. It takes only a state that continues the member's own past
//! (`continuity.rs`), and keeps the files that it replaces (`set_aside.rs`).
//!
//! [`StopReason::Damaged`]: super::StopReason::Damaged

mod continuity;
mod member_file;
mod offline;
mod online;
mod peers;
mod scrub;
mod server;
mod start_error;
mod values;

use std::time::Duration;

pub use self::member_file::MEMBER_FILE;
pub(super) use self::member_file::{MemberFile, MemberFileKeeper};
pub use self::offline::{MissingState, Repair};
pub(super) use self::online::Healer;
use self::peers::Peers;
pub(super) use self::scrub::Scrubber;
pub(super) use self::server::Source;
pub use self::start_error::StartError;

/// The time limit for an answer with data.
const ANSWER_TIME: Duration = Duration::from_secs(30);
