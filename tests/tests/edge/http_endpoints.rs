//! Compares the HTTP endpoints (health checks, version, metrics) of an edge member with those of a
//! native one.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::edge::EdgeStore;
use coracle_tests::http::HttpClient;
use coracle_tests::side_by_side::FLAGS;
use http::Method;

/// Compares the status, headers and body of both responses.
async fn compare(clients: &mut [HttpClient; 2], method: Method, path: &str) -> Result<()> {
    let mut pages = Vec::new();
    for client in clients {
        let reply = client.send(method.clone(), path, &[], "").await?;
        let types = ["content-type", "allow", "x-content-type-options"];
        let headers = types.map(|name| reply.header(name).to_owned());
        pages.push((reply.status, headers, reply.text()));
    }
    ensure!(pages[0] == pages[1], "{method} {path}: {pages:#?}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn health_and_info_endpoints_match_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let native = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut clients = [HttpClient::new(&native.client_address(0)), store.client()];
    let corrupt = r#"{"action":"ACTIVATE","memberID":"5","alarm":"CORRUPT"}"#;
    for alarm in [None, Some(corrupt)] {
        if let Some(alarm) = alarm {
            for client in &mut clients {
                let reply = client.post("/v3/maintenance/alarm", alarm).await?;
                ensure!(reply.status.is_success(), "{}", reply.text());
            }
        }
        for path in [
            "/health",
            "/health?exclude=CORRUPT",
            "/livez",
            "/livez?verbose",
            "/livez/serializable_read",
            "/readyz",
            "/readyz?verbose",
            "/readyz?verbose&exclude=linearizable_read&exclude=data%5Fcorruption",
            "/readyz/data_corruption",
            "/readyz/nothing",
            "/version",
            "/openapi.json",
            "/nothing",
        ] {
            compare(&mut clients, Method::GET, path).await?;
        }
        for path in ["/health", "/readyz", "/version", "/openapi.json"] {
            compare(&mut clients, Method::POST, path).await?;
        }
    }
    Ok(())
}

/// Metrics that are missing at the edge: a prefix or suffix of the name, and the reason.
const UNAVAILABLE_METRICS: [(&str, &str); 15] = [
    ("coracle_audit_", "the edge has no audit log"),
    ("coracle_dry_run_", "a store at the edge neither joins nor starts from a backup"),
    ("coracle_client_connection", "the platform holds the connections"),
    ("coracle_limits_", "the edge has no limits file"),
    ("_duration_seconds", "the platform's clock stands still during computations"),
    ("_duration_per_event_seconds", "the same"),
    ("_duration_milliseconds", "the same"),
    ("etcd_server_slow_apply_total", "the same"),
    ("etcd_server_feature_enabled", "a store at the edge has no feature gates"),
    ("process_cpu_seconds_total", "unknown to an object"),
    ("process_virtual_memory_bytes", "there is one kind of memory"),
    ("process_virtual_memory_max_bytes", "the same"),
    ("_fds", "an object has no files"),
    ("os_fd_", "the same"),
    ("coracle_disk_free_bytes", "the platform does not tell an object its free space"),
];

/// Metrics that must have the same values on both hosts after the same requests.
const COMPARED_METRICS: [&str; 24] = [
    "etcd_cluster_version",
    "etcd_debugging_lease_granted_total",
    "etcd_debugging_lease_revoked_total",
    "etcd_debugging_lease_ttl_total",
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_db_compaction_keys_total",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "etcd_debugging_mvcc_watcher_total",
    "etcd_mvcc_delete_total",
    "etcd_mvcc_put_total",
    "etcd_mvcc_range_total",
    "etcd_mvcc_txn_total",
    "etcd_server_client_requests_total",
    "etcd_server_has_leader",
    "etcd_server_healthcheck",
    "etcd_server_is_leader",
    "etcd_server_is_learner",
    "etcd_server_quota_backend_bytes",
    "etcd_server_version",
    "grpc_server_handled_total",
    "grpc_server_msg_received_total",
    "grpc_server_msg_sent_total",
];

/// Groups the samples of a `/metrics` response by metric family.
fn metric_families(page: &str) -> BTreeMap<String, Vec<String>> {
    let mut metric_families: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut current = String::new();
    for line in page.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            declared.clone_into(&mut current);
            metric_families.entry(current.clone()).or_default();
        } else if !line.starts_with('#') {
            metric_families.entry(current.clone()).or_default().push(line.to_owned());
        }
    }
    metric_families
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn metrics_equal_those_of_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let flags = [&FLAGS[..], &["--quota-backend-bytes=209715200"]].concat();
    let native = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let mut pages = Vec::new();
    for address in [native.client_address(0), store.address()] {
        let mut client = HttpClient::new(&address);
        for (path, request) in [
            ("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#),
            ("/v3/kv/put", r#"{"key":"YQ==","value":"Mg=="}"#),
            ("/v3/kv/put", r#"{"key":"YQ==","lease":99}"#),
            ("/v3/kv/range", r#"{"key":"YQ=="}"#),
            ("/v3/kv/txn", r#"{"success":[{"request_put":{"key":"Yg=="}}]}"#),
            ("/v3/kv/deleterange", r#"{"key":"Yg=="}"#),
            ("/v3/lease/grant", r#"{"TTL":60,"ID":5}"#),
            ("/v3/lease/keepalive", r#"{"ID":5}"#),
            ("/v3/lease/revoke", r#"{"ID":5}"#),
            ("/v3/kv/compaction", r#"{"revision":4,"physical":true}"#),
        ] {
            client.post(path, request).await?;
        }
        pages.push(metric_families(&client.get("/metrics").await?.text()));
    }
    let is_expected_at_edge = |family: &str| {
        let name = family.split(' ').next().unwrap_or_default();
        let mut absent = UNAVAILABLE_METRICS.iter();
        // Network duration metrics do exist at the edge, because the platform's clock advances
        // while a member waits for a peer.
        name.starts_with("etcd_network_")
            || !absent.any(|(part, _)| name.starts_with(part) || name.ends_with(part))
    };
    let missing: Vec<_> = pages[0]
        .keys()
        .filter(|family| is_expected_at_edge(family) && !pages[1].contains_key(*family))
        .collect();
    ensure!(missing.is_empty(), "missing at the edge: {missing:#?}");
    let unknown: Vec<_> =
        pages[1].keys().filter(|family| !pages[0].contains_key(*family)).collect();
    ensure!(unknown == ["coracle_memory_live_bytes gauge"], "only at the edge: {unknown:#?}");
    for name in COMPARED_METRICS {
        let found = pages[1].iter().find(|(family, _)| family.starts_with(&format!("{name} ")));
        let (family, samples) = found.with_context(|| format!("{name} is on neither page"))?;
        ensure!(samples.is_empty() == pages[0][family].is_empty(), "{name} is empty on one page");
        for sample in samples {
            ensure!(pages[0][family].contains(sample), "{sample}, not {:#?}", pages[0][family]);
        }
    }
    Ok(())
}
