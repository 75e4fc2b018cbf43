//! Opens a member's current database among the files that a crash or an operator has left.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::changes::Changes;
use super::database::Database;
use super::fence::FencedDisk;
use super::layer::Layer;
use super::recent::Recent;
use super::{Backend, BackendOptions, State, files};
use crate::error::Fatal;
use crate::platform::Disk;
use crate::set_aside::SetAside;
use crate::sync::{Mutex, RwLock};

/// Opens the newest complete database, or creates the first one.
fn current_database(disk: Arc<dyn Disk>, options: BackendOptions) -> Result<Database, Fatal> {
    if let Some(number) = files::newest_complete(&*disk)? {
        let database = Database::open(disk.clone(), number, options)?;
        return files::remove_above(&*disk, number).map(|()| database);
    }
    match files::highest(&*disk)? {
        0 => {}
        1 if is_unused(&disk, options)? => files::remove_database(&*disk, 1)?,
        number => return Err(files::unmarked(&*disk, number)),
    }
    let database = Database::create(disk.clone(), 1, options)?;
    files::mark_complete(&*disk, 1).map(|()| database)
}

/// Whether the unmarked first database is what a crash during a member's first start leaves: it is
/// the only file, and has no entries.
fn is_unused(disk: &Arc<dyn Disk>, options: BackendOptions) -> Result<bool, Fatal> {
    match Database::open(disk.clone(), 1, options) {
        Ok(database) => Ok(database.size().entries() == 0 && files::list(&**disk)?.len() == 1),
        Err(Fatal::Corrupt { .. } | Fatal::Backend(_)) => Ok(files::list(&**disk)?.len() == 1),
        Err(fatal) => Err(fatal),
    }
}

impl Backend {
    /// Whether `disk` has a database.
    pub fn is_on(disk: &dyn Disk) -> Result<bool, Fatal> {
        Ok(files::newest_complete(disk)?.is_some())
    }

    /// Opens the newest complete database file of `disk`, or creates the first one; removes all
    /// others.
    ///
    /// Fails if the file is damaged or has another format. A file whose writing was interrupted by
    /// a crash is incomplete, and is removed unless it has the only data.
    pub fn open(disk: Arc<dyn Disk>, options: BackendOptions) -> Result<Backend, Fatal> {
        let backend = Backend::open_beside_older(disk, options)?;
        backend.remove_older().map(|()| backend)
    }

    /// Removes the databases before the current one.
    pub(crate) fn remove_older(&self) -> Result<(), Fatal> {
        files::remove_below(&*self.disk, self.number())
    }

    /// As [`Backend::open`], but keeps older databases: the newest one may turn out to be damaged,
    /// or a copy from another member.
    pub(crate) fn open_beside_older(
        disk: Arc<dyn Disk>,
        options: BackendOptions,
    ) -> Result<Backend, Fatal> {
        let disk = Arc::new(FencedDisk::new(disk));
        let database = current_database(disk.clone(), options)?;
        let state = State {
            pending: Layer::default(),
            flushing: None,
            recent: Recent::new(options.recent_bytes),
            database: Arc::new(database),
        };
        Ok(Backend {
            disk,
            options,
            state: RwLock::new(state),
            batch: Mutex::new(()),
            writing: Mutex::new(None),
            numbering: Mutex::new(()),
            client_views: Mutex::default(),
            changes: Changes::default(),
            failed: AtomicBool::new(false),
        })
    }

    /// Whether `disk` has a database, complete or not.
    pub(crate) fn has_files(disk: &dyn Disk) -> Result<bool, Fatal> {
        Ok(files::highest(disk)? > 0)
    }

    /// The bytes that the databases on `disk` take.
    pub(crate) fn bytes_on(disk: &dyn Disk) -> Result<u64, Fatal> {
        files::bytes(disk)
    }

    /// Removes the empty database that a refused first start has created.
    pub(crate) fn remove_first(disk: &dyn Disk) -> Result<(), Fatal> {
        files::remove_database(disk, 1)
    }

    /// Removes all databases. The caller has found that the only complete one is empty.
    pub(crate) fn remove_blank(disk: &dyn Disk) -> Result<(), Fatal> {
        files::remove_above(disk, 0)
    }

    /// Whether `disk` has a complete database from before the current one.
    pub(crate) fn has_older(disk: &dyn Disk) -> Result<bool, Fatal> {
        Ok(files::count_complete(disk)? > 1)
    }

    /// Removes what an interrupted repair has fetched.
    pub(crate) fn remove_unfinished(disk: &dyn Disk) -> Result<(), Fatal> {
        files::newest_complete(disk)?.map_or(Ok(()), |number| files::remove_above(disk, number))
    }

    /// Keeps the databases that a repair has replaced, under other names.
    pub(crate) fn set_older_aside(disk: &dyn Disk, set: SetAside) -> Result<(), Fatal> {
        files::newest_complete(disk)?
            .map_or(Ok(()), |number| files::set_aside_below(disk, number, set))
    }
}
