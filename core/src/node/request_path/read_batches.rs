//! Lets reads that arrive together share one confirmation, of which several may be in flight.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::limits::MAX_PIPELINE_DEPTH;
use crate::notify::Notify;
use crate::platform::{Clock, Runtime};
use crate::raft::send_spacing;
use crate::sync::Mutex;

/// The reads that wait for the next batch.
pub(in crate::node) struct ReadBatches<W> {
    /// The queued reads; `None` once the node has stopped.
    waiting: Mutex<Option<Vec<W>>>,
    /// Notified when a read joins an empty queue.
    enqueued: Notify,
}

/// Cancels all waiting reads when the batching task exits because the node has stopped.
struct CloseOnDrop<'a, W>(&'a ReadBatches<W>);

impl<W> Drop for CloseOnDrop<'_, W> {
    fn drop(&mut self) {
        *self.0.waiting.lock() = None;
    }
}

impl<W> ReadBatches<W> {
    pub(in crate::node) fn new() -> Self {
        ReadBatches { waiting: Mutex::new(Some(Vec::new())), enqueued: Notify::default() }
    }

    /// Adds a read to the next batch. It is dropped if the node stops.
    pub(in crate::node) fn push(&self, waiter: W) {
        let is_first = self.waiting.lock().as_mut().is_some_and(|waiting| {
            waiting.push(waiter);
            waiting.len() == 1
        });
        if is_first {
            self.enqueued.notify();
        }
    }

    /// Passes each batch to `confirm`, until the future is dropped.
    pub(in crate::node) async fn run<F: Future<Output = ()>>(
        &self,
        runtime: Runtime,
        clock: &Clock,
        confirm: impl Fn(Vec<W>) -> F,
    ) {
        let _open = CloseOnDrop(self);
        let mut in_flight = FuturesUnordered::new();
        let mut last_started = Duration::ZERO;
        loop {
            let mut arrived = pin!(self.enqueued.notified());
            while let Either::Left((ended, _)) = select(in_flight.next(), arrived.as_mut()).await {
                if ended.is_none() {
                    arrived.await;
                    break;
                }
            }
            while in_flight.len() >= MAX_PIPELINE_DEPTH {
                in_flight.next().await;
            }
            // Pause so that more reads join the batch. The pause ends early once no confirmation is
            // in flight.
            let pause = send_spacing(in_flight.len()).saturating_sub(clock.since(last_started));
            if !pause.is_zero() {
                let _ = runtime.timeout(pause, in_flight.by_ref().count()).await;
            }
            let batch = self.waiting.lock().as_mut().map(std::mem::take).unwrap_or_default();
            if !batch.is_empty() {
                assert!(
                    in_flight.len() < MAX_PIPELINE_DEPTH,
                    "confirmations in flight are bounded"
                );
                last_started = clock.now();
                in_flight.push(confirm(batch));
            }
        }
    }
}
