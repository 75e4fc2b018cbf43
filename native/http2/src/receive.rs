//! Parses the client's frames, and handles those that carry requests.
//!
//! Errors returned here are connection errors (RFC 9113, 5.4.1); a stream error only resets its
//! stream (5.4.2).

use std::mem;
use std::sync::Arc;
use std::time::Instant;

use crate::connection::{Connection, Request, ShutdownPhase};
use crate::error::Reason;
use crate::frame::{self, FrameHead, HEADER_LEN};
use crate::head::{RequestHead, are_valid_trailers};
use crate::hpack::DecodedBlock;
use crate::streams::{Stream, StreamKey, wake};
use crate::{PREFACE, flood_limiter, outgoing};

/// Limits for a fragmented header block: its number of CONTINUATION frames, and the bytes by which
/// it may exceed the maximum header list size.
const MAX_CONTINUATIONS: u32 = 100;
const MAX_BLOCK_EXCESS: usize = 16 * 1024;
/// Request header lists above this size are subject to extra limits, because a short HPACK block
/// can expand to a large list.
const LARGE_HEAD_THRESHOLD: usize = 16 * 1024;
/// The maximum total bytes by which the header lists of all open streams may exceed
/// [`LARGE_HEAD_THRESHOLD`].
const MAX_EXCESS_HEADER_BYTES: usize = 64 * 1024 * 1024;
/// Capacity of the cache of decoded request heads.
const HEAD_CACHE_CAPACITY: usize = 4;
/// The buffer for partial frames is freed after use if it has grown beyond this size.
const MAX_IDLE_CAPACITY: usize = 4096;

/// What the parser expects next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ParseStage {
    #[default]
    Preface,
    /// The first frame must be SETTINGS.
    Settings,
    Frames,
}

/// Parser state for input that is still incomplete.
#[derive(Default)]
pub(crate) struct Incoming {
    stage: ParseStage,
    /// The bytes of an incomplete frame.
    partial: Vec<u8>,
    /// A header block that continues in the next frame.
    block: Option<HeaderFragments>,
    /// A partially received DATA frame. Its payload is passed directly to its stream, because
    /// buffering the whole frame first would add a copy for large requests.
    data: Option<PartialDataFrame>,
}

#[derive(Clone, Copy)]
struct PartialDataFrame {
    /// The frame's stream; `None` if the frame was rejected.
    stream: Option<StreamKey>,
    /// Number of data bytes that have yet to arrive.
    remaining: usize,
    end_stream: bool,
}

struct HeaderFragments {
    stream: u32,
    end_stream: bool,
    bytes: Vec<u8>,
    count: u32,
}

/// A cache of recently decoded request headers, keyed by their encoded blocks. Most clients repeat
/// only a few distinct blocks.
#[derive(Default)]
pub(crate) struct HeadCache {
    heads: Vec<(Box<[u8]>, Arc<RequestHead>)>,
    /// The version of the HPACK dynamic table for which the blocks are valid.
    version: u64,
    eviction_cursor: usize,
}

/// Why a request cannot be passed to the host.
enum InvalidHead {
    Malformed,
    TooLarge,
}

impl Connection {
    /// Processes bytes from the client, which may be split anywhere. On an error, the output ends
    /// with a GOAWAY that gives the reason; the host writes it and closes the connection.
    pub fn receive(&mut self, input: &[u8], now: Instant) -> Result<(), Reason> {
        if let Some(reason) = self.failure {
            return Err(reason);
        }
        self.flood_limiter.set_time(now);
        self.reset_limiter.refill(now);
        self.read(input).inspect_err(|reason| self.fail(*reason, &[]))
    }

