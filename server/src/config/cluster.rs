//! The initial cluster: from the flags, or from a discovery service that the flags name.

use coracle_net::urls::parse_initial_cluster;

use super::settings::DiscoveryConfig;
use super::sources::FlagValues;

pub(super) fn discovery_config(values: &FlagValues) -> Result<DiscoveryConfig, String> {
    let config = DiscoveryConfig {
        token: values.string("discovery-token"),
        endpoints: values.list("discovery-endpoints"),
        dial_timeout: values.duration("discovery-dial-timeout"),
        request_timeout: values.duration("discovery-request-timeout"),
        keepalive_time: values.duration("discovery-keepalive-time"),
        keepalive_timeout: values.duration("discovery-keepalive-timeout"),
        insecure_transport: values.boolean("discovery-insecure-transport"),
        insecure_skip_tls_verify: values.boolean("discovery-insecure-skip-tls-verify"),
        cert_file: values.string("discovery-cert"),
        key_file: values.string("discovery-key"),
        ca_file: values.string("discovery-cacert"),
        user: values.string("discovery-user"),
        password: values.string("discovery-password"),
        srv: values.string("discovery-srv"),
        srv_name: values.string("discovery-srv-name"),
        nameserver: values.non_empty("nameserver").map(str::to_owned),
    };
    let bootstrap_sources = [
        !values.is_default("initial-cluster"),
        !config.srv.is_empty(),
        !config.endpoints.is_empty(),
    ];
    if bootstrap_sources.into_iter().filter(|given| *given).count() > 1 {
        return Err("multiple discovery or bootstrap flags are set. Choose one of \
                    \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\""
            .to_owned());
    }
    if config.token.is_empty() != config.endpoints.is_empty() {
        return Err("both --discovery-token and --discovery-endpoints must be set".to_owned());
    }
    Ok(config)
}

/// This member's peer URLs.
pub(super) fn advertised_peer_urls(values: &FlagValues) -> Result<Vec<String>, String> {
    values.advertisable_urls("initial-advertise-peer-urls").map_err(|(given, error)| {
        format!("--initial-advertise-peer-urls {given:?} must be \"host:port\" ({error})")
    })
}

pub(super) fn advertised_client_urls(values: &FlagValues) -> Result<Vec<String>, String> {
    values.advertisable_urls("advertise-client-urls").map_err(|(given, error)| {
        format!(
            "--advertise-client-urls {given:?} must be in the format \"host:port\", \
             \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" ({error})"
        )
    })
}

/// The initial cluster as (name, peer URL) pairs. Without `--initial-cluster`, and before
/// discovery, it is this member alone.
pub(super) fn initial_cluster(
    values: &FlagValues,
    name: &str,
    advertised: &[String],
) -> Result<Vec<(String, String)>, String> {
    match values.get("initial-cluster") {
        "" => Ok(advertised.iter().map(|url| (name.to_owned(), url.clone())).collect()),
        text => parse_initial_cluster(text).map_err(|error| error.to_string()),
    }
}
