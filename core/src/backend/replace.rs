//! Replaces the current database file: the new one is opened and read first, then swapped in one
//! step.

use std::sync::Arc;

use super::database::Database;
use super::defragment::WriteGuard;
use super::layer::Layer;
use super::write_cache::WriteCache;
use super::{Backend, BackendOptions, BackendView, Restorer, files, local_records};
use crate::error::Fatal;

/// A complete database file that is newer than the current one and ready to replace it. Flushes are
/// blocked while this exists.
pub struct RestoredDatabase<'a> {
    backend: &'a Backend,
    database: Arc<Database>,
    writing: WriteGuard<'a>,
}

/// The replaced file. Closing it takes a while, so this is done after the swap.
pub struct ReplacedDatabase<'a> {
    backend: &'a Backend,
    _writing: WriteGuard<'a>,
    /// The old pending writes and write cache, kept here to be dropped after the swap.
    discarded: (Layer, WriteCache),
    old: Arc<Database>,
    /// The number of the new file.
    number: u64,
}

impl Backend {
    /// Creates a new database file for the chunks of another member's [`BackendView`] (a raft
    /// snapshot). This member's [`local_records`] are preserved.
    pub fn restorer(&self) -> Result<Restorer, Fatal> {
        let local = local_records::read_all(self)?;
        let _numbering = self.file_number_lock.lock();
        Ok(Restorer::create(self.disk.clone(), self.same_format_options())?
            .with_local_records(local))
    }

    /// The options for a database that is created automatically, not at the operator's request.
    /// They keep the current file format, so that the member can still be downgraded.
    pub(crate) fn same_format_options(&self) -> BackendOptions {
        BackendOptions {
            large_value_bytes: self.state().database.large_value_bytes(),
            ..self.options
        }
    }

    /// Opens the file that a [`Restorer`] has finished.
    pub fn open_restored(&self) -> Result<RestoredDatabase<'_>, Fatal> {
        let mut writing = self.write_lock.lock();
        // Cancel any running defragmentation: its copy is no longer needed.
        drop(writing.take());
        // The layer of a failed flush stays visible, and would hide the restored values.
        self.check_not_failed()?;
        let newest = files::newest_complete(&*self.disk)?;
        let Some(number) = newest.filter(|number| *number > self.state().database.number()) else {
            return Err(Fatal::Invariant("there is no restored database to adopt".into()));
        };
        let database = Database::open(self.disk.clone(), number, self.options)?;
        Ok(RestoredDatabase::new(self, database, writing))
    }
}

impl<'a> RestoredDatabase<'a> {
    pub(super) fn new(backend: &'a Backend, database: Database, writing: WriteGuard<'a>) -> Self {
        RestoredDatabase { backend, database: Arc::new(database), writing }
    }

    /// A view of the new state.
    pub fn view(&self) -> BackendView {
        BackendView::new(self.database.clone())
    }

    /// Replaces the state. All pending writes are dropped; open views keep the old state.
    pub fn install(self) -> ReplacedDatabase<'a> {
        self.swap(true)
    }

    /// Replaces only the file, and keeps the pending writes.
    pub(super) fn install_keeping_pending(self) -> ReplacedDatabase<'a> {
        self.swap(false)
    }

    fn swap(self, replaces_pending: bool) -> ReplacedDatabase<'a> {
        let RestoredDatabase { backend, database, writing } = self;
        let number = database.number();
        let mut state = backend.state_mut();
        let pending =
            if replaces_pending { std::mem::take(&mut state.pending) } else { Layer::default() };
        let empty = WriteCache::new(backend.options.write_cache_bytes);
        let write_cache = std::mem::replace(&mut state.write_cache, empty);
        let old = std::mem::replace(&mut state.database, database);
        drop(state);
        ReplacedDatabase {
            backend,
            _writing: writing,
            discarded: (pending, write_cache),
            old,
            number,
        }
    }
}

impl ReplacedDatabase<'_> {
    /// Closes and removes the old file and all earlier ones.
    pub fn remove(self) -> Result<(), Fatal> {
        let ReplacedDatabase { backend, _writing, discarded, old, number } = self;
        let database = backend.state().database.clone();
        backend.limit_client_views(&old, &database);
        // Closing a file syncs it, which takes a while.
        drop((discarded, old));
        files::remove_below(&*backend.disk, number)
    }
}
