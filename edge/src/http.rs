//! Handles HTTP requests: a member's own endpoints, such as `/health`, and etcd's JSON gateway.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::AuthUserListRequest;
use coracle_core::error::{Code, Error};
use coracle_core::node::ETCD_VERSION;
use coracle_gateway::metrics::{self, ClockMode, MetricsPage};
use coracle_gateway::responses::{JSON, Query, not_found, ok_response, only_get, version_body};
use coracle_gateway::{ErrorFormat, error_reply, health, http_status, openapi, parse_timeout};
use http::header::WWW_AUTHENTICATE;
use http::{HeaderValue, Method, Response, StatusCode};

use crate::body::Body;
use crate::context::Context;
use crate::node::EdgeNode;
use crate::outbox::Responder;
use crate::request::{AdmittedRequest, RequestHead};
use crate::{access, by_id, ranges, restore, rpc, streams, usage};

/// Serves one request.
pub(crate) async fn serve(
    context: Arc<Context>,
    head: RequestHead,
    body: Body,
    mut reply: Responder,
) {
    if let Err(rejection) = route(&context, &head, body, &mut reply).await {
        reply.fail(error_response(&rejection));
    }
}

async fn route(
    context: &Context,
    head: &RequestHead,
    mut body: Body,
    reply: &mut Responder,
) -> Result<(), Error> {
    let path = match head.path.strip_prefix("/v3beta/") {
        // Earlier releases of etcd used these paths.
        Some(rest) => format!("/v3/{rest}"),
        None => head.path.clone(),
    };
    if head.is_by_id {
        by_id::require_files(context)?;
    }
    let is_restore = path == "/restore" || path.starts_with("/restore/");
    if let Some(reason) = head.data_elsewhere.as_ref().filter(|_| !is_restore) {
        usage::require_data(context, reason).await?;
    }
    if let Some(page) = serve_public_endpoint(context, head, &path).await? {
        reply.send_whole(page);
        return Ok(());
    }
    // Check for a leader before the access check, in which an isolated member would block on an
    // unknown auth token.
    if head.needs_leader && context.lacks_leader() {
        return Err(Error::NoLeader);
    }
    let access::Admission { caller, has_credentials } = access::check(context, head, &path).await?;
    if has_credentials {
        body.allow_large(context.memory.clone());
    }
    let node = context.node().await?;
    if head.is_by_id {
        by_id::require_data(&node).await?;
    }
    match path.as_str() {
        "/metrics" => reply.send_whole(metrics_response(context, &node)),
        _ if is_restore => {
            require_post(head)?;
            // With authentication enabled, a restore requires the root role, which this call
            // checks.
            node.user_list(&caller, AuthUserListRequest {}).await?;
            restore::serve(&AdmittedRequest { context, node: &node, head, caller }, body, reply)
                .await?;
        }
        _ if path.starts_with("/v3/") => {
            let request = AdmittedRequest { context, node: &node, head, caller };
            return gateway(request, &path, body, reply).await;
        }
        _ => reply.send_whole(not_found()),
    }
    Ok(())
}

