//! The host's side of a stream: reads the request's body and writes the response.

use std::mem;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::connection::Connection;
use crate::error::{Reason, StreamClosedError};
use crate::hpack::HeaderBlock;
use crate::outgoing::MAX_DATA_FRAME;
use crate::streams::{ResponseEnd, StreamKey, register_waker, wake};

/// A DATA frame of at least this size counts as progress for the flood limiter, even if the
/// client's window limited its size.
const MIN_PROGRESS_BYTES: usize = 256;
/// How many ended streams may linger in the scheduler, in addition to one for each stream with
/// data.
const MAX_STALE_SCHEDULER_ENTRIES: usize = 64;
/// A stream batches further messages for the next write while its queue is smaller than this.
const MAX_STREAM_BATCH_BYTES: i64 = 128 * 1024;

impl Connection {
    /// Returns the request data that has arrived, split anywhere, or `None` at the end of the
    /// request. Taking data reopens the client's flow-control window.
    pub fn poll_data(
        &mut self,
        key: StreamKey,
        cx: &Context<'_>,
    ) -> Poll<Option<Result<Bytes, StreamClosedError>>> {
        let Some(stream) = self.streams.get(key) else {
            return Poll::Ready(Some(Err(StreamClosedError)));
        };
        if stream.unread.has_enough() || (stream.has_request_ended && !stream.unread.is_empty()) {
            let (data, unreleased) = stream.unread.take();
            self.consume_body(key, unreleased);
            return Poll::Ready(Some(Ok(data.into())));
        }
        if stream.has_request_ended {
            return Poll::Ready(None);
        }
        register_waker(&mut stream.reader, cx);
        Poll::Pending
    }

    /// Pushes back `data`, the tail of what [`Connection::poll_data`] returned, because the host
    /// needs `wanted` contiguous bytes. Further data is appended as it arrives, and `poll_data`
    /// returns the buffer once it is that long or the request has ended. Leaves `data` with the
    /// host if no more data can follow.
    ///
    /// Flow control does not limit these bytes, so the host must limit `wanted`.
    pub fn put_back(&mut self, key: StreamKey, data: &mut Bytes, wanted: usize) {
        let Some(stream) = self.streams.get(key) else { return };
        if stream.has_request_ended && stream.unread.is_empty() {
            return;
        }
        stream.unread.put_back(mem::take(data).into(), wanted);
        let released = stream.unread.release();
        self.consume_body(key, released);
    }

    /// Discards the rest of the request's body, so that the client can keep sending.
    pub fn discard_body(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        stream.discards_body = true;
        let (_, unreleased) = stream.unread.take();
        self.consume_body(key, unreleased);
    }

    /// Returns `count` bytes of the body, which the host has consumed, to the flow-control windows.
    pub(crate) fn consume_body(&mut self, key: StreamKey, count: usize) {
        if count == 0 {
            return;
        }
        self.release_capacity(count);
        let Some(stream) = self.streams.get(key) else { return };
        stream.credit += count as i64;
        if !stream.has_request_ended && stream.credit >= stream.receive_window {
            let credit = mem::take(&mut stream.credit);
            stream.receive_window += credit;
            self.outgoing.put_window_update(key.id, credit);
        }
    }

    /// Ready when the stream has ended, usually because the client has reset it.
    pub fn poll_closed(&mut self, key: StreamKey, cx: &Context<'_>) -> Poll<()> {
        let Some(stream) = self.streams.get(key) else { return Poll::Ready(()) };
        register_waker(&mut stream.writer, cx);
        Poll::Pending
    }

