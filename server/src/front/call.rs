//! One gRPC call on one HTTP/2 stream: message frames, status trailers, flow control.
//!
//! It does what a gRPC library does, as far as this server needs it: prost messages, no
//! interceptors. A call then costs a small part of the processor time and memory that it would cost
//! with such a library.
//!
//! ```text
//! request   HEADERS (path, content-type)  DATA: 0 | length BE32 | message ...  END_STREAM
//! response  HEADERS (200, content-type)   DATA: 0 | length BE32 | message ...  HEADERS grpc-status
//! refusal   HEADERS (200, content-type, grpc-status, grpc-message) END_STREAM
//! ```
//!
//! A call's work stops when the client resets the stream or the deadline passes.
//! Protocol: grpc/grpc, doc/PROTOCOL-HTTP2.md.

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
use coracle_gateway::metrics::Counters;
use coracle_http2::Head;
use coracle_net::socket::Remote;
use futures_util::future::Either;
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, stream};
use http::{HeaderMap, HeaderValue};
use prost::Message;

use super::audited::{Audited, AuditedStream, CancelGuard};
use super::counters::{CancelOnDrop, Started};
use super::credentials::{credentials, token};
use super::local::{LocalRequests, Mailbox};
use super::messages::Messages;
use super::metadata::Metadata;
use super::slow::{SlowLog, Watched};
use super::stream::ResponseStream;
use super::traces::{CallTrace, Traced};
pub(crate) use super::wire::framed;
use super::wire::{Inbound, Outbound, Responder};
use crate::activity::Holder;
use crate::audit::{Audit, Operations};
use crate::callers::{Demand, Link, Pass, Session};

/// The longest message that etcd sends, and that gRPC's clients accept, in bytes.
const LONGEST_RESPONSE: usize = i32::MAX as usize;

/// The gRPC code and message of a failed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl Status {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Status {
        Status { code, message: message.into() }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        Status::new(error.code(), error.message())
    }
}

/// A call that has arrived and has no answer yet.
pub(crate) struct Call {
    metadata: Metadata,
    messages: Messages,
    respond: Responder,
    pub(super) remote: Remote,
    /// `None` in the proxy, whose calls take their turns at the members.
    pub(crate) link: Option<Arc<Link>>,
    deadline: Option<Instant>,
    counters: Started,
    watched: Option<Watched>,
    audited: Option<Audited>,
    cost: Cost,
}

impl Call {
    pub(super) fn new(
        head: Arc<Head>,
        messages: Messages,
        respond: ResponseStream,
        remote: Remote,
        link: Option<Arc<Link>>,
        deadline: Option<Instant>,
    ) -> Call {
        Call {
            metadata: Metadata::Http2(head),
            messages,
            respond: Responder::Http2(respond),
            remote,
            link,
            deadline,
            counters: Started::default(),
            watched: None,
            audited: None,
            cost: Cost::Other,
        }
    }

    /// A call from within the process; see [`super::local::LocalCall`]. It has no client
    /// certificate.
    pub(super) fn local(
        headers: HeaderMap,
        requests: LocalRequests,
        mailbox: Mailbox,
        max_message_bytes: usize,
    ) -> Call {
        Call {
            metadata: Metadata::Local(headers),
            messages: Messages::new(Inbound::Local(requests), max_message_bytes, None),
            respond: Responder::Local(mailbox),
            remote: Remote::default(),
            link: None,
            deadline: None,
            counters: Started::default(),
            watched: None,
            audited: None,
            cost: Cost::Other,
        }
    }

    /// Sets the client of a call from within the process. Its certificate gives no rights.
    pub(crate) fn of(mut self, remote: Remote, link: Option<Arc<Link>>) -> Call {
        self.remote = remote;
        self.link = link;
        self
    }

    pub(crate) fn remote(&self) -> &Remote {
        &self.remote
    }

    /// The metadata, for a local call that continues this one.
    pub(crate) fn headers(&self) -> HeaderMap {
        let header = |name: &str| {
            Some((name.parse().ok()?, HeaderValue::from_bytes(self.metadata.get(name)?).ok()?))
        };
        self.metadata.names().into_iter().filter_map(header).collect()
    }

    /// Takes the encoded requests, and leaves only the way for the response.
    pub(crate) fn take_requests(&mut self) -> impl Stream<Item = Result<Bytes, Status>> + use<> {
        let none = Messages::new(Inbound::Local(stream::empty().boxed()), 0, None);
        let mut messages = std::mem::replace(&mut self.messages, none);
        stream::poll_fn(move |cx| messages.poll_next(cx).map(Result::transpose))
    }

