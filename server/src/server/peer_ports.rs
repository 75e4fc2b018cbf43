//! Serves the peer ports of a member whose node is not running yet. Its client ports are closed
//! meanwhile, so clients' connections are refused at once and they use another member.

use std::future::ready;
use std::sync::Arc;

use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::cluster::MemberIdentity;
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::health_probes::HealthProbeServer;
use super::wait_status::WaitStatus;
use super::{PeerSocket, ServeError, listen_for_peers};
use crate::config::Config;
use crate::platform::{
    HandshakeThread, PeerListener, RecentCallers, TcpTransport, TransportIdentity,
};
use crate::security::TlsSetup;

/// Responds to peer requests while the node is not running.
pub(super) trait PeerResponder: Send + Sync {
    fn is_known_member(&self, member: u64) -> bool;
    fn respond(&self, from: u64, request: PeerRequest) -> PeerResponse;
}

pub(super) struct PeerPorts {
    listeners: Vec<PeerSocket>,
    handshakes: HandshakeThread,
    pub(super) transport: Arc<TcpTransport>,
    pub(super) callers: RecentCallers,
    pub(super) status: WaitStatus,
    _health_probes: HealthProbeServer,
}

impl PeerPorts {
    pub(super) fn bind(config: &Config) -> Result<PeerPorts, ServeError> {
        let security = TlsSetup::new(config).map_err(ServeError::Tls)?;
        let (listeners, handshakes) =
            (listen_for_peers(config, &security)?, HandshakeThread::start()?);
        let status = WaitStatus::default();
        let _health_probes = HealthProbeServer::start(config, &security, &status)?;
        let transport = TcpTransport::new(
            Handle::current(),
            handshakes.clone(),
            security.peer_connector,
            config.local_address(),
            config.node.election_timeout,
        );
        transport.set_peer_urls(&config.node.advertise_peer_urls);
        Ok(PeerPorts {
            listeners,
            handshakes,
            transport: Arc::new(transport),
            callers: RecentCallers::default(),
            status,
            _health_probes,
        })
    }

    /// Serves peers until `work` completes, and then closes the ports.
    pub(super) async fn serve_during<T>(
        mut self,
        MemberIdentity { cluster_id, member_id }: MemberIdentity,
        protocol: u32,
        responder: Arc<dyn PeerResponder>,
        work: impl Future<Output = T>,
    ) -> Result<T, ServeError> {
        let identity = TransportIdentity { cluster_id, member_id };
        self.transport.set_identity(identity);
        let stopping = CancellationToken::new();
        let _closes_connections = stopping.clone().drop_guard();
        let serving = self.serve(identity, protocol, &responder, &stopping)?;
        Ok(tokio::join!(work.inspect(|_| stopping.cancel()), serving).0)
    }

    fn serve(
        &mut self,
        identity: TransportIdentity,
        protocol: u32,
        responder: &Arc<dyn PeerResponder>,
        stopping: &CancellationToken,
    ) -> Result<impl Future<Output = Vec<()>> + use<>, ServeError> {
        let mut serving = Vec::new();
        for (listener, tls) in self.listeners.drain(..) {
            let (for_requests, for_lookups) = (responder.clone(), responder.clone());
            let peers = PeerListener {
                identity,
                handler: move |from, request| ready(for_requests.respond(from, request)),
                is_member: move |id| for_lookups.is_known_member(id),
                protocol: move || protocol,
                version: String::new,
                tls,
                handshakes: self.handshakes.clone(),
                traffic: self.transport.traffic().clone(),
                reverse_channels: self.transport.reverse_channels().clone(),
                auth: self.transport.auth().clone(),
                callers: self.callers.clone(),
                stopping: stopping.clone(),
            };
            serving.push(peers.serve(listener.into_async()?).boxed());
        }
        Ok(join_all(serving))
    }
}
