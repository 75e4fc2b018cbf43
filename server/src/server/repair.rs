//! Runs a [`Repair`] between two starts of the node. Only the peer ports are open meanwhile, so
//! clients are refused at once and use another member.

use std::future::ready;
use std::sync::Arc;

use coracle_core::cluster::MemberIdentity;
use coracle_core::node::{Repair, StartError};
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::{Restart, ServeError, listen_for_peers};
use crate::platform::{Handshakes, Identity, Native, PeerListener, TcpTransport, TurnRuntime};
use crate::secrets::Secrets;
use crate::security::Security;

/// Returns whether it has repaired the cause of `error`.
pub(super) async fn run(error: &StartError, restart: &Restart) -> Result<bool, ServeError> {
    if error.damage().is_none() {
        return Ok(false);
    }
    let Restart { config, disk, journal } = restart.clone();
    let security = Security::new(&config).map_err(ServeError::Tls)?;
    let secrets = Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
    let (listeners, handshakes) = (listen_for_peers(&config, &security)?, Handshakes::start()?);
    let transport = TcpTransport::new(
        Handle::current(),
        handshakes.clone(),
        security.to_peers,
        config.local_address(),
    );
    let native = Arc::new(Native::new(disk, Arc::new(transport), secrets, journal));
    let Some(repair) = Repair::after(error, config.node, native.clone()).map(Arc::new) else {
        return Ok(false);
    };
    let MemberIdentity { cluster_id, member_id } = repair.identity();
    let (identity, protocol) = (Identity { cluster_id, member_id }, repair.protocol());
    native.set_identity(identity);

    let stopping = CancellationToken::new();
    let _closes_connections = stopping.clone().drop_guard();
    let mut serving = Vec::new();
    for (listener, tls) in listeners {
        let (asked, known) = (repair.clone(), repair.clone());
        let peers = PeerListener {
            identity,
            handle: move |from, request| ready(asked.answer(from, request)),
            knows: move |id| known.knows(id),
            protocol: move || protocol,
            version: String::new,
            tls,
            handshakes: handshakes.clone(),
            traffic: native.traffic().clone(),
            reverse: native.reverse().clone(),
            stopping: stopping.clone(),
        };
        serving.push(peers.serve(listener.into_async()?).boxed());
    }
    let repairing = repair.run::<TurnRuntime>().inspect(|_| stopping.cancel());
    Ok(tokio::join!(repairing, join_all(serving)).0)
}
