//! Defragmentation: copies the current file in steps, with flushes in between.
//!
//! Each flush is also mirrored to the key range that has already been copied; the remaining keys
//! are copied later, including the flush's changes. So once everything is copied, the copy equals
//! the current file, and replaces it.
//!
//! Until then nothing depends on the copy. If it cannot be written, it is removed, and the backend
//! continues with the current file.

use std::sync::{Arc, MutexGuard};

use bytes::Bytes;

use super::database::Database;
use super::layer::Layer;
use super::reserve::ReservingDisk;
use super::{Backend, BackendOptions, Bucket, RestoredDatabase, Restorer, files};
use crate::error::Fatal;

/// Approximate number of bytes copied in one step.
const STEP_BYTES: usize = 4 << 20;

/// Why a defragmentation failed.
#[derive(Debug, thiserror::Error)]
pub enum DefragmentError {
    /// A file other than the current database could not be written or removed. The backend remains
    /// usable.
    #[error("{0}; the data is intact: free up disk space or repair the disk, and defragment again")]
    Aborted(Fatal),
    /// The backend itself has failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

impl DefragmentError {
    /// The underlying storage error.
    pub fn into_cause(self) -> Fatal {
        let (DefragmentError::Aborted(cause) | DefragmentError::Fatal(cause)) = self;
        cause
    }
}

/// An unfinished copy of the current file without its free pages.
pub(super) struct DefragCopy {
    /// Writes the new file. After a failed write this holds the error, and the file has been
    /// removed.
    restorer: Result<Restorer, Fatal>,
    /// The copy's progress: all earlier buckets are copied, and in this bucket all keys before
    /// `next_key`.
    bucket: usize,
    next_key: Bytes,
}

impl Backend {
    /// Copies the database to a new file without the free pages of the old one.
    ///
    /// Blocks until the copy is complete; [`Backend::defragment_step`] is the incremental version.
    pub fn defragment(&self) -> Result<(), DefragmentError> {
        while self.defragment_step()? {}
        Ok(())
    }

    /// Starts or continues a defragmentation; returns false when it is done. Reads and writes are
    /// never blocked, and flushes run between the steps.
    ///
    /// Does nothing while a raft snapshot is being received, which will replace the file anyway.
    /// Installing a snapshot cancels a running defragmentation.
    pub fn defragment_step(&self) -> Result<bool, DefragmentError> {
        self.defragment_step_with(self.options)
    }

    /// Like [`Backend::defragment_step`], but uses `options` if this step starts a new copy.
    pub(crate) fn defragment_step_with(
        &self,
        options: BackendOptions,
    ) -> Result<bool, DefragmentError> {
        let mut writing = self.write_lock.lock();
        self.check_not_failed()?;
        let mut copy = match writing.take() {
            Some(copy) => copy,
            None => match self.begin_copy(&mut writing, options)? {
                Some(copy) => copy,
                None => return Ok(false),
            },
        };
        let database = self.state().database.clone();
        if copy.copy_step(&database)? {
            *writing = Some(copy);
            return Ok(true);
        }
        if copy.restorer.is_ok() {
            assert_eq!(copy.bucket, Bucket::ALL.len(), "a copy ends before the last bucket");
        }
        drop(database);
        let copied = self.finish_copy(copy.restorer.map_err(DefragmentError::Aborted)?)?;
        // The copy now equals the current file. Pending writes are in neither, so keep them.
        let replaced = RestoredDatabase::new(self, copied, writing).install_keeping_pending();
        replaced.remove().map_err(DefragmentError::Aborted)?;
        Ok(false)
    }

    fn begin_copy(
        &self,
        writing: &mut WriteGuard<'_>,
        options: BackendOptions,
    ) -> Result<Option<DefragCopy>, DefragmentError> {
        self.flush_locked(writing)?;
        let restorer = self.create_copy(options).map_err(DefragmentError::Aborted)?;
        Ok(restorer.map(|new| DefragCopy { restorer: Ok(new), bucket: 0, next_key: Bytes::new() }))
    }

    /// Creates the file for a copy, unless another new file is being written.
    fn create_copy(&self, options: BackendOptions) -> Result<Option<Restorer>, Fatal> {
        let _numbering = self.file_number_lock.lock();
        let database = self.state().database.clone();
        if files::highest_number(&*self.disk)? > database.number() {
            return Ok(None);
        }
        let name = files::database_name(database.number());
        let disk = ReservingDisk::new(self.disk.clone(), &name, database.size().entries_bytes())?;
        Restorer::create(Arc::new(disk), options).map(Some)
    }

    /// Completes the copy and opens it. On failure, removes it.
    fn finish_copy(&self, restorer: Restorer) -> Result<Database, DefragmentError> {
        let number = restorer.number();
        let open = |()| Database::open(self.disk.clone(), number, self.options);
        restorer.complete().and_then(open).or_else(|cause| {
            // Remove the copy: if it is marked complete, the next startup would use it, although it
            // lacks all later flushes.
            files::remove_database(&*self.disk, number).inspect_err(|_| self.mark_failed())?;
            Err(DefragmentError::Aborted(cause))
        })
    }
}

/// The guard of the file-writing lock, which holds the unfinished defragmentation copy.
pub(super) type WriteGuard<'a> = MutexGuard<'a, Option<DefragCopy>>;

impl DefragCopy {
    /// Copies part of `database`; returns false if there was nothing left, or the copy has failed.
    fn copy_step(&mut self, database: &Database) -> Result<bool, Fatal> {
        let mut copied = 0;
        while let Some(bucket) = Bucket::ALL.get(self.bucket)
            && self.restorer.is_ok()
        {
            if copied >= STEP_BYTES {
                return Ok(true);
            }
            let from = self.next_key.clone();
            let next =
                database.visit_page(*bucket, &from, STEP_BYTES - copied, &mut |key, value| {
                    copied += key.len() + value.len();
                    self.write(*bucket, key, Some(value));
                    Ok(())
                })?;
            self.bucket += usize::from(next.is_none());
            self.next_key = next.unwrap_or_default();
        }
        Ok(false)
    }

    /// Replays the changes in `layer` on the part that has already been copied.
    pub(super) fn mirror_flush(&mut self, layer: &Layer) {
        for (number, bucket) in Bucket::ALL.into_iter().enumerate().take(self.bucket + 1) {
            for (key, value) in layer.entries(bucket) {
                if number < self.bucket || *key < self.next_key {
                    self.write(bucket, key, value.as_deref());
                }
            }
        }
    }

    /// Adds an entry to the copy, or removes it if `value` is `None`.
    fn write(&mut self, bucket: Bucket, key: &[u8], value: Option<&[u8]>) {
        if let Ok(restorer) = &mut self.restorer
            && let Err(cause) = restorer.change(bucket, key, value)
        {
            self.restorer = Err(cause);
        }
    }
}
