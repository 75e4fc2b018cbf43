//! The HTTP of a console, at a member and in the demo: which requests are admitted, the page, and
//! how JSON is read and sent.
//!
//! A browser sends a client certificate, and reaches loopback, for any page that asks. So a request
//! must name a known host (against DNS rebinding) and must not come from another origin.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::console::{Failure, LogIn, PATH, Route};
use coracle_core::error::{Code, Error};
use coracle_gateway::http_status;
use coracle_gateway::pages::{JSON, content, error};
use coracle_net::socket::Remote;
use futures_util::stream::{self, StreamExt};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, request};
use http_body_util::{BodyExt, Limited};
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::page::Page;
use crate::front::body::{Answer, RequestBody, ResponseBody, pieces, whole};

/// Requests that are carried out at the same time.
const REQUESTS: usize = 64;
/// How long a request's body may take, and how long its work may take.
const BODY_LIMIT: Duration = Duration::from_secs(10);
const WORK_LIMIT: Duration = Duration::from_secs(120);
/// Larger responses are sent in pieces of this size, and count towards [`UNSENT_BYTES`].
const PIECE_BYTES: usize = 64 << 10;
/// The memory of all large responses that their clients have not read.
const UNSENT_BYTES: usize = 32 << 20;

/// Other pages may not frame, open or embed the console.
const HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", "frame-ancestors 'none'"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// A request to one of the routes.
pub(crate) struct Call {
    pub(crate) name: String,
    pub(crate) head: request::Parts,
    pub(crate) body: Bytes,
}

/// Begins an error that may quote the request.
pub(super) const INVALID_REQUEST: &str = "invalid request";

impl Call {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// Decodes the request, and encodes the result of `work` for it.
    pub(crate) async fn run<R: Route, F: Future<Output = Result<R::Response, Refusal>>>(
        &self,
        work: impl FnOnce(R) -> F,
    ) -> Result<Bytes, Refusal> {
        let request = serde_json::from_slice(&self.body).map_err(|error| {
            Refusal::new(
                Code::InvalidArgument,
                format!("{INVALID_REQUEST} for {}: {error}", R::NAME),
            )
        })?;
        Ok(json(&work(request).await?))
    }
}

/// The error of a route.
#[derive(Debug)]
pub(crate) struct Refusal(pub(crate) Failure);

impl Refusal {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Refusal {
        Refusal(Failure { code: code as u32, message: message.into(), needs_login: false })
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let needs_login =
            matches!(error, Error::UserEmpty | Error::InvalidAuthToken | Error::AuthOldRevision);
        Refusal(Failure { needs_login, ..Refusal::new(error.code(), error.message()).0 })
    }
}

pub(crate) fn json(message: &impl Serialize) -> Bytes {
    // The messages have no maps, whose keys could fail.
    serde_json::to_vec(message).unwrap_or_default().into()
}

/// Serves the page, and passes requests for routes on.
pub(crate) struct Site {
    page: Page,
    /// The host names that are accepted besides addresses and `localhost`.
    hosts: Vec<String>,
    max_body_bytes: usize,
    requests: Semaphore,
    unsent: Arc<Semaphore>,
}

impl Site {
    pub(crate) fn new(page: Page, hosts: Vec<String>, max_body_bytes: usize) -> Site {
        let (requests, unsent) = (Semaphore::new(REQUESTS), Semaphore::new(UNSENT_BYTES).into());
        Site { page, hosts, max_body_bytes, requests, unsent }
    }

    pub(crate) async fn answer<F: Future<Output = Result<Bytes, Refusal>>>(
        &self,
        request: Request<RequestBody>,
        route: impl FnOnce(Call) -> F,
    ) -> Answer {
        let (head, body) = request.into_parts();
        let mut response = match (self.check_host(&head), head.uri.path().strip_prefix(PATH)) {
            (Err(text), _) => error(StatusCode::MISDIRECTED_REQUEST, &text).map(whole),
            (Ok(()), None) => self.page.answer(&head).map(|file| {
                let is_head = head.method == Method::HEAD;
                if is_head { whole("") } else { in_pieces(file, ()) }
            }),
            (Ok(()), Some(name)) => {
                let result = self.call(name.to_owned(), head, body, route).await;
                self.response(result)
            }
        };
        for (name, value) in HEADERS {
            let (name, value) = (HeaderName::from_static(name), HeaderValue::from_static(value));
            response.headers_mut().insert(name, value);
        }
        response.into()
    }

