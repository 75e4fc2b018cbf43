//! The console's HTTP layer, for both a member and the demo: request validation, static files, and
//! JSON encoding.
//!
//! Every request must follow the rules for [`browsers`], whichever program sent it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::console::{ErrorResponse, LogIn, PATH_PREFIX, Route};
use coracle_core::error::{Code, Error};
use coracle_gateway::http_status;
use coracle_gateway::responses::{JSON, error, ok_response};
use futures_util::stream::{self, StreamExt};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, request};
use http_body_util::{BodyExt, Limited};
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::assets::WebAssets;
use crate::front::body::{HttpReply, RequestBody, ResponseBody, full, streaming};
use crate::security::browsers::{self, KnownHosts};

/// Maximum number of concurrent requests.
const MAX_CONCURRENT_REQUESTS: usize = 64;
/// Timeouts for reading a request's body, and for executing the request.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_mins(2);
/// Larger responses are sent in chunks of this size, and count toward [`MAX_UNSENT_BYTES`].
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum total size of the large responses that clients have not read yet.
const MAX_UNSENT_BYTES: usize = 32 << 20;

/// Security headers that stop other sites from framing, opening or embedding the console.
const SECURITY_HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", "frame-ancestors 'none'"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// A request to one of the routes.
pub struct RouteCall {
    pub name: String,
    pub head: request::Parts,
    pub body: Bytes,
}

/// The prefix of error messages that may quote the request.
pub(super) const INVALID_REQUEST: &str = "invalid request";

impl RouteCall {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// Decodes the request, passes it to `work`, and encodes the result.
    pub async fn run<R: Route, F: Future<Output = Result<R::Response, RouteError>>>(
        &self,
        work: impl FnOnce(R) -> F,
    ) -> Result<Bytes, RouteError> {
        let request = serde_json::from_slice(&self.body).map_err(|error| {
            RouteError::new(
                Code::InvalidArgument,
                format!("{INVALID_REQUEST} for {}: {error}", R::NAME),
            )
        })?;
        Ok(json(&work(request).await?))
    }
}

/// The error of a route.
#[derive(Debug)]
pub struct RouteError(pub ErrorResponse);

impl RouteError {
    pub fn new(code: Code, message: impl Into<String>) -> RouteError {
        RouteError(ErrorResponse { code: code as u32, message: message.into(), needs_login: false })
    }
}

impl From<Error> for RouteError {
    fn from(error: Error) -> RouteError {
        let needs_login =
            matches!(error, Error::UserEmpty | Error::InvalidAuthToken | Error::AuthOldRevision);
        RouteError(ErrorResponse {
            needs_login,
            ..RouteError::new(error.code(), error.message()).0
        })
    }
}

pub fn json(message: &impl Serialize) -> Bytes {
    // Cannot fail, because the messages contain no maps, whose keys might not serialize.
    serde_json::to_vec(message).unwrap_or_default().into()
}

/// Serves the static files, and dispatches API requests to their routes.
pub struct Site {
    assets: WebAssets,
    hosts: KnownHosts,
    max_body_bytes: usize,
    request_permits: Semaphore,
    unsent_bytes: Arc<Semaphore>,
}

impl Site {
    pub fn new(assets: WebAssets, hosts: KnownHosts, max_body_bytes: usize) -> Site {
        let (request_permits, unsent_bytes) =
            (Semaphore::new(MAX_CONCURRENT_REQUESTS), Semaphore::new(MAX_UNSENT_BYTES).into());
        Site { assets, hosts, max_body_bytes, request_permits, unsent_bytes }
    }

