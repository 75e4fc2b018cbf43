//! Scrubs the database's files incrementally, and rewrites corrupt large values.

use std::sync::Arc;

use bytes::Bytes;

use super::contents::PAGE_ENTRIES;
use super::database::Database;
use super::values::locators;
use super::{Backend, Bucket, StoredValue, files};
use crate::error::{Corruption, Diagnosis, Fatal};
use crate::limits::SCRUB_STEP_BYTES;

/// The result of one scrub step: the large values that fail their checksums.
pub(crate) struct CorruptValues {
    database: Arc<Database>,
    entries: Vec<(Bytes, StoredValue)>,
    /// The error for the first corrupt value; `None` if all values are intact.
    pub cause: Option<Fatal>,
    /// The size of all revisions that were checked.
    pub checked_bytes: usize,
    /// The stored key at which the next scrub step starts.
    pub next_key: Bytes,
}

impl Backend {
    /// Checks the pages from `offset` on; returns how many bytes it has read, 0 at the end.
    pub(crate) fn scrub_pages(&self, offset: u64) -> Result<usize, Fatal> {
        let _writing = self.write_lock.lock();
        let database = self.state().database.clone();
        if offset == 0 {
            // A deleted file stays readable while it is open, so check that the files still exist.
            let (names, number) = (files::list(&*self.disk)?, database.number());
            files::mark_complete(&*self.disk, number)?;
            let has_values =
                database.values().file().is_none() || names.contains(&files::values_name(number));
            if !has_values || !names.contains(&files::database_name(number)) {
                let cause =
                    format!("a file of the database {} was deleted", files::database_name(number));
                return Err(Fatal::Lost(Corruption::Database, Diagnosis { cause, advice: None }));
            }
        }
        database.scrub(offset, SCRUB_STEP_BYTES)
    }

    /// Verifies the large values of the next batch of revisions, starting at the stored key `from`.
    /// Returns `None` when no revisions remain.
    pub(crate) fn scrub_values(&self, from: &[u8]) -> Result<Option<CorruptValues>, Fatal> {
        let database = self.state().database.clone();
        let entries = database.scan_stored(Bucket::Key, from, PAGE_ENTRIES, SCRUB_STEP_BYTES)?;
        let (Some((last, _)), Some(_)) = (entries.last(), database.values().file()) else {
            return Ok(None);
        };
        let next_key = [last, &[0][..]].concat().into();
        let checked_bytes = entries.iter().map(|(_, stored)| stored.length()).sum();
        Ok(Some(
            CorruptValues { database, entries, cause: None, checked_bytes, next_key }
                .retain_corrupt(),
        ))
    }
}

impl CorruptValues {
    fn retain_corrupt(mut self) -> CorruptValues {
        let values = self.database.values();
        self.cause = values.scrub(&locators(&self.entries)).err();
        self.entries
            .retain(|(_, stored)| self.cause.is_some() && values.read(stored.clone()).is_err());
        self
    }

    /// The corrupt values' keys in [`Bucket::Key`], which are the same on all members.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.entries.iter().map(|(key, _)| key.clone()).collect()
    }

    /// Overwrites the corrupt values with another member's `copies`, in the order of
    /// [`CorruptValues::keys`]. Returns the values that are still corrupt.
    pub(crate) fn repair(self, copies: Vec<Bytes>) -> Result<CorruptValues, Fatal> {
        let copies: Vec<_> = locators(&self.entries).into_iter().zip(copies).collect();
        self.database.values().repair(&copies)?;
        Ok(self.retain_corrupt())
    }
}
