//! Traces of calls for an OpenTelemetry collector (`--enable-distributed-tracing`).
//!
//! Each call is a span named after its method, with a child span for the node's work. A call with a
//! trace context (W3C `traceparent`) is sampled if its client sampled it, and other calls at
//! `--distributed-tracing-sampling-rate`. Spans are exported in batches a few seconds later, with
//! OTLP over plaintext gRPC. If the collector is unreachable, spans are dropped and a line is
//! logged; calls are not affected.
//!
//! Names and attributes are those of etcd 3.7 (opentelemetry.io, semantic conventions for RPC).

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::{PutRequest, RangeRequest, TxnRequest};
use coracle_core::apply::is_read_only;
use coracle_core::error::Code;
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{
    SpanBuilder, SpanKind, Status as SpanStatus, TraceContextExt, Tracer, TracerProvider,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider, Span};

use super::metadata::Metadata;
use crate::config::TracingConfig;

/// Timeout for exporting the last batch at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
const MILLION: f64 = 1_000_000.0;

/// Creates spans and sends them to the collector.
pub(crate) struct CallTracer {
    provider: SdkTracerProvider,
    tracer: Arc<SdkTracer>,
    propagator: TraceContextPropagator,
}

impl CallTracer {
    /// Starts tracing on the calling runtime. It connects to the collector when there are spans to
    /// send.
    ///
    /// Fails if the collector's address is invalid.
    pub(crate) fn start(config: &TracingConfig) -> Result<CallTracer, String> {
        let endpoint = format!("http://{}", config.address);
        let exporter = SpanExporter::builder().with_tonic().with_endpoint(endpoint).build();
        let exporter = exporter.map_err(|error| {
            format!("--distributed-tracing-address={}: {error}", config.address)
        })?;
        let mut resource = Resource::builder_empty().with_service_name(config.service_name.clone());
        if !config.instance_id.is_empty() {
            let id = KeyValue::new("service.instance.id", config.instance_id.clone());
            resource = resource.with_attribute(id);
        }
        let own = match config.samples_per_million {
            0 => Sampler::AlwaysOff,
            samples => Sampler::TraceIdRatioBased(f64::from(samples) / MILLION),
        };
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_resource(resource.build())
            .with_sampler(Sampler::ParentBased(Box::new(own)))
            .build();
        let tracer = Arc::new(provider.tracer("coracle"));
        tracing::info!(address = config.address, "distributed tracing setup enabled");
        Ok(CallTracer { provider, tracer, propagator: TraceContextPropagator::new() })
    }

    /// Starts the span of a call that has just arrived with `metadata`.
    pub(crate) fn start_call(
        &self,
        service: &'static str,
        method: &'static str,
        metadata: &Metadata,
    ) -> CallTrace {
        let parent =
            self.propagator.extract_with_context(&Context::new(), &MetadataExtractor(metadata));
        let attributes = vec![
            KeyValue::new("rpc.system", "grpc"),
            KeyValue::new("rpc.service", service),
            KeyValue::new("rpc.method", method),
        ];
        let span = SpanBuilder::from_name(format!("{service}/{method}"))
            .with_kind(SpanKind::Server)
            .with_attributes(attributes);
        let span = self.tracer.build_with_context(span, &parent);
        CallTrace { tracer: self.tracer.clone(), context: parent.with_span(span) }
    }

    /// Sends the remaining spans.
    pub(crate) async fn stop(&self) {
        let provider = self.provider.clone();
        let stopped =
            tokio::task::spawn_blocking(move || provider.shutdown_with_timeout(SHUTDOWN_TIMEOUT));
        if let Ok(Err(error)) = stopped.await {
            tracing::warn!(%error, "the last traces could not be sent");
        }
    }
}

/// Reads trace contexts from a call's metadata.
struct MetadataExtractor<'a>(&'a Metadata);

impl Extractor for MetadataExtractor<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get_str(key)
    }

    fn keys(&self) -> Vec<&str> {
        self.0.names()
    }
}

