//! The request and response halves of the HTTP/2 stream of one call.
//!
//! All calls of a connection run in the connection's task, so the connection's mutex is never
//! contended. The mutex is needed only because the task may move to its thread before its first
//! poll.

use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};

use bytes::Bytes;
use coracle_core::sync::Mutex;
use coracle_http2::{Connection, HeaderBlock, Reason, StreamClosedError, StreamKey};

/// A connection, shared by its driver and its calls.
#[derive(Clone)]
pub(super) struct SharedConnection(Arc<Mutex<Connection>>);

impl SharedConnection {
    pub(super) fn new(connection: Connection) -> SharedConnection {
        SharedConnection(Arc::new(Mutex::new(connection)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Connection> {
        self.0.lock()
    }
}

/// A request's body. If it is dropped before its end, the rest is discarded.
pub(super) struct RequestStream {
    connection: SharedConnection,
    key: StreamKey,
    has_ended: bool,
}

impl RequestStream {
    pub(super) fn new(connection: &SharedConnection, key: StreamKey) -> RequestStream {
        RequestStream { connection: connection.clone(), key, has_ended: false }
    }

    /// Polls the next chunk, which need not align with message boundaries. Its flow-control window
    /// is released immediately, because readers limit how much they consume.
    pub(super) fn poll_chunk(
        &mut self,
        cx: &Context<'_>,
    ) -> Poll<Option<Result<Bytes, StreamClosedError>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let chunk = self.connection.lock().poll_data(self.key, cx);
        self.has_ended = matches!(chunk, Poll::Ready(None | Some(Err(_))));
        chunk
    }

    /// Returns `data` to the connection until `wanted` bytes have arrived; see
    /// [`Connection::put_back`].
    pub(super) fn put_back(&mut self, data: &mut Bytes, wanted: usize) {
        self.connection.lock().put_back(self.key, data, wanted);
    }
}

impl Drop for RequestStream {
    fn drop(&mut self) {
        if !self.has_ended {
            self.connection.lock().discard_body(self.key);
        }
    }
}

/// The sending half of a stream. If it is dropped before the response is complete, the stream is
/// reset.
pub(super) struct ResponseStream {
    connection: SharedConnection,
    key: StreamKey,
    is_complete: bool,
}

impl ResponseStream {
    pub(super) fn new(connection: &SharedConnection, key: StreamKey) -> ResponseStream {
        ResponseStream { connection: connection.clone(), key, is_complete: false }
    }

    /// Ready when the client has reset the stream.
    pub(super) fn poll_cancelled(&self, cx: &Context<'_>) -> Poll<()> {
        self.connection.lock().poll_closed(self.key, cx)
    }

    /// Waits until the send buffer has space for more data. Returns false if the client has
    /// disconnected.
    pub(super) fn poll_ready(&self, cx: &Context<'_>) -> Poll<bool> {
        self.connection.lock().poll_capacity(self.key, cx).map(|ready| ready.is_ok())
    }

    /// Number of response bytes buffered for the client.
    pub(super) fn buffered(&self) -> usize {
        self.connection.lock().queued_bytes(self.key)
    }

    /// Sends a whole response; `write` appends the `length` bytes of its data.
    pub(super) fn reply(
        mut self,
        head: &HeaderBlock,
        length: usize,
        write: &dyn Fn(&mut Vec<u8>),
        trailers: &HeaderBlock,
    ) {
        self.is_complete = true;
        self.connection.lock().reply(self.key, head, length, write, trailers);
    }

    pub(super) fn send_head(&self, head: &HeaderBlock) {
        self.connection.lock().send_head(self.key, head, false);
    }

    /// Sends a headers-only response.
    pub(super) fn send_headers_only(mut self, head: &HeaderBlock) {
        self.is_complete = true;
        self.connection.lock().send_head(self.key, head, true);
    }

    /// See [`Connection::begin_message`].
    pub(super) fn begin_message(&self, header: &[u8], length: usize) {
        self.connection.lock().begin_message(self.key, header, length);
    }

    pub(super) fn is_inside_message(&self) -> bool {
        self.connection.lock().has_partial_message(self.key)
    }

    pub(super) fn reset(self, reason: Reason) {
        self.connection.lock().reset(self.key, reason);
    }

    /// Queues the `length` bytes that `write` appends.
    pub(super) fn send_with(&self, length: usize, write: &dyn Fn(&mut Vec<u8>)) {
        self.connection.lock().send_with(self.key, length, write);
    }

    /// Queues `data` without copying it; see [`Connection::send_bytes`].
    pub(super) fn send_bytes(&self, data: Bytes) {
        self.connection.lock().send_bytes(self.key, data);
    }

    /// Completes the response, with trailers if there are any.
    pub(super) fn end(mut self, trailers: Option<&HeaderBlock>) {
        self.is_complete = true;
        let mut connection = self.connection.lock();
        match trailers {
            Some(trailers) => connection.send_trailers(self.key, trailers),
            None => connection.send_data(self.key, &[], true),
        }
    }
}

impl Drop for ResponseStream {
    fn drop(&mut self) {
        if !self.is_complete {
            self.connection.lock().reset(self.key, Reason::Cancel);
        }
    }
}
