//! The log lines of a starting server. They match etcd's messages, because start scripts wait for
//! them.

use std::path::Path;

use coracle_core::node::{ETCD_VERSION, NodeInfo};
use coracle_net::urls::Url;

use crate::config::{Config, Warning};

/// Logs the configuration, with etcd's field names.
pub(crate) fn log_config(config: &Config) {
    config.warnings.iter().for_each(log_warning);
    let node = &config.node;
    let cluster = node.initial_cluster.iter().map(|(name, url)| format!("{name}={url}"));
    tracing::info!(
        etcd_version = ETCD_VERSION,
        coracle_version = env!("CARGO_PKG_VERSION"),
        max_cpu_available = config.front_threads,
        name = node.name,
        data_dir = %config.data_dir.display(),
        wal_dir = %config.wal_dir.as_deref().unwrap_or(Path::new("")).display(),
        fsync = config.fsync,
        force_new_cluster = node.force_new_cluster,
        heartbeat_interval = format!("{:?}", node.heartbeat_interval),
        election_timeout = format!("{:?}", node.election_timeout),
        snapshot_count = node.snapshot_count,
        snapshot_catchup_entries = node.snapshot_catchup_entries,
        initial_advertise_peer_urls = ?node.advertise_peer_urls,
        listen_peer_urls = ?url_strings(&config.listen_peer_urls),
        advertise_client_urls = ?node.advertise_client_urls,
        listen_client_urls = ?url_strings(&config.listen_client_urls),
        listen_metrics_urls = ?url_strings(&config.listen_metrics_urls),
        initial_cluster = cluster.collect::<Vec<_>>().join(","),
        initial_cluster_state = format!("{:?}", node.initial_cluster_state).to_lowercase(),
        initial_cluster_token = node.initial_cluster_token,
        quota_backend_bytes = node.quota_backend_bytes,
        max_request_bytes = node.max_request_bytes,
        max_concurrent_streams = config.max_concurrent_streams,
        pre_vote = node.pre_vote,
        "starting an etcd server"
    );
}

pub(crate) fn log_warning(warning: &Warning) {
    match warning {
        Warning::Text(text) => tracing::warn!("{text}"),
        Warning::UnknownVariable(variable) => {
            tracing::warn!(environment_variable = variable, "unrecognized environment variable");
        }
        Warning::SpecialVariable(value) => {
            tracing::warn!(key = "ETCD_VERSION", value, "cannot set special environment variable");
        }
    }
}

/// Logs the member's identity, and whether its data directory is new.
pub(crate) fn log_member(info: &NodeInfo, is_new: bool) {
    tracing::info!(
        cluster_id = format!("{:x}", info.cluster_id),
        local_member_id = format!("{:x}", info.member_id),
        commit_index = info.committed,
        "{}",
        if is_new { "starting local member" } else { "restarting local member" }
    );
}

/// The URLs on which a server is reachable.
pub(crate) struct ListenUrls {
    peers: Vec<Url>,
    clients: Vec<Url>,
    /// The URLs of `--listen-client-http-urls`.
    http: Vec<Url>,
    metrics: Vec<Url>,
    console: Vec<Url>,
}

impl ListenUrls {
    pub(crate) fn from_config(config: &Config) -> ListenUrls {
        ListenUrls {
            peers: config.listen_peer_urls.clone(),
            clients: config.listen_client_urls.clone(),
            http: config.listen_client_http_urls.clone(),
            metrics: config.listen_metrics_urls.clone(),
            console: config.listen_console_urls.clone(),
        }
    }

    pub(crate) fn log_serving_peers(&self) {
        for url in &self.peers {
            tracing::info!(address = address(url), "serving peer traffic");
        }
    }

    pub(crate) fn log_serving_clients(&self) {
        let traffic = if self.http.is_empty() { "grpc+http" } else { "grpc" };
        let clients = self.clients.iter().map(|url| (url, traffic));
        for (url, traffic) in clients.chain(self.http.iter().map(|url| (url, "http"))) {
            let text = match url.secure {
                true => "serving client traffic securely",
                false => "serving client traffic insecurely; this is strongly discouraged!",
            };
            tracing::info!(traffic, address = address(url), "{text}");
        }
        for url in &self.console {
            tracing::info!(address = %url, "serving the console");
        }
        for url in &self.metrics {
            tracing::info!(address = %url, "serving metrics");
        }
    }
}

fn url_strings(urls: &[Url]) -> Vec<String> {
    urls.iter().map(Url::to_string).collect()
}

/// The URL without its scheme.
fn address(url: &Url) -> String {
    let url = url.to_string();
    url.split_once("://").map_or(url.clone(), |(_, address)| address.to_owned())
}
