//! URLs of members: `http://host:port`, `unix://path`, or several of them separated by commas.
//!
//! Rules and errors are etcd's (`client/pkg/types/urls.go`, `server/embed/config.go`).

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use coracle_api::text;

/// One URL to listen on or to dial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// Whether it uses TLS: `https` and `unixs`.
    pub secure: bool,
    pub address: Address,
}

/// The address in a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// A host and port. An IPv6 host is stored without brackets.
    Tcp { host: String, port: u16 },
    /// The path of a socket, relative to the working directory unless it begins with `/`.
    Unix(String),
}

impl Address {
    /// Parses `host:port`. The host may be empty.
    pub fn parse(text: &str) -> Result<Address, UrlError> {
        Url::parse_host(text, text)
    }
}

/// An invalid URL. Each variant contains the offending URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    #[error("URL of a unix socket must contain its path: {0}")]
    NoSocketPath(String),
    #[error("URL must not contain a path: {0}")]
    HasPath(String),
    #[error("URL address does not have the form \"host:port\": {0}")]
    Address(String),
    #[error("expected IP in URL for binding ({0})")]
    NotBindable(Url),
    #[error("unexpected empty host ({0})")]
    EmptyHost(Url),
    #[error("--initial-cluster has {0:?}, which is not of the form name=URL")]
    NoName(String),
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let s = if self.secure { "s" } else { "" };
        match &self.address {
            Address::Tcp { host, port } if host.contains(':') => {
                write!(f, "http{s}://[{host}]:{port}")
            }
            Address::Tcp { host, port } => write!(f, "http{s}://{host}:{port}"),
            Address::Unix(path) => write!(f, "unix{s}://{path}"),
        }
    }
}

impl Url {
    pub fn parse(text: &str) -> Result<Url, UrlError> {
        let text = text::unquoted(text);
        let unsupported_scheme = || UrlError::Scheme(text.to_owned());
        let (scheme, rest) = text.split_once("://").ok_or_else(unsupported_scheme)?;
        let scheme = scheme.to_ascii_lowercase();
        let address = match scheme.as_str() {
            "http" | "https" => Url::parse_host(text, rest)?,
            "unix" | "unixs" if rest.is_empty() => {
                return Err(UrlError::NoSocketPath(text.to_owned()));
            }
            "unix" | "unixs" => Address::Unix(rest.to_owned()),
            _ => return Err(unsupported_scheme()),
        };
        Ok(Url { secure: scheme.ends_with('s'), address })
    }

    fn parse_host(text: &str, rest: &str) -> Result<Address, UrlError> {
        let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if !matches!(path, "" | "/") {
            return Err(UrlError::HasPath(text.to_owned()));
        }
        let malformed = || UrlError::Address(text.to_owned());
        let (host, port) = address.rsplit_once(':').ok_or_else(malformed)?;
        let host = match host.strip_prefix('[') {
            Some(host) => host.strip_suffix(']').ok_or_else(malformed)?,
            None if host.contains(':') => return Err(malformed()),
            None => host,
        };
        let port = port.parse().map_err(|_| malformed())?;
        Ok(Address::Tcp { host: host.to_owned(), port })
    }

    /// Parses a list of at least one URL, and sorts the URLs as strings.
    pub fn parse_list(text: &str) -> Result<Vec<Url>, UrlError> {
        let mut urls =
            text::split_addresses(text).map(Url::parse).collect::<Result<Vec<_>, _>>()?;
        if urls.is_empty() {
            urls.push(Url::parse(text)?);
        }
        urls.sort_by_key(Url::to_string);
        urls.dedup();
        Ok(urls)
    }

