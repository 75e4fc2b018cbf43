//! One gRPC call on one HTTP/2 stream: message frames, status trailers, flow control.
//!
//! This implements as much of a gRPC library as the server needs: prost messages, and no
//! interceptors. A call then costs a fraction of the CPU time and memory that it would with a full
//! library.
//!
//! ```text
//! request   HEADERS (path, content-type)  DATA: 0 | length BE32 | message ...  END_STREAM
//! response  HEADERS (200, content-type)   DATA: 0 | length BE32 | message ...  HEADERS grpc-status
//! rejection HEADERS (200, content-type, grpc-status, grpc-message) END_STREAM
//! ```
//!
//! A call is cancelled when the client resets the stream or the deadline expires. Protocol:
//! grpc/grpc, doc/PROTOCOL-HTTP2.md.

use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use coracle_core::audit::Auditor;
use coracle_core::error::{Code, Error};
use coracle_core::node::{LongResponse, Response};
use coracle_core::platform::yield_now;
use coracle_core::rpcs::{Cost, Properties};
use coracle_gateway::metrics::RpcCounters;
use coracle_net::socket::RemoteInfo;
use futures_util::future::Either;
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, stream};
use http::{HeaderMap, HeaderValue};
use prost::Message;

use super::call_audit::{CallAudit, CancelGuard, StreamAudit};
use super::counters::{CallMetrics, CancelOnDrop};
use super::credentials::{credentials, token};
use super::messages::MessageReader;
use super::metadata::Metadata;
use super::slow_log::{CallTimer, SlowLog};
use super::traces::{CallTrace, TracedRequest};
pub(crate) use super::wire::framed;
use super::wire::{Inbound, Outbound, Responder};
use crate::activity::StreamClient;
use crate::audit::{Audit, LineNumber, Operations};
use crate::callers::{CallerSession, ClientConnection, Permit, RequestClass};

/// The largest message that etcd sends and that gRPC clients accept, in bytes.
const MAX_RESPONSE_BYTES: usize = i32::MAX as usize;

/// The gRPC code and message of a failed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl Status {
    pub fn new(code: Code, message: impl Into<String>) -> Status {
        Status { code, message: message.into() }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        Status::new(error.code(), error.message())
    }
}

/// An incoming gRPC call that has not been responded to yet.
pub struct Call {
    metadata: Metadata,
    messages: MessageReader,
    responder: Responder,
    pub(super) remote: RemoteInfo,
    /// The call's connection in the caller registry. `None` in the proxy, whose calls are queued
    /// and rate-limited by the members.
    pub(crate) client_connection: Option<Arc<ClientConnection>>,
    deadline: Option<Instant>,
    counters: CallMetrics,
    timer: Option<CallTimer>,
    audit: Option<CallAudit>,
    cost: Cost,
}

impl Call {
    /// Creates a call whose client is still unknown; see [`Call::with_client`].
    pub(super) fn new(
        metadata: Metadata,
        messages: MessageReader,
        responder: Responder,
        deadline: Option<Instant>,
    ) -> Call {
        Call {
            metadata,
            messages,
            responder,
            remote: RemoteInfo::default(),
            client_connection: None,
            deadline,
            counters: CallMetrics::default(),
            timer: None,
            audit: None,
            cost: Cost::Other,
        }
    }

    /// Sets the client. In an in-process call, the client's certificate grants no permissions.
    pub(crate) fn with_client(
        mut self,
        remote: RemoteInfo,
        client_connection: Option<Arc<ClientConnection>>,
    ) -> Call {
        self.remote = remote;
        self.client_connection = client_connection;
        self
    }

    pub(crate) fn remote(&self) -> &RemoteInfo {
        &self.remote
    }

    /// The call's metadata as headers, for forwarding it as an in-process call.
    pub(crate) fn headers(&self) -> HeaderMap {
        let header = |name: &str| {
            Some((name.parse().ok()?, HeaderValue::from_bytes(self.metadata.get(name)?).ok()?))
        };
        self.metadata.names().into_iter().filter_map(header).collect()
    }

