//! Builds the configuration from the flag values, or returns a message that says what is wrong with
//! them (CFG-04).

use std::path::PathBuf;
use std::time::Duration;

use coracle_api::go;
use coracle_core::limits::{LARGEST_REQUEST_BYTES, LAZY_REPLICATION_DELAY, MAX_PACING_INTERVAL};
use coracle_core::node::{AutoCompaction, InitialClusterState, NodeConfig};
use coracle_native::logging::LogOutput;
use coracle_net::tls::TlsFlags;
use coracle_net::urls::Url;
use coracle_tools::utl::{ContainerImage, MemberDirs};

use super::cluster::{
    advertised_client_urls, advertised_peer_urls, discovery_config, initial_cluster,
};
use super::log::log_config;
use super::settings::{Config, HttpConfig, KeepaliveConfig, TlsConfig, TracingConfig, Warning};
use super::sources::FlagValues;
use super::{auth, join, lints, memory};

/// Longest election timeout, in milliseconds (etcd: `maxElectionMs`).
const MAX_ELECTION_MS: u64 = 50_000;
/// Upper limit for `--max-concurrent-streams`.
const MAX_CONCURRENT_STREAMS: u64 = 100_000;
/// Upper limit for `--front-threads`.
const MAX_FRONT_THREADS: usize = 1024;

/// The default for `--backend-batch-interval` (etcd: `defaultBatchInterval`).
const DEFAULT_BATCH_INTERVAL: Duration = Duration::from_millis(100);
const SMALL_FLUSH_INTERVAL: Duration = Duration::from_secs(3);
/// How long a new member waits for each peer to report whether the member has already been
/// bootstrapped (the minimum of etcd's `bootstrapTimeout`).
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(1);
/// etcd's health interval, which is not configurable there either.
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);
/// Minimum delay before unacknowledged entries are resent. It exceeds the time after which a
/// stalled peer connection is closed.
const MIN_RESEND_DELAY: Duration = Duration::from_secs(10);
/// Interval between probes of a peer (etcd: `proberInterval`).
const PROBE_INTERVAL: Duration = Duration::from_secs(4);
/// The shortest interval between progress notifications (etcd: `minWatchProgressInterval`), and the
/// default for 0.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const DEFAULT_PROGRESS_INTERVAL: Duration = Duration::from_mins(10);