    /// Fails unless a socket can be bound to this URL: its host must be an address or `localhost`.
    pub fn check_bindable(&self) -> Result<(), UrlError> {
        match &self.address {
            Address::Tcp { host, .. } if host != "localhost" && host.parse::<IpAddr>().is_err() => {
                Err(UrlError::NotBindable(self.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Whether every client that can reach a listener on `other` can also reach a listener on this
    /// URL.
    pub fn is_at_least_as_exposed_as(&self, other: &Url) -> bool {
        let address = |url: &Url| match &url.address {
            Address::Tcp { host, .. } if host == "localhost" => Some([127, 0, 0, 1].into()),
            Address::Tcp { host, .. } => host.parse::<IpAddr>().ok(),
            Address::Unix(_) => None,
        };
        match (address(self), address(other)) {
            (Some(own), Some(other)) => own == other || own.is_unspecified() || other.is_loopback(),
            // At least one URL has no IP address. A unix socket is never known to be as exposed,
            // because each socket file has its own permissions.
            (own, _) => own.is_some(),
        }
    }

    /// Fails if other machines cannot dial this URL.
    pub fn check_advertisable(&self) -> Result<(), UrlError> {
        match &self.address {
            Address::Tcp { host, .. } if host.is_empty() => Err(UrlError::EmptyHost(self.clone())),
            _ => Ok(()),
        }
    }

    /// The host name for which certificates are issued and verified.
    pub fn host(&self) -> &str {
        match &self.address {
            Address::Tcp { host, .. } => host.split('%').next().unwrap_or_default(),
            // As in etcd's clients, use the socket's file name without any port-like suffix.
            Address::Unix(path) => {
                let name = path.rsplit('/').next().unwrap_or_default();
                name.split(':').next().unwrap_or_default()
            }
        }
    }
}

/// Parses `name=URL,name=URL,…`; one name may have several URLs.
pub fn parse_initial_cluster(text: &str) -> Result<Vec<(String, String)>, UrlError> {
    text::split_addresses(text)
        .map(|entry| {
            let (name, url) =
                entry.split_once('=').ok_or_else(|| UrlError::NoName(entry.to_owned()))?;
            let url = Url::parse(url)?;
            url.check_advertisable()?;
            Ok((name.trim().to_owned(), url.to_string()))
        })
        .collect()
}

/// The address to listen on for `host`. As in etcd, `localhost` is IPv4.
pub fn bind_address(host: &str, port: u16) -> io::Result<SocketAddr> {
    let host = match host {
        "" => "0.0.0.0",
        "localhost" => "127.0.0.1",
        host => host,
    };
    let addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    let first = addresses.iter().find(|address| address.is_ipv4()).or(addresses.first());
    first.copied().ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_round_trip() {
        for text in [
            "http://localhost:2379",
            "https://10.0.0.1:1",
            "http://[::1]:2380",
            "unix:///run/etcd.sock",
            "unixs://localhost:1234",
        ] {
            assert_eq!(Url::parse(text).unwrap().to_string(), text);
        }
        let list =
            Url::parse_list("\"http://b:1/, HTTPS://a:2,,http://a:9,http://b:1,http://a:10,\"");
        assert_eq!(
            list.unwrap().iter().map(Url::to_string).collect::<Vec<_>>(),
            ["http://a:10", "http://a:9", "http://b:1", "https://a:2"]
        );
    }

    #[test]
    fn invalid_urls_fail_with_etcd_error_messages() {
        for (text, error) in [
            ("", "URL scheme must be http, https, unix, or unixs: "),
            ("localhost:1", "URL scheme must be http, https, unix, or unixs: localhost:1"),
            ("ftp://a:1", "URL scheme must be http, https, unix, or unixs: ftp://a:1"),
            ("http://a", "URL address does not have the form \"host:port\": http://a"),
            ("http://a:x", "URL address does not have the form \"host:port\": http://a:x"),
            ("http://::1:2", "URL address does not have the form \"host:port\": http://::1:2"),
            ("http://a:1/p", "URL must not contain a path: http://a:1/p"),
            ("https://a:1/p", "URL must not contain a path: https://a:1/p"),
            ("unix://", "URL of a unix socket must contain its path: unix://"),
        ] {
            assert_eq!(Url::parse(text).unwrap_err().to_string(), error);
        }
        let name = Url::parse("http://example.com:2379").unwrap();
        assert_eq!(
            name.check_bindable().unwrap_err().to_string(),
            "expected IP in URL for binding (http://example.com:2379)"
        );
        assert!(Url::parse("http://:2379").unwrap().check_advertisable().is_err());
    }
}