    /// Takes the stream of encoded requests, leaving only the response side in the call.
    pub(crate) fn take_requests(&mut self) -> impl Stream<Item = Result<Bytes, Status>> + use<> {
        let none = MessageReader::new(Inbound::Local(stream::empty().boxed()), 0, None);
        let mut messages = std::mem::replace(&mut self.messages, none);
        stream::poll_fn(move |cx| messages.poll_next(cx).map(Result::transpose))
    }

    /// Ready once the client has cancelled the call by resetting its stream.
    pub(crate) fn poll_cancelled(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.responder.poll_cancelled(cx)
    }

    /// Resolves the caller's session on this call's connection.
    pub(crate) fn session(&self) -> impl Future<Output = Option<Arc<CallerSession>>> + use<> {
        let known = self
            .client_connection
            .as_ref()
            .and_then(|client_connection| client_connection.cached_session(token(self)));
        match self.client_connection.as_ref().filter(|_| known.is_none()) {
            Some(client_connection) => Either::Left(
                client_connection.clone().identify(credentials(self)).map(Some).boxed(),
            ),
            None => Either::Right(std::future::ready(known)),
        }
    }

    /// Records this call of the method `path` in the activity history, and logs it if it is unary
    /// and slow.
    pub(crate) fn with_timer(mut self, log: Arc<SlowLog>, path: &'static str) -> Call {
        self.timer = Some(CallTimer::new(log, path));
        self
    }

    /// Audits and rate-limits the call according to `properties`.
    pub(crate) fn with_properties(
        mut self,
        audit: &Arc<Audit>,
        path: &'static str,
        properties: Properties,
    ) -> Call {
        self.audit = Some(CallAudit::new(audit, path, properties.audit, &self.remote));
        self.cost = properties.cost;
        self
    }

    /// The auditor to which the node reports this call's commands.
    pub(crate) fn auditor(&self) -> Option<Arc<dyn Auditor>> {
        Some(self.audit.as_ref()?.auditor.clone()?)
    }

    fn audit_end(&self, error: Option<&str>) -> LineNumber {
        let report = |it: &CallAudit| it.report_end(&self.remote, &|| credentials(self), error);
        self.audit.as_ref().map(report).unwrap_or_default()
    }

