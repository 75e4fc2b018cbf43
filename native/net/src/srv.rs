//! DNS discovery for clients: finds the members' client URLs in the SRV records of a domain.
//!
//! `_etcd-client-ssl._tcp.<domain>` lists members with https, `_etcd-client._tcp.<domain>` those
//! with http. A suffix is appended to the service's name.

use std::fmt;

use crate::dns::{self, DnsError};

/// The environment variable that overrides the system's DNS server (`address:port`), for tests.
const NAMESERVER_ENV: &str = "CORACLE_NAMESERVER";

/// A member from an SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub secure: bool,
    /// `host:port`
    pub address: String,
    pub priority: u16,
    pub weight: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.secure { "https" } else { "http" }, self.address)
    }
}

/// Looks up the client endpoints in the SRV records of `domain`, https first.
pub async fn lookup_client_endpoints(
    domain: &str,
    suffix: &str,
) -> Result<Vec<Endpoint>, DnsError> {
    let nameserver = std::env::var(NAMESERVER_ENV).ok();
    let mut endpoints = Vec::new();
    let mut failures = Vec::new();
    for (secure, service) in [(true, "etcd-client-ssl"), (false, "etcd-client")] {
        let service = if suffix.is_empty() { service } else { &format!("{service}-{suffix}") };
        let name = format!("_{service}._tcp.{domain}");
        match dns::lookup_srv(&name, nameserver.as_deref()).await {
            Ok(records) => endpoints.extend(records.into_iter().map(|record| Endpoint {
                secure,
                address: format!("{}:{}", record.target.trim_end_matches('.'), record.port),
                priority: record.priority,
                weight: record.weight,
            })),
            Err(error) => failures.push(error),
        }
    }
    failures.try_into().map_or(Ok(endpoints), |both| Err(DnsError::Both(both)))
}
