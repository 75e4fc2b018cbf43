//! `follow(etcd, cache)`: keeps a map equal to the keys with a prefix.
//!
//! Any cache lags, so it is compared only at the end. Each group of writes creates or deletes a key
//! that is never written again, so a later event cannot hide a missed one.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Calls, Checker, Flaw, Occasion, Plan};
use crate::describe::quoted;
use crate::sandbox::{Argument, CacheChange, Client};
use crate::schedule::Aim::Request;
use crate::schedule::Schedule;
use crate::store::{Store, Write};

const PREFIX: &str = "/config/";
/// How many reads are followed by a write. Code that reads after each event would never catch up
/// without this limit.
const GAPS_MAX: usize = 5;

#[derive(Default)]
pub(super) struct Caches {
    /// Those of the living clients.
    caches: BTreeMap<Client, BTreeMap<String, String>>,
    watching: BTreeSet<Client>,
    gaps: usize,
    version: usize,
    /// Whether this run has a key beside the prefix, an empty value, and a revision with two keys.
    has_odd_keys: bool,
}

impl Checker for Caches {
    fn plan(&self) -> Plan {
        let aims = &[Request(4), Request(6), Request(3), Request(1), Request(2)];
        Plan { subject: PREFIX, ..Plan::new("follow", Calls::Service, aims) }
    }

    fn prepare(&mut self, schedule: &Schedule) {
        self.has_odd_keys = schedule.number == 1;
    }

    fn begin(&mut self, call: Call) -> Vec<Argument> {
        self.caches.entry(call.client).or_default();
        vec![Argument::Cache]
    }

    fn writes(&mut self, occasion: Occasion) -> Vec<Write> {
        if occasion == Occasion::Read {
            self.gaps += 1;
            let put = Write::put(format!("{PREFIX}flag-{}", self.gaps), "on");
            return Vec::from_iter((self.gaps <= GAPS_MAX).then_some(put));
        }
        self.version += 1;
        let mut writes = vec![
            Write::Delete { key: format!("{PREFIX}host-{}", self.version - 1) },
            Write::put(format!("{PREFIX}host-{}", self.version), "up"),
            Write::put(format!("{PREFIX}version"), self.version),
        ];
        if occasion == Occasion::Start {
            writes.push(Write::put(format!("{PREFIX}name"), "shop"));
        }
        if self.has_odd_keys {
            writes.push(Write::put(format!("/configurator-{}", self.version), "other"));
            writes.push(Write::put(format!("{PREFIX}note-{}", self.version), ""));
            let keys = ["min", "max"].map(|name| format!("{PREFIX}{name}")).into();
            writes.push(Write::PutTogether { keys, value: self.version.to_string() });
        }
        writes
    }

    fn cached(&mut self, client: Client, change: CacheChange) {
        let cache = self.caches.entry(client).or_default();
        match change {
            CacheChange::Set { key, value } => drop(cache.insert(key, value)),
            CacheChange::Delete { key } => drop(cache.remove(&key)),
            CacheChange::Clear => cache.clear(),
        }
    }

    fn watches(&mut self, client: Client) {
        self.watching.insert(client);
    }

    fn crashed(&mut self, client: Client) {
        self.caches.remove(&client);
    }

    fn finish(&self, store: &Store) -> Result<(), Flaw> {
        // Otherwise, code could pass by deleting all keys.
        let name = format!("{PREFIX}name");
        if store.get(&name).is_none() {
            return Flaw::of(
                None,
                &name,
                format!("Your code deleted {name}, but a cache must only read."),
            );
        }
        for (client, cache) in &self.caches {
            for (key, entry) in store.entries.iter().filter(|(key, _)| key.starts_with(PREFIX)) {
                if cache.get(key) != Some(&entry.value) {
                    let sentence = format!(
                        "A change was missed: {key} has been {} since revision {}, but {client}'s \
                         cache has {}.",
                        quoted(&entry.value),
                        entry.mod_revision,
                        cache.get(key).map_or("no such key".to_owned(), |value| quoted(value))
                    );
                    return Flaw::of(Some(*client), key, sentence);
                }
            }
            for key in cache.keys() {
                let has = format!("{client}'s cache has {key}");
                if !key.starts_with(PREFIX) {
                    return Flaw::of(
                        Some(*client),
                        key,
                        format!("The cache has an extra key: {has}, outside {PREFIX}."),
                    );
                }
                if store.get(key).is_none() {
                    let sentence = format!("A deletion was missed: {has}, but the store does not.");
                    return Flaw::of(Some(*client), key, sentence);
                }
            }
            if !self.watching.contains(client) {
                let sentence = format!("{client} keeps polling all keys: use a watch.");
                return Err(Flaw { sentence, client: Some(*client), key: None });
            }
        }
        Ok(())
    }
}