    /// Like [`Call::audit_end`], and then waits until the call's lines are written. Release the
    /// call's [`Permit`] first, or a slow audit log would shrink the write window.
    fn audit_end_and_wait(&self, error: Option<&Error>) -> impl Future<Output = ()> + use<'_> {
        let line = self.audit_end(error.map(Error::message));
        let audit = self.audit.as_ref().filter(|_| line != LineNumber::default());
        let counters = &self.counters;
        async move {
            if let Some(audit) = audit {
                let waiting = CancelOnDrop(counters);
                audit.written(line).await;
                waiting.disarm();
            }
        }
    }

    /// Counts this call in `counters` from now on. `trace` creates the call's trace from its
    /// metadata.
    pub(crate) fn with_counters(
        mut self,
        counters: Arc<RpcCounters>,
        trace: impl FnOnce(&Metadata) -> Option<CallTrace>,
    ) -> Call {
        self.counters = CallMetrics::start(counters, trace(&self.metadata), self.deadline);
        self
    }

    /// The metadata entry `name`, if it exists and is a valid string.
    pub(crate) fn metadata(&self, name: &str) -> Option<&str> {
        self.metadata.get_str(name)
    }

    /// The common name in the client's verified certificate, if there is one.
    pub(crate) fn client_common_name(&self) -> Option<&str> {
        self.remote.common_name.as_deref().filter(|_| matches!(self.metadata, Metadata::Http2(_)))
    }

    /// The metadata entry `name` as bytes.
    pub(crate) fn metadata_bytes(&self, name: &str) -> Option<&[u8]> {
        self.metadata.get(name)
    }

    /// Ends the call with an error.
    pub(crate) fn reject(self, status: Status) {
        self.audit_end(Some(&status.message));
        self.send_error(status);
    }

    fn send_error(self, status: Status) {
        self.counters.record_end(Some(&status));
        self.responder.reject(status);
    }

    /// Serves a unary call, using `handle` to produce the response.
    pub(crate) fn unary<Q, A, F>(self, handle: impl FnOnce(Q) -> F) -> impl Future<Output = ()>
    where
        Q: Message + Default + 'static,
        A: Message + 'static,
        F: Future<Output = Result<A, Error>>,
    {
        self.unary_chunked(|request| handle(request).map_ok(Response::Whole))
    }

    /// Like [`Call::unary`], for a response that may be large enough to be sent in chunks.
    pub(crate) async fn unary_chunked<Q, A, F>(mut self, handle: impl FnOnce(Q) -> F)
    where
        Q: Message + Default + 'static,
        A: Message + 'static,
        F: Future<Output = Result<Response<A>, Error>>,
    {
        let body = self.first_message().await;
        let size = body.as_ref().map_or(0, Bytes::len);
        let mut request: Q = match body.and_then(decode) {
            Ok(request) => request,
            Err(status) => return self.reject(status),
        };
        let session = self.session();
        let mut permit = Permit::default();
        let guard =
            self.audit.as_ref().map(|it| it.cancel_guard(&self.remote, &|| credentials(&self)));
        let waiting = CancelOnDrop(&self.counters);
        let result = {
            // The future is pinned and polled inline, because passing it to a helper function would
            // store it twice in this function's future.
            let mut work = pin!(async {
                let class = RequestClass::classify(self.cost, &mut request, size);
                permit.acquire(session.await, class).await?;
                permit.run(pin!(handle(request))).await
            });
            let mut has_waited = false;
            poll_fn(|cx| {
                // Check for cancellation before resuming the work, so that a cancelled call cannot
                // acquire a lock.
                if has_waited && self.responder.poll_cancelled(cx).is_ready() {
                    return Poll::Ready(None);
                }
                has_waited = true;
                let began = self.timer.as_ref().and_then(CallTimer::begin_work);
                let polled = work.as_mut().poll(cx);
                if let Some((timer, began)) = self.timer.as_mut().zip(began) {
                    timer.end_work(began);
                }
                match polled {
                    Poll::Ready(result) => Poll::Ready(Some(result)),
                    Poll::Pending => self.responder.poll_cancelled(cx).map(|()| None),
                }
            })
            .await
        };
        waiting.disarm();
        if let Some(mut timer) = self.timer.take() {
            timer.exclude_delay(permit.delay());
            timer.finish(&self, result.as_ref().and_then(|result| result.as_ref().ok()));
        }
        let Some(result) = result else {
            return self.counters.record_canceled();
        };
        guard.into_iter().for_each(CancelGuard::disarm);
        match &result {
            Ok(Response::Whole(response)) => permit.record_success(&|| response.encoded_len()),
            Ok(Response::Long(response)) => permit.record_success(&|| response.encoded_len()),
            Err(error) => permit.record_failure(error),
        }
        self.audit_end_and_wait(result.as_ref().err()).await;
        match result {
            Ok(Response::Whole(response)) => self.send_response(&response),
            // Boxed, so that the future of a short call stays small.
            Ok(Response::Long(response)) => Box::pin(self.send_chunked_response(response)).await,
            Err(error) => self.send_error(error.into()),
        }
    }

    /// Like [`Call::unary_chunked`], but runs `handle` in its own tracing span.
    pub(crate) fn unary_traced<Q, A, F>(
        self,
        handle: impl FnOnce(Q) -> F,
    ) -> impl Future<Output = ()>
    where
        Q: Message + Default + TracedRequest + 'static,
        A: Message + 'static,
        F: Future<Output = Result<Response<A>, Error>>,
    {
        let trace = self.counters.trace.clone();
        self.unary_chunked(async move |request| {
            let _span = trace.map(|trace| trace.work_span(&request));
            handle(request).await
        })
    }

    /// Serves a streaming call, with any number of messages in both directions. The response
    /// headers are sent immediately.
    pub(crate) fn stream<Q: Message + Default>(self) -> (RequestReceiver<Q>, ResponseSender) {
        let recorder = self.timer.as_ref().and_then(CallTimer::recorder);
        let client = recorder.map(|it| {
            Box::new(StreamClient::new(it.clone(), credentials(&self), self.remote.clone()))
        });
        let by = credentials(&self);
        let Call { messages, responder, counters, audit: audited, remote, .. } = self;
        let audit = audited.map(|call| Arc::new(StreamAudit { call, remote, by }));
        let requests =
            RequestReceiver { messages, counters: counters.clone(), message: PhantomData };
        (
            requests,
            ResponseSender {
                send: Some(responder.start_stream()),
                counters,
                client,
                audit,
                sent_bytes: 0,
            },
        )
    }

    fn send_response(self, response: &impl Message) {
        self.counters.record_end(None);
        let size = self.responder.send_response(response);
        self.counters.record_sent(size);
    }

    /// Sends a large `response` in chunks, as fast as the client reads it.
    async fn send_chunked_response(self, mut response: Box<LongResponse>) {
        let size = response.encoded_len();
        if size > MAX_RESPONSE_BYTES {
            let text = format!(
                "grpc: trying to send message larger than max ({size} vs. {MAX_RESPONSE_BYTES})"
            );
            return self.reject(Status::new(Code::ResourceExhausted, text));
        }
        let Call { responder, counters, .. } = self;
        let send = responder.start_stream();
        send.begin_message(size);
        let mut responses =
            ResponseSender { send: Some(send), counters, client: None, audit: None, sent_bytes: 0 };
        while poll_fn(|cx| responses.poll_ready(cx)).await {
            match response.next_piece() {
                Ok(Some(chunk)) => responses.send_chunk(chunk),
                Ok(None) => {
                    responses.counters.record_sent(size);
                    return responses.finish(Ok(()));
                }
                Err(error) => return responses.finish(Err(error.into())),
            }
            yield_now().await;
        }
    }

    /// Reads the request message of a unary call. As in etcd, it does not wait for the end of the
    /// request stream.
    async fn first_message(&mut self) -> Result<Bytes, Status> {
        let mut has_waited = false;
        let body = poll_fn(|cx| {
            let next = self.messages.poll_next(cx);
            has_waited |= next.is_pending();
            next
        });
        let body = body.await?.ok_or_else(missing_request_error)?;
        self.counters.record_received(body.len());
        if let Some(audited) = &mut self.audit {
            audited.request = body.clone();
        }
        if let Some(timer) = &mut self.timer {
            timer.record_request(&body, has_waited);
        }
        Ok(body)
    }
}

