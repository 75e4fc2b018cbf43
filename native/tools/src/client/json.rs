//! [`Client`] over etcd's JSON gateway, for servers without gRPC, such as a store at the edge.
//!
//! Every call is a WebSocket at its method's path, even a unary one, with one text message for each
//! request and for each line of the response. Only the first endpoint is used.
//!
//! A snapshot is a streamed HTTP response instead. At the edge, a WebSocket has no backpressure, so
//! the whole snapshot would queue up in the store's memory.

use std::future::{pending, ready};
use std::pin::pin;

use bytes::{Bytes, BytesMut};
use coracle_api::error::{Code, Error};
use coracle_api::etcdserverpb::*;
use coracle_api::text::unquoted;
use coracle_ctl::client::{BidiStream, Client, Reply, ReplyStream, RpcError};
use coracle_ctl::environment::{ConnectionConfig, Credentials};
use coracle_gateway::Method;
use coracle_net::socket as net;
use futures_util::{Sink, SinkExt, Stream, StreamExt, TryStreamExt, stream};
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

use super::channels::connect_error;
use super::codec::{decode, decode_replies, decode_reply, duplex, encode};
use super::dial::{COLD_START_TIMEOUT, Dialer, Dialers, USER_AGENT_VALUE};
use super::fetch;
use super::grpc::rpc_error;

type Socket = WebSocketStream<net::Stream>;

/// The longest line of a streamed response. A line of a snapshot has about 44 KiB.
const LINE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A client of one server's gateway. Clones share their settings.
#[derive(Clone)]
pub struct JsonClient {
    dialer: Dialer,
    token: Option<HeaderValue>,
    /// The prefix of every request path, which selects a store or member at the edge.
    prefix: String,
}

/// The path of an endpoint, which must be empty or end with the segments that select a store or a
/// member at the edge: `/store/NAME`, `/member/NUMBER`, or both. Ignoring any other path, or a
/// query, would send the requests to the default store.
fn routing_prefix(endpoint: &str) -> Result<&str, RpcError> {
    let endpoint = unquoted(endpoint);
    let scheme = endpoint.split_once(':').map_or("", |(scheme, _)| scheme);
    if ["unix", "unixs"].iter().any(|unix| scheme.eq_ignore_ascii_case(unix)) {
        return Ok("");
    }
    let address = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    let start = address.find(['/', '?', '#']).unwrap_or(address.len());
    let path = address[start..].trim_end_matches('/');
    let selects = matches!(path.rsplit('/').nth(1), Some("store" | "member"));
    if path.is_empty() || (selects && !path.contains(['?', '#'])) {
        return Ok(path);
    }
    let advice = "use /store/NAME with a percent-encoded name, or no path for the default store";
    let text = format!("the path of {endpoint} selects no store: {advice}");
    Err(rpc_error(Code::InvalidArgument, text))
}

/// The URL path of an RPC on the JSON gateway.
#[derive(Clone, Copy)]
struct GatewayPath(&'static str);

/// The path of the RPC with this name.
fn path(rpc: &'static str) -> GatewayPath {
    GatewayPath(coracle_gateway::path_of(rpc).unwrap_or(rpc))
}

fn unknown_error(error: impl ToString) -> RpcError {
    rpc_error(Code::Unknown, error.to_string())
}

fn unavailable_error(error: impl ToString) -> RpcError {
    rpc_error(Code::Unavailable, error.to_string())
}

/// The error that a response or one of its lines reports.
fn parse_error(value: &Value) -> Option<RpcError> {
    let error = value.get("error").filter(|error| error.is_object()).unwrap_or(value);
    let message = error["message"].as_str().unwrap_or_default().to_owned();
    Some(RpcError { code: error["code"].as_u64()? as u32, message })
}

/// The error of an unsuccessful response, which may be from a proxy.
async fn error_from_response(response: Response<Incoming>) -> RpcError {
    let status = response.status();
    let text = fetch::read_text(response.into_body()).await.unwrap_or_default();
    let code = match status {
        StatusCode::NOT_FOUND => Code::Unimplemented,
        _ if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
            Code::Unavailable
        }
        _ => Code::Unknown,
    };
    let reported = serde_json::from_str(&text).ok().as_ref().and_then(parse_error);
    reported.unwrap_or_else(|| rpc_error(code, format!("the server responded with {status}")))
}

/// Reads the next non-blank line of `body`. Any bytes received after that line remain in `buffer`.
async fn next_line(body: &mut Incoming, buffer: &mut BytesMut) -> Result<Option<String>, RpcError> {
    loop {
        if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let line = buffer.split_to(end + 1);
            if !line.trim_ascii().is_empty() {
                return String::from_utf8(line.to_vec()).map(Some).map_err(unknown_error);
            }
        } else if buffer.len() > LINE_BYTES_MAX {
            return Err(unknown_error("a line of the response is too long"));
        } else if let Some(frame) = body.frame().await {
            buffer.extend_from_slice(
                &frame.map_err(unavailable_error)?.into_data().unwrap_or_default(),
            );
        } else if buffer.is_empty() {
            return Ok(None);
        } else {
            buffer.extend_from_slice(b"\n");
        }
    }
}