pub(super) fn build(mut values: FlagValues) -> Result<Config, String> {
    // Read the logging flags first: their errors go to standard error, all later ones to the log.
    let log = log_config(&values)?;
    let listen_peer_urls = values.bindable_urls("listen-peer-urls")?;
    let listen_client_urls = values.bindable_urls("listen-client-urls")?;
    let listen_client_http_urls = values.bindable_urls("listen-client-http-urls")?;
    let listen_metrics_urls = values.bindable_urls("listen-metrics-urls")?;
    for (name, urls) in
        [("listen-peer-urls", &listen_peer_urls), ("listen-client-urls", &listen_client_urls)]
    {
        if urls.is_empty() {
            return Err(format!("--{name} is empty: a member must listen somewhere"));
        }
    }
    let (node, initial_cluster_error) = node_config(&values)?;
    check_feature_gates(&values)?;
    if log.outputs.iter().any(LogOutput::has_unsupported_rotation_options) {
        values.warnings.push(Warning::Text(
            "compress and localtime of --log-rotation-config-json have no effect: rotated files \
             are uncompressed and named in UTC"
                .to_owned(),
        ));
    }
    let texts =
        values.gates.warnings().chain(etcd_warnings(&values, &node.name)).collect::<Vec<_>>();
    values.warn(texts);
    lints::check(&values)?;
    values.warn(lints::warnings(&values));
    let root_password = super::PasswordFile::from_flag(&values, "root-password-file")?;
    let password_warning =
        root_password.as_ref().and_then(|it| lints::suspicious_password(&it.at_start));
    values.warn(password_warning.map(|warning| format!("--root-password-file {warning}")));
    let directories = directories(&mut values, &node.name);
    let max_streams =
        values.number_or_default("max-concurrent-streams").min(MAX_CONCURRENT_STREAMS);
    let client_urls = [&listen_client_urls[..], &listen_client_http_urls].concat();
    Ok(Config {
        listen_console_urls: console_urls(&values, &client_urls)?,
        console_write: values.boolean("console-write"),
        backup_to: super::backup::destination_address(&values)?,
        backup: super::backup::writer_options(&values)?,
        backup_encoding: super::backup::encoding(&values)?,
        audit_log: super::log::audit_log(&values, &log)?,
        activity_history: values.boolean("activity-history"),
        initial_cluster_error,
        has_initial_cluster: !values.get("initial-cluster").is_empty(),
        join: join::read(&values, &node)?,
        root_password,
        standby: super::standby::read(&values)?,
        former_peers_wait: values.duration("former-peers-wait"),
        data_dir: directories.data,
        limits_file: values.non_empty("limits-file").map(Into::into),
        wal_dir: directories.wal,
        listen_client_urls,
        listen_client_http_urls,
        listen_peer_urls,
        listen_metrics_urls,
        max_concurrent_streams: u32::try_from(max_streams).unwrap_or(u32::MAX),
        keepalive: keepalive_config(&values),
        socket_reuse_port: values.boolean("socket-reuse-port"),
        tls: tls_config(&values)?,
        http: http_config(&values, log.level),
        grpc_reflection: values.boolean("enable-grpc-reflection"),
        auth: auth::read(&mut values)?,
        discovery: discovery_config(&values)?,
        tracing: tracing_config(&values)?,
        front_threads: front_threads(&values),
        fsync: !values.boolean("unsafe-no-fsync"),
        memory_mlock: values.boolean("memory-mlock"),
        wait_cluster_ready: values.duration("wait-cluster-ready-timeout"),
        warning_unary_request_duration: values.duration("warning-unary-request-duration"),
        log,
        gates: std::mem::take(&mut values.gates),
        warnings: std::mem::take(&mut values.warnings),
        missing_protections: Vec::new(),
        node,
    })
}

/// The data and WAL directories of the member `name`.
fn directories(values: &mut FlagValues, name: &str) -> MemberDirs {
    let etcd_default = PathBuf::from(format!("{name}.etcd"));
    let data = values.non_empty("data-dir").map_or_else(|| etcd_default.clone(), PathBuf::from);
    let wal = values.non_empty("wal-dir").map(PathBuf::from);
    let given = MemberDirs { data, wal };
    let Some(image) = ContainerImage::find() else { return given };
    let placement =
        image.choose_dirs(given, values.has_container_dir.then_some(etcd_default.as_path()));
    values.warn(placement.warning);
    placement.directories
}

fn http_config(values: &FlagValues, log_level: tracing::Level) -> HttpConfig {
    HttpConfig {
        cors: values.list("cors"),
        host_whitelist: values.list("host-whitelist"),
        enable_grpc_gateway: values.boolean("enable-grpc-gateway"),
        gateway_error_key: values.boolean("gateway-error-key"),
        extensive_metrics: values.get("metrics") == "extensive",
        // As in etcd, the debug log level also enables the pprof endpoints.
        pprof: values.boolean("enable-pprof") || log_level == tracing::Level::DEBUG,
    }
}

fn keepalive_config(values: &FlagValues) -> KeepaliveConfig {
    KeepaliveConfig {
        min_time: values.duration("grpc-keepalive-min-time"),
        interval: values.duration("grpc-keepalive-interval"),
        timeout: values.duration("grpc-keepalive-timeout"),
    }
}

/// The console's listen URLs. If clients must use TLS, the console must too, so that it cannot be
/// used to bypass TLS.
fn console_urls(values: &FlagValues, client_urls: &[Url]) -> Result<Vec<Url>, String> {
    let urls = values.bindable_urls("listen-console-urls")?;
    let is_plain_for_clients = |console: &Url| {
        client_urls.iter().all(|url| !url.secure)
            || client_urls.iter().any(|url| !url.secure && url.is_at_least_as_exposed_as(console))
    };
    match urls.iter().find(|url| !url.secure && !is_plain_for_clients(url)) {
        Some(url) => Err(format!(
            "--listen-console-urls has {url}, but clients need TLS at that address: use https"
        )),
        None => Ok(urls),
    }
}

