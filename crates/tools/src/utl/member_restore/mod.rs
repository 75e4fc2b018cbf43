//! `coracle restore`: gives one member the state of a backup, a snapshot or a data directory.
//!
//! A stopped member gets its data [replaced](replace). A member that waits for a state gets a
//! [handover](handover). The caller finds the member's settings.

mod directory;
mod handover;
mod owner;
mod replace;
mod revisions;
mod state;

use std::io::Write;

use anyhow::Result;
use coracle_backup::destination::Address;
use coracle_ctl::args::{Flag, Kind, Parsed};

pub use self::handover::hand_over;
pub use self::owner::Owner;
pub use self::replace::restore_member;
use self::revisions::Evidence;
use self::state::Source;
use super::DataDir;
use super::restore::any_cluster;

/// The flags that are not those of `serve`.
pub static RESTORE_FLAGS: [Flag; 11] = [
    Flag::new("time", Kind::Text, "", "Restore a backup to this time, such as 14:05 or 10m ago"),
    Flag::new("rev", Kind::Int64, "0", "Restore a backup to this revision"),
    Flag::new("index", Kind::Uint64, "0", "Restore a backup up to this log index"),
    Flag::new("history", Kind::Text, "", "Backup generation to use, as shown by `utl backup list`"),
    Flag::new("identity", Kind::Text, "", "Private key file for an encrypted backup"),
    Flag::new("new-revision", Kind::Int64, "0", "Bump the revision to this value"),
    Flag::switch("keep-revisions", "Do not bump the revision or compact"),
    Flag::new("restore-id", Kind::Text, "", "Unique ID of this restore; must match on all members"),
    Flag::switch("skip-hash-check", "Accept a copy of etcd's database, which has no checksum"),
    Flag::new(
        "unit",
        Kind::Text,
        "coracle",
        "systemd unit with the member's settings; empty for none",
    ),
    Flag::switch("dry-run", "Restore into $TMPDIR without changing anything"),
];

/// What the member's next start will use.
pub struct MemberSettings {
    /// Where the settings are from, such as `coracle.service`.
    pub origin: String,
    pub dir: DataDir,
    /// Whether the other members will find their settings in a systemd unit too.
    pub is_from_unit: bool,
    /// False if a separate `--wal-dir` may have been forgotten.
    pub knows_wal_dir: bool,
    pub name: String,
    pub peer_urls: Vec<String>,
    /// Names with peer URLs; `None` if the settings do not list the members.
    pub initial_cluster: Option<Vec<(String, String)>>,
    pub token: String,
    pub has_join: bool,
    pub backup_to: Option<Address>,
    pub backup_identity: String,
    /// The service's user. Without one, the owner of the present data counts.
    pub owner: Option<Owner>,
}

/// `--dry-run` without a member's settings: only reads the source.
pub fn check_source(parsed: &Parsed) -> Result<()> {
    let scratch = std::env::temp_dir();
    let source = Source::open(parsed, "", &scratch)?;
    source.finish(source.read(&any_cluster()?, &scratch)?, "", &Evidence::default())?;
    say("Dry run: nothing was changed. No member's settings were found, so none were checked.");
    Ok(())
}

/// Prints a line at once, because a restore may take minutes.
fn say(line: &str) {
    // The restore must finish even if the terminal has gone.
    _ = writeln!(std::io::stdout(), "{}", coracle_api::hidden::visible(line));
}
