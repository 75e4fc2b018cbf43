//! Tracks how much of a rule's limits its callers have used.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::rate::{BURST_SECONDS, TokenBucket};
use super::rules::Rule;

/// A resource that a caller holds until it releases it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Connections,
    Watchers,
    Leases,
}

impl Resource {
    pub(super) const ALL: [Resource; 3] =
        [Resource::Connections, Resource::Watchers, Resource::Leases];

    pub(super) fn limit(self) -> Limit {
        match self {
            Resource::Connections => Limit::Connections,
            Resource::Watchers => Limit::Watchers,
            Resource::Leases => Limit::Leases,
        }
    }
}

/// One of the limits that a rule can set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    RequestRate,
    ByteRate,
    LeaseRate,
    Connections,
    Watchers,
    Leases,
}

impl Limit {
    pub(super) const ALL: [Limit; 6] = [
        Limit::RequestRate,
        Limit::ByteRate,
        Limit::LeaseRate,
        Limit::Connections,
        Limit::Watchers,
        Limit::Leases,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Limit::RequestRate => "requests-per-second",
            Limit::ByteRate => "bytes-per-second",
            Limit::LeaseRate => "leases-per-second",
            Limit::Connections => "connections",
            Limit::Watchers => "watchers",
            Limit::Leases => "leases",
        }
    }
}

/// Delays and rejections caused by all limits since the member started.
#[derive(Default)]
pub(super) struct LimitTotals {
    pub(super) enforced: EffectCounts,
    pub(super) reported: EffectCounts,
    /// Number of warnings logged in the current statistics period.
    pub(super) logged_warnings: AtomicU64,
}

#[derive(Default)]
pub(super) struct EffectCounts {
    pub(super) delayed: AtomicU64,
    pub(super) rejected: [AtomicU64; Limit::ALL.len()],
}

pub(super) struct Budget {
    pub(super) rule: Arc<Rule>,
    requests: Option<TokenBucket>,
    bytes: Option<TokenBucket>,
    leases: Option<TokenBucket>,
    held: [AtomicU64; Resource::ALL.len()],
    /// Total cost of the calls that are waiting under a rate limit.
    pub(super) waiting_bytes: AtomicU64,
    /// Response size of the last range read. The next one is charged this amount up front, because
    /// otherwise all waiting range reads would start before the first is charged.
    pub(super) list_bytes_estimate: AtomicU64,
    /// Minimum up-front charge for a range read, because a large one may follow small ones.
    pub(super) min_list_bytes: u64,
    /// Up-front charge for other reads.
    pub(super) read_bytes_estimate: AtomicU64,
}

impl Budget {
    pub(super) fn new(rule: Arc<Rule>) -> Budget {
        let bytes = rule.bytes_per_second.map(|it| TokenBucket::new(it.0));
        let burst = bytes.as_ref().map_or(0.0, |rate| rate.per_second * BURST_SECONDS) as u64;
        Budget {
            requests: rule.requests_per_second.map(|it| TokenBucket::new(it.0)),
            leases: rule.leases_per_second.map(|it| TokenBucket::new(it.0)),
            bytes,
            rule,
            held: Default::default(),
            waiting_bytes: AtomicU64::new(0),
            list_bytes_estimate: burst.into(),
            min_list_bytes: (burst / 4).min(1 << 20),
            read_bytes_estimate: burst.into(),
        }
    }

    pub(super) fn bucket_for(&self, limit: Limit) -> Option<&TokenBucket> {
        match limit {
            Limit::RequestRate => self.requests.as_ref(),
            Limit::ByteRate => self.bytes.as_ref(),
            Limit::LeaseRate => self.leases.as_ref(),
            Limit::Connections | Limit::Watchers | Limit::Leases => None,
        }
    }

    /// The limit that actually delays a call waiting on `limit`. Calls also queue on the request
    /// rate while the first of them is waiting on the byte rate.
    pub(super) fn bottleneck(&self, limit: Limit) -> Limit {
        let lacks_bytes = self.bytes.as_ref().is_some_and(|rate| rate.take_within(0.0, 0.0) > 0.0);
        if limit == Limit::RequestRate && lacks_bytes { Limit::ByteRate } else { limit }
    }

    /// Whether all of the budget's token buckets are full, as in a new budget.
    pub(super) fn is_replenished(&self) -> bool {
        Limit::ALL.into_iter().filter_map(|limit| self.bucket_for(limit)).all(TokenBucket::is_full)
    }

    /// Acquires one unit of `resource` if the limit allows it.
    pub(super) fn try_add(&self, resource: Resource) -> bool {
        let limit = match resource {
            Resource::Connections => self.rule.connections,
            Resource::Watchers => self.rule.watchers,
            Resource::Leases => self.rule.leases,
        };
        let add = |held| limit.is_none_or(|limit| held < limit.0).then_some(held + 1);
        self.held[resource as usize].try_update(Relaxed, Relaxed, add).is_ok()
    }

    pub(super) fn add(&self, resource: Resource, count: u64) {
        self.held[resource as usize].fetch_add(count, Relaxed);
    }

    pub(super) fn remove(&self, resource: Resource, count: u64) {
        self.held[resource as usize].fetch_sub(count, Relaxed);
    }
}
