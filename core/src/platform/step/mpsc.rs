//! Bounded queues between tasks. They use the crate `async-channel`, which serves waiters in order.

use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use openraft_rt::{
    Mpsc, MpscReceiver, MpscSender, MpscWeakSender, OptionalSend, SendError, TryRecvError,
};

/// The largest queue. async-channel allocates all places at once, and openraft asks for 65,536 of
/// 216 bytes, three times per node. If a queue is full, its senders wait.
const MOST_MESSAGES: usize = 4096;

/// openraft's multi-producer channel.
pub struct StepMpsc;

pub struct Sender<T>(Arc<async_channel::Sender<T>>);
/// Unlike that of async-channel, it can still be upgraded when the receiver is gone, as openraft
/// requires.
pub struct WeakSender<T>(Weak<async_channel::Sender<T>>);
pub struct Receiver<T>(async_channel::Receiver<T>);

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

    fn channel<T: OptionalSend>(buffer: usize) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = async_channel::bounded(buffer.min(MOST_MESSAGES));
        (Sender(Arc::new(sender)), Receiver(receiver))
    }

    fn buffer_size_range() -> RangeInclusive<usize> {
        1..=usize::MAX
    }
}

impl<T: OptionalSend> MpscSender<StepMpsc, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), SendError<T>> {
        self.0.send(message).await.map_err(|error| SendError(error.0))
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Arc::downgrade(&self.0))
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        self.0.recv().await.ok()
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.0.try_recv().map_err(|error| match error {
            async_channel::TryRecvError::Empty => TryRecvError::Empty,
            async_channel::TryRecvError::Closed => TryRecvError::Disconnected,
        })
    }
}

impl<T: OptionalSend> MpscWeakSender<StepMpsc, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}
