//! Checks `/metrics` after some load: which metric families exist and, for those that etcd also
//! has, their types, labels and buckets.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::http::HttpClient;
use coracle_tests::member::Member;
use coracle_tests::side_by_side::FLAGS;
use coracle_tests::subprocess::free_port;
use coracle_tests::wait::eventually_async;

/// The metric families that Coracle must export, grouped by name prefix.
#[rustfmt::skip] // Formatted by hand to keep the list compact.
const REQUIRED_FAMILIES: &[(&str, &[&str])] = &[
    ("etcd_server_", &[
        "has_leader", "is_leader", "is_learner", "id", "version", "go_version",
        "leader_changes_seen_total", "heartbeat_send_failures_total", "slow_apply_total",
        "slow_read_indexes_total", "read_indexes_failed_total", "proposals_committed_total",
        "proposals_applied_total", "proposals_pending", "proposals_failed_total",
        "quota_backend_bytes", "client_requests_total", "health_success", "health_failures",
        "healthcheck", "healthchecks_total", "apply_duration_seconds", "range_duration_seconds",
        "request_duration_seconds", "snapshot_apply_in_progress_total",
        "learner_promote_successes", "learner_promote_failures", "feature_enabled",
    ]),
    ("etcd_", &["cluster_version"]),
    ("etcd_disk_", &[
        "wal_fsync_duration_seconds", "wal_write_duration_seconds", "wal_write_bytes_total",
        "backend_commit_duration_seconds", "backend_snapshot_duration_seconds",
        "backend_defrag_duration_seconds", "defrag_inflight",
    ]),
    ("etcd_mvcc_", &[
        "db_total_size_in_bytes", "db_total_size_in_use_in_bytes", "db_open_read_transactions",
        "range_total", "put_total", "delete_total", "txn_total", "hash_duration_seconds",
        "hash_rev_duration_seconds",
    ]),
    ("etcd_network_", &[
        "peer_round_trip_time_seconds", "peer_sent_bytes_total", "peer_received_bytes_total",
        "peer_sent_failures_total", "peer_received_failures_total", "active_peers", "known_peers",
        "disconnected_peers_total", "client_grpc_sent_bytes_total",
        "client_grpc_received_bytes_total", "snapshot_send_success", "snapshot_send_failures",
        "snapshot_send_inflights_total", "snapshot_send_total_duration_seconds",
        "snapshot_receive_success", "snapshot_receive_failures",
        "snapshot_receive_inflights_total", "snapshot_receive_total_duration_seconds",
        "server_stream_failures_total",
    ]),
    ("etcd_snap_", &[
        "fsync_duration_seconds", "db_fsync_duration_seconds", "db_save_total_duration_seconds",
    ]),
    ("etcd_debugging_mvcc_", &[
        "keys_total", "watcher_total", "watch_stream_total", "slow_watcher_total",
        "pending_events_total", "events_total", "current_revision", "compact_revision",
        "db_compaction_keys_total", "db_compaction_total_duration_milliseconds",
        "db_compaction_pause_duration_milliseconds", "db_compaction_last",
        "index_compaction_pause_duration_milliseconds", "total_put_size_in_bytes",
    ]),
    ("etcd_debugging_", &[
        "lease_granted_total", "lease_revoked_total", "lease_renewed_total", "lease_ttl_total",
        "server_lease_expired_total", "server_alarms", "auth_revision",
        "disk_backend_commit_rebalance_duration_seconds",
        "disk_backend_commit_spill_duration_seconds",
        "disk_backend_commit_write_duration_seconds", "snap_save_total_duration_seconds",
        "snap_save_marshalling_duration_seconds", "store_expires_total", "store_reads_total",
        "store_writes_total", "store_watch_requests_total", "store_watchers",
        "server_watch_send_loop_watch_stream_duration_seconds",
        "server_watch_send_loop_watch_stream_duration_per_event_seconds",
        "server_watch_send_loop_control_stream_duration_seconds",
        "server_watch_send_loop_progress_duration_seconds",
    ]),
    ("grpc_server_", &[
        "started_total", "handled_total", "msg_received_total", "msg_sent_total",
        "handling_seconds",
    ]),
    ("process_", &[
        "resident_memory_bytes", "virtual_memory_bytes", "virtual_memory_max_bytes",
        "cpu_seconds_total", "open_fds", "max_fds", "start_time_seconds",
    ]),
    ("", &["os_fd_used", "os_fd_limit", "promhttp_metric_handler_requests_total",
        "promhttp_metric_handler_requests_in_flight"]),
];

