//! Wake-up signals: for one task that there is work, and for many that something has changed.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use futures_util::task::AtomicWaker;

use crate::sync::Mutex;

/// Wakes a single waiting task. Notifications that arrive while the task is busy are coalesced. No
/// lock is held during the wake-up; with a channel, a task on the same CPU core would first have to
/// wait for the sender to release the channel's lock.
#[derive(Debug, Default)]
pub(crate) struct Notify {
    notified: AtomicBool,
    waker: AtomicWaker,
}

impl Notify {
    pub(crate) fn notify(&self) {
        if !self.notified.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }

    /// Waits for a notification. Returns immediately if one has arrived since the previous call
    /// returned.
    pub(crate) async fn notified(&self) {
        poll_fn(|cx| {
            // Register the waker before checking the flag, so that no wake-up is lost.
            self.waker.register(cx.waker());
            match self.notified.swap(false, Ordering::AcqRel) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await
    }
}

/// Wakes any number of waiting tasks.
#[derive(Default)]
pub(crate) struct Broadcast(Mutex<Waiters>);

/// Every pending proposal may be a waiter, and most of them time out and register again repeatedly,
/// so insertion and removal are O(log n).
#[derive(Default)]
struct Waiters {
    /// The number of wake-ups so far.
    changes: u64,
    next_waiter_id: u64,
    /// The wakers by waiter ID, in registration order.
    wakers: BTreeMap<u64, Waker>,
}

impl Broadcast {
    pub(crate) fn wake_all(&self) {
        let woken = {
            let mut waiters = self.0.lock();
            waiters.changes += 1;
            std::mem::take(&mut waiters.wakers)
        };
        woken.into_values().for_each(Waker::wake);
    }

    /// Completes at the first [`Broadcast::wake_all`] after this call.
    pub(crate) fn changed(&self) -> Changed<'_> {
        Changed { broadcast: self, changes_at_start: self.0.lock().changes, waiter_id: None }
    }
}

/// The future of [`Broadcast::changed`].
pub(crate) struct Changed<'a> {
    broadcast: &'a Broadcast,
    changes_at_start: u64,
    waiter_id: Option<u64>,
}

impl Future for Changed<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut waiters = self.broadcast.0.lock();
        if waiters.changes != self.changes_at_start {
            return Poll::Ready(());
        }
        let waiter_id = self.waiter_id.unwrap_or(waiters.next_waiter_id);
        if self.waiter_id.is_none() {
            waiters.next_waiter_id += 1;
        }
        waiters.wakers.insert(waiter_id, context.waker().clone());
        drop(waiters);
        self.waiter_id = Some(waiter_id);
        Poll::Pending
    }
}

impl Drop for Changed<'_> {
    fn drop(&mut self) {
        if let Some(waiter_id) = self.waiter_id {
            self.broadcast.0.lock().wakers.remove(&waiter_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn waiting_tasks_are_woken_once_and_removed_when_dropped() {
        let broadcast = Broadcast::default();
        let mut context = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> = (0..1_000).map(|_| broadcast.changed()).collect();
        for _ in 0..3 {
            assert!(waiting.iter_mut().all(|one| one.poll_unpin(&mut context).is_pending()));
            assert_eq!(broadcast.0.lock().wakers.len(), waiting.len());
        }
        waiting.truncate(10);
        assert_eq!(broadcast.0.lock().wakers.len(), 10);
        broadcast.wake_all();
        assert!(waiting.iter_mut().all(|one| one.poll_unpin(&mut context).is_ready()));
        assert!(broadcast.changed().poll_unpin(&mut context).is_pending());
    }

    #[test]
    fn notifications_are_coalesced() {
        let notify = Arc::new(Notify::default());
        let mut cx = Context::from_waker(Waker::noop());
        notify.notify();
        notify.notify();
        assert!(pin!(notify.notified()).poll(&mut cx).is_ready());
        let mut waiting = pin!(notify.notified());
        assert!(waiting.as_mut().poll(&mut cx).is_pending());
        notify.notify();
        assert!(waiting.poll(&mut cx).is_ready());
        assert!(pin!(notify.notified()).poll(&mut cx).is_pending());
    }

    #[test]
    #[allow(clippy::disallowed_methods)] // The test needs two threads.
    fn no_notification_from_another_thread_is_missed() {
        const ROUNDS: u32 = 100_000;
        let (ping, pong) = (Arc::new(Notify::default()), Arc::new(Notify::default()));
        let (other_ping, other_pong) = (ping.clone(), pong.clone());
        let other = std::thread::spawn(move || {
            for _ in 0..ROUNDS {
                block_on(other_ping.notified());
                other_pong.notify();
            }
        });
        for _ in 0..ROUNDS {
            ping.notify();
            block_on(pong.notified());
        }
        other.join().unwrap();
    }

    fn block_on(future: impl Future<Output = ()>) {
        let waker = futures_util::task::waker(Arc::new(Unpark(std::thread::current())));
        let mut cx = Context::from_waker(&waker);
        let mut future = pin!(future);
        while future.as_mut().poll(&mut cx).is_pending() {
            std::thread::park();
        }
    }

    struct Unpark(std::thread::Thread);

    impl futures_util::task::ArcWake for Unpark {
        fn wake_by_ref(unpark: &Arc<Unpark>) {
            unpark.0.unpark();
        }
    }
}
