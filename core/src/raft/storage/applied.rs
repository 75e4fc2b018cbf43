//! The index of the last applied entry, and the tasks that wait for it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_channel::oneshot;

use crate::sync::Mutex;

/// The highest applied log index. Linearizable reads and forwarded proposals wait for it.
#[derive(Default)]
pub struct AppliedIndex {
    index: AtomicU64,
    waiters: Mutex<BTreeMap<u64, Vec<oneshot::Sender<()>>>>,
}

impl AppliedIndex {
    pub fn get(&self) -> u64 {
        self.index.load(Ordering::Acquire)
    }

    /// Increases the index, and wakes the tasks that wait for it.
    pub fn advance(&self, index: u64) {
        self.index.fetch_max(index, Ordering::AcqRel);
        let mut waiters = self.waiters.lock();
        if waiters.first_key_value().is_none_or(|(first, _)| *first > index) {
            return;
        }
        let still_waiting = waiters.split_off(&(index + 1));
        let satisfied = std::mem::replace(&mut *waiters, still_waiting);
        drop(waiters);
        for waiter in satisfied.into_values().flatten() {
            // Fails if the waiter was cancelled.
            let _ = waiter.send(());
        }
    }

    /// Waits until `index` is applied here, without a timeout: the caller sets one.
    pub async fn wait(&self, index: u64) {
        let receiver = {
            let mut waiters = self.waiters.lock();
            // Checked under the lock, because `advance` stores the index before it takes the lock.
            if self.get() >= index {
                return;
            }
            waiters.retain(|_, senders| {
                senders.retain(|sender| !sender.is_canceled());
                !senders.is_empty()
            });
            let (sender, receiver) = oneshot::channel();
            waiters.entry(index).or_default().push(sender);
            receiver
        };
        // An error means that the member is stopping, which callers detect through their timeouts.
        let _ = receiver.await;
    }
}
