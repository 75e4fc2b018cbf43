//! Submits each message of a client's call to the supervisor, which passes, holds, replaces or
//! fails it.
//!
//! ```text
//! client ──► request ──► supervisor ──► LocalCall ──► method
//! client ◄── response ◄── supervisor ◄──────┘
//! ```
//!
//! Interception happens inside the member, so that the member still handles pings, flow control and
//! JSON itself, and they stop when it is frozen.

use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use coracle_core::error::Code;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt};

use super::channel::{Channel, ReplyBody, RpcFailure};
use super::{Notice, SUPERVISOR, is_under_test, leader_term};
use crate::front::call::{Call, ResponseSender, Status, StreamAbort, framed};
use crate::front::local::{LocalCall, LocalRequests};

/// How many requests of one stream can be deferred before later requests have to wait too.
const MAX_DEFERRED_REQUESTS: usize = 1024;

static NEXT_CALL_ID: AtomicU64 = AtomicU64::new(0);

type RouteResult = Result<BoxFuture<'static, ()>, (Call, Status)>;

/// Routes client calls through the supervisor. Exists only in a member started by `coracle test`.
#[derive(Clone, Copy)]
pub(crate) struct Interceptor(&'static Channel);

impl Interceptor {
    pub(crate) fn for_process() -> Option<Interceptor> {
        let supervisor = SUPERVISOR.get().filter(|_| is_under_test())?;
        Some(Interceptor(&supervisor.channel))
    }

    /// Returns the future that serves `call` through the supervisor; `route` dispatches the inner,
    /// local call. `method` is the RPC's name.
    #[allow(clippy::result_large_err)] // The same result type as `Handler::grpc`.
    pub(crate) fn wrap(
        self,
        method: &str,
        is_unary: bool,
        mut call: Call,
        route: impl FnOnce(Call) -> RouteResult,
    ) -> RouteResult {
        let mut intercepted = InterceptedCall::begin(self.0, method, &call);
        let requests = intercepted.released_requests(&mut call);
        let (remote, link) = (call.remote().clone(), call.client_connection.clone());
        let mut rejection = None;
        // The outer call has already enforced the message size limit.
        let inner = LocalCall::start(call.headers(), requests, usize::MAX, |inner| {
            route(inner.with_client(remote, link))
                .inspect_err(|(_, it)| rejection = Some(it.clone()))
        });
        match rejection {
            Some(status) => {
                intercepted.final_status = Err(status.clone());
                Err((call, status))
            }
            None if is_unary => Ok(intercepted.serve_unary(call, inner).boxed()),
            None => Ok(intercepted.serve_stream(call, inner).boxed()),
        }
    }
}

/// One intercepted call. Dropping it tells the supervisor that the call has ended.
struct InterceptedCall {
    channel: &'static Channel,
    call: u64,
    final_status: Result<(), Status>,
}

impl InterceptedCall {
    fn begin(channel: &'static Channel, method: &str, client: &Call) -> InterceptedCall {
        let call = NEXT_CALL_ID.fetch_add(1, Ordering::Relaxed);
        let port = client.remote().address.map_or(0, |address| address.port());
        let timeout = client.metadata("grpc-timeout").and_then(coracle_gateway::parse_timeout);
        let timeout = timeout.map(|timeout| timeout.as_micros().try_into().unwrap_or(u64::MAX));
        channel.notify(
            &Notice::Begin {
                call,
                port,
                method: method.to_owned(),
                timeout,
                leader_term: leader_term(),
            },
            Bytes::new(),
        );
        InterceptedCall {
            channel,
            call,
            final_status: Err(Status::new(Code::Canceled, "context canceled")),
        }
    }

    /// The client's requests, in the order in which the supervisor releases them. A client renews
    /// all its leases on one stream, so the supervisor defers a keep-alive to avoid head-of-line
    /// blocking.
    fn released_requests(&self, client: &mut Call) -> LocalRequests {
        let (channel, call) = (self.channel, self.call);
        let decided = client.take_requests().and_then(move |request| async move {
            let reply = channel.request(&Notice::Request { call }, request.clone()).await?;
            Ok(async move {
                let reply = match reply {
                    ReplyBody::Deferred => {
                        channel.request(&Notice::Deferred { call }, request.clone()).await?
                    }
                    reply => reply,
                };
                Ok(framed(&message_to_deliver(reply, request)))
            })
        });
        decided.try_buffer_unordered(MAX_DEFERRED_REQUESTS).boxed()
    }

    /// The next response that the supervisor has released; `None` after the last one.
    async fn next_response(
        &self,
        inner: &mut LocalCall,
        is_unary: bool,
    ) -> Result<Option<Bytes>, Status> {
        let mut response = BytesMut::new();
        while let Some(piece) = inner.try_next().await? {
            response.extend_from_slice(&piece.bytes);
            if piece.is_last {
                // Drain a unary call: the metrics would count a call that is dropped early as
                // cancelled.
                if is_unary {
                    inner.try_next().await?;
                }
                let (notice, response) = (Notice::Response { call: self.call }, response.freeze());
                let reply = self.channel.request(&notice, response.clone()).await?;
                return Ok(Some(message_to_deliver(reply, response)));
            }
        }
        Ok(None)
    }

    async fn serve_unary(mut self, mut call: Call, mut inner: LocalCall) {
        let response = {
            let (client, mut has_waited) = (&mut call, false);
            let mut work = pin!(self.next_response(&mut inner, true));
            poll_fn(move |cx| {
                // Check for cancellation before polling the inner call, so that a cancelled `Lock`
                // call cannot acquire its lock.
                if mem::replace(&mut has_waited, true) && client.poll_cancelled(cx).is_ready() {
                    return Poll::Ready(Ok(None));
                }
                match work.as_mut().poll(cx) {
                    Poll::Pending => client.poll_cancelled(cx).map(|()| Ok(None)),
                    ready => ready,
                }
            })
            .await
        };
        match response {
            Ok(Some(response)) => {
                self.final_status = Ok(());
                let (_, mut responses) = call.stream::<()>();
                let sent = send(&mut responses, response).await;
                responses.finish(sent);
            }
            Err(status) => {
                self.final_status = Err(status.clone());
                call.reject(status);
            }
            Ok(None) => {}
        }
    }

    async fn serve_stream(mut self, call: Call, mut inner: LocalCall) {
        let (_, mut responses) = call.stream::<()>();
        let relay = async {
            while let Some(response) =
                responses.unless_client_gone(self.next_response(&mut inner, false)).await??
            {
                send(&mut responses, response).await?;
            }
            Ok(())
        };
        let ended = relay.await;
        match &ended {
            Ok(()) => self.final_status = Ok(()),
            Err(StreamAbort::Failed(status)) => self.final_status = Err(status.clone()),
            Err(StreamAbort::ClientGone) => {}
        }
        responses.finish(ended);
    }
}

impl Drop for InterceptedCall {
    fn drop(&mut self) {
        let failure = self.final_status.as_ref().err();
        let failure =
            failure.map(|it| RpcFailure { code: it.code as u32, message: it.message.clone() });
        self.channel.notify(&Notice::End { call: self.call, failure }, Bytes::new());
    }
}

/// The message to deliver: the supervisor's replacement, or else `original`.
fn message_to_deliver(reply: ReplyBody, original: Bytes) -> Bytes {
    match reply {
        ReplyBody::Payload(replacement) => replacement,
        ReplyBody::Empty | ReplyBody::Deferred => original,
    }
}

async fn send(responses: &mut ResponseSender, message: Bytes) -> Result<(), StreamAbort> {
    // An empty message has no encoded chunk that could mark its end, so send it as `()`.
    match message.is_empty() {
        true => responses.send_when_ready(&()).await,
        false => responses.send_encoded(message).await,
    }
}
