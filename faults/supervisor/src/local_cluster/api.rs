//! The HTTP API for fault injection: `POST /faults/VERB`, with the cluster's token and JSON
//! arguments.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use coracle_gateway::responses::{JSON, ok_response};
use coracle_server::config::settings::KeepaliveConfig;
use coracle_server::console::site::json;
use coracle_server::front::body::{HttpReply, RequestBody, full};
use coracle_server::front::{HttpEndpoints, ListenerSettings};
use coracle_server::security::browsers::BrowserPolicy;
use http::header::AUTHORIZATION;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::faults::{Fault, FaultInjector, FaultOutcome, FaultRejected, WaitMode};

pub(crate) const PATH: &str = "/faults/";
const MAX_BODY_BYTES: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_STREAMS: u32 = 100;
/// The largest response that [`round_trip`] reads.
const MAX_RESPONSE_BYTES: u64 = 1 << 30;

pub(crate) struct FaultVerb {
    pub(crate) name: &'static str,
    /// The syntax of the verb's command-line arguments.
    pub(crate) usage: &'static str,
    pub(crate) help: &'static str,
}

const fn verb(name: &'static str, usage: &'static str, help: &'static str) -> FaultVerb {
    FaultVerb { name, usage, help }
}

pub(crate) const VERBS: [FaultVerb; 20] = [
    verb("crash", "MEMBER", "Kill a member with SIGKILL"),
    verb("restart", "[MEMBER]", "Restart a member, or all that are down"),
    verb("freeze", "MEMBER", "Stop a member with SIGSTOP"),
    verb("isolate", "MEMBER", "Cut a member off from its peers, but not from clients"),
    verb("partition", "MEMBER,... ...", "Cut groups of members off from the others"),
    verb("lose-quorum", "", "Cut all members off from each other"),
    verb("latency", "[MEMBER] DURATION", "Delay each direction of a member's links, or of all"),
    verb("move-leader", "[MEMBER]", "Transfer the leadership"),
    verb("heal", "[MEMBER]", "End the faults of a member, or all faults"),
    verb("disconnect", "[MEMBER]", "Close the clients' connections"),
    verb("cut-off", "[MEMBER]", "Silently hold the clients' traffic"),
    verb("lose-response", "[PREFIX]", "Apply the next write, but fail it with a timeout"),
    verb("expire-lease", "[PREFIX]", "Let the oldest key's lease expire, or all leases"),
    verb("compact", "", "Disconnect the clients and compact the history of their watches"),
    verb("expire-tokens", "", "Invalidate the tokens of all logins"),
    verb("pause-holder", "", "Stop a copy's process until its leases have expired"),
    verb("kill-copy", "", "Kill a copy's process with SIGKILL"),
    verb("findings", "", "Check the requests since the last reset, as --faults does"),
    verb("reset", "", "Heal everything and empty the store"),
    verb("status", "", "Show the members and the leader"),
];

/// A name of `--faults` that stands for a verb with an argument.
pub(crate) struct Alias {
    pub(crate) name: &'static str,
    pub(crate) verb: &'static str,
    pub(crate) member: Option<&'static str>,
}

const fn alias(name: &'static str, verb: &'static str, member: Option<&'static str>) -> Alias {
    Alias { name, verb, member }
}

pub(crate) const ALIASES: [Alias; 7] = [
    alias("crash-leader", "crash", Some("leader")),
    alias("isolate-leader", "isolate", Some("leader")),
    alias("freeze-follower", "freeze", Some("follower")),
    alias("add-latency", "latency", None),
    alias("disconnect-copy", "disconnect", None),
    alias("cut-off-copy", "cut-off", None),
    alias("compact-history", "compact", None),
];
/// The delay of `add-latency`.
pub(crate) const LATENCY_MS: u32 = 100;

/// Looks up a verb by name. The error lists the valid verbs.
pub(crate) fn find_verb(name: &str) -> Result<&'static FaultVerb, String> {
    VERBS.iter().find(|verb| verb.name == name).ok_or_else(|| {
        let names = Vec::from_iter(VERBS.iter().map(|verb| verb.name));
        format!("{name:?} is not a fault; use one of {}", names.join(", "))
    })
}

/// The body of an error response (any status but 200).
#[derive(Serialize, Deserialize)]
pub(crate) struct ErrorBody {
    pub(crate) error: String,
}

struct HttpError {
    status: StatusCode,
    text: String,
}

