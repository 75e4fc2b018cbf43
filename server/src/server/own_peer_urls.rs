//! Warns when this member's flags do not fit its peer URLs in the member list.
//!
//! The other members dial the URLs in the list, which a restart with other flags does not change.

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

use super::own_host::is_served_under_loopback_name;
use crate::config::Config;

/// How often the member list is read, which `member update` may change at any time.
const INTERVAL: Duration = Duration::from_secs(3);
/// The time limit for resolving a name, and for opening a connection.
const NETWORK_LIMIT: Duration = Duration::from_secs(5);

struct Flags {
    advertised: Vec<Url>,
    listened: Vec<Url>,
}

/// What the member list says about this member.
#[derive(PartialEq)]
struct Record {
    urls: Vec<Url>,
    is_alone: bool,
}

/// The flag that does not fit the record.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mismatch {
    Advertised,
    Listened,
}

/// Logs each mismatch once, and its end. Runs until the member stops.
pub(crate) fn keep_checking(config: &Config, member: Arc<Node>) -> BoxFuture<'static, ()> {
    let flags = Flags {
        advertised: parsed(&config.node.advertise_peer_urls),
        listened: config.listen_peer_urls.clone(),
    };
    async move {
        tokio::select! {
            () = flags.follow(&member) => {}
            _ = member.stopped() => {}
        }
    }
    .boxed()
}

impl Record {
    async fn of(member: &Node) -> Option<Record> {
        let list =
            member.member_list(&Caller::Internal, MemberListRequest::default()).await.ok()?;
        let own = list.members.iter().find(|it| it.id == member.member_id())?;
        Some(Record { urls: parsed(&own.peer_ur_ls), is_alone: list.members.len() == 1 })
    }
}

impl Flags {
    async fn follow(&self, member: &Node) {
        let mut checked = None;
        let mut reported = None;
        loop {
            let record = Record::of(member).await;
            let has_changed = record != checked;
            // A mismatch can also end because a name gets another address.
            if let Some(record) = record.as_ref().filter(|_| has_changed || reported.is_some()) {
                let found = self.compare(record).await;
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
            sleep(INTERVAL).await;
        }
    }

    async fn compare(&self, record: &Record) -> Option<Mismatch> {
        // A restart does not need `--initial-advertise-peer-urls`.
        let is_advertised = !is_default(&self.advertised);
        let recorded = Place::all(&record.urls).await;
        if is_advertised {
            let advertised = Place::all(&self.advertised).await;
            if !are_among(&advertised, &recorded) || !are_among(&recorded, &advertised) {
                return Some(Mismatch::Advertised);
            }
        }
        // An only member has no peers that dial it, so it often runs with one of the defaults.
        if record.is_alone && (is_default(&self.listened) || is_default(&record.urls)) {
            return None;
        }
        let listeners = Place::all(&self.listened).await;
        for place in &recorded {
            let is_served = match listeners.iter().find(|it| it.listens_at(place)) {
                Some(listener) => listener.url.secure == place.url.secure,
                None if is_served_under_loopback_name(&place.url, &self.listened).await => true,
                // A proxy or a router may forward the port. Some routers drop a machine's packets
                // to its own public address, so after a timeout the flag is believed.
                None => timeout(NETWORK_LIMIT, place.accepts()).await.unwrap_or(is_advertised),
            };
            if is_served {
                return None;
            }
        }
        Some(Mismatch::Listened)
    }

    fn warn(&self, mismatch: Mismatch, record: &Record, id: u64) {
        let (flag, own, new) = match mismatch {
            Mismatch::Advertised => {
                ("--initial-advertise-peer-urls", &self.advertised, joined(&self.advertised))
            }
            // Others cannot dial a listener's address such as 0.0.0.0.
            Mismatch::Listened => ("--listen-peer-urls", &self.listened, "NEW-URL".to_owned()),
        };
        tracing::warn!(
            local_member_id = format!("{id:x}"),
            "this member's peer URLs differ from the member list: other members dial {}, but \
             {flag} is {}. If the member has moved, run `coracle ctl member update {id:x} \
             --peer-urls={new}`; otherwise correct the flag",
            joined(&record.urls),
            joined(own),
        );
    }
}

/// A URL with its addresses. A unix socket and a name that does not resolve have none.
struct Place {
    url: Url,
    addresses: Vec<SocketAddr>,
}

impl Place {
    async fn all(urls: &[Url]) -> Vec<Place> {
        join_all(urls.iter().cloned().map(Place::of)).await
    }

