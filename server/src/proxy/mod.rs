//! `grpc-proxy start`: forwards clients' calls to a member.
//!
//! Messages stay encoded, unless `namespace` must change their keys. `streams` keeps watches and
//! lease renewals open when the proxy switches to another member. There is no cache.

pub mod flags;
mod http_endpoints;
mod members;
mod namespace;
mod streams;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use anyhow::Result;
use bytes::Bytes;
use coracle_api::error::Code;
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_ctl::args::ParsedArgs;
use coracle_ctl::client::RpcError;
use coracle_gateway::metrics::RpcCounters;
use coracle_native::logging::{self, LogConfig, LogOutput};
use coracle_tools::client::{Metadata, PROXY_STREAM_WINDOW, ResponseStream, Upstream};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tokio::signal::unix::{SignalKind, signal};

pub use self::flags::{parse, usage};
use self::namespace::Namespace;
use crate::front::body::{HttpReply, RequestBody, full};
use crate::front::call::{
    Call, RequestReceiver, ResponseSender, Status, StreamAbort, decode, missing_request_error,
};
use crate::front::{Front, Handler, ListenerSettings, unknown_method};
use crate::rpc::{self, Method};
use crate::security::browsers::BrowserPolicy;
use crate::system::{descriptors, sd_notify};

const RANGE_PATH: &str = "/etcdserverpb.KV/Range";
const FORWARDED_METADATA: [&str; 4] = ["token", "authorization", "hasleader", "client-api-version"];

struct Proxy {
    flags: ParsedArgs,
    upstream: Upstream,
    namespace: Namespace,
    browsers: BrowserPolicy,
    methods: BTreeMap<&'static str, (&'static Method, Arc<RpcCounters>)>,
    /// The highest revision seen in a range response, for `--experimental-serializable-ordering`.
    max_revision: AtomicI64,
}

/// Runs the proxy until it receives SIGTERM or SIGINT.
pub fn run(flags: ParsedArgs) -> Result<()> {
    let level =
        if flags.is_enabled("debug") { tracing::Level::DEBUG } else { tracing::Level::INFO };
    logging::start(&LogConfig { level, json: true, outputs: vec![LogOutput::Stderr] })?;
    for flag in flags::FLAGS
        .iter()
        .filter(|flag| flag.help == flags::NO_EFFECT_HELP && flags.is_set(flag.name))
    {
        tracing::warn!("--{} has no effect", flag.name);
    }
    descriptors::raise_limit()?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(serve(flags))
}

async fn serve(flags: ParsedArgs) -> Result<()> {
    let connection = flags::connection_config(&flags).await?;
    let endpoints = connection.endpoints.clone();
    let upstream = Upstream::new(connection, PROXY_STREAM_WINDOW)?;
    let listeners = flags::listen(&flags)?;
    let proxy = Arc::new(Proxy {
        upstream,
        namespace: Namespace(flags.text("namespace").to_owned().into()),
        browsers: BrowserPolicy::same_origin(flags::known_hosts(&flags)),
        methods: rpc::SERVICES
            .into_iter()
            .flatten()
            .chain(rpc::CORACLE_METHODS)
            .map(|method| (method.path, (method, Arc::default())))
            .collect(),
        max_revision: AtomicI64::new(0),
        flags,
    });
    let (mut terminate, mut interrupt) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let front = Front::start(
        listeners,
        std::thread::available_parallelism().map_or(1, usize::from),
        &proxy,
    )?;
    let address = proxy.flags.text("listen-addr");
    tracing::info!(address, "listening for gRPC proxy client requests");
    tracing::info!(address, "started gRPC proxy");
    sd_notify::notify_ready();
    let tasks = async {
        tokio::join!(
            proxy.upstream.run_failover(),
            proxy.keep_registered(),
            proxy.auto_sync_endpoints(endpoints)
        )
    };
    tokio::select! {
        _ = tasks => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    // Shut down the client listeners from another thread, because this thread must keep forwarding
    // the in-flight calls.
    Ok(tokio::task::spawn_blocking(|| front.shutdown()).await?)
}

impl From<RpcError> for Status {
    fn from(error: RpcError) -> Status {
        Status::new(Code::from_number(error.code), error.message)
    }
}

impl Handler for Proxy {
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        let Some((method, counters)) = self.methods.get(path).cloned() else {
            let known =
                |service: &str| self.methods.values().any(|(method, _)| method.service == service);
            return Err((call, unknown_method(path, known)));
        };
        if self.flags.is_enabled("experimental-enable-grpc-logging") {
            tracing::info!(method = path, "received a call");
        }
        let metadata = FORWARDED_METADATA
            .into_iter()
            .filter_map(|name| Some((name, call.metadata(name)?.to_owned())))
            .collect();
        let (proxy, call) = (self.clone(), call.with_counters(counters, |_| None));
        Ok(Box::pin(async move {
            let (requests, mut responses) = call.stream();
            let result = match method.kind {
                "bidi_stream" => {
                    proxy.forward_stream(method, &metadata, requests, &mut responses).await
                }
                _ => proxy.forward(method, &metadata, requests, &mut responses).await,
            };
            responses.finish(result);
        }))
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        request: http::Request<RequestBody>,
    ) -> HttpReply {
        let (head, _body) = request.into_parts();
        self.serve_http(&head).await.map(full).into()
    }
}

