//! Requests between members, over TCP, or with TLS if the peer's URL is `https`.
//!
//! Each member dials every other one. On a connection, the dialling side sends requests and the
//! accepting side responds, with many requests in flight. The protocol is Coracle's own:
//!
//! ```text
//! frame      length BE32 of the rest | request id BE64 | kind u8 | protobuf message
//! dialler    Hello(cluster, from, to)      Request 1, Request 2, …
//! acceptor   Hello(cluster, from, to)      Response 2, Response 1, …
//! ```
//!
//! While a member cannot dial a peer, it sends its requests on the connection that this peer has
//! opened ([`reverse`]), if the peer's Hello allows that.
//!
//! Each side checks the other's [`Hello`], and closes the connection before any request if it names
//! another cluster or an unexpected member, or if its [`release`] is too old or does not support
//! the cluster's [`protocol`]. A process that does not know its cluster yet sends cluster 0. It may
//! send only `Members` requests, which are small, and must send at least one every
//! [`UNKNOWN_PEER_IDLE_TIMEOUT`]. Members without certificates may then have to prove a key
//! ([`peer_auth`]).
//!
//! Everything except handshakes runs on the node's runtime, so entries go from Raft to the socket
//! without changing threads. A connection is dropped if the peer acknowledges nothing for
//! [`ACK_TIMEOUT`]. So after a network partition members reconnect immediately, instead of waiting
//! out TCP's retransmission backoff.

mod calls;
mod exit_detection;
mod frame;
mod handshakes;
mod http_endpoints;
mod listener;
mod peer;
mod peer_auth;
mod proofs;
mod recent_callers;
mod reverse;
mod status;
#[cfg(test)]
mod tests;
mod traffic;
mod unidentified;

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_api::release;
use coracle_core::api::coraclepb::{Hello, PeerRequest, PeerResponse, peer_request::Request};
use coracle_core::node::DEFAULT_PEER_URL;
use coracle_core::platform::{PeerMismatch, PeerTarget, Transport, TransportError};
use coracle_core::protocol;
use coracle_core::sync::Mutex;
use coracle_net::dial::ResolvedAddress;
use coracle_net::socket::PlainStream;
use coracle_net::tls::Connector;
use coracle_net::urls::Url;
use futures_util::future::BoxFuture;
use prost::Message;
use socket2::SockRef;
use tokio::io::AsyncRead;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::io::InspectReader;

use self::exit_detection::PeerExitCallback;
use self::frame::FrameReader;
pub use self::handshakes::HandshakeThread;
pub(crate) use self::listener::PeerListener;
use self::peer::{Dialler, Peer};
pub(crate) use self::peer_auth::{
    HeldKey, KeySource, PeerAuth, PeerAuthSettings, RootPasswordCheck,
};
pub(crate) use self::recent_callers::RecentCallers;
pub(crate) use self::reverse::ReverseChannels;
use self::traffic::PeerTraffic;
pub(crate) use self::traffic::TrafficCounters;

/// Idle timeout for a connection from a process that does not know its cluster yet.
const UNKNOWN_PEER_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of in-flight requests per connection.
const MAX_IN_FLIGHT: usize = 4096;
/// Larger requests use a separate connection, because on a slow link they would delay heartbeats,
/// and members would consider each other dead. The size of an AppendEntries request includes the
/// entries still in flight.
const BULK_THRESHOLD_BYTES: usize = 32 * 1024;
/// The dial timeout is this plus the election timeout, as in etcd. DNS resolution is not included.
const DIAL_MARGIN: Duration = Duration::from_secs(1);
/// Timeout for a TLS handshake, including the DNS lookup of the dialling peer's address.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of the URLs in a Hello. The other fields need less than 150 bytes.
const MAX_HELLO_URL_BYTES: usize = frame::MAX_HELLO_BYTES - 200;
/// A connection is dropped if sent bytes stay unacknowledged for this long. etcd has the same
/// timeout, so a link that is fast enough for etcd keeps its connections here too.
pub const ACK_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads the [`Hello`] of a connection, for a relay; also returns all bytes that it has read.
pub async fn read_hello(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(Hello, Vec<u8>)> {
    let mut read = Vec::new();
    let mut recorded = InspectReader::new(stream, |bytes| read.extend_from_slice(bytes));
    let hello = match FrameReader::default().next(&mut recorded, frame::MAX_HELLO_BYTES).await {
        Ok(frame) => Hello::decode(frame.payload).unwrap_or_default(),
        // The bytes are not a frame, but for example an HTTP request for `/version`.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Hello::default(),
        Err(error) => return Err(error),
    };
    Ok((hello, read))
}

/// The cluster and member IDs that this member presents to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TransportIdentity {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
}

