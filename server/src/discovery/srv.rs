//! DNS discovery: finds the members of the initial cluster in the SRV records of a domain.
//!
//! `_etcd-server-ssl._tcp.<domain>` lists members with https, `_etcd-server._tcp.<domain>` those
//! with http. A suffix (`--discovery-srv-name`) is appended to the service's name. This member
//! recognises itself by its address; the others get numbers as names until they publish their own.

use std::net::SocketAddr;

use coracle_core::node::NodeConfig;
use coracle_net::dns;
use coracle_net::urls::Address;

use crate::config::settings::DiscoveryConfig;

pub(super) async fn initial_cluster(
    config: &DiscoveryConfig,
    node: &NodeConfig,
) -> Result<Vec<(String, String)>, String> {
    let suffix = match config.srv_name.as_str() {
        "" => String::new(),
        name => format!("-{name}"),
    };
    let mut cluster = Vec::new();
    let mut failures = Vec::new();
    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let service = format!("{service}{suffix}");
        match members(config, node, scheme, &service, cluster.len()).await {
            Ok(found) => {
                tracing::info!(
                    service_scheme = scheme,
                    service_name = service,
                    server_name = node.name,
                    discovery_srv = config.srv,
                    found_cluster = format!("{found:?}"),
                    "get cluster for {service} SRV"
                );
                cluster.extend(found);
            }
            Err(error) => failures.push(error),
        }
    }
    if cluster.is_empty() {
        return Err(failures.join("\n"));
    }
    for (name, url) in &cluster {
        tracing::info!(node = format!("{name}={url}"), "got bootstrap from DNS for etcd-server");
    }
    if !cluster.iter().any(|(name, _)| *name == node.name) {
        return Err(format!("cannot find local etcd member {:?} in SRV records", node.name));
    }
    Ok(cluster)
}

/// The members in the SRV records of one service. Other members are named with numbers, starting at
/// `number`.
async fn members(
    config: &DiscoveryConfig,
    node: &NodeConfig,
    scheme: &str,
    service: &str,
    mut number: usize,
) -> Result<Vec<(String, String)>, String> {
    let failed = |error: String| format!("error querying DNS SRV records for _{service} {error}");
    let mut own = Vec::new();
    for url in &node.advertise_peer_urls {
        let (url_scheme, host) = url.split_once("://").unwrap_or(("", url));
        let address = resolve(host).await.map_err(failed)?;
        own.push((address, url_scheme, url));
    }
    let name = format!("_{service}._tcp.{}", config.srv);
    let records = dns::lookup_srv(&name, config.nameserver.as_deref())
        .await
        .map_err(|error| failed(error.to_string()))?;
    let mut members = Vec::new();
    let mut failure = None;
    for record in records {
        let host = format!("{}:{}", record.target.trim_end_matches('.'), record.port);
        let address = match resolve(&format!("{}:{}", record.target, record.port)).await {
            Ok(address) => address,
            Err(error) => {
                failure = Some(error);
                continue;
            }
        };
        let url = format!("{scheme}://{host}");
        match own.iter().find(|(own, ..)| own.iter().any(|own| address.contains(own))) {
            Some((_, own_scheme, own_url)) if *own_scheme != scheme => {
                failure = Some(format!(
                    "bootstrap at {url} from DNS for {service} has scheme mismatch with expected \
                     peer {own_url}"
                ));
            }
            Some(_) => members.push((node.name.clone(), url)),
            None => {
                members.push((number.to_string(), url));
                number += 1;
            }
        }
    }
    match failure {
        Some(error) if members.is_empty() => Err(failed(error)),
        _ => Ok(members),
    }
}

async fn resolve(address: &str) -> Result<Vec<SocketAddr>, String> {
    match Address::parse(address).map_err(|error| error.to_string())? {
        Address::Tcp { host, port } => {
            dns::lookup_host(&host, port).await.map_err(|error| error.to_string())
        }
        Address::Unix(_) => Ok(Vec::new()),
    }
}
