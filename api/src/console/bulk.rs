//! Requests about many keys: search, export and import.

use serde::{Deserialize, Serialize};

use super::{Data, Edit, KeyValue};

/// Finds the keys with `prefix` whose names contain `text`, ignoring ASCII case.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Search {
    pub prefix: Data,
    pub text: Data,
    /// The revision to read at; 0 means the current one.
    pub revision: i64,
    /// [`KeyPage::next`] of the previous page.
    pub from: Option<Data>,
}

/// Reads the keys with `prefix` and their whole values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Export {
    pub prefix: Data,
    /// The revision to read at; 0 means the current one. Later pages must pass
    /// [`KeyPage::revision`].
    pub revision: i64,
    /// [`KeyPage::next`] of the previous page.
    pub from: Option<Data>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPage {
    pub revision: i64,
    /// The keys of this page. Their values are empty for a search.
    pub kvs: Vec<KeyValue>,
    /// The start key of the next page. A page of search results can be empty and still have a next
    /// page.
    pub next: Option<Data>,
}

/// Compares the keys of a file with those in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareKeys {
    pub kvs: Vec<ImportedKey>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedKey {
    pub key: Data,
    pub value: Data,
    /// The lease that the key had; 0 for none.
    pub lease: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyComparison {
    /// The key's `mod_revision` in the store; 0 if the key does not exist.
    pub mod_revision: i64,
    pub is_equal: bool,
    /// Whether the lease that the key had exists in this cluster.
    pub lease_exists: bool,
    /// Why the key must not be imported.
    pub skip_reason: Option<String>,
}

/// Applies a batch of edits. The response lists the keys that were skipped because they have
/// changed or are too large, or because their lease has expired.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditKeys {
    pub edits: Vec<Edit>,
}
