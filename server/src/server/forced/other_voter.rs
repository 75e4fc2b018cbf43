//! Probes whether any process responds at the other voter's peer URLs in a two-voter cluster.

use std::io::{self, ErrorKind};
use std::time::Duration;

use coracle_net::socket::{AsyncListener, PlainStream, Stream};
use coracle_net::tls::Connector;
use coracle_net::urls::Url;
use futures_util::future::{Either, join_all, select, select_ok};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::config::Config;
use crate::security::TlsSetup;
use crate::server::{ServeError, listen_for_peers};

/// How long to keep retrying the connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
const DIAL_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Timeout for a response on an open connection. It is long because a member listens before it has
/// opened its data.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// Timeout for the first bytes of an incoming connection.
const FIRST_READ_TIMEOUT: Duration = Duration::from_millis(200);
/// The fatal TLS alert `internal_error`: a response that any prober sees, but does not mistake for
/// a member's.
const TLS_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 80];

/// Whether any process responds at `urls`. Meanwhile responds on this member's own peer ports,
/// because the other voter may be probing too.
pub(super) async fn is_responding(config: &Config, urls: &str) -> Result<bool, ServeError> {
    // To be safe, treat URLs that cannot be parsed as responding.
    let Some(urls) = Url::parse_list(urls).ok().filter(|urls| !urls.is_empty()) else {
        return Ok(true);
    };
    let security = TlsSetup::new(config).map_err(ServeError::Tls)?;
    let listeners = listen_for_peers(config, &security)?.into_iter();
    let listeners = listeners.map(|(it, _)| it.into_async()).collect::<io::Result<Vec<_>>>()?;
    let deadline = Instant::now() + DIAL_TIMEOUT.max(config.node.election_timeout);
    let probes =
        urls.iter().map(|url| Box::pin(probe_until(url, &security.peer_connector, deadline)));
    let responding = join_all(listeners.iter().map(respond_with_alert));
    let outcome = match select(select_ok(probes), responding).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right((_, probes)) => probes.await,
    };
    Ok(outcome.is_ok())
}

async fn probe_until(url: &Url, tls: &Connector, deadline: Instant) -> Result<(), ()> {
    while Instant::now() < deadline {
        if let Ok(Ok(stream)) = timeout_at(deadline, PlainStream::connect(&url.address)).await
            && timeout(RESPONSE_TIMEOUT, probe(stream, url, tls)).await == Ok(true)
        {
            return Ok(());
        }
        sleep(DIAL_RETRY_DELAY).await;
    }
    Err(())
}

/// Whether the other end of `stream` sends a response. Connecting is not enough, because a proxy
/// accepts connections for a member that is down.
async fn probe(stream: PlainStream, url: &Url, tls: &Connector) -> bool {
    if url.secure {
        // Only a closed connection counts as no response. A rejected handshake is a response, and a
        // local error does not prove that the peer is down.
        return !tls.connect(stream, url.host()).await.is_err_and(|error| {
            use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
            matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
        });
    }
    let mut stream = Stream::Plain(stream);
    let request = b"GET /raft/probing HTTP/1.1\r\nHost: peer\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.is_ok() && stream.read_u8().await.is_ok()
}

async fn respond_with_alert(listener: &AsyncListener) {
    while let Ok(accepted) = listener.accept().await {
        let Ok(mut stream) = accepted.into_async().map(Stream::Plain) else { continue };
        // Read first: closing with unread bytes would reset the connection before the prober has
        // read the alert.
        _ = timeout(FIRST_READ_TIMEOUT, stream.read(&mut [0; 4096])).await;
        _ = stream.write_all(&TLS_ALERT).await;
        _ = stream.shutdown().await;
    }
}
