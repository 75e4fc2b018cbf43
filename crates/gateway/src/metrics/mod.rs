//! `/metrics`: Prometheus' text format with etcd's names. These are the metrics of all hosts.
//!
//! Dashboards and alerts for etcd read these, so a metric has etcd's name only if its value has the
//! same meaning. There is no registry: the numbers are kept where they are counted, and read for
//! each request. Metrics for parts of etcd that Coracle lacks (phases of a bbolt commit, `.snap`
//! files, the v2 store) are present with the value for "never happened". Go's own families (`go_*`)
//! are absent: there is no Go runtime, and etcd's dashboards do not use them.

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

pub use self::calls::{Counters, Handling, Rpc, write as write_calls};
pub use self::client_versions::ClientVersions;
pub use self::network::PeerCounts;
pub use self::page::{Page, Time};
use crate::health::HealthCounters;
use crate::pages::content;

/// The data for the page.
pub struct Sources<'a> {
    pub node: &'a Node,
    pub health: &'a HealthCounters,
    /// All RPCs that the host serves.
    pub rpcs: Vec<Rpc<'a>>,
    pub client_versions: &'a ClientVersions,
    /// The traffic with a member, given its ID.
    pub peer_counts: &'a dyn Fn(u64) -> PeerCounts,
    /// `--metrics=extensive`
    pub extensive: bool,
    /// How many times this page was requested.
    pub scrapes: &'a AtomicU64,
}

/// Writes the metrics that all hosts have.
pub fn write(page: &mut Page, sources: &Sources<'_>) {
    let node = sources.node;
    let (info, meters) = (node.info(), node.meters());
    server::write(page, &info, meters);
    server::cluster_version(page, node.reporter().cluster_version());
    storage::write(page, &info, meters);
    storage::self_healing(page, &node.platform().journal());
    storage::comparison(page, &node.reporter().standing());
    network::write(page, node, sources.peer_counts);
    health(page, sources.health);
    calls::write(page, &sources.rpcs, sources.client_versions, sources.extensive);
    scrapes(page, sources.scrapes);
}

/// The finished page.
pub fn answer(page: Page) -> Response<Bytes> {
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    content(content_type, page.into_text())
}

fn health(page: &mut Page, counters: &HealthCounters) {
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
        let good = u64::from(counters.good.load(Ordering::Relaxed));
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

/// The counters that Prometheus' Go library adds about this page, which cannot fail here.
fn scrapes(page: &mut Page, scrapes: &AtomicU64) {
    let name = "promhttp_metric_handler_requests_in_flight";
    page.gauge(name, 1, "Scrapes currently being served.");
    let name = "promhttp_metric_handler_requests_total";
    page.family(name, "counter", "Scrapes by HTTP status code.");
    let answered = scrapes.fetch_add(1, Ordering::Relaxed);
    for (code, count) in [("200", answered), ("500", 0), ("503", 0)] {
        page.sample(name, &[("code", code)], count);
    }
}