    fn read(&mut self, mut input: &[u8]) -> Result<(), Reason> {
        if !self.incoming.partial.is_empty() {
            let mut partial = mem::take(&mut self.incoming.partial);
            // Buffer the frame header first, because it contains the length, and then the rest of
            // the frame.
            loop {
                let length = self.frame_length(&partial)?;
                if partial.len() == length {
                    break;
                }
                let count = (length - partial.len()).min(input.len());
                partial.extend_from_slice(&input[..count]);
                input = &input[count..];
                if partial.len() < length {
                    self.incoming.partial = partial;
                    return Ok(());
                }
            }
            self.dispatch_frame(&partial)?;
            if partial.capacity() <= MAX_IDLE_CAPACITY {
                partial.clear();
                self.incoming.partial = partial;
            }
        }
        while !input.is_empty() {
            if let Some(frame) = self.incoming.data.take() {
                let (data, rest) = input.split_at(frame.remaining.min(input.len()));
                self.deliver_data(frame, data);
                input = rest;
                continue;
            }
            let length = self.frame_length(input)?;
            let Some((unit, rest)) = input.split_at_checked(length) else { break };
            self.dispatch_frame(unit)?;
            input = rest;
        }
        self.incoming.partial.extend_from_slice(input);
        Ok(())
    }

    /// The length of the frame or preface that starts with `bytes`, as far as it is known. For an
    /// unpadded DATA frame, only the header counts.
    fn frame_length(&self, bytes: &[u8]) -> Result<usize, Reason> {
        if self.incoming.stage == ParseStage::Preface {
            return Ok(PREFACE.len());
        }
        let Some(head) = bytes.first_chunk::<HEADER_LEN>() else { return Ok(HEADER_LEN) };
        let head = FrameHead::parse(*head);
        if head.length > self.config.max_frame as usize {
            return Err(Reason::FrameSizeError);
        }
        let is_plain_data = head.kind == frame::DATA && !head.has_flag(frame::PADDED);
        Ok(if is_plain_data { HEADER_LEN } else { HEADER_LEN + head.length })
    }

    /// Handles the preface or a frame, with the length from [`Connection::frame_length`].
    fn dispatch_frame(&mut self, bytes: &[u8]) -> Result<(), Reason> {
        let Some((head, payload)) = bytes.split_first_chunk::<HEADER_LEN>() else { return Ok(()) };
        let head = FrameHead::parse(*head);
        match self.incoming.stage {
            ParseStage::Preface if bytes == PREFACE => {
                self.incoming.stage = ParseStage::Settings;
                return Ok(());
            }
            ParseStage::Settings if head.kind == frame::SETTINGS && !head.has_flag(frame::ACK) => {
                self.incoming.stage = ParseStage::Frames;
            }
            ParseStage::Preface | ParseStage::Settings => return Err(Reason::ProtocolError),
            ParseStage::Frames => {}
        }
        // No other frame may come between the fragments of a header block (RFC 9113, 4.3).
        if self.incoming.block.is_some() && head.kind != frame::CONTINUATION {
            return Err(Reason::ProtocolError);
        }
        match head.kind {
            frame::DATA => self.on_data(head, payload),
            frame::HEADERS => self.on_headers(head, payload),
            frame::CONTINUATION => self.on_continuation(head, payload),
            frame::WINDOW_UPDATE => self.on_window_update(head, payload),
            frame::RST_STREAM => self.on_rst_stream(head, payload),
            frame::SETTINGS => self.on_settings(head, payload),
            frame::PING => self.on_ping(head, payload),
            frame::GOAWAY => self.on_goaway(head, payload),
            frame::PRIORITY => self.on_priority(head, payload),
            frame::PUSH_PROMISE => Err(Reason::ProtocolError),
            _ => self.flood_limiter.charge(1),
        }
    }

    fn on_headers(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        // Clients use odd stream IDs.
        if head.stream.is_multiple_of(2) {
            return Err(Reason::ProtocolError);
        }
        let mut block = strip_padding(head, payload)?;
        if head.has_flag(frame::HAS_PRIORITY) {
            block = block.get(5..).ok_or(Reason::FrameSizeError)?;
        }
        let end_stream = head.has_flag(frame::END_STREAM);
        if head.has_flag(frame::END_HEADERS) {
            return self.on_header_block(head.stream, end_stream, block);
        }
        let fragments =
            HeaderFragments { stream: head.stream, end_stream, bytes: block.to_vec(), count: 0 };
        self.incoming.block = Some(fragments);
        Ok(())
    }

