//! All keys of the store at one revision.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::RangeResponse;
use coracle_core::humanize::truncated;
use serde::Serialize;

use crate::describe::{VALUE_CHARS_MAX, lossy_string, quoted};

#[derive(Default)]
pub(crate) struct StoreState {
    pub(crate) revision: i64,
    pub(crate) entries: BTreeMap<String, Entry>,
}

pub(crate) struct Entry {
    pub(crate) value: String,
    pub(crate) mod_revision: i64,
    /// The key's lease ID, or 0 if it has no lease.
    pub(crate) lease: i64,
}

/// The change that a revision makes to one key.
#[derive(Clone, Serialize)]
pub(crate) struct KeyChange {
    pub(crate) key: String,
    /// `None` if the key is deleted.
    value: Option<String>,
    has_lease: bool,
    #[serde(skip)]
    lease: i64,
}

impl KeyChange {
    fn new(key: &str, value: Option<&str>, lease: i64) -> KeyChange {
        let value = value.map(|value| truncated(value, VALUE_CHARS_MAX));
        KeyChange { key: key.to_owned(), value, has_lease: lease != 0, lease }
    }

    /// Whether this change deletes a key that is attached to `lease`.
    pub(crate) fn deletes_leased_key(&self, lease: i64) -> bool {
        self.value.is_none() && self.lease == lease
    }

    pub(crate) fn description(&self) -> String {
        let key = &self.key;
        match &self.value {
            Some(value) => format!("{key} = \"{value}\""),
            None if self.has_lease => format!("{key}, which had a lease, is deleted"),
            None => format!("{key} is deleted"),
        }
    }
}

/// A write made by the exercise itself, not by the student's code.
pub(crate) enum ExerciseWrite {
    Put { key: String, value: String },
    Delete { key: String },
    PutInTxn { keys: Vec<String>, value: String },
}

impl ExerciseWrite {
    pub(crate) fn put(key: impl ToString, value: impl ToString) -> ExerciseWrite {
        ExerciseWrite::Put { key: key.to_string(), value: value.to_string() }
    }
}

impl StoreState {
    pub(crate) fn new(revision: i64, all: &RangeResponse) -> StoreState {
        let mut entries = BTreeMap::new();
        for kv in &all.kvs {
            let value = lossy_string(&kv.value);
            let entry = Entry { value, mod_revision: kv.mod_revision, lease: kv.lease };
            entries.insert(lossy_string(&kv.key), entry);
        }
        StoreState { revision, entries }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.entries.get(key).map(|entry| entry.value.as_str())
    }

    /// Parses the key's value as an integer. The error is a message for the student.
    pub(crate) fn parse_number(&self, key: &str) -> Result<i64, String> {
        let value = self.get(key).ok_or_else(|| format!("{key} was deleted."))?;
        let number = value.parse::<i32>().map(i64::from);
        number.map_err(|_| format!("{key} is {}, which is not an integer.", quoted(value)))
    }

    pub(crate) fn size_in_bytes(&self) -> usize {
        self.entries.iter().map(|(key, entry)| key.len() + entry.value.len()).sum()
    }

    /// The changes since the earlier revision `before`.
    pub(crate) fn changes(&self, before: &StoreState) -> Vec<KeyChange> {
        let written = self.entries.iter().filter(|(_, it)| it.mod_revision > before.revision);
        let written = written.map(|(key, it)| KeyChange::new(key, Some(&it.value), it.lease));
        let deleted = before.entries.iter().filter(|(key, _)| !self.entries.contains_key(*key));
        written.chain(deleted.map(|(key, it)| KeyChange::new(key, None, it.lease))).collect()
    }
}
