//! The backend: the state machine's durable state, in files that are written in the background.
//!
//! The WAL makes acknowledged writes durable, so the backend only needs to contain *some* earlier,
//! consistent state. A put therefore only inserts into an in-memory map. Periodically, a flush
//! moves everything since the previous flush into redb, as one durable transaction:
//!
//! ```text
//!   put, delete ──► pending ──flush──► flushing ──commit──► redb file (checksummed values)
//!                      │                  │                     │
//! get, scan  ◄───────┴──────────────────┴─── write_cache ─────┘    the newest layer wins
//! ```
//!
//! - [`Backend::batch`] groups writes that a flush must not separate. The state machine holds one
//!   while it applies a group of entries and stores the applied log ID in [`Bucket::Meta`], so
//!   every commit contains exactly the state at its log ID.
//! - Flushed key-values stay in the `write_cache`, up to a limit, because the latest ones are read
//!   most often. Older ones that requests read are kept in the `read_cache`.
//! - Every stored value ends with a CRC-32C over bucket, key and value, because redb does not
//!   promise to detect corrupt pages. A corrupt value is a `Fatal`, and is never returned to a
//!   client.
//! - Large values are in a separate value file, `values-<16 hex digits>`; redb stores their
//!   locators.
//! - A member's state is one database, `db-<16 hex digits>`. It is complete once an empty file with
//!   the same name and `.complete` exists, because creating a file is the only atomic step of a
//!   `Disk`. A raft snapshot or a defragmentation writes a new database with a higher number, and
//!   a crash in between leaves the old one.
//!
//! After a failed write the backend rejects further flushes: the file's content is then unknown
//! until a restart reads it again.
//!
//! Opening a file verifies the checksum of every page or, after a clean shutdown, of the whole
//! file, and the store then reads every large value. So corruption that happened while the member
//! was down is detected at startup. Later corruption is detected when a request or a scrub reads it
//! from the disk.

pub mod applied;
mod bucket;
mod changes;
mod checked_file;
mod clean_shutdown;
mod client_views;
mod contents;
mod database;
mod defragment;
mod fence;
mod files;
mod flush;
#[cfg(test)]
mod invariant_tests;
mod layer;
pub mod local_records;
mod open;
mod options;
mod read;
mod read_cache;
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
mod write_cache;
pub(crate) mod write_checksum;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard};

use crate::notify::Notify;
use crate::sync::{Mutex, RwLock};

pub use bucket::Bucket;
pub(crate) use bucket::{AUTH_ENABLED_KEY, PROTOCOL_KEY};
use client_views::ClientViews;
pub use contents::{Contents, Entries, Pager, VisitFn};
use database::Database;
use defragment::DefragCopy;
pub use defragment::DefragmentError;
use fence::FencedDisk;
use layer::Layer;
pub use options::BackendOptions;
pub use replace::{ReplacedDatabase, RestoredDatabase};
pub use restore::Restorer;
pub(crate) use scrub::CorruptValues;
pub use snapshot::{BackendView, Chunks};
pub use values::{Locator, StoredValue};
pub use write::BatchGuard;
use write_cache::WriteCache;
use write_checksum::WriteChecksum;

/// The durable state of one member. Shared between threads; see the module documentation.
pub struct Backend {
    disk: Arc<FencedDisk>,
    options: BackendOptions,
    state: RwLock<Layers>,
    /// Locked while a group of entries is applied, and while a flush takes `pending`.
    batch: Mutex<()>,
    /// Locked while files are written: by flushes, defragmentation and replacement. Contains the
    /// unfinished copy of a defragmentation.
    write_lock: Mutex<Option<DefragCopy>>,
    /// Locked while a new file's number is allocated, because several files may be created
    /// concurrently.
    file_number_lock: Mutex<()>,
    client_views: Mutex<ClientViews>,
    pub(crate) write_checksum: WriteChecksum,
    flush_due: Notify,
    /// Set after a failure that leaves the file's contents unknown.
    failed: AtomicBool,
}

/// The layers that readers see. They change under one lock, so that every write is always visible.
struct Layers {
    pending: Layer,
    /// The writes that are being flushed now, and are not durable yet.
    flushing: Option<Arc<Layer>>,
    /// A cache of recently flushed entries, which are also in the database.
    write_cache: WriteCache,
    database: Arc<Database>,
}

impl Backend {
    /// The options with which the backend was opened.
    pub fn options(&self) -> BackendOptions {
        self.options
    }

    /// The current database file's number, which increases whenever the database is replaced.
    pub(crate) fn file_number(&self) -> u64 {
        self.state().database.number()
    }

    fn state(&self) -> RwLockReadGuard<'_, Layers> {
        self.state.read()
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, Layers> {
        self.state.write()
    }
}
