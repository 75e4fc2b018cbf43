//! Reads the current state: the writes in memory first, then the database.

use std::sync::Arc;

use bytes::Bytes;

use super::database::Database;
use super::layer::Overlay;
use super::{
    Backend, BackendView, Bucket, Contents, Entries, Layers, Pager, StoredValue, VisitFn, values,
};
use crate::error::Fatal;

impl Backend {
    /// The value at `key`.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let database = {
            let state = self.state();
            if let Some(buffered) = state.get_in_memory(bucket, key) {
                return Ok(buffered);
            }
            state.database.clone()
        };
        database.get(bucket, key)
    }

    /// Like [`Backend::get`] for the key bucket, but bypasses the read cache. For bulk reads that
    /// would only pollute it.
    pub fn get_uncached(&self, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let (mut buffered, database) = self.get_all_in_memory(Bucket::Key, &[key]);
        buffered.pop().flatten().map_or_else(|| database.get_uncached(key), Ok)
    }

    /// Reads the values of `keys` in order, stopping once they total `bytes`. Cheaper than calling
    /// [`Backend::get`] for each.
    pub fn get_all<K: AsRef<[u8]>>(
        &self,
        bucket: Bucket,
        keys: &[K],
        bytes: usize,
    ) -> Result<Vec<Option<Bytes>>, Fatal> {
        let (buffered, database) = self.get_all_in_memory(bucket, keys);
        let (mut values, mut read) = (Vec::with_capacity(keys.len()), 0);
        for (key, buffered) in keys.iter().zip(buffered) {
            let value = buffered.map_or_else(|| database.get(bucket, key.as_ref()), Ok)?;
            read += value.as_ref().map_or(0, Bytes::len);
            values.push(value);
            if read >= bytes {
                break;
            }
        }
        Ok(values)
    }

    /// The length of the value of `key`. Does not read a large value.
    pub fn value_len(&self, bucket: Bucket, key: &[u8]) -> Result<Option<usize>, Fatal> {
        let (mut buffered, database) = self.get_all_in_memory(bucket, &[key]);
        match buffered.pop().flatten() {
            Some(buffered) => Ok(buffered.map(|value| value.len())),
            None => Ok(database.get_stored(bucket, key)?.map(|stored| stored.length())),
        }
    }

    /// Like [`Backend::get_all`] for revisions, but returns a locator for each large value in
    /// `view`. Locators do not count towards `bytes`. The flag with each entry says whether it is
    /// in `view`.
    pub fn locate_all<K: AsRef<[u8]>>(
        &self,
        view: &BackendView,
        keys: &[K],
        bytes: usize,
    ) -> Result<Vec<Option<(StoredValue, bool)>>, Fatal> {
        let (viewed, bucket) = (view.database()?, Bucket::Key);
        let (buffered, database) = self.get_all_in_memory(bucket, keys);
        let (mut values, mut read) = (Vec::with_capacity(keys.len()), 0);
        let newer = |value| (StoredValue::Value(value), false);
        for (key, buffered) in keys.iter().zip(buffered) {
            let value = match (viewed.get_stored(bucket, key.as_ref())?, buffered) {
                (Some(stored), _) => Some((stored, true)),
                (None, Some(buffered)) => buffered.map(newer),
                (None, None) => database.get(bucket, key.as_ref())?.map(newer),
            };
            if let Some((StoredValue::Value(value), _)) = &value {
                read += value.len();
            }
            values.push(value);
            if read >= bytes {
                break;
            }
        }
        Ok(values)
    }

    /// Looks up each of `keys` with [`Layers::get_in_memory`]. Also returns the database from which
    /// to read the misses.
    fn get_all_in_memory<K: AsRef<[u8]>>(
        &self,
        bucket: Bucket,
        keys: &[K],
    ) -> (Vec<Option<Option<Bytes>>>, Arc<Database>) {
        let state = self.state();
        let buffered = keys.iter().map(|key| state.get_in_memory(bucket, key.as_ref()));
        (buffered.collect(), state.database.clone())
    }

    /// Like [`Contents::scan`], but returns locators for large values. If a `buffer` is given,
    /// those values are read into it and verified.
    pub fn scan_stored(
        &self,
        bucket: Bucket,
        from: &[u8],
        (limit, bytes): (usize, usize),
        mut buffer: Option<&mut Vec<u8>>,
    ) -> Result<Vec<(Bytes, StoredValue)>, Fatal> {
        self.scan_with(bucket, from, limit, bytes, |database, stored| {
            if let Some(buffer) = &mut buffer {
                database.values().visit(&values::locators(&stored), buffer, |_, _| Ok(()))?;
            }
            Ok(stored)
        })
    }

    /// Merges the in-memory writes with the database's entries, which `convert` maps first.
    fn scan_with<V, F>(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
        mut convert: F,
    ) -> Result<Vec<(Bytes, V)>, Fatal>
    where
        V: From<Bytes>,
        F: FnMut(&Database, Vec<(Bytes, StoredValue)>) -> Result<Vec<(Bytes, V)>, Fatal>,
    {
        let mut page = Vec::new();
        let mut from = Bytes::copy_from_slice(from);
        while page.len() < limit {
            let (mut overlay, database) = {
                let state = self.state();
                let newest_first = [Some(&state.pending), state.flushing.as_deref()];
                let layers = newest_first.into_iter().flatten();
                (Overlay::new(layers, bucket, &from, limit), state.database.clone())
            };
            let scan_limit = (limit - page.len()).saturating_add(overlay.deletion_count());
            let stored = database.scan_stored(bucket, &from, scan_limit, bytes)?;
            let read: usize = stored.iter().map(|(key, value)| key.len() + value.length()).sum();
            if let Some((last, _)) = stored.last().filter(|_| read >= bytes) {
                overlay.truncate_after(last);
            }
            let upper_bound = overlay.upper_bound();
            overlay.merge(convert(&database, stored)?, limit, &mut page);
            match upper_bound {
                Some(upper_bound) if page.is_empty() || read < bytes => {
                    from = [&upper_bound, &[0][..]].concat().into();
                }
                _ => break,
            }
        }
        Ok(page)
    }

    /// Evicts the cached revisions that have not been read since the previous call.
    pub(crate) fn evict_unread(&self) {
        let database = self.state().database.clone();
        database.evict_unread();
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

    fn visit(&self, bucket: Bucket, visit: &mut VisitFn<'_>) -> Result<(), Fatal> {
        let state = self.state();
        let layers = [Some(&state.pending), state.flushing.as_deref()];
        let is_flushed = layers.into_iter().flatten().all(|layer| layer.entries(bucket).is_empty());
        let database = state.database.clone();
        drop(state);
        // Fast path, as at startup: with no unflushed writes, entries need not be copied.
        if is_flushed {
            return database.visit(bucket, visit);
        }
        Pager::new(bucket, Bytes::new()).visit(self, visit)
    }
}

impl Layers {
    /// Looks up `key` in the in-memory layers. Returns `Some(None)` if it was deleted, and `None`
    /// on a miss.
    fn get_in_memory(&self, bucket: Bucket, key: &[u8]) -> Option<Option<Bytes>> {
        let buffered = self.pending.get(bucket, key);
        let buffered = buffered.or_else(|| self.flushing.as_ref()?.get(bucket, key));
        buffered.or_else(|| if bucket == Bucket::Key { self.write_cache.get(key) } else { None })
    }
}
