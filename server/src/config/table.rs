//! The table of flags: name, type, default, effect, help.
//!
//! Names, defaults and meanings are those of etcd 3.7. The command line, the environment, the
//! configuration file, `--help` and `docs/flags.md` all use this table.

use super::row::Effect::{Accepted, Acts, Deprecated, Former, Gate, Internal, Removed};
use super::row::Kind::{
    Bool, Duration as Time, Gates, Ignored, List, Number, OneOf, Signed, Text, Unsigned32, Urls,
};
use super::row::Section::{
    Auth, Clustering, Features, Logging, Member, Monitoring, Nowhere, Security, Tracing, Unsafe,
};
use super::row::{Flag, Section};

const NO_BBOLT: &str = "the backend is not bbolt";
const NO_V2: &str = "the v2 store is not part of this server";
const NO_PROXY: &str = "the v2 proxy is not part of this server";
const NO_V2_DISCOVERY: &str = "v2 discovery is gone; use --discovery-token";
const LONG_GONE: &str = "etcd removed it long ago";

/// All flags, in the order of the help.
#[rustfmt::skip] // A table.
pub(super) const FLAGS: &[Flag] = &[
    acts(Member, "name", Text, "default", "Human-readable name for this member."),
    acts(Member, "data-dir", Text, "", "Path to the data directory ('<name>.etcd' if empty)."),
    acts(Member, "wal-dir", Text, "",
        "Path to a separate folder for the log (in the data directory if empty)."),
    own(Member, "container", Bool, "false",
        "Use the defaults for containers: listen for clients on all addresses, and keep the data \
         in /var/lib/coracle (not in etcd)."),
    acts(Member, "snapshot-count", Number, "10000",
        "Committed transactions that trigger a snapshot of the log."),
    acts(Member, "heartbeat-interval", Number, "100",
        "Time of a heartbeat interval, in milliseconds."),
    acts(Member, "election-timeout", Number, "1000",
        "Time for an election to timeout, in milliseconds."),
    flag(Member, "initial-election-tick-advance", Bool, "true",
        Accepted("a member's first election timeout is random like the later ones")),
    acts(Member, "listen-peer-urls", Urls, "http://localhost:2380",
        "URLs to listen on for peer traffic."),
    acts(Member, "listen-client-urls", Urls, "http://localhost:2379",
        "URLs to listen on for client gRPC and HTTP traffic."),
    acts(Member, "listen-client-http-urls", Urls, "",
        "URLs to listen on for HTTP only; --listen-client-urls then serve only gRPC."),
    flag(Member, "max-wals", Number, "5",
        Accepted("--snapshot-catchup-entries determines how much of the log is kept")),
    acts(Member, "memory-mlock", Bool, "false", "Keep the server's pages in memory."),
    acts(Member, "quota-backend-bytes", Signed, "0",
        "Backend size that raises a NOSPACE alarm; 0: 2 GiB, negative: none."),
    flag(Member, "backend-bbolt-freelist-type", Text, "map", Accepted(NO_BBOLT)),
    acts(Member, "backend-batch-interval", Time, "",
        "Time after which applied state is made durable. If empty: '100ms', and up to '3s' while \
         only small writes keep arriving."),
    flag(Member, "backend-batch-limit", Signed, "0",
        Accepted("applied state is made durable by time and size, not by number of operations")),
    acts(Member, "max-txn-ops", Number, "128", "Maximum number of operations in a transaction."),
    acts(Member, "max-request-bytes", Number, "1572864",
        "Maximum size of a client request, in bytes; more than 1 GiB counts as 1 GiB."),
    own(Member, "max-buffered-read-bytes", Number, "268435456",
        "How much a write may read and compare, and the memory of a read that sorts by value or \
         has several ranges, in bytes; 0: no limit. A memory limit below 2 GiB lowers the default \
         (not in etcd)."),
    own(Member, "limits-file", Text, "",
        "Path to a YAML file with limits for users, certificates and addresses. Changes apply \
         without a restart (not in etcd)."),
    acts(Member, "max-concurrent-streams", Unsigned32, "4294967295",
        "Maximum number of open streams of one connection, and of JSON calls of one address."),
    flag(Member, "grpc-keepalive-min-time", Time, "5s", Acts)
        .help("Minimum interval between two pings of a client; 0: 5m."),
    flag(Member, "grpc-keepalive-interval", Time, "2h", Acts)
        .help("Time without traffic after which the server pings a client; if this or the timeout \
               is 0: 2h."),
    flag(Member, "grpc-keepalive-timeout", Time, "20s", Acts)
        .help("Time limit for the response to a ping; if this or the interval is 0: 20s."),
    flag(Member, "socket-reuse-port", Bool, "false", Acts)
        .help("Set SO_REUSEPORT on listening sockets."),
    flag(Member, "socket-reuse-address", Bool, "false", Accepted("SO_REUSEADDR is always set")),
    acts(Member, "enable-grpc-gateway", Bool, "true", "Serve the JSON gateway."),
    own(Member, "enable-grpc-reflection", Bool, "false",
        "Serve gRPC's server reflection, for tools such as grpcurl (not in etcd)."),
    own(Member, "gateway-error-key", Bool, "false",
        "Repeat the message of JSON errors as 'error', as etcd did until 3.5 (not in etcd)."),
    flag(Member, "raft-read-timeout", Time, "5s",
        Accepted("calls between members have their own time limit")),
    flag(Member, "raft-write-timeout", Time, "5s",
        Accepted("calls between members have their own time limit")),
    acts(Member, "feature-gates", Gates, "", "Features to turn on or off: 'A=true,B=false'."),
    acts(Clustering, "initial-advertise-peer-urls", Urls, "http://localhost:2380",
        "This member's peer URLs, to advertise to the rest of the cluster."),
    acts(Clustering, "initial-cluster", Text, "",
        "Initial cluster: 'name=URL,...' (this member alone if empty)."),
    acts(Clustering, "initial-cluster-state", OneOf(&["new", "existing"]), "new",
        "Whether the cluster is 'new', or 'existing' and joined."),
    acts(Clustering, "initial-cluster-token", Text, "etcd-cluster",
        "Keeps clusters with the same configuration apart."),
    acts(Clustering, "advertise-client-urls", Urls, "http://localhost:2379",
        "This member's client URLs, to advertise to the public."),
    own(Clustering, "join", List, "",
        "Client URLs of the cluster that this member joins, or returns to, if it has no data (not \
         in etcd)."),
    own(Clustering, "join-cacert", Text, "",
        "Trusted authorities for --join, instead of --trusted-ca-file (not in etcd)."),
    own(Clustering, "join-cert", Text, "",
        "Client certificate for --join, instead of the member's own (not in etcd)."),
    own(Clustering, "join-key", Text, "", "Key of that certificate (not in etcd)."),
    own(Clustering, "join-user", Text, "",
        "User with the role root for --join: 'name' or 'name:password' (not in etcd)."),
    own(Clustering, "join-password", Text, "", "The password of that user (not in etcd)."),
    acts(Clustering, "discovery-token", Text, "", "Token of the cluster at the discovery service."),
    acts(Clustering, "discovery-endpoints", List, "", "Endpoints of the discovery service."),
    acts(Clustering, "discovery-dial-timeout", Time, "2s",
        "Time limit for connecting to the discovery service."),
    acts(Clustering, "discovery-request-timeout", Time, "5s",
        "Time limit for a request to the discovery service."),
    acts(Clustering, "discovery-keepalive-time", Time, "2s",
        "Interval between pings to the discovery service."),
    acts(Clustering, "discovery-keepalive-timeout", Time, "6s",
        "Time limit for the response to such a ping."),
    acts(Clustering, "discovery-insecure-transport", Bool, "true",
        "Connect to the discovery service without TLS."),
    acts(Clustering, "discovery-insecure-skip-tls-verify", Bool, "false",
        "Do not verify the certificate of the discovery service."),
    acts(Clustering, "discovery-cert", Text, "", "Client certificate for the discovery service."),
    acts(Clustering, "discovery-key", Text, "", "Key of that certificate."),
    acts(Clustering, "discovery-cacert", Text, "",
        "Trusted authorities for the certificate of the discovery service."),
    acts(Clustering, "discovery-user", Text, "",
        "User at the discovery service: 'name' or 'name:password'."),
    acts(Clustering, "discovery-password", Text, "", "The password of that user."),
    acts(Clustering, "discovery-srv", Text, "",
        "DNS domain whose SRV records name the initial cluster."),
    acts(Clustering, "discovery-srv-name", Text, "",
        "Suffix of the service's name in these records."),
    acts(Clustering, "strict-reconfig-check", Bool, "true",
        "Reject reconfiguration requests that would cause quorum loss."),
    acts(Clustering, "pre-vote", Bool, "true",
        "Before an election, ask the other members whether they would vote, which does not \
         disturb a leader."),
    acts(Clustering, "auto-compaction-mode", Text, "periodic",
        "Unit of --auto-compaction-retention: 'periodic' (time) or 'revision'. 'space' keeps as \
         much history as fits into the quota, and at least that time (not in etcd)."),
    acts(Clustering, "auto-compaction-retention", Text, "0",
        "History to keep, e.g. '8' (hours), '30m', or a number of revisions; 0: all of it, or with \
         'space' no minimum."),
    security("cert-file", Text, "", "Server certificate for clients."),
    security("key-file", Text, "", "Key of that certificate."),
    security("client-cert-file", Text, "",
        "Client certificate for connections of the server to itself and to others."),
    security("client-key-file", Text, "", "Key of that certificate."),
    security("client-cert-auth", Bool, "false", "Require certificates from clients."),
    security("client-crl-file", Text, "", "File with revoked certificates of clients."),
    security("client-cert-allowed-cn", List, "",
        "Common names that are accepted in certificates of clients."),
    security("client-cert-allowed-hostname", List, "",
        "Host names that are accepted in certificates of clients."),
    security("trusted-ca-file", Text, "",
        "Trusted authorities for certificates of clients."),
    security("auto-tls", Bool, "false",
        "Serve clients with a certificate that the server creates."),
    security("peer-cert-file", Text, "", "Server certificate for peers."),
    security("peer-key-file", Text, "", "Key of that certificate."),
    security("peer-client-cert-file", Text, "", "Client certificate for connections to peers."),
    security("peer-client-key-file", Text, "", "Key of that certificate."),
    security("peer-client-cert-auth", Bool, "false", "Require certificates from peers."),
    security("peer-trusted-ca-file", Text, "",
        "Trusted authorities for certificates of peers."),
    security("peer-crl-file", Text, "", "File with revoked certificates of peers."),
    security("peer-cert-allowed-cn", List, "",
        "Common names that are accepted in certificates of peers."),
    security("peer-cert-allowed-hostname", List, "",
        "Host names that are accepted in certificates of peers."),
    security("peer-auto-tls", Bool, "false",
        "Serve peers with a certificate that the server creates."),
    security("peer-skip-client-san-verification", Bool, "false",
        "Do not compare peers' addresses with their certificates."),
    security("self-signed-cert-validity", Number, "1",
        "Validity of certificates that the server creates, in years."),
    security("cipher-suites", List, "", "TLS cipher suites, by their Go names (all if empty)."),
    security("tls-min-version", Text, "TLS1.2", "Lowest version of TLS: 'TLS1.2' or 'TLS1.3'."),
    security("tls-max-version", Text, "",
        "Highest version of TLS: 'TLS1.2' or 'TLS1.3' (no limit if empty)."),
    acts(Security, "cors", List, "*", "Origins whose web pages may send requests; '*': all."),
    acts(Security, "host-whitelist", List, "*",
        "Host names that are accepted in HTTP requests without TLS; '*': all."),
    acts(Auth, "auth-token", Text, "simple",
        "Tokens: 'simple', or 'jwt,sign-method=M[,pub-key=F][,priv-key=F][,ttl=5m]'."),
    own(Auth, "root-password-file", Text, "",
        "If authentication is off at a start, turn it on with this password for root. --join logs \
         in with it (not in etcd)."),
    acts(Auth, "bcrypt-cost", Number, "10", "Cost of hashing passwords, 4 to 31."),
    acts(Auth, "auth-token-ttl", Number, "300",
        "Time after its last use when a simple token expires, in seconds."),
    acts(Monitoring, "listen-metrics-urls", Urls, "",
        "Additional URLs to listen on for '/metrics', '/health', '/livez' and '/readyz'."),
    own(Monitoring, "listen-console-urls", Urls, "",
        "URLs to listen on for the console, a web page with the members and keys (not in etcd)."),
    own(Monitoring, "activity-history", Bool, "true",
        "Record the last day and count requests by client, for the console (not in etcd)."),
    own(Monitoring, "console-write", Bool, "false",
        "Let the console change keys, leases, users and roles, if its user may (not in etcd)."),
    acts(Monitoring, "metrics", Text, "basic",
        "Level of detail of the metrics; 'extensive' adds the duration of calls."),
    acts(Monitoring, "enable-pprof", Bool, "false",
        "Serve '/debug/pprof/' on the client URLs: the processor time of each thread."),
    acts(Logging, "logger", Text, "zap", "Type of the logger; only 'zap' is possible."),
    acts(Logging, "log-outputs", List, "default",
        "Where logs go: 'stderr' (the default), 'stdout', 'systemd/journal', or files."),
    acts(Logging, "log-level", Text, "info",
        "Lowest level that is logged: debug, info, warn, error, panic or fatal."),
    acts(Logging, "log-format", Text, "json",
        "Format of the log: 'json' (one object per line) or 'console'."),
    acts(Logging, "enable-log-rotation", Bool, "false",
        "Begin a new log file when the current one is large."),
    acts(Logging, "log-rotation-config-json", Text,
        r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
        "Largest size (MB), age (days) and number of files, 0 for no limit; how to name them."),
    own(Logging, "audit-log", Text, "",
        "Path to a file, or stdout, for one JSON line per write, login and denial. The file \
         rotates by maxsize and maxbackups of --log-rotation-config-json, where 0 backups means 9 \
         (not in etcd)."),
    flag(Logging, "disable-log-sampling", Bool, "false", Accepted("no line of the log is dropped")),
    acts(Logging, "warning-unary-request-duration", Time, "300ms",
        "Log requests that take longer."),
    acts(Tracing, "enable-distributed-tracing", Bool, "false",
        "Send traces of calls to an OpenTelemetry collector, with OTLP over gRPC."),
    acts(Tracing, "distributed-tracing-address", Text, "localhost:4317",
        "Host and port of the collector."),
    acts(Tracing, "distributed-tracing-service-name", Text, "etcd",
        "Name of the service in traces; the same for all members."),
    acts(Tracing, "distributed-tracing-instance-id", Text, "",
        "Name of this member in traces; unique."),
    acts(Tracing, "distributed-tracing-sampling-rate", Signed, "0",
        "Number of traced calls in a million, for clients that do not decide it themselves."),
    acts(Features, "corrupt-check-time", Time, "0s",
        "Interval between comparisons of the members' data; 0: never."),
    acts(Features, "compact-hash-check-time", Time, "1m",
        "Interval between comparisons of compacted data, with the feature gate CompactHashCheck."),
    acts(Features, "compaction-batch-limit", Signed, "1000",
        "Highest number of revisions that a compaction deletes at once."),
    acts(Features, "compaction-sleep-interval", Time, "10ms",
        "Pause between two batches of a compaction."),
    acts(Features, "watch-progress-notify-interval", Time, "10m",
        "Interval of periodic watch progress notifications."),
    acts(Features, "warning-apply-duration", Time, "100ms",
        "Log requests whose application takes longer."),
    acts(Features, "bootstrap-defrag-threshold-megabytes", Number, "0",
        "Defragment at the start if this frees as much disk space (MB); 0: never."),
    acts(Features, "max-learners", Number, "1", "Maximum number of learners in the cluster."),
    acts(Features, "downgrade-check-time", Time, "5s",
        "Interval between checks whether all members run the version of a downgrade."),
    acts(Features, "wait-cluster-ready-timeout", Time, "5s",
        "How long clients wait at the start while the cluster has no quorum."),
    own(Features, "backup-to", Text, "",
        "Back up continuously to this folder, or to s3://BUCKET/PREFIX (not in etcd)."),
    own(Features, "backup-encrypt-to", List, "",
        "Encrypt the backup to these public keys of age, or to those in a file (not in etcd)."),
    own(Features, "backup-compress", Bool, "false",
        "Compress the backup with zstd (not in etcd)."),
    own(Features, "start-from-backup", Bool, "false",
        "If all members are empty, restore the end of the backup in --backup-to (not in etcd)."),
    own(Features, "start-from-snapshot", Bool, "false",
        "If all members are empty, wait for `coracle utl snapshot receive`, and begin with that \
         snapshot (not in etcd)."),
    own(Features, "backup-identity", Text, "",
        "File with age's private key, for --start-from-backup (not in etcd)."),
    own(Features, "backup-max-lag", Time, "10s",
        "How far the backup may be behind while its destination keeps up (not in etcd)."),
    own(Features, "backup-snapshot-interval", Time, "6h",
        "How often the backup gets a full snapshot (not in etcd)."),
    own(Features, "backup-retention", Time, "168h",
        "How far back the backup must reach; 0 deletes nothing. The longest one of all members \
         counts (not in etcd)."),
    own(Features, "backup-log-bytes", Number, "536870912",
        "How much more log a member keeps while the backup is behind (not in etcd)."),
    own(Features, "self-healing", Bool, "true",
        "Repair damaged files from other members, defragment, and disarm NOSPACE without an \
         operator (not in etcd)."),
    own(Features, "scrub-interval", Time, "24h",
        "How often --self-healing reads all files to find damage; 0: never (not in etcd)."),
    own(Features, "compare-interval", Time, "24h",
        "How often the members compare all their stored data; 0: only after an upgrade or a \
         restore. They always compare what they apply (not in etcd)."),
    own(Features, "former-peers-wait", Time, "500ms",
        "How long a new cluster of one member listens before it starts: if members of a cluster \
         with its ID call, its data is missing, and it stops. It does not wait with the default \
         peer URL (not in etcd)."),
    own(Features, "lease-reads", Bool, "false",
        "Linearizable reads do not ask a quorum while the leader's lease lasts (not in etcd). Set \
         this on every member; unless a majority has it, reads ask a quorum. A member that has or \
         had this flag waits an election timeout before it votes, after its start and after the \
         end of the leader's process. Reads can be stale if the members' clocks run at different \
         speeds, or if the leader is paused."),
    acts(Features, "snapshot-catchup-entries", Number, "5000",
        "Number of log entries before a snapshot that are kept for slow followers."),
    acts(Unsafe, "force-new-cluster", Bool, "false",
        "Start a new cluster that consists only of this member, with its data."),
    acts(Unsafe, "unsafe-no-fsync", Bool, "false",
        "Never sync to disk: a crash of the machine may lose data."),
    flag(Nowhere, "front-threads", Number, "0", Internal)
        .help("Threads that serve clients; 0 means one per core."),
    flag(Nowhere, "nameserver", Text, "", Internal)
        .help("DNS server to ask, as 'address:port'; those of the system if empty."),
    former("experimental-corrupt-check-time", "corrupt-check-time"),
    former("experimental-compact-hash-check-time", "compact-hash-check-time"),
    former("experimental-compaction-batch-limit", "compaction-batch-limit"),
    former("experimental-compaction-sleep-interval", "compaction-sleep-interval"),
    former("experimental-watch-progress-notify-interval", "watch-progress-notify-interval"),
    former("experimental-downgrade-check-time", "downgrade-check-time"),
    former("experimental-warning-apply-duration", "warning-apply-duration"),
    former("experimental-warning-unary-request-duration", "warning-unary-request-duration"),
    former("experimental-memory-mlock", "memory-mlock"),
    former("experimental-bootstrap-defrag-threshold-megabytes",
        "bootstrap-defrag-threshold-megabytes"),
    former("experimental-wait-cluster-ready-timeout", "wait-cluster-ready-timeout"),
    former("experimental-max-learners", "max-learners"),
    former("experimental-snapshot-catchup-entries", "snapshot-catchup-entries"),
    former("experimental-snapshot-catch-up-entries", "snapshot-catchup-entries"),
    former("experimental-peer-skip-client-san-verification", "peer-skip-client-san-verification"),
    former("experimental-enable-distributed-tracing", "enable-distributed-tracing"),
    former("experimental-distributed-tracing-address", "distributed-tracing-address"),
    former("experimental-distributed-tracing-service-name", "distributed-tracing-service-name"),
    former("experimental-distributed-tracing-instance-id", "distributed-tracing-instance-id"),
    former("experimental-distributed-tracing-sampling-rate", "distributed-tracing-sampling-rate"),
    gate("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    gate("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    gate("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    gate("experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
    gate("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    gate("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    gate("experimental-set-member-localaddr", "SetMemberLocalAddr"),
    flag(Nowhere, "max-snapshots", Number, "5", Deprecated(
        "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
        "a member keeps one snapshot, its backend")),
    flag(Nowhere, "v2-deprecation",
        OneOf(&["write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
        "write-only", Deprecated(
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value \
             is enforced, ignoring user input.",
            NO_V2)),
    gone("enable-v2", Bool, NO_V2),
    gone("experimental-enable-v2v3", Text, NO_V2),
    gone("discovery", Text, NO_V2_DISCOVERY),
    gone("discovery-fallback", OneOf(&["exit", "proxy"]), NO_V2_DISCOVERY),
    gone("discovery-proxy", Text, NO_V2_DISCOVERY),
    gone("proxy", OneOf(&["off", "readonly", "on"]), NO_PROXY),
    gone("proxy-failure-wait", Number, NO_PROXY),
    gone("proxy-refresh-interval", Number, NO_PROXY),
    gone("proxy-dial-timeout", Number, NO_PROXY),
    gone("proxy-write-timeout", Number, NO_PROXY),
    gone("proxy-read-timeout", Number, NO_PROXY),
    gone("debug", Ignored, "use --log-level=debug"),
    gone("log-package-levels", Text, "use --log-level"),
    gone("log-output", Text, "use --log-outputs"),
    gone("cluster-active-size", Ignored, LONG_GONE),
    gone("cluster-remove-delay", Ignored, LONG_GONE),
    gone("cluster-sync-interval", Ignored, LONG_GONE),
    gone("config", Ignored, LONG_GONE),
    gone("force", Ignored, LONG_GONE),
    gone("max-result-buffer", Ignored, LONG_GONE),
    gone("max-retry-attempts", Ignored, LONG_GONE),
    gone("peer-heartbeat-interval", Ignored, LONG_GONE),
    gone("peer-election-timeout", Ignored, LONG_GONE),
    gone("retry-interval", Ignored, LONG_GONE),
    gone("snapshot", Ignored, LONG_GONE),
    gone("v", Ignored, LONG_GONE),
    gone("vv", Ignored, LONG_GONE),
];

const fn flag(
    section: Section,
    name: &'static str,
    kind: super::row::Kind,
    default: &'static str,
    effect: super::row::Effect,
) -> Flag {
    Flag { name, kind, default, section, effect, help: "", is_own: false }
}

const fn acts(
    section: Section,
    name: &'static str,
    kind: super::row::Kind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    flag(section, name, kind, default, Acts).help(help)
}

/// A flag that etcd lacks.
const fn own(
    section: Section,
    name: &'static str,
    kind: super::row::Kind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    Flag { is_own: true, ..acts(section, name, kind, default, help) }
}

const fn security(
    name: &'static str,
    kind: super::row::Kind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    acts(Security, name, kind, default, help)
}

/// An old name of a flag.
const fn former(name: &'static str, today: &'static str) -> Flag {
    flag(Nowhere, name, Text, "", Former(today))
}

/// A flag that has become a feature gate.
const fn gate(name: &'static str, gate: &'static str) -> Flag {
    flag(Nowhere, name, Bool, "false", Gate(gate))
}

/// A flag that etcd has removed.
const fn gone(name: &'static str, kind: super::row::Kind, reason: &'static str) -> Flag {
    flag(Nowhere, name, kind, "", Removed(reason))
}
