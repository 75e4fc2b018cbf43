//! A model of the servers' state, used only to generate operations and not to check responses.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;

use super::leases::FIRST_ALIAS;
use super::operation::{Operation, Outcome};
use super::ranges;

/// An approximation of the state after the operations so far, built from the reference's responses.
/// It suffices to choose interesting revisions, keys, leases and watchers.
pub struct Model {
    /// The store's revision.
    pub revision: i64,
    /// The last compacted revision; 0 if there was no compaction.
    pub compacted: i64,
    /// The revisions of all compactions.
    pub compactions: BTreeSet<i64>,
    /// Keys that probably exist; the effects of transactions are ignored.
    pub keys: BTreeSet<Bytes>,
    /// Leases granted and not revoked.
    pub leases: BTreeSet<i64>,
    /// Open watchers: stream and watch id.
    pub watchers: BTreeSet<(usize, i64)>,
    /// The highest start revision of a stream's watchers.
    pub max_start_revision: BTreeMap<usize, i64>,
    /// The alias for the next lease with a server-assigned id.
    pub next_lease_alias: i64,
}

impl Model {
    /// The model of an empty store.
    pub fn new() -> Model {
        Model {
            revision: 1,
            compacted: 0,
            compactions: BTreeSet::new(),
            keys: BTreeSet::new(),
            leases: BTreeSet::new(),
            watchers: BTreeSet::new(),
            max_start_revision: BTreeMap::new(),
            next_lease_alias: FIRST_ALIAS,
        }
    }

    /// Updates the model with an operation and the reference's response.
    pub fn observe(&mut self, operation: &Operation, outcome: &mut Outcome) {
        if let Operation::WatchReset { stream } = operation {
            self.watchers.retain(|watcher| watcher.0 != *stream);
            self.max_start_revision.remove(stream);
        }
        if let Outcome::Settled(received) = outcome {
            for one in received.iter().filter(|one| one.canceled.is_some()) {
                self.watchers.remove(&(one.stream, one.watch_id));
            }
        }
        if !outcome.is_ok() {
            return;
        }
        // The revision in the header of membership responses is 0.
        if let Some(header) = outcome.header_mut() {
            self.revision = self.revision.max(header.revision);
        }
        match operation {
            Operation::Put(put) => {
                self.keys.insert(put.key.clone());
            }
            Operation::DeleteRange(delete) => {
                self.keys.retain(|key| !ranges::contains(&delete.key, &delete.range_end, key));
            }
            Operation::Compact(compaction) => {
                self.compacted = compaction.revision.max(0);
                self.compactions.insert(compaction.revision);
            }
            Operation::LeaseGrant(grant) => {
                if grant.id == 0 {
                    self.leases.insert(self.next_lease_alias);
                    self.next_lease_alias += 1;
                } else {
                    self.leases.insert(grant.id);
                }
            }
            Operation::LeaseRevoke(revoke) => {
                self.leases.remove(&revoke.id);
            }
            Operation::WatchCreate { stream, request } => {
                self.observe_watch(*stream, request, outcome)
            }
            Operation::WatchCancel { stream, watch_id } => {
                self.watchers.remove(&(*stream, *watch_id));
            }
            _ => {}
        }
    }

    /// Whether some watcher of `stream` starts at a revision that does not exist yet.
    pub fn has_future_watcher(&self, stream: usize) -> bool {
        self.max_start_revision.get(&stream).is_some_and(|start| *start > self.revision)
    }

    fn observe_watch(&mut self, stream: usize, request: &WatchCreateRequest, outcome: &Outcome) {
        if let Outcome::Watch(created) = outcome {
            self.watchers.insert((stream, created.watch_id));
            let highest = self.max_start_revision.entry(stream).or_default();
            *highest = request.start_revision.max(*highest);
        }
    }
}

impl Default for Model {
    fn default() -> Self {
        Model::new()
    }
}
