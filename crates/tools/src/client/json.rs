//! [`Client`] over etcd's JSON gateway, for servers without gRPC, such as a store at the edge.
//!
//! Every call is a WebSocket at its method's path, even a unary one, with one text message for each
//! request and for each line of the answer. Only the first endpoint is used.

use std::future::{pending, ready};
use std::pin::pin;

use bytes::Bytes;
use coracle_api::error::{Code, Error};
use coracle_api::etcdserverpb::*;
use coracle_ctl::client::{Client, Duplex, Replies, Reply, RpcError};
use coracle_ctl::environment::{Connection, Credentials};
use coracle_gateway::Method;
use coracle_net::socket as net;
use futures_util::{Sink, SinkExt, Stream, StreamExt, TryStreamExt, stream};
use http::HeaderValue;
use http::header::AUTHORIZATION;
use serde_json::Value;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

use super::codec::{decode, decode_replies, decode_reply, duplex, encode};
use super::dial::{Dialer, Dialers};
use super::grpc::rpc_error;

type Socket = WebSocketStream<net::Stream>;

/// A client of one server's gateway. Clones share their settings.
#[derive(Clone)]
pub struct JsonClient {
    dialer: Dialer,
    token: Option<HeaderValue>,
    /// Precedes each path.
    prefix: String,
}

/// The part of an endpoint's path that selects a store or a member at the edge: `/store/NAME`,
/// `/member/NUMBER`, or both, with all that precedes them. Other paths are ignored.
fn prefix_of(endpoint: &str) -> &str {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    let address = address.split(['?', '#']).next().unwrap_or_default();
    let path = address.find('/').map_or("", |start| address[start..].trim_end_matches('/'));
    match path.rsplit('/').nth(1) {
        Some("store" | "member") => path,
        _ => "",
    }
}

/// A path of the gateway.
#[derive(Clone, Copy)]
struct Path(&'static str);

/// The path of the RPC with this name.
fn path(rpc: &'static str) -> Path {
    Path(coracle_gateway::path_of(rpc).unwrap_or(rpc))
}

fn unknown(error: impl ToString) -> RpcError {
    rpc_error(Code::Unknown, error.to_string())
}

impl Path {
    fn method(&self) -> Result<&'static Method, RpcError> {
        coracle_gateway::find(self.0).ok_or_else(|| unknown(format!("no method at {}", self.0)))
    }

    fn write(&self, request: &[u8]) -> Result<tungstenite::Message, RpcError> {
        let json = self.method()?.request_json(request).map_err(unknown)?;
        Ok(tungstenite::Message::text(json))
    }

    /// Parses one text as a reply or an error.
    fn read(&self, text: &str) -> Result<Bytes, RpcError> {
        let method = self.method()?;
        let value: Value = serde_json::from_str(text).map_err(unknown)?;
        let error = value.get("error").filter(|error| error.is_object()).unwrap_or(&value);
        if let Some(code) = error["code"].as_u64() {
            let message = error["message"].as_str().unwrap_or_default().to_owned();
            return Err(RpcError { code: code as u32, message });
        }
        let reply = if method.server_streams() { &value["result"] } else { &value };
        let reply = method.read_reply(reply.to_string().as_bytes()).map_err(unknown)?;
        Ok(reply.into())
    }

    /// The replies on a socket, up to the first error.
    fn read_all(
        self,
        texts: impl Stream<Item = tungstenite::Result<tungstenite::Message>>,
    ) -> impl Stream<Item = Result<Bytes, RpcError>> {
        texts.filter_map(move |text| {
            ready(match text {
                Ok(text) if text.is_text() => text.to_text().ok().map(|text| self.read(text)),
                Ok(_) => None,
                Err(error) => Some(Err(rpc_error(Code::Unavailable, error.to_string()))),
            })
        })
    }
}