/// Serves the public endpoints, which need no secret because they expose no data of the store.
/// Returns `None` for other paths.
async fn serve_public_endpoint(
    context: &Context,
    head: &RequestHead,
    path: &str,
) -> Result<Option<Response<Bytes>>, Error> {
    // An invalid method is rejected like any other unsupported method.
    let method = Method::from_bytes(head.method.as_bytes()).unwrap_or(Method::TRACE);
    if path == "/openapi.json" {
        return Ok(Some(only_get(&method, || ok_response(JSON, openapi::document(ETCD_VERSION)))));
    }
    if path != "/version" && !health::is_health_path(path) {
        return Ok(None);
    }
    if let Some(summary) = context.summary() {
        // Do not start the node for a monitoring probe, because a start reads and writes rows.
        let is_plain = method == Method::GET && head.query.is_empty() && summary.is_healthy;
        match (path, summary.version) {
            ("/health", _) if is_plain => return Ok(Some(health::health_response(None))),
            ("/livez" | "/readyz", _) if is_plain => {
                return Ok(Some(health::passed_response("")));
            }
            ("/version", Some(version)) => {
                return Ok(Some(only_get(&method, || ok_response(JSON, version))));
            }
            // Starting the node would create the store, which requires the secret.
            (_, None) => access::check_secret(&context.settings.secret, head)?,
            _ => {}
        }
    }
    let (node, query) = (context.node().await?, Query(&head.query));
    if path == "/version" {
        return Ok(Some(only_get(&method, || ok_response(JSON, version_body(&node)))));
    }
    let page = health::serve(&node, &context.health, &method, path, &query).await;
    let counts_space = path == "/health" && query.all("exclude").all(|name| name != "NOSPACE");
    Ok(Some(match counts_space && page.status().is_success() && context.memory.is_full(&node) {
        true => health::health_response(Some("ALARM NOSPACE")),
        false => page,
    }))
}

fn metrics_response(context: &Context, node: &EdgeNode) -> Response<Bytes> {
    let mut page = MetricsPage::new(ClockMode::Frozen);
    let sources = metrics::MetricSources {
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
    let start = context.start_millis / 1000;
    page.gauge("process_start_time_seconds", start, "Start, in Unix seconds.");
    metrics::into_response(page)
}

fn status_error(code: Code, text: &str) -> Error {
    Error::Other(code, text.to_owned())
}

fn require_post(head: &RequestHead) -> Result<(), Error> {
    match head.method.as_str() {
        "POST" => Ok(()),
        _ => Err(status_error(Code::Unimplemented, "Method Not Allowed")),
    }
}

/// Handles a request at a path of the gateway.
async fn gateway(
    request: AdmittedRequest<'_>,
    path: &str,
    mut body: Body,
    reply: &mut Responder,
) -> Result<(), Error> {
    let AdmittedRequest { context, node, head, .. } = request;
    let method =
        coracle_gateway::find(path).ok_or_else(|| status_error(Code::NotFound, "Not Found"))?;
    require_post(head)?;
    let timeout = timeout(head)?;
    let call = context.calls.begin(method, head.client_version.as_deref());
    if method.server_streams() {
        let ended = streams::serve(&request, timeout, &call, body, reply).await;
        call.finish(&ended);
        return Ok(());
    }
    let response = async {
        let message = body.single(&call, head.is_socket).await?;
        let reservation =
            context.memory.admit(node, method.name(), &message, context.now()).await?;
        if ranges::LONG_RESPONSE_METHODS.contains(&method.name()) {
            return ranges::respond(&request, &call, message, (body, reservation), reply).await;
        }
        // Only a `Put` holds on to its memory: other calls, such as `Lock`, may block for a long
        // time.
        let _held = (method.name() == "Put").then_some((body, reservation));
        let encoded = rpc::unary(node, &request.caller, method.rpc(), message).await?;
        reply.send_json(call.write_reply(encoded, true)?, true).await
    };
    let ended = rpc::with_timeout(timeout, response).await;
    call.finish(&ended);
    ended
}

/// The timeout that the client set, if any.
fn timeout(head: &RequestHead) -> Result<Option<Duration>, Error> {
    let Some(text) = head.timeout.as_deref().filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let invalid = || Error::Other(Code::InvalidArgument, format!("invalid grpc-timeout: {text}"));
    let timeout = parse_timeout(text).ok_or_else(invalid)?;
    Ok(Some(timeout).filter(|timeout| !timeout.is_zero()))
}

fn error_response(error_response: &Error) -> Response<Bytes> {
    let code = error_response.code() as u32;
    let mut response =
        ok_response(JSON, error_reply(code, error_response.message(), ErrorFormat::Current));
    *response.status_mut() =
        StatusCode::from_u16(http_status(code)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if error_response.code() == Code::Unauthenticated
        && let Ok(text) = HeaderValue::from_str(error_response.message())
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, text);
    }
    response
}