impl GatewayPath {
    fn method(&self) -> Result<&'static Method, RpcError> {
        coracle_gateway::find(self.0)
            .ok_or_else(|| unknown_error(format!("no method at {}", self.0)))
    }

    fn encode_request(&self, request: &[u8]) -> Result<tungstenite::Message, RpcError> {
        let json = self.method()?.request_to_json(request).map_err(unknown_error)?;
        Ok(tungstenite::Message::text(json))
    }

    /// Parses one JSON message as a reply or an error.
    fn decode_response(&self, text: &str) -> Result<Bytes, RpcError> {
        let method = self.method()?;
        let value: Value = serde_json::from_str(text).map_err(unknown_error)?;
        if let Some(error) = parse_error(&value) {
            return Err(error);
        }
        let reply = if method.server_streams() { &value["result"] } else { &value };
        let reply = method.reply_from_json(reply.to_string().as_bytes()).map_err(unknown_error)?;
        Ok(reply.into())
    }

    /// The replies on a socket, up to the first error.
    fn decode_responses(
        self,
        texts: impl Stream<Item = tungstenite::Result<tungstenite::Message>>,
    ) -> impl Stream<Item = Result<Bytes, RpcError>> {
        texts.filter_map(move |text| {
            ready(match text {
                Ok(text) if text.is_text() => {
                    text.to_text().ok().map(|text| self.decode_response(text))
                }
                Ok(_) => None,
                Err(error) => Some(Err(unavailable_error(error))),
            })
        })
    }
}

impl JsonClient {
    /// A client of the first endpoint. Logs in if there are credentials.
    pub async fn connect(connection: &ConnectionConfig) -> Result<JsonClient, RpcError> {
        let endpoint = connection.endpoints.first().map_or("", String::as_str);
        connection.endpoints.iter().try_for_each(|endpoint| routing_prefix(endpoint).map(drop))?;
        let (_, dialer) = Dialers::for_http1(&connection.tls)?.endpoint(endpoint)?;
        let mut client =
            JsonClient { dialer, token: None, prefix: routing_prefix(endpoint)?.to_owned() };
        if client.dialer.is_secure() {
            client.check_tls(endpoint).await?;
        }
        let token = match connection.credentials.clone() {
            Some(Credentials::Token(token)) => token,
            Some(Credentials::User(name, password)) if !name.is_empty() && !password.is_empty() => {
                let request = encode(&AuthenticateRequest { name, password });
                match decode::<AuthenticateResponse>(
                    client.call(path("Authenticate"), request).await,
                ) {
                    Ok(reply) => reply.token,
                    // Without authentication there is no token, and none is needed.
                    Err(error) if error.is(Error::AuthNotEnabled) => {
                        return Ok(client);
                    }
                    Err(error) => return Err(error),
                }
            }
            _ => return Ok(client),
        };
        client.token = Some(token.parse().map_err(unknown_error)?);
        Ok(client)
    }