fn http_error(status: StatusCode, text: impl Into<String>) -> HttpError {
    HttpError { status, text: text.into() }
}

/// The settings of the supervisor's HTTP listener.
pub(crate) fn listener_settings() -> ListenerSettings {
    let zero = Duration::ZERO;
    ListenerSettings {
        tls: None,
        allows_plaintext: true,
        grpc: false,
        http: HttpEndpoints::Console,
        max_message_bytes: 0,
        max_concurrent_streams: MAX_STREAMS,
        keepalive: KeepaliveConfig { min_time: zero, interval: zero, timeout: zero },
    }
}

impl FaultInjector {
    pub(crate) async fn handle_request(
        self: &Arc<Self>,
        request: Request<RequestBody>,
    ) -> HttpReply {
        let (status, body) = match self.serve(request).await {
            Ok(outcome) => (StatusCode::OK, json(&outcome)),
            Err(HttpError { status, text }) => (status, json(&ErrorBody { error: text })),
        };
        let mut response = ok_response(JSON, body).map(full);
        *response.status_mut() = status;
        response.into()
    }

    async fn serve(
        self: &Arc<Self>,
        request: Request<RequestBody>,
    ) -> Result<FaultOutcome, HttpError> {
        let (head, body) = request.into_parts();
        let checked = BrowserPolicy::default().check(&head);
        checked.map_err(|rejection| http_error(StatusCode::FORBIDDEN, rejection.message))?;
        let token = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        if !token
            .and_then(|it| it.strip_prefix("Bearer "))
            .is_some_and(|it| self.cluster.is_valid_token(it))
        {
            let text = "the token is missing or belongs to another cluster; send the --token \
                        that this cluster has printed, or its CORACLE_FAULT_TOKEN";
            return Err(http_error(StatusCode::UNAUTHORIZED, text));
        }
        let name = head.uri.path().strip_prefix(PATH);
        let name = name.ok_or_else(|| format!("the path of a fault is {PATH}VERB"));
        let alias = ALIASES.iter().find(|alias| Ok(alias.name) == name);
        let name = name.map(|name| alias.map_or(name, |alias| alias.verb));
        let verb = name.and_then(find_verb).map_err(|it| http_error(StatusCode::NOT_FOUND, it))?;
        if head.method != Method::POST {
            return Err(http_error(StatusCode::METHOD_NOT_ALLOWED, "a fault needs a POST"));
        }
        let invalid = |text| http_error(StatusCode::BAD_REQUEST, text);
        let body = timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect()).await;
        let body = body.ok().and_then(Result::ok).map(|body| body.to_bytes());
        let body =
            body.ok_or_else(|| invalid("the body is incomplete or over 64 KiB".to_owned()))?;
        let (fault, wait) = parse(verb.name, alias, &body)
            .map_err(|error| invalid(format!("invalid arguments for {}: {error}", verb.name)))?;
        let injected = self.clone().inject_detached(fault, wait).await;
        injected.map_err(|error| match error.is::<FaultRejected>() {
            true => invalid(error.to_string()),
            false => http_error(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}")),
        })
    }
}

fn parse(verb: &str, alias: Option<&Alias>, body: &[u8]) -> serde_json::Result<(Fault, WaitMode)> {
    let mut arguments: Map<String, Value> = match body.trim_ascii() {
        [] => Map::new(),
        body => serde_json::from_slice(body)?,
    };
    if let Some(member) = alias.and_then(|alias| alias.member) {
        arguments.entry("member").or_insert(member.into());
    } else if alias.is_some_and(|alias| alias.verb == "latency") {
        arguments.entry("ms").or_insert(LATENCY_MS.into());
    }
    let waits = arguments.remove("wait").map(serde_json::from_value).transpose()?.unwrap_or(true);
    let wait = if waits { WaitMode::UntilSettled } else { WaitMode::UntilInjected };
    Ok((serde_json::from_value(json!({ verb: arguments }))?, wait))
}

/// Sends an HTTP/1.0 request, whose response is never chunked; returns the status and the body.
pub(crate) async fn round_trip(mut stream: TcpStream, request: &[u8]) -> io::Result<(u16, Bytes)> {
    stream.write_all(request).await?;
    let mut response = Vec::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response).await?;
    let status = response.get(9..12).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    let body = response.windows(4).position(|bytes| bytes == b"\r\n\r\n");
    let (status, body) = status.zip(body).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((status, Bytes::from(response).slice(body + 4..)))
}