impl Proxy {
    /// Forwards a call that has a single request.
    async fn forward(
        &self,
        method: &Method,
        metadata: &Metadata,
        mut requests: RequestReceiver<()>,
        responses: &mut ResponseSender,
    ) -> Result<(), StreamAbort> {
        let request = self.namespace.rewrite_request(
            method.name,
            requests.next_encoded().await?.ok_or_else(missing_request_error)?,
        )?;
        let mut messages =
            responses.unless_client_gone(self.responses_for(method, metadata, request)).await??;
        while let Some(message) = responses.unless_client_gone(messages.try_next()).await?? {
            responses.send_encoded(self.namespace.rewrite_response(method.name, message)?).await?;
        }
        Ok(())
    }

    async fn responses_for(
        &self,
        method: &Method,
        metadata: &Metadata,
        request: Bytes,
    ) -> Result<ResponseStream, Status> {
        let own = match method.name {
            "MemberList" if !self.flags.text("advertise-client-url").is_empty() => {
                self.list_proxies().await.encode_to_vec()
            }
            "Range" if self.flags.is_enabled("experimental-serializable-ordering") => {
                self.ordered_range(metadata, decode(request)?).await?.encode_to_vec()
            }
            _ => {
                return Ok(self
                    .upstream
                    .call(method.path, metadata, request, method.properties.retry)
                    .await?);
            }
        };
        Ok(stream::iter([Ok(own.into())]).boxed())
    }

    /// Serves a range with monotonic revisions: retries a serializable read as linearizable if its
    /// revision is lower than that of an earlier response.
    async fn ordered_range(
        &self,
        metadata: &Metadata,
        mut request: RangeRequest,
    ) -> Result<RangeResponse, Status> {
        let seen = self.max_revision.load(Ordering::Relaxed);
        loop {
            let response: RangeResponse =
                self.call_upstream(RANGE_PATH, metadata, &request).await?;
            let revision = response.header.map_or(0, |header| header.revision);
            if revision >= seen || !std::mem::take(&mut request.serializable) {
                self.max_revision.fetch_max(revision, Ordering::Relaxed);
                return Ok(response);
            }
        }
    }

    /// Sends a retryable request upstream, and returns its first response.
    async fn call_upstream<A: Message + Default>(
        &self,
        path: &'static str,
        metadata: &Metadata,
        request: &impl Message,
    ) -> Result<A, Status> {
        let mut messages =
            self.upstream.call(path, metadata, request.encode_to_vec().into(), true).await?;
        decode(messages.try_next().await?.ok_or_else(missing_request_error)?)
    }
}