/// The [`Transport`] over TCP, with two connections per peer, opened on demand: one for large
/// requests, and one for all others.
pub struct TcpTransport {
    identity: watch::Sender<Option<TransportIdentity>>,
    peers: Arc<PeerPool>,
}

struct PeerPool {
    runtime: Handle,
    handshakes: HandshakeThread,
    tls: Arc<Connector>,
    /// The local address to dial from, if one is configured.
    local_address: Option<IpAddr>,
    dial_timeout: Duration,
    traffic: TrafficCounters,
    reverse_channels: ReverseChannels,
    auth: PeerAuth,
    on_peer_exit: PeerExitCallback,
    /// This member's own peer URLs, which it sends in its Hellos.
    peer_urls: OnceLock<Vec<String>>,
    connections: Mutex<BTreeMap<PeerKey, Peer>>,
}

/// The key of a connection in the pool. If a member's URLs change, its existing connection is used
/// until it breaks.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PeerKey {
    id: u64,
    /// The URLs that identify a peer whose member ID is unknown (0). Otherwise empty.
    urls: Vec<String>,
    /// Whether the connection was opened before this process knew its cluster.
    anonymous: bool,
    /// The cluster's protocol when the connection was opened.
    protocol: u32,
    /// Whether this is the connection for large requests.
    is_bulk: bool,
}

impl TcpTransport {
    /// Creates a transport whose connections run on `runtime`, the node's runtime. TLS handshakes
    /// run on the `handshakes` thread. `local_address` is the source address for dialling; if it is
    /// `None`, the OS chooses one.
    pub fn new(
        runtime: Handle,
        handshakes: HandshakeThread,
        tls: Connector,
        local_address: Option<IpAddr>,
        election_timeout: Duration,
    ) -> TcpTransport {
        let dial_timeout = DIAL_MARGIN + election_timeout;
        let (identity, _) = watch::channel(None);
        let (tls, (traffic, reverse_channels, on_peer_exit, connections)) =
            (Arc::new(tls), Default::default());
        let peers = PeerPool {
            runtime,
            handshakes,
            tls,
            local_address,
            dial_timeout,
            traffic,
            reverse_channels,
            auth: PeerAuth::default(),
            on_peer_exit,
            peer_urls: OnceLock::new(),
            connections,
        };
        TcpTransport { identity, peers: Arc::new(peers) }
    }

    /// Counters of the traffic in both directions, which listeners also use.
    pub(crate) fn traffic(&self) -> &TrafficCounters {
        &self.peers.traffic
    }

    /// The state for sending requests over connections that peers have dialled. Listeners share it.
    pub(crate) fn reverse_channels(&self) -> &ReverseChannels {
        &self.peers.reverse_channels
    }

    /// This member's credentials. Listeners share them.
    pub(crate) fn auth(&self) -> &PeerAuth {
        &self.peers.auth
    }

    /// Registers `callback`, which is called with the ID of each member whose process has probably
    /// exited ([`exit_detection`]). Only the first registration has an effect.
    pub(crate) fn on_peer_exit(&self, callback: impl Fn(u64) + Send + Sync + 'static) {
        self.peers.on_peer_exit.get_or_init(|| Box::new(callback));
    }

