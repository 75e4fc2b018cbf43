//! Self-healing: detects corruption in a member's files, and repairs it from the other members.
//!
//! | corrupt | repair | needs |
//! |---|---|---|
//! | large values | fetches each, and rewrites it in place | any member with that value |
//! | the database | fetches a whole state, and keeps the log | one member that is not behind |
//! | the log | fetches a whole state, and starts a new log | a majority without this member |
//!
//! A running node first tries an online repair (`online.rs`). If that fails, it stops with
//! [`StopReason::Corrupt`], and its host restarts it. Startup checks all files. If a check fails,
//! the host runs a [`Repair`] and starts the node once more. Raft therefore never runs on corrupt
//! files, and to its peers a member under repair appears to be down: it neither votes nor
//! acknowledges entries.
//!
//! A repair destroys nothing. It accepts only a state that extends the member's own lineage
//! (`continuity.rs`), and quarantines the files that it replaces (`quarantine.rs`).
//!
//! [`StopReason::Corrupt`]: super::StopReason::Corrupt

mod continuity;
mod member_file;
mod offline;
mod online;
mod peers;
mod repair_server;
mod scrub;
mod start_error;
mod values;

use std::time::Duration;

pub use self::member_file::MEMBER_FILE;
pub(super) use self::member_file::{MemberFile, MemberFileUpdater};
pub use self::offline::{MissingState, Repair};
pub(super) use self::online::OnlineRepair;
use self::peers::RepairPeers;
pub(super) use self::repair_server::RepairServer;
pub(super) use self::scrub::Scrubber;
pub use self::start_error::StartError;

/// The timeout for a request that fetches data.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
