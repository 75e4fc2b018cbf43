//! The host's side of a stream: reads the request's body and writes the response.

use std::mem;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::connection::Connection;
use crate::error::{Gone, Reason};
use crate::hpack::Block;
use crate::streams::{End, StreamKey, remember, wake};

/// A frame of at least this size counts as progress, also if the client's window has cut it.
const WORTHWHILE: usize = 256;

impl Connection {
    /// The data that has arrived, cut anywhere; `None` at the end of the request. Taking data lets
    /// the client send more.
    pub fn poll_data(
        &mut self,
        key: StreamKey,
        cx: &Context<'_>,
    ) -> Poll<Option<Result<Bytes, Gone>>> {
        let Some(stream) = self.streams.get(key) else { return Poll::Ready(Some(Err(Gone))) };
        if !stream.unread.is_empty() {
            let data = mem::take(&mut stream.unread);
            self.took(key, data.len());
            return Poll::Ready(Some(Ok(data.into())));
        }
        if stream.has_request_ended {
            return Poll::Ready(None);
        }
        remember(&mut stream.reader, cx);
        Poll::Pending
    }

    /// Discards the rest of the request's body, so that the client can go on sending.
    pub fn ignore_rest(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        stream.is_ignored = true;
        let unread = mem::take(&mut stream.unread).len();
        self.took(key, unread);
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

    /// Ready when the client has accepted all earlier data of the stream. The task is also woken if
    /// the stream ends later.
    pub fn poll_ready(&mut self, key: StreamKey, cx: &Context<'_>) -> Poll<Result<(), Gone>> {
        let Some(stream) = self.streams.get(key) else { return Poll::Ready(Err(Gone)) };
        remember(&mut stream.writer, cx);
        if stream.waiting.is_empty() && self.outgoing.has_room() {
            return Poll::Ready(Ok(()));
        }
        if stream.waiting.is_empty() && !mem::replace(&mut stream.is_crowded, true) {
            self.crowded.push(key);
        }
        Poll::Pending
    }

    /// Bytes of the response that the client does not accept yet.
    pub fn waiting(&mut self, key: StreamKey) -> usize {
        self.streams.get(key).map_or(0, |stream| stream.waiting.len())
    }

    /// Sends a whole response: its head, `length` bytes of data, which `write` appends, and
    /// trailers. Does nothing if the stream has ended.
    pub fn reply(
        &mut self,
        key: StreamKey,
        head: &Block,
        length: usize,
        write: impl FnOnce(&mut Vec<u8>),
        trailers: &Block,
    ) {
        let Some(stream) = self.streams.get(key) else { return };
        self.outgoing.put_block(key.id, head.bytes(), false);
        let fits = stream.send_window.min(self.outgoing.window) >= length as i64;
        if fits && length <= self.outgoing.max_frame {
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
        stream.waiting.extend_from_slice(&data);
        stream.end = End::Trailers(trailers.bytes().to_vec());
        self.send_waiting(key);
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

    /// Sends data, or keeps it until the client accepts it; see [`Connection::poll_ready`].
    pub fn send_data(&mut self, key: StreamKey, data: &[u8], ends: bool) {
        let Some(stream) = self.streams.get(key) else { return };
        let window = stream.send_window.min(self.outgoing.window).max(0) as usize;
        let fits = data.len() <= window.min(self.outgoing.max_frame);
        if fits && stream.waiting.is_empty() && !data.is_empty() && !ends {
            self.outgoing.put_data_head(key.id, data.len(), false);
            self.outgoing.bytes.extend_from_slice(data);
            stream.send_window -= data.len() as i64;
            return self.nuisances.progress();
        }
        stream.waiting.extend_from_slice(data);
        if ends {
            stream.end = End::Data;
        }
        self.send_waiting(key);
    }

    /// Ends the response with trailers.
    pub fn send_trailers(&mut self, key: StreamKey, trailers: &Block) {
        let Some(stream) = self.streams.get(key) else { return };
        stream.end = End::Trailers(trailers.bytes().to_vec());
        self.send_waiting(key);
    }

    /// Ends the stream without a complete response, if it has not ended.
    pub fn reset(&mut self, key: StreamKey, reason: Reason) {
        if self.streams.get(key).is_some() {
            self.put_reset(key.id, reason);
        }
    }

    /// Ends the stream at once: with `head` if the response has not begun, and otherwise with
    /// `trailers`. If data still waits for the client, the stream is reset instead.
    pub fn abort(&mut self, key: StreamKey, head: &Block, trailers: &Block) {
        let Some(stream) = self.streams.get(key) else { return };
        if !stream.waiting.is_empty() {
            self.reset(key, Reason::Cancel);
        } else if stream.has_response_begun {
            self.send_trailers(key, trailers);
        } else {
            self.send_head(key, head, true);
        }
    }

    /// Sends as much of the response as the client accepts.
    pub(crate) fn send_waiting(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        let mut has_ended = false;
        while !stream.waiting.is_empty() {
            let window = stream.send_window.min(self.outgoing.window).max(0) as usize;
            let length = stream.waiting.len().min(window).min(self.outgoing.max_frame);
            if length == 0 {
                if stream.send_window > 0 && !mem::replace(&mut stream.is_blocked, true) {
                    self.blocked.push_back(key);
                }
                return;
            }
            let is_last = length == stream.waiting.len();
            has_ended = is_last && matches!(stream.end, End::Data);
            self.outgoing.put_data_head(key.id, length, has_ended);
            self.outgoing.bytes.extend_from_slice(&stream.waiting.split_to(length));
            stream.send_window -= length as i64;
            if is_last || length >= WORTHWHILE {
                self.nuisances.progress();
            }
        }
        wake(&mut stream.writer);
        match mem::take(&mut stream.end) {
            End::Open => return,
            End::Data if has_ended => {}
            End::Data => self.outgoing.put_data_head(key.id, 0, true),
            End::Trailers(block) => self.outgoing.put_block(key.id, &block, true),
        }
        self.finish(key);
    }

    /// Sends data of streams that waited for the connection's window, in turn.
    pub(crate) fn send_blocked(&mut self) {
        for key in mem::take(&mut self.blocked) {
            if let Some(stream) = self.streams.get(key) {
                stream.is_blocked = false;
                self.send_waiting(key);
            }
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
