//! Finds out whether any process answers at the other voter's peer URLs.

use std::io::{self, ErrorKind};
use std::time::Duration;

use coracle_net::socket::{AsyncListener, PlainStream, Stream};
use coracle_net::tls::Connector;
use coracle_net::urls::Url;
use futures_util::future::{Either, join_all, select, select_ok};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::config::Config;
use crate::security::Security;
use crate::server::{ServeError, listen_for_peers};

/// For how long connections are attempted.
const DIAL_TIME: Duration = Duration::from_secs(3);
const DIAL_PAUSE: Duration = Duration::from_millis(100);
/// How long an open connection may be silent. A member listens before it has opened its data.
const RESPONSE_LIMIT: Duration = Duration::from_secs(8);
/// How long a caller may take to send its first bytes.
const CALLER_LIMIT: Duration = Duration::from_millis(200);
/// TLS's fatal alert `internal_error`: an answer to any caller, but not a member's.
const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 80];

/// Answers on this member's own peer ports meanwhile, because the other voter may be asking too.
pub(super) async fn answers(config: &Config, urls: &str) -> Result<bool, ServeError> {
    // A URL that cannot be asked is not silent.
    let Some(urls) = Url::parse_list(urls).ok().filter(|urls| !urls.is_empty()) else {
        return Ok(true);
    };
    let security = Security::new(config).map_err(ServeError::Tls)?;
    let listeners = listen_for_peers(config, &security)?.into_iter();
    let listeners = listeners.map(|(it, _)| it.into_async()).collect::<io::Result<Vec<_>>>()?;
    let deadline = Instant::now() + DIAL_TIME.max(config.node.election_timeout);
    let asked = urls.iter().map(|url| Box::pin(keep_asking(url, &security.to_peers, deadline)));
    let greeting = join_all(listeners.iter().map(greet));
    let answer = match select(select_ok(asked), greeting).await {
        Either::Left((answer, _)) => answer,
        Either::Right((_, asked)) => asked.await,
    };
    Ok(answer.is_ok())
}

async fn keep_asking(url: &Url, tls: &Connector, deadline: Instant) -> Result<(), ()> {
    while Instant::now() < deadline {
        if let Ok(Ok(stream)) = timeout_at(deadline, PlainStream::connect(&url.address)).await
            && timeout(RESPONSE_LIMIT, ask(stream, url, tls)).await == Ok(true)
        {
            return Ok(());
        }
        sleep(DIAL_PAUSE).await;
    }
    Err(())
}

/// A proxy accepts connections for a member that is down, so only a response counts.
async fn ask(stream: PlainStream, url: &Url, tls: &Connector) -> bool {
    if url.secure {
        // A rejected handshake has also had a response, and a local error shows nothing.
        return !tls.connect(stream, url.host()).await.is_err_and(|error| {
            use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
            matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
        });
    }
    let mut stream = Stream::Plain(stream);
    let request = b"GET /raft/probing HTTP/1.1\r\nHost: peer\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.is_ok() && stream.read_u8().await.is_ok()
}

async fn greet(listener: &AsyncListener) {
    while let Ok(accepted) = listener.accept().await {
        let Ok(mut stream) = accepted.into_async().map(Stream::Plain) else { continue };
        // Closing with unread bytes would reset the connection before the caller has read.
        _ = timeout(CALLER_LIMIT, stream.read(&mut [0; 4096])).await;
        _ = stream.write_all(&ALERT).await;
        _ = stream.shutdown().await;
    }
}
