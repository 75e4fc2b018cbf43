//! In-process gRPC calls, which have no HTTP/2 stream. The JSON gateway makes such calls.
//!
//! The caller owns the call's future and polls it, so both run in one task. If the client's
//! connection closes, the future is dropped, as after a stream reset. At most one message is
//! buffered.

use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use coracle_core::error::Code;
use coracle_core::sync::Mutex;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http::HeaderMap;
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;

use super::call::{Call, Status};
use super::messages::MessageReader;
use super::metadata::Metadata;
use super::wire::{Inbound, Responder};

/// The messages of a local call, each framed as on the wire (see [`super::call::framed`]).
pub(crate) type LocalRequests = BoxStream<'static, Result<Bytes, Status>>;

/// An encoded reply, or one chunk of a large reply.
pub(crate) struct ReplyChunk {
    pub(crate) bytes: Bytes,
    /// Whether this is the last chunk of the reply.
    pub(crate) is_last: bool,
}

/// A single-slot channel that carries replies from the handler to the caller.
#[derive(Clone, Default)]
pub(super) struct Mailbox(Arc<Mutex<MailboxState>>);

#[derive(Default)]
struct MailboxState {
    message: Option<ReplyChunk>,
    /// Number of bytes of the current message that have not been sent yet.
    unsent_bytes: usize,
    /// The call's final status, which is delivered after `message`.
    final_status: Option<Result<(), Status>>,
    /// Wakes the handler when the slot is free again.
    writer_waker: Option<Waker>,
}

impl Mailbox {
    pub(super) fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if state.message.is_none() {
            return Poll::Ready(());
        }
        state.writer_waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Stores a message and returns its size. The slot must be free.
    pub(super) fn send(&self, message: &impl Message) -> usize {
        let message = Bytes::from(message.encode_to_vec());
        let size = message.len();
        self.send_chunk(message);
        size
    }

    /// Starts a message of `size` bytes, whose content follows through [`Mailbox::send_chunk`].
    pub(super) fn begin_message(&self, size: usize) {
        self.lock().unsent_bytes = size;
    }

    /// Stores a chunk of encoded bytes. The slot must be free.
    pub(super) fn send_chunk(&self, bytes: Bytes) {
        let mut state = self.lock();
        state.unsent_bytes = state.unsent_bytes.saturating_sub(bytes.len());
        state.message = Some(ReplyChunk { bytes, is_last: state.unsent_bytes == 0 });
    }

    pub(super) fn finish(&self, result: Result<(), Status>) {
        self.lock().final_status.get_or_insert(result);
    }

    fn lock(&self) -> MutexGuard<'_, MailboxState> {
        self.0.lock()
    }
}

/// The caller's side of a local call: a stream of replies, then an error if the call failed.
pub(crate) struct LocalCall {
    /// The handler's future, or `None` once it has completed.
    work: Option<BoxFuture<'static, ()>>,
    mailbox: Mailbox,
    is_finished: bool,
    /// Whether the last chunk returned was in the middle of a reply.
    is_within_reply: bool,
    /// The permit that limits the number of concurrent calls.
    permit: Option<OwnedSemaphorePermit>,
}

impl LocalCall {
    /// Holds `permit` until the call has finished.
    pub(crate) fn with_permit(mut self, permit: Option<OwnedSemaphorePermit>) -> LocalCall {
        self.permit = permit;
        self
    }

    /// Starts a call with `headers` as its metadata. `route` returns the handler's future, or the
    /// call itself with an error.
    #[allow(clippy::result_large_err)] // Same signature as `Handler::grpc`.
    pub(crate) fn start(
        headers: HeaderMap,
        requests: LocalRequests,
        max_message_bytes: usize,
        route: impl FnOnce(Call) -> Result<BoxFuture<'static, ()>, (Call, Status)>,
    ) -> LocalCall {
        let mailbox = Mailbox::default();
        let messages = MessageReader::new(Inbound::Local(requests), max_message_bytes, None);
        let responder = Responder::Local(mailbox.clone());
        let call = Call::new(Metadata::Local(headers), messages, responder, None);
        let work = match route(call) {
            Ok(work) => Some(work),
            Err((call, status)) => {
                call.reject(status);
                None
            }
        };
        LocalCall { work, mailbox, is_finished: false, is_within_reply: false, permit: None }
    }
}

impl Stream for LocalCall {
    type Item = Result<ReplyChunk, Status>;

    fn poll_next(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<ReplyChunk, Status>>> {
        // Yield to the runtime between chunks. A yield in the handler is not enough, because this
        // function polls the handler again without returning `Pending`.
        if std::mem::take(&mut self.is_within_reply) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        loop {
            {
                let mut state = self.mailbox.lock();
                if let Some(message) = state.message.take() {
                    if let Some(writer) = state.writer_waker.take() {
                        writer.wake();
                    }
                    drop(state);
                    self.is_within_reply = !message.is_last;
                    return Poll::Ready(Some(Ok(message)));
                }
                if let Some(end) = state.final_status.take() {
                    drop(state);
                    self.is_finished = true;
                    self.permit = None;
                    return Poll::Ready(end.err().map(Err));
                }
            }
            if self.is_finished {
                return Poll::Ready(None);
            }
            match self.work.as_mut().map(|work| work.as_mut().poll(cx)) {
                Some(Poll::Ready(())) => self.work = None,
                Some(Poll::Pending) => {
                    let state = self.mailbox.lock();
                    if state.message.is_none() && state.final_status.is_none() {
                        return Poll::Pending;
                    }
                }
                // The handler completed without setting a final status, so report the call as
                // cancelled.
                None => {
                    let status = Status::new(Code::Canceled, "context canceled");
                    self.mailbox.finish(Err(status));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt};

    use super::*;

    #[test]
    fn other_tasks_run_between_the_chunks_of_a_reply() {
        let mailbox = Mailbox::default();
        let mut call = LocalCall {
            work: None,
            mailbox: mailbox.clone(),
            is_finished: false,
            is_within_reply: false,
            permit: None,
        };
        mailbox.begin_message(2);
        mailbox.send_chunk("a".into());
        assert!(call.next().now_or_never().is_some());
        mailbox.send_chunk("b".into());
        assert!(call.next().now_or_never().is_none());
        assert!(call.next().now_or_never().unwrap().unwrap().unwrap().is_last);
    }
}