fn front_threads(values: &FlagValues) -> usize {
    match usize::try_from(values.number("front-threads")) {
        Ok(0) | Err(_) => std::thread::available_parallelism().map_or(1, usize::from),
        Ok(threads) => threads.min(MAX_FRONT_THREADS),
    }
}

fn initial_cluster_state(values: &FlagValues) -> InitialClusterState {
    match values.get("initial-cluster-state") {
        "existing" => InitialClusterState::Existing,
        _ => InitialClusterState::New,
    }
}

/// The node's configuration, and the error in `--initial-cluster`, if any.
fn node_config(values: &FlagValues) -> Result<(NodeConfig, Option<String>), String> {
    let name = values.string("name");
    let advertise_peer_urls = advertised_peer_urls(values)?;
    let mut advertise_client_urls = advertised_client_urls(values)?;
    let (initial_cluster, fault) = match initial_cluster(values, &name, &advertise_peer_urls) {
        Ok(cluster) => (cluster, None),
        Err(fault) => (Vec::new(), Some(fault)),
    };
    let (heartbeat, election) = raft_timeouts(values)?;
    require_advertised_client_urls(values)?;
    advertise_client_urls.sort();
    let size = |flag| usize::try_from(values.number(flag)).map_err(|error| error.to_string());
    let node = NodeConfig {
        initial_cluster,
        initial_cluster_token: values.string("initial-cluster-token"),
        initial_cluster_state: initial_cluster_state(values),
        bootstrap_timeout: BOOTSTRAP_TIMEOUT,
        health_interval: HEALTH_INTERVAL,
        probe_interval: PROBE_INTERVAL,
        advertise_client_urls,
        heartbeat_interval: Duration::from_millis(heartbeat),
        election_timeout: Duration::from_millis(election),
        min_resend_delay: MIN_RESEND_DELAY,
        max_pacing_interval: MAX_PACING_INTERVAL,
        lazy_replication_delay: LAZY_REPLICATION_DELAY,
        snapshot_count: values.number_or_default("snapshot-count"),
        snapshot_catchup_entries: values.number_or_default("snapshot-catchup-entries"),
        keeps_log_for_lagging: !sets_catchup_entries(values),
        quota_backend_bytes: values.signed_number("quota-backend-bytes"),
        max_txn_ops: size("max-txn-ops")?,
        max_request_bytes: size("max-request-bytes")?.min(LARGEST_REQUEST_BYTES),
        limits: memory::limits(values),
        strict_reconfig_check: values.boolean("strict-reconfig-check"),
        max_learners: size("max-learners")?,
        auth_token_ttl: Duration::from_secs(values.number_or_default("auth-token-ttl")),
        client_cert_auth: values.boolean("client-cert-auth"),
        watch_progress_notify_interval: match values.duration("watch-progress-notify-interval") {
            Duration::ZERO => DEFAULT_PROGRESS_INTERVAL,
            interval => interval.max(MIN_PROGRESS_INTERVAL),
        },
        pre_vote: values.boolean("pre-vote"),
        auto_compaction: auto_compaction(values)?,
        compaction_batch_limit: compaction_batch_limit(values),
        compaction_sleep_interval: compaction_sleep_interval(values),
        backend_batch_interval: match values.duration("backend-batch-interval") {
            Duration::ZERO => DEFAULT_BATCH_INTERVAL,
            interval => interval,
        },
        small_flush_interval: match values.duration("backend-batch-interval") {
            Duration::ZERO => SMALL_FLUSH_INTERVAL,
            _ => Duration::ZERO,
        },
        bootstrap_defrag_threshold: values
            .number("bootstrap-defrag-threshold-megabytes")
            .saturating_mul(1024 * 1024),
        initial_corrupt_check: values.gates.is_enabled("InitialCorruptCheck"),
        corrupt_check_time: values.duration("corrupt-check-time"),
        compact_hash_check: values
            .gates
            .is_enabled("CompactHashCheck")
            .then(|| values.duration("compact-hash-check-time")),
        downgrade_check_time: values.duration("downgrade-check-time"),
        fast_lease_keep_alive: values.gates.is_enabled("FastLeaseKeepAlive"),
        warning_apply_duration: values.duration("warning-apply-duration"),
        lease_reads: values.boolean("lease-reads"),
        self_healing: values.boolean("self-healing"),
        scrub_interval: values.duration("scrub-interval"),
        compare_interval: values.duration("compare-interval"),
        revision_times: true,
        backup_log_bytes: super::backup::log_bytes(values),
        force_new_cluster: values.boolean("force-new-cluster"),
        force_bootstrap: values.boolean("force-bootstrap"),
        accept_data_loss: values.boolean("accept-data-loss"),
        advertise_peer_urls,
        ..NodeConfig::single(&name, "")
    };
    Ok((node, fault))
}

