//! Prevents the wiped first member of a cluster from bootstrapping a new, empty cluster.
//!
//! If a cluster has grown from one member, that member's flags still name only itself. With an
//! empty disk it would elect itself at once. But the other members keep dialling its peer URL,
//! which reveals the existing cluster.

use std::time::Duration;

use coracle_core::api::coraclepb::Hello;
use coracle_core::cluster::MemberIdentity;
use coracle_net::socket::{AcceptedSocket, Stream};
use coracle_net::tls::Acceptor;
use futures_util::StreamExt;
use futures_util::future::select_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until, timeout};

use super::{PeerListeners, ServeError};
use crate::platform::read_hello;

/// Timeout for an incoming connection's TLS handshake and `Hello`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of concurrent handshakes. Further connections wait to be accepted.
const MAX_HANDSHAKES: usize = 16;

/// Fails if, within `wait`, a peer connects whose `Hello` has the cluster ID or the member ID in
/// `own`.
pub(super) async fn fail_if_former_peer_connects(
    listeners: &PeerListeners,
    own: MemberIdentity,
    wait: Duration,
) -> Result<(), ServeError> {
    let end = Instant::now() + wait;
    let mut handshakes = FuturesUnordered::new();
    let mut is_listening = !wait.is_zero();
    while is_listening || !handshakes.is_empty() {
        let accepts = listeners.iter().map(|(listener, tls)| {
            Box::pin(async move { (listener.accept().await, tls.as_deref()) })
        });
        tokio::select! {
            () = sleep_until(end), if is_listening => is_listening = false,
            ((accepted, tls), ..) = select_all(accepts),
                if is_listening && handshakes.len() < MAX_HANDSHAKES =>
            {
                handshakes.push(timeout(HELLO_TIMEOUT, receive_hello(accepted?, tls)));
            }
            Some(received) = handshakes.next() => {
                // A restored cluster has a new cluster ID, but the same member IDs.
                let is_former =
                    |it: &Hello| it.cluster_id == own.cluster_id || it.to == own.member_id;
                if let Some(hello) = received.ok().flatten().filter(is_former) {
                    return Err(ServeError::FormerPeer(Box::new(hello)));
                }
            }
        }
    }
    Ok(())
}

async fn receive_hello(accepted: AcceptedSocket, tls: Option<&Acceptor>) -> Option<Hello> {
    let plain = accepted.into_async().ok()?;
    let mut stream = match tls {
        Some(acceptor) => acceptor.accept(plain).await.ok()?.0,
        None => Stream::Plain(plain),
    };
    read_hello(&mut stream).await.ok().map(|(hello, _)| hello)
}
