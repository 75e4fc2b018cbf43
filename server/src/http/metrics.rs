//! `/metrics`: the metrics common to all hosts ([`coracle_gateway::metrics`]), plus those specific
//! to the native server: its process, its feature gates, and send latencies on watch streams.

use bytes::Bytes;
use coracle_api::console::RecoveryDryRuns;
use coracle_gateway::metrics::{self, ClockMode, MetricsPage};
use http::Response;

use super::HttpService;
use crate::activity::CallCounters;
use crate::config::gates::FeatureGates;
use crate::platform::NativePlatform;
use crate::rpc::WatchSendMetrics;
use crate::system::process::ProcessStats;

pub(super) fn metrics(service: &HttpService) -> Response<Bytes> {
    let HttpService { member, router, .. } = service;
    let mut page = MetricsPage::new(ClockMode::Running);
    let traffic = NativePlatform::from_node(member).traffic();
    let shared = metrics::MetricSources {
        node: member,
        health: &service.health,
        rpcs: router.rpcs(),
        client_versions: router.client_versions(),
        peer_counts: &|id| traffic.counts(id),
        extensive: service.extensive_metrics,
        scrapes: &service.scrapes,
    };
    metrics::write(&mut page, &shared);
    write_features(&mut page, &service.gates);
    service.certificate_expiries.metrics(&mut page);
    service.backup.metrics(&mut page);
    service.standby.metrics(&mut page, member);
    write_dry_runs(&mut page, &service.dry_runs.lock());
    service.audit.metrics(&mut page);
    service.callers.metrics(&mut page);
    write_watch_sends(&mut page, router.watch_send_metrics());
    write_process_stats(&mut page, &ProcessStats::read());
    metrics::into_response(page)
}

fn write_features(page: &mut MetricsPage, gates: &FeatureGates) {
    let name = "etcd_server_feature_enabled";
    page.family(name, "gauge", "Whether a feature gate is enabled.");
    for (gate, enabled) in gates.list() {
        let labels = [("name", gate.name), ("stage", gate.stage.label())];
        page.sample(name, &labels, u64::from(enabled));
    }
}

fn write_dry_runs(page: &mut MetricsPage, failures: &RecoveryDryRuns) {
    let name = "coracle_dry_run_failing";
    page.family(name, "gauge", "Whether --join or --start-from-backup would fail after data loss.");
    for (check, failure) in [("join", &failures.join), ("backup", &failures.backup)] {
        page.sample(name, &[("check", check)], u64::from(failure.is_some()));
    }
}

fn write_watch_sends(page: &mut MetricsPage, sends: &WatchSendMetrics) {
    for (name, distribution, help) in [
        (
            "watch_stream_duration_seconds",
            &sends.events,
            "Time spent sending watch responses with events.",
        ),
        (
            "watch_stream_duration_per_event_seconds",
            &sends.per_event,
            "Time spent sending watch responses, per event.",
        ),
        (
            "control_stream_duration_seconds",
            &sends.control,
            "Time spent sending watch control responses.",
        ),
        (
            "progress_duration_seconds",
            &sends.progress,
            "Time spent sending watch progress notifications.",
        ),
    ] {
        let name = format!("etcd_debugging_server_watch_send_loop_{name}");
        page.duration_histogram(&name, &distribution.histogram(), help);
    }
}

fn write_process_stats(page: &mut MetricsPage, process: &ProcessStats) {
    let cpu = process.cpu_time.as_secs_f64();
    page.counter("process_cpu_seconds_total", cpu, "User and system CPU time spent in seconds.");
    for (name, value, help) in [
        ("process_max_fds", process.max_fds, "Maximum number of open file descriptors."),
        ("process_open_fds", process.open_fds, "Number of open file descriptors."),
        ("process_resident_memory_bytes", process.resident_bytes, "Resident memory in bytes."),
        ("process_virtual_memory_bytes", process.virtual_bytes, "Virtual memory in bytes."),
        (
            "process_virtual_memory_max_bytes",
            process.virtual_max_bytes,
            "Virtual memory limit in bytes.",
        ),
        (
            "process_start_time_seconds",
            process.start_seconds,
            "Process start time, in Unix seconds.",
        ),
        ("os_fd_used", process.open_fds, "The number of used file descriptors."),
        ("os_fd_limit", process.max_fds, "The file descriptor limit."),
    ] {
        page.gauge(name, value, help);
    }
}

/// Writes the metrics about this process.
pub(crate) fn write_process(page: &mut MetricsPage) {
    write_process_stats(page, &ProcessStats::read());
}
