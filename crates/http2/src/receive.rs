//! Reads the client's frames, and handles those of requests.
//!
//! Errors returned here end the whole connection (RFC 9113, 5.4.1); errors of one stream reset it
//! (5.4.2).

use std::mem;
use std::sync::Arc;
use std::time::Instant;

use crate::connection::{Connection, Leaving, Request};
use crate::error::Reason;
use crate::frame::{self, FrameHead, HEADER};
use crate::head::{Head, are_trailers};
use crate::hpack::Decoded;
use crate::streams::{Stream, StreamKey, wake};
use crate::{PREFACE, nuisances, outgoing};

/// A header block in several frames may have this many, and this many bytes more than a list of
/// headers.
const MAX_CONTINUATIONS: u32 = 100;
const BLOCK_SURPLUS: usize = 16 * 1024;
/// Heads above this size have further limits, because a short block can decode to a large head.
const ORDINARY_HEAD: usize = 16 * 1024;
/// By how much the heads of all open streams together may exceed [`ORDINARY_HEAD`].
const MAX_HEAD_EXCESS: usize = 64 * 1024 * 1024;
/// Heads that are remembered with their blocks.
const REMEMBERED_HEADS: usize = 4;
/// A larger buffer for partial frames is freed after use.
const KEEP_BYTES: usize = 4096;

/// What the next bytes are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Preface,
    /// The first frame must be SETTINGS.
    Settings,
    Frames,
}

/// The unfinished part of the input.
#[derive(Default)]
pub(crate) struct Incoming {
    stage: Stage,
    /// The beginning of a frame.
    partial: Vec<u8>,
    /// A header block that continues in the next frame.
    block: Option<Fragments>,
    /// A DATA frame whose data has not arrived completely. The data goes directly to its stream,
    /// because collecting the frame first would copy large requests once more.
    data: Option<OpenData>,
}

#[derive(Clone, Copy)]
struct OpenData {
    /// `None` if the frame was rejected.
    stream: Option<StreamKey>,
    /// Bytes that have not arrived.
    left: usize,
    ends: bool,
}

struct Fragments {
    stream: u32,
    ends: bool,
    bytes: Vec<u8>,
    count: u32,
}

/// The heads of recent requests, by their encoded blocks: most clients repeat few of them.
#[derive(Default)]
pub(crate) struct Recent {
    heads: Vec<(Box<[u8]>, Arc<Head>)>,
    /// The version of the header table for which the blocks are valid.
    version: u64,
    next: usize,
}

/// Why a request cannot be passed to the host.
enum Unfit {
    Malformed,
    TooLarge,
}

impl Connection {
    /// Reads bytes of the client, which may be cut anywhere. If it returns an error, the output
    /// ends with the reason for the client; the host writes it and closes the connection.
    pub fn receive(&mut self, input: &[u8], now: Instant) -> Result<(), Reason> {
        if let Some(reason) = self.failure {
            return Err(reason);
        }
        self.nuisances.set_time(now);
        self.cancellations.set_time(now);
        self.read(input).inspect_err(|reason| self.fail(*reason, &[]))
    }