    /// Checks the TLS handshake up front, because streams would retry a rejected certificate
    /// forever. This takes a request, because TLS 1.3 reports a rejected client certificate only
    /// after the handshake. The request uses `OPTIONS`, which does not wake a hibernating store at
    /// the edge.
    async fn check_tls(&self, endpoint: &str) -> Result<(), RpcError> {
        let request = Request::options(format!("{}/version", self.prefix));
        let response = fetch::send(self.dialer.clone(), request, Bytes::new());
        match timeout(COLD_START_TIMEOUT, response).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(connect_error(endpoint, error.root_cause())),
            Err(elapsed) => Err(connect_error(endpoint, &elapsed)),
        }
    }

    /// Sends a plain HTTP request, and returns the body of a successful response.
    pub(super) async fn request(
        &self,
        method: http::Method,
        path: &str,
        body: Bytes,
    ) -> Result<Incoming, RpcError> {
        let mut request = Request::builder().method(method).uri(format!("{}{path}", self.prefix));
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, token.clone());
        }
        let response = fetch::send(self.dialer.clone(), request, body).await;
        let response = response.map_err(|error| unavailable_error(format!("{error:#}")))?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            _ => Err(error_from_response(response).await),
        }
    }

    async fn open(&self, path: &str) -> Result<Socket, RpcError> {
        let address = format!("ws://{}{}{path}", self.dialer.authority(), self.prefix);
        let mut request = address.into_client_request().map_err(unknown_error)?;
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(USER_AGENT_VALUE));
        if let Some(token) = &self.token {
            request.headers_mut().insert(AUTHORIZATION, token.clone());
        }
        let stream = self.dialer.clone().dial().await.map_err(unavailable_error)?;
        let opened = tokio_tungstenite::client_async(request, stream).await;
        Ok(opened.map_err(unavailable_error)?.0)
    }

    async fn call(&self, path: GatewayPath, request: Bytes) -> Result<Bytes, RpcError> {
        super::overload::retry(|| self.call_once(path, request.clone())).await
    }

    async fn call_once(&self, path: GatewayPath, request: Bytes) -> Result<Bytes, RpcError> {
        let mut socket = self.open(path.0).await?;
        socket.send(path.encode_request(&request)?).await.map_err(unknown_error)?;
        let reply = pin!(path.decode_responses(socket)).next().await;
        reply.unwrap_or_else(|| Err(rpc_error(Code::Unavailable, "there was no response".into())))
    }

    /// A server-streaming call over HTTP, which provides backpressure.
    fn server_stream(&self, path: GatewayPath, request: Bytes) -> ReplyStream<Bytes> {
        let client = self.clone();
        let opened = async move {
            let json = path.method()?.request_to_json(&request).map_err(unknown_error)?;
            let body = client.request(http::Method::POST, path.0, json.into()).await?;
            let next = move |(mut body, mut buffer): (Incoming, BytesMut)| async move {
                match next_line(&mut body, &mut buffer).await? {
                    Some(line) => {
                        path.decode_response(&line).map(|reply| Some((reply, (body, buffer))))
                    }
                    None => Ok(None),
                }
            };
            Ok::<_, RpcError>(stream::try_unfold((body, BytesMut::new()), next))
        };
        stream::once(opened).try_flatten().boxed_local()
    }

    /// A bidirectional streaming call. It ends when the replies are dropped, because a WebSocket
    /// cannot be half-closed.
    fn duplex(&self, path: GatewayPath, mut queue: ReceiverStream<Bytes>) -> ReplyStream<Bytes> {
        let client = self.clone();
        let opened = async move {
            let (mut sink, texts) = client.open(path.0).await?.split();
            let written = async move {
                while let Some(request) = queue.next().await {
                    if let Err(error) = send(&mut sink, &path, &request).await {
                        return Some(Err(error));
                    }
                }
                pending().await
            };
            // End the stream when the replies end, even if requests are still being written.
            let read = path.decode_responses(texts).map(Some).chain(stream::once(ready(None)));
            let both = stream::select(read, stream::once(written));
            Ok(both.take_while(|reply| ready(reply.is_some())).filter_map(ready))
        };
        stream::once(opened).try_flatten().boxed_local()
    }
}

async fn send(
    sink: &mut (impl Sink<tungstenite::Message, Error = tungstenite::Error> + Unpin),
    path: &GatewayPath,
    request: &[u8],
) -> Result<(), RpcError> {
    sink.send(path.encode_request(request)?).await.map_err(unknown_error)
}

macro_rules! unary {
    ($($method:ident $rpc:ident $effect:ident $request:ident $reply:ident;)*) => {$(
        fn $method(&self, request: $request) -> Reply<'_, $reply> {
            decode_reply(Box::pin(self.call(path(stringify!($rpc)), encode(&request))))
        }
    )*};
}

impl Client for JsonClient {
    coracle_ctl::unary_calls!(unary);
    unary! { downgrade Downgrade Writes DowngradeRequest DowngradeResponse; }

    fn watch(&self) -> BidiStream<WatchRequest, WatchResponse> {
        duplex(|requests| self.duplex(path("Watch"), requests))
    }

    fn lease_keep_alive(&self) -> BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse> {
        duplex(|requests| self.duplex(path("LeaseKeepAlive"), requests))
    }

    fn snapshot(&self, request: SnapshotRequest) -> ReplyStream<SnapshotResponse> {
        decode_replies(self.server_stream(path("Snapshot"), encode(&request)))
    }
}

#[cfg(test)]
mod tests {
    use super::routing_prefix;

    #[test]
    fn only_store_and_member_paths_become_the_routing_prefix() {
        for (endpoint, prefix) in [
            ("example.com:80", ""),
            ("https://example.com/", ""),
            ("unix:///run/etcd.sock", ""),
            ("unixs:run/etcd.sock", ""),
            ("https://example.com/member/2/", "/member/2"),
            ("https://example.com/app/store/a%2Fb", "/app/store/a%2Fb"),
            ("example.com/store/a/member/3", "/store/a/member/3"),
        ] {
            assert_eq!(routing_prefix(endpoint), Ok(prefix));
        }
    }

    #[test]
    fn a_path_that_selects_no_store_is_rejected() {
        let paths = "/v3 /shop /stores/shop /Store/shop /store /store/ /store//shop /store/a/b \
                     /store/shop/v3 /store/shop/member/ /store/a?b /store/a#b ?store=shop";
        for path in paths.split(' ') {
            let error = routing_prefix(&format!("https://example.com{path}")).unwrap_err();
            assert!(error.message.contains("selects no store"), "{path}");
        }
    }
}
