//! Handles HTTP requests: a member's pages, and etcd's JSON gateway.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::AuthUserListRequest;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::node::ETCD_VERSION;
use coracle_core::platform::step::StepRuntime;
use coracle_gateway::metrics::{self, Page, Time};
use coracle_gateway::pages::{JSON, Query, content, not_found, only_get, version_of};
use coracle_gateway::{ErrorForm, error_reply, health, http_status, openapi, parse_timeout};
use http::header::WWW_AUTHENTICATE;
use http::{HeaderValue, Method, Response, StatusCode};
use openraft_rt::AsyncRuntime;

use crate::body::Body;
use crate::member::{Context, EdgeNode};
use crate::outbox::Reply;
use crate::{access, by_id, ranges, restore, rpc, streams};

/// The head of a request.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
pub struct Head {
    pub method: String,
    pub path: String,
    /// The part of the URL after `?`.
    pub query: String,
    /// The host in the request's URL, without its port.
    pub host: String,
    /// The token from `Authorization`, from gRPC's metadata headers, or from a WebSocket's
    /// protocol.
    pub token: Option<String>,
    /// The header `Origin`, which browsers send for pages of other sites.
    pub origin: Option<String>,
    /// The header `content-length`.
    pub length: Option<String>,
    /// The header `grpc-timeout`.
    pub timeout: Option<String>,
    /// The header `grpc-metadata-client-api-version`.
    pub client_version: Option<String>,
    /// Whether the call must end when the member has no leader.
    pub needs_leader: bool,
    /// Whether an object that lacks its name has forwarded the request; see `by_id.rs`.
    pub is_by_id: bool,
    pub is_socket: bool,
    /// For a socket that was open when the object last ended: the state of its stream.
    pub saved: Option<Vec<u8>>,
}

impl Head {
    /// The token, with or without `Bearer`.
    pub(crate) fn token(&self) -> Option<&str> {
        let token = self.token.as_deref()?;
        Some(token.strip_prefix("Bearer ").unwrap_or(token))
    }
}

/// Answers one request.
pub(crate) async fn serve(context: Arc<Context>, head: Head, body: Body, mut reply: Reply) {
    if let Err(refusal) = route(&context, &head, body, &mut reply).await {
        reply.fail(error(&refusal));
    }
}

async fn route(
    context: &Context,
    head: &Head,
    mut body: Body,
    reply: &mut Reply,
) -> Result<(), Error> {
    let path = match head.path.strip_prefix("/v3beta/") {
        // Earlier releases of etcd used these paths.
        Some(rest) => format!("/v3/{rest}"),
        None => head.path.clone(),
    };
    if head.is_by_id {
        by_id::require_files(context)?;
    }
    if let Some(page) = open_page(context, head, &path).await? {
        reply.whole(page);
        return Ok(());
    }
    // This comes first, because a member that is cut off would wait to learn of a new token.
    if head.needs_leader && context.lacks_leader() {
        return Err(Error::NoLeader);
    }
    let access::Admitted { by, has_credentials } = access::check(context, head, &path).await?;
    if has_credentials {
        body.allow_large(context.memory.clone());
    }
    let node = context.node().await?;
    if head.is_by_id {
        by_id::require_data(&node).await?;
    }
    match path.as_str() {
        "/metrics" => reply.whole(metrics_page(context, &node)),
        _ if path == "/restore" || path.starts_with("/restore/") => {
            only_post(head)?;
            // With authentication, this needs the role root.
            node.user_list(&by, AuthUserListRequest {}).await?;
            restore::serve(&Request { context, node: &node, head, by }, body, reply).await?;
        }
        _ if path.starts_with("/v3/") => {
            let request = Request { context, node: &node, head, by };
            return gateway(request, &path, body, reply).await;
        }
        _ => reply.whole(not_found()),
    }
    Ok(())
}

/// An admitted request.
pub(crate) struct Request<'a> {
    pub(crate) context: &'a Context,
    pub(crate) node: &'a Arc<EdgeNode>,
    pub(crate) head: &'a Head,
    pub(crate) by: Caller,
}