fn require_advertised_client_urls(values: &FlagValues) -> Result<(), String> {
    // With a configuration file, the default applies.
    let is_required = values.is_given("listen-client-urls") && !values.from_file;
    let text = "--advertise-client-urls is required when --listen-client-urls is set explicitly";
    (!is_required || values.is_given("advertise-client-urls")).ok_or_else(|| text.to_owned())
}

fn compaction_batch_limit(values: &FlagValues) -> usize {
    match usize::try_from(values.signed_number("compaction-batch-limit")) {
        Ok(0) | Err(_) => coracle_core::limits::COMPACTION_BATCH,
        Ok(limit) => limit,
    }
}

/// Whether `--snapshot-catchup-entries` is set explicitly. 0 means the default, as in etcd.
fn sets_catchup_entries(values: &FlagValues) -> bool {
    values.is_given("snapshot-catchup-entries") && values.number("snapshot-catchup-entries") > 0
}

/// The fixed pause between compaction batches, as in etcd. `None` unless `--compaction-batch-limit`
/// or `--compaction-sleep-interval` is set.
fn compaction_sleep_interval(values: &FlagValues) -> Option<Duration> {
    let limits_batches = values.is_given("compaction-batch-limit")
        && values.signed_number("compaction-batch-limit") > 0;
    let is_fixed = limits_batches || values.is_given("compaction-sleep-interval");
    is_fixed.then(|| values.duration("compaction-sleep-interval"))
}

/// Parses `--auto-compaction-retention`. A plain number means hours or revisions, depending on the
/// mode. Any other value is a duration; in revision mode, its nanoseconds count as revisions, as in
/// etcd.
fn auto_compaction(values: &FlagValues) -> Result<Option<AutoCompaction>, String> {
    let retention = values.get("auto-compaction-retention");
    let plain = go::parse_i64(retention, 10).ok().filter(|number| *number >= 0);
    let parsed = match plain {
        Some(_) => Duration::ZERO,
        None => go::parse_duration(retention)
            .map_err(|error| format!("error parsing CompactionRetention: {error}"))?,
    };
    let hours = |number: i64| Duration::from_secs(number.unsigned_abs().saturating_mul(3600));
    let time = plain.map_or(parsed, hours);
    match values.get("auto-compaction-mode") {
        "periodic" => Ok((!time.is_zero()).then_some(AutoCompaction::Periodic(time))),
        "space" => Ok(Some(AutoCompaction::Space(time))),
        "revision" => {
            let nanos = i64::try_from(parsed.as_nanos()).unwrap_or(i64::MAX);
            let revisions = plain.unwrap_or(nanos);
            Ok((revisions > 0).then_some(AutoCompaction::Revision(revisions)))
        }
        "" => Err("undefined auto-compaction-mode".to_owned()),
        mode => Err(format!("unknown auto-compaction-mode {mode:?}")),
    }
}

/// The heartbeat interval and the election timeout, in milliseconds.
fn raft_timeouts(values: &FlagValues) -> Result<(u64, u64), String> {
    let heartbeat = values.number("heartbeat-interval");
    let election = values.number("election-timeout");
    if heartbeat == 0 {
        Err(format!("--heartbeat-interval must be >0 (set to {heartbeat}ms)"))
    } else if election == 0 {
        Err(format!("--election-timeout must be >0 (set to {election}ms)"))
    } else if heartbeat.saturating_mul(5) > election {
        Err(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        ))
    } else if election > MAX_ELECTION_MS {
        Err(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than \
             {MAX_ELECTION_MS}ms"
        ))
    } else {
        Ok((heartbeat, election))
    }
}

