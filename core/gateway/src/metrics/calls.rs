//! `grpc_server_*` and other metrics about client calls.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coracle_core::metrics::Histogram;

use super::client_versions::ClientVersions;
use super::page::MetricsPage;

/// gRPC codes by number, as go-grpc-prometheus names them.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Upper bounds of [`LatencyHistogram`]'s buckets in seconds: the defaults of Prometheus'
/// libraries.
const LATENCY_BOUNDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// An RPC with its counters.
pub struct RpcMetrics<'a> {
    /// The service name, with its package: `etcdserverpb.KV`.
    pub service: &'static str,
    pub name: &'static str,
    /// `unary`, `client_stream`, `server_stream` or `bidi_stream`.
    pub kind: &'static str,
    pub counters: &'a RpcCounters,
}

/// The counters of one RPC.
#[derive(Default)]
pub struct RpcCounters {
    pub started: AtomicU64,
    /// Finished calls by gRPC code; 0 is OK.
    pub handled: [AtomicU64; CODES.len()],
    pub received_messages: AtomicU64,
    pub sent_messages: AtomicU64,
    /// Total bytes of the messages received and sent.
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
    /// Latency histograms: failed calls at index 0, successful calls at index 1.
    pub latency: [LatencyHistogram; 2],
    /// Stream messages that could not be read, and streams that ended without a status.
    pub receive_failures: AtomicU64,
    pub send_failures: AtomicU64,
}

