//! Submits each message of a client's call to the supervisor, which passes, holds, replaces or
//! fails it.
//!
//! ```text
//! client ──► request ──► supervisor ──► LocalCall ──► method
//! client ◄── response ◄── supervisor ◄──────┘
//! ```
//!
//! This happens inside the member, so that pings, flow control and JSON remain the member's own,
//! and stop when it is frozen.

use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use coracle_core::error::Code;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt};

use super::channel::{Answer, Channel, Failure};
use super::{Mode, Notice, SUPERVISOR};
use crate::front::call::{Abort, Call, Responses, Status, framed};
use crate::front::local::{LocalCall, LocalRequests};

/// The requests of one stream that can be deferred before the later ones wait too.
const MAX_DEFERRED: usize = 1024;

static NEXT_CALL: AtomicU64 = AtomicU64::new(0);

type Routed = Result<BoxFuture<'static, ()>, (Call, Status)>;

/// Exists only in a member of `coracle test`.
#[derive(Clone, Copy)]
pub(crate) struct Interceptor(&'static Channel);

impl Interceptor {
    pub(crate) fn of_process() -> Option<Interceptor> {
        let supervisor = SUPERVISOR.get().filter(|it| it.mode == Mode::Intercept)?;
        Some(Interceptor(&supervisor.channel))
    }

    /// Returns the work of `call`, which `route` serves as a local call. `method` is its name.
    #[allow(clippy::result_large_err)] // As `Handler::grpc`.
    pub(crate) fn wrap(
        self,
        method: &str,
        is_unary: bool,
        mut call: Call,
        route: impl FnOnce(Call) -> Routed,
    ) -> Routed {
        let mut session = Session::begin(self.0, method, &call);
        let requests = session.requests(&mut call);
        let (remote, link) = (call.remote().clone(), call.link.clone());
        let mut rejection = None;
        // The outer call has enforced the limit on sizes.
        let inner = LocalCall::begin(call.headers(), requests, usize::MAX, |inner| {
            route(inner.of(remote, link)).inspect_err(|(_, it)| rejection = Some(it.clone()))
        });
        match rejection {
            Some(status) => {
                session.ending = Err(status.clone());
                Err((call, status))
            }
            None if is_unary => Ok(session.unary(call, inner).boxed()),
            None => Ok(session.stream(call, inner).boxed()),
        }
    }
}

/// One intercepted call. Dropping it reports its end.
struct Session {
    channel: &'static Channel,
    call: u64,
    ending: Result<(), Status>,
}

impl Session {
    fn begin(channel: &'static Channel, method: &str, client: &Call) -> Session {
        let call = NEXT_CALL.fetch_add(1, Ordering::Relaxed);
        let port = client.remote().address.map_or(0, |address| address.port());
        let timeout = client.metadata("grpc-timeout").and_then(coracle_gateway::parse_timeout);
        let timeout = timeout.map(|timeout| timeout.as_micros().try_into().unwrap_or(u64::MAX));
        channel
            .tell(&Notice::Begin { call, port, method: method.to_owned(), timeout }, Bytes::new());
        Session { channel, call, ending: Err(Status::new(Code::Canceled, "context canceled")) }
    }

    /// The requests that the supervisor has passed, in their order. A client renews all its leases
    /// on one stream, so the supervisor defers a renewal instead of holding up the others.
    fn requests(&self, client: &mut Call) -> LocalRequests {
        let (channel, call) = (self.channel, self.call);
        let decided = client.take_requests().and_then(move |request| async move {
            let answer = channel.ask(&Notice::Request { call }, request.clone()).await?;
            Ok(async move {
                let answer = match answer {
                    Answer::Deferred => {
                        channel.ask(&Notice::Deferred { call }, request.clone()).await?
                    }
                    answer => answer,
                };
                Ok(framed(&passed(answer, request)))
            })
        });
        decided.try_buffer_unordered(MAX_DEFERRED).boxed()
    }

    /// The next response that the supervisor has passed; `None` after the last one.
    async fn next_response(
        &self,
        inner: &mut LocalCall,
        is_only: bool,
    ) -> Result<Option<Bytes>, Status> {
        let mut response = BytesMut::new();
        while let Some(piece) = inner.try_next().await? {
            response.extend_from_slice(&piece.bytes);
            if piece.is_last {
                // The metrics would count a call that is dropped before its end as cancelled.
                if is_only {
                    inner.try_next().await?;
                }
                let (notice, response) = (Notice::Response { call: self.call }, response.freeze());
                let answer = self.channel.ask(&notice, response.clone()).await?;
                return Ok(Some(passed(answer, response)));
            }
        }
        Ok(None)
    }

    async fn unary(mut self, mut call: Call, mut inner: LocalCall) {
        let response = {
            let (client, mut has_waited) = (&mut call, false);
            let mut work = pin!(self.next_response(&mut inner, true));
            poll_fn(move |cx| {
                // Checked before the work continues, so that a cancelled call cannot take a lock.
                if mem::replace(&mut has_waited, true) && client.poll_gone(cx).is_ready() {
                    return Poll::Ready(Ok(None));
                }
                match work.as_mut().poll(cx) {
                    Poll::Pending => client.poll_gone(cx).map(|()| Ok(None)),
                    ready => ready,
                }
            })
            .await
        };
        match response {
            Ok(Some(response)) => {
                self.ending = Ok(());
                let (_, mut responses) = call.stream::<()>();
                let sent = send(&mut responses, response).await;
                responses.finish(sent);
            }
            Err(status) => {
                self.ending = Err(status.clone());
                call.refuse(status);
            }
            Ok(None) => {}
        }
    }

    async fn stream(mut self, call: Call, mut inner: LocalCall) {
        let (_, mut responses) = call.stream::<()>();
        let relay = async {
            while let Some(response) =
                responses.unless_gone(self.next_response(&mut inner, false)).await??
            {
                send(&mut responses, response).await?;
            }
            Ok(())
        };
        let ended = relay.await;
        match &ended {
            Ok(()) => self.ending = Ok(()),
            Err(Abort::Failed(status)) => self.ending = Err(status.clone()),
            Err(Abort::Gone) => {}
        }
        responses.finish(ended);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let failure = self.ending.as_ref().err();
        let failure =
            failure.map(|it| Failure { code: it.code as u32, message: it.message.clone() });
        self.channel.tell(&Notice::End { call: self.call, failure }, Bytes::new());
    }
}

/// The message with which a call continues.
fn passed(answer: Answer, original: Bytes) -> Bytes {
    match answer {
        Answer::Payload(replacement) => replacement,
        Answer::Empty | Answer::Deferred => original,
    }
}

async fn send(responses: &mut Responses, message: Bytes) -> Result<(), Abort> {
    // An empty message has no piece that could end it.
    match message.is_empty() {
        true => responses.send_when_ready(&()).await,
        false => responses.send_encoded(message).await,
    }
}