fn check_feature_gates(values: &FlagValues) -> Result<(), String> {
    let on = |name| values.gates.is_enabled(name);
    if on("LeaseCheckpointPersist") && !on("LeaseCheckpoint") {
        return Err("enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
                    LeaseCheckpoint"
            .to_owned());
    }
    if values.duration("compact-hash-check-time").is_zero() {
        return Err("--compact-hash-check-time must be >0 (set to 0s)".to_owned());
    }
    Ok(())
}

/// etcd's warnings about configurations that work but are not advisable.
fn etcd_warnings(values: &FlagValues, name: &str) -> impl Iterator<Item = String> {
    let unnamed = (!values.is_given("name") && name == "default").then(|| {
        "it isn't recommended to use default name, please set a value for --name. Note that etcd \
         might run into issue when multiple members have the same default name"
            .to_owned()
    });
    let no_data_dir =
        values.get("data-dir").is_empty().then(|| "'data-dir' was empty; using default".to_owned());
    let progress = values.duration("watch-progress-notify-interval");
    let short_interval = (!progress.is_zero() && progress < MIN_PROGRESS_INTERVAL)
        .then(|| "adjusting watch progress notify interval to minimum period (100ms)".to_owned());
    unnamed.into_iter().chain(no_data_dir).chain(short_interval)
}

fn tracing_config(values: &FlagValues) -> Result<Option<TracingConfig>, String> {
    if !values.boolean("enable-distributed-tracing") {
        return Ok(None);
    }
    let rate = values.signed_number("distributed-tracing-sampling-rate");
    let samples_per_million = u32::try_from(rate).ok().filter(|rate| *rate <= 1_000_000);
    let samples_per_million = samples_per_million.ok_or_else(|| {
        let bound = if rate < 0 { "positive" } else { "less than 1000000" };
        format!(
            "distributed tracing configurition is not valid: \
             (tracing sampling rate must be {bound})"
        )
    })?;
    Ok(Some(TracingConfig {
        address: values.string("distributed-tracing-address"),
        service_name: values.string("distributed-tracing-service-name"),
        instance_id: values.string("distributed-tracing-instance-id"),
        samples_per_million,
    }))
}

fn tls_config(values: &FlagValues) -> Result<TlsConfig, String> {
    let client = TlsFlags {
        cert_file: values.string("cert-file"),
        key_file: values.string("key-file"),
        client_cert_file: values.string("client-cert-file"),
        client_key_file: values.string("client-key-file"),
        client_cert_auth: values.boolean("client-cert-auth"),
        trusted_ca_file: values.string("trusted-ca-file"),
        crl_file: values.string("client-crl-file"),
        allowed_cns: values.list("client-cert-allowed-cn"),
        allowed_hostnames: values.list("client-cert-allowed-hostname"),
        auto: values.boolean("auto-tls"),
        skip_client_san_verification: false,
    };
    let peer = TlsFlags {
        cert_file: values.string("peer-cert-file"),
        key_file: values.string("peer-key-file"),
        client_cert_file: values.string("peer-client-cert-file"),
        client_key_file: values.string("peer-client-key-file"),
        client_cert_auth: values.boolean("peer-client-cert-auth"),
        trusted_ca_file: values.string("peer-trusted-ca-file"),
        crl_file: values.string("peer-crl-file"),
        allowed_cns: values.list("peer-cert-allowed-cn"),
        allowed_hostnames: values.list("peer-cert-allowed-hostname"),
        auto: values.boolean("peer-auto-tls"),
        skip_client_san_verification: values.boolean("peer-skip-client-san-verification"),
    };
    Ok(TlsConfig {
        client,
        peer,
        cipher_suites: values.list("cipher-suites"),
        min_version: values.string("tls-min-version"),
        max_version: values.string("tls-max-version"),
        self_signed_validity_years: values.number("self-signed-cert-validity"),
    })
}