    fn on_continuation(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        let Some(mut fragments) = self.incoming.block.take() else {
            return Err(Reason::ProtocolError);
        };
        if fragments.stream != head.stream {
            return Err(Reason::ProtocolError);
        }
        fragments.count += 1;
        fragments.bytes.extend_from_slice(payload);
        let max_bytes = self.config.max_header_list as usize + MAX_BLOCK_EXCESS;
        if fragments.count > MAX_CONTINUATIONS || fragments.bytes.len() > max_bytes {
            return Err(Reason::EnhanceYourCalm);
        }
        if head.has_flag(frame::END_HEADERS) {
            return self.on_header_block(fragments.stream, fragments.end_stream, &fragments.bytes);
        }
        self.incoming.block = Some(fragments);
        Ok(())
    }

    /// Handles a whole header block.
    fn on_header_block(&mut self, id: u32, end_stream: bool, block: &[u8]) -> Result<(), Reason> {
        if id > self.last_stream {
            self.last_stream = id;
            let head = self.decode_head(block)?;
            return self.open_request(id, end_stream, head);
        }
        // Always decode, because later blocks may refer to this block's fields.
        let fields = self.decode(block)?;
        let Some(key) = self.streams.find(id) else {
            // The stream ID was already used or skipped (RFC 9113, 5.1.1).
            return if self.was_reset(id) { Ok(()) } else { Err(Reason::ProtocolError) };
        };
        let has_ended = self.streams.get(key).is_none_or(|stream| stream.has_request_ended);
        match fields {
            _ if has_ended => self.stream_error(id, Reason::StreamClosed),
            DecodedBlock::HeaderFields(fields) if end_stream && are_valid_trailers(&fields) => {
                self.end_request(key)
            }
            _ => self.stream_error(id, Reason::ProtocolError),
        }
    }

    /// Decodes a header block. A block that expands far beyond its encoded size is charged to the
    /// flood limiter.
    fn decode(&mut self, block: &[u8]) -> Result<DecodedBlock, Reason> {
        let decoded = self.decoder.decode(block).ok_or(Reason::CompressionError)?;
        let size = match &decoded {
            DecodedBlock::HeaderFields(fields) => fields.size(),
            DecodedBlock::TooLarge => self.config.max_header_list as usize,
        };
        // Allow an expansion factor of two, which Huffman coding alone never exceeds.
        let growth = size.saturating_sub(2 * block.len());
        if growth > LARGE_HEAD_THRESHOLD {
            self.flood_limiter.charge((growth / LARGE_HEAD_THRESHOLD) as u32)?;
        }
        Ok(decoded)
    }

    /// Decodes the head of a request.
    fn decode_head(
        &mut self,
        block: &[u8],
    ) -> Result<Result<Arc<RequestHead>, InvalidHead>, Reason> {
        let version = self.decoder.version();
        if self.head_cache.version == version
            && let Some((_, head)) =
                self.head_cache.heads.iter().find(|(known, _)| **known == *block)
        {
            return Ok(Ok(head.clone()));
        }
        let fields = match self.decode(block)? {
            DecodedBlock::HeaderFields(fields) => fields,
            DecodedBlock::TooLarge => return Ok(Err(InvalidHead::TooLarge)),
        };
        let Some(head) = RequestHead::new(fields).map(Arc::new) else {
            return Ok(Err(InvalidHead::Malformed));
        };
        // A block that changed the table cannot be cached: it would decode differently next time.
        if self.decoder.version() == version && head.size().max(block.len()) <= LARGE_HEAD_THRESHOLD
        {
            self.head_cache.store(version, block, &head);
        }
        Ok(Ok(head))
    }

