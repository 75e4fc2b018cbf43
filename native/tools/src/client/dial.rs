//! Dials a command's connections: over TCP or a Unix socket, with or without TLS.
//!
//! Schemes mean the same as in etcd's client: `http` is plain and `https` is TLS, whatever the
//! flags say. Without a scheme, and with `unix`, it is TLS if one of the TLS flags is set.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use coracle_api::error::Code;
use coracle_api::text;
use coracle_ctl::client::RpcError;
use coracle_ctl::environment::Tls;
use coracle_net::socket::{PlainStream, Stream};
use coracle_net::tls::{Connector, Identity, TlsPolicy};
use coracle_net::urls::{Address, Url};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::transport::{Endpoint, Uri};
use tower_service::Service;

use super::grpc::rpc_error;

/// The `User-Agent` header, without which CDNs may block requests.
pub(super) const USER_AGENT_VALUE: &str = concat!("coracle/", env!("CARGO_PKG_VERSION"));
/// The timeout for the first response, which is long because an edge deployment may be waiting for
/// a cold start. A short-running command fails earlier, at its command timeout.
pub(super) const COLD_START_TIMEOUT: Duration = Duration::from_secs(45);

/// Dials one endpoint.
#[derive(Clone, Debug)]
pub(super) struct Dialer {
    url: Url,
    tls: Option<Arc<Connector>>,
    server_name: Option<String>,
    /// Whether the server's first bytes were HTTP/2; `None` until they arrive.
    speaks_http2: Arc<watch::Sender<Option<bool>>>,
}

/// Creates dialers from the TLS settings that a command's endpoints share.
pub struct Dialers {
    tls: Option<Arc<Connector>>,
    /// The default TLS connector, for `https` endpoints if no TLS flag is set.
    fallback: Option<Arc<Connector>>,
    skip_verify: bool,
    server_name: Option<String>,
    /// The ALPN protocol to negotiate, if any.
    protocol: Option<&'static str>,
}

impl Dialers {
    /// Dialers for gRPC. Reads the files that the flags name.
    pub fn new(tls: &Tls) -> Result<Dialers, RpcError> {
        Dialers::with_protocol(tls, Some("h2"))
    }

    /// Dialers for plain HTTP.
    pub(super) fn for_http1(tls: &Tls) -> Result<Dialers, RpcError> {
        Dialers::with_protocol(tls, None)
    }

    fn with_protocol(tls: &Tls, protocol: Option<&'static str>) -> Result<Dialers, RpcError> {
        let is_wanted = tls.certificate.is_some()
            || tls.trusted_ca.is_some()
            || tls.server_name.is_some()
            || !tls.insecure_transport;
        Ok(Dialers {
            tls: is_wanted.then(|| connector(tls, protocol)).transpose()?,
            fallback: None,
            skip_verify: tls.skip_verify,
            server_name: tls.server_name.clone(),
            protocol,
        })
    }

    /// The dialer for the endpoint `text`, and tonic's endpoint for it.
    pub(super) fn endpoint(&mut self, text: &str) -> Result<(Endpoint, Dialer), RpcError> {
        let ParsedEndpoint { url, tls_follows_flags } = parse(text)?;
        let tls = if url.secure || tls_follows_flags { self.tls.clone() } else { None };
        let tls = match tls {
            None if url.secure => Some(self.fallback()?),
            tls => tls,
        };
        let authority = authority(&url);
        let bad = |error| invalid_input_error(format!("bad endpoint {text}: {error}"));
        // tonic always sees a plain connection; the dialer adds TLS. Requests carry the true
        // scheme.
        let mut endpoint = Endpoint::from_shared(format!("http://{authority}"))
            .and_then(|endpoint| endpoint.user_agent(USER_AGENT_VALUE))
            .map_err(|error| bad(error.to_string()))?;
        if tls.is_some() {
            let origin = format!("https://{authority}").parse::<Uri>();
            endpoint = endpoint.origin(origin.map_err(|error| bad(error.to_string()))?);
        }
        let server_name = self.server_name.clone();
        Ok((endpoint, Dialer { url, tls, server_name, speaks_http2: Arc::default() }))
    }

