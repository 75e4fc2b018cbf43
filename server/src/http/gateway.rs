//! The JSON gateway: executes the requests of [`coracle_gateway`] as in-process gRPC calls.
//!
//! ```text
//! body ──Reader──► JSON ──Method::request──► message ─┐
//!                                                     LocalCall ── Router ── rpc
//! client ◄── JSON, or a line of it ◄──Method::reply── message ◄┘
//! ```
//!
//! Such a call is routed, counted and handled by the same functions as one over HTTP/2, with the
//! identity taken from its headers.

use std::sync::Arc;

use bytes::Bytes;
use coracle_core::error::Code;
use coracle_gateway::{
    ErrorFormat, JsonSplitter, MalformedMessage, Method, error_line, error_reply, http_status,
    parse_timeout,
};
use coracle_net::socket::RemoteInfo;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, request};
use http_body_util::BodyExt;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::websocket::is_upgrade_request;
use super::{JSON, ok_response};
use crate::callers::ClientConnection;
use crate::front::body::{
    BodyInterrupted, RequestBody, ResponseBody, full, streaming, try_streaming,
};
use crate::front::call::{Status, framed};
use crate::front::deadline::exceeded_status;
use crate::front::local::{LocalCall, LocalRequests, ReplyChunk};
use crate::rpc::Router;

/// The metadata entry that marks a call as coming from the gateway (W-06).
const GATEWAY_ACCEPT: HeaderName = HeaderName::from_static("grpcgateway-accept");
/// The header with the client's timeout, in gRPC's format.
const TIMEOUT_HEADER: HeaderName = HeaderName::from_static("grpc-timeout");
/// Headers with this prefix are forwarded as metadata, with the prefix removed.
const METADATA_PREFIX: &str = "grpc-metadata-";
/// Upper bound for the size of a message's JSON relative to the message: base64 adds a third, field
/// names the rest.
const JSON_EXPANSION_FACTOR: usize = 2;
/// Methods exempt from the concurrency limit, because they must not wait behind rate-limited calls.
const EXEMPT_METHODS: [&str; 5] =
    ["/Authenticate", "/LeaseKeepAlive", "/LeaseRevoke", "/Unlock", "/Resign"];

/// Translates a server's JSON requests to gRPC calls.
pub(super) struct Gateway {
    router: Arc<Router>,
    max_message_bytes: usize,
    /// Maximum number of concurrent calls per address. In etcd, all JSON calls are streams of one
    /// connection, which has this limit.
    max_streams: usize,
    error_format: ErrorFormat,
}

impl Gateway {
    pub(super) fn new(
        router: Arc<Router>,
        max_message_bytes: usize,
        max_concurrent_streams: u32,
        error_format: ErrorFormat,
    ) -> Gateway {
        let max_streams = (max_concurrent_streams as usize).min(Semaphore::MAX_PERMITS);
        Gateway { router, max_message_bytes, max_streams, error_format }
    }

    /// Maximum size of a request, in bytes of JSON.
    pub(super) fn max_json_bytes(&self) -> usize {
        JSON_EXPANSION_FACTOR * self.max_message_bytes
    }

