//! All keys of the store at one revision.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::RangeResponse;

use crate::describe::{quoted, text};

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) revision: i64,
    pub(crate) entries: BTreeMap<String, Entry>,
}

pub(crate) struct Entry {
    pub(crate) value: String,
    pub(crate) mod_revision: i64,
    has_lease: bool,
}

/// A write of the exercise itself, and not of the student's code.
pub(crate) enum Write {
    Put { key: String, value: String },
    Delete { key: String },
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
            let entry = Entry { value, mod_revision: kv.mod_revision, has_lease: kv.lease != 0 };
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
        number.map_err(|_| format!("{key} is {}, which is no whole number.", quoted(value)))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.entries.iter().map(|(key, entry)| key.len() + entry.value.len()).sum()
    }

    /// Says what this revision has changed.
    pub(crate) fn changes(&self, before: &Store) -> String {
        let written = self.entries.iter().filter(|(_, it)| it.mod_revision == self.revision);
        let written = written.map(|(key, entry)| format!("{key} = {}", quoted(&entry.value)));
        let deleted = before.entries.iter().filter(|(key, _)| !self.entries.contains_key(*key));
        let deleted = deleted.map(|(key, entry)| match entry.has_lease {
            true => format!("{key}, which had a lease, is deleted"),
            false => format!("{key} is deleted"),
        });
        written.chain(deleted).collect::<Vec<_>>().join(", ")
    }
}
