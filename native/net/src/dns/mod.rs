//! Resolves names by the rules of Go's resolver, which `docs/network.md` lists.
//!
//! The libc resolver is insufficient: it cannot look up SRV records, returns only one name from a
//! reverse lookup, and in musl skips the search list for names with a dot. It is used only on
//! machines with name services other than the hosts file and DNS.
//!
//! Nothing is cached, because a pod's name gets a new address with each restart.
//!
//! Libraries parse the messages and `resolv.conf`. A whole resolver, `hickory-resolver`, would add
//! 41 crates and follow other rules.

mod query;
mod settings;

use std::cmp::Reverse;
use std::ffi::CString;
use std::net::{AddrParseError, IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use futures_util::future::join_all;
use simple_dns::TYPE;

use self::query::Record;
use self::settings::{ResolverSettings, has_other_name_services, visit_hosts_file};

/// One SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SrvRecord {
    pub priority: u16,
    pub weight: u16,
    pub port: u16,
    pub target: String,
}

/// A failed DNS lookup. The messages match Go's.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    #[error("nameserver {0:?}: {1}")]
    Nameserver(String, AddrParseError),
    #[error("lookup {0}: no such host")]
    InvalidName(String),
    #[error("lookup {name} on {server}: {cause}")]
    Lookup { name: String, server: SocketAddr, cause: String },
    /// The errors of the lookups for https and for http.
    #[error("dns lookup errors: {} and {}", .0[0], .0[1])]
    Both(Box<[DnsError; 2]>),
}

/// Resolves `host`, which may be an IP literal, to its addresses in order of preference.
pub async fn lookup_host(host: &str, port: u16) -> Result<Vec<SocketAddr>, DnsError> {
    if let Some(address) = parse_address(host.trim_end_matches('.'), port) {
        return Ok(vec![address]);
    }
    if matches!(host, "" | "localhost" | "localhost.") {
        return Ok(vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]);
    }
    if has_other_name_services()
        && let Ok(found) = tokio::net::lookup_host((host, port)).await
    {
        return Ok(found.collect());
    }
    let mut found = Vec::new();
    visit_hosts_file(|address, name| {
        if name.eq_ignore_ascii_case(host.trim_end_matches('.')) {
            found.extend(parse_address(address, port));
        }
    });
    if found.is_empty() {
        let settings = ResolverSettings::read();
        let kinds: &[TYPE] =
            if settings.options.no_aaaa { &[TYPE::A] } else { &[TYPE::A, TYPE::AAAA] };
        for record in search(&settings, host, kinds).await? {
            if let Record::Address(address) = record {
                found.push(SocketAddr::new(address, port));
            }
        }
    }
    found.sort_by_key(|address| precedence(address.ip()));
    Ok(found)
}

/// Sort key that follows RFC 6724's address precedence.
fn precedence(address: IpAddr) -> u8 {
    match address {
        IpAddr::V6(address) if address.is_unique_local() => 2,
        IpAddr::V6(_) => 0,
        IpAddr::V4(_) => 1,
    }
}

/// Reverse lookup: all names of `address`, without their trailing dots.
pub(crate) async fn lookup_names(address: IpAddr) -> Vec<String> {
    let mut names = Vec::new();
    visit_hosts_file(|listed, name| {
        if parse_address(listed, 0).is_some_and(|listed| listed.ip() == address) {
            names.push(name.to_owned());
        }
    });
    if names.is_empty() {
        let records = search(&ResolverSettings::read(), &reverse_name(address), &[TYPE::PTR]).await;
        for record in records.unwrap_or_default() {
            if let Record::Name(name) = record {
                names.push(name);
            }
        }
    }
    if names.is_empty() && has_other_name_services() {
        let name = tokio::task::spawn_blocking(move || dns_lookup::lookup_addr(&address)).await;
        names.extend(name.ok().and_then(Result::ok));
    }
    names
}

fn reverse_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            format!("{}.in-addr.arpa.", Ipv4Addr::from(address.to_bits().swap_bytes()))
        }
        IpAddr::V6(address) => {
            let digits = format!("{:032x}", address.to_bits());
            digits.chars().rev().flat_map(|digit| [digit, '.']).collect::<String>() + "ip6.arpa."
        }
    }
}

/// The SRV records of `name`, sorted by priority and weight. `server` is `address:port`; without it
/// the servers in `/etc/resolv.conf` are queried.
pub async fn lookup_srv(name: &str, server: Option<&str>) -> Result<Vec<SrvRecord>, DnsError> {
    let mut settings = ResolverSettings::read();
    if let Some(server) = server {
        settings.servers =
            vec![server.parse().map_err(|error| DnsError::Nameserver(server.to_owned(), error))?];
    }
    let mut found = Vec::new();
    for record in search(&settings, name, &[TYPE::SRV]).await? {
        if let Record::Srv(srv) = record {
            found.push(srv);
        }
    }
    found.sort_by_key(|record| (record.priority, Reverse(record.weight)));
    Ok(found)
}

/// Queries `name` with each search domain in turn, and returns the first records found.
async fn search(
    settings: &ResolverSettings,
    name: &str,
    kinds: &[TYPE],
) -> Result<Vec<Record>, DnsError> {
    let mut failure = DnsError::InvalidName(name.to_owned());
    let at_once = if settings.options.single_request || settings.options.single_request_reopen {
        1
    } else {
        kinds.len()
    };
    for candidate in settings.candidates(name) {
        let mut records = Vec::new();
        for kinds in kinds.chunks(at_once) {
            for result in
                join_all(kinds.iter().map(|kind| query::resolve(settings, &candidate, *kind))).await
            {
                match result {
                    Ok(found) => records.extend(found),
                    Err((server, cause)) => {
                        failure = DnsError::Lookup { name: name.to_owned(), server, cause }
                    }
                }
            }
        }
        if !records.is_empty() {
            return Ok(records);
        }
    }
    Err(failure)
}

/// Parses an IP address with an optional IPv6 zone: `fe80::1%eth0`, or URL-encoded as
/// `fe80::1%25eth0`.
pub(crate) fn parse_address(text: &str, port: u16) -> Option<SocketAddr> {
    let Some((address, zone)) = text.split_once('%') else {
        return Some(SocketAddr::new(text.parse().ok()?, port));
    };
    let zone = zone.strip_prefix("25").filter(|rest| !rest.is_empty()).unwrap_or(zone);
    let name = CString::new(zone).ok()?;
    // SAFETY: `name` is NUL-terminated and outlives the call.
    let scope = match unsafe { libc::if_nametoindex(name.as_ptr()) } {
        0 => zone.parse().ok()?,
        index => index,
    };
    Some(SocketAddrV6::new(address.parse().ok()?, port, 0, scope).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ipv6_zones_and_builds_reverse_lookup_names() {
        for text in ["fe80::1%1", "fe80::1%251", "fe80::1%lo", "fe80::1%25lo"] {
            assert_eq!(parse_address(text, 7), "[fe80::1%1]:7".parse().ok(), "{text}");
        }
        assert_eq!(parse_address("fe80::1%nothing", 7), None);
        assert_eq!(reverse_name([10, 0, 2, 31].into()), "31.2.0.10.in-addr.arpa.");
        let name = format!("b.1.{}d.f.ip6.arpa.", "0.".repeat(28));
        assert_eq!(reverse_name("fd00::1b".parse().unwrap()), name);
    }
}