    /// Responds to a request for one of the gateway's paths.
    #[allow(clippy::result_large_err)] // Same signature as `Handler::grpc`.
    pub(super) async fn respond(
        &self,
        head: &request::Parts,
        body: RequestBody,
    ) -> Response<ResponseBody> {
        let path = head.uri.path();
        let Some(method) = coracle_gateway::find(path) else {
            return self.error(&Status::new(Code::NotFound, "Not Found"));
        };
        if head.method != http::Method::POST {
            return self.error(&Status::new(Code::Unimplemented, "Method Not Allowed"));
        }
        let deadline = match deadline(&head.headers) {
            Ok(deadline) => deadline,
            Err(status) => return self.error(&status),
        };
        let requests = if method.client_streams() {
            request_stream(method, body, self.max_json_bytes())
        } else {
            let is_socket = is_upgrade_request(&head.headers);
            match read_single_request(method, body, is_socket, self.max_json_bytes()).await {
                Ok(request) => stream::iter([Ok(framed(&request))]).boxed(),
                Err(status) => return self.error(&status),
            }
        };
        let client_connection =
            head.extensions.get::<Option<Arc<ClientConnection>>>().cloned().flatten();
        let is_counted = !EXEMPT_METHODS.iter().any(|name| method.rpc().ends_with(name));
        let permit = async {
            let streams = client_connection
                .as_ref()
                .filter(|_| is_counted)?
                .gateway_streams(self.max_streams);
            streams.acquire_owned().await.ok()
        };
        let permit = match with_deadline(deadline, permit).await {
            Ok(permit) => permit,
            Err(status) => return self.error(&status),
        };
        let remote = head.extensions.get::<RemoteInfo>().cloned().unwrap_or_default();
        let call =
            LocalCall::start(metadata(&head.headers), requests, self.max_message_bytes, |call| {
                self.router.route(method.rpc(), call.with_client(remote, client_connection))
            });
        let call = replies_until(call.with_permit(permit), deadline);
        if method.server_streams() {
            self.stream(method, call).await
        } else {
            self.unary(method, call).await
        }
    }

    async fn unary(&self, method: &Method, mut call: ReplyStream) -> Response<ResponseBody> {
        let first = match call.next().await {
            Some(Ok(first)) => first,
            Some(Err(status)) => return self.error(&status),
            None => {
                return self.error(&Status::new(Code::Internal, "the call returned no response"));
            }
        };
        if first.is_last {
            return match method.reply_to_json(&first.bytes) {
                Ok(json) => ok_response(JSON, json).map(full),
                Err(error) => self.error(&Status::new(Code::Internal, error.to_string())),
            };
        }
        let mut writer = method.reply_writer();
        let json = stream::iter([Ok(first)]).chain(call).map(move |chunk| {
            let chunk = chunk.map_err(|status| BodyInterrupted(status.message))?;
            let json = writer.write(chunk.bytes, chunk.is_last);
            json.map(Bytes::from).map_err(|error| BodyInterrupted(error.to_string()))
        });
        ok_response(JSON, "").map(|_| try_streaming(json))
    }

    /// Serves a server-streaming call. The HTTP response starts when the first reply is ready. An
    /// error before that becomes the whole response: one line, in the error format for streams.
    async fn stream(
        &self,
        method: &'static Method,
        mut call: ReplyStream,
    ) -> Response<ResponseBody> {
        let first = match call.next().await {
            Some(Ok(first)) => first,
            Some(Err(status)) => {
                let line =
                    Bytes::from(error_line(status.code as u32, &status.message, self.error_format));
                let mut response = ok_response(JSON, "").map(|_| streaming(stream::iter([line])));
                *response.status_mut() = to_http_status(&status);
                return response;
            }
            None => return ok_response(JSON, "").map(|_| streaming(stream::empty())),
        };
        let (form, mut writer) = (self.error_format, method.reply_writer());
        let lines = stream::iter([Ok(first)]).chain(call).map(move |chunk| {
            let text = chunk.and_then(|chunk| {
                let text = writer.write_line(chunk.bytes, chunk.is_last);
                text.map_err(|error| Status::new(Code::Internal, error.to_string()))
            });
            match text {
                Ok(text) => Ok(Bytes::from(text)),
                Err(status) if writer.is_mid_reply() => Err(BodyInterrupted(status.message)),
                Err(status) => Ok(error_line(status.code as u32, &status.message, form).into()),
            }
        });
        ok_response(JSON, "").map(|_| try_streaming(lines))
    }

