//! A wake-up signal that tells a task that there is work.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures_util::task::AtomicWaker;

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

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Waker};

    use super::*;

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
