//! A node's keys over its latest revisions, for the page's pictures. It is not a part of
//! `window.coracle`.

use serde::{Deserialize, Serialize};

use super::Key;

/// The number of revisions in a [`History`].
pub const REVISIONS: i64 = 9;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct History {
    /// The oldest revision that it covers, and the newest one of the store.
    pub first: i64,
    pub revision: i64,
    /// The revision of the last compaction, or 0.
    pub compact_revision: i64,
    /// The number of all keys in the store.
    pub count: u64,
    /// In the order of the keys. For a large store, it is only a section.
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
    /// Oldest first. Long values are shortened.
    pub versions: Vec<Version>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Version {
    pub of: Key,
    /// The last revision at which the key had this version.
    pub last: i64,
}

impl KeyHistory {
    /// The key at a revision, if it existed.
    pub fn at(&self, revision: i64) -> Option<&Key> {
        let is_it = |it: &&Version| (it.of.mod_revision..=it.last).contains(&revision);
        self.versions.iter().find(is_it).map(|version| &version.of)
    }
}

impl History {
    /// Adds the keys that exist at a revision. Revisions must be added in their order.
    pub fn add(&mut self, revision: i64, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            let place = self.keys.binary_search_by(|it| it.key.cmp(&key.key));
            let place = place.unwrap_or_else(|place| {
                self.keys.insert(place, KeyHistory { key: key.key.clone(), versions: Vec::new() });
                place
            });
            let versions = &mut self.keys[place].versions;
            match versions.last_mut().filter(|it| it.of.mod_revision == key.mod_revision) {
                Some(version) => version.last = revision,
                None => versions.push(Version { of: key, last: revision }),
            }
        }
    }

    /// The keys of the newest revision.
    pub fn present(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter_map(|key| key.at(self.revision))
    }
}