    /// Advertises `urls` in every Hello from now on, unless other machines cannot dial them or they
    /// would exceed the size limit of a Hello. Only the first call has an effect.
    pub(crate) fn set_peer_urls(&self, urls: &[String]) {
        let bytes = Hello { peer_urls: urls.to_vec(), ..Hello::default() }.encoded_len();
        if urls != [DEFAULT_PEER_URL] && bytes <= MAX_HELLO_URL_BYTES {
            self.peers.peer_urls.get_or_init(|| urls.to_vec());
        }
    }

    /// Sets this member's identity. Requests other than `Members` wait for it, because Raft may
    /// send some before the host has asked the node for its identity.
    pub(crate) fn set_identity(&self, identity: TransportIdentity) {
        self.identity.send_replace(Some(identity));
    }
}

impl Transport for TcpTransport {
    fn are_same_urls<'a>(&self, these: &'a [String], those: &'a [String]) -> BoxFuture<'a, bool> {
        Box::pin(coracle_net::dial::are_same_urls(these, those))
    }

    fn disconnect(&self, member: u64) {
        self.peers.traffic.disconnect(member);
    }

    fn call(
        &self,
        target: PeerTarget,
        request: PeerRequest,
        limit: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let peers = self.peers.clone();
        let mut identity = self.identity.subscribe();
        let unknown = (target.id == 0).then(|| target.urls.clone());
        let call = async move {
            let mut own = *identity.borrow();
            if own.is_none() && !matches!(request.request, Some(Request::Members(_))) {
                // The wait fails only if the transport has been dropped, together with the node.
                own = identity.wait_for(Option::is_some).await.map_or(None, |own| *own);
            }
            let bytes = request.encoded_len();
            let has_entries = match &request.request {
                Some(Request::AppendEntries(message)) => !message.entries.is_empty(),
                _ => false,
            };
            let entries =
                has_entries.then(|| InFlightEntries::add(peers.traffic.peer(target.id), bytes));
            let is_bulk =
                entries.as_ref().map_or(bytes, InFlightEntries::total) > BULK_THRESHOLD_BYTES;
            peers.peer(target, own, is_bulk).call(&request).await
        };
        Box::pin(async move {
            // Extend the timeout to allow for DNS lookups, which both sides perform with TLS. If
            // this request timed out, a starting member would not learn that it has already been
            // bootstrapped.
            let limit = match unknown {
                Some(urls) => limit + 3 * Box::pin(lookup_time(&urls)).await,
                None => limit,
            };
            timeout(limit, call).await.unwrap_or(Err(TransportError::Timeout(limit)))
        })
    }
}

/// How long the host names in `urls` take to resolve, in whole milliseconds. Failed lookups do not
/// count.
async fn lookup_time(urls: &[String]) -> Duration {
    let mut millis = 0;
    for url in urls.iter().filter_map(|url| Url::parse(url).ok()) {
        let begun = tokio::time::Instant::now();
        if ResolvedAddress::resolve(&url.address).await.is_ok() {
            millis += begun.elapsed().as_millis() as u64;
        }
    }
    Duration::from_millis(millis)
}

/// A guard that counts the bytes of an AppendEntries request as in flight, until the request gets a
/// response or is cancelled.
struct InFlightEntries {
    traffic: Arc<PeerTraffic>,
    bytes: usize,
}

impl InFlightEntries {
    fn add(traffic: Arc<PeerTraffic>, bytes: usize) -> InFlightEntries {
        traffic.in_flight_entry_bytes.fetch_add(bytes, Ordering::Relaxed);
        InFlightEntries { traffic, bytes }
    }

    fn total(&self) -> usize {
        self.traffic.in_flight_entry_bytes.load(Ordering::Relaxed)
    }
}

