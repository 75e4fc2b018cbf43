//! WebSocket on the gateway's paths (GW-07): one text message for each JSON request and for each
//! line of the response.
//!
//! Browsers use it to send while they receive, which `fetch` cannot do. The session ends when the
//! call ends; if the client disconnects first, the call is dropped.

use std::future::ready;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_channel::mpsc;
use futures_util::future::{Either, select};
use futures_util::{SinkExt, Stream, StreamExt};
use http::header::{
    AUTHORIZATION, CONNECTION, COOKIE, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, request};
use http_body_util::BodyExt;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::gateway::Gateway;
use super::{error, full_response};
use crate::front::body::{self, HttpReply, ResponseBody, full};
use crate::security::browsers::is_cross_origin;

/// The subprotocol that carries a token, because browsers do not let pages set other headers.
const BEARER: &str = "Bearer";
/// Maximum WebSocket frame size. A longer response line is split into several frames, so that it is
/// never in memory as a whole.
const FRAME_BYTES: usize = 256 << 10;

/// Whether a request asks for a WebSocket upgrade.
pub(super) fn is_upgrade_request(headers: &HeaderMap) -> bool {
    has_token(headers, CONNECTION, "upgrade") && has_token(headers, UPGRADE, "websocket")
}

fn has_token(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|part| part.trim().eq_ignore_ascii_case(token))
}

/// Returns whether a client may still send requests. If not, its next message closes the socket.
type SendPermission = Box<dyn Fn() -> bool + Send + Sync>;

/// Accepts the upgrade to WebSocket.
pub(super) fn accept(
    gateway: &Arc<Gateway>,
    mut head: request::Parts,
    may_send: SendPermission,
) -> HttpReply {
    let key = head.headers.get(SEC_WEBSOCKET_KEY);
    let version = head.headers.get(SEC_WEBSOCKET_VERSION).map(HeaderValue::as_bytes);
    let (Some(key), Some(b"13"), "GET") = (key, version, head.method.as_str()) else {
        return full_response(error(StatusCode::BAD_REQUEST, "Bad Request")).into();
    };
    let mut response = Response::new(full(Bytes::new()));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    if let Ok(accept) = HeaderValue::try_from(derive_accept_key(key.as_bytes())) {
        headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    }
    if let Some(protocols) = head.headers.get(SEC_WEBSOCKET_PROTOCOL) {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
        if let Some(token) = token(protocols) {
            head.headers.insert(AUTHORIZATION, token);
        }
    }
    // Cookies are shared between a host's ports, so the `token` cookie may belong to another
    // application. An explicit token therefore takes precedence.
    if !head.headers.contains_key(AUTHORIZATION)
        && let Some(token) = cookie_token(&head)
    {
        head.headers.insert(AUTHORIZATION, token);
    }
    head.method = Method::POST;
    let gateway = gateway.clone();
    let session = move |upgraded: Upgraded| Box::pin(serve(gateway, head, upgraded, may_send)) as _;
    HttpReply { response, upgrade_handler: Some(Box::new(session)) }
}

/// The token in `Bearer, TOKEN`.
fn token(protocols: &HeaderValue) -> Option<HeaderValue> {
    let (_, token) = protocols.to_str().ok()?.split_once("Bearer,")?;
    HeaderValue::try_from(format!("{BEARER} {}", token.trim())).ok()
}

/// The token in the cookie `token`, for same-origin requests only. A browser attaches cookies to
/// any page's WebSocket, and CORS does not apply, so a page of another origin could otherwise act
/// as the user.
fn cookie_token(head: &request::Parts) -> Option<HeaderValue> {
    if is_cross_origin(head) {
        return None;
    }
    // Other cookies need not be ASCII.
    let lines = head.headers.get_all(COOKIE).into_iter().map(HeaderValue::as_bytes);
    let mut cookies = lines.flat_map(|line| line.split(|byte| *byte == b';'));
    let token = cookies.find_map(|cookie| cookie.trim_ascii().strip_prefix(b"token="))?;
    let token = std::str::from_utf8(token).ok()?.trim_matches('"');
    HeaderValue::try_from(format!("{BEARER} {token}")).ok().filter(|_| !token.is_empty())
}

async fn serve(
    gateway: Arc<Gateway>,
    head: request::Parts,
    upgraded: Upgraded,
    may_send: SendPermission,
) {
    let limit = gateway.max_json_bytes();
    let config =
        WebSocketConfig::default().max_message_size(Some(limit)).max_frame_size(Some(limit));
    let socket =
        WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config)).await;
    let (mut sink, texts) = socket.split();
    let texts = texts.take_while(move |_| ready(may_send()));
    let (sender, requests) = mpsc::channel(1);
    let respond = async {
        let response = gateway.respond(&head, body::streaming(requests)).await;
        send_lines(&mut sink, response.into_body()).await;
    };
    let gone = matches!(
        select(pin!(forward_requests(texts, sender)), pin!(respond)).await,
        Either::Left(_)
    );
    if !gone {
        // Fails only if the client has already disconnected.
        _ = sink.close().await;
    }
}

/// Forwards requests until the client disconnects. After the call has ended it keeps reading to
/// respond to pings, and drops further requests.
async fn forward_requests(
    mut texts: impl Stream<Item = Result<Message, Error>> + Unpin,
    mut requests: mpsc::Sender<Bytes>,
) {
    while let Some(Ok(message)) = texts.next().await {
        if message.is_close() {
            return;
        }
        if message.is_text() || message.is_binary() {
            let mut request = BytesMut::from(&message.into_data()[..]);
            request.extend_from_slice(b"\n");
            _ = requests.send(request.freeze()).await;
        }
    }
}

/// Sends each line of the response as a text message.
async fn send_lines(sink: &mut (impl futures_util::Sink<Message> + Unpin), mut body: ResponseBody) {
    let mut line = Vec::new();
    let mut kind = Data::Text;
    loop {
        let has_ended = match body.frame().await {
            Some(Ok(frame)) => {
                line.extend_from_slice(&frame.into_data().unwrap_or_default());
                false
            }
            Some(Err(_)) => return,
            None => true,
        };
        // A long line arrives in several chunks. A unary call's response has no trailing newline.
        let has_begun = !line.is_empty() || kind == Data::Continue;
        let is_last = line.pop_if(|last| *last == b'\n').is_some() || (has_ended && has_begun);
        if is_last || line.len() >= FRAME_BYTES {
            let frame = Frame::message(std::mem::take(&mut line), OpCode::Data(kind), is_last);
            if sink.send(Message::Frame(frame)).await.is_err() {
                return;
            }
            kind = if is_last { Data::Text } else { Data::Continue };
        }
        if has_ended {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_line_is_sent_as_one_fragmented_message() {
        let long = || Bytes::from(vec![b'a'; FRAME_BYTES]);
        let chunks = [long(), long(), "b\n".into(), "c\n".into(), long()];
        let (mut sink, sent) = mpsc::unbounded();
        send_lines(&mut sink, body::streaming(futures_util::stream::iter(chunks))).await;
        drop(sink);
        let frames = sent.map(|message| {
            let Message::Frame(frame) = message else { panic!("no frame") };
            let is_first = frame.header().opcode == OpCode::Data(Data::Text);
            (is_first, frame.payload().len(), frame.header().is_final)
        });
        let (begins, continues) = ((true, FRAME_BYTES, false), (false, FRAME_BYTES, false));
        let expected =
            [begins, continues, (false, 1, true), (true, 1, true), begins, (false, 0, true)];
        assert_eq!(frames.collect::<Vec<_>>().await, expected);
    }
}