    pub async fn respond<F: Future<Output = Result<Bytes, RouteError>>>(
        &self,
        request: Request<RequestBody>,
        route: impl FnOnce(RouteCall) -> F,
    ) -> HttpReply {
        let (head, body) = request.into_parts();
        let mut response = match (self.check_host(&head), head.uri.path().strip_prefix(PATH_PREFIX))
        {
            (Err(text), _) => error(StatusCode::MISDIRECTED_REQUEST, &text).map(full),
            (Ok(()), None) => self.assets.respond(&head).map(|file| {
                let is_head = head.method == Method::HEAD;
                if is_head { full("") } else { chunked_body(file, ()) }
            }),
            (Ok(()), Some(name)) => {
                let result = self.dispatch(name.to_owned(), head, body, route).await;
                self.response(result)
            }
        };
        for (name, value) in SECURITY_HEADERS {
            let (name, value) = (HeaderName::from_static(name), HeaderValue::from_static(value));
            response.headers_mut().insert(name, value);
        }
        response.into()
    }

    fn check_host(&self, head: &request::Parts) -> Result<(), String> {
        let host = browsers::host(head);
        if self.hosts.contains(&host) {
            return Ok(());
        }
        Err(format!(
            "The console does not know the host name {host:?}. Use its IP address. A member also \
             accepts the names in --advertise-client-urls and --host-whitelist."
        ))
    }

    async fn dispatch<F: Future<Output = Result<Bytes, RouteError>>>(
        &self,
        name: String,
        head: request::Parts,
        body: RequestBody,
        route: impl FnOnce(RouteCall) -> F,
    ) -> Result<Bytes, RouteError> {
        check_request(&head)?;
        let late = |_| RouteError::new(Code::DeadlineExceeded, "the request timed out");
        let body = timeout(BODY_TIMEOUT, Limited::new(body, self.max_body_bytes).collect());
        let body = body.await.map_err(late)?.map_err(|_| Error::RequestTooLarge)?.to_bytes();
        // Logins need no permit, because they wait in their own bounded queue.
        let permit = (name != LogIn::NAME).then(|| self.request_permits.try_acquire());
        let _permit = permit.transpose().map_err(|_| Error::RequestTooManyRequests)?;
        timeout(REQUEST_TIMEOUT, route(RouteCall { name, head, body })).await.map_err(late)?
    }

    fn response(&self, result: Result<Bytes, RouteError>) -> Response<ResponseBody> {
        let body = result.and_then(|json| {
            let bytes = if json.len() > CHUNK_BYTES { json.len().min(MAX_UNSENT_BYTES) } else { 0 };
            let text = "other console clients have not read their large responses yet";
            let permit = self.unsent_bytes.clone().try_acquire_many_owned(bytes as u32);
            Ok(chunked_body(
                json,
                permit.map_err(|_| RouteError::new(Code::ResourceExhausted, text))?,
            ))
        });
        let (status, body) = match body {
            Ok(body) => (200, body),
            Err(RouteError(failure)) => (http_status(failure.code), full(json(&failure))),
        };
        let mut response = ok_response(JSON, "").map(|_| body);
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
}

/// A body that the connection copies one chunk at a time. `permit` is held until the body is
/// dropped.
fn chunked_body(bytes: Bytes, permit: impl Send + 'static) -> ResponseBody {
    if bytes.len() <= CHUNK_BYTES {
        return full(bytes);
    }
    streaming(stream::iter((0..bytes.len()).step_by(CHUNK_BYTES)).map(move |start| {
        let _held = &permit;
        bytes.slice(start..bytes.len().min(start + CHUNK_BYTES))
    }))
}

/// Rejects cross-origin requests. A browser sends JSON cross-origin only after a CORS preflight,
/// which fails here; the headers are checked as well.
fn check_request(head: &request::Parts) -> Result<(), RouteError> {
    if browsers::is_cross_origin(head) {
        let text =
            "the console accepts only same-origin requests; a proxy must forward the Host header";
        return Err(RouteError::new(Code::PermissionDenied, text));
    }
    let kind = head.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next());
    if head.method != Method::POST || kind != Some("application/json") {
        let text = "a request must be a POST with Content-Type: application/json";
        return Err(RouteError::new(Code::InvalidArgument, text));
    }
    Ok(())
}
