//! What the callers of one rule have used of its limits.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::rate::{BURST_SECONDS, Rate};
use super::rules::Rule;

/// What a caller holds until it gives it back.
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

/// A field of a rule.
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

/// What all limits have done since the member's start.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) enforced: Effects,
    pub(super) reported: Effects,
    /// The lines in the log since the last rotation of the callers' recent counts.
    pub(super) logged: AtomicU64,
}

#[derive(Default)]
pub(super) struct Effects {
    pub(super) delayed: AtomicU64,
    pub(super) refused: [AtomicU64; Limit::ALL.len()],
}

pub(super) struct Budget {
    pub(super) rule: Arc<Rule>,
    requests: Option<Rate>,
    bytes: Option<Rate>,
    leases: Option<Rate>,
    held: [AtomicU64; Resource::ALL.len()],
    /// The costs of the calls that wait for a rate.
    pub(super) waiting_bytes: AtomicU64,
    /// The size of the last list. The next one pays this in advance, because otherwise all waiting
    /// lists would begin before the first is charged.
    pub(super) list_bytes: AtomicU64,
    /// A list pays at least this in advance, because large ones may follow small ones.
    pub(super) least_list_bytes: u64,
    /// What other reads pay in advance.
    pub(super) read_bytes: AtomicU64,
}

impl Budget {
    pub(super) fn new(rule: Arc<Rule>) -> Budget {
        let bytes = rule.bytes_per_second.map(|it| Rate::new(it.0));
        let burst = bytes.as_ref().map_or(0.0, |rate| rate.per_second * BURST_SECONDS) as u64;
        Budget {
            requests: rule.requests_per_second.map(|it| Rate::new(it.0)),
            leases: rule.leases_per_second.map(|it| Rate::new(it.0)),
            bytes,
            rule,
            held: Default::default(),
            waiting_bytes: AtomicU64::new(0),
            list_bytes: burst.into(),
            least_list_bytes: (burst / 4).min(1 << 20),
            read_bytes: burst.into(),
        }
    }

    pub(super) fn rate(&self, limit: Limit) -> Option<&Rate> {
        match limit {
            Limit::RequestRate => self.requests.as_ref(),
            Limit::ByteRate => self.bytes.as_ref(),
            Limit::LeaseRate => self.leases.as_ref(),
            Limit::Connections | Limit::Watchers | Limit::Leases => None,
        }
    }

    /// The limit that holds up a call that waits for `limit`. Calls queue for the rate of requests
    /// also while the first of them waits for bytes.
    pub(super) fn scarcest(&self, limit: Limit) -> Limit {
        let lacks_bytes = self.bytes.as_ref().is_some_and(|rate| rate.take_within(0.0, 0.0) > 0.0);
        if limit == Limit::RequestRate && lacks_bytes { Limit::ByteRate } else { limit }
    }

    /// Whether its rates are as those of a new budget.
    pub(super) fn is_rested(&self) -> bool {
        Limit::ALL.into_iter().filter_map(|limit| self.rate(limit)).all(Rate::is_full)
    }

    /// Adds one if the limit allows it.
    pub(super) fn try_add(&self, resource: Resource) -> bool {
        let limit = match resource {
            Resource::Connections => self.rule.connections,
            Resource::Watchers => self.rule.watchers,
            Resource::Leases => self.rule.leases,
        };
        let add = |held| limit.is_none_or(|limit| held < limit.0).then_some(held + 1);
        self.held[resource as usize].fetch_update(Relaxed, Relaxed, add).is_ok()
    }

    pub(super) fn add(&self, resource: Resource, count: u64) {
        self.held[resource as usize].fetch_add(count, Relaxed);
    }

    pub(super) fn remove(&self, resource: Resource, count: u64) {
        self.held[resource as usize].fetch_sub(count, Relaxed);
    }
}