    fn read(&mut self, mut input: &[u8]) -> Result<(), Reason> {
        if !self.incoming.partial.is_empty() {
            let mut partial = mem::take(&mut self.incoming.partial);
            // First completes the frame's header, which contains its length, and then the frame.
            loop {
                let length = self.unit_length(&partial)?;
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
            self.unit(&partial)?;
            if partial.capacity() <= KEEP_BYTES {
                partial.clear();
                self.incoming.partial = partial;
            }
        }
        while !input.is_empty() {
            if let Some(frame) = self.incoming.data.take() {
                let (data, rest) = input.split_at(frame.left.min(input.len()));
                self.data_arrived(frame, data);
                input = rest;
                continue;
            }
            let length = self.unit_length(input)?;
            let Some((unit, rest)) = input.split_at_checked(length) else { break };
            self.unit(unit)?;
            input = rest;
        }
        self.incoming.partial.extend_from_slice(input);
        Ok(())
    }

    /// The length of the frame or preface that begins with `bytes`, as far as it is known. Of a
    /// DATA frame without padding, only the header counts.
    fn unit_length(&self, bytes: &[u8]) -> Result<usize, Reason> {
        if self.incoming.stage == Stage::Preface {
            return Ok(PREFACE.len());
        }
        let Some(head) = bytes.first_chunk::<HEADER>() else { return Ok(HEADER) };
        let head = FrameHead::parse(*head);
        if head.length > self.config.max_frame as usize {
            return Err(Reason::FrameSizeError);
        }
        let is_plain_data = head.kind == frame::DATA && !head.has(frame::PADDED);
        Ok(if is_plain_data { HEADER } else { HEADER + head.length })
    }

    /// Handles the preface or a frame, with the length from [`Connection::unit_length`].
    fn unit(&mut self, bytes: &[u8]) -> Result<(), Reason> {
        let Some((head, payload)) = bytes.split_first_chunk::<HEADER>() else { return Ok(()) };
        let head = FrameHead::parse(*head);
        match self.incoming.stage {
            Stage::Preface if bytes == PREFACE => {
                self.incoming.stage = Stage::Settings;
                return Ok(());
            }
            Stage::Settings if head.kind == frame::SETTINGS && !head.has(frame::ACK) => {
                self.incoming.stage = Stage::Frames;
            }
            Stage::Preface | Stage::Settings => return Err(Reason::ProtocolError),
            Stage::Frames => {}
        }
        // Nothing may come between the parts of a header block (RFC 9113, 4.3).
        if self.incoming.block.is_some() && head.kind != frame::CONTINUATION {
            return Err(Reason::ProtocolError);
        }
        match head.kind {
            frame::DATA => self.data(head, payload),
            frame::HEADERS => self.headers(head, payload),
            frame::CONTINUATION => self.continuation(head, payload),
            frame::WINDOW_UPDATE => self.window_update(head, payload),
            frame::RST_STREAM => self.rst_stream(head, payload),
            frame::SETTINGS => self.settings(head, payload),
            frame::PING => self.ping_frame(head, payload),
            frame::GOAWAY => self.goaway(head, payload),
            frame::PRIORITY => self.priority(head, payload),
            frame::PUSH_PROMISE => Err(Reason::ProtocolError),
            _ => self.nuisances.add(1),
        }
    }

    fn headers(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        // Clients use odd numbers.
        if head.stream.is_multiple_of(2) {
            return Err(Reason::ProtocolError);
        }
        let mut block = unpadded(head, payload)?;
        if head.has(frame::HAS_PRIORITY) {
            block = block.get(5..).ok_or(Reason::FrameSizeError)?;
        }
        let ends = head.has(frame::END_STREAM);
        if head.has(frame::END_HEADERS) {
            return self.block(head.stream, ends, block);
        }
        let fragments = Fragments { stream: head.stream, ends, bytes: block.to_vec(), count: 0 };
        self.incoming.block = Some(fragments);
        Ok(())
    }

    fn continuation(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        let Some(mut fragments) = self.incoming.block.take() else {
            return Err(Reason::ProtocolError);
        };
        if fragments.stream != head.stream {
            return Err(Reason::ProtocolError);
        }
        fragments.count += 1;
        fragments.bytes.extend_from_slice(payload);
        let most = self.config.max_header_list as usize + BLOCK_SURPLUS;
        if fragments.count > MAX_CONTINUATIONS || fragments.bytes.len() > most {
            return Err(Reason::EnhanceYourCalm);
        }
        if head.has(frame::END_HEADERS) {
            return self.block(fragments.stream, fragments.ends, &fragments.bytes);
        }
        self.incoming.block = Some(fragments);
        Ok(())
    }

    /// Handles a whole header block.
    fn block(&mut self, id: u32, ends: bool, block: &[u8]) -> Result<(), Reason> {
        if id > self.last_stream {
            self.last_stream = id;
            let head = self.head(block)?;
            return self.request(id, ends, head);
        }
        // Decoded in any case, because later blocks may refer to its fields.
        let fields = self.decode(block)?;
        let Some(key) = self.streams.find(id) else {
            // A number that was used or skipped before (RFC 9113, 5.1.1).
            return if self.was_reset(id) { Ok(()) } else { Err(Reason::ProtocolError) };
        };
        let has_ended = self.streams.get(key).is_none_or(|stream| stream.has_request_ended);
        match fields {
            _ if has_ended => self.stream_error(id, Reason::StreamClosed),
            Decoded::Fields(fields) if ends && are_trailers(&fields) => self.request_ended(key),
            _ => self.stream_error(id, Reason::ProtocolError),
        }
    }

    /// Decodes a block. Fields that are far larger than their block count as a nuisance.
    fn decode(&mut self, block: &[u8]) -> Result<Decoded, Reason> {
        let decoded = self.decoder.decode(block).ok_or(Reason::CompressionError)?;
        let size = match &decoded {
            Decoded::Fields(fields) => fields.size(),
            Decoded::TooLarge => self.config.max_header_list as usize,
        };
        // Huffman codes alone never halve a text.
        let growth = size.saturating_sub(2 * block.len());
        if growth > ORDINARY_HEAD {
            self.nuisances.add((growth / ORDINARY_HEAD) as u32)?;
        }
        Ok(decoded)
    }

    /// Decodes the head of a request.
    fn head(&mut self, block: &[u8]) -> Result<Result<Arc<Head>, Unfit>, Reason> {
        let version = self.decoder.version();
        if self.recent.version == version
            && let Some((_, head)) = self.recent.heads.iter().find(|(known, _)| **known == *block)
        {
            return Ok(Ok(head.clone()));
        }
        let fields = match self.decode(block)? {
            Decoded::Fields(fields) => fields,
            Decoded::TooLarge => return Ok(Err(Unfit::TooLarge)),
        };
        let Some(head) = Head::new(fields).map(Arc::new) else { return Ok(Err(Unfit::Malformed)) };
        // A block that has changed the table means something else the next time.
        if self.decoder.version() == version && head.size().max(block.len()) <= ORDINARY_HEAD {
            self.recent.store(version, block, &head);
        }
        Ok(Ok(head))
    }

    /// Begins a request.
    fn request(
        &mut self,
        id: u32,
        ends: bool,
        head: Result<Arc<Head>, Unfit>,
    ) -> Result<(), Reason> {
        if self.leaving == Leaving::Closed {
            // The client knows that this request is not served.
            self.ignore(id);
            return Ok(());
        }
        let head_excess = head.as_ref().map_or(0, |head| head.size().saturating_sub(ORDINARY_HEAD));
        if self.streams.len() >= self.config.max_concurrent_streams as usize
            || self.head_excess + head_excess > MAX_HEAD_EXCESS
        {
            self.put_reset(id, Reason::RefusedStream);
            return self.nuisances.add(1);
        }
        let head = match head {
            Ok(head) if !(ends && head.content_length().is_some_and(|length| length > 0)) => head,
            Ok(_) | Err(Unfit::Malformed) => return self.stream_error(id, Reason::ProtocolError),
            Err(Unfit::TooLarge) => {
                self.outgoing.put_block(id, outgoing::too_large().bytes(), true);
                if ends {
                    return self.nuisances.add(nuisances::STREAM);
                }
                return self.stream_error(id, Reason::NoError);
            }
        };
        self.head_excess += head_excess;
        let stream = Stream {
            head_excess,
            has_request_ended: ends,
            content_left: head.content_length(),
            receive_window: i64::from(self.config.stream_window),
            send_window: self.outgoing.stream_window,
            ..Stream::default()
        };
        let stream = self.streams.insert(id, stream);
        self.requests.push_back(Request { stream, head });
        Ok(())
    }

    /// Handles a DATA frame with padding, or the header of one without.
    fn data(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        self.check_used(head.stream)?;
        // Padding counts as well, and so does data for streams that have ended (RFC 9113, 6.9.1).
        self.receive_window -= head.length as i64;
        if self.receive_window < 0 {
            return Err(Reason::FlowControlError);
        }
        let data = unpadded(head, payload)?;
        let length = head.length - (payload.len() - data.len());
        let stream = self.admit_data(head, length)?;
        match stream {
            Some(key) => self.took(key, head.length - length),
            None => self.give_credit(head.length),
        }
        let frame = OpenData { stream, left: length, ends: head.has(frame::END_STREAM) };
        if data.len() == length {
            self.data_arrived(frame, data);
        } else {
            self.incoming.data = Some(frame);
        }
        Ok(())
    }

    /// Checks a frame with `length` bytes of data; returns its stream, unless it is rejected.
    fn admit_data(&mut self, head: FrameHead, length: usize) -> Result<Option<StreamKey>, Reason> {
        let key = self.streams.find(head.stream);
        let Some(stream) = key.and_then(|key| self.streams.get(key)) else {
            return self.late(head.stream).map(|()| None);
        };
        let ends = head.has(frame::END_STREAM);
        stream.receive_window -= head.length as i64;
        let left = match stream.content_left {
            Some(left) => left.checked_sub(length as u64),
            None => Some(0),
        };
        let error = if stream.has_request_ended {
            Some(Reason::StreamClosed)
        } else if stream.receive_window < 0 {
            Some(Reason::FlowControlError)
        } else if left.is_none_or(|left| ends && left > 0) {
            Some(Reason::ProtocolError)
        } else {
            None
        };
        if let Some(error) = error {
            return self.stream_error(head.stream, error).map(|()| None);
        }
        stream.content_left = stream.content_left.and(left);
        if length == 0 && !ends {
            self.nuisances.add(1)?;
        }
        Ok(key)
    }

    /// Passes the next `data` of a frame to its stream.
    fn data_arrived(&mut self, frame: OpenData, data: &[u8]) {
        let left = frame.left - data.len();
        self.incoming.data = (left > 0).then_some(OpenData { left, ..frame });
        let Some(key) = frame.stream else { return };
        // The host may have ended the stream since the frame began.
        let Some(stream) = self.streams.get(key) else { return self.give_credit(data.len()) };
        stream.has_request_ended |= frame.ends && left == 0;
        let mut taken = data.len();
        if !stream.is_ignored {
            stream.unread.append(data, left);
            taken = stream.unread.release();
        }
        if stream.has_request_ended || (left == 0 && stream.unread.is_enough()) {
            wake(&mut stream.reader);
        }
        self.took(key, taken);
    }

    fn request_ended(&mut self, key: StreamKey) -> Result<(), Reason> {
        let Some(stream) = self.streams.get(key) else { return Ok(()) };
        if stream.content_left.is_some_and(|left| left > 0) {
            return self.stream_error(key.id, Reason::ProtocolError);
        }
        stream.has_request_ended = true;
        wake(&mut stream.reader);
        Ok(())
    }

    /// Handles a frame for a stream that has ended.
    fn late(&mut self, id: u32) -> Result<(), Reason> {
        match self.was_reset(id) {
            true => self.nuisances.add(1),
            false => self.stream_error(id, Reason::StreamClosed),
        }
    }

    /// Whether the server has reset the stream, so that the client may have sent frames before it
    /// knew.
    fn was_reset(&self, id: u32) -> bool {
        // Late frames are most likely for the newest streams.
        self.reset.iter().rev().any(|reset| *reset == id)
    }

    /// Streams that were never opened have only HEADERS and PRIORITY frames (RFC 9113, 5.1).
    pub(crate) fn check_used(&self, id: u32) -> Result<(), Reason> {
        match id <= self.last_stream && !id.is_multiple_of(2) {
            true => Ok(()),
            false => Err(Reason::ProtocolError),
        }
    }

    /// Resets a stream because of a mistake of the client.
    pub(crate) fn stream_error(&mut self, id: u32, reason: Reason) -> Result<(), Reason> {
        self.put_reset(id, reason);
        self.nuisances.add(nuisances::STREAM)
    }

    fn rst_stream(&mut self, head: FrameHead, payload: &[u8]) -> Result<(), Reason> {
        if payload.len() != 4 {
            return Err(Reason::FrameSizeError);
        }
        self.check_used(head.stream)?;
        if let Some(key) = self.streams.find(head.stream) {
            self.forget(key);
            // Some clients send a window update with each request, or a ping with each reset.
            self.nuisances.progress();
        }
        self.cancellations.add()
    }
}

impl Recent {
    fn store(&mut self, version: u64, block: &[u8], head: &Arc<Head>) {
        if self.version != version {
            self.heads.clear();
            self.version = version;
        }
        let entry = (block.into(), head.clone());
        if self.heads.len() < REMEMBERED_HEADS {
            self.heads.push(entry);
        } else {
            self.next = (self.next + 1) % REMEMBERED_HEADS;
            self.heads[self.next] = entry;
        }
    }
}

/// The payload without its padding (RFC 9113, 6.1).
fn unpadded(head: FrameHead, payload: &[u8]) -> Result<&[u8], Reason> {
    if !head.has(frame::PADDED) {
        return Ok(payload);
    }
    let (padding, rest) = payload.split_first().ok_or(Reason::FrameSizeError)?;
    let length = rest.len().checked_sub(usize::from(*padding)).ok_or(Reason::ProtocolError)?;
    Ok(&rest[..length])
}