    fn error(&self, status: &Status) -> Response<ResponseBody> {
        let body = error_reply(status.code as u32, &status.message, self.error_format);
        let mut response = ok_response(JSON, body).map(full);
        *response.status_mut() = to_http_status(status);
        if status.code == Code::Unauthenticated
            && let Ok(message) = HeaderValue::from_str(&status.message)
        {
            response.headers_mut().insert(WWW_AUTHENTICATE, message);
        }
        response
    }
}

/// The replies of a call, then its error if it failed or timed out.
type ReplyStream = BoxStream<'static, Result<ReplyChunk, Status>>;

/// Streams the replies of `call` until `deadline`, at which point the call is dropped.
fn replies_until(call: LocalCall, deadline: Option<Instant>) -> ReplyStream {
    let next = move |call: Option<LocalCall>| async move {
        let mut call = call?;
        match with_deadline(deadline, call.next()).await {
            Ok(reply) => Some((reply?, Some(call))),
            Err(status) => Some((Err(status), None)),
        }
    };
    stream::unfold(Some(call), next).boxed()
}

/// The result of `work`, or an error if it is not ready by `deadline`.
async fn with_deadline<F: Future>(deadline: Option<Instant>, work: F) -> Result<F::Output, Status> {
    let Some(deadline) = deadline else { return Ok(work.await) };
    // `timeout_at` polls the work first, so work that is always ready would never time out.
    let is_late = deadline <= Instant::now();
    let timed = if is_late { None } else { timeout_at(deadline, work).await.ok() };
    timed.ok_or_else(exceeded_status)
}

/// The client's deadline; `None` if it sends none.
fn deadline(headers: &HeaderMap) -> Result<Option<Instant>, Status> {
    let Some(value) = headers.get(TIMEOUT_HEADER).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let timeout = value.to_str().ok().and_then(parse_timeout).ok_or_else(|| {
        let value = String::from_utf8_lossy(value.as_bytes());
        Status::new(Code::InvalidArgument, format!("invalid grpc-timeout: {value}"))
    })?;
    // Zero means no limit, and so does a time beyond the clock's range.
    Ok(Some(timeout)
        .filter(|time| !time.is_zero())
        .and_then(|time| Instant::now().checked_add(time)))
}

fn to_http_status(status: &Status) -> StatusCode {
    let number = http_status(status.code as u32);
    StatusCode::from_u16(number).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// The metadata of a call: the caller's token and other headers that RPCs use.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    metadata.insert(GATEWAY_ACCEPT, HeaderValue::from_static("*/*"));
    for (name, value) in headers {
        let name = match name.as_str().strip_prefix(METADATA_PREFIX) {
            Some(name) => HeaderName::try_from(name).ok(),
            None if name == AUTHORIZATION => Some(AUTHORIZATION),
            None => None,
        };
        if let Some(name) = name {
            metadata.append(name, value.clone());
        }
    }
    metadata
}

/// Reads the first JSON request from a body and encodes it as protobuf.
async fn read_single_request(
    method: &Method,
    body: RequestBody,
    is_socket: bool,
    limit: usize,
) -> Result<Vec<u8>, Status> {
    let invalid = |error: MalformedMessage| Status::new(Code::InvalidArgument, error.to_string());
    let mut values = JsonValueReader::new(body, limit);
    let json = values.next().await?.unwrap_or_default();
    while values.reader.check_trailing_text(method, is_socket).map_err(invalid)?
        && !values.reached_eof
    {
        values.read_chunk().await?;
    }
    method.request_from_json(&json).map_err(invalid)
}

/// Streams the JSON requests of a body as they arrive, encoded as protobuf and framed.
fn request_stream(method: &'static Method, body: RequestBody, limit: usize) -> LocalRequests {
    let values = JsonValueReader::new(body, limit);
    let next = move |values: Option<JsonValueReader>| async move {
        let mut values = values?;
        let request = values.next().await.transpose()?.and_then(|json| {
            let request = method.request_from_json(&json);
            request.map_err(|error| Status::new(Code::InvalidArgument, error.to_string()))
        });
        match request {
            Ok(request) => Some((Ok(framed(&request)), Some(values))),
            // After an error the rest of the body cannot be trusted.
            Err(status) => Some((Err(status), None)),
        }
    };
    stream::unfold(Some(values), next).boxed()
}

