//! Frames on a byte stream; the parent module describes the format.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The largest frame in bytes.
pub(super) const MAX_FRAME_BYTES: usize = coracle_core::limits::PEER_MESSAGE_BYTES;
/// The maximum frame size before the peer has identified itself with its Hello.
pub(super) const MAX_HELLO_BYTES: usize = 1024;
/// Size of a frame's header: length, request ID and kind.
const HEADER_BYTES: usize = 4 + 8 + 1;
/// Minimum size of a read.
const MIN_READ_BYTES: usize = 16 * 1024;
/// The maximum buffer space that one read reserves, whatever length the frame header declares.
const MAX_RESERVE_BYTES: usize = 1024 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameKind {
    Hello = 0,
    Request = 1,
    Response = 2,
}

/// One frame of the peer protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) id: u64,
    pub(super) kind: FrameKind,
    pub(super) payload: Bytes,
}

/// Encodes `message` as a frame; `None` if it exceeds [`MAX_FRAME_BYTES`].
pub(super) fn encode(id: u64, kind: FrameKind, message: &impl Message) -> Option<Bytes> {
    let length = HEADER_BYTES - 4 + message.encoded_len();
    if length > MAX_FRAME_BYTES {
        return None;
    }
    let mut buffer = BytesMut::with_capacity(4 + length);
    buffer.put_u32(u32::try_from(length).expect("MAX_FRAME_BYTES is far below 4 GiB"));
    buffer.put_u64(id);
    buffer.put_u8(kind as u8);
    message.encode(&mut buffer).expect("a BytesMut has room for what was just measured");
    Some(buffer.freeze())
}

/// Splits a byte stream into frames.
#[derive(Default)]
pub(super) struct FrameReader {
    buffer: BytesMut,
}

impl FrameReader {
    /// The buffered bytes of an incomplete frame.
    pub(super) fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// The next frame, of at most `limit` bytes. Cancel safe: the bytes that were read stay in the
    /// buffer.
    ///
    /// The errors `InvalidData` (malformed frame) and `UnexpectedEof` (closed by the peer) are
    /// fatal to the connection.
    pub(super) async fn next(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        limit: usize,
    ) -> io::Result<Frame> {
        loop {
            let missing = match self.take_frame(limit)? {
                Ok(frame) => return Ok(frame),
                Err(missing) => missing,
            };
            self.buffer.reserve(missing.clamp(MIN_READ_BYTES, MAX_RESERVE_BYTES));
            if stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Removes and returns the first frame in the buffer, or returns how many more bytes it needs.
    fn take_frame(&mut self, limit: usize) -> io::Result<Result<Frame, usize>> {
        let Some(length) = self.buffer.first_chunk().copied().map(u32::from_be_bytes) else {
            return Ok(Err(HEADER_BYTES));
        };
        let length = length as usize;
        if !(HEADER_BYTES - 4..=limit).contains(&length) {
            return Err(invalid_data_error(format!("a frame of {length} bytes")));
        }
        let whole = 4 + length;
        if self.buffer.len() < whole {
            return Ok(Err(whole - self.buffer.len()));
        }
        // Small frames are copied, so that a log entry does not keep a large read buffer in memory.
        // Large ones take the buffer itself.
        let mut payload = if whole < MIN_READ_BYTES {
            let copy = Bytes::copy_from_slice(&self.buffer[4..whole]);
            self.buffer.advance(whole);
            copy
        } else {
            let mut frame = self.buffer.split_to(whole);
            frame.advance(4);
            frame.freeze()
        };
        let id = payload.get_u64();
        let kind = match payload.get_u8() {
            0 => FrameKind::Hello,
            1 => FrameKind::Request,
            2 => FrameKind::Response,
            other => return Err(invalid_data_error(format!("a frame of kind {other}"))),
        };
        Ok(Ok(Frame { id, kind, payload }))
    }
}

/// The message in `payload`, or an `InvalidData` error.
pub(super) fn decode<M: Message + Default>(payload: Bytes) -> io::Result<M> {
    M::decode(payload).map_err(|error| invalid_data_error(error.to_string()))
}

pub(super) fn invalid_data_error(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use coracle_core::api::coraclepb::Status;

    use super::*;

    fn status(length: usize) -> Status {
        Status { code: 7, message: "m".repeat(length) }
    }

    #[tokio::test]
    async fn frames_are_decoded_for_any_read_chunk_size() {
        let mut bytes = Vec::new();
        let lengths = [0, 1, 100, 20_000, 300_000];
        for (id, length) in lengths.into_iter().enumerate() {
            bytes.extend(encode(id as u64, FrameKind::Request, &status(length)).unwrap());
        }
        for chunk in [1000, 7, bytes.len()] {
            let mut stream = chunked_stream(bytes.clone(), chunk);
            let mut reader = FrameReader::default();
            for (id, length) in lengths.into_iter().enumerate() {
                let frame = reader.next(&mut stream, MAX_FRAME_BYTES).await.unwrap();
                assert_eq!((frame.id, frame.kind), (id as u64, FrameKind::Request));
                assert_eq!(decode::<Status>(frame.payload).unwrap(), status(length));
            }
            let end = reader.next(&mut stream, MAX_FRAME_BYTES).await.unwrap_err();
            assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
        }
    }

    /// A stream that returns `chunk` bytes at a time.
    fn chunked_stream(bytes: Vec<u8>, chunk: usize) -> impl AsyncRead + Unpin {
        let chunks: Vec<_> = bytes
            .chunks(chunk)
            .map(|chunk| Ok::<_, io::Error>(Bytes::copy_from_slice(chunk)))
            .collect();
        tokio_util::io::StreamReader::new(tokio_stream::iter(chunks))
    }

    #[tokio::test]
    async fn invalid_frames_cause_an_error_and_no_allocation() {
        for nonsense in [
            &b"GET / HTTP/1.1\r\n"[..],
            &[0, 0, 0, 1, 9],
            &[0xff; 64],
            &[0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 77],
        ] {
            let mut stream = nonsense;
            let error =
                FrameReader::default().next(&mut stream, MAX_HELLO_BYTES).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        }
    }
}