    fn check_host(&self, head: &request::Parts) -> Result<(), String> {
        let authority = authority(head).parse::<Authority>().ok();
        let host = authority.as_ref().map_or("", |it| it.host().trim_matches(['[', ']']));
        let mut names = self.hosts.iter().map(String::as_str).chain(["localhost"]);
        if host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host)) {
            return Ok(());
        }
        Err(format!(
            "The console does not know the host name {host:?}. Use its IP address. A member also \
             accepts the names in --advertise-client-urls and --host-whitelist."
        ))
    }

    async fn call<F: Future<Output = Result<Bytes, Refusal>>>(
        &self,
        name: String,
        head: request::Parts,
        body: RequestBody,
        route: impl FnOnce(Call) -> F,
    ) -> Result<Bytes, Refusal> {
        check_request(&head)?;
        let late = |_| Refusal::new(Code::DeadlineExceeded, "the request timed out");
        let body = timeout(BODY_LIMIT, Limited::new(body, self.max_body_bytes).collect());
        let body = body.await.map_err(late)?.map_err(|_| Error::RequestTooLarge)?.to_bytes();
        // Logins wait in a queue that has its own bound.
        let permit = (name != LogIn::NAME).then(|| self.requests.try_acquire());
        let _permit = permit.transpose().map_err(|_| Error::RequestTooManyRequests)?;
        timeout(WORK_LIMIT, route(Call { name, head, body })).await.map_err(late)?
    }

    fn response(&self, result: Result<Bytes, Refusal>) -> Response<ResponseBody> {
        let body = result.and_then(|json| {
            let bytes = if json.len() > PIECE_BYTES { json.len().min(UNSENT_BYTES) } else { 0 };
            let text = "other console clients have not read their large responses yet";
            let permit = self.unsent.clone().try_acquire_many_owned(bytes as u32);
            Ok(in_pieces(json, permit.map_err(|_| Refusal::new(Code::ResourceExhausted, text))?))
        });
        let (status, body) = match body {
            Ok(body) => (200, body),
            Err(Refusal(failure)) => (http_status(failure.code), whole(json(&failure))),
        };
        let mut response = content(JSON, "").map(|_| body);
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
}

/// A body of which the connection copies one piece at a time. `permit` lives as long as it.
fn in_pieces(bytes: Bytes, permit: impl Send + 'static) -> ResponseBody {
    if bytes.len() <= PIECE_BYTES {
        return whole(bytes);
    }
    pieces(stream::iter((0..bytes.len()).step_by(PIECE_BYTES)).map(move |start| {
        let _held = &permit;
        bytes.slice(start..bytes.len().min(start + PIECE_BYTES))
    }))
}

/// The host and port that the client has used.
fn authority(head: &request::Parts) -> &str {
    let header = head.headers.get(HOST).and_then(|host| host.to_str().ok());
    head.uri.authority().map(Authority::as_str).or(header).unwrap_or_default()
}

/// Whether a browser has sent the request for a page of another origin.
pub(crate) fn is_cross_origin(head: &request::Parts) -> bool {
    let header = |name| head.headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let is_secure = head.extensions.get::<Remote>().is_some_and(|remote| remote.secure);
    // A proxy may have ended TLS.
    let is_own = |origin: &str| {
        let plain = origin.strip_prefix("http://").filter(|_| !is_secure);
        plain.or(origin.strip_prefix("https://")) == Some(authority(head))
    };
    let site = header(HeaderName::from_static("sec-fetch-site"));
    !(header(ORIGIN).is_none_or(is_own) && site.is_none_or(|site| site == "same-origin"))
}

/// Rejects requests of other origins' pages. A browser sends JSON to another origin only after a
/// preflight, which fails here; the headers are checked as well.
fn check_request(head: &request::Parts) -> Result<(), Refusal> {
    if is_cross_origin(head) {
        let text =
            "the console accepts only same-origin requests; a proxy must forward the Host header";
        return Err(Refusal::new(Code::PermissionDenied, text));
    }
    let kind = head.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next());
    if head.method != Method::POST || kind != Some("application/json") {
        let text = "a request must be a POST with Content-Type: application/json";
        return Err(Refusal::new(Code::InvalidArgument, text));
    }
    Ok(())
}