    /// Ready when the client has reset the call.
    pub(crate) fn poll_gone(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.respond.poll_gone(cx)
    }

    /// The caller on this call's connection.
    pub(crate) fn session(&self) -> impl Future<Output = Option<Arc<Session>>> + use<> {
        let known = self.link.as_ref().and_then(|link| link.known_session(token(self)));
        match self.link.as_ref().filter(|_| known.is_none()) {
            Some(link) => Either::Left(link.clone().identify(credentials(self)).map(Some).boxed()),
            None => Either::Right(std::future::ready(known)),
        }
    }

    /// Records this call of the method `path`, and logs it if it is unary and slow.
    pub(crate) fn watched(mut self, log: Arc<SlowLog>, path: &'static str) -> Call {
        self.watched = Some(Watched::new(log, path));
        self
    }

    /// Audits and rate-limits the call as `properties` say.
    pub(crate) fn classified(
        mut self,
        audit: &Arc<Audit>,
        path: &'static str,
        properties: Properties,
    ) -> Call {
        self.audited = Some(Audited::new(audit, path, properties.audit, &self.remote));
        self.cost = properties.cost;
        self
    }

    /// The node tells it about the commands of this call.
    pub(crate) fn auditor(&self) -> Option<Arc<dyn Auditor>> {
        Some(self.audited.as_ref()?.auditor.clone()?)
    }

    fn audit_end(&self, error: Option<&str>) {
        self.audited.iter().for_each(|it| it.ended(&self.remote, &|| credentials(self), error));
    }

    /// Counts this call in `counters` from now on; `trace` makes its trace from its metadata.
    pub(crate) fn counted(
        mut self,
        counters: Arc<Counters>,
        trace: impl FnOnce(&Metadata) -> Option<CallTrace>,
    ) -> Call {
        self.counters = Started::now(counters, trace(&self.metadata), self.deadline);
        self
    }

