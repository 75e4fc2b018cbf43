//! The HTTP endpoints on the peer port: `/version`, `/members` and `/raft/probing` (H-03, H-06).
//!
//! Only scripts and probes use these endpoints, so each connection serves a single request. No
//! endpoint needs a quorum.

use std::convert::Infallible;
use std::future::ready;
use std::io;

use bytes::Bytes;
use coracle_core::api::coraclepb::MembersResponse;
use coracle_gateway::responses::{JSON, TEXT_PLAIN, not_found, ok_response, only_get};
use coracle_native::logging::lossy::timestamp;
use http::{HeaderValue, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde::Serialize;

use super::frame::invalid_data_error;
use crate::security::browsers::{BrowserPolicy, KnownHosts};
use crate::system::socket::CoalescingIo;

/// Maximum size of a request, in bytes.
const MAX_REQUEST_BYTES: usize = 8 * 1024;

/// Whether these bytes could start an HTTP/1 request or response. A Hello starts with a zero byte.
pub(super) fn is_http(first: &[u8]) -> bool {
    first.first_chunk::<3>().is_some_and(|first| first.iter().all(u8::is_ascii_uppercase))
}

/// Serves one HTTP request on `io`.
pub(super) async fn serve(
    io: CoalescingIo,
    version: String,
    cluster: MembersResponse,
) -> io::Result<()> {
    let urls = cluster.members.iter().flat_map(|it| it.peer_ur_ls.iter().chain(&it.client_ur_ls));
    let browsers = BrowserPolicy::same_origin(KnownHosts::from_urls(urls));
    let service = service_fn(move |request: Request<Incoming>| {
        let (head, _) = request.into_parts();
        let page = match head.uri.path() {
            _ if let Err(rejection) = browsers.check(&head) => rejection.response(),
            "/version" => only_get(&head.method, || ok_response(JSON, version.clone())),
            "/members" => only_get(&head.method, || members_response(&cluster)),
            "/raft/probing" => probing_response(),
            _ => not_found(),
        };
        ready(Ok::<_, Infallible>(page.map(Full::new)))
    });
    let mut builder = http1::Builder::new();
    builder
        .keep_alive(false)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(MAX_REQUEST_BYTES);
    match builder.serve_connection(TokioIo::new(io), service).await {
        Err(error) if error.is_parse() => Err(invalid_data_error(error.to_string())),
        served => served.map_err(io::Error::other),
    }
}

/// A member in `/members`, with etcd's field names and order, because scripts match the JSON as
/// text.
#[derive(Serialize)]
struct Member<'a> {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: &'a [String],
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    name: &'a str,
    #[serde(rename = "clientURLs", skip_serializing_if = "<[_]>::is_empty")]
    client_urls: &'a [String],
}

fn members_response(cluster: &MembersResponse) -> Response<Bytes> {
    let members = cluster.members.iter().map(|member| Member {
        id: member.id,
        peer_urls: &member.peer_ur_ls,
        is_learner: member.is_learner,
        name: &member.name,
        client_urls: &member.client_ur_ls,
    });
    let json = serde_json::to_string(&Vec::from_iter(members)).expect("only texts and numbers");
    let mut page = ok_response(JSON, json + "\n");
    let id = HeaderValue::try_from(format!("{:x}", cluster.cluster_id)).expect("only digits");
    page.headers_mut().insert("x-etcd-cluster-id", id);
    page
}

fn probing_response() -> Response<Bytes> {
    let now = timestamp();
    ok_response(TEXT_PLAIN, format!("{{\"OK\":true,\"Now\":\"{now}\"}}\n"))
}