/// The selectors in etcd's public alert rules and dashboard, without the labels that Prometheus
/// adds. If a selected metric does not exist, the alert never fires.
const ALERT_SELECTORS: &[&str] = &[
    "etcd_network_peer_sent_failures_total",
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "grpc_server_handled_total",
    "grpc_server_handled_total{grpc_type=\"unary\"}",
    "grpc_server_handled_total{grpc_code=\"FailedPrecondition\"}",
    "grpc_server_handled_total{grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"}",
    "grpc_server_handled_total{grpc_service=\"etcdserverpb.Lease\",grpc_type=\"bidi_stream\"}",
    "grpc_server_started_total{grpc_type=\"unary\"}",
    "grpc_server_started_total{grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"}",
    "grpc_server_started_total{grpc_service=\"etcdserverpb.Lease\",grpc_type=\"bidi_stream\"}",
    "grpc_server_handling_seconds_bucket{grpc_method=\"Put\",grpc_type=\"unary\"}",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_server_proposals_failed_total",
    "etcd_server_proposals_pending",
    "etcd_server_proposals_committed_total",
    "etcd_server_proposals_applied_total",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_server_quota_backend_bytes",
    "process_resident_memory_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_peer_sent_bytes_total",
];

/// Whether the `/metrics` output `page` contains a sample that matches `selector` (a metric name
/// with optional labels).
fn has_matching_sample(page: &str, selector: &str) -> bool {
    let (name, labels) = selector.split_once('{').unwrap_or((selector, ""));
    let labels: Vec<&str> =
        labels.trim_end_matches('}').split(',').filter(|label| !label.is_empty()).collect();
    page.lines().any(|line| {
        let series = line.split_once([' ', '{']).map_or(line, |(series, _)| series);
        series == name && labels.iter().all(|label| line.contains(label))
    })
}

/// Prefixes of the etcd metrics that Coracle does not export: those of the Go runtime and the gRPC
/// proxy.
const ETCD_ONLY_PREFIXES: [&str; 2] = ["go_", "etcd_grpc_proxy_"];

/// A metric family parsed from `/metrics`.
#[derive(Debug, Default)]
struct MetricFamily {
    kind: String,
    /// The names of the labels, except `le`.
    labels: BTreeSet<String>,
    /// The histogram bucket bounds (the values of the `le` label).
    bounds: BTreeSet<String>,
    samples: usize,
    /// The sum of the sample values; for a histogram, the sum of its `_count` samples.
    total: f64,
}

fn parse(page: &str) -> Result<BTreeMap<String, MetricFamily>> {
    let mut families: BTreeMap<String, MetricFamily> = BTreeMap::new();
    let mut current = String::new();
    for line in page.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            let (name, kind) = declared.split_once(' ').context("a name and a type")?;
            ensure!(!families.contains_key(name), "{name} is declared twice");
            current = name.to_owned();
            families.entry(current.clone()).or_default().kind = kind.to_owned();
        }
        if line.starts_with('#') {
            continue;
        }
        let (series, value) = line.rsplit_once(' ').with_context(|| line.to_owned())?;
        let value: f64 = value.parse().with_context(|| line.to_owned())?;
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        let suffix = name.strip_prefix(&current).with_context(|| format!("{line} is homeless"))?;
        let family = families.get_mut(&current).context("declared")?;
        let has_parts = ["histogram", "summary"].contains(&family.kind.as_str());
        ensure!(suffix.is_empty() || has_parts, "{line}");
        family.samples += 1;
        if suffix.is_empty() || suffix == "_count" {
            family.total += value;
        }
        for label in labels.trim_end_matches('}').split(',').filter(|label| !label.is_empty()) {
            let (key, value) = label.split_once('=').with_context(|| line.to_owned())?;
            if key != "le" {
                family.labels.insert(key.to_owned());
                continue;
            }
            let bound: f64 = value.trim_matches('"').replace("+Inf", "inf").parse()?;
            family.bounds.insert(bound.to_string());
        }
    }
    Ok(families)
}

