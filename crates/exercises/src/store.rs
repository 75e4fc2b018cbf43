//! All keys of the store at one revision.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::RangeResponse;
use serde::Serialize;

use crate::describe::{VALUE_LETTERS_MAX, clipped, quoted, text};

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) revision: i64,
    pub(crate) entries: BTreeMap<String, Entry>,
}

pub(crate) struct Entry {
    pub(crate) value: String,
    pub(crate) mod_revision: i64,
    /// It is 0 for a key without one.
    pub(crate) lease: i64,
}

/// What a revision does to one key.
#[derive(Clone, Serialize)]
pub(crate) struct Change {
    pub(crate) key: String,
    /// `None` if the key is deleted.
    value: Option<String>,
    has_lease: bool,
    #[serde(skip)]
    lease: i64,
}

impl Change {
    fn new(key: &str, value: Option<&str>, lease: i64) -> Change {
        let value = value.map(|value| clipped(value, VALUE_LETTERS_MAX));
        Change { key: key.to_owned(), value, has_lease: lease != 0, lease }
    }

    /// Whether it deletes a key of this lease.
    pub(crate) fn ends(&self, lease: i64) -> bool {
        self.value.is_none() && self.lease == lease
    }

    pub(crate) fn phrase(&self) -> String {
        let key = &self.key;
        match &self.value {
            Some(value) => format!("{key} = \"{value}\""),
            None if self.has_lease => format!("{key}, which had a lease, is deleted"),
            None => format!("{key} is deleted"),
        }
    }
}

/// A write of the exercise itself, and not of the student's code.
pub(crate) enum Write {
    Put { key: String, value: String },
    Delete { key: String },
    PutTogether { keys: Vec<String>, value: String },
}

impl Write {
    pub(crate) fn put(key: impl ToString, value: impl ToString) -> Write {
        Write::Put { key: key.to_string(), value: value.to_string() }
    }
}

impl Store {
    pub(crate) fn new(revision: i64, all: &RangeResponse) -> Store {
        let mut entries = BTreeMap::new();
        for kv in &all.kvs {
            let value = text(&kv.value);
            let entry = Entry { value, mod_revision: kv.mod_revision, lease: kv.lease };
            entries.insert(text(&kv.key), entry);
        }
        Store { revision, entries }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.entries.get(key).map(|entry| entry.value.as_str())
    }

    /// An error is a sentence.
    pub(crate) fn number(&self, key: &str) -> Result<i64, String> {
        let value = self.get(key).ok_or_else(|| format!("{key} was deleted."))?;
        let number = value.parse::<i32>().map(i64::from);
        number.map_err(|_| format!("{key} is {}, which is not an integer.", quoted(value)))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.entries.iter().map(|(key, entry)| key.len() + entry.value.len()).sum()
    }

    /// What has changed since an earlier revision.
    pub(crate) fn changes(&self, before: &Store) -> Vec<Change> {
        let written = self.entries.iter().filter(|(_, it)| it.mod_revision > before.revision);
        let written = written.map(|(key, it)| Change::new(key, Some(&it.value), it.lease));
        let deleted = before.entries.iter().filter(|(key, _)| !self.entries.contains_key(*key));
        written.chain(deleted.map(|(key, it)| Change::new(key, None, it.lease))).collect()
    }
}
