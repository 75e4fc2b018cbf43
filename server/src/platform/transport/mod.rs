//! Requests between members, over TCP, or with TLS if the peer's URL is `https`.
//!
//! Each member dials every other one. On a connection the dialling side sends requests and the
//! accepting side answers them, many at a time. The protocol is Coracle's own:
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
//! Both sides check the other's [`Hello`]: another cluster, another member than the intended one,
//! or a release that does not know the cluster's [`protocol`] ends the connection before any
//! request. A process that does not know its cluster yet sends cluster 0. It may only send
//! `Members` requests, which are small, and at least one every [`STRANGER_IDLE`].
//!
//! Everything except handshakes runs on the node's runtime, so entries go from Raft to the socket
//! without changing threads. A connection breaks if the peer acknowledges nothing for
//! [`UNACKNOWLEDGED`]. So after a network partition members connect again at once, instead of
//! waiting for TCP's growing retransmission timer.

mod calls;
mod frame;
mod handshakes;
mod listener;
mod nameless;
mod page;
mod peer;
mod presence;
mod recent_callers;
mod reverse;
mod status;
#[cfg(test)]
mod tests;
mod traffic;

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_core::api::coraclepb::{Hello, PeerRequest, PeerResponse, peer_request::Request};
use coracle_core::node::DEFAULT_PEER_URL;
use coracle_core::platform::{Mismatch, PeerTarget, Transport, TransportError};
use coracle_core::protocol;
use coracle_core::sync::Mutex;
use coracle_net::dial::Resolved;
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

use self::frame::FrameReader;
pub(crate) use self::handshakes::Handshakes;
pub(crate) use self::listener::PeerListener;
use self::peer::{Dialler, Peer};
use self::presence::OnEnded;
pub(crate) use self::recent_callers::RecentCallers;
pub(crate) use self::reverse::Reverse;
use self::traffic::PeerTraffic;
pub(crate) use self::traffic::Traffic;

/// How long a process without a cluster may be silent.
const STRANGER_IDLE: Duration = Duration::from_secs(10);
/// Requests on one connection that wait for an answer.
const MAX_IN_FLIGHT: usize = 4096;
/// Larger requests have their own connection. On a slow link they would hold up heartbeats, and the
/// members would take each other for dead. Entries count together with the unanswered ones.
const BULK_BYTES: usize = 32 * 1024;
/// A connection may take this plus the election timeout, as in etcd. Looking up the name does not
/// count.
const DIAL_MARGIN: Duration = Duration::from_secs(1);
/// Includes looking up the name of the caller's address.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// The part of a Hello that its URLs may take. The other fields need less than 100 bytes.
const HELLO_URL_BYTES: usize = frame::MAX_HELLO - 200;
/// Sent bytes that stay unacknowledged this long break the connection. etcd gives up after the same
/// time, so a link that is fast enough for it keeps its connections here too.
pub(crate) const UNACKNOWLEDGED: Duration = Duration::from_secs(5);

/// Reads the [`Hello`] of a connection, for a relay; also returns all bytes that it has read.
pub(crate) async fn read_hello(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<(Hello, Vec<u8>)> {
    let mut read = Vec::new();
    let mut recorded = InspectReader::new(stream, |bytes| read.extend_from_slice(bytes));
    let hello = match FrameReader::default().next(&mut recorded, frame::MAX_HELLO).await {
        Ok(frame) => Hello::decode(frame.payload).unwrap_or_default(),
        // A request for a page, such as `/version`.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Hello::default(),
        Err(error) => return Err(error),
    };
    Ok((hello, read))
}

/// This member's identity among the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
}

/// The [`Transport`] over TCP, with two connections per peer, opened on demand: one for large
/// requests, and one for all others.
pub(crate) struct TcpTransport {
    identity: watch::Sender<Option<Identity>>,
    peers: Arc<Peers>,
}

struct Peers {
    runtime: Handle,
    handshakes: Handshakes,
    tls: Arc<Connector>,
    /// The local address to dial from, if it matters.
    local: Option<IpAddr>,
    dial_timeout: Duration,
    traffic: Traffic,
    reverse: Reverse,
    on_ended: OnEnded,
    /// This member's own, for its Hellos.
    peer_urls: OnceLock<Vec<String>>,
    by_key: Mutex<BTreeMap<PeerKey, Peer>>,
}

