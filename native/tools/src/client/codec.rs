//! Encodes requests and decodes replies at the clients' API boundary.
//!
//! Below that boundary, all calls pass bytes. So the code for connections, retries and streams is
//! compiled once, not once for each of 40 RPCs.

use bytes::{Buf, BufMut, Bytes};
use coracle_api::error::Code;
use coracle_ctl::client::{BidiStream, Reply, ReplyStream, RequestSender, RpcError};
use futures_util::{FutureExt, StreamExt};
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use super::grpc::rpc_error;

/// A buffer's initial size in bytes, enough for most requests and for replies without a value.
/// tonic would allocate 8 KiB for every call.
const BUFFER_BYTES: usize = 256;
/// A stream's messages are batched up to this many bytes.
const STREAM_BATCH_BYTES: usize = 32 * 1024;
/// Capacity of a stream's queue of unsent requests.
const REQUEST_QUEUE_CAPACITY: usize = 1024;

pub(super) fn encode(request: &impl Message) -> Bytes {
    request.encode_to_vec().into()
}

pub(super) fn decode<A: Message + Default>(reply: Result<Bytes, RpcError>) -> Result<A, RpcError> {
    A::decode(reply?).map_err(|error| rpc_error(Code::Internal, error.to_string()))
}

pub(super) fn decode_reply<A: Message + Default + 'static>(
    reply: Reply<'_, Bytes>,
) -> Reply<'_, A> {
    async { decode(reply.await) }.boxed_local()
}

pub(super) fn decode_replies<A: Message + Default + 'static>(
    replies: ReplyStream<Bytes>,
) -> ReplyStream<A> {
    replies.map(decode).boxed_local()
}

/// Creates a bidirectional stream. `open` receives the encoded requests, and returns the encoded
/// replies.
pub(super) fn duplex<Q: Message, A: Message + Default + 'static>(
    open: impl FnOnce(ReceiverStream<Bytes>) -> ReplyStream<Bytes>,
) -> BidiStream<Q, A> {
    let (sender, receiver) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    BidiStream {
        requests: Box::new(RequestQueue(sender)),
        replies: decode_replies(open(receiver.into())),
    }
}

struct RequestQueue(mpsc::Sender<Bytes>);

impl<Q: Message> RequestSender<Q> for RequestQueue {
    fn send(&self, request: Q) -> Result<(), RpcError> {
        let ended = |_| rpc_error(Code::Unavailable, "the stream has ended".to_owned());
        self.0.try_send(encode(&request)).map_err(ended)
    }
}

/// tonic's codec for messages that are already encoded.
pub(super) struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, STREAM_BATCH_BYTES)
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, STREAM_BATCH_BYTES)
    }
}