/// The span of one call. It ends with the call, or when it is dropped.
pub(crate) struct CallTrace {
    tracer: Arc<SdkTracer>,
    context: Context,
}

impl CallTrace {
    /// Ends the span with the call's status. `failed` is the code and message of its error, if any.
    pub(crate) fn finish(&self, failed: Option<(Code, &str)>) {
        let span = self.context.span();
        let code = failed.map_or(0, |(code, _)| code as i64);
        span.set_attribute(KeyValue::new("rpc.grpc.status_code", code));
        if let Some((_, message)) = failed.filter(|(code, _)| is_server_error(*code)) {
            span.set_status(SpanStatus::error(message.to_owned()));
        }
        span.end();
    }

    /// A span for the node's work on `request`; it ends when it is dropped.
    pub(crate) fn work_span<R: TracedRequest>(&self, request: &R) -> Span {
        let span = SpanBuilder::from_name(R::SPAN_NAME).with_attributes(request.attributes());
        self.tracer.build_with_context(span, &self.context)
    }
}

/// Whether the server's span counts as failed. Other codes are the client's fault.
fn is_server_error(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(code, Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss)
}

/// A request type that gets its own span for the node's work.
pub(crate) trait TracedRequest {
    const SPAN_NAME: &'static str;

    /// The span's attributes. They must not contain the values of keys.
    fn attributes(&self) -> Vec<KeyValue>;
}

impl TracedRequest for RangeRequest {
    const SPAN_NAME: &'static str = "range";

    fn attributes(&self) -> Vec<KeyValue> {
        vec![
            KeyValue::new("range_begin", lossy_string(&self.key)),
            KeyValue::new("range_end", lossy_string(&self.range_end)),
            KeyValue::new("rev", self.revision),
            KeyValue::new("limit", self.limit),
            KeyValue::new("count_only", self.count_only),
            KeyValue::new("keys_only", self.keys_only),
        ]
    }
}

impl TracedRequest for PutRequest {
    const SPAN_NAME: &'static str = "put";

    fn attributes(&self) -> Vec<KeyValue> {
        vec![KeyValue::new("key", lossy_string(&self.key))]
    }
}

impl TracedRequest for TxnRequest {
    const SPAN_NAME: &'static str = "txn";

    fn attributes(&self) -> Vec<KeyValue> {
        let compared = self.compare.iter().map(|compare| lossy_string(&compare.key));
        let operations = || self.success.iter().filter_map(|it| it.request.as_ref());
        vec![
            KeyValue::new("compare_first_key", first_key(compared)),
            KeyValue::new("success_first_key", first_key(operations().map(key_of))),
            KeyValue::new("success_first_type", operations().next().map_or("", name_of)),
            KeyValue::new("success_first_lease", operations().find_map(lease_of).unwrap_or(-1)),
            KeyValue::new("compare_len", self.compare.len() as i64),
            KeyValue::new("success_len", self.success.len() as i64),
            KeyValue::new("failure_len", self.failure.len() as i64),
            KeyValue::new("read_only", is_read_only(self)),
        ]
    }
}

/// The first of `keys` that is not empty.
fn first_key(mut keys: impl Iterator<Item = String>) -> String {
    keys.find(|key| !key.is_empty()).unwrap_or_default()
}

fn key_of(operation: &Operation) -> String {
    match operation {
        Operation::RequestRange(range) => lossy_string(&range.key),
        Operation::RequestPut(put) => lossy_string(&put.key),
        Operation::RequestDeleteRange(delete) => lossy_string(&delete.key),
        Operation::RequestTxn(_) => String::new(),
    }
}

fn name_of(operation: &Operation) -> &'static str {
    match operation {
        Operation::RequestRange(_) => "range",
        Operation::RequestPut(_) => "put",
        Operation::RequestDeleteRange(_) => "delete_range",
        Operation::RequestTxn(_) => "txn",
    }
}

fn lease_of(operation: &Operation) -> Option<i64> {
    match operation {
        Operation::RequestPut(put) => Some(put.lease),
        _ => None,
    }
}

fn lossy_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
