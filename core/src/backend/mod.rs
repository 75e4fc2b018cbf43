//! The backend: the state machine's durable state, in files that are written in the background.
//!
//! The WAL makes replies durable, so the backend only needs to contain *some* earlier state,
//! complete. A put therefore only inserts into a map in memory. From time to time a flush moves
//! everything since the last one into redb, as one durable transaction:
//!
//! ```text
//!   put, delete ──► pending ──flush──► flushing ──commit──► redb file (checksummed values)
//!                      │                  │                     │
//!   get, scan  ◄───────┴──────────────────┴───── recent ────────┘    the newest layer wins
//! ```
//!
//! - [`Backend::batch`] groups writes that a flush must not separate. The state machine holds one
//!   while it applies a group of entries and stores the applied log ID in [`Bucket::Meta`], so
//!   every commit contains exactly the state at its log ID.
//! - Flushed values of keys stay in memory as `recent`, up to a limit, because the latest ones are
//!   read most often. Older ones that requests read are kept as `found`.
//! - Every stored value ends with a CRC-32C over bucket, key and value, because redb does not
//!   promise to notice damaged pages. A damaged value is a `Fatal`, never an answer.
//! - Large values of keys are in a second file, `values-<16 hex digits>`; redb has their places.
//! - A member's state is one database, `db-<16 hex digits>`. It is complete once an empty file with
//!   the same name and `.complete` exists, because creating a file is the only atomic step of a
//!   `Disk`. A raft snapshot or a defragmentation writes a new database with a higher number, and
//!   a crash in between leaves the old one.
//!
//! After a failed write the backend refuses further flushes: the file's content is then unknown
//! until a restart reads it again.
//!
//! Opening a file verifies the checksum of every page or, after a clean stop, of the whole file,
//! and the store then reads every large value. So damage that happened while the member was down
//! is found at start. Later damage is found when a request or a scrub reads it from the disk.

pub mod applied;
mod bucket;
pub(crate) mod changes;
mod checked;
mod client_views;
mod closed;
mod contents;
mod database;
mod defragment;
mod fence;
mod files;
mod flush;
mod found;
#[cfg(test)]
mod invariant_tests;
mod layer;
mod open;
mod options;
pub mod own;
mod read;
mod recent;
mod record;
mod removal;
mod replace;
mod reserve;
mod restore;
pub mod salvage;
mod scrub;
mod size;
mod snapshot;
mod space;
#[cfg(test)]
mod tests;
mod usage;
#[cfg(test)]
mod value_tests;
mod values;
mod write;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard};

use crate::sync::{Mutex, RwLock};

pub use bucket::Bucket;
use changes::Changes;
use client_views::ClientViews;
pub use contents::{Contents, Entries, Pages, Visit};
use database::Database;
pub use defragment::DefragmentError;
use defragment::FileCopy;
use fence::FencedDisk;
use layer::Layer;
pub use options::BackendOptions;
use recent::Recent;
pub use replace::{Replaced, Restored};
pub use restore::Restorer;
pub(crate) use scrub::DamagedValues;
pub use snapshot::{BackendView, Chunks};
pub use values::{Locator, Stored};
pub use write::BatchGuard;

/// The durable state of one member. Shared between threads; see the module's description.
pub struct Backend {
    disk: Arc<FencedDisk>,
    options: BackendOptions,
    state: RwLock<State>,
    /// Locked while a group of entries is applied, and while a flush takes `pending`.
    batch: Mutex<()>,
    /// Locked while files are written: by flushes, defragmentation and replacement. Contains the
    /// unfinished copy of a defragmentation.
    writing: Mutex<Option<FileCopy>>,
    /// Locked while a new file gets its number, because several new files may be started at the
    /// same time.
    numbering: Mutex<()>,
    client_views: Mutex<ClientViews>,
    pub(crate) changes: Changes,
    /// Set once the file may differ from what this process assumes.
    failed: AtomicBool,
}

/// What readers see. It changes under one lock, so that every write is always visible.
struct State {
    pending: Layer,
    /// The writes that are being flushed now, and are not durable yet.
    flushing: Option<Arc<Layer>>,
    /// A cache of entries that are in the database, too.
    recent: Recent,
    database: Arc<Database>,
}

impl Backend {
    /// The options with which it was opened.
    pub fn options(&self) -> BackendOptions {
        self.options
    }

    /// Grows whenever the database is replaced.
    pub(crate) fn number(&self) -> u64 {
        self.state().database.number()
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }
}