    /// Opens a stream for a new request.
    fn open_request(
        &mut self,
        id: u32,
        end_stream: bool,
        head: Result<Arc<RequestHead>, InvalidHead>,
    ) -> Result<(), Reason> {
        if self.shutdown == ShutdownPhase::Closed {
            // Ignore the request: the final GOAWAY has already told the client that it will not be
            // processed.
            self.ignore_stream(id);
            return Ok(());
        }
        let excess_header_bytes =
            head.as_ref().map_or(0, |head| head.size().saturating_sub(LARGE_HEAD_THRESHOLD));
        if self.streams.len() >= self.config.max_concurrent_streams as usize
            || self.excess_header_bytes + excess_header_bytes > MAX_EXCESS_HEADER_BYTES
        {
            self.put_reset(id, Reason::RefusedStream);
            return self.flood_limiter.charge(1);
        }
        let head = match head {
            Ok(head) if !(end_stream && head.content_length().is_some_and(|length| length > 0)) => {
                head
            }
            Ok(_) | Err(InvalidHead::Malformed) => {
                return self.stream_error(id, Reason::ProtocolError);
            }
            Err(InvalidHead::TooLarge) => {
                self.outgoing.put_block(id, outgoing::headers_too_large().bytes(), true);
                if end_stream {
                    return self.flood_limiter.charge(flood_limiter::STREAM_ERROR_COST);
                }
                return self.stream_error(id, Reason::NoError);
            }
        };
        self.excess_header_bytes += excess_header_bytes;
        let stream = Stream {
            excess_header_bytes,
            has_request_ended: end_stream,
            content_remaining: head.content_length(),
            receive_window: i64::from(self.config.stream_window),
            send_window: self.outgoing.stream_window,
            ..Stream::default()
        };
        let stream = self.streams.insert(id, stream);
        self.requests.push_back(Request { stream, head });
        Ok(())
    }

    /// Handles a padded DATA frame, or the header of an unpadded one.
    fn on_data(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        self.check_not_idle(head.stream)?;
        // Padding and data on closed streams also count against the connection's window (RFC 9113,
        // 6.9.1).
        self.receive_window -= head.length as i64;
        if self.receive_window < 0 {
            return Err(Reason::FlowControlError);
        }
        let data = strip_padding(head, payload)?;
        let length = head.length - (payload.len() - data.len());
        let stream = self.admit_data(head, length)?;
        match stream {
            Some(key) => self.consume_body(key, head.length - length),
            None => self.release_capacity(head.length),
        }
        let frame = PartialDataFrame {
            stream,
            remaining: length,
            end_stream: head.has_flag(frame::END_STREAM),
        };
        if data.len() == length {
            self.deliver_data(frame, data);
        } else {
            self.incoming.data = Some(frame);
        }
        Ok(())
    }

    /// Checks a frame with `length` bytes of data; returns its stream, unless it is rejected.
    fn admit_data(&mut self, head: FrameHead, length: usize) -> Result<Option<StreamKey>, Reason> {
        let key = self.streams.find(head.stream);
        let Some(stream) = key.and_then(|key| self.streams.get(key)) else {
            return self.on_closed_stream_frame(head.stream).map(|()| None);
        };
        let end_stream = head.has_flag(frame::END_STREAM);
        stream.receive_window -= head.length as i64;
        let remaining = match stream.content_remaining {
            Some(remaining) => remaining.checked_sub(length as u64),
            None => Some(0),
        };
        let error = if stream.has_request_ended {
            Some(Reason::StreamClosed)
        } else if stream.receive_window < 0 {
            Some(Reason::FlowControlError)
        } else if remaining.is_none_or(|remaining| end_stream && remaining > 0) {
            Some(Reason::ProtocolError)
        } else {
            None
        };
        if let Some(error) = error {
            return self.stream_error(head.stream, error).map(|()| None);
        }
        stream.content_remaining = stream.content_remaining.and(remaining);
        if length == 0 && !end_stream {
            self.flood_limiter.charge(1)?;
        }
        Ok(key)
    }