impl JsonClient {
    /// A client of the first endpoint. Logs in if there are credentials.
    pub async fn connect(connection: &Connection) -> Result<JsonClient, RpcError> {
        let endpoint = connection.endpoints.first().map_or("", String::as_str);
        let (_, dialer) = Dialers::for_pages(&connection.tls)?.endpoint(endpoint)?;
        let mut client = JsonClient { dialer, token: None, prefix: prefix_of(endpoint).to_owned() };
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
        client.token = Some(token.parse().map_err(unknown)?);
        Ok(client)
    }

    async fn open(&self, path: &str) -> Result<Socket, RpcError> {
        let unavailable = |error: String| rpc_error(Code::Unavailable, error);
        let address = format!("ws://{}{}{path}", self.dialer.authority(), self.prefix);
        let mut request = address.into_client_request().map_err(unknown)?;
        if let Some(token) = &self.token {
            request.headers_mut().insert(AUTHORIZATION, token.clone());
        }
        let stream = self.dialer.clone().dial().await;
        let stream = stream.map_err(|error| unavailable(error.to_string()))?.into_inner();
        let opened = tokio_tungstenite::client_async(request, stream).await;
        Ok(opened.map_err(|error| unavailable(error.to_string()))?.0)
    }

    async fn call(&self, path: Path, request: Bytes) -> Result<Bytes, RpcError> {
        let mut socket = self.open(path.0).await?;
        socket.send(path.write(&request)?).await.map_err(unknown)?;
        let reply = pin!(path.read_all(socket)).next().await;
        reply.unwrap_or_else(|| Err(rpc_error(Code::Unavailable, "there was no response".into())))
    }

    /// A call with one request and any number of replies.
    fn replies(&self, path: Path, request: Bytes) -> Replies<Bytes> {
        let client = self.clone();
        let opened = async move {
            let mut socket = client.open(path.0).await?;
            socket.send(path.write(&request)?).await.map_err(unknown)?;
            Ok(path.read_all(socket))
        };
        stream::once(opened).try_flatten().boxed_local()
    }

    /// A call with requests and replies at the same time. It ends when the replies are dropped,
    /// because one direction of a socket cannot be closed alone.
    fn duplex(&self, path: Path, mut queue: ReceiverStream<Bytes>) -> Replies<Bytes> {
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
            // The stream ends with the replies, even if requests are still being written.
            let read = path.read_all(texts).map(Some).chain(stream::once(ready(None)));
            let both = stream::select(read, stream::once(written));
            Ok(both.take_while(|reply| ready(reply.is_some())).filter_map(ready))
        };
        stream::once(opened).try_flatten().boxed_local()
    }
}

async fn send(
    sink: &mut (impl Sink<tungstenite::Message, Error = tungstenite::Error> + Unpin),
    path: &Path,
    request: &[u8],
) -> Result<(), RpcError> {
    sink.send(path.write(request)?).await.map_err(unknown)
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

    fn watch(&self) -> Duplex<WatchRequest, WatchResponse> {
        duplex(|requests| self.duplex(path("Watch"), requests))
    }

    fn lease_keep_alive(&self) -> Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse> {
        duplex(|requests| self.duplex(path("LeaseKeepAlive"), requests))
    }

    fn snapshot(&self, request: SnapshotRequest) -> Replies<SnapshotResponse> {
        decode_replies(self.replies(path("Snapshot"), encode(&request)))
    }
}

#[cfg(test)]
mod tests {
    use super::prefix_of;

    #[test]
    fn only_a_store_or_a_member_in_an_endpoint_precedes_the_paths() {
        for (endpoint, prefix) in [
            ("example.com:80", ""),
            ("https://example.com/v3", ""),
            ("https://example.com/member/2/", "/member/2"),
            ("https://example.com/app/store/a%2Fb?x=/", "/app/store/a%2Fb"),
            ("example.com/store/a/member/3", "/store/a/member/3"),
        ] {
            assert_eq!(prefix_of(endpoint), prefix);
        }
    }
}
