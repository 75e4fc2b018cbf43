//! Reads the current state: the writes in memory first, then the database.

use std::sync::Arc;

use bytes::Bytes;

use super::database::Database;
use super::layer::Overlay;
use super::{Backend, BackendView, Bucket, Contents, Entries, Pages, State, Stored, Visit, values};
use crate::error::Fatal;

impl Backend {
    /// The value at `key`.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let database = {
            let state = self.state();
            if let Some(found) = state.in_memory(bucket, key) {
                return Ok(found);
            }
            state.database.clone()
        };
        database.get(bucket, key)
    }

    /// As [`Backend::get`], for one of so many revisions that they would only fill the cache.
    pub fn get_uncached(&self, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let (mut found, database) = self.in_memory(Bucket::Key, &[key]);
        found.pop().flatten().map_or_else(|| database.get_uncached(key), Ok)
    }

    /// The values at the first of `keys`, in their order, until they have `bytes`. Cheaper than
    /// calling [`Backend::get`] for each.
    pub fn get_all<K: AsRef<[u8]>>(
        &self,
        bucket: Bucket,
        keys: &[K],
        bytes: usize,
    ) -> Result<Vec<Option<Bytes>>, Fatal> {
        let (found, database) = self.in_memory(bucket, keys);
        let (mut values, mut read) = (Vec::with_capacity(keys.len()), 0);
        for (key, found) in keys.iter().zip(found) {
            let value = found.map_or_else(|| database.get(bucket, key.as_ref()), Ok)?;
            read += value.as_ref().map_or(0, Bytes::len);
            values.push(value);
            if read >= bytes {
                break;
            }
        }
        Ok(values)
    }

    /// The length of the value of `key`. A large value is not read for that.
    pub fn length(&self, bucket: Bucket, key: &[u8]) -> Result<Option<usize>, Fatal> {
        let (mut found, database) = self.in_memory(bucket, &[key]);
        match found.pop().flatten() {
            Some(found) => Ok(found.map(|value| value.len())),
            None => Ok(database.find(bucket, key)?.map(|stored| stored.length())),
        }
    }

    /// As [`Backend::get_all`] for revisions, with a locator for each large value that `view` has.
    /// Locators do not count towards `bytes`. Each entry comes with whether `view` has it.
    pub fn locate_all<K: AsRef<[u8]>>(
        &self,
        view: &BackendView,
        keys: &[K],
        bytes: usize,
    ) -> Result<Vec<Option<(Stored, bool)>>, Fatal> {
        let (viewed, bucket) = (view.database()?, Bucket::Key);
        let (found, database) = self.in_memory(bucket, keys);
        let (mut values, mut read) = (Vec::with_capacity(keys.len()), 0);
        let newer = |value| (Stored::Value(value), false);
        for (key, found) in keys.iter().zip(found) {
            let value = match (viewed.find(bucket, key.as_ref())?, found) {
                (Some(stored), _) => Some((stored, true)),
                (None, Some(found)) => found.map(newer),
                (None, None) => database.get(bucket, key.as_ref())?.map(newer),
            };
            if let Some((Stored::Value(value), _)) = &value {
                read += value.len();
            }
            values.push(value);
            if read >= bytes {
                break;
            }
        }
        Ok(values)
    }

    /// What [`State::in_memory`] has for each of `keys`, and the database with all others.
    fn in_memory<K: AsRef<[u8]>>(
        &self,
        bucket: Bucket,
        keys: &[K],
    ) -> (Vec<Option<Option<Bytes>>>, Arc<Database>) {
        let state = self.state();
        let found = keys.iter().map(|key| state.in_memory(bucket, key.as_ref()));
        (found.collect(), state.database.clone())
    }

    /// As [`Contents::scan`], with locators for large values. With a `buffer`, these values are
    /// read into it and checked.
    pub fn scan_stored(
        &self,
        bucket: Bucket,
        from: &[u8],
        (limit, bytes): (usize, usize),
        mut buffer: Option<&mut Vec<u8>>,
    ) -> Result<Vec<(Bytes, Stored)>, Fatal> {
        self.scan_with(bucket, from, limit, bytes, |database, stored| {
            if let Some(buffer) = &mut buffer {
                database.values().visit(&values::locators(&stored), buffer, |_, _| Ok(()))?;
            }
            Ok(stored)
        })
    }

    /// Merges the writes in memory with what `convert` makes of the database's entries.
    fn scan_with<V: From<Bytes>>(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
        mut convert: impl FnMut(&Database, Vec<(Bytes, Stored)>) -> Result<Vec<(Bytes, V)>, Fatal>,
    ) -> Result<Vec<(Bytes, V)>, Fatal> {
        let mut page = Vec::new();
        let mut from = Bytes::copy_from_slice(from);
        while page.len() < limit {
            let (mut overlay, database) = {
                let state = self.state();
                let newest_first = [Some(&state.pending), state.flushing.as_deref()];
                let layers = newest_first.into_iter().flatten();
                (Overlay::new(layers, bucket, &from, limit), state.database.clone())
            };
            let wanted = (limit - page.len()).saturating_add(overlay.removals());
            let stored = database.scan_stored(bucket, &from, wanted, bytes)?;
            let read: usize = stored.iter().map(|(key, value)| key.len() + value.length()).sum();
            if let Some((last, _)) = stored.last().filter(|_| read >= bytes) {
                overlay.end_at(last);
            }
            let horizon = overlay.horizon();
            overlay.merge(convert(&database, stored)?, limit, &mut page);
            match horizon {
                Some(horizon) if page.is_empty() || read < bytes => {
                    from = [&horizon, &[0][..]].concat().into();
                }
                _ => break,
            }
        }
        Ok(page)
    }

    /// Frees the memory of the revisions that were read before the last call, but not since.
    pub(crate) fn release_unread(&self) {
        let database = self.state().database.clone();
        database.release_unread();
    }

    /// Flushes, then returns a consistent view of all durable data.
    pub fn view(&self) -> Result<BackendView, Fatal> {
        self.flush()?;
        Ok(BackendView::new(self.state().database.clone()))
    }
}

impl Contents for Backend {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        Backend::get(self, bucket, key)
    }

    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal> {
        self.scan_with(bucket, from, limit, bytes, |database, stored| {
            database.values().read_all(stored)
        })
    }

    fn visit(&self, bucket: Bucket, visit: &mut Visit<'_>) -> Result<(), Fatal> {
        let state = self.state();
        let layers = [Some(&state.pending), state.flushing.as_deref()];
        let is_flushed = layers.into_iter().flatten().all(|layer| layer.entries(bucket).is_empty());
        let database = state.database.clone();
        drop(state);
        // After a start this is the case. It saves copying each entry.
        if is_flushed {
            return database.visit(bucket, visit);
        }
        Pages::new(bucket, Bytes::new()).visit(self, visit)
    }
}

impl State {
    /// The write to `key` that is in memory: its value, or `Some(None)` if it was deleted; `None`
    /// if there is none.
    fn in_memory(&self, bucket: Bucket, key: &[u8]) -> Option<Option<Bytes>> {
        let found = self.pending.get(bucket, key);
        let found = found.or_else(|| self.flushing.as_ref()?.get(bucket, key));
        found.or_else(|| if bucket == Bucket::Key { self.recent.get(key) } else { None })
    }
}