/// Makes calls that affect every metric.
async fn generate_load(client: &mut HttpClient) -> Result<()> {
    let mut watch = client.post_stream("/v3/watch").await?;
    watch.send(r#"{"create_request":{"key":"YQ=="}}"#).await?;
    watch.close_send();
    watch.next_json_line().await?;
    for (path, request) in [
        ("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#),
        ("/v3/kv/put", r#"{"key":"YQ==","value":"Mg=="}"#),
        ("/v3/kv/range", r#"{"key":"YQ=="}"#),
        ("/v3/kv/txn", r#"{"success":[{"request_put":{"key":"Yg=="}}]}"#),
        ("/v3/kv/deleterange", r#"{"key":"Yg=="}"#),
        ("/v3/lease/grant", r#"{"TTL":60,"ID":5}"#),
        ("/v3/lease/keepalive", r#"{"ID":5}"#),
        ("/v3/lease/revoke", r#"{"ID":5}"#),
        ("/v3/kv/compaction", r#"{"revision":4,"physical":true}"#),
        ("/v3/maintenance/hash", "{}"),
        ("/v3/maintenance/hashkv", "{}"),
        ("/v3/maintenance/snapshot", "{}"),
        ("/v3/maintenance/defragment", "{}"),
        ("/v3/maintenance/alarm", r#"{"action":"ACTIVATE","memberID":"5","alarm":"NOSPACE"}"#),
    ] {
        let reply = client.post(path, request).await?;
        ensure!(reply.status.is_success(), "{path}: {}", reply.text());
    }
    watch.next_json_line().await?;
    client.get("/health").await?;
    client.get("/readyz").await?;
    Ok(())
}

#[tokio::test]
async fn met_01_required_metric_families_exist_and_change_under_load() -> Result<()> {
    let flags = [&FLAGS[..], &["--metrics=extensive"]].concat();
    let cluster = Cluster::start_with(ServerKind::Coracle, 3, &flags)?;
    let mut pages = Vec::new();
    for member in 0..3 {
        let mut client = HttpClient::new(&cluster.client_address(member));
        if member == 0 {
            generate_load(&mut client).await?;
        }
        // The backend commits asynchronously, so poll.
        let page = eventually_async("a commit of the backend", async || {
            let page = parse(&client.get("/metrics").await?.text())?;
            Ok((page["etcd_disk_backend_commit_duration_seconds"].total > 0.0).then_some(page))
        });
        pages.push(page.await?);
    }
    let names = REQUIRED_FAMILIES
        .iter()
        .flat_map(|(prefix, names)| names.iter().map(move |name| format!("{prefix}{name}")));
    let missing: Vec<_> =
        names.filter(|name| pages[0].get(name).is_none_or(|family| family.samples == 0)).collect();
    ensure!(missing.is_empty(), "no samples of {missing:?}");
    // The load must have changed these metrics.
    for name in [
        "etcd_server_apply_duration_seconds",
        "etcd_server_range_duration_seconds",
        "etcd_server_request_duration_seconds",
        "etcd_server_client_requests_total",
        "etcd_disk_wal_fsync_duration_seconds",
        "etcd_disk_wal_write_duration_seconds",
        "etcd_disk_backend_commit_duration_seconds",
        "etcd_disk_backend_snapshot_duration_seconds",
        "etcd_disk_backend_defrag_duration_seconds",
        "etcd_mvcc_hash_duration_seconds",
        "etcd_mvcc_hash_rev_duration_seconds",
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "etcd_debugging_mvcc_db_compaction_last",
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "etcd_debugging_mvcc_events_total",
        "etcd_debugging_lease_granted_total",
        "etcd_debugging_lease_revoked_total",
        "etcd_debugging_lease_ttl_total",
        "etcd_debugging_server_alarms",
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
        "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
        "etcd_network_peer_received_bytes_total",
        "etcd_network_peer_sent_bytes_total",
        "grpc_server_handling_seconds",
    ] {
        ensure!(pages[0][name].total > 0.0, "{name} is 0");
    }
    // Only leaders change these metrics.
    for name in ["etcd_network_peer_round_trip_time_seconds", "etcd_debugging_lease_renewed_total"]
    {
        ensure!(pages.iter().any(|page| page[name].total > 0.0), "{name} is 0 everywhere");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn met_01_types_labels_and_buckets_match_etcd() -> Result<()> {
    let mut pages = Vec::new();
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start_with(kind, 3, &FLAGS)?;
        let mut client = HttpClient::new(&cluster.client_address(0));
        client.post("/v3/kv/put", r#"{"key":"YQ=="}"#).await?;
        pages.push(parse(&client.get("/metrics").await?.text())?);
    }
    ensure!(!pages[0].is_empty(), "etcd's page has no metrics");
    let mut differences = Vec::new();
    for (name, expected) in &pages[0] {
        if ETCD_ONLY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            continue;
        }
        let Some(actual) = pages[1].get(name) else {
            differences.push(format!("{name} is missing"));
            continue;
        };
        let same = expected.kind == actual.kind
            && expected.labels == actual.labels
            && (expected.bounds.is_empty() || expected.bounds == actual.bounds);
        if !same {
            differences.push(format!("{name}\n  etcd    {expected:?}\n  coracle {actual:?}"));
        }
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    Ok(())
}

/// Metrics that the same calls must increase by the same amount as in etcd. Each etcd member counts
/// the operations that it applies, including those in transactions, and the reads that it serves.
const COMPARED_METRICS: &[&str] = &[
    "etcd_mvcc_put_total",
    "etcd_mvcc_delete_total",
    "etcd_mvcc_range_total",
    "etcd_mvcc_txn_total",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_lease_granted_total",
    "etcd_debugging_lease_revoked_total",
    "grpc_server_handled_total",
    "etcd_server_client_requests_total",
    "etcd_network_active_peers",
];

#[tokio::test]
#[ignore = "needs etcd"]
async fn met_01_the_same_calls_increase_counters_as_in_etcd() -> Result<()> {
    let (etcd, coracle) =
        tokio::try_join!(metric_deltas(ServerKind::Etcd), metric_deltas(ServerKind::Coracle))?;
    for (member, (expected, found)) in etcd.iter().zip(&coracle).enumerate() {
        for (name, expected, found) in
            COMPARED_METRICS.iter().zip(expected).zip(found).map(|((name, a), b)| (name, a, b))
        {
            ensure!(expected == found, "{name} of member {member}: {found}, not {expected}");
        }
    }
    Ok(())
}

/// Returns how much each member's [`COMPARED_METRICS`] increase during a Kubernetes-like workload.
async fn metric_deltas(kind: ServerKind) -> Result<Vec<Vec<f64>>> {
    let cluster = tokio::task::spawn_blocking(move || Cluster::start_with(kind, 3, &FLAGS));
    let cluster = cluster.await??;
    let mut clients: Vec<_> =
        (0..3).map(|member| HttpClient::new(&cluster.client_address(member))).collect();
    let before = metric_totals(&mut clients, 1.0).await?;
    let page = clients[0].get("/metrics").await?.text();
    let unavailable = "grpc_server_handled_total{grpc_code=\"Unavailable\"";
    let is_zero = |line: &str| line.starts_with(unavailable) && line.ends_with(" 0");
    ensure!(page.lines().any(is_zero), "{kind:?}: rate() would miss the first failures");
    let update = r#"{"compare":[{"target":"MOD","key":"YQ==","mod_revision":"9"}],
        "success":[{"requestDeleteRange":{"key":"YQ=="}}],
        "failure":[{"requestPut":{"key":"YQ==","value":"MQ=="}},{"requestPut":{"key":"Yg=="}}]}"#;
    let read = r#"{"success":[{"requestRange":{"key":"YQ=="}},{"requestRange":{"key":"Yg=="}}]}"#;
    for (member, path, request) in [
        (0, "/v3/kv/txn", update),
        (1, "/v3/kv/txn", update),
        (2, "/v3/kv/txn", read),
        (1, "/v3/kv/range", r#"{"key":"YQ=="}"#),
        (1, "/v3/kv/put", r#"{"key":"Yw==","value":"MTIz","prev_kv":true}"#),
        (2, "/v3/kv/deleterange", r#"{"key":"YQ==","prev_kv":true}"#),
        (2, "/v3/kv/deleterange", r#"{"key":"bm9uZQ=="}"#),
        (0, "/v3/lease/grant", r#"{"TTL":60,"ID":5}"#),
        (0, "/v3/kv/put", r#"{"key":"ZA==","lease":5}"#),
        (0, "/v3/lease/revoke", r#"{"ID":5}"#),
    ] {
        let reply = clients[member].post(path, request).await?;
        ensure!(reply.status.is_success(), "{path}: {}", reply.text());
    }
    // The puts and deletes, including the deletion of a key with its lease, bring the store to
    // revision 7.
    let after = metric_totals(&mut clients, 7.0).await?;
    let families = parse(&clients[0].get("/metrics").await?.text())?;
    for name in COMPARED_METRICS {
        ensure!(families.contains_key(*name), "{kind:?} has no metric {name}");
    }
    let grown = |(after, before): (Vec<f64>, Vec<f64>)| {
        after.into_iter().zip(before).map(|(after, before)| after - before).collect()
    };
    Ok(after.into_iter().zip(before).map(grown).collect())
}

/// Returns the [`COMPARED_METRICS`] of every member, once all have applied `revision`.
async fn metric_totals(clients: &mut [HttpClient], revision: f64) -> Result<Vec<Vec<f64>>> {
    eventually_async("the revision on all members", async || {
        let mut members = Vec::new();
        for client in &mut *clients {
            let page = parse(&client.get("/metrics").await?.text())?;
            let total = |name: &str| page.get(name).map_or(0.0, |family| family.total);
            // Wait for the member's first health check, which also counts as a read. etcd 3.5 has
            // no such check.
            let checks = page.get("etcd_server_healthcheck");
            let all = checks.is_none_or(|checks| checks.total == checks.samples as f64)
                && total("etcd_network_active_peers") == 2.0
                && total("etcd_debugging_mvcc_current_revision") >= revision;
            if all {
                members.push(COMPARED_METRICS.iter().map(|name| total(name)).collect());
            }
        }
        Ok((members.len() == clients.len()).then_some(members))
    })
    .await
}

#[tokio::test]
async fn met_01_metrics_used_by_alerts_and_dashboard_exist() -> Result<()> {
    let flags = [&FLAGS[..], &["--metrics=extensive"]].concat();
    let cluster = Cluster::start_with(ServerKind::Coracle, 3, &flags)?;
    let mut pages = Vec::new();
    for member in 0..3 {
        let mut client = HttpClient::new(&cluster.client_address(member));
        generate_traffic(&mut client).await?;
        pages.push(client.get("/metrics").await?.text());
    }
    for selector in ALERT_SELECTORS {
        let found = pages.iter().filter(|page| has_matching_sample(page, selector)).count();
        // Only the leader measures the round trip times to the other members.
        let expected = if selector.contains("round_trip") { 1 } else { 3 };
        ensure!(found >= expected, "{selector} is on {found} pages");
    }
    Ok(())
}

/// Makes calls of all kinds; one of them fails.
async fn generate_traffic(client: &mut HttpClient) -> Result<()> {
    let mut watch = client.post_stream("/v3/watch").await?;
    watch.send(r#"{"create_request":{"key":"YQ=="}}"#).await?;
    watch.close_send();
    watch.next_json_line().await?;
    for path in ["/v3/kv/put", "/v3/kv/range"] {
        ensure!(client.post(path, r#"{"key":"YQ=="}"#).await?.status.is_success(), "{path}");
    }
    client.post("/v3/lease/keepalive", r#"{"ID":5}"#).await?;
    let unknown = client.post("/v3/auth/user/grant", r#"{"user":"x","role":"root"}"#).await?;
    ensure!(!unknown.status.is_success(), "there is no such user");
    Ok(())
}

#[tokio::test]
async fn h_01_metrics_urls_serve_only_health_and_metrics() -> Result<()> {
    let port = free_port()?;
    let flag = format!("--listen-metrics-urls=http://127.0.0.1:{port}");
    let flags = [&FLAGS[..], &[&flag]].concat();
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let mut client = HttpClient::new(&format!("127.0.0.1:{port}"));
    for (path, status) in
        [("/metrics", 200), ("/health", 200), ("/readyz", 200), ("/version", 404), ("/v3/x", 404)]
    {
        assert_eq!(client.get(path).await?.status.as_u16(), status, "{path}");
    }
    // The gRPC latency histograms exist only with `--metrics=extensive`.
    let page = HttpClient::new(&cluster.client_address(0)).get("/metrics").await?.text();
    assert!(!page.contains("grpc_server_handling_seconds"));
    Ok(())
}

#[tokio::test]
async fn w_01_http_can_have_its_own_listener() -> Result<()> {
    let (dir, http) = (tempfile::tempdir()?, format!("127.0.0.1:{}", free_port()?));
    let mut member = Member::new(ServerKind::Coracle, dir.path(), "n1", &FLAGS)?;
    member.flags.push(format!("--listen-client-http-urls=http://{http}"));
    member.health_address.clone_from(&http);
    member.start()?;
    member.wait_healthy()?;
    let (mut client, grpc) = (HttpClient::new(&http), &member.client_address());
    assert!(client.post("/v3/kv/put", r#"{"key":"YQ=="}"#).await?.status.is_success());
    assert_eq!(client.get("/version").await?.status.as_u16(), 200);
    assert!(HttpClient::new(grpc).get("/version").await.is_err(), "the connection is closed");
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{grpc}"))?;
    let mut kv =
        coracle_tests::grpc::etcdserverpb::kv_client::KvClient::new(channel.connect().await?);
    let request = coracle_core::api::etcdserverpb::RangeRequest {
        key: bytes::Bytes::from_static(b"a"),
        ..Default::default()
    };
    assert_eq!(kv.range(request).await?.into_inner().count, 1);
    Ok(())
}
