//! Requests about many keys: search, export and import.

use serde::{Deserialize, Serialize};

use super::{Data, Edit, KeyValue};

/// Finds the keys with `prefix` whose names contain `text`, in ASCII letters of either case.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Search {
    pub prefix: Data,
    pub text: Data,
    /// 0 is the current one.
    pub revision: i64,
    /// [`KeyPage::next`] of the previous page.
    pub from: Option<Data>,
}

/// Reads the keys with `prefix` and their whole values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Export {
    pub prefix: Data,
    /// 0 is the current one. Further pages must name [`KeyPage::revision`].
    pub revision: i64,
    /// [`KeyPage::next`] of the previous page.
    pub from: Option<Data>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPage {
    pub revision: i64,
    /// A search returns no values.
    pub kvs: Vec<KeyValue>,
    /// The beginning of the next page. A page of a search can be empty and still have one.
    pub next: Option<Data>,
}

/// Asks how keys and their values differ from the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareKeys {
    pub pairs: Vec<(Data, Data)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compared {
    /// 0 if the key does not exist.
    pub mod_revision: i64,
    pub is_equal: bool,
}

/// Carries out edits. The response has the keys that were skipped because they have changed, or
/// are too large.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditKeys {
    pub edits: Vec<Edit>,
}
