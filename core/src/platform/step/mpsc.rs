//! Bounded queues between tasks.
//!
//! openraft requests large capacities that it rarely uses, and a bounded channel of the crate
//! `async-channel` allocates all its slots at once. So this module enforces the capacity on top of
//! an unbounded channel.

use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use openraft_rt::{
    Mpsc, MpscReceiver, MpscSender, MpscWeakSender, OptionalSend, SendError, TryRecvError,
};

use crate::sync::Mutex;

/// openraft's multi-producer channel.
pub struct StepMpsc;

pub struct Sender<T>(Arc<SenderInner<T>>);
/// A weak sender. Unlike async-channel's, it can still be upgraded after the receiver is dropped,
/// as openraft requires.
pub struct WeakSender<T>(Weak<SenderInner<T>>);

pub struct Receiver<T> {
    queue: async_channel::Receiver<T>,
    blocked: Arc<BlockedSenders>,
}

struct SenderInner<T> {
    queue: async_channel::Sender<T>,
    capacity: usize,
    blocked: Arc<BlockedSenders>,
}

/// The senders that wait for a free slot, in the order of their arrival.
#[derive(Default)]
struct BlockedSenders(Mutex<Vec<Waker>>);

impl BlockedSenders {
    fn wake(&self) {
        let wakers = std::mem::take(&mut *self.0.lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(self.0.clone())
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        WeakSender(self.0.clone())
    }
}

impl Mpsc for StepMpsc {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type WeakSender<T: OptionalSend> = WeakSender<T>;

    fn channel<T: OptionalSend>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = async_channel::unbounded();
        let blocked = Arc::<BlockedSenders>::default();
        let inner = SenderInner { queue: sender, capacity, blocked: blocked.clone() };
        (Sender(Arc::new(inner)), Receiver { queue: receiver, blocked })
    }

    fn buffer_size_range() -> RangeInclusive<usize> {
        1..=usize::MAX
    }
}

impl<T: OptionalSend> MpscSender<StepMpsc, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), SendError<T>> {
        let SenderInner { queue, capacity, blocked } = &*self.0;
        // The executor is single-threaded, so the capacity check cannot race with the statement
        // after it.
        poll_fn(|context| {
            if queue.len() < *capacity || queue.is_closed() {
                return Poll::Ready(());
            }
            blocked.0.lock().push(context.waker().clone());
            Poll::Pending
        })
        .await;
        queue.try_send(message).map_err(|error| SendError(error.into_inner()))
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Arc::downgrade(&self.0))
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        let message = self.queue.recv().await.ok();
        self.blocked.wake();
        message
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        let message = self.queue.try_recv().map_err(|error| match error {
            async_channel::TryRecvError::Empty => TryRecvError::Empty,
            async_channel::TryRecvError::Closed => TryRecvError::Disconnected,
        });
        self.blocked.wake();
        message
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.queue.close();
        self.blocked.wake();
    }
}

impl<T: OptionalSend> MpscWeakSender<StepMpsc, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}
