//! Finds what has failed or taken long in the last minute, from the counters of `/metrics`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;

use coracle_api::console::{FailedCalls, Minute, Share};
use coracle_core::error::Code;
use coracle_core::meters::Histogram;
use coracle_core::node::{Node, NodeInfo};
use coracle_core::rpcs;
use coracle_gateway::metrics::Rpc;

/// There is one reading a second.
const READINGS: usize = 61;
/// The limits of etcd's alerts, in seconds. The next bound of a bucket applies.
const LONG_SYNC: f64 = 0.5;
const LONG_COMMIT: f64 = 0.25;
/// The codes that etcd's alert counts as failures.
const FAILURES: [Code; 7] = [
    Code::Unknown,
    Code::FailedPrecondition,
    Code::ResourceExhausted,
    Code::Internal,
    Code::Unavailable,
    Code::DataLoss,
    Code::DeadlineExceeded,
];

/// The outcomes of calls, which the router counts.
pub(crate) trait CallCounters: Send + Sync {
    /// Every method with its counters, in the order of the tables.
    fn rpcs(&self) -> Vec<Rpc<'_>>;
}

/// The readings of the last minute, the oldest first.
#[derive(Default)]
pub(super) struct Counters(VecDeque<Totals>);

/// The counts since the member's start.
#[derive(Default)]
pub(super) struct Totals {
    long_syncs: Share,
    long_commits: Share,
    failed_proposals: u64,
    /// For each method that was called.
    calls: BTreeMap<&'static str, Calls>,
}

#[derive(Clone, Copy, Default)]
struct Calls {
    all: u64,
    failed: [u64; FAILURES.len()],
}

impl Totals {
    pub(super) fn read(
        member: &Node,
        info: &NodeInfo,
        source: Option<&dyn CallCounters>,
    ) -> Totals {
        let rpcs = source.into_iter().flat_map(CallCounters::rpcs);
        let called = rpcs.filter(|rpc| rpc.counters.started.load(Relaxed) > 0);
        Totals {
            long_syncs: above(&info.wal_fsync, LONG_SYNC),
            long_commits: above(&member.meters().backend_commit.histogram(), LONG_COMMIT),
            failed_proposals: info.proposals_failed,
            calls: called.map(|rpc| (rpc.name, calls(&rpc))).collect(),
        }
    }
}

impl Counters {
    pub(super) fn add(&mut self, totals: Totals) {
        if self.0.is_empty() {
            self.0.push_back(Totals::default());
        }
        self.0.drain(..self.0.len().saturating_sub(READINGS - 1));
        self.0.push_back(totals);
    }

    pub(super) fn minute(&self) -> Minute {
        let Some((then, now)) = self.0.front().zip(self.0.back()) else { return Minute::default() };
        let failed = |(method, calls): (&&str, &Calls)| {
            let before = then.calls.get(method).copied().unwrap_or_default();
            let new = |place: usize| calls.failed[place] - before.failed[place];
            let count = (0..FAILURES.len()).map(new).sum();
            let code = FAILURES[(0..FAILURES.len()).max_by_key(|place| new(*place))?];
            (count > 0).then(|| FailedCalls {
                method: (*method).to_owned(),
                code: format!("{code:?}"),
                share: Share { count, of: (calls.all - before.all).max(count) },
            })
        };
        Minute {
            long_syncs: between(then.long_syncs, now.long_syncs),
            long_commits: between(then.long_commits, now.long_commits),
            failed_proposals: now.failed_proposals.saturating_sub(then.failed_proposals),
            failed_calls: now.calls.iter().filter_map(failed).collect(),
        }
    }
}

fn calls(rpc: &Rpc<'_>) -> Calls {
    let handled = &rpc.counters.handled;
    let failed =
        |code| if is_ordinary(rpc, code) { 0 } else { handled[code as usize].load(Relaxed) };
    Calls { failed: FAILURES.map(failed), all: handled.iter().map(|it| it.load(Relaxed)).sum() }
}

/// Whether correct clients of a healthy cluster get this code.
fn is_ordinary(rpc: &Rpc<'_>, code: Code) -> bool {
    let blocks = || rpcs::find(rpc.name).is_some_and(|it| it.properties.blocks);
    match code {
        Code::DeadlineExceeded => rpc.kind != "unary" || blocks(),
        // An election has no leader, or a contender has given up.
        Code::Unknown => rpc.name == "Leader" || blocks(),
        // Authentication is off, a learner has not caught up yet, or a client probes a learner.
        Code::FailedPrecondition => matches!(rpc.name, "Authenticate" | "MemberPromote" | "Check"),
        // A stream also ends so when its client goes away.
        Code::Unavailable => rpc.kind != "unary",
        _ => false,
    }
}

fn above(histogram: &Histogram, seconds: f64) -> Share {
    let bucket = histogram.buckets.iter().find(|(bound, _)| *bound >= seconds);
    let count = bucket.map_or(0, |(_, within)| histogram.count.saturating_sub(*within));
    Share { count, of: histogram.count }
}

fn between(then: Share, now: Share) -> Share {
    Share { count: now.count.saturating_sub(then.count), of: now.of.saturating_sub(then.of) }
}

#[cfg(test)]
mod tests {
    use coracle_gateway::metrics::Counters;

    use super::*;

    #[test]
    fn a_health_check_that_a_learner_rejects_is_not_a_failure() {
        let counters = &Counters::default();
        let rpc = Rpc { service: "grpc.health.v1.Health", name: "Check", kind: "unary", counters };
        assert!(is_ordinary(&rpc, Code::FailedPrecondition));
        assert!(!is_ordinary(&rpc, Code::Unavailable));
    }
}
