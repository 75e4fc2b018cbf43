//! How a call's messages travel: on an HTTP/2 stream, or through a mailbox within the process.

use std::sync::LazyLock;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use coracle_core::error::Code;
use coracle_http2::{Block, Reason};
use futures_util::StreamExt;
use prost::Message;

use super::call::Status;
use super::local::{LocalRequests, Mailbox};
use super::pieces::Pieces;
use super::stream::{RequestStream, ResponseStream};

pub(super) static HEAD: LazyLock<Block> =
    LazyLock::new(|| Block::of_status(200).with("content-type", b"application/grpc"));
static OK: LazyLock<Block> = LazyLock::new(|| Block::new().with("grpc-status", b"0"));
/// The compression flag and the length before each message.
pub(super) const FRAME_HEADER: usize = 5;
/// From this size on, a message of a stream is queued without copying its values.
const LARGE_MESSAGE: usize = 16 * 1024;

/// The source of a call's requests, each with its frame header.
pub(super) enum Inbound {
    Http2(RequestStream),
    Local(LocalRequests),
}

impl Inbound {
    /// The next bytes, cut anywhere.
    pub(super) fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, Status>> {
        match self {
            Inbound::Http2(stream) => {
                let piece = ready!(stream.poll_piece(cx)).transpose();
                Poll::Ready(piece.map_err(|_| Status::new(Code::Canceled, "context canceled")))
            }
            Inbound::Local(requests) => requests.poll_next_unpin(cx).map(Option::transpose),
        }
    }
}

/// The way for a response that has not begun.
pub(super) enum Responder {
    Http2(ResponseStream),
    Local(Mailbox),
}

impl Responder {
    /// Ends the call with an error.
    pub(super) fn refuse(self, status: Status) {
        match self {
            Responder::Http2(stream) => stream.send_only_head(&with_status(HEAD.clone(), &status)),
            Responder::Local(mailbox) => mailbox.end(Err(status)),
        }
    }

    /// Ends the call with one message; returns its size.
    pub(super) fn answer(self, answer: &impl Message) -> usize {
        match self {
            Responder::Http2(stream) => {
                let size = answer.encoded_len();
                let write = |output: &mut Vec<u8>| put_frame(output, answer, size);
                stream.reply(&HEAD, FRAME_HEADER + size, &write, &OK);
                size
            }
            Responder::Local(mailbox) => {
                let size = mailbox.send(answer);
                mailbox.end(Ok(()));
                size
            }
        }
    }

    /// Begins a response of several messages.
    pub(super) fn begin(self) -> Outbound {
        match self {
            Responder::Http2(stream) => {
                stream.send_head(&HEAD);
                Outbound::Http2(stream)
            }
            Responder::Local(mailbox) => Outbound::Local(mailbox),
        }
    }

    /// Ready when the client has reset the call.
    pub(super) fn poll_gone(&self, cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Responder::Http2(stream) => stream.poll_gone(cx),
            // A local caller that leaves drops the work.
            Responder::Local(_) => Poll::Pending,
        }
    }
}

/// A response of several messages. If it is dropped before its end, the stream is reset.
pub(super) enum Outbound {
    Http2(ResponseStream),
    Local(Mailbox),
}

impl Outbound {
    /// Ready when the client has reset the call.
    pub(super) fn poll_gone(&self, cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Outbound::Http2(stream) => stream.poll_gone(cx),
            Outbound::Local(_) => Poll::Pending,
        }
    }

    /// Waits until there is room for another message. Returns false if the client is gone.
    pub(super) fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<bool> {
        match self {
            Outbound::Http2(stream) => stream.poll_ready(cx),
            Outbound::Local(mailbox) => mailbox.poll_ready(cx).map(|()| true),
        }
    }

    /// The bytes that wait for the client. A local caller takes a whole message at once.
    pub(super) fn buffered(&self) -> usize {
        match self {
            Outbound::Http2(stream) => stream.buffered(),
            Outbound::Local(_) => 0,
        }
    }

    /// Sends a message; returns its size. If the client is gone, the next [`Outbound::poll_ready`]
    /// reports it.
    pub(super) fn send(&self, message: &impl Message) -> usize {
        match self {
            Outbound::Http2(stream) => {
                let size = message.encoded_len();
                if size < LARGE_MESSAGE {
                    let write = |output: &mut Vec<u8>| put_frame(output, message, size);
                    stream.send_with(FRAME_HEADER + size, &write);
                } else {
                    let mut pieces = Pieces::default();
                    put_frame(&mut pieces, message, size);
                    pieces.finish().for_each(|piece| stream.send_bytes(piece));
                }
                size
            }
            Outbound::Local(mailbox) => mailbox.send(message),
        }
    }

    /// Begins a message of `size` bytes, which [`Outbound::send_piece`] continues.
    pub(super) fn begin_message(&self, size: usize) {
        match self {
            Outbound::Http2(stream) => {
                let mut header = Vec::with_capacity(FRAME_HEADER);
                put_header(&mut header, size);
                stream.begin_message(&header, size);
            }
            Outbound::Local(mailbox) => mailbox.begin_message(size),
        }
    }

    /// Sends the next bytes of a message.
    pub(super) fn send_piece(&self, piece: Bytes) {
        match self {
            Outbound::Http2(stream) => stream.send_bytes(piece),
            Outbound::Local(mailbox) => mailbox.put(piece),
        }
    }

    /// Ends the response. Trailers may only follow a whole message, so a stream is reset if its
    /// last message is incomplete.
    pub(super) fn finish(self, result: Result<(), Status>) {
        match (self, result) {
            (Outbound::Http2(stream), result) if stream.is_inside_message() => {
                stream.reset(reset_reason(result.err().map_or(Code::Internal, |it| it.code)));
            }
            (Outbound::Http2(stream), Ok(())) => stream.end(Some(&OK)),
            (Outbound::Http2(stream), Err(status)) => {
                stream.end(Some(&with_status(Block::new(), &status)));
            }
            (Outbound::Local(mailbox), result) => mailbox.end(result),
        }
    }
}

/// The reset that clients map to the status nearest to `code`.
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
    let mut buffer = BytesMut::with_capacity(FRAME_HEADER + message.len());
    put_header(&mut buffer, message.len());
    buffer.extend_from_slice(message);
    buffer.freeze()
}

/// Adds the fields that tell how a call has failed.
pub(super) fn with_status(block: Block, status: &Status) -> Block {
    block
        .with("grpc-status", (status.code as u32).to_string().as_bytes())
        .with("grpc-message", percent_encoded(&status.message).as_bytes())
}

/// `grpc-message` is printable ASCII: other bytes and `%` are percent-encoded.
fn percent_encoded(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b' '..=b'~' if byte != b'%' => encoded.push(char::from(byte)),
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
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
