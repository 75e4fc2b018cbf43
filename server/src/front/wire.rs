//! The transports for a call's messages: an HTTP/2 stream, or an in-process mailbox.

use std::sync::LazyLock;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use coracle_core::error::Code;
use coracle_http2::{HeaderBlock, Reason};
use futures_util::StreamExt;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use prost::Message;

use super::call::Status;
use super::chunked_buffer::ChunkedBuffer;
use super::local::{LocalRequests, Mailbox};
use super::stream::{RequestStream, ResponseStream};

pub(super) static RESPONSE_HEADERS: LazyLock<HeaderBlock> =
    LazyLock::new(|| HeaderBlock::with_status(200).with("content-type", b"application/grpc"));
static OK_TRAILERS: LazyLock<HeaderBlock> =
    LazyLock::new(|| HeaderBlock::new().with("grpc-status", b"0"));
/// Size of the header before each message: the compression flag and the length.
pub(super) const FRAME_HEADER_BYTES: usize = 5;
/// A streamed message of at least this size is queued without copying its values.
const LARGE_MESSAGE_BYTES: usize = 16 * 1024;

/// The source of a call's requests, each with its frame header.
pub(super) enum Inbound {
    Http2(RequestStream),
    Local(LocalRequests),
}

impl Inbound {
    /// Polls the next chunk, which need not align with message boundaries.
    pub(super) fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, Status>> {
        match self {
            Inbound::Http2(stream) => {
                let chunk = ready!(stream.poll_chunk(cx)).transpose();
                Poll::Ready(chunk.map_err(|_| Status::new(Code::Canceled, "context canceled")))
            }
            Inbound::Local(requests) => requests.poll_next_unpin(cx).map(Option::transpose),
        }
    }
}

/// The sending half of a call whose response has not started yet.
pub(super) enum Responder {
    Http2(ResponseStream),
    Local(Mailbox),
}

impl Responder {
    /// Ends the call with an error.
    pub(super) fn reject(self, status: Status) {
        match self {
            Responder::Http2(stream) => {
                stream.send_headers_only(&with_status(RESPONSE_HEADERS.clone(), &status))
            }
            Responder::Local(mailbox) => mailbox.finish(Err(status)),
        }
    }

    /// Completes the call with a single message, and returns the message's size.
    pub(super) fn send_response(self, response: &impl Message) -> usize {
        match self {
            Responder::Http2(stream) => {
                let size = response.encoded_len();
                let write = |output: &mut Vec<u8>| put_frame(output, response, size);
                stream.reply(&RESPONSE_HEADERS, FRAME_HEADER_BYTES + size, &write, &OK_TRAILERS);
                size
            }
            Responder::Local(mailbox) => {
                let size = mailbox.send(response);
                mailbox.finish(Ok(()));
                size
            }
        }
    }

    /// Starts a streaming response.
    pub(super) fn start_stream(self) -> Outbound {
        match self {
            Responder::Http2(stream) => {
                stream.send_head(&RESPONSE_HEADERS);
                Outbound::Http2(stream)
            }
            Responder::Local(mailbox) => Outbound::Local(mailbox),
        }
    }

    /// Ready when the client has reset the call.
    pub(super) fn poll_cancelled(&self, cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Responder::Http2(stream) => stream.poll_cancelled(cx),
            // A local caller cancels by dropping the handler's future.
            Responder::Local(_) => Poll::Pending,
        }
    }
}

/// A streaming response. If it is dropped before it is finished, the stream is reset.
pub(super) enum Outbound {
    Http2(ResponseStream),
    Local(Mailbox),
}