    /// Ready when all earlier data of the stream is in the output. The task is also woken if the
    /// stream ends later.
    pub fn poll_ready(
        &mut self,
        key: StreamKey,
        cx: &Context<'_>,
    ) -> Poll<Result<(), StreamClosedError>> {
        let Some(stream) = self.streams.get(key) else {
            return Poll::Ready(Err(StreamClosedError));
        };
        register_waker(&mut stream.writer, cx);
        if stream.queue.is_empty() { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// Like [`Connection::poll_ready`], but also ready while little data is queued and the client's
    /// flow-control windows have capacity. Messages that are available at the same time are thus
    /// batched into shared frames and one write.
    pub fn poll_capacity(
        &mut self,
        key: StreamKey,
        cx: &Context<'_>,
    ) -> Poll<Result<(), StreamClosedError>> {
        let ready = self.poll_ready(key, cx);
        let Some(stream) = self.streams.get(key) else { return ready };
        let room = MAX_STREAM_BATCH_BYTES.min(stream.send_window).min(self.outgoing.window);
        let has_room = (stream.queue.len() as i64) < room && self.backlog.allows_batching();
        if has_room { Poll::Ready(Ok(())) } else { ready }
    }

    /// Number of response bytes that are queued and not in the output yet.
    pub fn queued_bytes(&mut self, key: StreamKey) -> usize {
        self.streams.get(key).map_or(0, |stream| stream.queue.len())
    }

    /// Sends a whole response: its head, `length` bytes of data, which `write` appends, and
    /// trailers. Does nothing if the stream has ended, and resets it if far too many responses are
    /// queued for the client.
    pub fn reply(
        &mut self,
        key: StreamKey,
        head: &HeaderBlock,
        length: usize,
        write: impl FnOnce(&mut Vec<u8>),
        trailers: &HeaderBlock,
    ) {
        if self.backlog.should_drop_responses() {
            return self.reset(key, Reason::EnhanceYourCalm);
        }
        let Some(stream) = self.streams.get(key) else { return };
        stream.has_response_started = true;
        self.outgoing.put_block(key.id, head.bytes(), false);
        if self.can_skip_queue(key, length) {
            self.outgoing.put_data_head(key.id, length, false);
            let end = self.outgoing.bytes.len() + length;
            write(&mut self.outgoing.bytes);
            // The frame header is already written, so the data must have exactly this length.
            debug_assert_eq!(self.outgoing.bytes.len(), end);
            self.outgoing.bytes.resize(end, 0);
            self.outgoing.put_block(key.id, trailers.bytes(), true);
            return self.finish(key);
        }
        let mut data = Vec::with_capacity(length);
        write(&mut data);
        self.send_bytes(key, data.into());
        self.send_trailers(key, trailers);
    }

    /// Sends the head of a response. With `end_stream`, that is the whole response.
    pub fn send_head(&mut self, key: StreamKey, head: &HeaderBlock, end_stream: bool) {
        if let Some(stream) = self.streams.get(key) {
            stream.has_response_started = true;
            self.outgoing.put_block(key.id, head.bytes(), end_stream);
            if end_stream {
                self.finish(key);
            }
        }
    }

    /// Sends a copy of `data`. With `end_stream`, that ends the response. See
    /// [`Connection::poll_ready`].
    pub fn send_data(&mut self, key: StreamKey, data: &[u8], end_stream: bool) {
        if !data.is_empty()
            && !end_stream
            && self.can_skip_queue(key, data.len())
            && let Some(stream) = self.streams.get(key)
        {
            self.outgoing.put_data_head(key.id, data.len(), false);
            self.outgoing.bytes.extend_from_slice(data);
            stream.send_window -= data.len() as i64;
            return self.flood_limiter.record_progress();
        }
        self.send_bytes(key, Bytes::copy_from_slice(data));
        if end_stream {
            self.end_response(key, ResponseEnd::Data);
        }
    }

    /// Adds `data` to the stream's queue without copying it. The buffer is released once it is
    /// fully moved to the output, or when the stream ends. Small chunks share frames. See
    /// [`Connection::poll_ready`].
    pub fn send_bytes(&mut self, key: StreamKey, data: Bytes) {
        let Some(stream) = self.streams.get(key) else { return };
        self.backlog.update(stream.queue.len(), stream.queue.len() + data.len());
        stream.message_remaining = stream.message_remaining.saturating_sub(data.len());
        stream.queue.push(data);
        self.schedule(key);
    }

    /// Sends the `header` of a message whose `length` further bytes follow in calls of
    /// [`Connection::send_bytes`].
    pub fn begin_message(&mut self, key: StreamKey, header: &[u8], length: usize) {
        self.send_data(key, header, false);
        if let Some(stream) = self.streams.get(key) {
            stream.message_remaining = length;
        }
    }

    /// Whether the host has started a message but not queued all of it.
    pub fn has_partial_message(&mut self, key: StreamKey) -> bool {
        self.streams.get(key).is_some_and(|stream| stream.message_remaining > 0)
    }

    /// Whether data is queued for the client, or a message is incomplete.
    pub fn has_unsent_data(&mut self, key: StreamKey) -> bool {
        self.queued_bytes(key) > 0 || self.has_partial_message(key)
    }

    /// Adds a small message of `length` bytes, which `write` appends, to the stream's queue. See
    /// [`Connection::poll_capacity`].
    pub fn send_with(&mut self, key: StreamKey, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(stream) = self.streams.get(key) else { return };
        let before = stream.queue.len();
        stream.queue.append(length, write);
        self.backlog.update(before, stream.queue.len());
        self.schedule(key);
    }

    /// Ends the response with trailers.
    pub fn send_trailers(&mut self, key: StreamKey, trailers: &HeaderBlock) {
        self.end_response(key, ResponseEnd::Trailers(trailers.bytes().to_vec()));
    }

    /// Ends the stream without a complete response, if it has not ended.
    pub fn reset(&mut self, key: StreamKey, reason: Reason) {
        if self.streams.get(key).is_some() {
            self.put_reset(key.id, reason);
        }
    }

    /// Ends the stream at once: with `head` if the response has not started, and otherwise with
    /// `trailers`. A stream that [has unsent data](Connection::has_unsent_data) is reset instead.
    pub fn abort(&mut self, key: StreamKey, head: &HeaderBlock, trailers: &HeaderBlock) {
        if self.has_unsent_data(key) {
            self.reset(key, Reason::Cancel);
        } else if self.streams.get(key).is_some_and(|stream| stream.has_response_started) {
            self.send_trailers(key, trailers);
        } else {
            self.send_head(key, head, true);
        }
    }

    /// Whether `length` bytes can go straight into the output, as one frame and without overtaking
    /// other data.
    fn can_skip_queue(&mut self, key: StreamKey, length: usize) -> bool {
        let Some(stream) = self.streams.get(key) else { return false };
        stream.queue.is_empty()
            && length <= MAX_DATA_FRAME
            && length as i64 <= stream.send_window.min(self.outgoing.window)
            && self.scheduler.len() == 0
            && self.outgoing.can_buffer_data()
    }

    /// Ends the response after the data in its queue.
    fn end_response(&mut self, key: StreamKey, end: ResponseEnd) {
        let Some(stream) = self.streams.get(key) else { return };
        if !stream.queue.is_empty() {
            stream.end = end;
            return;
        }
        match end {
            ResponseEnd::Open => return,
            ResponseEnd::Data => self.outgoing.put_data_head(key.id, 0, true),
            ResponseEnd::Trailers(block) => self.outgoing.put_block(key.id, &block, true),
        }
        self.finish(key);
    }

    /// Adds the stream to the scheduler, if it has data and its window is open.
    pub(crate) fn schedule(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        if stream.is_scheduled || stream.queue.is_empty() || stream.send_window <= 0 {
            return;
        }
        stream.is_scheduled = true;
        self.scheduler.push(key, stream.queue.len());
        // Purge closed streams from the scheduler. They would otherwise accumulate while the
        // connection's window is exhausted, because nothing is popped then.
        if self.scheduler.len() > 2 * self.backlog.streams() + MAX_STALE_SCHEDULER_ENTRIES {
            self.scheduler.retain(|key| self.streams.get(*key).is_some());
        }
    }

    /// Moves data to the output until it is full, or the connection's window is used up.
    pub(crate) fn send_queued(&mut self) {
        while self.outgoing.can_buffer_data()
            && self.outgoing.window > 0
            && let Some(key) =
                self.scheduler.pop(|key| self.streams.get(key).map_or(0, |it| it.queue.len()))
        {
            self.send_frame(key);
        }
    }

    /// Sends one DATA frame from the queue of a scheduled stream.
    fn send_frame(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        stream.is_scheduled = false;
        // A SETTINGS frame may have shrunk the stream's window to zero or less since the stream was
        // scheduled.
        let window = stream.send_window.min(self.outgoing.window).max(0) as usize;
        let queued = stream.queue.len();
        let length = queued.min(window).min(MAX_DATA_FRAME);
        if length == 0 {
            return;
        }
        let is_last = length == queued;
        let end_stream = is_last && matches!(stream.end, ResponseEnd::Data);
        self.outgoing.put_data_head(key.id, length, end_stream);
        stream.queue.move_to(&mut self.outgoing.bytes, length);
        stream.send_window -= length as i64;
        self.backlog.update(queued, queued - length);
        if is_last || length >= MIN_PROGRESS_BYTES {
            self.flood_limiter.record_progress();
        }
        if end_stream {
            self.finish(key);
        } else if is_last {
            wake(&mut stream.writer);
            let end = mem::take(&mut stream.end);
            self.end_response(key, end);
        } else {
            self.schedule(key);
        }
    }

    /// Closes a stream whose response is complete. If the request is not complete, tells the client
    /// to stop sending it (RFC 9113, 8.1).
    fn finish(&mut self, key: StreamKey) {
        self.flood_limiter.record_progress();
        match self.streams.get(key) {
            Some(stream) if !stream.has_request_ended => self.put_reset(key.id, Reason::NoError),
            _ => self.remove_stream(key),
        }
    }
}
