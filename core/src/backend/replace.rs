//! Replaces the current database file: the new one is opened and read first, then swapped in one
//! step.

use std::sync::Arc;

use super::database::Database;
use super::defragment::Writing;
use super::layer::Layer;
use super::recent::Recent;
use super::{Backend, BackendOptions, BackendView, Restorer, files, own};
use crate::error::Fatal;

/// A complete file, newer than the current one, that can replace it. Flushes wait meanwhile.
pub struct Restored<'a> {
    backend: &'a Backend,
    database: Arc<Database>,
    writing: Writing<'a>,
}

/// The replaced file. Closing it takes a while, so this is done after the swap.
pub struct Replaced<'a> {
    backend: &'a Backend,
    _writing: Writing<'a>,
    /// The writes in memory that the new state replaces.
    void: (Layer, Recent),
    old: Arc<Database>,
    /// The number of the new file.
    number: u64,
}

impl Backend {
    /// Begins a new database file for the chunks of another member's [`BackendView`] (a raft
    /// snapshot). It keeps this member's [`own`] records.
    pub fn restorer(&self) -> Result<Restorer, Fatal> {
        let own = own::records(self)?;
        let _numbering = self.numbering.lock();
        Ok(Restorer::create(self.disk.clone(), self.same_format())?.keeping(own))
    }

    /// The options for a new database that an operator has not asked for. It must keep the current
    /// format, so that the member can return to an older release.
    pub(crate) fn same_format(&self) -> BackendOptions {
        BackendOptions {
            large_value_bytes: self.state().database.large_value_bytes(),
            ..self.options
        }
    }

    /// Opens the file that a [`Restorer`](super::Restorer) has finished.
    pub fn restored(&self) -> Result<Restored<'_>, Fatal> {
        let mut writing = self.writing.lock();
        // A copy of the current file is no longer needed.
        drop(writing.take());
        // The layer of a failed flush stays visible, and would hide the restored values.
        self.check_not_failed()?;
        let newest = files::newest_complete(&*self.disk)?;
        let Some(number) = newest.filter(|number| *number > self.state().database.number()) else {
            return Err(Fatal::Invariant("there is no restored database to adopt".into()));
        };
        let database = Database::open(self.disk.clone(), number, self.options)?;
        Ok(Restored::new(self, database, writing))
    }
}

impl<'a> Restored<'a> {
    pub(super) fn new(backend: &'a Backend, database: Database, writing: Writing<'a>) -> Self {
        Restored { backend, database: Arc::new(database), writing }
    }

    /// A view of the new state.
    pub fn view(&self) -> BackendView {
        BackendView::new(self.database.clone())
    }

    /// Replaces the state. All pending writes are dropped; open views keep the old state.
    pub fn adopt(self) -> Replaced<'a> {
        self.swap(true)
    }

    /// Replaces only the file, and keeps the pending writes.
    pub(super) fn adopt_beside_pending(self) -> Replaced<'a> {
        self.swap(false)
    }

    fn swap(self, replaces_pending: bool) -> Replaced<'a> {
        let Restored { backend, database, writing } = self;
        let number = database.number();
        let mut state = backend.state_mut();
        let pending =
            if replaces_pending { std::mem::take(&mut state.pending) } else { Layer::default() };
        let empty = Recent::new(backend.options.recent_bytes);
        let recent = std::mem::replace(&mut state.recent, empty);
        let old = std::mem::replace(&mut state.database, database);
        drop(state);
        Replaced { backend, _writing: writing, void: (pending, recent), old, number }
    }
}

impl Replaced<'_> {
    /// Closes and removes the old file and all earlier ones.
    pub fn remove(self) -> Result<(), Fatal> {
        let Replaced { backend, _writing, void, old, number } = self;
        let database = backend.state().database.clone();
        backend.limit_client_views(&old, &database);
        // Closing a file syncs it, which takes a while.
        drop((void, old));
        files::remove_below(&*backend.disk, number)
    }
}