impl Drop for InFlightEntries {
    fn drop(&mut self) {
        self.traffic.in_flight_entry_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl PeerPool {
    /// Returns the connection handle for `target`, creating it if needed. `own` is the identity
    /// that this process presents.
    fn peer(&self, target: PeerTarget, own: Option<TransportIdentity>, is_bulk: bool) -> Peer {
        let PeerTarget { id, urls, protocol } = target;
        let named_by = if id == 0 { urls.clone() } else { Vec::new() };
        let key = PeerKey { id, urls: named_by, anonymous: own.is_none(), protocol, is_bulk };
        let mut by_key = self.connections.lock();
        if let Some(peer) = by_key.get(&key) {
            peer.set_urls(urls);
            return peer.clone();
        }
        // Close any connection with an outdated Hello: this process has since learned its cluster,
        // or the cluster has moved to a newer protocol.
        by_key.retain(|other, _| {
            (other.id, &other.urls, other.is_bulk) != (key.id, &key.urls, is_bulk)
        });
        let answers_requests =
            own.is_some() && id != 0 && !is_bulk && self.reverse_channels.has_handler();
        let peer_urls = self.peer_urls.get().cloned().unwrap_or_default();
        let hello = Hello { answers_requests, peer_urls, ..build_hello(own, key.id, protocol) };
        let dialler = Dialler {
            urls: Arc::new(Mutex::new(urls)),
            hello,
            handshakes: self.handshakes.clone(),
            tls: self.tls.clone(),
            local_address: self.local_address,
            timeout: self.dial_timeout,
            reverse_channels: self.reverse_channels.clone(),
            auth: self.auth.clone(),
            is_bulk,
            on_peer_exit: self.on_peer_exit.clone(),
        };
        let peer = Peer::start(&self.runtime, dialler, self.traffic.peer(key.id));
        by_key.insert(key, peer.clone());
        peer
    }
}

/// Builds the Hello for member `to` of a cluster that uses `protocol`. `own` is `None` if this
/// process does not know its cluster yet.
fn build_hello(own: Option<TransportIdentity>, to: u64, protocol: u32) -> Hello {
    Hello {
        protocol,
        cluster_id: own.map_or(0, |own| own.cluster_id),
        from: own.map_or(0, |own| own.member_id),
        to,
        release: protocol::RELEASE.to_owned(),
        newest_protocol: protocol::NEWEST,
        ..Hello::default()
    }
}

/// Whether the two Hellos come from different clusters. False if either process does not know its
/// cluster yet.
fn is_other_cluster(theirs: &Hello, ours: &Hello) -> bool {
    theirs.cluster_id != ours.cluster_id && theirs.cluster_id != 0 && ours.cluster_id != 0
}

/// Checks that the peer's Hello, `theirs`, is compatible with `ours`.
fn check_hello(theirs: &Hello, ours: &Hello) -> Result<(), PeerMismatch> {
    if is_other_cluster(theirs, ours) {
        Err(PeerMismatch::Cluster { theirs: theirs.cluster_id, ours: ours.cluster_id })
    } else if !release::is_supported(&theirs.release) {
        Err(PeerMismatch::Other(format!(
            "the peer runs release {} of Coracle, which is too old for this member: upgrade to {} \
             first, or stop all members and upgrade them together",
            // Only builds of 0.1.0 send no release.
            if theirs.release.is_empty() { "0.1.0" } else { &theirs.release },
            release::OLDEST_SUPPORTED
        )))
    } else if !(protocol::OLDEST..=ours.newest_protocol).contains(&theirs.protocol) {
        Err(PeerMismatch::Other(format!(
            "the peer's cluster uses peer protocol {}, and this release of Coracle supports at \
             most {}: upgrade this member",
            theirs.protocol, ours.newest_protocol
        )))
    } else if theirs.newest_protocol < ours.protocol {
        Err(PeerMismatch::Other(format!(
            "the peer runs release {} of Coracle, which supports at most peer protocol {}, and \
             this cluster uses {}: upgrade that member",
            theirs.release, theirs.newest_protocol, ours.protocol
        )))
    } else {
        Ok(())
    }
}

/// Sets the socket options that both the dialling and the accepting side use.
fn configure_socket(stream: &PlainStream) -> io::Result<()> {
    let Some(stream) = stream.tcp() else { return Ok(()) };
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(ACK_TIMEOUT))?;
    let keepalive =
        socket2::TcpKeepalive::new().with_time(ACK_TIMEOUT).with_interval(Duration::from_secs(1));
    socket.set_tcp_keepalive(&keepalive)
}
