//! The table of flags: name, type, default, effect, help.
//!
//! Names, defaults and meanings are those of etcd 3.7. The command line, the environment, the
//! configuration file, `--help` and `docs/flags.md` all use this table.

use super::row::FlagEffect::{AliasOf, Deprecated, Gate, Internal, NoEffect, Removed, Supported};
use super::row::FlagKind::{
    Bool, Duration as Time, Gates, Ignored, List, Number, OneOf, Signed, Text, Unsigned32, Urls,
};
use super::row::HelpSection::{
    Auth, Backup, Clustering, Features, Hidden, Logging, Member, Monitoring, Security, Standby,
    Tracing, Unsafe,
};
use super::row::{Flag, HelpSection};

const NO_BBOLT: &str = "the backend is not bbolt";
const NO_V2: &str = "there is no v2 store";
const NO_PROXY: &str = "there is no v2 proxy";
const NO_V2_DISCOVERY: &str = "v2 discovery is unsupported; use --discovery-token";
const OBSOLETE: &str = "it is obsolete";

/// All flags, in the order of the help.
#[rustfmt::skip] // Formatted by hand.
pub(super) const FLAGS: &[Flag] = &[
    etcd_flag(Member, "name", Text, "default", "Human-readable name for this member."),
    etcd_flag(Member, "data-dir", Text, "", "Path to the data directory ('<name>.etcd' if empty)."),
    etcd_flag(Member, "wal-dir", Text, "",
        "Path to a dedicated WAL directory (inside the data directory if empty)."),
    coracle_flag(Member, "container", Bool, "false",
        "Use container defaults: listen for clients on all addresses and store data in \
         /var/lib/coracle (not in etcd)."),
    etcd_flag(Member, "snapshot-count", Number, "10000",
        "Number of committed entries between Raft snapshots."),
    etcd_flag(Member, "heartbeat-interval", Number, "100",
        "Heartbeat interval, in milliseconds."),
    etcd_flag(Member, "election-timeout", Number, "1000",
        "Election timeout, in milliseconds."),
    flag(Member, "initial-election-tick-advance", Bool, "true",
        NoEffect("the first election timeout is randomized like later ones")),
    etcd_flag(Member, "listen-peer-urls", Urls, "http://localhost:2380",
        "URLs to listen on for peer traffic."),
    etcd_flag(Member, "listen-client-urls", Urls, "http://localhost:2379",
        "URLs to listen on for client gRPC and HTTP traffic."),
    etcd_flag(Member, "listen-client-http-urls", Urls, "",
        "URLs to listen on for HTTP only; --listen-client-urls then serve only gRPC."),
    flag(Member, "max-wals", Number, "5",
        NoEffect("--snapshot-catchup-entries controls log retention")),
    etcd_flag(Member, "memory-mlock", Bool, "false",
        "Lock the server's memory to prevent swapping."),
    etcd_flag(Member, "quota-backend-bytes", Signed, "0",
        "Backend size above which the NOSPACE alarm is raised; 0 means 2 GiB, negative disables \
         the quota."),
    flag(Member, "backend-bbolt-freelist-type", Text, "map", NoEffect(NO_BBOLT)),
    etcd_flag(Member, "backend-batch-interval", Time, "",
        "Maximum time before applied state is committed to disk. Defaults to '100ms', or up to \
         '3s' under a stream of small writes."),
    flag(Member, "backend-batch-limit", Signed, "0",
        NoEffect("backend commits are triggered by time and size, not operation count")),
    etcd_flag(Member, "max-txn-ops", Number, "128",
        "Maximum number of operations in a transaction."),
    etcd_flag(Member, "max-request-bytes", Number, "1572864",
        "Maximum client request size in bytes, capped at 1 GiB."),
    coracle_flag(Member, "max-buffered-read-bytes", Number, "268435456",
        "Maximum bytes that a write may read and compare, or that a value-sorted or multi-range \
         read may buffer; 0 means unlimited. A memory limit below 2 GiB lowers the default (not in \
         etcd)."),
    coracle_flag(Member, "limits-file", Text, "",
        "Path to a YAML file of rate limits and quotas per user, certificate or address. Changes \
         apply without a restart (not in etcd)."),
    etcd_flag(Member, "max-concurrent-streams", Unsigned32, "4294967295",
        "Maximum concurrent streams per connection, and concurrent JSON calls per address."),
    flag(Member, "grpc-keepalive-min-time", Time, "5s", Supported)
        .help("Minimum interval between a client's pings; 0 means 5m."),
    flag(Member, "grpc-keepalive-interval", Time, "2h", Supported)
        .help("Idle time before the server pings a client; 2h if this or the timeout is 0."),
    flag(Member, "grpc-keepalive-timeout", Time, "20s", Supported)
        .help("How long to wait for a ping response; 20s if this or the interval is 0."),
    flag(Member, "socket-reuse-port", Bool, "false", Supported)
        .help("Set SO_REUSEPORT on listening sockets."),
    flag(Member, "socket-reuse-address", Bool, "false", NoEffect("SO_REUSEADDR is always set")),
    etcd_flag(Member, "enable-grpc-gateway", Bool, "true", "Serve the JSON gateway."),
    coracle_flag(Member, "enable-grpc-reflection", Bool, "false",
        "Enable gRPC server reflection for tools such as grpcurl (not in etcd)."),
    coracle_flag(Member, "gateway-error-key", Bool, "false",
        "Duplicate the message of JSON errors in an 'error' field, as etcd did until 3.5 (not in \
         etcd)."),
    flag(Member, "raft-read-timeout", Time, "5s",
        NoEffect("peer requests have their own timeout")),
    flag(Member, "raft-write-timeout", Time, "5s",
        NoEffect("peer requests have their own timeout")),
    etcd_flag(Member, "feature-gates", Gates, "",
        "Feature gates to enable or disable: 'A=true,B=false'."),
    etcd_flag(Clustering, "initial-advertise-peer-urls", Urls, "http://localhost:2380",
        "Peer URLs to advertise to the other members."),
    etcd_flag(Clustering, "initial-cluster", Text, "",
        "Members to bootstrap the cluster with: 'name=URL,...' (only this member if empty)."),
    etcd_flag(Clustering, "initial-cluster-state", OneOf(&["new", "existing"]), "new",
        "'new' bootstraps a cluster; 'existing' joins one."),
    etcd_flag(Clustering, "initial-cluster-token", Text, "etcd-cluster",
        "Token that distinguishes clusters bootstrapped with the same configuration."),
    etcd_flag(Clustering, "advertise-client-urls", Urls, "http://localhost:2379",
        "Client URLs to advertise."),
    coracle_flag(Clustering, "join", List, "",
        "Client URLs of the cluster to join or rejoin when this member has no data (not in etcd)."),
    coracle_flag(Clustering, "join-cacert", Text, "",
        "CA bundle for --join, instead of --trusted-ca-file (not in etcd)."),
    coracle_flag(Clustering, "join-cert", Text, "",
        "Client certificate for --join, instead of the member's own (not in etcd)."),
    coracle_flag(Clustering, "join-key", Text, "", "Private key for --join-cert (not in etcd)."),
    coracle_flag(Clustering, "join-user", Text, "",
        "User with the root role for --join: 'name' or 'name:password' (not in etcd)."),
    coracle_flag(Clustering, "join-password", Text, "", "Password for --join-user (not in etcd)."),
    etcd_flag(Clustering, "discovery-token", Text, "", "The cluster's discovery token."),
    etcd_flag(Clustering, "discovery-endpoints", List, "", "Discovery service endpoints."),
    etcd_flag(Clustering, "discovery-dial-timeout", Time, "2s",
        "Timeout for connecting to the discovery service."),
    etcd_flag(Clustering, "discovery-request-timeout", Time, "5s",
        "Timeout for discovery requests."),
    etcd_flag(Clustering, "discovery-keepalive-time", Time, "2s",
        "Interval between pings to the discovery service."),
    etcd_flag(Clustering, "discovery-keepalive-timeout", Time, "6s",
        "Timeout for discovery pings."),
    etcd_flag(Clustering, "discovery-insecure-transport", Bool, "true",
        "Connect to the discovery service without TLS."),
    etcd_flag(Clustering, "discovery-insecure-skip-tls-verify", Bool, "false",
        "Skip verification of the discovery service's certificate."),
    etcd_flag(Clustering, "discovery-cert", Text, "",
        "Client certificate for the discovery service."),
    etcd_flag(Clustering, "discovery-key", Text, "", "Private key for --discovery-cert."),
    etcd_flag(Clustering, "discovery-cacert", Text, "",
        "CA bundle for verifying the discovery service."),
    etcd_flag(Clustering, "discovery-user", Text, "",
        "Discovery service user: 'name' or 'name:password'."),
    etcd_flag(Clustering, "discovery-password", Text, "", "Password for --discovery-user."),
    etcd_flag(Clustering, "discovery-srv", Text, "",
        "DNS domain whose SRV records list the initial members."),
    etcd_flag(Clustering, "discovery-srv-name", Text, "",
        "Suffix of the SRV service name."),
    etcd_flag(Clustering, "strict-reconfig-check", Bool, "true",
        "Reject reconfiguration requests that would cause quorum loss."),
    etcd_flag(Clustering, "pre-vote", Bool, "true",
        "Enable Raft's pre-vote phase, which keeps a rejoining member from disrupting the leader."),
    etcd_flag(Clustering, "auto-compaction-mode", Text, "periodic",
        "Unit of --auto-compaction-retention: 'periodic' (time) or 'revision'. 'space' keeps as \
         much history as fits in the quota, and at least the retention period (not in etcd)."),
    etcd_flag(Clustering, "auto-compaction-retention", Text, "0",
        "History to keep: hours ('8'), a duration ('30m') or a number of revisions. 0 keeps \
         everything, or sets no minimum in 'space' mode."),
    security("cert-file", Text, "", "TLS certificate presented to clients."),
    security("key-file", Text, "", "Private key for --cert-file."),
    security("client-cert-file", Text, "",
        "Client certificate for the server's connections to itself and others."),
    security("client-key-file", Text, "", "Private key for --client-cert-file."),
    security("client-cert-auth", Bool, "false", "Require client certificates (mTLS)."),
    security("client-crl-file", Text, "", "Revocation list for client certificates."),
    security("client-cert-allowed-cn", List, "",
        "Common names allowed in client certificates."),
    security("client-cert-allowed-hostname", List, "",
        "Host names allowed in client certificates."),
    security("trusted-ca-file", Text, "",
        "CA bundle for verifying client certificates."),
    security("auto-tls", Bool, "false",
        "Generate a self-signed certificate for client connections."),
    security("peer-cert-file", Text, "", "TLS certificate presented to peers."),
    security("peer-key-file", Text, "", "Private key for --peer-cert-file."),
    security("peer-client-cert-file", Text, "", "Client certificate for connections to peers."),
    security("peer-client-key-file", Text, "", "Private key for --peer-client-cert-file."),
    security("peer-client-cert-auth", Bool, "false", "Require peer certificates (mTLS)."),
    security("peer-trusted-ca-file", Text, "",
        "CA bundle for verifying peer certificates."),
    security("peer-crl-file", Text, "", "Revocation list for peer certificates."),
    security("peer-cert-allowed-cn", List, "",
        "Common names allowed in peer certificates."),
    security("peer-cert-allowed-hostname", List, "",
        "Host names allowed in peer certificates."),
    security("peer-auto-tls", Bool, "false",
        "Generate a self-signed certificate for peer connections."),
    security("peer-skip-client-san-verification", Bool, "false",
        "Do not check a peer's address against its certificate."),
    security("self-signed-cert-validity", Number, "1",
        "Validity of self-signed certificates, in years."),
    security("cipher-suites", List, "", "TLS cipher suites, by their Go names (all if empty)."),
    security("tls-min-version", Text, "TLS1.2", "Minimum TLS version: 'TLS1.2' or 'TLS1.3'."),
    security("tls-max-version", Text, "",
        "Maximum TLS version: 'TLS1.2' or 'TLS1.3' (no limit if empty)."),
    etcd_flag(Security, "cors", List, "",
        "Origins whose web pages may call the member; '*' allows all. If empty, other origins \
         are allowed only while authentication is enabled."),
    etcd_flag(Security, "host-whitelist", List, "*",
        "Host names allowed in plain HTTP requests; '*' allows all."),
    etcd_flag(Auth, "auth-token", Text, "simple",
        "Token type: 'simple', or 'jwt,sign-method=M[,pub-key=F][,priv-key=F][,ttl=5m]'."),
    coracle_flag(Auth, "root-password-file", Text, "",
        "Enable authentication with the root password in this file, or change the password if the \
         file has changed. --join and empty members log in with it (not in etcd)."),
    etcd_flag(Auth, "bcrypt-cost", Number, "10", "bcrypt cost for password hashes, 4 to 31."),
    etcd_flag(Auth, "auth-token-ttl", Number, "300",
        "Idle time after which a simple token expires, in seconds."),
    etcd_flag(Monitoring, "listen-metrics-urls", Urls, "",
        "Additional URLs to listen on for '/metrics', '/health', '/livez' and '/readyz'."),
    coracle_flag(Monitoring, "listen-console-urls", Urls, "",
        "URLs to listen on for the console, a web UI for members and keys (not in etcd)."),
    coracle_flag(Monitoring, "activity-history", Bool, "true",
        "Record the last day's activity and per-client request counts for the console (not in \
         etcd)."),
    coracle_flag(Monitoring, "console-write", Bool, "false",
        "Let authorized console users change keys, leases, users and roles (not in etcd)."),
    etcd_flag(Monitoring, "metrics", Text, "basic",
        "Metrics detail level; 'extensive' adds RPC latency histograms."),
    etcd_flag(Monitoring, "enable-pprof", Bool, "false",
        "Serve per-thread CPU profiles at '/debug/pprof/' on the client URLs."),
    etcd_flag(Logging, "logger", Text, "zap", "Logger type; only 'zap' is supported."),
    etcd_flag(Logging, "log-outputs", List, "default",
        "Log destinations: 'stderr' (the default), 'stdout', 'systemd/journal', or file paths."),
    etcd_flag(Logging, "log-level", Text, "info",
        "Minimum log level: debug, info, warn, error, panic or fatal."),
    etcd_flag(Logging, "log-format", Text, "json",
        "Log format: 'json' (one object per line) or 'console'."),
    etcd_flag(Logging, "enable-log-rotation", Bool, "false",
        "Rotate the log file when it reaches its maximum size."),
    etcd_flag(Logging, "log-rotation-config-json", Text,
        r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
        "Maximum size (MB), age (days) and number of log files; an age or number of 0 means \
         unlimited."),
    coracle_flag(Logging, "audit-log", Text, "",
        "File (or stdout) that receives one JSON line per write, login and denied request. \
         Rotation follows maxsize and maxbackups in --log-rotation-config-json, where 0 backups \
         means 9 (not in etcd)."),
    flag(Logging, "disable-log-sampling", Bool, "false", NoEffect("logs are never sampled")),
    etcd_flag(Logging, "warning-unary-request-duration", Time, "300ms",
        "Log requests that take longer than this."),
    etcd_flag(Tracing, "enable-distributed-tracing", Bool, "false",
        "Export traces to an OpenTelemetry collector using OTLP over gRPC."),
    etcd_flag(Tracing, "distributed-tracing-address", Text, "localhost:4317",
        "Host and port of the collector."),
    etcd_flag(Tracing, "distributed-tracing-service-name", Text, "etcd",
        "Service name in traces; use the same on all members."),
    etcd_flag(Tracing, "distributed-tracing-instance-id", Text, "",
        "Unique name of this member in traces."),
    etcd_flag(Tracing, "distributed-tracing-sampling-rate", Signed, "0",
        "Calls to trace per million, unless the client makes the sampling decision."),
    etcd_flag(Features, "corrupt-check-time", Time, "0s",
        "Interval between corruption checks across members; 0 disables them."),
    etcd_flag(Features, "compact-hash-check-time", Time, "1m",
        "Interval between compaction hash checks (feature gate CompactHashCheck)."),
    etcd_flag(Features, "compaction-batch-limit", Signed, "1000",
        "Maximum number of revisions deleted per compaction batch."),
    etcd_flag(Features, "compaction-sleep-interval", Time, "10ms",
        "Pause between compaction batches. Unless this or --compaction-batch-limit is set, a \
         compaction instead pauses for as long as it has worked."),
    etcd_flag(Features, "watch-progress-notify-interval", Time, "10m",
        "Interval of periodic watch progress notifications."),
    etcd_flag(Features, "warning-apply-duration", Time, "100ms",
        "Log requests that take longer than this to apply."),
    etcd_flag(Features, "bootstrap-defrag-threshold-megabytes", Number, "0",
        "Defragment at startup if that frees at least this many megabytes; 0 disables it."),
    etcd_flag(Features, "max-learners", Number, "1", "Maximum number of learners in the cluster."),
    etcd_flag(Features, "downgrade-check-time", Time, "5s",
        "Interval between downgrade status checks."),
    etcd_flag(Features, "wait-cluster-ready-timeout", Time, "5s",
        "How long clients wait at startup while the cluster has no quorum."),
    coracle_flag(Standby, "standby-of", List, "",
        "Follow the etcd or Coracle cluster with these client URLs as its standby (not in etcd)."),
    coracle_flag(Standby, "standby-user", Text, "root",
        "The user with which the standby logs in to its primary; it needs the role root (not in \
         etcd)."),
    coracle_flag(Standby, "standby-password-file", Text, "",
        "File with the password of --standby-user (not in etcd)."),
    coracle_flag(Standby, "standby-cert-file", Text, "",
        "Client certificate that the standby presents to its primary (not in etcd)."),
    coracle_flag(Standby, "standby-key-file", Text, "",
        "Private key of --standby-cert-file (not in etcd)."),
    coracle_flag(Standby, "standby-trusted-ca-file", Text, "",
        "CA that verifies the primary's certificates, instead of the system's (not in etcd)."),
    coracle_flag(Backup, "backup-to", Text, "",
        "Back up continuously to this directory or s3://BUCKET/PREFIX (not in etcd)."),
    coracle_flag(Backup, "backup-encrypt-to", List, "",
        "Encrypt the backup to these age public keys, or those in a file (not in etcd)."),
    coracle_flag(Backup, "backup-compress", Bool, "false",
        "Compress the backup with zstd (not in etcd)."),
    coracle_flag(Backup, "start-from-backup", Bool, "false",
        "If all members are empty, restore the latest state from --backup-to (not in etcd)."),
    coracle_flag(Backup, "start-from-snapshot", Bool, "false",
        "If all members are empty, wait for `coracle utl snapshot receive` and bootstrap from that \
         snapshot (not in etcd)."),
    coracle_flag(Backup, "backup-identity", Text, "",
        "File with the age private key for --start-from-backup (not in etcd)."),
    coracle_flag(Backup, "backup-max-lag", Time, "10s",
        "Maximum backup lag, provided the destination keeps up (not in etcd)."),
    coracle_flag(Backup, "backup-snapshot-interval", Time, "6h",
        "Interval between full snapshots in the backup (not in etcd)."),
    coracle_flag(Backup, "backup-retention", Time, "168h",
        "How long to retain backups; 0 keeps everything. If members disagree, the longest wins \
         (not in etcd)."),
    coracle_flag(Backup, "backup-log-bytes", Number, "536870912",
        "Extra log to retain while the backup is behind, in bytes (not in etcd)."),
    coracle_flag(Features, "self-healing", Bool, "true",
        "Automatically repair corrupt files from other members, defragment, and disarm NOSPACE \
         (not in etcd)."),
    coracle_flag(Features, "scrub-interval", Time, "24h",
        "How often --self-healing scans all files for corruption; 0 disables scrubbing (not in \
         etcd)."),
    coracle_flag(Features, "compare-interval", Time, "24h",
        "How often members compare all stored data; 0 means only after an upgrade or restore. \
         Applied entries are always compared (not in etcd)."),
    coracle_flag(Features, "former-peers-wait", Time, "500ms",
        "How long a new single-member cluster listens for former peers before starting. If one \
         connects, the member's data is missing and it exits. Skipped with the default peer URL \
         (not in etcd)."),
    coracle_flag(Features, "lease-reads", Bool, "false",
        "Serve linearizable reads under the leader's lease, without contacting a quorum (not in \
         etcd). Set this on every member; it takes effect only if a majority has it. A member that \
         has or had this flag waits one election timeout before voting, both after it starts and \
         after the leader's process exits. Reads can be stale if clocks run at different rates or \
         the leader is paused."),
    etcd_flag(Features, "snapshot-catchup-entries", Number, "5000",
        "Number of log entries to retain before a snapshot so that slow followers can catch up. \
         Unless this is set, more are retained for a lagging member while the disk has room."),
    etcd_flag(Unsafe, "force-new-cluster", Bool, "false",
        "Force a new single-member cluster from this member's data, and raise the revision. Fails \
         if another member is running with a leader or a newer log."),
    coracle_flag(Unsafe, "force-bootstrap", Bool, "false",
        "Bootstrap an empty cluster although an initial member or --backup-to may have its data \
         (not in etcd)."),
    coracle_flag(Unsafe, "accept-data-loss", Bool, "false",
        "On a copy of the data directory, do not wait for silent voters that may have newer \
         writes, and raise the revision instead (not in etcd)."),
    etcd_flag(Unsafe, "unsafe-no-fsync", Bool, "false",
        "Disable fsync. A machine crash may lose data."),
    flag(Hidden, "front-threads", Number, "0", Internal)
        .help("Threads that serve clients; 0 means one per core."),
    flag(Hidden, "nameserver", Text, "", Internal)
        .help("DNS server to query, as 'address:port'; the system's resolvers if empty."),
    alias("experimental-corrupt-check-time", "corrupt-check-time"),
    alias("experimental-compact-hash-check-time", "compact-hash-check-time"),
    alias("experimental-compaction-batch-limit", "compaction-batch-limit"),
    alias("experimental-compaction-sleep-interval", "compaction-sleep-interval"),
    alias("experimental-watch-progress-notify-interval", "watch-progress-notify-interval"),
    alias("experimental-downgrade-check-time", "downgrade-check-time"),
    alias("experimental-warning-apply-duration", "warning-apply-duration"),
    alias("experimental-warning-unary-request-duration", "warning-unary-request-duration"),
    alias("experimental-memory-mlock", "memory-mlock"),
    alias("experimental-bootstrap-defrag-threshold-megabytes",
        "bootstrap-defrag-threshold-megabytes"),
    alias("experimental-wait-cluster-ready-timeout", "wait-cluster-ready-timeout"),
    alias("experimental-max-learners", "max-learners"),
    alias("experimental-snapshot-catchup-entries", "snapshot-catchup-entries"),
    alias("experimental-snapshot-catch-up-entries", "snapshot-catchup-entries"),
    alias("experimental-peer-skip-client-san-verification", "peer-skip-client-san-verification"),
    alias("experimental-enable-distributed-tracing", "enable-distributed-tracing"),
    alias("experimental-distributed-tracing-address", "distributed-tracing-address"),
    alias("experimental-distributed-tracing-service-name", "distributed-tracing-service-name"),
    alias("experimental-distributed-tracing-instance-id", "distributed-tracing-instance-id"),
    alias("experimental-distributed-tracing-sampling-rate", "distributed-tracing-sampling-rate"),
    gate("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    gate("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    gate("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    gate("experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
    gate("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    gate("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    gate("experimental-set-member-localaddr", "SetMemberLocalAddr"),
    flag(Hidden, "max-snapshots", Number, "5", Deprecated(
        "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
        "a member keeps one snapshot, its backend")),
    flag(Hidden, "v2-deprecation",
        OneOf(&["write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
        "write-only", Deprecated(
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value \
             is enforced, ignoring user input.",
            NO_V2)),
    removed("enable-v2", Bool, NO_V2),
    removed("experimental-enable-v2v3", Text, NO_V2),
    removed("discovery", Text, NO_V2_DISCOVERY),
    removed("discovery-fallback", OneOf(&["exit", "proxy"]), NO_V2_DISCOVERY),
    removed("discovery-proxy", Text, NO_V2_DISCOVERY),
    removed("proxy", OneOf(&["off", "readonly", "on"]), NO_PROXY),
    removed("proxy-failure-wait", Number, NO_PROXY),
    removed("proxy-refresh-interval", Number, NO_PROXY),
    removed("proxy-dial-timeout", Number, NO_PROXY),
    removed("proxy-write-timeout", Number, NO_PROXY),
    removed("proxy-read-timeout", Number, NO_PROXY),
    removed("debug", Ignored, "use --log-level=debug"),
    removed("log-package-levels", Text, "use --log-level"),
    removed("log-output", Text, "use --log-outputs"),
    removed("cluster-active-size", Ignored, OBSOLETE),
    removed("cluster-remove-delay", Ignored, OBSOLETE),
    removed("cluster-sync-interval", Ignored, OBSOLETE),
    removed("config", Ignored, OBSOLETE),
    removed("force", Ignored, OBSOLETE),
    removed("max-result-buffer", Ignored, OBSOLETE),
    removed("max-retry-attempts", Ignored, OBSOLETE),
    removed("peer-heartbeat-interval", Ignored, OBSOLETE),
    removed("peer-election-timeout", Ignored, OBSOLETE),
    removed("retry-interval", Ignored, OBSOLETE),
    removed("snapshot", Ignored, OBSOLETE),
    removed("v", Ignored, OBSOLETE),
    removed("vv", Ignored, OBSOLETE),
];

const fn flag(
    section: HelpSection,
    name: &'static str,
    kind: super::row::FlagKind,
    default: &'static str,
    effect: super::row::FlagEffect,
) -> Flag {
    Flag { name, kind, default, section, effect, help: "", is_coracle_only: false }
}

const fn etcd_flag(
    section: HelpSection,
    name: &'static str,
    kind: super::row::FlagKind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    flag(section, name, kind, default, Supported).help(help)
}

/// A Coracle-specific flag, which etcd does not have.
const fn coracle_flag(
    section: HelpSection,
    name: &'static str,
    kind: super::row::FlagKind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    Flag { is_coracle_only: true, ..etcd_flag(section, name, kind, default, help) }
}

const fn security(
    name: &'static str,
    kind: super::row::FlagKind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    etcd_flag(Security, name, kind, default, help)
}

/// A deprecated alias of the flag `canonical`.
const fn alias(name: &'static str, canonical: &'static str) -> Flag {
    flag(Hidden, name, Text, "", AliasOf(canonical))
}

/// A flag that has become a feature gate.
const fn gate(name: &'static str, gate: &'static str) -> Flag {
    flag(Hidden, name, Bool, "false", Gate(gate))
}

/// A flag that etcd has removed.
const fn removed(name: &'static str, kind: super::row::FlagKind, reason: &'static str) -> Flag {
    flag(Hidden, name, kind, "", Removed(reason))
}