/// Runs `work` to completion, or returns `None` if the cancellation check `gone` becomes ready
/// first.
pub(super) async fn unless_cancelled<F: Future>(
    mut gone: impl FnMut(&mut Context<'_>) -> Poll<()>,
    work: F,
) -> Option<F::Output> {
    let mut work = pin!(work);
    poll_fn(|cx| {
        if let Poll::Ready(output) = work.as_mut().poll(cx) {
            return Poll::Ready(Some(output));
        }
        gone(cx).map(|()| None)
    })
    .await
}

pub(crate) fn missing_request_error() -> Status {
    Status::new(Code::Internal, "cardinality violation: received no request message")
}

pub(crate) fn decode<Q: Message + Default>(bytes: Bytes) -> Result<Q, Status> {
    Q::decode(bytes).map_err(|error| {
        Status::new(Code::Internal, format!("grpc: error unmarshalling request: {error}"))
    })
}

/// The client's messages in a stream.
pub(crate) struct RequestReceiver<Q> {
    messages: MessageReader,
    counters: CallMetrics,
    message: PhantomData<fn() -> Q>,
}

impl<Q: Message + Default> RequestReceiver<Q> {
    /// Polls the next message. Returns `None` once the client has closed its side of the stream.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Q, Status>>> {
        let Some(message) = ready!(self.messages.poll_next(cx)).transpose() else {
            return Poll::Ready(None);
        };
        let request = message.and_then(|message| {
            self.counters.record_received(message.len());
            // Copy the message, so that a long-lived watch key does not keep the shared read
            // buffer, with other messages, in memory.
            decode(Bytes::copy_from_slice(&message))
        });
        Poll::Ready(Some(request.inspect_err(|_| self.counters.record_receive_failure())))
    }

    /// [`RequestReceiver::poll_next`] as a future.
    pub(crate) async fn next(&mut self) -> Option<Result<Q, Status>> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Receives the next message without decoding it.
    pub(crate) async fn next_encoded(&mut self) -> Result<Option<Bytes>, Status> {
        let message = poll_fn(|cx| self.messages.poll_next(cx)).await?;
        Ok(message.inspect(|message| self.counters.record_received(message.len())))
    }

    /// Receives the single request of a server-streaming method.
    pub(crate) async fn first(&mut self) -> Result<Q, Status> {
        self.next().await.ok_or_else(missing_request_error)?
    }
}

