//! Counters of calls, for the `grpc_server_*` families of `/metrics`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use coracle_core::error::Code;
use coracle_gateway::metrics::Counters;

use super::call::Status;
use super::deadline::exceeded;
use super::traces::CallTrace;

/// One call, counted from start to end, and traced if it has a trace.
#[derive(Clone, Default)]
pub(super) struct Started {
    counters: Arc<Counters>,
    since: Option<Instant>,
    deadline: Option<Instant>,
    pub(super) trace: Option<Arc<CallTrace>>,
}

impl Started {
    pub(super) fn now(
        counters: Arc<Counters>,
        trace: Option<CallTrace>,
        deadline: Option<Instant>,
    ) -> Started {
        counters.started.fetch_add(1, Ordering::Relaxed);
        Started { counters, since: Some(Instant::now()), deadline, trace: trace.map(Arc::new) }
    }

    pub(super) fn received(&self, bytes: usize) {
        self.counters.count_received(bytes);
    }

    pub(super) fn sent(&self, bytes: usize) {
        self.counters.count_sent(bytes);
    }

    /// Counts the end of the call; `failed` is its error, if any.
    pub(super) fn ended(&self, failed: Option<&Status>) {
        // For its work, a call that was ended at its deadline looks like a cancelled one.
        let is_late = failed.is_some_and(|status| status.code == Code::Canceled)
            && self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let late = is_late.then(exceeded);
        let failed = late.as_ref().or(failed);
        let code = failed.map_or(0, |status| status.code as usize);
        self.counters.count_handled(code);
        if let Some(trace) = &self.trace {
            trace.ended(failed.map(|status| (status.code, status.message.as_str())));
        }
        if let Some(since) = self.since {
            self.counters.handling[usize::from(code == 0)].observe(since.elapsed());
        }
    }

    /// Counts the call as cancelled by its client.
    pub(super) fn canceled(&self) {
        self.ended(Some(&Status::new(Code::Canceled, "context canceled")));
    }

    pub(super) fn receive_failed(&self) {
        self.counters.receive_failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn send_failed(&self) {
        self.counters.send_failures.fetch_add(1, Ordering::Relaxed);
    }
}

/// Counts a call as cancelled if its work is dropped, which is how a JSON request is cancelled.
pub(super) struct CancelOnDrop<'a>(pub(super) &'a Started);

impl CancelOnDrop<'_> {
    pub(super) fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.canceled();
    }
}