impl Outbound {
    /// Ready when the client has reset the call.
    pub(super) fn poll_cancelled(&self, cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Outbound::Http2(stream) => stream.poll_cancelled(cx),
            Outbound::Local(_) => Poll::Pending,
        }
    }

    /// Waits until the send buffer has space for another message. Returns false if the client has
    /// disconnected.
    pub(super) fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<bool> {
        match self {
            Outbound::Http2(stream) => stream.poll_ready(cx),
            Outbound::Local(mailbox) => mailbox.poll_ready(cx).map(|()| true),
        }
    }

    /// Number of bytes buffered for the client. Zero for a local caller, which takes a whole
    /// message at once.
    pub(super) fn buffered(&self) -> usize {
        match self {
            Outbound::Http2(stream) => stream.buffered(),
            Outbound::Local(_) => 0,
        }
    }

    /// Sends a message and returns its size. If the client has disconnected, the next
    /// [`Outbound::poll_ready`] reports it.
    pub(super) fn send(&self, message: &impl Message) -> usize {
        match self {
            Outbound::Http2(stream) => {
                let size = message.encoded_len();
                if size < LARGE_MESSAGE_BYTES {
                    let write = |output: &mut Vec<u8>| put_frame(output, message, size);
                    stream.send_with(FRAME_HEADER_BYTES + size, &write);
                } else {
                    let mut chunks = ChunkedBuffer::default();
                    put_frame(&mut chunks, message, size);
                    chunks.finish().for_each(|chunk| stream.send_bytes(chunk));
                }
                size
            }
            Outbound::Local(mailbox) => mailbox.send(message),
        }
    }

    /// Starts a message of `size` bytes, whose content follows through [`Outbound::send_chunk`].
    pub(super) fn begin_message(&self, size: usize) {
        match self {
            Outbound::Http2(stream) => {
                let mut header = Vec::with_capacity(FRAME_HEADER_BYTES);
                put_header(&mut header, size);
                stream.begin_message(&header, size);
            }
            Outbound::Local(mailbox) => mailbox.begin_message(size),
        }
    }

    /// Sends the next bytes of a message.
    pub(super) fn send_chunk(&self, chunk: Bytes) {
        match self {
            Outbound::Http2(stream) => stream.send_bytes(chunk),
            Outbound::Local(mailbox) => mailbox.send_chunk(chunk),
        }
    }

    /// Ends the response. Trailers may only follow a whole message, so a stream is reset if its
    /// last message is incomplete.
    pub(super) fn finish(self, result: Result<(), Status>) {
        match (self, result) {
            (Outbound::Http2(stream), result) if stream.is_inside_message() => {
                stream.reset(reset_reason(result.err().map_or(Code::Internal, |it| it.code)));
            }
            (Outbound::Http2(stream), Ok(())) => stream.end(Some(&OK_TRAILERS)),
            (Outbound::Http2(stream), Err(status)) => {
                stream.end(Some(&with_status(HeaderBlock::new(), &status)));
            }
            (Outbound::Local(mailbox), result) => mailbox.finish(result),
        }
    }
}

/// The `RST_STREAM` reason that clients map to the status closest to `code`.
fn reset_reason(code: Code) -> Reason {
    match code {
        Code::Canceled | Code::DeadlineExceeded => Reason::Cancel,
        Code::ResourceExhausted => Reason::EnhanceYourCalm,
        // Only `RefusedStream` maps to `Unavailable`, but it promises that the call had no effect.
        // etcd's Go client resumes a watch after `Internal` too.
        _ => Reason::InternalError,
    }
}

/// Appends a message of `size` bytes with its five-byte header.
fn put_frame(output: &mut impl BufMut, message: &impl Message, size: usize) {
    put_header(output, size);
    message.encode(output).expect("the buffer grows as needed");
}

fn put_header(output: &mut impl BufMut, size: usize) {
    output.put_u8(0);
    output.put_u32(u32::try_from(size).expect("a message of 4 GiB does not fit in memory"));
}

/// An encoded message with its five-byte header.
pub(crate) fn framed(message: &[u8]) -> Bytes {
    let mut buffer = BytesMut::with_capacity(FRAME_HEADER_BYTES + message.len());
    put_header(&mut buffer, message.len());
    buffer.extend_from_slice(message);
    buffer.freeze()
}

/// Adds the `grpc-status` and `grpc-message` fields of a failed call.
pub(super) fn with_status(block: HeaderBlock, status: &Status) -> HeaderBlock {
    block
        .with("grpc-status", (status.code as u32).to_string().as_bytes())
        .with("grpc-message", percent_encoded(&status.message).as_bytes())
}

/// `grpc-message` is printable ASCII: other bytes and `%` are percent-encoded.
fn percent_encoded(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_message_is_percent_encoded() {
        assert_eq!(percent_encoded("etcdserver: no leader"), "etcdserver: no leader");
        assert_eq!(percent_encoded("100% ü\n"), "100%25 %C3%BC%0A");
    }
}