/// Identifies a connection. If a member's URLs change, its connection stays until it breaks.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PeerKey {
    id: u64,
    /// Identifies a process whose member ID is not known (0); otherwise empty.
    urls: Vec<String>,
    /// Whether the connection was opened before this process knew its cluster.
    anonymous: bool,
    /// The cluster's protocol when the connection was opened.
    protocol: u32,
    /// Whether it carries the large requests.
    is_bulk: bool,
}

impl TcpTransport {
    /// A transport whose connections run on `runtime`, the node's, while `tls` performs handshakes
    /// on the thread of `handshakes`. `local` is the local address to dial from; without it the
    /// system chooses.
    pub(crate) fn new(
        runtime: Handle,
        handshakes: Handshakes,
        tls: Connector,
        local: Option<IpAddr>,
        election_timeout: Duration,
    ) -> TcpTransport {
        let dial_timeout = DIAL_MARGIN + election_timeout;
        let (identity, _) = watch::channel(None);
        let (tls, (traffic, reverse, on_ended, by_key)) = (Arc::new(tls), Default::default());
        let peers = Peers {
            runtime,
            handshakes,
            tls,
            local,
            dial_timeout,
            traffic,
            reverse,
            on_ended,
            peer_urls: OnceLock::new(),
            by_key,
        };
        TcpTransport { identity, peers: Arc::new(peers) }
    }

    /// Counters of the traffic in both directions, which listeners also use.
    pub(crate) fn traffic(&self) -> &Traffic {
        &self.peers.traffic
    }

    /// The state of requests against the direction of a connection, which listeners also use.
    pub(crate) fn reverse(&self) -> &Reverse {
        &self.peers.reverse
    }

    /// Calls `tell` with each member whose process has probably ended ([`presence`]). Only the
    /// first call has an effect.
    pub(crate) fn on_ended(&self, tell: impl Fn(u64) + Send + Sync + 'static) {
        self.peers.on_ended.get_or_init(|| Box::new(tell));
    }

    /// Names `urls` in each Hello from now on, unless other machines cannot call them, or released
    /// members would refuse so long a Hello. Only the first call has an effect.
    pub(crate) fn set_peer_urls(&self, urls: &[String]) {
        let bytes = Hello { peer_urls: urls.to_vec(), ..Hello::default() }.encoded_len();
        if urls != [DEFAULT_PEER_URL] && bytes <= HELLO_URL_BYTES {
            self.peers.peer_urls.get_or_init(|| urls.to_vec());
        }
    }

    /// Sets this member's identity. Requests other than `Members` wait for it, because Raft may
    /// send some before the host has asked the node for its identity.
    pub(crate) fn set_identity(&self, identity: Identity) {
        self.identity.send_replace(Some(identity));
    }
}

impl Transport for TcpTransport {
    fn are_same_urls<'a>(&self, these: &'a [String], those: &'a [String]) -> BoxFuture<'a, bool> {
        Box::pin(coracle_net::dial::are_same_urls(these, those))
    }

    fn disconnect(&self, member: u64) {
        self.peers.traffic.hang_up(member);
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
                // Fails only if the transport is dropped, and the node with it.
                own = identity.wait_for(Option::is_some).await.map_or(None, |own| *own);
            }
            let bytes = request.encoded_len();
            let has_entries = match &request.request {
                Some(Request::AppendEntries(message)) => !message.entries.is_empty(),
                _ => false,
            };
            let entries =
                has_entries.then(|| Unanswered::add(peers.traffic.peer(target.id), bytes));
            let is_bulk = entries.as_ref().map_or(bytes, Unanswered::total) > BULK_BYTES;
            peers.peer(target, own, is_bulk).call(&request).await
        };
        Box::pin(async move {
            // A new member that got no answer would not learn that it has run before. With TLS,
            // both sides look names up.
            let limit = match unknown {
                Some(urls) => limit + 3 * Box::pin(lookup_time(&urls)).await,
                None => limit,
            };
            timeout(limit, call).await.unwrap_or(Err(TransportError::Timeout(limit)))
        })
    }
}

/// How long the names in `urls` take to resolve, in whole milliseconds. Those that fail do not
/// count.
async fn lookup_time(urls: &[String]) -> Duration {
    let mut millis = 0;
    for url in urls.iter().filter_map(|url| Url::parse(url).ok()) {
        let begun = tokio::time::Instant::now();
        if Resolved::of(&url.address).await.is_ok() {
            millis += begun.elapsed().as_millis() as u64;
        }
    }
    Duration::from_millis(millis)
}

