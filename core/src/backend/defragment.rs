//! Defragmentation: copies the current file in steps, with flushes in between.
//!
//! A flush also writes into the copy, as far as the copying has come; the rest will be copied later
//! with the flush's changes. So once everything is copied, the copy is equal to the file, and
//! replaces it.
//!
//! Until then nothing depends on the copy. If it cannot be written, it is removed, and the backend
//! continues with the current file.

use std::sync::{Arc, MutexGuard};

use bytes::Bytes;

use super::database::Database;
use super::layer::Layer;
use super::reserve::ReservingDisk;
use super::{Backend, BackendOptions, Bucket, Restored, Restorer, files};
use crate::error::Fatal;

/// Approximate number of bytes copied in one step.
const STEP_BYTES: usize = 4 << 20;

/// Why a defragmentation failed.
#[derive(Debug, thiserror::Error)]
pub enum DefragmentError {
    /// A file other than the current database could not be written or removed. The backend works as
    /// before.
    #[error("{0}; the data is intact: free up disk space or repair the disk, and defragment again")]
    Aborted(Fatal),
    /// The backend itself has failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

impl DefragmentError {
    /// The failure of the disk.
    pub fn into_cause(self) -> Fatal {
        let (DefragmentError::Aborted(cause) | DefragmentError::Fatal(cause)) = self;
        cause
    }
}

/// An unfinished copy of the current file without its free pages.
pub(super) struct FileCopy {
    /// After a failed write, the error; the file is removed then.
    restorer: Result<Restorer, Fatal>,
    /// Buckets before this one are copied, and in this one all keys before `from`.
    bucket: usize,
    from: Bytes,
}

impl Backend {
    /// Copies the database to a new file without the free pages of the old one.
    ///
    /// Blocks until this is done; [`Backend::defragment_step`] does not.
    pub fn defragment(&self) -> Result<(), DefragmentError> {
        while self.defragment_step()? {}
        Ok(())
    }

    /// Starts or continues a defragmentation; returns false when it is done. Reads and writes
    /// continue all the time, and flushes run between the steps.
    ///
    /// Does nothing while a raft snapshot is being received, which will replace the file anyway. If
    /// a snapshot is installed meanwhile, the defragmentation ends.
    pub fn defragment_step(&self) -> Result<bool, DefragmentError> {
        self.defragment_step_with(self.options)
    }

    /// The same with other options for a copy that this step begins.
    pub(crate) fn defragment_step_with(
        &self,
        options: BackendOptions,
    ) -> Result<bool, DefragmentError> {
        let mut writing = self.writing.lock();
        self.check_not_failed()?;
        let mut copy = match writing.take() {
            Some(copy) => copy,
            None => match self.begin_copy(&mut writing, options)? {
                Some(copy) => copy,
                None => return Ok(false),
            },
        };
        let database = self.state().database.clone();
        if copy.go_on(&database)? {
            *writing = Some(copy);
            return Ok(true);
        }
        if copy.restorer.is_ok() {
            assert_eq!(copy.bucket, Bucket::ALL.len(), "a copy ends before the last bucket");
        }
        drop(database);
        let copied = self.finish_copy(copy.restorer.map_err(DefragmentError::Aborted)?)?;
        // The copy equals the file; only pending writes are not in either.
        let replaced = Restored::new(self, copied, writing).adopt_beside_pending();
        replaced.remove().map_err(DefragmentError::Aborted)?;
        Ok(false)
    }

    fn begin_copy(
        &self,
        writing: &mut Writing<'_>,
        options: BackendOptions,
    ) -> Result<Option<FileCopy>, DefragmentError> {
        self.flush_while(writing)?;
        let restorer = self.create_copy(options).map_err(DefragmentError::Aborted)?;
        Ok(restorer.map(|new| FileCopy { restorer: Ok(new), bucket: 0, from: Bytes::new() }))
    }

    /// Creates the file for a copy, unless another new file is being written.
    fn create_copy(&self, options: BackendOptions) -> Result<Option<Restorer>, Fatal> {
        let _numbering = self.numbering.lock();
        let database = self.state().database.clone();
        if files::highest(&*self.disk)? > database.number() {
            return Ok(None);
        }
        let name = files::name(database.number());
        let disk = ReservingDisk::new(self.disk.clone(), &name, database.size().entries())?;
        Restorer::create(Arc::new(disk), options).map(Some)
    }

    /// Completes the copy and opens it, or else removes it.
    fn finish_copy(&self, restorer: Restorer) -> Result<Database, DefragmentError> {
        let number = restorer.number();
        let open = |()| Database::open(self.disk.clone(), number, self.options);
        restorer.complete().and_then(open).or_else(|cause| {
            // The next start would use a complete copy, which lacks all later flushes.
            files::remove_database(&*self.disk, number).inspect_err(|_| self.fail())?;
            Err(DefragmentError::Aborted(cause))
        })
    }
}

/// The lock for writing files, with the unfinished copy.
pub(super) type Writing<'a> = MutexGuard<'a, Option<FileCopy>>;

impl FileCopy {
    /// Copies part of `database`; returns false if there was nothing left, or the copy has failed.
    fn go_on(&mut self, database: &Database) -> Result<bool, Fatal> {
        let mut copied = 0;
        while let Some(bucket) = Bucket::ALL.get(self.bucket)
            && self.restorer.is_ok()
        {
            if copied >= STEP_BYTES {
                return Ok(true);
            }
            let page = database.scan(*bucket, &self.from, usize::MAX, STEP_BYTES - copied)?;
            match page.last() {
                Some((last, _)) => self.from = [last, &[0][..]].concat().into(),
                None => (self.bucket, self.from) = (self.bucket + 1, Bytes::new()),
            }
            for (key, value) in page {
                copied += key.len() + value.len();
                self.write(*bucket, key, Some(value));
            }
        }
        Ok(false)
    }

    /// Repeats the changes of `layer` to entries that are copied already.
    pub(super) fn follow(&mut self, layer: &Layer) {
        for (number, bucket) in Bucket::ALL.into_iter().enumerate().take(self.bucket + 1) {
            for (key, value) in layer.entries(bucket) {
                if number < self.bucket || *key < self.from {
                    self.write(bucket, key.clone(), value.clone());
                }
            }
        }
    }

    /// Adds an entry to the copy or, without a value, removes it.
    fn write(&mut self, bucket: Bucket, key: Bytes, value: Option<Bytes>) {
        let Ok(restorer) = &mut self.restorer else { return };
        let written = match value {
            Some(value) => restorer.record(bucket, key, value),
            None => restorer.remove(bucket, key),
        };
        if let Err(cause) = written {
            self.restorer = Err(cause);
        }
    }
}
