//! Logs entries that fail to apply, and slow entries and reads, with etcd's messages.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::api::coraclepb::Command;
use crate::api::loggable;
use crate::api::reply::Outcome;
use crate::error::Error;

/// Detects and logs slow entries and reads (`--warning-apply-duration`).
pub struct SlowApplyLogger {
    threshold: Duration,
    count: AtomicU64,
}

impl SlowApplyLogger {
    pub fn new(threshold: Duration) -> SlowApplyLogger {
        SlowApplyLogger { threshold, count: AtomicU64::new(0) }
    }

    /// The number of slow entries and reads (`etcd_server_slow_apply_total`).
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Logs `command` if applying it has failed or took too long.
    pub(super) fn observe_apply(&self, took: Duration, command: &Bytes, outcome: &Outcome) {
        let is_slow = self.count_if_slow(took);
        if !is_slow && succeeded(outcome) {
            return;
        }
        let command = Command::decode(command.clone()).ok().and_then(|command| command.request);
        let request = command.as_ref().map(loggable::command).unwrap_or_default();
        if is_slow {
            self.log_slow(took, "", &request, String::new(), outcome.as_ref().err());
        }
        // A denied write is logged, with its client and rate-limited, by the member that received
        // it.
        if let Err(error) = outcome
            && !succeeded(outcome)
            && crate::error::from_auth_message(error.message()).is_none()
        {
            let took = format!("{took:?}");
            crate::log!(warn, took, request, %error, "failed to apply request");
        }
    }

    /// Logs a read that took too long. `describe` returns the descriptions of the request and
    /// response, and is called only if the read is logged.
    pub fn observe_read<T>(
        &self,
        took: Duration,
        prefix: &str,
        result: &Result<T, Error>,
        describe: impl FnOnce(Option<&T>) -> (String, Option<String>),
    ) {
        if !self.count_if_slow(took) {
            return;
        }
        let (request, found) = describe(result.as_ref().ok());
        self.log_slow(took, prefix, &request, found.unwrap_or_default(), result.as_ref().err());
    }

    /// Counts `took` as slow if it is above the threshold, and returns whether it is.
    fn count_if_slow(&self, took: Duration) -> bool {
        let is_slow = took > self.threshold;
        self.count.fetch_add(u64::from(is_slow), Ordering::Relaxed);
        is_slow
    }

    fn log_slow(
        &self,
        took: Duration,
        prefix: &str,
        request: &str,
        response: String,
        error: Option<&Error>,
    ) {
        crate::log!(
            warn,
            took = format!("{took:?}"),
            expected_duration = format!("{:?}", self.threshold),
            prefix,
            request,
            response,
            error = error.map(ToString::to_string),
            "apply request took too long"
        );
    }
}

/// Whether `outcome` counts as a success. Kubernetes' API servers race to compact, and losing that
/// race is not a failure.
pub(super) fn succeeded(outcome: &Outcome) -> bool {
    matches!(outcome, Ok(_) | Err(Error::Compacted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_01_an_entry_is_slow_above_the_threshold() {
        let slow = SlowApplyLogger::new(Duration::from_millis(100));
        for (took, count) in [(100, 0), (101, 1), (5000, 2)] {
            slow.observe_apply(
                Duration::from_millis(took),
                &Bytes::new(),
                &Ok(crate::api::reply::Reply::Empty),
            );
            assert_eq!(slow.count(), count);
        }
    }
}