    /// The metadata entry `name`, if it exists and is text.
    pub(crate) fn metadata(&self, name: &str) -> Option<&str> {
        self.metadata.text(name)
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
    pub(crate) fn refuse(self, status: Status) {
        self.audit_end(Some(&status.message));
        self.counters.ended(Some(&status));
        self.respond.refuse(status);
    }

    /// Answers a unary call: `handle` makes the reply to the request.
    pub(crate) fn unary<Q, A, F>(self, handle: impl FnOnce(Q) -> F) -> impl Future<Output = ()>
    where
        Q: Message + Default + 'static,
        A: Message + 'static,
        F: Future<Output = Result<A, Error>>,
    {
        self.respond_to(|request| handle(request).map_ok(Response::Whole))
    }

    /// As [`Call::unary`], for a response that may be long.
    pub(crate) async fn respond_to<Q, A, F>(mut self, handle: impl FnOnce(Q) -> F)
    where
        Q: Message + Default + 'static,
        A: Message + 'static,
        F: Future<Output = Result<Response<A>, Error>>,
    {
        let body = self.first_message().await;
        let size = body.as_ref().map_or(0, Bytes::len);
        let mut request: Q = match body.and_then(decode) {
            Ok(request) => request,
            Err(status) => return self.refuse(status),
        };
        let session = self.session();
        let mut pass = Pass::default();
        let guard = self.audited.as_ref().map(|it| it.guard(&self.remote, &|| credentials(&self)));
        let waiting = CancelOnDrop(&self.counters);
        let result = {
            // Not passed to another function, because that would store the work twice.
            let mut work = pin!(async {
                let demand = Demand::of(self.cost, &mut request, size);
                pass.enter(session.await, demand).await?;
                pass.run(pin!(handle(request))).await
            });
            let mut has_waited = false;
            poll_fn(|cx| {
                // Checked before the work continues, so that an ended call cannot take a lock.
                if has_waited && self.respond.poll_gone(cx).is_ready() {
                    return Poll::Ready(None);
                }
                has_waited = true;
                let began = self.watched.as_ref().and_then(Watched::begin_work);
                let polled = work.as_mut().poll(cx);
                if let Some((watched, began)) = self.watched.as_mut().zip(began) {
                    watched.end_work(began);
                }
                match polled {
                    Poll::Ready(result) => Poll::Ready(Some(result)),
                    Poll::Pending => self.respond.poll_gone(cx).map(|()| None),
                }
            })
            .await
        };
        waiting.disarm();
        if let Some(mut watched) = self.watched.take() {
            watched.omit(pass.delay());
            watched.ended(&self, result.as_ref().and_then(|result| result.as_ref().ok()));
        }
        let Some(result) = result else {
            return self.counters.canceled();
        };
        guard.into_iter().for_each(CancelGuard::disarm);
        match &result {
            Ok(Response::Whole(answer)) => pass.answered(&|| answer.encoded_len()),
            Ok(Response::Long(answer)) => pass.answered(&|| answer.encoded_len()),
            Err(error) => pass.failed(error),
        }
        match result {
            Ok(Response::Whole(answer)) => self.answer(&answer),
            // Boxed, so that the future of a short call stays small.
            Ok(Response::Long(answer)) => Box::pin(self.answer_in_pieces(answer)).await,
            Err(error) => self.refuse(error.into()),
        }
    }

    /// As [`Call::respond_to`], with a span of its own for `handle`.
    pub(crate) fn traced<Q, A, F>(self, handle: impl FnOnce(Q) -> F) -> impl Future<Output = ()>
    where
        Q: Message + Default + Traced + 'static,
        A: Message + 'static,
        F: Future<Output = Result<Response<A>, Error>>,
    {
        let trace = self.counters.trace.clone();
        self.respond_to(async move |request| {
            let _span = trace.map(|trace| trace.work(&request));
            handle(request).await
        })
    }

    /// Answers a streaming call: any number of messages in both directions. The response begins at
    /// once.
    pub(crate) fn stream<Q: Message + Default>(self) -> (Requests<Q>, Responses) {
        let recorder = self.watched.as_ref().and_then(Watched::recorder);
        let holder = recorder
            .map(|it| Box::new(Holder::new(it.clone(), credentials(&self), self.remote.clone())));
        let by = credentials(&self);
        let Call { messages, respond, counters, audited, remote, .. } = self;
        let audit = audited.map(|call| Arc::new(AuditedStream { call, remote, by }));
        let requests = Requests { messages, counters: counters.clone(), message: PhantomData };
        (
            requests,
            Responses { send: Some(respond.begin()), counters, holder, audit, sent_bytes: 0 },
        )
    }

    fn answer(self, answer: &impl Message) {
        self.audit_end(None);
        self.counters.ended(None);
        let size = self.respond.answer(answer);
        self.counters.sent(size);
    }

    /// Sends `answer` as fast as the client reads it.
    async fn answer_in_pieces(self, mut answer: Box<LongResponse>) {
        let size = answer.encoded_len();
        if size > LONGEST_RESPONSE {
            let text = format!(
                "grpc: trying to send message larger than max ({size} vs. {LONGEST_RESPONSE})"
            );
            return self.refuse(Status::new(Code::ResourceExhausted, text));
        }
        let Call { respond, counters, .. } = self;
        let send = respond.begin();
        send.begin_message(size);
        let mut responses =
            Responses { send: Some(send), counters, holder: None, audit: None, sent_bytes: 0 };
        while poll_fn(|cx| responses.poll_ready(cx)).await {
            match answer.next_piece() {
                Ok(Some(piece)) => responses.send_piece(piece),
                Ok(None) => {
                    responses.counters.sent(size);
                    return responses.finish(Ok(()));
                }
                Err(error) => return responses.finish(Err(error.into())),
            }
            yield_now().await;
        }
    }

    /// The message of a unary call. As in etcd, the call does not wait for the rest of the request.
    async fn first_message(&mut self) -> Result<Bytes, Status> {
        let mut has_waited = false;
        let body = poll_fn(|cx| {
            let next = self.messages.poll_next(cx);
            has_waited |= next.is_pending();
            next
        });
        let body = body.await?.ok_or_else(no_message)?;
        self.counters.received(body.len());
        if let Some(audited) = &mut self.audited {
            audited.request = body.clone();
        }
        if let Some(watched) = &mut self.watched {
            watched.asks(&body, has_waited);
        }
        Ok(body)
    }
}

/// Runs `work` to its end; returns `None` if the client is `gone` earlier.
pub(super) async fn unless<F: Future>(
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

pub(crate) fn no_message() -> Status {
    Status::new(Code::Internal, "cardinality violation: received no request message")
}

pub(crate) fn decode<Q: Message + Default>(bytes: Bytes) -> Result<Q, Status> {
    Q::decode(bytes).map_err(|error| {
        Status::new(Code::Internal, format!("grpc: error unmarshalling request: {error}"))
    })
}

/// The client's messages in a stream.
pub(crate) struct Requests<Q> {
    messages: Messages,
    counters: Started,
    message: PhantomData<fn() -> Q>,
}

impl<Q: Message + Default> Requests<Q> {
    /// The next message; `None` once the client has finished its side.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Q, Status>>> {
        let Some(message) = ready!(self.messages.poll_next(cx)).transpose() else {
            return Poll::Ready(None);
        };
        let request = message.and_then(|message| {
            self.counters.received(message.len());
            // Copied, because a watcher's key must not keep other messages in memory.
            decode(Bytes::copy_from_slice(&message))
        });
        Poll::Ready(Some(request.inspect_err(|_| self.counters.receive_failed())))
    }

    /// [`Requests::poll_next`] as a future.
    pub(crate) async fn next(&mut self) -> Option<Result<Q, Status>> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// The next message, not decoded.
    pub(crate) async fn next_encoded(&mut self) -> Result<Option<Bytes>, Status> {
        let message = poll_fn(|cx| self.messages.poll_next(cx)).await?;
        Ok(message.inspect(|message| self.counters.received(message.len())))
    }

    /// The request of a method in which only the server streams.
    pub(crate) async fn first(&mut self) -> Result<Q, Status> {
        self.next().await.ok_or_else(no_message)?
    }
}

/// Why a stream ends early.
pub(crate) enum Abort {
    Failed(Status),
    /// The client has left.
    Gone,
}

impl<S: Into<Status>> From<S> for Abort {
    fn from(status: S) -> Abort {
        Abort::Failed(status.into())
    }
}

/// The server's messages in a stream. If dropped without [`Responses::finish`], it resets the
/// stream.
pub(crate) struct Responses {
    /// `None` once the stream is finished.
    send: Option<Outbound>,
    counters: Started,
    /// The client, if its activity is recorded.
    pub(crate) holder: Option<Box<Holder>>,
    pub(crate) audit: Option<Arc<AuditedStream>>,
    pub(crate) sent_bytes: u64,
}

impl Responses {
    /// Waits until there is room for another message, so little is buffered for a slow client.
    /// Returns false if the client is gone.
    pub(crate) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        match &mut self.send {
            Some(send) => send.poll_ready(cx),
            None => Poll::Ready(false),
        }
    }

