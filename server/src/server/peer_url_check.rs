//! Warns when this member's flags do not match its peer URLs in the member list.
//!
//! The other members dial the URLs in the member list, and restarting with different flags does not
//! update that list.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::etcdserverpb::MemberListRequest;
use coracle_core::auth::Caller;
use coracle_core::node::{DEFAULT_PEER_URL, Node};
use coracle_net::dns::lookup_host;
use coracle_net::urls::{Address, Url};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{sleep, timeout};

use super::loopback_hostname::is_served_under_loopback_name;
use crate::config::Config;

/// How often the member list is polled, since `member update` may change it at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Timeout for resolving a name, and for opening a connection.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(5);

struct PeerUrlFlags {
    advertised: Vec<Url>,
    listen_urls: Vec<Url>,
}

/// This member's entry in the member list.
#[derive(PartialEq)]
struct MemberEntry {
    urls: Vec<Url>,
    is_sole_member: bool,
}

/// Which flag disagrees with this member's entry in the member list.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mismatch {
    AdvertiseUrls,
    ListenUrls,
}

/// Logs each mismatch once, and again when it is resolved. Runs until the member stops.
pub(crate) fn check_periodically(config: &Config, member: Arc<Node>) -> BoxFuture<'static, ()> {
    let flags = PeerUrlFlags {
        advertised: parse_urls(&config.node.advertise_peer_urls),
        listen_urls: config.listen_peer_urls.clone(),
    };
    async move {
        tokio::select! {
            () = flags.monitor(&member) => {}
            _ = member.stopped() => {}
        }
    }
    .boxed()
}

impl MemberEntry {
    async fn fetch(member: &Node) -> Option<MemberEntry> {
        let list =
            member.member_list(&Caller::Internal, MemberListRequest::default()).await.ok()?;
        let own = list.members.iter().find(|it| it.id == member.member_id())?;
        Some(MemberEntry {
            urls: parse_urls(&own.peer_ur_ls),
            is_sole_member: list.members.len() == 1,
        })
    }
}

