//! The configuration as plain data, grouped by the modules that use it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use coracle_core::node::NodeConfig;
use coracle_native::logging::LogConfig;
use coracle_net::tls::TlsFlags;
use coracle_net::urls::Url;

use super::auth::AuthConfig;
use super::gates::FeatureGates;
use super::join::JoinConfig;

/// The configuration of a server.
#[derive(Clone, Debug)]
pub struct Config {
    pub node: NodeConfig,
    /// The error in `--initial-cluster`, if any. It matters only to a new member.
    pub initial_cluster_error: Option<String>,
    /// Whether `--initial-cluster` is set. Without it, the initial cluster is this member alone.
    pub has_initial_cluster: bool,
    /// How long a new single-member cluster waits at startup for peers from an earlier cluster to
    /// contact it (`--former-peers-wait`).
    pub former_peers_wait: Duration,
    pub join: Option<JoinConfig>,
    pub root_password: Option<super::PasswordFile>,
    pub standby: Option<super::StandbyConfig>,
    pub data_dir: PathBuf,
    /// The WAL directory, if `--wal-dir` sets one.
    pub wal_dir: Option<PathBuf>,
    pub listen_client_urls: Vec<Url>,
    /// Client URLs that serve only HTTP, not gRPC.
    pub listen_client_http_urls: Vec<Url>,
    pub listen_peer_urls: Vec<Url>,
    pub listen_metrics_urls: Vec<Url>,
    pub listen_console_urls: Vec<Url>,
    /// Whether the console may change keys.
    pub console_write: bool,
    pub backup_to: Option<coracle_backup::destination::Address>,
    pub backup: coracle_backup::writer::Options,
    pub backup_encoding: coracle_backup::encoding::Encoding,
    pub activity_history: bool,
    pub limits_file: Option<PathBuf>,
    pub max_concurrent_streams: u32,
    pub keepalive: KeepaliveConfig,
    pub socket_reuse_port: bool,
    pub tls: TlsConfig,
    pub http: HttpConfig,
    /// Whether gRPC reflection is served.
    pub grpc_reflection: bool,
    pub auth: AuthConfig,
    pub discovery: DiscoveryConfig,
    pub gates: FeatureGates,
    /// The number of threads that serve clients.
    pub front_threads: usize,
    /// Whether writes are fsynced. False only with `--unsafe-no-fsync`.
    pub fsync: bool,
    pub memory_mlock: bool,
    /// How long startup waits for the member to publish its attributes to the cluster. After that
    /// it serves clients anyway: without a quorum it can still serve serializable reads and report
    /// the fault.
    pub wait_cluster_ready: Duration,
    pub warning_unary_request_duration: Duration,
    /// `None` if calls are not traced.
    pub tracing: Option<TracingConfig>,
    pub log: LogConfig,
    pub audit_log: Option<coracle_native::logging::lossy::LogTarget>,
    /// Warnings to log as soon as logging is initialized.
    pub warnings: Vec<Warning>,
    /// Why the member must not start: one message for each protection that its settings ask for
    /// but do not provide. Only [`parse_unenforced`](super::parse_unenforced) returns any.
    pub missing_protections: Vec<String>,
}

impl Config {
    /// The source address for connections to peers, if the gate `SetMemberLocalAddr` is enabled:
    /// the first routable IP address among this member's peer URLs.
    pub fn local_address(&self) -> Option<IpAddr> {
        if !self.gates.is_enabled("SetMemberLocalAddr") {
            return None;
        }
        let urls = self.node.advertise_peer_urls.iter();
        let mut addresses = urls.filter_map(|url| Url::parse(url).ok()?.host().parse().ok());
        let found = addresses.find(|it: &IpAddr| !it.is_loopback() && !it.is_unspecified());
        match found {
            Some(address) => tracing::info!(
                LocalAddr = %address,
                "setting member local address from initial-advertise-peer-urls"
            ),
            None => tracing::warn!(
                "unable to set a member local address due to lack of suitable local addresses"
            ),
        }
        found
    }
}

/// The `--grpc-keepalive-…` flags. Zero means grpc-go's default: 5 minutes for `min_time`; if
/// either `interval` or `timeout` is zero, 2 hours and 20 seconds respectively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeepaliveConfig {
    pub min_time: Duration,
    pub interval: Duration,
    pub timeout: Duration,
}

/// The TLS settings for clients and peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    pub client: TlsFlags,
    pub peer: TlsFlags,
    /// Go's names of cipher suites; all are allowed if this is empty.
    pub cipher_suites: Vec<String>,
    /// `TLS1.2` or `TLS1.3`; the maximum may also be empty.
    pub min_version: String,
    pub max_version: String,
    pub self_signed_validity_years: u64,
}

/// Settings for plain HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpConfig {
    pub cors: Vec<String>,
    pub host_whitelist: Vec<String>,
    pub enable_grpc_gateway: bool,
    /// Whether JSON gateway errors also include their message under the key `error`.
    pub gateway_error_key: bool,
    /// Whether to export RPC latency histograms (`--metrics=extensive`).
    pub extensive_metrics: bool,
    /// Whether to serve CPU profiles (`--enable-pprof`).
    pub pprof: bool,
}

/// Where to look for the initial cluster if `--initial-cluster` is not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveryConfig {
    pub token: String,
    /// The endpoints of the discovery service; empty if none is used.
    pub endpoints: Vec<String>,
    pub dial_timeout: Duration,
    pub request_timeout: Duration,
    pub keepalive_time: Duration,
    pub keepalive_timeout: Duration,
    pub insecure_transport: bool,
    pub insecure_skip_tls_verify: bool,
    pub cert_file: String,
    pub key_file: String,
    pub ca_file: String,
    pub user: String,
    pub password: String,
    /// The domain of `--discovery-srv`, or empty.
    pub srv: String,
    pub srv_name: String,
    /// The DNS server to use instead of the system's.
    pub nameserver: Option<String>,
}

/// Which calls are traced, and the collector to which traces go (`--distributed-tracing-…`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TracingConfig {
    /// Host and port of the collector.
    pub address: String,
    pub service_name: String,
    /// This member's name in traces; may be empty.
    pub instance_id: String,
    /// Calls to trace per million, among those whose client has made no sampling decision.
    pub samples_per_million: u32,
}

/// A warning about the configuration, which is logged at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    Text(String),
    /// An unknown variable that begins with `ETCD_`.
    UnknownVariable(String),
    /// The value of `ETCD_VERSION`, which many container images set for their own use.
    SpecialVariable(String),
}
