//! Streaming bodies of plain HTTP requests and responses, shared by HTTP/1 and HTTP/2.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream, StreamExt};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::upgrade::Upgraded;
use tokio::time::timeout;

use super::limits;
use super::stream::{RequestStream, ResponseStream};

/// A request body. An error means that the client stopped sending partway through.
pub type RequestBody = UnsyncBoxBody<Bytes, BodyInterrupted>;
/// A response's body. After an error, the client sees that the body is incomplete.
pub(crate) type ResponseBody = UnsyncBoxBody<Bytes, BodyInterrupted>;

/// The response to a plain HTTP request, with an optional protocol upgrade.
pub struct HttpReply {
    pub(crate) response: http::Response<ResponseBody>,
    /// Runs the new protocol, if the response announces an upgrade.
    pub(crate) upgrade_handler: Option<UpgradeHandler>,
}

/// Runs another protocol on an upgraded HTTP/1 connection.
pub(crate) type UpgradeHandler = Box<dyn FnOnce(Upgraded) -> BoxFuture<'static, ()> + Send>;

impl From<http::Response<ResponseBody>> for HttpReply {
    fn from(response: http::Response<ResponseBody>) -> HttpReply {
        HttpReply { response, upgrade_handler: None }
    }
}

/// The sender stopped in the middle of a body.
#[derive(Debug, thiserror::Error)]
#[error("the request body was interrupted: {0}")]
pub struct BodyInterrupted(pub(crate) String);

/// A body that is already fully in memory.
pub fn full(bytes: impl Into<Bytes>) -> ResponseBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// A body that is streamed in chunks.
pub(crate) fn streaming(streaming: impl Stream<Item = Bytes> + Send + 'static) -> ResponseBody {
    StreamBody::new(streaming.map(|chunk| Ok(Frame::data(chunk)))).boxed_unsync()
}

/// Like [`streaming`], but the stream can fail.
pub(crate) fn try_streaming(
    streaming: impl Stream<Item = Result<Bytes, BodyInterrupted>> + Send + 'static,
) -> ResponseBody {
    StreamBody::new(streaming.map(|chunk| chunk.map(Frame::data))).boxed_unsync()
}

pub(super) fn from_http1(body: Incoming) -> RequestBody {
    body.map_err(|error| BodyInterrupted(error.to_string())).boxed_unsync()
}

pub(super) fn from_http2(mut body: RequestStream) -> RequestBody {
    let frames = stream::poll_fn(move |cx| {
        let chunk = ready!(body.poll_chunk(cx));
        Poll::Ready(chunk.map(|chunk| match chunk {
            Ok(chunk) => Ok(Frame::data(chunk)),
            Err(_) => Err(BodyInterrupted("the client has reset the stream".to_owned())),
        }))
    });
    StreamBody::new(frames).boxed_unsync()
}

/// A request body that hands back its unread remainder when it is dropped.
struct ReclaimableBody {
    body: Option<RequestBody>,
    remainder_tx: Option<oneshot::Sender<RequestBody>>,
}

impl Body for ReclaimableBody {
    type Data = Bytes;
    type Error = BodyInterrupted;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyInterrupted>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}

impl Drop for ReclaimableBody {
    fn drop(&mut self) {
        if let (Some(body), Some(remainder_tx)) = (self.body.take(), self.remainder_tx.take()) {
            // The send fails only if the receiver has been dropped, which is harmless.
            _ = remainder_tx.send(body);
        }
    }
}

/// Receives the unread remainder of a request body.
pub(super) struct BodyRemainder(oneshot::Receiver<RequestBody>);

/// Wraps `body` for its reader, and also returns the receiver of whatever that reader leaves
/// unread.
pub(super) fn reclaimable(body: RequestBody) -> (RequestBody, BodyRemainder) {
    let (remainder_tx, rest) = oneshot::channel();
    (
        ReclaimableBody { body: Some(body), remainder_tx: Some(remainder_tx) }.boxed_unsync(),
        BodyRemainder(rest),
    )
}

impl BodyRemainder {
    /// Drains the rest of the body, unless it is still being read. If the stream or connection
    /// closes before the client has sent everything, curl reports an error and Java's client hangs.
    pub(super) async fn discard(mut self) {
        let Ok(Some(mut body)) = self.0.try_recv() else { return };
        let mut read = 0;
        let reading = async {
            while read < limits::MAX_DRAIN_BYTES
                && let Ok(Some(Ok(frame))) = timeout(limits::DRAIN_IDLE_TIMEOUT, body.frame()).await
            {
                read += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        _ = timeout(limits::DRAIN_TIMEOUT, reading).await;
    }
}

/// Sends `body` on an HTTP/2 stream as fast as the client reads. If the client disconnects, returns
/// early and drops the body.
pub(super) async fn send(stream: ResponseStream, body: ResponseBody) {
    let mut body = pin!(body);
    while let Some(chunk) = poll_fn(|cx| poll_next_chunk(&stream, body.as_mut(), cx)).await {
        // Dropping the stream resets it.
        let Ok(chunk) = chunk else { return };
        if !poll_fn(|cx| stream.poll_ready(cx)).await {
            return;
        }
        stream.send_bytes(chunk);
    }
    // Has no effect if the client has disconnected.
    stream.end(None);
}

/// Polls the next chunk. Returns `None` at the end of the body, or if the client has disconnected.
fn poll_next_chunk(
    stream: &ResponseStream,
    body: Pin<&mut ResponseBody>,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Bytes, BodyInterrupted>>> {
    if stream.poll_cancelled(cx).is_ready() {
        return Poll::Ready(None);
    }
    let frame = ready!(body.poll_frame(cx));
    Poll::Ready(frame.map(|frame| frame.map(frame_data)))
}

/// The data of a frame. Our bodies have no trailers.
fn frame_data(frame: Frame<Bytes>) -> Bytes {
    frame.into_data().unwrap_or_default()
}