    fn fallback(&mut self) -> Result<Arc<Connector>, RpcError> {
        if let Some(connector) = &self.fallback {
            return Ok(connector.clone());
        }
        let tls = Tls { skip_verify: self.skip_verify, ..Tls::default() };
        Ok(self.fallback.insert(connector(&tls, self.protocol)?).clone())
    }
}

fn authority(url: &Url) -> String {
    match &url.address {
        Address::Tcp { host, port } if host.contains(':') => format!("[{host}]:{port}"),
        Address::Tcp { host, port } => format!("{host}:{port}"),
        Address::Unix(_) => "localhost".to_owned(),
    }
}

fn connector(tls: &Tls, protocol: Option<&'static str>) -> Result<Arc<Connector>, RpcError> {
    let path = |path: &Option<String>| path.clone().unwrap_or_default();
    let identity = Identity {
        cert_file: path(&tls.certificate),
        key_file: path(&tls.key),
        trusted_ca_file: path(&tls.trusted_ca),
        skip_verify: tls.skip_verify,
        protocol,
    };
    Connector::new(identity, &TlsPolicy::default())
        .map(Arc::new)
        .map_err(|error| invalid_input_error(error.to_string()))
}

/// Whether an endpoint is a hosted URL (`https` without a port), such as an edge deployment. etcd
/// does not listen on that port, and such servers may speak HTTP/2 without gRPC.
pub fn is_hosted(text: &str) -> bool {
    let Some((scheme, rest)) = text::unquoted(text).split_once("://") else { return false };
    let address = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let behind_host = address.rsplit(['@', ']']).next().unwrap_or_default();
    scheme.eq_ignore_ascii_case("https") && !address.is_empty() && !behind_host.contains(':')
}

struct ParsedEndpoint {
    url: Url,
    /// Whether the TLS flags, rather than the scheme, determine if TLS is used.
    tls_follows_flags: bool,
}

fn parse(text: &str) -> Result<ParsedEndpoint, RpcError> {
    let text = text::unquoted(text);
    let bad = |error| invalid_input_error(format!("bad endpoint {text}: {error}"));
    // `unix:path` is gRPC's syntax, and `unixs:path` is the TLS variant in etcd's client.
    for (prefix, secure) in [("unix:", false), ("unixs:", true)] {
        let path = text.strip_prefix(prefix).filter(|path| !path.starts_with("//"));
        if let Some(path) = path {
            let url = Url { secure, address: Address::Unix(path.to_owned()) };
            return Ok(ParsedEndpoint { url, tls_follows_flags: !secure });
        }
    }
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let is_unix = scheme.to_ascii_lowercase().starts_with("unix");
    // A URL that was copied from elsewhere may have a user, a path or more, which are ignored.
    let address = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let address = address.rsplit('@').next().unwrap_or_default();
    let rest = if is_unix { rest } else { address };
    let tls_follows_flags = matches!(scheme, "" | "unix");
    let scheme = if scheme.is_empty() { "http" } else { scheme };
    let port = if is_hosted(text) { ":443" } else { "" };
    let mut url =
        Url::parse(&format!("{scheme}://{rest}{port}")).map_err(|error| bad(error.to_string()))?;
    // As in Go, an empty host, as in `:2379`, means localhost.
    if let Address::Tcp { host, .. } = &mut url.address
        && host.is_empty()
    {
        *host = "localhost".to_owned();
    }
    Ok(ParsedEndpoint { url, tls_follows_flags })
}

fn invalid_input_error(text: String) -> RpcError {
    rpc_error(Code::InvalidArgument, text)
}

impl Dialer {
    pub(super) fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    pub(super) fn without_tls(&self) -> Dialer {
        Dialer { tls: None, ..self.clone() }
    }

