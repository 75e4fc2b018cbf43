//! Deletes the queue keys that a session no longer wants.
//!
//! A key that stays in a queue blocks everyone behind it for as long as its session lives. That
//! happens if its deletion fails, or if a member that was frozen applies an old request to join.

// This crate does not depend on Coracle's own mutex.
#![allow(clippy::disallowed_types)]

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use etcd_client::{Client, GetOptions, LeaseTimeToLiveOptions};
use tokio::sync::watch;
use tokio::time::sleep;

use super::Result;
use super::hedge::{self, HEDGE_DELAY, RETRY_PAUSE, hedge, is_transient};
use super::queue::{self, Place};

/// The most keys that are remembered only because an old request might create them again.
const MAX_DOUBTFUL: usize = 100_000;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Use {
    #[default]
    Waiting,
    Held,
    Unwanted,
}

#[derive(Default)]
struct Entry {
    usage: Use,
    /// The requests to create the key that have had no response, or were sent more than once.
    doubts: usize,
    /// Whether a request to delete the key may still be applied.
    is_doomed: bool,
}

pub(crate) struct Cleaner {
    client: Client,
    lease: i64,
    ended: watch::Receiver<bool>,
    entries: Mutex<HashMap<Vec<u8>, Entry>>,
    /// Held until a deletion is confirmed, so that no join adopts a key that is about to vanish.
    deleting: tokio::sync::Mutex<()>,
}

impl Cleaner {
    pub(crate) fn new(client: Client, lease: i64, ended: watch::Receiver<bool>) -> Arc<Self> {
        Arc::new(Self { client, lease, ended, entries: Mutex::default(), deleting: <_>::default() })
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Announces a request to create `key`. A key that is held already stays so.
    pub(crate) async fn claim(self: &Arc<Self>, key: &[u8]) -> Result<Claim> {
        let _deleting = self.deleting.lock().await;
        // Joining would adopt the key, and the delayed deletion would then take the lock away.
        if self.entries().get(key).is_some_and(|entry| entry.is_doomed) {
            self.delete(key).await?;
        }
        let mut entries = self.entries();
        let entry = entries.entry(key.to_vec()).or_default();
        entry.doubts += 1;
        if entry.usage == Use::Unwanted {
            entry.usage = Use::Waiting;
        }
        Ok(Claim { cleaner: self.clone(), key: key.to_vec() })
    }

    /// Takes over a key that is held, in order to give it up.
    pub(crate) fn reclaim(self: &Arc<Self>, key: &[u8]) -> Claim {
        let claim = Claim { cleaner: self.clone(), key: key.to_vec() };
        claim.update(|entry| entry.usage = Use::Waiting);
        claim
    }

    /// Looks for unwanted keys that have appeared. It never returns.
    pub(crate) async fn patrol(&self, interval: Duration) {
        let lease = self.lease;
        let list = |mut client: Client| async move {
            client.lease_time_to_live(lease, Some(LeaseTimeToLiveOptions::new().with_keys())).await
        };
        loop {
            sleep(interval).await;
            let has_unwanted = self.entries().values().any(|entry| entry.usage == Use::Unwanted);
            if has_unwanted && let Ok(listed) = hedge(&self.client, HEDGE_DELAY, list).await {
                for key in listed.response.keys() {
                    self.delete_if_unwanted(key).await;
                }
            }
        }
    }

    async fn delete_if_unwanted(&self, key: &[u8]) {
        let _deleting = self.deleting.lock().await;
        while self.entries().get(key).is_some_and(|entry| entry.usage == Use::Unwanted) {
            let is_over = || *self.ended.borrow() || self.ended.has_changed().is_err();
            match self.delete(key).await {
                Ok(()) => return self.forget_if_settled(key),
                Err(error) if is_transient(&error) && !is_over() => sleep(RETRY_PAUSE).await,
                Err(_) => return,
            }
        }
    }

    fn set_doomed(&self, key: &[u8], is_doomed: bool) {
        self.entries().entry(key.to_vec()).and_modify(|entry| entry.is_doomed = is_doomed);
    }

    async fn delete(&self, key: &[u8]) -> Result<()> {
        self.set_doomed(key, true);
        if let Some(found) = hedge::get(&self.client, key, &GetOptions::new()).await?.kvs().first()
        {
            let place = Place { key: key.to_vec(), revision: found.create_revision() };
            queue::delete(&self.client, &place).await?;
        }
        self.set_doomed(key, false);
        Ok(())
    }

    fn forget_if_settled(&self, key: &[u8]) {
        let mut entries = self.entries();
        let is_full = entries.len() > MAX_DOUBTFUL;
        if entries.get(key).is_some_and(|entry| entry.doubts == 0 || is_full) {
            entries.remove(key);
        }
    }
}

/// A key in a queue. Unless it is held, dropping this deletes it in the background.
pub(crate) struct Claim {
    cleaner: Arc<Cleaner>,
    key: Vec<u8>,
}

impl Claim {
    fn update(&self, change: impl FnOnce(&mut Entry)) {
        change(self.cleaner.entries().entry(self.key.clone()).or_default());
    }

    /// Records that the request to create the key was sent once, and has had its response.
    pub(crate) fn confirm(&self) {
        self.update(|entry| entry.doubts = entry.doubts.saturating_sub(1));
    }

    pub(crate) fn hold(self) {
        self.update(|entry| entry.usage = Use::Held);
    }

    /// Deletes the key now. Returns false if it is known to have been gone before.
    pub(crate) async fn leave(self, place: &Place) -> Result<bool> {
        self.update(|entry| entry.is_doomed = true);
        let existed = queue::delete(&self.cleaner.client, place).await?;
        self.update(|entry| (entry.usage, entry.is_doomed) = (Use::Unwanted, false));
        self.cleaner.forget_if_settled(&self.key);
        Ok(existed)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        match self.cleaner.entries().get_mut(&self.key) {
            Some(entry) if entry.usage == Use::Waiting => entry.usage = Use::Unwanted,
            _ => return,
        }
        let (cleaner, key) = (self.cleaner.clone(), std::mem::take(&mut self.key));
        // Without a runtime there is no connection either; the key then expires with its lease.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { cleaner.delete_if_unwanted(&key).await });
        }
    }
}