/// Counts a request with entries until it is answered or given up.
struct Unanswered {
    traffic: Arc<PeerTraffic>,
    bytes: usize,
}

impl Unanswered {
    fn add(traffic: Arc<PeerTraffic>, bytes: usize) -> Unanswered {
        traffic.unanswered_entries.fetch_add(bytes, Ordering::Relaxed);
        Unanswered { traffic, bytes }
    }

    fn total(&self) -> usize {
        self.traffic.unanswered_entries.load(Ordering::Relaxed)
    }
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        self.traffic.unanswered_entries.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Peers {
    /// The peer for `target`, to which this process has the identity `own`.
    fn peer(&self, target: PeerTarget, own: Option<Identity>, is_bulk: bool) -> Peer {
        let PeerTarget { id, urls, protocol } = target;
        let named_by = if id == 0 { urls.clone() } else { Vec::new() };
        let key = PeerKey { id, urls: named_by, anonymous: own.is_none(), protocol, is_bulk };
        let mut by_key = self.by_key.lock();
        if let Some(peer) = by_key.get(&key) {
            peer.is_at(urls);
            return peer.clone();
        }
        // This process now knows its cluster, or the cluster uses a newer protocol, so the
        // connection with the old Hello ends.
        by_key.retain(|other, _| {
            (other.id, &other.urls, other.is_bulk) != (key.id, &key.urls, is_bulk)
        });
        let answers_requests = own.is_some() && id != 0 && !is_bulk && self.reverse.answers();
        let peer_urls = self.peer_urls.get().cloned().unwrap_or_default();
        let hello = Hello { answers_requests, peer_urls, ..hello(own, key.id, protocol) };
        let dialler = Dialler {
            urls: Arc::new(Mutex::new(urls)),
            hello,
            handshakes: self.handshakes.clone(),
            tls: self.tls.clone(),
            local: self.local,
            timeout: self.dial_timeout,
            reverse: self.reverse.clone(),
            is_bulk,
            on_ended: self.on_ended.clone(),
        };
        let peer = Peer::start(&self.runtime, dialler, self.traffic.peer(key.id));
        by_key.insert(key, peer.clone());
        peer
    }
}

/// The Hello to member `to` of a cluster that uses `protocol`, from `own` or from a process that
/// does not know its cluster.
fn hello(own: Option<Identity>, to: u64, protocol: u32) -> Hello {
    Hello {
        protocol,
        cluster_id: own.map_or(0, |own| own.cluster_id),
        from: own.map_or(0, |own| own.member_id),
        to,
        release: protocol::RELEASE.to_owned(),
        newest_protocol: protocol::NEWEST,
        answers_requests: false,
        peer_urls: Vec::new(),
    }
}

/// The release that sent `hello`.
fn release_of(hello: &Hello) -> &str {
    if hello.release.is_empty() { "0040950" } else { &hello.release }
}

/// Whether the two belong to different clusters. A process that does not know its cluster yet
/// belongs to none.
fn is_foreign(theirs: &Hello, ours: &Hello) -> bool {
    theirs.cluster_id != ours.cluster_id && theirs.cluster_id != 0 && ours.cluster_id != 0
}

/// Checks `theirs`, the Hello that answered `ours` or that `ours` will answer.
fn check_hello(theirs: &Hello, ours: &Hello) -> Result<(), Mismatch> {
    let known_to_them = protocol::newest_of(theirs.newest_protocol);
    if !(protocol::OLDEST..=ours.newest_protocol).contains(&theirs.protocol) {
        Err(Mismatch::Other(format!(
            "the peer's cluster uses peer protocol {}, and this release of Coracle supports at \
             most {}: upgrade this member",
            theirs.protocol, ours.newest_protocol
        )))
    } else if known_to_them < ours.protocol {
        Err(Mismatch::Other(format!(
            "the peer runs release {} of Coracle, which supports at most peer protocol \
             {known_to_them}, and this cluster uses {}: upgrade that member",
            release_of(theirs),
            ours.protocol
        )))
    } else if is_foreign(theirs, ours) {
        Err(Mismatch::Cluster { theirs: theirs.cluster_id, ours: ours.cluster_id })
    } else {
        Ok(())
    }
}

/// Socket options of both sides.
fn prepare(stream: &PlainStream) -> io::Result<()> {
    let Some(stream) = stream.tcp() else { return Ok(()) };
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED))?;
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(UNACKNOWLEDGED)
        .with_interval(Duration::from_secs(1));
    socket.set_tcp_keepalive(&keepalive)
}