    /// The bytes that wait for the client.
    pub(crate) fn buffered(&self) -> usize {
        self.send.as_ref().map_or(0, Outbound::buffered)
    }

    /// Sends one message. If the client is gone, the next [`Responses::poll_ready`] reports it.
    pub(crate) fn send(&mut self, message: &impl Message) {
        if let Some(send) = &mut self.send {
            let size = send.send(message);
            self.sent_bytes += size as u64;
            self.counters.sent(size);
        }
    }

    /// Begins a message of `size` bytes, which [`Responses::send_piece`] continues.
    pub(crate) fn begin_message(&mut self, size: usize) {
        if let Some(send) = &self.send {
            send.begin_message(size);
            self.sent_bytes += size as u64;
            self.counters.sent(size);
        }
    }

    pub(crate) fn send_piece(&mut self, piece: Bytes) {
        if let Some(send) = self.send.as_ref().filter(|_| !piece.is_empty()) {
            send.send_piece(piece);
        }
    }

    /// Waits for room, then sends.
    pub(crate) async fn send_when_ready(&mut self, message: &impl Message) -> Result<(), Abort> {
        poll_fn(|cx| self.poll_ready(cx)).await.then(|| self.send(message)).ok_or(Abort::Gone)
    }

    /// The same for a message that is already encoded.
    pub(crate) async fn send_encoded(&mut self, message: Bytes) -> Result<(), Abort> {
        poll_fn(|cx| self.poll_ready(cx))
            .await
            .then(|| self.begin_message(message.len()))
            .ok_or(Abort::Gone)?;
        self.send_piece(message);
        Ok(())
    }

    /// Runs `work` to its end, unless the client leaves earlier.
    pub(crate) async fn unless_gone<F: Future>(&mut self, work: F) -> Result<F::Output, Abort> {
        let gone = |cx: &mut Context<'_>| match &mut self.send {
            Some(send) => send.poll_gone(cx),
            None => Poll::Ready(()),
        };
        unless(gone, work).await.ok_or(Abort::Gone)
    }

    /// Ends the stream, with OK or an error. If the client is gone, the call counts as cancelled.
    pub(crate) fn finish(mut self, result: Result<(), Abort>) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(Abort::Failed(status)) => Err(status),
            Err(Abort::Gone) => return,
        };
        let Some(send) = self.send.take() else { return };
        if let (Some(audit), Err(status)) = (&self.audit, &result) {
            audit.report(&Operations::default, Some(&status.message));
        }
        self.counters.ended(result.as_ref().err());
        send.finish(result);
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        if self.send.is_some() {
            self.counters.canceled();
            self.counters.send_failed();
        }
    }
}
