//! Removes many keys from a table.
//!
//! redb rewrites a leaf for each key that is removed individually, but only once for all keys that
//! `retain_in` rejects. That call visits its whole range, so it is given only dense runs of keys.

use redb::ReadableTable;

type Table<'a> = redb::Table<'a, &'static [u8], &'static [u8]>;

/// A run of keys to remove ends after this many consecutive entries that are kept.
const MAX_GAP: usize = 16;
/// The maximum number of keys in a run. Its pages are read twice, and should still be cached the
/// second time.
const MAX_RUN_KEYS: usize = 512;

/// Removes `keys`, which must be sorted, and calls `removed` with each existing key and its stored
/// value.
pub(super) fn remove_all(
    table: &mut Table<'_>,
    mut keys: &[&[u8]],
    mut removed: impl FnMut(&[u8], &[u8]),
) -> Result<(), redb::Error> {
    assert!(keys.is_sorted(), "the keys to remove must ascend");
    while !keys.is_empty() {
        let (run, rest) = keys.split_at(run_length(table, &keys[..keys.len().min(MAX_RUN_KEYS)])?);
        let mut pending = run.iter().peekable();
        table.retain_in(run[0]..=run[run.len() - 1], |key, value| {
            while pending.next_if(|missing| missing[..] < *key).is_some() {}
            pending.next_if(|next| next[..] == *key).map(|key| removed(key, value)).is_none()
        })?;
        keys = rest;
    }
    Ok(())
}

/// The length of the leading run of `keys` that are at most `MAX_GAP` entries apart in the table;
/// at least one.
fn run_length(table: &Table<'_>, keys: &[&[u8]]) -> Result<usize, redb::Error> {
    let (mut length, mut gap) = (1, 0);
    let mut entries = table.range(keys[0]..)?;
    while length < keys.len() && gap <= MAX_GAP {
        let Some(entry) = entries.next() else { return Ok(keys.len()) };
        let (key, _) = entry?;
        gap += 1;
        while keys.get(length).is_some_and(|next| next[..] <= *key.value()) {
            (length, gap) = (length + 1, 0);
        }
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;

    use super::*;
    use crate::platform::SplitMix64;

    #[test]
    fn exactly_the_given_keys_are_removed_at_any_density() {
        let backend = redb::backends::InMemoryBackend::new();
        let database = redb::Builder::new().create_with_backend(backend).unwrap();
        let mut random = SplitMix64(1);
        for percent in [1, 10, 90, 100] {
            let mut choose = |percent| -> BTreeSet<Bytes> {
                let numbers = (0..3_000_u16).filter(|_| random.chance(percent));
                numbers.map(|number| number.to_be_bytes().to_vec().into()).collect()
            };
            let (stored, keys) = (choose(80), choose(percent));
            let write = database.begin_write().unwrap();
            let mut table: Table<'_> = write.open_table(redb::TableDefinition::new("t")).unwrap();
            for key in &stored {
                table.insert(&key[..], &key[..]).unwrap();
            }
            let mut removed = Vec::new();
            let on_removed = |key: &[u8], value: &[u8]| {
                assert_eq!(key, value);
                removed.push(Bytes::copy_from_slice(key));
            };
            remove_all(&mut table, &Vec::from_iter(keys.iter().map(|key| &key[..])), on_removed)
                .unwrap();
            assert!(removed.iter().eq(stored.intersection(&keys)), "{percent}%");
            let left = table.iter().unwrap().map(|entry| entry.unwrap().0.value().to_vec());
            assert!(left.eq(stored.difference(&keys).map(|key| key.to_vec())), "{percent}%");
        }
    }
}
