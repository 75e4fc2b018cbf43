//! Finds and opens a member's current database, and cleans up leftover files.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::database::Database;
use super::fence::FencedDisk;
use super::layer::Layer;
use super::write_cache::WriteCache;
use super::write_checksum::WriteChecksum;
use super::{Backend, BackendOptions, Layers, files};
use crate::error::Fatal;
use crate::platform::Disk;
use crate::quarantine::QuarantineSet;
use crate::sync::{Mutex, RwLock};

/// Opens the newest complete database, or creates the first one.
fn current_database(disk: Arc<dyn Disk>, options: BackendOptions) -> Result<Database, Fatal> {
    if let Some(number) = files::newest_complete(&*disk)? {
        let database = Database::open(disk.clone(), number, options)?;
        return files::remove_above(&*disk, number).map(|()| database);
    }
    match files::highest_number(&*disk)? {
        0 => {}
        1 if is_first_start_leftover(&disk, options)? => files::remove_database(&*disk, 1)?,
        number => return Err(files::unmarked_error(&*disk, number)),
    }
    let database = Database::create(disk.clone(), 1, options)?;
    files::mark_complete(&*disk, 1).map(|()| database)
}

/// Whether the unmarked first database is left over from a crash during the member's first startup:
/// it is the only file, and has no entries.
fn is_first_start_leftover(disk: &Arc<dyn Disk>, options: BackendOptions) -> Result<bool, Fatal> {
    match Database::open(disk.clone(), 1, options) {
        Ok(database) => {
            Ok(database.size().entries_bytes() == 0 && files::list(&**disk)?.len() == 1)
        }
        Err(Fatal::Corrupt { .. } | Fatal::Backend(_)) => Ok(files::list(&**disk)?.len() == 1),
        Err(fatal) => Err(fatal),
    }
}

impl Backend {
    /// Whether `disk` has a complete database.
    pub fn exists_on(disk: &dyn Disk) -> Result<bool, Fatal> {
        Ok(files::newest_complete(disk)?.is_some())
    }

    /// Opens the newest complete database file of `disk`, or creates the first one; removes all
    /// others.
    ///
    /// Fails if the file is corrupt or has an unsupported format. A file whose writing was
    /// interrupted by a crash is incomplete, and is removed unless it has the only data.
    pub fn open(disk: Arc<dyn Disk>, options: BackendOptions) -> Result<Backend, Fatal> {
        let backend = Backend::open_keeping_older(disk, options)?;
        backend.remove_older().map(|()| backend)
    }

    /// Removes the databases older than the current one.
    pub(crate) fn remove_older(&self) -> Result<(), Fatal> {
        files::remove_below(&*self.disk, self.file_number())
    }

    /// Like [`Backend::open`], but keeps older databases, because the newest one may turn out to be
    /// corrupt, or a copy from another member.
    pub(crate) fn open_keeping_older(
        disk: Arc<dyn Disk>,
        options: BackendOptions,
    ) -> Result<Backend, Fatal> {
        let disk = Arc::new(FencedDisk::new(disk));
        let database = current_database(disk.clone(), options)?;
        let state = Layers {
            pending: Layer::default(),
            flushing: None,
            write_cache: WriteCache::new(options.write_cache_bytes),
            database: Arc::new(database),
        };
        Ok(Backend {
            disk,
            options,
            state: RwLock::new(state),
            batch: Mutex::new(()),
            write_lock: Mutex::new(None),
            file_number_lock: Mutex::new(()),
            client_views: Mutex::default(),
            write_checksum: WriteChecksum::default(),
            flush_due: Default::default(),
            failed: AtomicBool::new(false),
        })
    }

    /// Whether `disk` has a database, complete or not.
    pub(crate) fn has_files(disk: &dyn Disk) -> Result<bool, Fatal> {
        Ok(files::highest_number(disk)? > 0)
    }

    /// The total size of the databases on `disk`, in bytes.
    pub(crate) fn disk_usage(disk: &dyn Disk) -> Result<u64, Fatal> {
        files::total_bytes(disk)
    }

    /// Removes the empty database that a rejected first startup has created.
    pub(crate) fn remove_initial_database(disk: &dyn Disk) -> Result<(), Fatal> {
        files::remove_database(disk, 1)
    }

    /// Removes all databases. The caller must have checked that the only complete one is empty.
    pub(crate) fn remove_empty(disk: &dyn Disk) -> Result<(), Fatal> {
        files::remove_above(disk, 0)
    }

    /// Whether `disk` has a complete database older than the current one.
    pub(crate) fn has_older_database(disk: &dyn Disk) -> Result<bool, Fatal> {
        Ok(files::count_complete(disk)? > 1)
    }

    /// Removes the incomplete database files that an interrupted repair has left.
    pub(crate) fn remove_unfinished(disk: &dyn Disk) -> Result<(), Fatal> {
        files::newest_complete(disk)?.map_or(Ok(()), |number| files::remove_above(disk, number))
    }

    /// Quarantines the databases that a repair has replaced.
    pub(crate) fn quarantine_older(disk: &dyn Disk, set: QuarantineSet) -> Result<(), Fatal> {
        files::newest_complete(disk)?
            .map_or(Ok(()), |number| files::quarantine_below(disk, number, set))
    }
}