    async fn of(mut url: Url) -> Place {
        let mut addresses = Vec::new();
        if let Address::Tcp { host, port } = &mut url.address {
            if let Ok(Ok(found)) = timeout(NETWORK_LIMIT, lookup_host(host, *port)).await {
                addresses = found;
            }
            *host = host.trim_end_matches('.').to_ascii_lowercase();
        }
        Place { url, addresses }
    }

    fn shares_address(&self, other: &Place) -> bool {
        self.url.address == other.url.address
            || self.addresses.iter().any(|address| other.addresses.contains(address))
    }

    fn listens_at(&self, other: &Place) -> bool {
        let is_wildcard = |own: &SocketAddr| {
            own.ip().is_unspecified()
                && matches!(other.url.address, Address::Tcp { port, .. } if port == own.port())
        };
        self.shares_address(other) || self.addresses.iter().any(is_wildcard)
    }

    /// Whether any program accepts a connection here.
    async fn accepts(&self) -> bool {
        match &self.url.address {
            Address::Tcp { .. } => TcpStream::connect(&self.addresses[..]).await.is_ok(),
            Address::Unix(path) => UnixStream::connect(path).await.is_ok(),
        }
    }
}

fn are_among(these: &[Place], those: &[Place]) -> bool {
    these.iter().all(|this| {
        those.iter().any(|that| this.url.secure == that.url.secure && this.shares_address(that))
    })
}

fn is_default(urls: &[Url]) -> bool {
    joined(urls) == DEFAULT_PEER_URL
}

fn parsed(urls: &[String]) -> Vec<Url> {
    urls.iter().filter_map(|url| Url::parse(url).ok()).collect()
}

fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn only_flags_that_name_another_place_are_a_mismatch() {
        // It refuses connections until it listens.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port().to_string();
        let urls = |text: &str| Url::parse_list(&text.replace("PORT", &port)).unwrap();
        let same = "http://127.0.0.1:PORT";
        let other = "http://127.0.0.1:1";
        let compare = async |advertised: &str, listened: &str, is_alone| {
            let flags = Flags { advertised: urls(advertised), listened: urls(listened) };
            flags.compare(&Record { urls: urls(same), is_alone }).await
        };
        for (advertised, listened, expected) in [
            (same, same, None),
            ("http://localhost:PORT/", "http://localhost:PORT", None),
            (DEFAULT_PEER_URL, "http://0.0.0.0:PORT", None),
            (other, other, Some(Mismatch::Advertised)),
            ("https://127.0.0.1:PORT", same, Some(Mismatch::Advertised)),
            ("http://127.0.0.1:PORT,http://127.0.0.2:PORT", same, Some(Mismatch::Advertised)),
            (same, other, Some(Mismatch::Listened)),
            (same, "https://127.0.0.1:PORT", Some(Mismatch::Listened)),
            (DEFAULT_PEER_URL, "http://127.0.0.2:PORT", Some(Mismatch::Listened)),
            (DEFAULT_PEER_URL, DEFAULT_PEER_URL, Some(Mismatch::Listened)),
        ] {
            let found = compare(advertised, listened, false).await;
            assert_eq!(found, expected, "{advertised} and {listened}");
        }
        assert_eq!(compare(DEFAULT_PEER_URL, DEFAULT_PEER_URL, true).await, None);
        let _forwarder = socket.listen(1).unwrap();
        assert_eq!(compare(same, other, false).await, None);
    }
}
