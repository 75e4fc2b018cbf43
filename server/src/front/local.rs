//! A gRPC call from within the process, without an HTTP/2 stream; the JSON gateway makes such
//! calls.
//!
//! The caller owns the call's work and polls it itself, so both run in one task. If the client's
//! connection ends, the work is dropped with it, as after a reset stream. At most one message is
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

/// The messages of a local call, each framed as on the wire (see [`super::call::framed`]).
pub(crate) type LocalRequests = BoxStream<'static, Result<Bytes, Status>>;

/// An encoded reply, or a part of a long one.
pub(crate) struct Piece {
    pub(crate) bytes: Bytes,
    /// Whether the reply ends with it.
    pub(crate) is_last: bool,
}

/// Carries the replies from the work to the caller.
#[derive(Clone, Default)]
pub(super) struct Mailbox(Arc<Mutex<Letters>>);

#[derive(Default)]
struct Letters {
    message: Option<Piece>,
    /// The bytes that the current message still lacks.
    unsent: usize,
    /// How the call has ended; comes after `message`.
    end: Option<Result<(), Status>>,
    /// Wakes the work, which waits for room.
    writer: Option<Waker>,
}

impl Mailbox {
    pub(super) fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut letters = self.lock();
        if letters.message.is_none() {
            return Poll::Ready(());
        }
        letters.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Stores a message, for which there must be room; returns its size.
    pub(super) fn send(&self, message: &impl Message) -> usize {
        let message = Bytes::from(message.encode_to_vec());
        let size = message.len();
        self.put(message);
        size
    }

    /// Begins a message of `size` bytes, which [`Mailbox::put`] continues.
    pub(super) fn begin_message(&self, size: usize) {
        self.lock().unsent = size;
    }

    /// Stores encoded bytes, for which there must be room.
    pub(super) fn put(&self, bytes: Bytes) {
        let mut letters = self.lock();
        letters.unsent = letters.unsent.saturating_sub(bytes.len());
        letters.message = Some(Piece { bytes, is_last: letters.unsent == 0 });
    }

    pub(super) fn end(&self, result: Result<(), Status>) {
        self.lock().end.get_or_insert(result);
    }

    fn lock(&self) -> MutexGuard<'_, Letters> {
        self.0.lock()
    }
}

/// The caller's side of a local call: a stream of replies, then an error if the call failed.
pub(crate) struct LocalCall {
    /// `None` once the work has ended.
    work: Option<BoxFuture<'static, ()>>,
    mailbox: Mailbox,
    ended: bool,
    /// Whether the last piece was not the end of its reply.
    is_within_reply: bool,
    /// The permit that limits calls at the same time.
    turn: Option<OwnedSemaphorePermit>,
}

impl LocalCall {
    /// Keeps `turn` until the call has ended.
    pub(crate) fn with_turn(mut self, turn: Option<OwnedSemaphorePermit>) -> LocalCall {
        self.turn = turn;
        self
    }

    /// Starts a call with `headers` as its metadata. `route` returns the call's work, or the call
    /// itself with an error.
    #[allow(clippy::result_large_err)] // As `Handler::grpc`.
    pub(crate) fn begin(
        headers: HeaderMap,
        requests: LocalRequests,
        max_message_bytes: usize,
        route: impl FnOnce(Call) -> Result<BoxFuture<'static, ()>, (Call, Status)>,
    ) -> LocalCall {
        let mailbox = Mailbox::default();
        let call = Call::local(headers, requests, mailbox.clone(), max_message_bytes);
        let work = match route(call) {
            Ok(work) => Some(work),
            Err((call, status)) => {
                call.refuse(status);
                None
            }
        };
        LocalCall { work, mailbox, ended: false, is_within_reply: false, turn: None }
    }
}

impl Stream for LocalCall {
    type Item = Result<Piece, Status>;

    fn poll_next(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Piece, Status>>> {
        // The work's own pause between two pieces does not reach the caller's task.
        if std::mem::take(&mut self.is_within_reply) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        loop {
            {
                let mut letters = self.mailbox.lock();
                if let Some(message) = letters.message.take() {
                    if let Some(writer) = letters.writer.take() {
                        writer.wake();
                    }
                    drop(letters);
                    self.is_within_reply = !message.is_last;
                    return Poll::Ready(Some(Ok(message)));
                }
                if let Some(end) = letters.end.take() {
                    drop(letters);
                    self.ended = true;
                    self.turn = None;
                    return Poll::Ready(end.err().map(Err));
                }
            }
            if self.ended {
                return Poll::Ready(None);
            }
            match self.work.as_mut().map(|work| work.as_mut().poll(cx)) {
                Some(Poll::Ready(())) => self.work = None,
                Some(Poll::Pending) => {
                    let letters = self.mailbox.lock();
                    if letters.message.is_none() && letters.end.is_none() {
                        return Poll::Pending;
                    }
                }
                // If the work ended without a result, it was cancelled.
                None => {
                    let status = Status::new(Code::Canceled, "context canceled");
                    self.mailbox.end(Err(status));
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
    fn other_tasks_run_between_the_pieces_of_a_reply() {
        let mailbox = Mailbox::default();
        let mut call = LocalCall {
            work: None,
            mailbox: mailbox.clone(),
            ended: false,
            is_within_reply: false,
            turn: None,
        };
        mailbox.begin_message(2);
        mailbox.put("a".into());
        assert!(call.next().now_or_never().is_some());
        mailbox.put("b".into());
        assert!(call.next().now_or_never().is_none());
        assert!(call.next().now_or_never().unwrap().unwrap().unwrap().is_last);
    }
}
