//! `coracle restore`: restores one member from a backup, a snapshot or a data directory.
//!
//! If the member is stopped, its data is [replaced](replace). If it is running and waiting for a
//! restored state, it receives a [handover]. The caller supplies the member's settings.

mod directory;
mod handover;
mod owner;
mod replace;
mod revisions;
mod state;

use std::io::Write;

use anyhow::Result;
use coracle_backup::destination::Address;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::recovery::{ForceRejection, ForcedMember};
use coracle_ctl::args::{Flag, FlagKind, ParsedArgs};

pub use self::handover::hand_over;
pub use self::owner::Owner;
pub use self::replace::restore_member;
pub(super) use self::revisions::highest_old_revision;
use self::state::RestoreSource;
use super::DataDir;
use super::restore::placeholder_cluster;
use super::revision_flags::{BUMP_REVISION, KEEP_REVISIONS, NEW_REVISION};

/// The flags that `restore` has in addition to those of `serve`.
pub static RESTORE_FLAGS: [Flag; 12] = [
    Flag::text("time", "Restore a backup to this time, such as 14:05 or 10m ago"),
    Flag::int64("rev", "Restore a backup to this revision"),
    Flag::new("index", FlagKind::Uint64, "0", "Restore a backup up to this log index"),
    Flag::text("history", "Backup generation to use, as shown by `utl backup list`"),
    Flag::text("identity", "Private key file for an encrypted backup"),
    BUMP_REVISION,
    NEW_REVISION,
    KEEP_REVISIONS,
    Flag::text("restore-id", "Unique ID of this restore; must match on all members"),
    Flag::switch("skip-hash-check", "Accept a copy of etcd's database, which has no checksum"),
    Flag::new(
        "unit",
        FlagKind::Text,
        "coracle",
        "systemd unit with the member's settings; empty for none",
    ),
    Flag::switch("dry-run", "Restore into $TMPDIR without changing anything"),
];

/// Asks the other members of a survivor's cluster whether it may continue without them. Returns
/// their objection, if any, and fails if it cannot ask.
pub type CheckPeersFn = Box<dyn Fn(&ForcedMember, &[Member]) -> Result<Option<ForceRejection>>>;

/// The settings that the member will use at its next start.
pub struct MemberSettings {
    /// Where the settings are from, such as `coracle.service`.
    pub origin: String,
    pub dir: DataDir,
    /// Whether the settings come from a systemd unit, as those of the other members presumably do.
    pub is_from_unit: bool,
    /// Whether the WAL directory is known for certain. False if the user may have omitted a
    /// separate `--wal-dir`.
    pub is_wal_dir_known: bool,
    pub name: String,
    pub peer_urls: Vec<String>,
    /// Names with peer URLs; `None` if the settings do not list the members.
    pub initial_cluster: Option<Vec<(String, String)>>,
    pub token: String,
    pub has_join: bool,
    pub backup_to: Option<Address>,
    pub backup_identity: String,
    /// The service's user. If `None`, the owner of the existing data is used.
    pub owner: Option<Owner>,
    pub check_peers: CheckPeersFn,
}

/// `--dry-run` without a member's settings: only reads the source.
pub fn check_source(parsed: &ParsedArgs) -> Result<()> {
    let scratch = std::env::temp_dir();
    let source = RestoreSource::open(parsed, "", &scratch)?;
    source.read(&placeholder_cluster()?, &scratch)?.finish("", 0)?;
    print_line(
        "Dry run: nothing was changed. No member's settings were found, so none were checked.",
    );
    Ok(())
}

/// Prints a line immediately, because a restore may take minutes.
fn print_line(line: &str) {
    // Ignore write errors: the restore must finish even if the terminal is closed.
    _ = writeln!(std::io::stdout(), "{}", coracle_api::hidden::escape_hidden(line));
}
