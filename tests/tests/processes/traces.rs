//! Tests the traces of calls that an OpenTelemetry collector receives from etcd and from Coracle.

use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::compare::TargetUnion;
use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_core::sync::Mutex;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::raw::{RawClient, metadata};
use coracle_tests::subprocess::free_port;
use coracle_tests::wait::eventually_async;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use prost::Message;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::block_on;

const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT_ID: &str = "00f067aa0ba902b7";

/// A span, with the resource attributes of the process that exported it.
type ExportedSpan = (Vec<KeyValue>, Span);

/// A mock OpenTelemetry collector that stores the spans it receives.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<ExportedSpan>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut kept = self.0.lock();
        for group in request.into_inner().resource_spans {
            let resource = group.resource.map(|resource| resource.attributes).unwrap_or_default();
            let spans = group.scope_spans.into_iter().flat_map(|scope| scope.spans);
            kept.extend(spans.map(|span| (resource.clone(), span)));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// Serves until the runtime shuts down; returns the listen address.
    async fn serve(&self) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let service = TraceServiceServer::new(self.clone());
        tokio::spawn(
            Server::builder().serve_with_incoming(service, TcpListenerStream::new(listener)),
        );
        Ok(address)
    }

    /// Waits for the first span with this name.
    async fn wait_for_span(&self, name: &str) -> Result<ExportedSpan> {
        eventually_async(name, async || Ok(self.spans_named(name).into_iter().next())).await
    }

    fn spans_named(&self, name: &str) -> Vec<ExportedSpan> {
        let kept = self.0.lock();
        kept.iter().filter(|(_, span)| span.name == name).cloned().collect()
    }
}

/// The value of the attribute `key` as a string.
fn attribute(attributes: &[KeyValue], key: &str) -> Option<String> {
    let found = attributes.iter().find(|attribute| attribute.key == key)?;
    Some(match found.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => text.clone(),
        Value::BoolValue(value) => value.to_string(),
        Value::IntValue(value) => value.to_string(),
        other => format!("{other:?}"),
    })
}

/// Builds a `traceparent` header with the given sampling flag.
fn traceparent(sampled: bool) -> String {
    format!("00-{TRACE_ID}-{PARENT_ID}-0{}", u8::from(sampled))
}

fn decode_hex(hex: &str) -> Vec<u8> {
    let digits = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
    (0..hex.len()).step_by(2).map(digits).collect()
}

fn encoded(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

fn txn_request() -> TxnRequest {
    let compare = Compare::equal("compared", TargetUnion::ModRevision(1));
    let get = RangeRequest { key: "read".into(), ..Default::default() };
    let get = RequestOp { request: Some(OpRequest::RequestRange(get)) };
    TxnRequest { compare: vec![compare], success: vec![get], failure: Vec::new() }
}

/// Calls `path` with a `traceparent` header that has the given sampling flag.
async fn call(
    client: &RawClient,
    path: &str,
    message: &impl Message,
    sampled: bool,
) -> Result<Bytes, Status> {
    let context = metadata("traceparent", traceparent(sampled).as_bytes());
    let context = context.map_err(|error| Status::internal(error.to_string()))?;
    client.call_with(path, encoded(message), context).await
}

/// Makes four calls with a sampled trace; one fails and one is cancelled.
async fn make_sampled_calls(client: &RawClient) -> Result<()> {
    let range = RangeRequest { key: "a".into(), count_only: true, ..Default::default() };
    call(client, "/etcdserverpb.KV/Range", &range, true).await?;
    let put = PutRequest { key: "a".into(), lease: 7, ..Default::default() };
    let rejected = call(client, "/etcdserverpb.KV/Put", &put, true).await;
    ensure!(rejected.is_err(), "a put with a lease that does not exist");
    call(client, "/etcdserverpb.KV/Txn", &txn_request(), true).await?;
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let context = metadata("traceparent", traceparent(true).as_bytes())?;
    let path = "/etcdserverpb.Watch/Watch";
    let mut watch = client.stream(path, vec![encoded(&create)], context).await?;
    watch.message().await?;
    Ok(())
}

/// The same calls must cause the same spans with etcd and with Coracle.
#[test]
#[ignore = "needs etcd"]
fn traces_of_calls_reach_a_collector() {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        block_on(async {
            let collector = Collector::default();
            let address = collector.serve().await?;
            let flags = [
                "--experimental-enable-distributed-tracing",
                &format!("--experimental-distributed-tracing-address={address}"),
                "--experimental-distributed-tracing-service-name=traced",
                "--experimental-distributed-tracing-instance-id=first",
            ];
            let cluster = Cluster::start_with(kind, 1, &flags)?;
            make_sampled_calls(&RawClient::connect(cluster.endpoint(0)).await?).await?;
            for (service, method, code) in [
                ("etcdserverpb.KV", "Range", "0"),
                ("etcdserverpb.KV", "Put", "5"),
                ("etcdserverpb.KV", "Txn", "0"),
                ("etcdserverpb.Watch", "Watch", "1"),
            ] {
                let (resource, span) =
                    collector.wait_for_span(&format!("{service}/{method}")).await?;
                ensure!(span.trace_id == decode_hex(TRACE_ID), "{kind:?} {method}: another trace");
                ensure!(span.parent_span_id == decode_hex(PARENT_ID), "{kind:?} {method}: parent");
                ensure!(span.kind == SpanKind::Server as i32, "{kind:?} {method}: {}", span.kind);
                ensure!(span.end_time_unix_nano >= span.start_time_unix_nano);
                let own = [("service.name", "traced"), ("service.instance.id", "first")];
                check_attributes(&resource, &own)?;
                let reported = [
                    ("rpc.system", "grpc"),
                    ("rpc.service", service),
                    ("rpc.method", method),
                    ("rpc.grpc.status_code", code),
                ];
                check_attributes(&span.attributes, &reported)?;
            }
            Ok(())
        });
    }
}

