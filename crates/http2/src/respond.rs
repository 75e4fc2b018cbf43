//! The host's side of a stream: reads the request's body and writes the response.

use std::mem;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::connection::Connection;
use crate::error::{Gone, Reason};
use crate::hpack::Block;
use crate::outgoing::DATA_FRAME;
use crate::streams::{End, StreamKey, remember, wake};

/// A frame of at least this size counts as progress, also if the client's window has cut it.
const WORTHWHILE: usize = 256;
/// How many ended streams the scheduler may contain, besides one for each stream with data.
const ENDED_IN_SCHEDULER: usize = 64;
/// A stream collects further messages for the next write while it has fewer bytes than this.
const GATHERED: i64 = 128 * 1024;

impl Connection {
    /// The data that has arrived, cut anywhere; `None` at the end of the request. Taking data lets
    /// the client send more.
    pub fn poll_data(
        &mut self,
        key: StreamKey,
        cx: &Context<'_>,
    ) -> Poll<Option<Result<Bytes, Gone>>> {
        let Some(stream) = self.streams.get(key) else { return Poll::Ready(Some(Err(Gone))) };
        if stream.unread.is_enough() || (stream.has_request_ended && !stream.unread.is_empty()) {
            let (data, held) = stream.unread.take();
            self.took(key, held);
            return Poll::Ready(Some(Ok(data.into())));
        }
        if stream.has_request_ended {
            return Poll::Ready(None);
        }
        remember(&mut stream.reader, cx);
        Poll::Pending
    }

    /// Takes `data` back, which is the end of what [`Connection::poll_data`] has returned, because
    /// the host needs `wanted` bytes in one piece. Further data is appended to it as it arrives,
    /// and `poll_data` returns it when it is that long or the request has ended. Leaves `data` with
    /// the host if nothing can follow it.
    ///
    /// The windows do not limit these bytes, so the host must limit `wanted`.
    pub fn put_back(&mut self, key: StreamKey, data: &mut Bytes, wanted: usize) {
        let Some(stream) = self.streams.get(key) else { return };
        if stream.has_request_ended && stream.unread.is_empty() {
            return;
        }
        stream.unread.put_back(mem::take(data).into(), wanted);
        let released = stream.unread.release();
        self.took(key, released);
    }

    /// Discards the rest of the request's body, so that the client can go on sending.
    pub fn ignore_rest(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        stream.is_ignored = true;
        let (_, held) = stream.unread.take();
        self.took(key, held);
    }

    /// The host has taken `count` bytes of the body.
    pub(crate) fn took(&mut self, key: StreamKey, count: usize) {
        if count == 0 {
            return;
        }
        self.give_credit(count);
        let Some(stream) = self.streams.get(key) else { return };
        stream.credit += count as i64;
        if !stream.has_request_ended && stream.credit >= stream.receive_window {
            let credit = mem::take(&mut stream.credit);
            stream.receive_window += credit;
            self.outgoing.put_window_update(key.id, credit);
        }
    }

    /// Ready when the stream has ended, usually because the client has reset it.
    pub fn poll_gone(&mut self, key: StreamKey, cx: &Context<'_>) -> Poll<()> {
        let Some(stream) = self.streams.get(key) else { return Poll::Ready(()) };
        remember(&mut stream.writer, cx);
        Poll::Pending
    }

