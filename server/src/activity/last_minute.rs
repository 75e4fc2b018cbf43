//! Derives the last minute's failures and slow operations from the counters behind `/metrics`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;

use coracle_api::console::{FailedCalls, Fraction, LastMinuteStats};
use coracle_core::error::Code;
use coracle_core::metrics::Histogram;
use coracle_core::node::{Node, NodeInfo};
use coracle_core::rpcs;
use coracle_gateway::metrics::RpcMetrics;

/// Number of counter readings that span a minute, at one per second.
const READINGS_PER_WINDOW: usize = 61;
/// The thresholds of etcd's alerts, in seconds. Each is rounded up to a histogram bucket's bound.
const SLOW_SYNC_SECONDS: f64 = 0.5;
const SLOW_COMMIT_SECONDS: f64 = 0.25;
/// The codes that etcd's alert counts as failures.
const FAILURE_CODES: [Code; 7] = [
    Code::Unknown,
    Code::FailedPrecondition,
    Code::ResourceExhausted,
    Code::Internal,
    Code::Unavailable,
    Code::DataLoss,
    Code::DeadlineExceeded,
];

/// A source of per-method call outcomes, implemented by the router.
pub(crate) trait CallCounters: Send + Sync {
    /// Every method with its counters, in the order of the RPC tables.
    fn rpcs(&self) -> Vec<RpcMetrics<'_>>;
}

/// The counter readings of the last minute, oldest first.
#[derive(Default)]
pub(super) struct CounterWindow(VecDeque<CounterReading>);

/// One reading of the cumulative counters since the member started.
#[derive(Default)]
pub(super) struct CounterReading {
    long_syncs: Fraction,
    long_commits: Fraction,
    failed_proposals: u64,
    /// Call counts for each method that has been called.
    calls: BTreeMap<&'static str, CallCounts>,
}

#[derive(Clone, Copy, Default)]
struct CallCounts {
    all: u64,
    failed: [u64; FAILURE_CODES.len()],
}

impl CounterReading {
    pub(super) fn read(
        member: &Node,
        info: &NodeInfo,
        source: Option<&dyn CallCounters>,
    ) -> CounterReading {
        let rpcs = source.into_iter().flat_map(CallCounters::rpcs);
        let called = rpcs.filter(|rpc| rpc.counters.started.load(Relaxed) > 0);
        CounterReading {
            long_syncs: fraction_above(&info.wal_fsync, SLOW_SYNC_SECONDS),
            long_commits: fraction_above(
                &member.metrics().backend_commit.histogram(),
                SLOW_COMMIT_SECONDS,
            ),
            failed_proposals: info.proposals_failed,
            calls: called.map(|rpc| (rpc.name, call_counts(&rpc))).collect(),
        }
    }
}

impl CounterWindow {
    pub(super) fn add(&mut self, reading: CounterReading) {
        if self.0.is_empty() {
            self.0.push_back(CounterReading::default());
        }
        self.0.drain(..self.0.len().saturating_sub(READINGS_PER_WINDOW - 1));
        self.0.push_back(reading);
    }

    pub(super) fn last_minute(&self) -> LastMinuteStats {
        let Some((then, now)) = self.0.front().zip(self.0.back()) else {
            return LastMinuteStats::default();
        };
        let failed = |(method, calls): (&&str, &CallCounts)| {
            let before = then.calls.get(method).copied().unwrap_or_default();
            let new = |index: usize| calls.failed[index] - before.failed[index];
            let count = (0..FAILURE_CODES.len()).map(new).sum();
            let code = FAILURE_CODES[(0..FAILURE_CODES.len()).max_by_key(|index| new(*index))?];
            (count > 0).then(|| FailedCalls {
                method: (*method).to_owned(),
                code: format!("{code:?}"),
                share: Fraction { count, of: (calls.all - before.all).max(count) },
            })
        };
        LastMinuteStats {
            long_syncs: fraction_delta(then.long_syncs, now.long_syncs),
            long_commits: fraction_delta(then.long_commits, now.long_commits),
            failed_proposals: now.failed_proposals.saturating_sub(then.failed_proposals),
            failed_calls: now.calls.iter().filter_map(failed).collect(),
        }
    }
}

fn call_counts(rpc: &RpcMetrics<'_>) -> CallCounts {
    let handled = &rpc.counters.handled;
    let failed =
        |code| if is_expected_code(rpc, code) { 0 } else { handled[code as usize].load(Relaxed) };
    CallCounts {
        failed: FAILURE_CODES.map(failed),
        all: handled.iter().map(|it| it.load(Relaxed)).sum(),
    }
}

/// Whether `code` is expected from `rpc` even with correct clients and a healthy cluster.
fn is_expected_code(rpc: &RpcMetrics<'_>, code: Code) -> bool {
    let blocks = || rpcs::find(rpc.name).is_some_and(|it| it.properties.blocks);
    match code {
        Code::DeadlineExceeded => rpc.kind != "unary" || blocks(),
        // `Leader` found no leader of the election, or a client stopped waiting for a lock or an
        // election.
        Code::Unknown => rpc.name == "Leader" || blocks(),
        // Authentication is off, a learner has not caught up yet, or a client probes a learner.
        Code::FailedPrecondition => matches!(rpc.name, "Authenticate" | "MemberPromote" | "Check"),
        // A stream also ends with this code when its client disconnects.
        Code::Unavailable => rpc.kind != "unary",
        _ => false,
    }
}

fn fraction_above(histogram: &Histogram, seconds: f64) -> Fraction {
    let bucket = histogram.buckets.iter().find(|(bound, _)| *bound >= seconds);
    let count = bucket.map_or(0, |(_, within)| histogram.count.saturating_sub(*within));
    Fraction { count, of: histogram.count }
}

fn fraction_delta(then: Fraction, now: Fraction) -> Fraction {
    Fraction { count: now.count.saturating_sub(then.count), of: now.of.saturating_sub(then.of) }
}

#[cfg(test)]
mod tests {
    use coracle_gateway::metrics::RpcCounters;

    use super::*;

    #[test]
    fn a_health_check_that_a_learner_rejects_is_not_a_failure() {
        let counters = &RpcCounters::default();
        let rpc =
            RpcMetrics { service: "grpc.health.v1.Health", name: "Check", kind: "unary", counters };
        assert!(is_expected_code(&rpc, Code::FailedPrecondition));
        assert!(!is_expected_code(&rpc, Code::Unavailable));
    }
}
