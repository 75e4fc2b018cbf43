//! Dials connections: resolves a name, and races its addresses (Happy Eyeballs, RFC 8305).

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio::time::{sleep, timeout};

use crate::dns::lookup_host;
use crate::socket::PlainStream;
use crate::urls::{Address, Url};

/// Delay before the next address is tried in parallel with a pending attempt, as in Go.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);
/// How long to retry name resolution, because a new pod's name may not exist yet. etcd waits
/// equally long.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
const RESOLVE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// An [`Address`] after name resolution.
pub enum ResolvedAddress {
    Tcp(Vec<SocketAddr>),
    Unix(String),
}

impl ResolvedAddress {
    /// Resolves `address`. The only timeout is the one in `/etc/resolv.conf`.
    pub async fn resolve(address: &Address) -> io::Result<ResolvedAddress> {
        Ok(match address {
            Address::Tcp { host, port } => ResolvedAddress::Tcp(interleave_families(
                lookup_host(host, *port).await.map_err(io::Error::other)?,
            )),
            Address::Unix(path) => ResolvedAddress::Unix(path.clone()),
        })
    }

    /// Connects from the source address `local`, or from one that the OS chooses. The caller must
    /// apply a timeout.
    pub async fn connect(&self, local: Option<IpAddr>) -> io::Result<PlainStream> {
        match self {
            ResolvedAddress::Tcp(addresses) => {
                race_addresses(addresses, local).await.map(PlainStream::Tcp)
            }
            ResolvedAddress::Unix(path) => UnixStream::connect(path).await.map(PlainStream::Unix),
        }
    }
}

/// Interleaves IPv4 and IPv6 addresses, because a firewall may drop all packets of one family.
fn interleave_families(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    for at in 1..addresses.len() {
        let is_ipv4 = addresses[at - 1].is_ipv4();
        if let Some(other) = addresses[at..].iter().position(|it| it.is_ipv4() != is_ipv4) {
            addresses[at..=at + other].rotate_right(1);
        }
    }
    addresses
}

async fn race_addresses(addresses: &[SocketAddr], local: Option<IpAddr>) -> io::Result<TcpStream> {
    let mut waiting = addresses.iter();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        if let Some(remote) =
            waiting.find(|remote| local.is_none_or(|local| local.is_ipv4() == remote.is_ipv4()))
        {
            attempts.push(connect(*remote, local));
        }
        match timeout(FALLBACK_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(None) => return Err(failure),
            // Prefer "connection refused" to other errors, which often only mean that this machine
            // has no IPv6.
            Ok(Some(Err(error))) if failure.kind() != io::ErrorKind::ConnectionRefused => {
                failure = error
            }
            _ => {}
        }
    }
}

async fn connect(remote: SocketAddr, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if remote.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(local) = local {
        socket.bind(SocketAddr::new(local, 0))?;
    }
    socket.connect(remote).await
}

/// Whether two lists of URLs are equal once their names are resolved (etcd: `URLStringsEqual`).
pub async fn are_same_urls(these: &[String], those: &[String]) -> bool {
    let covers = |these: &[String], those: &[String]| {
        let each = these.iter().map(|url| {
            let mut pairs: FuturesUnordered<_> =
                those.iter().map(|other| is_same_url(url.clone(), other.clone())).collect();
            async move {
                while !pairs.next().await.ok_or(())? {}
                Ok::<_, ()>(())
            }
        });
        try_join_all(Vec::from_iter(each))
    };
    let both = try_join_all([covers(these, those), covers(those, these)]);
    these.len() == those.len() && matches!(timeout(RESOLVE_TIMEOUT, both).await, Ok(Ok(_)))
}

async fn is_same_url(this: String, that: String) -> bool {
    let (Ok(this), Ok(that)) = (Url::parse(&this), Url::parse(&that)) else { return false };
    match (&this.address, &that.address) {
        _ if this == that => true,
        // Never treat `localhost` as an alias: it is the default host, so it more likely means that
        // a flag was forgotten.
        _ if this.secure != that.secure || [this.host(), that.host()].contains(&"localhost") => {
            false
        }
        (Address::Tcp { host, port }, Address::Tcp { host: other, port: other_port })
            if port == other_port =>
        {
            let (these, those) = tokio::join!(resolve_with_retry(host), resolve_with_retry(other));
            these.iter().any(|address| those.contains(address))
        }
        _ => false,
    }
}

async fn resolve_with_retry(host: &str) -> Vec<SocketAddr> {
    loop {
        match lookup_host(host, 0).await {
            Ok(addresses) => return addresses,
            Err(error) => tracing::warn!(host, %error, "failed to resolve URL Host"),
        }
        sleep(RESOLVE_RETRY_INTERVAL).await;
    }
}
