//! Keeps the wiped first member of a cluster from starting an empty cluster of its own.
//!
//! If a cluster has grown from one member, the flags of that member still name only itself. With
//! an empty disk it would elect itself at once. But the other members keep calling its peer URL.

use std::time::Duration;

use coracle_core::api::coraclepb::Hello;
use coracle_core::cluster::MemberIdentity;
use coracle_net::socket::{Accepted, Stream};
use coracle_net::tls::Acceptor;
use futures_util::StreamExt;
use futures_util::future::select_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until, timeout};

use super::{PeerListeners, ServeError};
use crate::platform::read_hello;

/// How long a caller may take for its TLS handshake and its greeting.
const GREETING_LIMIT: Duration = Duration::from_secs(2);
/// Further callers wait until one of these has greeted.
const MAX_CALLERS: usize = 16;

/// Fails if, within `wait`, a member calls that knows the cluster or the member `own`.
pub(super) async fn expect_none(
    listeners: &PeerListeners,
    own: MemberIdentity,
    wait: Duration,
) -> Result<(), ServeError> {
    let end = Instant::now() + wait;
    let mut callers = FuturesUnordered::new();
    let mut is_listening = !wait.is_zero();
    while is_listening || !callers.is_empty() {
        let accepts = listeners.iter().map(|(listener, tls)| {
            Box::pin(async move { (listener.accept().await, tls.as_deref()) })
        });
        tokio::select! {
            () = sleep_until(end), if is_listening => is_listening = false,
            ((accepted, tls), ..) = select_all(accepts),
                if is_listening && callers.len() < MAX_CALLERS =>
            {
                callers.push(timeout(GREETING_LIMIT, greeting(accepted?, tls)));
            }
            Some(greeted) = callers.next() => {
                // A restored cluster has another ID, but the same members.
                let is_former =
                    |it: &Hello| it.cluster_id == own.cluster_id || it.to == own.member_id;
                if let Some(hello) = greeted.ok().flatten().filter(is_former) {
                    return Err(ServeError::FormerPeer(Box::new(hello)));
                }
            }
        }
    }
    Ok(())
}

async fn greeting(accepted: Accepted, tls: Option<&Acceptor>) -> Option<Hello> {
    let plain = accepted.into_async().ok()?;
    let mut stream = match tls {
        Some(acceptor) => acceptor.accept(plain).await.ok()?.0,
        None => Stream::Plain(plain),
    };
    read_hello(&mut stream).await.ok().map(|(hello, _)| hello)
}
