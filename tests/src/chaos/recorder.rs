//! Records the history of the clients and watchers, which the scenario can read under load.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;
use tonic::{Code, Status};

use crate::check::{Operation, Outcome, ResponseBody, WatchLog};

pub(super) struct Recorder {
    started_at: Instant,
    /// How often each member was restarted.
    restarts: Vec<AtomicU64>,
    operations: Mutex<Vec<Operation>>,
    watches: Mutex<Vec<WatchLog>>,
    failures: Mutex<BTreeMap<String, usize>>,
}

impl Recorder {
    pub(super) fn new(members: usize) -> Recorder {
        Recorder {
            started_at: Instant::now(),
            restarts: (0..members).map(|_| AtomicU64::new(0)).collect(),
            operations: Mutex::default(),
            watches: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    /// Time since the load began.
    pub(super) fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Identifies the current process of member `index`. A response came from this process if the
    /// number is the same before and after the call.
    pub(super) fn process_id(&self, index: usize) -> u64 {
        let restarts = self.restarts[index].load(Ordering::SeqCst);
        restarts * self.restarts.len() as u64 + index as u64
    }

    /// Records that member `index` was killed. Call this before it is restarted.
    pub(super) fn record_kill(&self, index: usize) {
        self.restarts[index].fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn record_operation(&self, operation: Operation) {
        self.operations.lock().push(operation);
    }

    pub(super) fn record_watch(&self, log: WatchLog) {
        self.watches.lock().push(log);
    }

    /// Counts a failed call by its code and message, for the statistics.
    pub(super) fn record_failure(&self, status: &Status) {
        *self.failures.lock().entry(describe(status)).or_default() += 1;
    }

    /// The number of recorded operations: the `position` for a later
    /// [`Recorder::first_write_after`].
    pub(super) fn operations_recorded(&self) -> usize {
        self.operations.lock().len()
    }

    /// The time at which the first write that began after `instant` was acknowledged. Searches only
    /// the operations from index `position` onwards.
    pub(super) fn first_write_after(&self, instant: Duration, position: usize) -> Option<Duration> {
        let operations = self.operations.lock();
        operations[position..]
            .iter()
            .filter(|operation| operation.started_at > instant && is_acknowledged_write(operation))
            .map(|operation| operation.completed_at)
            .min()
    }

    pub(super) fn statistics(&self) -> Statistics {
        Statistics {
            operations: self.operations_recorded(),
            elapsed: self.now(),
            failures: self.failures.lock().clone(),
        }
    }

    pub(super) fn take_history(&self) -> (Vec<Operation>, Vec<WatchLog>) {
        (std::mem::take(&mut self.operations.lock()), std::mem::take(&mut self.watches.lock()))
    }
}

fn is_acknowledged_write(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Completed { response: ResponseBody::Written { .. }, .. })
}

/// The code and message of a status, without the details that vary between occurrences of one
/// failure.
fn describe(status: &Status) -> String {
    let text = status.message().split(" (").next().unwrap_or_default();
    format!("{:?} {text}", status.code())
}

/// Whether the request was never sent because the connection was refused.
pub(super) fn was_never_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref::<std::io::Error>() {
            return error.kind() == std::io::ErrorKind::ConnectionRefused;
        }
        source = error.source();
    }
    false
}

/// The number of operations in a load, and its failed calls.
#[derive(Clone, Debug)]
pub struct Statistics {
    pub operations: usize,
    pub elapsed: Duration,
    /// Failed calls by gRPC code and message.
    pub failures: BTreeMap<String, usize>,
}

impl Statistics {
    /// Failures that killing and pausing members does not explain: the server rejected a valid
    /// request with a permanent error.
    pub fn unexpected_failures(&self) -> Vec<&str> {
        const PERMANENT_ERROR_CODES: [Code; 7] = [
            Code::InvalidArgument,
            Code::NotFound,
            Code::PermissionDenied,
            Code::OutOfRange,
            Code::Unimplemented,
            Code::DataLoss,
            Code::Unauthenticated,
        ];
        self.failures
            .keys()
            .map(String::as_str)
            .filter(|text| {
                PERMANENT_ERROR_CODES.iter().any(|code| text.starts_with(&format!("{code:?} ")))
            })
            .collect()
    }
}

impl fmt::Display for Statistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} operations in {:.1} s", self.operations, self.elapsed.as_secs_f64())?;
        for (text, count) in &self.failures {
            write!(f, "\n  {count} × {text}")?;
        }
        Ok(())
    }
}