    /// The server's name and port, as in a URL.
    pub(super) fn authority(&self) -> String {
        authority(&self.url)
    }

    pub(super) async fn dial(self) -> io::Result<Stream> {
        let stream = PlainStream::connect(&self.url.address).await?;
        if let Some(stream) = stream.tcp() {
            stream.set_nodelay(true)?;
        }
        let Some(tls) = &self.tls else { return Ok(Stream::Plain(stream)) };
        tls.connect(stream, self.server_name.as_deref().unwrap_or(self.url.host())).await
    }

    /// Whether the connected server lacks HTTP/2, and therefore gRPC. HTTP/2 servers send a frame
    /// immediately; a server that is silent for `limit` is assumed to be a slow HTTP/2 server.
    pub(super) async fn lacks_http2(&self, limit: Duration) -> bool {
        let mut greeting = self.speaks_http2.subscribe();
        let greeting = timeout(limit, greeting.wait_for(Option::is_some)).await;
        matches!(greeting, Ok(Ok(is_http2)) if *is_http2 == Some(false))
    }
}

/// A connection that inspects the server's first byte.
pub(super) struct FirstByteProbe {
    stream: Stream,
    speaks_http2: Option<Arc<watch::Sender<Option<bool>>>>,
}

impl Drop for FirstByteProbe {
    /// Reports "not HTTP/2" if nothing was read: a write can fail first, if the server closes the
    /// connection immediately.
    fn drop(&mut self) {
        if let Some(greeting) = self.speaks_http2.take() {
            greeting.send_replace(Some(false));
        }
    }
}

impl AsyncRead for FirstByteProbe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if polled.is_ready()
            && let Some(greeting) = self.speaks_http2.take()
        {
            // An HTTP/2 frame begins with its length, whose first byte is 0 here, unlike `HTTP/1.1
            // …`. EOF also counts as no HTTP/2, because some servers close the connection on an
            // unknown protocol.
            greeting.send_replace(Some(buffer.filled().get(before) == Some(&0)));
        }
        polled
    }
}

impl AsyncWrite for FirstByteProbe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<FirstByteProbe>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<FirstByteProbe>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dialer = self.clone();
        Box::pin(async move {
            let speaks_http2 = Some(dialer.speaks_http2.clone());
            let stream = dialer.dial().await?;
            Ok(TokioIo::new(FirstByteProbe { stream, speaks_http2 }))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ctl_01_endpoints_parse_with_optional_scheme_and_spaces() {
        for (text, url, follows_flags) in [
            (":2379", "http://localhost:2379", true),
            ("http://:2379", "http://localhost:2379", false),
            (" \"a:1\" ", "http://a:1", true),
            ("HTTPS://a:1", "https://a:1", false),
            ("http://a:1/v3/", "http://a:1", false),
            ("http://user:word@a:1?b#c", "http://a:1", false),
            ("https://a.example/", "https://a.example:443", false),
            ("https://[127.0.0.1]:2379", "https://127.0.0.1:2379", false),
            ("[::1]:2379/", "http://[::1]:2379", true),
        ] {
            let parsed = parse(text).unwrap();
            assert_eq!((&*parsed.url.to_string(), parsed.tls_follows_flags), (url, follows_flags));
        }
    }

    #[test]
    fn ctl_01_endpoints_may_be_unix_sockets() {
        for (text, secure, path, follows_flags) in [
            ("unix:a/b", false, "a/b", true),
            ("unix:///a", false, "/a", true),
            ("unixs:localhost:2379", true, "localhost:2379", false),
            ("unixs://localhost:2379", true, "localhost:2379", false),
        ] {
            let parsed = parse(text).unwrap();
            let url = Url { secure, address: Address::Unix(path.to_owned()) };
            assert_eq!((parsed.url, parsed.tls_follows_flags), (url, follows_flags), "{text}");
        }
    }
}
