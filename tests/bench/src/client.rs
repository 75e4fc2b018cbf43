//! A minimal gRPC client on the `h2` crate, which does its own gRPC message framing.
//!
//! A gRPC call is a POST whose body is a sequence of frames: one byte that says whether the message
//! is compressed, four bytes with its length, and the message. The response has the same form and
//! ends with trailers that carry `grpc-status`. A general gRPC library adds services, interceptors,
//! timers and boxed futures to each call, which costs several times as much CPU as the server under
//! test spends. This client sends one request and reads one response; the caller encodes and
//! decodes the messages. Everything runs on the caller's current-thread runtime.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Method, Request, Uri};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;

/// Flow-control windows per stream and per connection, large enough that they never slow a
/// workload.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 16 << 20;
/// A server under test accepts a connection within milliseconds; after this time it is considered
/// broken.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a call. Only a hung server exceeds it.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_mins(10);
/// The length of gRPC's message prefix: one byte for the compression flag, four for the message
/// length.
const PREFIX_BYTES: usize = 5;

/// The RPCs that the benchmarks call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rpc {
    Put,
    Range,
    Txn,
    DeleteRange,
    Compact,
    Watch,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    MoveLeader,
    Status,
    HashKv,
    Defragment,
    Snapshot,
    MemberAdd,
    UserAdd,
    UserGrantRole,
    RoleAdd,
    RoleGrantPermission,
    AuthEnable,
    Authenticate,
}

impl Rpc {
    pub(crate) fn path(self) -> &'static str {
        match self {
            Rpc::Put => "/etcdserverpb.KV/Put",
            Rpc::Range => "/etcdserverpb.KV/Range",
            Rpc::Txn => "/etcdserverpb.KV/Txn",
            Rpc::DeleteRange => "/etcdserverpb.KV/DeleteRange",
            Rpc::Compact => "/etcdserverpb.KV/Compact",
            Rpc::Watch => "/etcdserverpb.Watch/Watch",
            Rpc::LeaseGrant => "/etcdserverpb.Lease/LeaseGrant",
            Rpc::LeaseRevoke => "/etcdserverpb.Lease/LeaseRevoke",
            Rpc::MoveLeader => "/etcdserverpb.Maintenance/MoveLeader",
            Rpc::LeaseKeepAlive => "/etcdserverpb.Lease/LeaseKeepAlive",
            Rpc::Status => "/etcdserverpb.Maintenance/Status",
            Rpc::HashKv => "/etcdserverpb.Maintenance/HashKV",
            Rpc::Defragment => "/etcdserverpb.Maintenance/Defragment",
            Rpc::Snapshot => "/etcdserverpb.Maintenance/Snapshot",
            Rpc::MemberAdd => "/etcdserverpb.Cluster/MemberAdd",
            Rpc::UserAdd => "/etcdserverpb.Auth/UserAdd",
            Rpc::UserGrantRole => "/etcdserverpb.Auth/UserGrantRole",
            Rpc::RoleAdd => "/etcdserverpb.Auth/RoleAdd",
            Rpc::RoleGrantPermission => "/etcdserverpb.Auth/RoleGrantPermission",
            Rpc::AuthEnable => "/etcdserverpb.Auth/AuthEnable",
            Rpc::Authenticate => "/etcdserverpb.Auth/Authenticate",
        }
    }
}

/// Encodes `message` with gRPC's length prefix.
pub(crate) fn framed(message: &impl prost::Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("our messages are far below 4 GiB"));
    message.encode(&mut frame).expect("the buffer grows as needed");
    frame.freeze()
}

/// One HTTP/2 connection; clones share it. Its task ends when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    origin: String,
    token: Option<HeaderValue>,
}

impl Connection {
    /// Connects; fails after [`CONNECT_TIMEOUT`].
    pub(crate) async fn open(endpoint: SocketAddr) -> Result<Connection> {
        Connection::handshake_http2(dial(endpoint).await?, format!("http://{endpoint}")).await
    }

    /// Connects from the loopback address `from`, so that the server treats it as a different
    /// caller.
    pub(crate) async fn open_from(from: Ipv4Addr, endpoint: SocketAddr) -> Result<Connection> {
        let socket = TcpSocket::new_v4()?;
        // Disable lingering, or closed connections in `TIME_WAIT` would exhaust the ephemeral ports
        // of `from`.
        socket.set_zero_linger()?;
        socket.bind((from, 0).into())?;
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, socket.connect(endpoint)).await??;
        stream.set_nodelay(true)?;
        Connection::handshake_http2(stream, format!("http://{endpoint}")).await
    }

    /// Connects with TLS; the server's certificate must name the endpoint's address.
    pub(crate) async fn open_tls(endpoint: SocketAddr, tls: &TlsConnector) -> Result<Connection> {
        let handshake = tls.connect(endpoint.ip().into(), dial(endpoint).await?);
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake)
            .await
            .with_context(|| format!("{endpoint} does not finish the TLS handshake"))??;
        Connection::handshake_http2(stream, format!("https://{endpoint}")).await
    }

    async fn handshake_http2<S>(stream: S, origin: String) -> Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (sender, connection) = h2::client::Builder::new()
            .initial_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .enable_push(false)
            .handshake(stream)
            .await?;
        // Ignore a connection error: it also fails each call on the connection, and is reported
        // there.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Connection { sender, origin, token: None })
    }

    /// Makes the connection's calls carry a user's auth token.
    pub(crate) fn with_token(self, token: &str) -> Result<Connection> {
        Ok(Connection { token: Some(token.parse()?), ..self })
    }

    fn request(&self, rpc: Rpc) -> Result<Request<()>> {
        let uri: Uri = format!("{}{}", self.origin, rpc.path()).parse()?;
        let mut request = Request::builder()
            .method(Method::POST)
            .uri(uri)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        if let Some(token) = &self.token {
            request.headers_mut().insert("token", token.clone());
        }
        Ok(request)
    }

    /// Builds the request's headers once, so that each call only adds its message.
    pub(crate) fn unary_client(&self, rpc: Rpc) -> Result<UnaryClient> {
        Ok(UnaryClient { sender: self.sender.clone(), request: self.request(rpc)? })
    }

    /// Makes one unary call and decodes its response; fails after [`CALL_TIMEOUT`].
    pub(crate) async fn unary<R>(&self, rpc: Rpc, request: &impl prost::Message) -> Result<R>
    where
        R: prost::Message + Default,
    {
        let mut rpc_client = self.unary_client(rpc)?;
        let response =
            tokio::time::timeout(CALL_TIMEOUT, rpc_client.call_for_message(framed(request)))
                .await
                .with_context(|| format!("no response to {rpc:?}"))?;
        Ok(R::decode(response.with_context(|| format!("{rpc:?} failed"))?)?)
    }

    /// Opens a bidirectional streaming call, and sends its first message.
    pub(crate) async fn stream(
        &self,
        rpc: Rpc,
        first: Bytes,
    ) -> Result<(SendStream<Bytes>, ResponseStream)> {
        let mut sender = self.sender.clone().ready().await?;
        let (response, mut stream) = sender.send_request(self.request(rpc)?, false)?;
        stream.send_data(first, false)?;
        let response = response.await?;
        check_status(response.headers())?;
        Ok((stream, ResponseStream { body: response.into_body(), buffer: BytesMut::new() }))
    }
}

