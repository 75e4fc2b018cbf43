//! What a chart shows: its metric, its series, and the members that are missing from them.

use std::collections::BTreeMap;

/// The metric that a chart shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    Requests,
    AllRequests,
    RequestsByKind,
    Traffic,
    Written,
    P99Latency,
    WriteLatency,
    ReadLatency,
    MaxLatency,
    SyncLatency,
    RoundTrip,
    Lag,
    Cpu,
    Memory,
    Size,
    LargestSize,
    Keys,
    Watchers,
    Connections,
    Leases,
}

#[derive(Debug, PartialEq)]
pub(crate) struct MissingMember {
    pub(crate) name: String,
    /// The time from which the member is missing. If `None`, it may be missing at any time.
    pub(crate) since_ms: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Series {
    pub(crate) name: String,
    /// The short name shown at the end of the line.
    pub(crate) label: String,
    /// Keyed by the start of the step. Steps in which nothing was measured have no entry.
    pub(crate) values: BTreeMap<u64, f64>,
    /// Why the member's values may be missing.
    pub(crate) missing_reason: Option<MissingReason>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissingReason {
    NoResponse,
    /// The member does not record this metric, because of its flags, or its stored history predates
    /// the metric.
    NotRecorded,
}

impl Series {
    pub(crate) fn max_value(&self) -> f64 {
        self.values.values().copied().fold(0.0, f64::max)
    }
}
