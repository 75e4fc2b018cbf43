//! A node's keys at its latest revisions, for the web UI's diagrams; not in `window.coracle`.

use serde::{Deserialize, Serialize};

use super::Key;

/// The number of revisions in a [`StoreHistory`].
pub const HISTORY_REVISIONS: i64 = 9;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StoreHistory {
    /// The oldest revision covered, and the store's current revision.
    pub first: i64,
    pub revision: i64,
    /// The revision of the last compaction, or 0.
    pub compact_revision: i64,
    /// The total number of keys in the store.
    pub count: u64,
    /// The history of each key, sorted by key. For a large store, this covers only a contiguous
    /// range of the keys.
    pub keys: Vec<KeyHistory>,
    /// The size of the database, the used part of it, and the quota, in bytes.
    pub size: u64,
    pub size_in_use: u64,
    pub quota: i64,
    /// Whether the alarm NOSPACE is raised.
    pub is_full: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KeyHistory {
    pub key: Vec<u8>,
    /// The key's versions, oldest first. Long values are truncated.
    pub versions: Vec<KeyVersion>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KeyVersion {
    pub of: Key,
    /// The last revision at which the key had this version.
    pub last: i64,
}

impl KeyHistory {
    /// The key at a revision, if it existed.
    pub fn at(&self, revision: i64) -> Option<&Key> {
        let is_it = |it: &&KeyVersion| (it.of.mod_revision..=it.last).contains(&revision);
        self.versions.iter().find(is_it).map(|version| &version.of)
    }
}

impl StoreHistory {
    /// Adds the keys that exist at a revision. Revisions must be added in ascending order.
    pub fn add(&mut self, revision: i64, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            let index = self.keys.binary_search_by(|it| it.key.cmp(&key.key));
            let index = index.unwrap_or_else(|index| {
                self.keys.insert(index, KeyHistory { key: key.key.clone(), versions: Vec::new() });
                index
            });
            let versions = &mut self.keys[index].versions;
            match versions.last_mut().filter(|it| it.of.mod_revision == key.mod_revision) {
                Some(version) => version.last = revision,
                None => versions.push(KeyVersion { of: key, last: revision }),
            }
        }
    }

    /// The keys of the newest revision.
    pub fn current_keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter_map(|key| key.at(self.revision))
    }
}