/// Why a stream ends early.
pub(crate) enum StreamAbort {
    Failed(Status),
    /// The client has disconnected or reset the stream.
    ClientGone,
}

impl<S: Into<Status>> From<S> for StreamAbort {
    fn from(status: S) -> StreamAbort {
        StreamAbort::Failed(status.into())
    }
}

/// The server's messages in a stream. If dropped without [`ResponseSender::finish`], it resets the
/// stream.
pub(crate) struct ResponseSender {
    /// The sending side, or `None` once the stream has finished.
    send: Option<Outbound>,
    counters: CallMetrics,
    /// The stream's client, if the activity history is recorded.
    pub(crate) client: Option<Box<StreamClient>>,
    pub(crate) audit: Option<Arc<StreamAudit>>,
    pub(crate) sent_bytes: u64,
}

impl ResponseSender {
    /// Waits until the send buffer has space for another message, which applies backpressure for a
    /// slow client. Returns false if the client has disconnected.
    pub(crate) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        match &mut self.send {
            Some(send) => send.poll_ready(cx),
            None => Poll::Ready(false),
        }
    }

    /// Number of bytes buffered for the client.
    pub(crate) fn buffered(&self) -> usize {
        self.send.as_ref().map_or(0, Outbound::buffered)
    }

    /// Sends one message. If the client has disconnected, the next [`ResponseSender::poll_ready`]
    /// reports it.
    pub(crate) fn send(&mut self, message: &impl Message) {
        if let Some(send) = &mut self.send {
            let size = send.send(message);
            self.sent_bytes += size as u64;
            self.counters.record_sent(size);
        }
    }

    /// Starts a message of `size` bytes, whose content follows through
    /// [`ResponseSender::send_chunk`].
    pub(crate) fn begin_message(&mut self, size: usize) {
        if let Some(send) = &self.send {
            send.begin_message(size);
            self.sent_bytes += size as u64;
            self.counters.record_sent(size);
        }
    }

    pub(crate) fn send_chunk(&mut self, chunk: Bytes) {
        if let Some(send) = self.send.as_ref().filter(|_| !chunk.is_empty()) {
            send.send_chunk(chunk);
        }
    }

    /// Waits for buffer space, then sends `message`.
    pub(crate) async fn send_when_ready(
        &mut self,
        message: &impl Message,
    ) -> Result<(), StreamAbort> {
        poll_fn(|cx| self.poll_ready(cx))
            .await
            .then(|| self.send(message))
            .ok_or(StreamAbort::ClientGone)
    }

    /// Waits for buffer space, then sends an already encoded message.
    pub(crate) async fn send_encoded(&mut self, message: Bytes) -> Result<(), StreamAbort> {
        poll_fn(|cx| self.poll_ready(cx))
            .await
            .then(|| self.begin_message(message.len()))
            .ok_or(StreamAbort::ClientGone)?;
        self.send_chunk(message);
        Ok(())
    }

    /// Runs `work` to completion, unless the client disconnects first.
    pub(crate) async fn unless_client_gone<F: Future>(
        &mut self,
        work: F,
    ) -> Result<F::Output, StreamAbort> {
        let gone = |cx: &mut Context<'_>| match &mut self.send {
            Some(send) => send.poll_cancelled(cx),
            None => Poll::Ready(()),
        };
        unless_cancelled(gone, work).await.ok_or(StreamAbort::ClientGone)
    }

    /// Ends the stream, with OK or an error. If the client has disconnected, the call counts as
    /// cancelled.
    pub(crate) fn finish(mut self, result: Result<(), StreamAbort>) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(StreamAbort::Failed(status)) => Err(status),
            Err(StreamAbort::ClientGone) => return,
        };
        let Some(send) = self.send.take() else { return };
        if let (Some(audit), Err(status)) = (&self.audit, &result) {
            audit.report(&Operations::default, Some(&status.message));
        }
        self.counters.record_end(result.as_ref().err());
        send.finish(result);
    }
}

impl Drop for ResponseSender {
    fn drop(&mut self) {
        if self.send.is_some() {
            self.counters.record_canceled();
            self.counters.record_send_failure();
        }
    }
}