/// A client for unary calls of one RPC on one connection.
pub(crate) struct UnaryClient {
    sender: SendRequest<Bytes>,
    request: Request<()>,
}

impl UnaryClient {
    /// Sends one framed message; returns the length of the response's message, in bytes.
    pub(crate) async fn call(&mut self, frame: Bytes) -> Result<usize> {
        Ok(self.call_for_message(frame).await?.len())
    }

    /// Sends one framed message; returns the response's message.
    pub(crate) async fn call_for_message(&mut self, frame: Bytes) -> Result<Bytes> {
        let mut messages = self.send(frame).await?;
        let message = messages.next().await?.context("a response without a message")?;
        ensure!(messages.next().await?.is_none(), "a unary call returned more than one message");
        Ok(message)
    }

    /// Sends one framed message; returns when the response headers arrive.
    pub(crate) async fn send(&mut self, frame: Bytes) -> Result<ResponseStream> {
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        request.uri_mut().clone_from(self.request.uri());
        request.headers_mut().clone_from(self.request.headers());
        let (response, mut stream) = self.sender.send_request(request, false)?;
        stream.send_data(frame, true)?;
        let response = response.await?;
        check_status(response.headers())?;
        Ok(ResponseStream { body: response.into_body(), buffer: BytesMut::new() })
    }
}

/// The messages of a response, in order.
pub(crate) struct ResponseStream {
    body: RecvStream,
    buffer: BytesMut,
}

impl ResponseStream {
    /// The next message; `None` at the end of a call that succeeded.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(message) = self.take_buffered()? {
                return Ok(Some(message));
            }
            match self.body.data().await {
                Some(data) => {
                    let data = data?;
                    self.body.flow_control().release_capacity(data.len())?;
                    self.buffer.extend_from_slice(&data);
                }
                None => {
                    let trailers = self.body.trailers().await?.context("no gRPC trailers")?;
                    check_status(&trailers)?;
                    return Ok(None);
                }
            }
        }
    }

    /// Receives a response of one message without keeping it; returns the message's length.
    pub(crate) async fn discard(mut self) -> Result<usize> {
        let mut received = 0;
        while let Some(data) = self.body.data().await {
            let data = data?;
            self.body.flow_control().release_capacity(data.len())?;
            received += data.len();
        }
        check_status(&self.body.trailers().await?.context("no gRPC trailers")?)?;
        ensure!(received >= PREFIX_BYTES, "a response without a message");
        Ok(received - PREFIX_BYTES)
    }

    fn take_buffered(&mut self) -> Result<Option<Bytes>> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        if prefix[0] != 0 {
            bail!("the server sent a compressed message, which the request did not allow");
        }
        let length = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
        if self.buffer.len() < PREFIX_BYTES + length {
            self.buffer.reserve(PREFIX_BYTES + length - self.buffer.len());
            return Ok(None);
        }
        let mut frame = self.buffer.split_to(PREFIX_BYTES + length);
        Ok(Some(frame.split_off(PREFIX_BYTES).freeze()))
    }
}

async fn dial(endpoint: SocketAddr) -> Result<TcpStream> {
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(endpoint))
        .await
        .with_context(|| format!("{endpoint} does not respond"))?
        .with_context(|| format!("cannot connect to {endpoint}"))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Fails if these headers or trailers carry a `grpc-status` other than 0.
fn check_status(headers: &HeaderMap) -> Result<()> {
    match headers.get("grpc-status") {
        None => Ok(()),
        Some(status) if status.as_bytes() == b"0" => Ok(()),
        Some(status) => {
            let text = headers.get("grpc-message").map(|text| text.to_str().unwrap_or("?"));
            bail!("gRPC status {}: {}", status.to_str().unwrap_or("?"), text.unwrap_or(""))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coracle_api::etcdserverpb::RangeRequest;

    #[test]
    fn framed_prepends_compression_flag_and_length() {
        let frame = framed(&RangeRequest { key: "a".into(), ..Default::default() });
        assert_eq!(&frame[..], [0, 0, 0, 0, 3, 0x0a, 1, b'a']);
    }
}
