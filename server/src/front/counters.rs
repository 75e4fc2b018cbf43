//! Per-call counters for the `grpc_server_*` metric families.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use coracle_core::error::Code;
use coracle_gateway::metrics::RpcCounters;

use super::call::Status;
use super::deadline::exceeded_status;
use super::traces::CallTrace;

/// Records one call's metrics from start to end, and its trace if it has one.
#[derive(Clone, Default)]
pub(super) struct CallMetrics {
    counters: Arc<RpcCounters>,
    started_at: Option<Instant>,
    deadline: Option<Instant>,
    pub(super) trace: Option<Arc<CallTrace>>,
}

impl CallMetrics {
    pub(super) fn start(
        counters: Arc<RpcCounters>,
        trace: Option<CallTrace>,
        deadline: Option<Instant>,
    ) -> CallMetrics {
        counters.started.fetch_add(1, Ordering::Relaxed);
        CallMetrics {
            counters,
            started_at: Some(Instant::now()),
            deadline,
            trace: trace.map(Arc::new),
        }
    }

    pub(super) fn record_received(&self, bytes: usize) {
        self.counters.count_received(bytes);
    }

    pub(super) fn record_sent(&self, bytes: usize) {
        self.counters.count_sent(bytes);
    }

    /// Counts the end of the call; `failed` is its error, if any.
    pub(super) fn record_end(&self, failed: Option<&Status>) {
        // A handler sees an expired deadline as a cancellation, so convert that status to
        // `DeadlineExceeded`.
        let is_late = failed.is_some_and(|status| status.code == Code::Canceled)
            && self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let late = is_late.then(exceeded_status);
        let failed = late.as_ref().or(failed);
        let code = failed.map_or(0, |status| status.code as usize);
        self.counters.count_handled(code);
        if let Some(trace) = &self.trace {
            trace.finish(failed.map(|status| (status.code, status.message.as_str())));
        }
        if let Some(started_at) = self.started_at {
            self.counters.latency[usize::from(code == 0)].observe(started_at.elapsed());
        }
    }

    /// Counts the call as cancelled by its client.
    pub(super) fn record_canceled(&self) {
        self.record_end(Some(&Status::new(Code::Canceled, "context canceled")));
    }

    pub(super) fn record_receive_failure(&self) {
        self.counters.receive_failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn record_send_failure(&self) {
        self.counters.send_failures.fetch_add(1, Ordering::Relaxed);
    }
}

/// Counts a call as cancelled if its work is dropped, which is how a JSON request is cancelled.
pub(super) struct CancelOnDrop<'a>(pub(super) &'a CallMetrics);

impl CancelOnDrop<'_> {
    pub(super) fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.record_canceled();
    }
}
