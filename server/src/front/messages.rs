//! Splits the body of a gRPC request into its messages.

use std::mem;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use coracle_core::error::Code;

use super::call::Status;
use super::gzip::GzipDecoder;
use super::wire::{FRAME_HEADER_BYTES, Inbound};

/// Reads the encoded messages of a call from its request body.
pub(super) struct MessageReader {
    body: Inbound,
    buffer: Bytes,
    /// Maximum size of a message, both before and after decompression.
    limit: usize,
    gzip: Option<GzipDecoder>,
}

impl MessageReader {
    pub(super) fn new(body: Inbound, limit: usize, gzip: Option<GzipDecoder>) -> MessageReader {
        MessageReader { body, buffer: Bytes::new(), limit, gzip }
    }

    /// Polls the next message. Returns `None` once the client has closed its side of the stream.
    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if let Some(length) = check_length(&self.buffer, self.limit)? {
                let end = FRAME_HEADER_BYTES + length;
                if self.buffer.len() >= end {
                    return self.poll_take(cx, end).map_ok(Some);
                }
                // Let the HTTP/2 connection buffer the partial message until it is complete, so
                // that its bytes are copied only once.
                if let Inbound::Http2(stream) = &mut self.body {
                    stream.put_back(&mut self.buffer, end);
                }
            }
            match ready!(self.body.poll_chunk(cx))? {
                // Usually the chunk is a whole message, and is not copied.
                Some(chunk) if self.buffer.is_empty() => self.buffer = chunk,
                Some(chunk) => {
                    // Reuses the allocation, unless an earlier message still refers to it.
                    let mut buffer = BytesMut::from(mem::take(&mut self.buffer));
                    buffer.extend_from_slice(&chunk);
                    self.buffer = buffer.freeze();
                }
                None if self.buffer.is_empty() => return Poll::Ready(Ok(None)),
                None => return Poll::Ready(Err(Status::new(Code::Internal, "unexpected EOF"))),
            }
        }
    }

    /// Takes the buffer's first message, which ends at `end`.
    fn poll_take(&mut self, cx: &mut Context<'_>, end: usize) -> Poll<Result<Bytes, Status>> {
        Poll::Ready(match (self.buffer[0], &mut self.gzip) {
            (0, _) => {
                let mut message = self.buffer.split_to(end);
                message.advance(FRAME_HEADER_BYTES);
                Ok(message)
            }
            (1, Some(gzip)) => {
                let compressed = &self.buffer[FRAME_HEADER_BYTES..end];
                let message = ready!(gzip.poll_decompress(cx, compressed, self.limit));
                self.buffer.advance(end);
                message
            }
            (1, None) => {
                let text = "grpc: compressed flag set with identity or empty encoding";
                Err(Status::new(Code::Internal, text))
            }
            (flag, _) => {
                let text = format!("grpc: received unexpected payload format {flag}");
                Err(Status::new(Code::Internal, text))
            }
        })
    }
}

/// The length of the first message in `buffer`; `None` if its header is incomplete.
fn check_length(buffer: &[u8], limit: usize) -> Result<Option<usize>, Status> {
    let Some([_, length @ ..]) = buffer.first_chunk::<FRAME_HEADER_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if length > limit {
        let text = format!("grpc: received message larger than max ({length} vs. {limit})");
        return Err(Status::new(Code::ResourceExhausted, text));
    }
    Ok(Some(length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_length_is_checked_before_the_body() {
        assert_eq!(check_length(&[0, 0, 0], 10), Ok(None));
        assert_eq!(check_length(&[0, 0, 0, 0, 10], 10), Ok(Some(10)));
        let status = check_length(&[0, 0, 0, 0, 11], 10).unwrap_err();
        assert_eq!(status.code, Code::ResourceExhausted);
        assert_eq!(status.message, "grpc: received message larger than max (11 vs. 10)");
    }
}