    /// Ready when all earlier data of the stream is in the output. The task is also woken if the
    /// stream ends later.
    pub fn poll_ready(&mut self, key: StreamKey, cx: &Context<'_>) -> Poll<Result<(), Gone>> {
        let Some(stream) = self.streams.get(key) else { return Poll::Ready(Err(Gone)) };
        remember(&mut stream.writer, cx);
        if stream.queue.is_empty() { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// As [`Connection::poll_ready`], but also ready while the earlier data is short and the client
    /// accepts more. So the messages that a stream has at the same time share frames and a write.
    pub fn poll_room(&mut self, key: StreamKey, cx: &Context<'_>) -> Poll<Result<(), Gone>> {
        let ready = self.poll_ready(key, cx);
        let Some(stream) = self.streams.get(key) else { return ready };
        let room = GATHERED.min(stream.send_window).min(self.outgoing.window);
        let has_room = (stream.queue.len() as i64) < room && self.backlog.lets_streams_gather();
        if has_room { Poll::Ready(Ok(())) } else { ready }
    }

    /// Bytes of the response that are not in the output yet.
    pub fn waiting(&mut self, key: StreamKey) -> usize {
        self.streams.get(key).map_or(0, |stream| stream.queue.len())
    }

    /// Sends a whole response: its head, `length` bytes of data, which `write` appends, and
    /// trailers. Does nothing if the stream has ended, and resets it if far too many responses wait
    /// for the client.
    pub fn reply(
        &mut self,
        key: StreamKey,
        head: &Block,
        length: usize,
        write: impl FnOnce(&mut Vec<u8>),
        trailers: &Block,
    ) {
        if self.backlog.drops_responses() {
            return self.reset(key, Reason::EnhanceYourCalm);
        }
        let Some(stream) = self.streams.get(key) else { return };
        stream.has_response_begun = true;
        self.outgoing.put_block(key.id, head.bytes(), false);
        if self.can_skip_queue(key, length) {
            self.outgoing.put_data_head(key.id, length, false);
            let end = self.outgoing.bytes.len() + length;
            write(&mut self.outgoing.bytes);
            // The frame's length is sent already, so its data must have this length.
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

    /// Sends the head of a response; with `ends`, it is the whole response.
    pub fn send_head(&mut self, key: StreamKey, head: &Block, ends: bool) {
        if let Some(stream) = self.streams.get(key) {
            stream.has_response_begun = true;
            self.outgoing.put_block(key.id, head.bytes(), ends);
            if ends {
                self.finish(key);
            }
        }
    }

    /// Sends a copy of `data`; with `ends`, it is the end of the response. See
    /// [`Connection::poll_ready`].
    pub fn send_data(&mut self, key: StreamKey, data: &[u8], ends: bool) {
        if !data.is_empty()
            && !ends
            && self.can_skip_queue(key, data.len())
            && let Some(stream) = self.streams.get(key)
        {
            self.outgoing.put_data_head(key.id, data.len(), false);
            self.outgoing.bytes.extend_from_slice(data);
            stream.send_window -= data.len() as i64;
            return self.nuisances.progress();
        }
        self.send_bytes(key, Bytes::copy_from_slice(data));
        if ends {
            self.end(key, End::Data);
        }
    }

    /// Adds `data` to the stream's queue without copying it. It is dropped when its last byte is in
    /// the output, or when the stream ends. Small pieces share frames. See
    /// [`Connection::poll_ready`].
    pub fn send_bytes(&mut self, key: StreamKey, data: Bytes) {
        let Some(stream) = self.streams.get(key) else { return };
        self.backlog.update(stream.queue.len(), stream.queue.len() + data.len());
        stream.message_left = stream.message_left.saturating_sub(data.len());
        stream.queue.push(data);
        self.schedule(key);
    }

    /// Sends the `header` of a message whose `length` further bytes follow in calls of
    /// [`Connection::send_bytes`].
    pub fn begin_message(&mut self, key: StreamKey, header: &[u8], length: usize) {
        self.send_data(key, header, false);
        if let Some(stream) = self.streams.get(key) {
            stream.message_left = length;
        }
    }

    /// Whether the host has begun a message and not queued all of it.
    pub fn is_inside_message(&mut self, key: StreamKey) -> bool {
        self.streams.get(key).is_some_and(|stream| stream.message_left > 0)
    }

    /// Whether data waits for the client, or a message is incomplete.
    pub fn has_unsent_data(&mut self, key: StreamKey) -> bool {
        self.waiting(key) > 0 || self.is_inside_message(key)
    }

    /// Adds a small message of `length` bytes, which `write` appends, to the stream's queue. See
    /// [`Connection::poll_room`].
    pub fn send_with(&mut self, key: StreamKey, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(stream) = self.streams.get(key) else { return };
        let before = stream.queue.len();
        stream.queue.append(length, write);
        self.backlog.update(before, stream.queue.len());
        self.schedule(key);
    }

    /// Ends the response with trailers.
    pub fn send_trailers(&mut self, key: StreamKey, trailers: &Block) {
        self.end(key, End::Trailers(trailers.bytes().to_vec()));
    }

    /// Ends the stream without a complete response, if it has not ended.
    pub fn reset(&mut self, key: StreamKey, reason: Reason) {
        if self.streams.get(key).is_some() {
            self.put_reset(key.id, reason);
        }
    }

    /// Ends the stream at once: with `head` if the response has not begun, and otherwise with
    /// `trailers`. A stream that [has unsent data](Connection::has_unsent_data) is reset instead.
    pub fn abort(&mut self, key: StreamKey, head: &Block, trailers: &Block) {
        if self.has_unsent_data(key) {
            self.reset(key, Reason::Cancel);
        } else if self.streams.get(key).is_some_and(|stream| stream.has_response_begun) {
            self.send_trailers(key, trailers);
        } else {
            self.send_head(key, head, true);
        }
    }

    /// Whether `length` bytes can go into the output now, as one frame and before no other data.
    fn can_skip_queue(&mut self, key: StreamKey, length: usize) -> bool {
        let Some(stream) = self.streams.get(key) else { return false };
        stream.queue.is_empty()
            && length <= DATA_FRAME
            && length as i64 <= stream.send_window.min(self.outgoing.window)
            && self.scheduler.len() == 0
            && self.outgoing.has_room_for_data()
    }

    /// Ends the response after the data in its queue.
    fn end(&mut self, key: StreamKey, end: End) {
        let Some(stream) = self.streams.get(key) else { return };
        if !stream.queue.is_empty() {
            stream.end = end;
            return;
        }
        match end {
            End::Open => return,
            End::Data => self.outgoing.put_data_head(key.id, 0, true),
            End::Trailers(block) => self.outgoing.put_block(key.id, &block, true),
        }
        self.finish(key);
    }

    /// Lets the stream wait for its turn, if it has data and its window is open.
    pub(crate) fn schedule(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        if stream.is_scheduled || stream.queue.is_empty() || stream.send_window <= 0 {
            return;
        }
        stream.is_scheduled = true;
        self.scheduler.push(key, stream.queue.len());
        // While the connection's window is closed, no turn removes the streams that have ended.
        if self.scheduler.len() > 2 * self.backlog.streams() + ENDED_IN_SCHEDULER {
            self.scheduler.retain(|key| self.streams.get(*key).is_some());
        }
    }

    /// Moves data to the output until it is full, or the connection's window is used up.
    pub(crate) fn send_queued(&mut self) {
        while self.outgoing.has_room_for_data()
            && self.outgoing.window > 0
            && let Some(key) =
                self.scheduler.pop(|key| self.streams.get(key).map_or(0, |it| it.queue.len()))
        {
            self.send_frame(key);
        }
    }

    /// Gives a stream its turn.
    fn send_frame(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        stream.is_scheduled = false;
        // New settings may have closed the stream's window while it waited.
        let window = stream.send_window.min(self.outgoing.window).max(0) as usize;
        let queued = stream.queue.len();
        let length = queued.min(window).min(DATA_FRAME);
        if length == 0 {
            return;
        }
        let is_last = length == queued;
        let ends = is_last && matches!(stream.end, End::Data);
        self.outgoing.put_data_head(key.id, length, ends);
        stream.queue.move_to(&mut self.outgoing.bytes, length);
        stream.send_window -= length as i64;
        self.backlog.update(queued, queued - length);
        if is_last || length >= WORTHWHILE {
            self.nuisances.progress();
        }
        if ends {
            self.finish(key);
        } else if is_last {
            wake(&mut stream.writer);
            let end = mem::take(&mut stream.end);
            self.end(key, end);
        } else {
            self.schedule(key);
        }
    }

    /// The response is complete. If the request is not, the client is asked to stop sending it
    /// (RFC 9113, 8.1).
    fn finish(&mut self, key: StreamKey) {
        self.nuisances.progress();
        match self.streams.get(key) {
            Some(stream) if !stream.has_request_ended => self.put_reset(key.id, Reason::NoError),
            _ => self.forget(key),
        }
    }
}
