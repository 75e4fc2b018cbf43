//! Collects the responses in which peers say that this member was removed. `task/removal.rs`
//! decides whether to believe them.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::backend::{Backend, Bucket, local_records};
use crate::error::Fatal;
use crate::notify::Notify;
use crate::sync::Mutex;

#[derive(Default)]
pub(in crate::node) struct RemovalNotices {
    /// The peers whose notices are not checked yet.
    unchecked: Mutex<BTreeSet<u64>>,
    /// The peers that said so while this member was in a working quorum. They were forced into
    /// clusters of their own.
    outsiders: Mutex<BTreeSet<u64>>,
    pub received: Notify,
}

impl RemovalNotices {
    pub(in crate::node) fn load(backend: &Backend) -> Result<RemovalNotices, Fatal> {
        let record = backend.get(Bucket::Meta, local_records::OUTSIDERS_KEY)?.unwrap_or_default();
        let outsiders = record.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        Ok(RemovalNotices { outsiders: Mutex::new(outsiders), ..RemovalNotices::default() })
    }

    pub(in crate::node) fn receive(&self, peer: u64) {
        if !self.outsiders.lock().contains(&peer) {
            self.unchecked.lock().insert(peer);
            self.received.notify();
        }
    }

    pub(in crate::node) fn take_unchecked(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.unchecked.lock())
    }

    pub(in crate::node) fn outsiders(&self) -> BTreeSet<u64> {
        self.outsiders.lock().clone()
    }

    /// Adds or removes an outsider. The change is durable after the next flush of `backend`.
    pub(in crate::node) fn set_outsider(&self, peer: u64, is_outsider: bool, backend: &Backend) {
        let mut outsiders = self.outsiders.lock();
        let changes = if is_outsider { outsiders.insert(peer) } else { outsiders.remove(&peer) };
        if changes {
            let record = Bytes::from_iter(outsiders.iter().flat_map(|id| id.to_le_bytes()));
            backend.put(Bucket::Meta, Bytes::from_static(local_records::OUTSIDERS_KEY), record);
        }
    }
}