impl RpcCounters {
    pub fn count_received(&self, bytes: usize) {
        self.received_messages.fetch_add(1, Ordering::Relaxed);
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn count_sent(&self, bytes: usize) {
        self.sent_messages.fetch_add(1, Ordering::Relaxed);
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts a call that completed with this gRPC code.
    pub fn count_handled(&self, code: usize) {
        if let Some(counter) = self.handled.get(code) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// A histogram of call latencies.
#[derive(Default)]
pub struct LatencyHistogram {
    /// Counts per bucket, not cumulative.
    buckets: [AtomicU64; LATENCY_BOUNDS.len()],
    count: AtomicU64,
    sum_nanos: AtomicU64,
}

impl LatencyHistogram {
    pub fn observe(&self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        let bucket = LATENCY_BOUNDS.iter().position(|bound| seconds <= *bound);
        if let Some(bucket) = bucket {
            self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        self.sum_nanos.fetch_add(nanos, Ordering::Relaxed);
    }
}

/// Writes the metrics about calls.
pub fn write(
    page: &mut MetricsPage,
    rpcs: &[RpcMetrics<'_>],
    versions: &ClientVersions,
    extensive: bool,
) {
    let total = |counter: fn(&RpcCounters) -> &AtomicU64| -> u64 {
        rpcs.iter().map(|rpc| load_counter(counter(rpc.counters))).sum()
    };
    page.counter(
        "etcd_network_client_grpc_received_bytes_total",
        total(|counters| &counters.received_bytes),
        "Bytes of messages received from clients.",
    );
    page.counter(
        "etcd_network_client_grpc_sent_bytes_total",
        total(|counters| &counters.sent_bytes),
        "Bytes of messages sent to clients.",
    );
    write_client_versions(page, versions);
    for (name, help, counter) in [
        (
            "started",
            "RPCs started.",
            (|counters| &counters.started) as fn(&RpcCounters) -> &AtomicU64,
        ),
        ("msg_received", "Messages received.", |counters| &counters.received_messages),
        ("msg_sent", "Messages sent.", |counters| &counters.sent_messages),
    ] {
        let name = format!("grpc_server_{name}_total");
        page.family(&name, "counter", help);
        for rpc in rpcs {
            page.sample(&name, &labels(rpc), load_counter(counter(rpc.counters)));
        }
    }
    write_handled_total(page, rpcs);
    if page.can_measure_durations() {
        write_request_durations(page, rpcs);
        if extensive {
            write_handling_seconds(page, rpcs);
        }
    }
    write_stream_failures(page, rpcs);
}

fn write_client_versions(page: &mut MetricsPage, versions: &ClientVersions) {
    let name = "etcd_server_client_requests_total";
    page.family(name, "counter", "Client requests by API version.");
    for (kind, version, count) in versions.list() {
        page.sample(name, &[("client_api_version", &version), ("type", kind)], count);
    }
}

fn write_handled_total(page: &mut MetricsPage, rpcs: &[RpcMetrics<'_>]) {
    let name = "grpc_server_handled_total";
    page.family(name, "counter", "RPCs completed, successfully or not.");
    for rpc in rpcs {
        for (code, handled) in CODES.iter().zip(&rpc.counters.handled) {
            // Also write zero samples for codes that have not occurred; otherwise Prometheus'
            // `rate()` would miss the first failure.
            let [method, service, kind] = labels(rpc);
            page.sample(
                name,
                &[("grpc_code", *code), method, service, kind],
                load_counter(handled),
            );
        }
    }
}

fn write_handling_seconds(page: &mut MetricsPage, rpcs: &[RpcMetrics<'_>]) {
    let name = "grpc_server_handling_seconds";
    page.family(name, "histogram", "RPC latency.");
    for rpc in rpcs {
        let both: Vec<_> = rpc.counters.latency.iter().collect();
        page.histogram_samples(name, &labels(rpc), &merge_cumulative(&both));
    }
}

/// Writes the latency of unary calls, by method.
fn write_request_durations(page: &mut MetricsPage, rpcs: &[RpcMetrics<'_>]) {
    let name = "etcd_server_request_duration_seconds";
    page.family(name, "histogram", "Request latency.");
    for rpc in rpcs {
        let Some(request) = request_type(rpc) else { continue };
        for (success, handling) in ["false", "true"].into_iter().zip(&rpc.counters.latency) {
            let labels = [("success", success), ("type", &request[..])];
            page.histogram_samples(name, &labels, &merge_cumulative(&[handling]));
        }
    }
}

/// etcd's name for the requests of `rpc`; `None` if etcd does not measure them.
fn request_type(rpc: &RpcMetrics<'_>) -> Option<String> {
    match (rpc.service, rpc.name) {
        ("etcdserverpb.KV", "Compact") => Some("Compaction".to_owned()),
        ("etcdserverpb.KV", name) if rpc.kind == "unary" => Some(name.to_owned()),
        ("etcdserverpb.Lease", name @ ("LeaseGrant" | "LeaseRevoke")) => Some(name.to_owned()),
        ("etcdserverpb.Maintenance", name @ "Alarm") => Some(name.to_owned()),
        ("etcdserverpb.Auth", name) if name.starts_with("Auth") => Some(name.to_owned()),
        ("etcdserverpb.Auth", name) => Some(format!("Auth{name}")),
        _ => None,
    }
}

fn write_stream_failures(page: &mut MetricsPage, rpcs: &[RpcMetrics<'_>]) {
    let name = "etcd_network_server_stream_failures_total";
    page.family(name, "counter", "Failed streams.");
    for rpc in rpcs {
        let api = match rpc.name {
            "Watch" => "watch",
            "LeaseKeepAlive" => "lease-keepalive",
            _ => continue,
        };
        let counters = rpc.counters;
        for (kind, count) in
            [("receive", &counters.receive_failures), ("send", &counters.send_failures)]
        {
            page.sample(name, &[("API", api), ("Type", kind)], load_counter(count));
        }
    }
}

/// Merges several histograms into one with cumulative buckets.
fn merge_cumulative(histograms: &[&LatencyHistogram]) -> Histogram {
    let total = |counter: &dyn Fn(&LatencyHistogram) -> u64| -> u64 {
        histograms.iter().map(|handling| counter(handling)).sum()
    };
    let mut below = 0;
    let buckets = LATENCY_BOUNDS.iter().enumerate().map(|(index, bound)| {
        below += total(&|handling| load_counter(&handling.buckets[index]));
        (*bound, below)
    });
    let buckets = buckets.collect();
    let nanos = total(&|handling| load_counter(&handling.sum_nanos));
    Histogram {
        buckets,
        count: total(&|handling| load_counter(&handling.count)),
        sum: nanos as f64 / 1e9,
    }
}

fn labels(rpc: &RpcMetrics<'_>) -> [(&'static str, &'static str); 3] {
    [("grpc_method", rpc.name), ("grpc_service", rpc.service), ("grpc_type", rpc.kind)]
}

fn load_counter(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
