//! The native platform: files, threads, TCP between members, tokio, the system's clocks.

pub(crate) mod memory;
mod transport;
mod worker;

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use coracle_core::audit::Auditor;
use coracle_core::journal::Journal;
use coracle_core::node::Node;
use coracle_core::platform::{Disk, Passwords, Platform, TokenSigner, Transport, Worker};
use coracle_native::disk::NativeDisk;

pub(crate) use self::transport::{
    Handshakes, Identity, PeerListener, RecentCallers, Reverse, TcpTransport, Traffic,
    UNACKNOWLEDGED, read_hello,
};
use self::worker::ThreadWorker;
use crate::secrets::Secrets;

/// What a native node gets from its host.
pub(crate) struct Native {
    disk: Arc<NativeDisk>,
    transport: Arc<TcpTransport>,
    secrets: Secrets,
    journal: Arc<Journal>,
    started: Instant,
    pub(crate) auditor: Option<Arc<dyn Auditor>>,
}

impl Native {
    pub(crate) fn new(
        disk: Arc<NativeDisk>,
        transport: Arc<TcpTransport>,
        secrets: Secrets,
        journal: Arc<Journal>,
    ) -> Native {
        Native { disk, transport, secrets, journal, started: Instant::now(), auditor: None }
    }

    /// The platform that `member` was started with.
    pub(crate) fn of(member: &Node) -> &Native {
        let platform: &dyn Any = member.platform();
        platform.downcast_ref().expect("the server starts its node with `Native`")
    }

    /// The traffic with other members.
    pub(crate) fn traffic(&self) -> &Traffic {
        self.transport.traffic()
    }

    /// The requests against the direction of a connection.
    pub(crate) fn reverse(&self) -> &Reverse {
        self.transport.reverse()
    }

    /// Tells `member` when the process of a peer has ended.
    pub(crate) fn report_ended_peers(member: &Arc<Node>) {
        // The member owns the transport, so the transport must not own the member.
        let weak = Arc::downgrade(member);
        Native::of(member).transport.on_ended(move |peer| {
            if let Some(member) = weak.upgrade() {
                member.peer_ended(peer);
            }
        });
    }

    /// Tells the transport this member's identity, once the node knows it.
    pub(crate) fn set_identity(&self, identity: Identity) {
        self.transport.set_identity(identity);
    }
}

/// Whether `member` reaches `peer`. A relay, or the system of a paused peer, keeps a connection
/// open that carries no answers. So the probes count too.
pub(crate) fn reaches(member: &Node, peer: u64) -> bool {
    let traffic = Native::of(member).traffic();
    let is_connected = traffic.counts(peer).active || traffic.is_connected(peer);
    is_connected && !member.reporter().contact(peer).is_some_and(|contact| contact.is_silent)
}

impl Platform for Native {
    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn transport(&self) -> Arc<dyn Transport> {
        self.transport.clone()
    }

    fn monotonic(&self) -> Duration {
        self.started.elapsed()
    }

    fn unix_millis(&self) -> u64 {
        // A clock before 1970 counts as 1970.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn passwords(&self) -> Option<Arc<dyn Passwords>> {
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