/// Reads successive JSON values from a body.
struct JsonValueReader {
    body: RequestBody,
    reader: JsonSplitter,
    limit: usize,
    reached_eof: bool,
}

impl JsonValueReader {
    fn new(body: RequestBody, limit: usize) -> JsonValueReader {
        JsonValueReader { body, reader: JsonSplitter::default(), limit, reached_eof: false }
    }

    /// The next value, or `None` at the end of the body.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(value) = self.reader.take() {
                return Ok(Some(value));
            }
            if self.reached_eof {
                return Ok(self.reader.take_remainder());
            }
            self.read_chunk().await?;
        }
    }

    async fn read_chunk(&mut self) -> Result<(), Status> {
        match self.body.frame().await {
            Some(Ok(frame)) => self.push(&frame.into_data().unwrap_or_default())?,
            Some(Err(error)) => return Err(Status::new(Code::Canceled, error.to_string())),
            None => self.reached_eof = true,
        }
        Ok(())
    }

    fn push(&mut self, chunk: &[u8]) -> Result<(), Status> {
        let pushed = self.reader.push(chunk, self.limit);
        pushed.map_err(|text| Status::new(Code::ResourceExhausted, text))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn gw_04_clients_can_set_a_timeout() {
        let given = |text| HeaderMap::from_iter([(TIMEOUT_HEADER, HeaderValue::from_static(text))]);
        assert!(deadline(&HeaderMap::new()).is_ok_and(|deadline| deadline.is_none()));
        assert!(deadline(&given("0S")).is_ok_and(|deadline| deadline.is_none()));
        assert!(deadline(&given("18446744073709551615H")).is_ok_and(|time| time.is_none()));
        assert!(deadline(&given("5S")).is_ok_and(|deadline| deadline.is_some()));
        let status = deadline(&given("soon")).unwrap_err();
        assert_eq!(
            (status.code, status.message.as_ref()),
            (Code::InvalidArgument, "invalid grpc-timeout: soon")
        );
    }

    #[tokio::test]
    #[allow(clippy::result_large_err)] // Same signature as `Handler::grpc`.
    async fn gw_04_a_call_is_cancelled_at_its_deadline() {
        let call = || {
            LocalCall::start(HeaderMap::new(), stream::empty().boxed(), 1, |_| {
                Ok(Box::pin(std::future::pending()))
            })
        };
        let deadline = Instant::now() + Duration::from_millis(10);
        let replies: Vec<_> = replies_until(call(), Some(deadline)).collect().await;
        let [Err(status)] = &replies[..] else { panic!("not one error") };
        assert_eq!(
            (status.code, status.message.as_ref(), to_http_status(status)),
            (Code::DeadlineExceeded, "context deadline exceeded", StatusCode::GATEWAY_TIMEOUT)
        );
        assert!(with_deadline(Some(deadline), std::future::ready(())).await.is_err());
        let mut without_deadline = replies_until(call(), None);
        assert!(
            tokio::time::timeout(Duration::from_millis(20), without_deadline.next()).await.is_err()
        );
    }

    #[test]
    fn gw_08_the_callers_token_is_forwarded() {
        let headers = HeaderMap::from_iter([
            (AUTHORIZATION, HeaderValue::from_static("Bearer abc")),
            (HeaderName::from_static("grpc-metadata-hasleader"), HeaderValue::from_static("true")),
            (HeaderName::from_static("cookie"), HeaderValue::from_static("x=y")),
        ]);
        let metadata = metadata(&headers);
        assert_eq!(metadata["authorization"], "Bearer abc");
        assert_eq!(metadata["hasleader"], "true");
        assert!(metadata.contains_key(GATEWAY_ACCEPT));
        assert!(!metadata.contains_key("cookie"));
    }
}