    /// Passes the next `data` of a frame to its stream.
    fn deliver_data(&mut self, frame: PartialDataFrame, data: &[u8]) {
        let remaining = frame.remaining - data.len();
        self.incoming.data = (remaining > 0).then_some(PartialDataFrame { remaining, ..frame });
        let Some(key) = frame.stream else { return };
        // The host may have ended the stream since the frame started arriving.
        let Some(stream) = self.streams.get(key) else { return self.release_capacity(data.len()) };
        stream.has_request_ended |= frame.end_stream && remaining == 0;
        let mut taken = data.len();
        if !stream.discards_body {
            stream.unread.append(data, remaining);
            taken = stream.unread.release();
        }
        if stream.has_request_ended || (remaining == 0 && stream.unread.has_enough()) {
            wake(&mut stream.reader);
        }
        self.consume_body(key, taken);
    }

    fn end_request(&mut self, key: StreamKey) -> Result<(), Reason> {
        let Some(stream) = self.streams.get(key) else { return Ok(()) };
        if stream.content_remaining.is_some_and(|remaining| remaining > 0) {
            return self.stream_error(key.id, Reason::ProtocolError);
        }
        stream.has_request_ended = true;
        wake(&mut stream.reader);
        Ok(())
    }

    /// Handles a frame for a stream that has ended.
    fn on_closed_stream_frame(&mut self, id: u32) -> Result<(), Reason> {
        match self.was_reset(id) {
            true => self.flood_limiter.charge(1),
            false => self.stream_error(id, Reason::StreamClosed),
        }
    }

    /// Whether the server recently reset the stream, in which case the client's frames may still
    /// have been in flight.
    fn was_reset(&self, id: u32) -> bool {
        // Search from the back, because late frames most likely belong to the newest streams.
        self.recently_reset.iter().rev().any(|reset| *reset == id)
    }

    /// Rejects a frame on an idle stream, which may only receive HEADERS and PRIORITY (RFC 9113,
    /// 5.1).
    pub(crate) fn check_not_idle(&self, id: u32) -> Result<(), Reason> {
        (id <= self.last_stream && !id.is_multiple_of(2)).ok_or(Reason::ProtocolError)
    }

    /// Resets a stream because of a client error.
    pub(crate) fn stream_error(&mut self, id: u32, reason: Reason) -> Result<(), Reason> {
        self.put_reset(id, reason);
        self.flood_limiter.charge(flood_limiter::STREAM_ERROR_COST)
    }

    fn on_rst_stream(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        if payload.len() != 4 {
            return Err(Reason::FrameSizeError);
        }
        self.check_not_idle(head.stream)?;
        if let Some(key) = self.streams.find(head.stream) {
            self.remove_stream(key);
            // Count the reset as progress, so that the flood limiter tolerates clients that send a
            // window update with each request, or a ping with each reset.
            self.flood_limiter.record_progress();
        }
        self.reset_limiter.charge_reset()
    }
}

impl HeadCache {
    fn store(&mut self, version: u64, block: &[u8], head: &Arc<RequestHead>) {
        if self.version != version {
            self.heads.clear();
            self.version = version;
        }
        let entry = (block.into(), head.clone());
        if self.heads.len() < HEAD_CACHE_CAPACITY {
            self.heads.push(entry);
        } else {
            self.eviction_cursor = (self.eviction_cursor + 1) % HEAD_CACHE_CAPACITY;
            self.heads[self.eviction_cursor] = entry;
        }
    }
}

/// The payload without its padding (RFC 9113, 6.1).
fn strip_padding(head: FrameHead, payload: &[u8]) -> Result<&[u8], Reason> {
    if !head.has_flag(frame::PADDED) {
        return Ok(payload);
    }
    let (padding, rest) = payload.split_first().ok_or(Reason::FrameSizeError)?;
    let length = rest.len().checked_sub(usize::from(*padding)).ok_or(Reason::ProtocolError)?;
    Ok(&rest[..length])
}
