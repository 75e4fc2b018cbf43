//! Checker for `follow(etcd, cache)`, which keeps a map in sync with the keys under a prefix.
//!
//! A cache always lags, so it is compared with the store only at the end of the run. Each group of
//! writes creates or deletes a key that is never written again, so a later event cannot hide a
//! missed one.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, CallMode, Checker, Plan, Violation, WritePoint};
use crate::describe::quoted;
use crate::sandbox::{Argument, CacheChange, Client};
use crate::schedule::Schedule;
use crate::schedule::Trigger::Request;
use crate::store::{ExerciseWrite, StoreState};

const PREFIX: &str = "/config/";
/// The checker writes a key after each client read, up to this many times. Without the limit, code
/// that rereads after each event would never catch up.
const WRITES_AFTER_READ_MAX: usize = 5;

#[derive(Default)]
pub(super) struct CacheChecker {
    /// The caches of the live clients.
    caches: BTreeMap<Client, BTreeMap<String, String>>,
    watching_clients: BTreeSet<Client>,
    reads: usize,
    version: usize,
    /// Whether this run has a key just outside the prefix, an empty value, and a revision that
    /// changes two keys.
    has_edge_cases: bool,
}

impl Checker for CacheChecker {
    fn plan(&self) -> Plan {
        let triggers = &[Request(4), Request(6), Request(3), Request(1), Request(2)];
        Plan { main_key: PREFIX, ..Plan::new("follow", CallMode::Service, triggers) }
    }

    fn prepare(&mut self, schedule: &Schedule) {
        self.has_edge_cases = schedule.number == 1;
    }

    fn begin_call(&mut self, call: Call) -> Vec<Argument> {
        self.caches.entry(call.client).or_default();
        vec![Argument::Cache]
    }

    fn writes_at(&mut self, write_point: WritePoint) -> Vec<ExerciseWrite> {
        if write_point == WritePoint::AfterRead {
            self.reads += 1;
            let put = ExerciseWrite::put(format!("{PREFIX}flag-{}", self.reads), "on");
            return Vec::from_iter((self.reads <= WRITES_AFTER_READ_MAX).then_some(put));
        }
        self.version += 1;
        let mut writes = vec![
            ExerciseWrite::Delete { key: format!("{PREFIX}host-{}", self.version - 1) },
            ExerciseWrite::put(format!("{PREFIX}host-{}", self.version), "up"),
            ExerciseWrite::put(format!("{PREFIX}version"), self.version),
        ];
        if write_point == WritePoint::Start {
            writes.push(ExerciseWrite::put(format!("{PREFIX}name"), "shop"));
        }
        if self.has_edge_cases {
            writes.push(ExerciseWrite::put(format!("/configurator-{}", self.version), "other"));
            writes.push(ExerciseWrite::put(format!("{PREFIX}note-{}", self.version), ""));
            let keys = ["min", "max"].map(|name| format!("{PREFIX}{name}")).into();
            writes.push(ExerciseWrite::PutInTxn { keys, value: self.version.to_string() });
        }
        writes
    }

    fn on_cache_change(&mut self, client: Client, change: CacheChange) {
        let cache = self.caches.entry(client).or_default();
        match change {
            CacheChange::Set { key, value } => drop(cache.insert(key, value)),
            CacheChange::Delete { key } => drop(cache.remove(&key)),
            CacheChange::Clear => cache.clear(),
        }
    }

    fn on_watch(&mut self, client: Client) {
        self.watching_clients.insert(client);
    }

    fn on_crash(&mut self, client: Client) {
        self.caches.remove(&client);
    }

    fn check_final_state(&self, store: &StoreState) -> Result<(), Violation> {
        // Check that the initial key still exists. Otherwise the student's code could pass by
        // deleting all keys.
        let name = format!("{PREFIX}name");
        if store.get(&name).is_none() {
            return Violation::at_key(
                None,
                &name,
                format!("Your code deleted {name}, but a cache must only read."),
            );
        }
        for (client, cache) in &self.caches {
            for (key, entry) in store.entries.iter().filter(|(key, _)| key.starts_with(PREFIX)) {
                if cache.get(key) != Some(&entry.value) {
                    let message = format!(
                        "A change was missed: {key} has been {} since revision {}, but {client}'s \
                         cache has {}.",
                        quoted(&entry.value),
                        entry.mod_revision,
                        cache.get(key).map_or("no such key".to_owned(), |value| quoted(value))
                    );
                    return Violation::at_key(Some(*client), key, message);
                }
            }
            for key in cache.keys() {
                let has = format!("{client}'s cache has {key}");
                if !key.starts_with(PREFIX) {
                    return Violation::at_key(
                        Some(*client),
                        key,
                        format!("The cache has an extra key: {has}, outside {PREFIX}."),
                    );
                }
                if store.get(key).is_none() {
                    let message = format!("A deletion was missed: {has}, but the store does not.");
                    return Violation::at_key(Some(*client), key, message);
                }
            }
            if !self.watching_clients.contains(client) {
                let message = format!("{client} keeps polling all keys: use a watch.");
                return Err(Violation { message, client: Some(*client), key: None });
            }
        }
        Ok(())
    }
}