/// etcd 3.7 reports `range`, `put` and `txn` as child spans of the RPC spans; 3.5 does not have
/// them.
#[test]
fn kv_operations_are_child_spans_of_their_rpc() {
    block_on(async {
        let collector = Collector::default();
        let address = format!("--distributed-tracing-address={}", collector.serve().await?);
        let flags = ["--enable-distributed-tracing", &address];
        let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
        make_sampled_calls(&RawClient::connect(cluster.endpoint(0)).await?).await?;
        let range = [
            ("range_begin", "a"),
            ("range_end", ""),
            ("rev", "0"),
            ("limit", "0"),
            ("count_only", "true"),
            ("keys_only", "false"),
        ];
        let txn = [
            ("compare_first_key", "compared"),
            ("success_first_key", "read"),
            ("success_first_type", "range"),
            ("success_first_lease", "-1"),
            ("compare_len", "1"),
            ("success_len", "1"),
            ("failure_len", "0"),
            ("read_only", "true"),
        ];
        for (method, name, attributes) in
            [("Range", "range", &range[..]), ("Put", "put", &[("key", "a")]), ("Txn", "txn", &txn)]
        {
            let (_, outer) = collector.wait_for_span(&format!("etcdserverpb.KV/{method}")).await?;
            let (_, inner) = collector.wait_for_span(name).await?;
            ensure!(inner.parent_span_id == outer.span_id, "{name} is not within {method}");
            check_attributes(&inner.attributes, attributes)?;
        }
        Ok(())
    });
}

/// A client's trace context decides whether a call is sampled. Pending spans are flushed when the
/// member stops.
#[test]
fn calls_without_a_trace_context_are_sampled_at_the_configured_rate() {
    for (rate, traced) in [("0", 0), ("1000000", 1)] {
        block_on(async {
            let collector = Collector::default();
            let flags = [
                "--enable-distributed-tracing",
                &format!("--distributed-tracing-address={}", collector.serve().await?),
                &format!("--distributed-tracing-sampling-rate={rate}"),
            ];
            let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            let range = RangeRequest { key: "a".into(), ..Default::default() };
            client.call("/etcdserverpb.KV/Range", encoded(&range)).await?;
            call(&client, "/etcdserverpb.KV/Range", &range, false).await?;
            cluster.stop(0)?;
            let spans = collector.spans_named("etcdserverpb.KV/Range");
            ensure!(spans.len() == traced, "{} spans at a rate of {rate}", spans.len());
            ensure!(spans.iter().all(|(_, span)| span.parent_span_id.is_empty()));
            Ok(())
        });
    }
}

/// Without a reachable collector, spans are lost, but calls succeed.
#[test]
fn calls_are_served_without_the_collector() {
    block_on(async {
        let address = format!("127.0.0.1:{}", free_port()?);
        let flags = [
            "--enable-distributed-tracing",
            &format!("--distributed-tracing-address={address}"),
            "--distributed-tracing-sampling-rate=1000000",
        ];
        let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        let range = RangeRequest { key: "a".into(), ..Default::default() };
        call(&client, "/etcdserverpb.KV/Range", &range, true).await?;
        cluster.stop(0)?;
        let logs = cluster.logs();
        ensure!(logs.contains("Connection refused"), "nothing is said of the collector: {logs}");
        Ok(())
    });
}

fn check_attributes(attributes: &[KeyValue], expected: &[(&str, &str)]) -> Result<()> {
    for (key, value) in expected {
        let reported = attribute(attributes, key);
        ensure!(reported.as_deref() == Some(*value), "{key} is {reported:?}, not {value:?}");
    }
    Ok(())
}
