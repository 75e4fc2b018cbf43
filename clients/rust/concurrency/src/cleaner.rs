//! Deletes the queue keys that a session has abandoned.
//!
//! A leftover key blocks every waiter behind it for as long as its session lives. A key is left
//! over if its deletion fails, or if a member that was frozen applies a stale join request.

// The lint asks for Coracle's own mutex, but this crate does not depend on Coracle.
#![allow(clippy::disallowed_types)]

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use etcd_client::{Client, GetOptions, LeaseTimeToLiveOptions};
use tokio::sync::watch;
use tokio::time::sleep;

use super::Result;
use super::hedge::{self, HEDGE_DELAY, RETRY_PAUSE, hedge, is_transient};
use super::queue::{self, QueuePosition};

/// Maximum number of keys that are tracked only because a delayed request might recreate them.
const MAX_UNCONFIRMED_KEYS: usize = 100_000;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum KeyUsage {
    #[default]
    Waiting,
    Held,
    Abandoned,
}

#[derive(Default)]
struct Entry {
    usage: KeyUsage,
    /// Number of create requests for the key that got no response or were sent more than once.
    unconfirmed_creates: usize,
    /// Whether a request to delete the key may still be applied.
    delete_in_flight: bool,
}

pub(crate) struct KeyCleaner {
    client: Client,
    lease: i64,
    ended: watch::Receiver<bool>,
    entries: Mutex<HashMap<Vec<u8>, Entry>>,
    /// Held until a deletion is confirmed, so that joining the queue cannot reuse a key that is
    /// being deleted.
    delete_lock: tokio::sync::Mutex<()>,
}

impl KeyCleaner {
    pub(crate) fn new(client: Client, lease: i64, ended: watch::Receiver<bool>) -> Arc<Self> {
        Arc::new(Self {
            client,
            lease,
            ended,
            entries: Mutex::default(),
            delete_lock: <_>::default(),
        })
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a request to create `key`. A key that is already held remains held.
    pub(crate) async fn claim(self: &Arc<Self>, key: &[u8]) -> Result<KeyGuard> {
        let _deleting = self.delete_lock.lock().await;
        // Finish an in-flight deletion first. Otherwise the join would reuse the key, and the
        // delayed deletion would then release the lock.
        if self.entries().get(key).is_some_and(|entry| entry.delete_in_flight) {
            self.delete(key).await?;
        }
        let mut entries = self.entries();
        let entry = entries.entry(key.to_vec()).or_default();
        entry.unconfirmed_creates += 1;
        if entry.usage == KeyUsage::Abandoned {
            entry.usage = KeyUsage::Waiting;
        }
        Ok(KeyGuard { cleaner: self.clone(), key: key.to_vec() })
    }

    /// Returns a guard for a key that is currently held, so that the key can be released.
    pub(crate) fn guard_for_release(self: &Arc<Self>, key: &[u8]) -> KeyGuard {
        let claim = KeyGuard { cleaner: self.clone(), key: key.to_vec() };
        claim.update(|entry| entry.usage = KeyUsage::Waiting);
        claim
    }

    /// Periodically deletes abandoned keys that have reappeared. Never returns.
    pub(crate) async fn sweep_periodically(&self, interval: Duration) {
        let lease = self.lease;
        let list = |mut client: Client| async move {
            client.lease_time_to_live(lease, Some(LeaseTimeToLiveOptions::new().with_keys())).await
        };
        loop {
            sleep(interval).await;
            let has_abandoned =
                self.entries().values().any(|entry| entry.usage == KeyUsage::Abandoned);
            if has_abandoned && let Ok(listed) = hedge(&self.client, HEDGE_DELAY, list).await {
                for key in listed.response.keys() {
                    self.delete_if_abandoned(key).await;
                }
            }
        }
    }

    async fn delete_if_abandoned(&self, key: &[u8]) {
        let _deleting = self.delete_lock.lock().await;
        while self.entries().get(key).is_some_and(|entry| entry.usage == KeyUsage::Abandoned) {
            let is_over = || *self.ended.borrow() || self.ended.has_changed().is_err();
            match self.delete(key).await {
                Ok(()) => return self.untrack_if_confirmed(key),
                Err(error) if is_transient(&error) && !is_over() => sleep(RETRY_PAUSE).await,
                Err(_) => return,
            }
        }
    }

    fn set_delete_in_flight(&self, key: &[u8], delete_in_flight: bool) {
        self.entries()
            .entry(key.to_vec())
            .and_modify(|entry| entry.delete_in_flight = delete_in_flight);
    }

    async fn delete(&self, key: &[u8]) -> Result<()> {
        self.set_delete_in_flight(key, true);
        if let Some(found) = hedge::get(&self.client, key, &GetOptions::new()).await?.kvs().first()
        {
            let position = QueuePosition { key: key.to_vec(), revision: found.create_revision() };
            queue::delete(&self.client, &position).await?;
        }
        self.set_delete_in_flight(key, false);
        Ok(())
    }

    fn untrack_if_confirmed(&self, key: &[u8]) {
        let mut entries = self.entries();
        let is_full = entries.len() > MAX_UNCONFIRMED_KEYS;
        if entries.get(key).is_some_and(|entry| entry.unconfirmed_creates == 0 || is_full) {
            entries.remove(key);
        }
    }
}

/// A guard for a key in a queue. Dropping it deletes the key in the background, unless the key is
/// held.
pub(crate) struct KeyGuard {
    cleaner: Arc<KeyCleaner>,
    key: Vec<u8>,
}

impl KeyGuard {
    fn update(&self, change: impl FnOnce(&mut Entry)) {
        change(self.cleaner.entries().entry(self.key.clone()).or_default());
    }

    /// Records that the create request was sent only once and got its response.
    pub(crate) fn confirm(&self) {
        self.update(|entry| {
            entry.unconfirmed_creates = entry.unconfirmed_creates.saturating_sub(1)
        });
    }

    pub(crate) fn mark_held(self) {
        self.update(|entry| entry.usage = KeyUsage::Held);
    }

    /// Deletes the key now. Returns false if the key is known to have been deleted already.
    pub(crate) async fn leave(self, position: &QueuePosition) -> Result<bool> {
        self.update(|entry| entry.delete_in_flight = true);
        let existed = queue::delete(&self.cleaner.client, position).await?;
        self.update(|entry| (entry.usage, entry.delete_in_flight) = (KeyUsage::Abandoned, false));
        self.cleaner.untrack_if_confirmed(&self.key);
        Ok(existed)
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        match self.cleaner.entries().get_mut(&self.key) {
            Some(entry) if entry.usage == KeyUsage::Waiting => entry.usage = KeyUsage::Abandoned,
            _ => return,
        }
        let (cleaner, key) = (self.cleaner.clone(), std::mem::take(&mut self.key));
        // Without a runtime there is no connection either; the key then expires with its lease.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { cleaner.delete_if_abandoned(&key).await });
        }
    }
}