impl PeerUrlFlags {
    async fn monitor(&self, member: &Node) {
        let mut checked = None;
        let mut reported = None;
        loop {
            let record = MemberEntry::fetch(member).await;
            let has_changed = record != checked;
            // Recheck while a mismatch is reported: a DNS change can also resolve it.
            if let Some(record) = record.as_ref().filter(|_| has_changed || reported.is_some()) {
                let found = self.find_mismatch(record).await;
                match found {
                    Some(mismatch) if has_changed || found != reported => {
                        self.warn(mismatch, record, member.member_id());
                    }
                    None if reported.is_some() => {
                        tracing::info!("this member's peer URLs agree with the member list again");
                    }
                    _ => {}
                }
                reported = found;
            }
            checked = record;
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn find_mismatch(&self, record: &MemberEntry) -> Option<Mismatch> {
        // Do not compare the default value, because `--initial-advertise-peer-urls` may be omitted
        // on a restart.
        let is_advertised = !is_default(&self.advertised);
        let recorded = ResolvedUrl::resolve_all(&record.urls).await;
        if is_advertised {
            let advertised = ResolvedUrl::resolve_all(&self.advertised).await;
            if !is_subset(&advertised, &recorded) || !is_subset(&recorded, &advertised) {
                return Some(Mismatch::AdvertiseUrls);
            }
        }
        // No peer dials the sole member of a cluster, so it often runs with a default URL.
        if record.is_sole_member && (is_default(&self.listen_urls) || is_default(&record.urls)) {
            return None;
        }
        let listeners = ResolvedUrl::resolve_all(&self.listen_urls).await;
        for resolved in &recorded {
            let is_served = match listeners.iter().find(|it| it.listens_at(resolved)) {
                Some(listener) => listener.url.secure == resolved.url.secure,
                None if is_served_under_loopback_name(&resolved.url, &self.listen_urls).await => {
                    true
                }
                // No listener matches, but a proxy or a router may forward the port. Some routers
                // drop a machine's packets to its own public address (no hairpin NAT), so on a
                // timeout, trust an explicitly advertised URL.
                None => timeout(NETWORK_TIMEOUT, resolved.accepts_connections())
                    .await
                    .unwrap_or(is_advertised),
            };
            if is_served {
                return None;
            }
        }
        Some(Mismatch::ListenUrls)
    }

    fn warn(&self, mismatch: Mismatch, record: &MemberEntry, id: u64) {
        let (flag, own, new) = match mismatch {
            Mismatch::AdvertiseUrls => {
                ("--initial-advertise-peer-urls", &self.advertised, join_urls(&self.advertised))
            }
            // Suggest a placeholder: peers cannot dial a listen address such as 0.0.0.0.
            Mismatch::ListenUrls => ("--listen-peer-urls", &self.listen_urls, "NEW-URL".to_owned()),
        };
        tracing::warn!(
            local_member_id = format!("{id:x}"),
            "this member's peer URLs differ from the member list: other members dial {}, but \
             {flag} is {}. If the member has moved, run `coracle ctl member update {id:x} \
             --peer-urls={new}`; otherwise correct the flag",
            join_urls(&record.urls),
            join_urls(own),
        );
    }
}

/// A URL with its resolved addresses, which are empty for a Unix socket or an unresolvable name.
struct ResolvedUrl {
    url: Url,
    addresses: Vec<SocketAddr>,
}

impl ResolvedUrl {
    async fn resolve_all(urls: &[Url]) -> Vec<ResolvedUrl> {
        join_all(urls.iter().cloned().map(ResolvedUrl::resolve)).await
    }

    async fn resolve(mut url: Url) -> ResolvedUrl {
        let mut addresses = Vec::new();
        if let Address::Tcp { host, port } = &mut url.address {
            if let Ok(Ok(found)) = timeout(NETWORK_TIMEOUT, lookup_host(host, *port)).await {
                addresses = found;
            }
            *host = host.trim_end_matches('.').to_ascii_lowercase();
        }
        ResolvedUrl { url, addresses }
    }

    fn shares_address(&self, other: &ResolvedUrl) -> bool {
        self.url.address == other.url.address
            || self.addresses.iter().any(|address| other.addresses.contains(address))
    }

    fn listens_at(&self, other: &ResolvedUrl) -> bool {
        let is_wildcard = |own: &SocketAddr| {
            own.ip().is_unspecified()
                && matches!(other.url.address, Address::Tcp { port, .. } if port == own.port())
        };
        self.shares_address(other) || self.addresses.iter().any(is_wildcard)
    }

    /// Whether any process accepts a connection at this URL.
    async fn accepts_connections(&self) -> bool {
        match &self.url.address {
            Address::Tcp { .. } => TcpStream::connect(&self.addresses[..]).await.is_ok(),
            Address::Unix(path) => UnixStream::connect(path).await.is_ok(),
        }
    }
}

fn is_subset(these: &[ResolvedUrl], those: &[ResolvedUrl]) -> bool {
    these.iter().all(|this| {
        those.iter().any(|that| this.url.secure == that.url.secure && this.shares_address(that))
    })
}

fn is_default(urls: &[Url]) -> bool {
    join_urls(urls) == DEFAULT_PEER_URL
}

fn parse_urls(urls: &[String]) -> Vec<Url> {
    urls.iter().filter_map(|url| Url::parse(url).ok()).collect()
}

fn join_urls(urls: &[Url]) -> String {
    urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn mismatch_is_reported_only_if_resolved_addresses_differ() {
        // A bound socket refuses connections until it listens.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port().to_string();
        let urls = |text: &str| Url::parse_list(&text.replace("PORT", &port)).unwrap();
        let same = "http://127.0.0.1:PORT";
        let other = "http://127.0.0.1:1";
        let compare = async |advertised: &str, listen_urls: &str, is_sole_member| {
            let flags =
                PeerUrlFlags { advertised: urls(advertised), listen_urls: urls(listen_urls) };
            flags.find_mismatch(&MemberEntry { urls: urls(same), is_sole_member }).await
        };
        for (advertised, listen_urls, expected) in [
            (same, same, None),
            ("http://localhost:PORT/", "http://localhost:PORT", None),
            (DEFAULT_PEER_URL, "http://0.0.0.0:PORT", None),
            (other, other, Some(Mismatch::AdvertiseUrls)),
            ("https://127.0.0.1:PORT", same, Some(Mismatch::AdvertiseUrls)),
            ("http://127.0.0.1:PORT,http://127.0.0.2:PORT", same, Some(Mismatch::AdvertiseUrls)),
            (same, other, Some(Mismatch::ListenUrls)),
            (same, "https://127.0.0.1:PORT", Some(Mismatch::ListenUrls)),
            (DEFAULT_PEER_URL, "http://127.0.0.2:PORT", Some(Mismatch::ListenUrls)),
            (DEFAULT_PEER_URL, DEFAULT_PEER_URL, Some(Mismatch::ListenUrls)),
        ] {
            let found = compare(advertised, listen_urls, false).await;
            assert_eq!(found, expected, "{advertised} and {listen_urls}");
        }
        assert_eq!(compare(DEFAULT_PEER_URL, DEFAULT_PEER_URL, true).await, None);
        let _forwarder = socket.listen(1).unwrap();
        assert_eq!(compare(same, other, false).await, None);
    }
}
