//! `/metrics`: Prometheus' text format with etcd's names. These metrics are common to all hosts.
//!
//! Dashboards and alerts for etcd read these metrics, so a metric has etcd's name only if its value
//! has the same meaning. There is no registry: the numbers are kept where they are counted, and
//! read on each scrape. Metrics for parts of etcd that Coracle lacks (phases of a bbolt commit,
//! `.snap` files, the v2 store) are present with the value for "never happened". Go's own families
//! (`go_*`) are absent: there is no Go runtime, and etcd's dashboards do not use them.

mod calls;
mod client_versions;
mod network;
mod page;
mod server;
mod storage;

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use coracle_core::node::Node;
use http::{HeaderValue, Response};

pub use self::calls::{LatencyHistogram, RpcCounters, RpcMetrics, write as write_calls};
pub use self::client_versions::ClientVersions;
pub use self::network::PeerCounts;
pub use self::page::{ClockMode, MetricsPage};
use crate::health::HealthCounters;
use crate::responses::ok_response;

/// The data from which `/metrics` is rendered.
pub struct MetricSources<'a> {
    pub node: &'a Node,
    pub health: &'a HealthCounters,
    /// All RPCs that the host serves.
    pub rpcs: Vec<RpcMetrics<'a>>,
    pub client_versions: &'a ClientVersions,
    /// Returns the traffic counters for a peer, given its ID.
    pub peer_counts: &'a dyn Fn(u64) -> PeerCounts,
    /// Whether `--metrics=extensive` is set.
    pub extensive: bool,
    /// Number of `/metrics` requests so far.
    pub scrapes: &'a AtomicU64,
}

/// Writes the metrics that all hosts have.
pub fn write(page: &mut MetricsPage, sources: &MetricSources<'_>) {
    let node = sources.node;
    let (info, meters) = (node.info(), node.metrics());
    server::write(page, &info, meters);
    server::write_cluster_version(page, node.reporter().cluster_version());
    storage::write(page, &info, meters);
    storage::write_self_healing(page, &node.platform().journal());
    storage::write_divergence(page, &node.reporter().divergence_status());
    network::write(page, node, sources.peer_counts);
    write_health(page, sources.health);
    calls::write(page, &sources.rpcs, sources.client_versions, sources.extensive);
    write_scrape_counters(page, sources.scrapes);
}

/// Converts the rendered page to an HTTP response.
pub fn into_response(page: MetricsPage) -> Response<Bytes> {
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    ok_response(content_type, page.into_text())
}

fn write_health(page: &mut MetricsPage, counters: &HealthCounters) {
    let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    for (name, value, help) in [
        ("health_success", &counters.successes, "Successful /health checks."),
        ("health_failures", &counters.failures, "Failed /health checks."),
    ] {
        page.counter(&format!("etcd_server_{name}"), read(value), help);
    }
    let name = "etcd_server_healthcheck";
    page.family(name, "gauge", "Latest result of each /livez and /readyz check.");
    for (probe, check, counters) in counters.checks() {
        let good = u64::from(counters.last_passed.load(Ordering::Relaxed));
        page.sample(name, &[("name", check), ("type", probe)], good);
    }
    let name = "etcd_server_healthchecks_total";
    page.family(name, "counter", "Results of /livez and /readyz checks.");
    for (probe, check, counters) in counters.checks() {
        for (status, count) in [("success", &counters.successes), ("error", &counters.failures)] {
            let labels = [("name", check), ("status", status), ("type", probe)];
            page.sample(name, &labels, read(count));
        }
    }
}

/// Writes the scrape counters that Prometheus' Go library adds. Scrapes cannot fail here.
fn write_scrape_counters(page: &mut MetricsPage, scrapes: &AtomicU64) {
    let name = "promhttp_metric_handler_requests_in_flight";
    page.gauge(name, 1, "Scrapes currently being served.");
    let name = "promhttp_metric_handler_requests_total";
    page.family(name, "counter", "Scrapes by HTTP status code.");
    let served = scrapes.fetch_add(1, Ordering::Relaxed);
    for (code, count) in [("200", served), ("500", 0), ("503", 0)] {
        page.sample(name, &[("code", code)], count);
    }
}
