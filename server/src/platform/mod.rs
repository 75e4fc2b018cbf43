//! The native platform: files, threads, TCP between members, tokio, the system's clocks.

pub(crate) mod memory;
pub(crate) mod primary;
mod transport;
mod worker;

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use coracle_core::audit::Auditor;
use coracle_core::node::Node;
use coracle_core::platform::journal::Journal;
use coracle_core::platform::{Disk, PasswordHasher, Platform, TokenSigner, Transport, Worker};
use coracle_native::disk::NativeDisk;

pub use self::transport::{ACK_TIMEOUT, HandshakeThread, TcpTransport, read_hello};
pub(crate) use self::transport::{
    HeldKey, KeySource, PeerAuth, PeerAuthSettings, PeerListener, RecentCallers, ReverseChannels,
    RootPasswordCheck, TrafficCounters, TransportIdentity,
};
use self::worker::ThreadWorker;
use crate::secrets::Secrets;

/// The `Platform` that the native server provides to its node.
pub(crate) struct NativePlatform {
    disk: Arc<NativeDisk>,
    transport: Arc<TcpTransport>,
    secrets: Secrets,
    journal: Arc<Journal>,
    started_at: Instant,
    pub(crate) auditor: Option<Arc<dyn Auditor>>,
    /// The members of other clusters that dial this one.
    pub(crate) foreign_callers: RecentCallers,
}

impl NativePlatform {
    pub(crate) fn new(
        disk: Arc<NativeDisk>,
        transport: Arc<TcpTransport>,
        secrets: Secrets,
        journal: Arc<Journal>,
    ) -> NativePlatform {
        NativePlatform {
            disk,
            transport,
            secrets,
            journal,
            started_at: Instant::now(),
            auditor: None,
            foreign_callers: RecentCallers::default(),
        }
    }

    /// The platform that `member` was started with.
    pub(crate) fn from_node(member: &Node) -> &NativePlatform {
        let platform: &dyn Any = member.platform();
        platform.downcast_ref().expect("the server starts its node with `Native`")
    }

    /// Counters of the traffic with other members.
    pub(crate) fn traffic(&self) -> &TrafficCounters {
        self.transport.traffic()
    }

    /// The state for sending requests over connections that peers have dialled.
    pub(crate) fn reverse_channels(&self) -> &ReverseChannels {
        self.transport.reverse_channels()
    }

    /// This member's credentials for its peers.
    pub(crate) fn peer_auth(&self) -> &PeerAuth {
        self.transport.auth()
    }

    /// Notifies `member` whenever a peer's process has exited.
    pub(crate) fn report_peer_exits(member: &Arc<Node>) {
        // Use a weak reference to avoid a cycle: the member owns the transport.
        let weak = Arc::downgrade(member);
        NativePlatform::from_node(member).transport.on_peer_exit(move |peer| {
            if let Some(member) = weak.upgrade() {
                member.peer_exited(peer);
            }
        });
    }

    /// Sets this member's identity on the transport, once the node knows it.
    pub(crate) fn set_identity(&self, identity: TransportIdentity) {
        self.transport.set_identity(identity);
    }
}

/// Whether `member` can reach `peer`. A relay, or the kernel of a paused peer, keeps a connection
/// open without responding, so probe results count too.
pub(crate) fn can_reach_peer(member: &Node, peer: u64) -> bool {
    let traffic = NativePlatform::from_node(member).traffic();
    let is_connected = traffic.counts(peer).active || traffic.is_connected(peer);
    is_connected && !member.reporter().contact(peer).is_some_and(|contact| contact.is_unresponsive)
}

impl Platform for NativePlatform {
    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn transport(&self) -> Arc<dyn Transport> {
        self.transport.clone()
    }

    fn monotonic(&self) -> Duration {
        self.started_at.elapsed()
    }

    fn unix_millis(&self) -> u64 {
        // A system time before the Unix epoch is clamped to the epoch.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn password_hasher(&self) -> Option<Arc<dyn PasswordHasher>> {
        Some(self.secrets.passwords.clone())
    }

    fn token_signer(&self) -> Option<Arc<dyn TokenSigner>> {
        self.secrets.signer.clone()
    }

    fn journal(&self) -> Arc<Journal> {
        self.journal.clone()
    }

    fn auditor(&self) -> Option<Arc<dyn Auditor>> {
        self.auditor.clone()
    }

    fn worker(&self, name: &str) -> Arc<dyn Worker> {
        Arc::new(ThreadWorker::new(name))
    }
}
