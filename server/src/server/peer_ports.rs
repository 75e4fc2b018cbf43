//! The peer ports of a member whose node does not run yet. Its client ports are closed meanwhile,
//! so clients are refused at once and use another member.

use std::future::ready;
use std::sync::Arc;

use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::cluster::MemberIdentity;
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::standby::Standby;
use super::waiting::WaitStatus;
use super::{PeerSocket, ServeError, listen_for_peers};
use crate::config::Config;
use crate::platform::{Handshakes, Identity, PeerListener, RecentCallers, TcpTransport};
use crate::security::Security;

/// Answers peers in place of the node.
pub(super) trait Responder: Send + Sync {
    fn knows(&self, member: u64) -> bool;
    fn answer(&self, from: u64, request: PeerRequest) -> PeerResponse;
}

pub(super) struct PeerPorts {
    listeners: Vec<PeerSocket>,
    handshakes: Handshakes,
    pub(super) transport: Arc<TcpTransport>,
    pub(super) callers: RecentCallers,
    pub(super) status: WaitStatus,
    _probes: Standby,
}

impl PeerPorts {
    pub(super) fn bind(config: &Config) -> Result<PeerPorts, ServeError> {
        let security = Security::new(config).map_err(ServeError::Tls)?;
        let (listeners, handshakes) = (listen_for_peers(config, &security)?, Handshakes::start()?);
        let status = WaitStatus::default();
        let _probes = Standby::start(config, &security, &status)?;
        let transport = TcpTransport::new(
            Handle::current(),
            handshakes.clone(),
            security.to_peers,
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
            _probes,
        })
    }

    /// Serves peers until `work` ends, and then closes the ports.
    pub(super) async fn serve_during<T>(
        mut self,
        MemberIdentity { cluster_id, member_id }: MemberIdentity,
        protocol: u32,
        responder: Arc<dyn Responder>,
        work: impl Future<Output = T>,
    ) -> Result<T, ServeError> {
        let identity = Identity { cluster_id, member_id };
        self.transport.set_identity(identity);
        let stopping = CancellationToken::new();
        let _closes_connections = stopping.clone().drop_guard();
        let serving = self.serve(identity, protocol, &responder, &stopping)?;
        Ok(tokio::join!(work.inspect(|_| stopping.cancel()), serving).0)
    }

    fn serve(
        &mut self,
        identity: Identity,
        protocol: u32,
        responder: &Arc<dyn Responder>,
        stopping: &CancellationToken,
    ) -> Result<impl Future<Output = Vec<()>> + use<>, ServeError> {
        let mut serving = Vec::new();
        for (listener, tls) in self.listeners.drain(..) {
            let (asked, known) = (responder.clone(), responder.clone());
            let peers = PeerListener {
                identity,
                handle: move |from, request| ready(asked.answer(from, request)),
                knows: move |id| known.knows(id),
                protocol: move || protocol,
                version: String::new,
                tls,
                handshakes: self.handshakes.clone(),
                traffic: self.transport.traffic().clone(),
                reverse: self.transport.reverse().clone(),
                callers: self.callers.clone(),
                stopping: stopping.clone(),
            };
            serving.push(peers.serve(listener.into_async()?).boxed());
        }
        Ok(join_all(serving))
    }
}