/// The pages that need no secret, because they contain no data of the store.
async fn open_page(
    context: &Context,
    head: &Head,
    path: &str,
) -> Result<Option<Response<Bytes>>, Error> {
    // An invalid method is rejected like every other that the pages do not support.
    let method = Method::from_bytes(head.method.as_bytes()).unwrap_or(Method::TRACE);
    if path == "/openapi.json" {
        return Ok(Some(only_get(&method, || content(JSON, openapi::document(ETCD_VERSION)))));
    }
    if path != "/version" && !health::knows(path) {
        return Ok(None);
    }
    if let Some(summary) = context.summary() {
        // A start would read and write rows, so a monitor does not cause one.
        let is_plain = method == Method::GET && head.query.is_empty() && summary.is_healthy;
        match (path, summary.version) {
            ("/health", _) if is_plain => return Ok(Some(health::health_response(None))),
            ("/livez" | "/readyz", _) if is_plain => {
                return Ok(Some(health::passed("")));
            }
            ("/version", Some(version)) => {
                return Ok(Some(only_get(&method, || content(JSON, version))));
            }
            // The start would create a store.
            (_, None) => access::check_secret(&context.settings.secret, head)?,
            _ => {}
        }
    }
    let (node, query) = (context.node().await?, Query(&head.query));
    if path == "/version" {
        return Ok(Some(only_get(&method, || content(JSON, version_of(&node)))));
    }
    let page = health::page(&node, &context.health, &method, path, &query).await;
    let counts_space = path == "/health" && query.all("exclude").all(|name| name != "NOSPACE");
    Ok(Some(match counts_space && page.status().is_success() && context.memory.is_full(&node) {
        true => health::health_response(Some("ALARM NOSPACE")),
        false => page,
    }))
}

fn metrics_page(context: &Context, node: &EdgeNode) -> Response<Bytes> {
    let mut page = Page::new(Time::StandsStill);
    let sources = metrics::Sources {
        node,
        health: &context.health,
        rpcs: context.calls.rpcs(),
        client_versions: &context.calls.client_versions,
        peer_counts: &|id| context.peers.counts(id),
        extensive: false,
        scrapes: &context.calls.scrapes,
    };
    metrics::write(&mut page, &sources);
    let memory = (context.memory.gauge.size)() as u64;
    page.gauge("process_resident_memory_bytes", memory, "Memory of the member's module in bytes.");
    let live = (context.memory.gauge.live)() as u64;
    page.gauge("coracle_memory_live_bytes", live, "Bytes in use in the module's memory.");
    let start = context.began_millis / 1000;
    page.gauge("process_start_time_seconds", start, "Start, in Unix seconds.");
    metrics::answer(page)
}

fn other(code: Code, text: &str) -> Error {
    Error::Other(code, text.to_owned())
}

fn only_post(head: &Head) -> Result<(), Error> {
    match head.method.as_str() {
        "POST" => Ok(()),
        _ => Err(other(Code::Unimplemented, "Method Not Allowed")),
    }
}

/// Handles a request at a path of the gateway.
async fn gateway(
    request: Request<'_>,
    path: &str,
    mut body: Body,
    reply: &mut Reply,
) -> Result<(), Error> {
    let Request { context, node, head, .. } = request;
    let method = coracle_gateway::find(path).ok_or_else(|| other(Code::NotFound, "Not Found"))?;
    only_post(head)?;
    let timeout = timeout(head)?;
    let call = context.calls.begin(method, head.client_version.as_deref());
    if method.server_streams() {
        let ended = streams::serve(&request, timeout, &call, body, reply).await;
        call.ended(&ended);
        return Ok(());
    }
    let answer = async {
        let message = body.next(&call).await?.unwrap_or_default();
        let hold = context.memory.admit(node, method.name(), &message, context.now()).await?;
        if ranges::METHODS.contains(&method.name()) {
            return ranges::answer(&request, &call, message, (body, hold), reply).await;
        }
        // A lock may wait for long, and takes no memory meanwhile.
        let _held = (method.name() == "Put").then_some((body, hold));
        let encoded = rpc::unary(node, &request.by, method.rpc(), message).await?;
        reply.json(call.write(encoded, true)?, true).await
    };
    let ended = within(timeout, answer).await;
    call.ended(&ended);
    ended
}

/// The time limit that the client set, if any.
fn timeout(head: &Head) -> Result<Option<Duration>, Error> {
    let Some(text) = head.timeout.as_deref().filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let invalid = || Error::Other(Code::InvalidArgument, format!("invalid grpc-timeout: {text}"));
    let timeout = parse_timeout(text).ok_or_else(invalid)?;
    Ok(Some(timeout).filter(|timeout| !timeout.is_zero()))
}

/// Returns the result of `work`, or an error after the time `limit`.
pub(crate) async fn within<T: Send>(
    limit: Option<Duration>,
    work: impl Future<Output = Result<T, Error>> + Send,
) -> Result<T, Error> {
    let Some(limit) = limit else { return work.await };
    let late = |_| other(Code::DeadlineExceeded, "context deadline exceeded");
    StepRuntime::timeout(limit, work).await.map_err(late)?
}

fn error(error: &Error) -> Response<Bytes> {
    let code = error.code() as u32;
    let mut response = content(JSON, error_reply(code, error.message(), ErrorForm::Current));
    *response.status_mut() =
        StatusCode::from_u16(http_status(code)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if error.code() == Code::Unauthenticated
        && let Ok(text) = HeaderValue::from_str(error.message())
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, text);
    }
    response
}
