//! Bodies of plain HTTP, read and written in pieces, the same for HTTP/1 and HTTP/2.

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

/// A request's body. An error means that the client stopped in the middle.
pub(crate) type RequestBody = UnsyncBoxBody<Bytes, BrokenOff>;
/// A response's body. After an error, the client sees that the body is incomplete.
pub(crate) type ResponseBody = UnsyncBoxBody<Bytes, BrokenOff>;

/// The answer to a request.
pub(crate) struct Answer {
    pub(crate) response: http::Response<ResponseBody>,
    /// The protocol that the connection changes to, if the answer announces one.
    pub(crate) session: Option<Session>,
}

/// Runs another protocol on a former HTTP/1 connection.
pub(crate) type Session = Box<dyn FnOnce(Upgraded) -> BoxFuture<'static, ()> + Send>;

impl From<http::Response<ResponseBody>> for Answer {
    fn from(response: http::Response<ResponseBody>) -> Answer {
        Answer { response, session: None }
    }
}

/// The sender stopped in the middle of a body.
#[derive(Debug, thiserror::Error)]
#[error("the request body was interrupted: {0}")]
pub(crate) struct BrokenOff(pub(crate) String);

/// A body that is complete already.
pub(crate) fn whole(bytes: impl Into<Bytes>) -> ResponseBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// A body whose pieces arrive over time.
pub(crate) fn pieces(pieces: impl Stream<Item = Bytes> + Send + 'static) -> ResponseBody {
    StreamBody::new(pieces.map(|piece| Ok(Frame::data(piece)))).boxed_unsync()
}

/// As [`pieces`], for a body that can fail.
pub(crate) fn try_pieces(
    pieces: impl Stream<Item = Result<Bytes, BrokenOff>> + Send + 'static,
) -> ResponseBody {
    StreamBody::new(pieces.map(|piece| piece.map(Frame::data))).boxed_unsync()
}

/// A request's body made of WebSocket messages.
pub(crate) fn of_texts(texts: impl Stream<Item = Bytes> + Send + 'static) -> RequestBody {
    StreamBody::new(texts.map(|text| Ok(Frame::data(text)))).boxed_unsync()
}

pub(super) fn of_http1(body: Incoming) -> RequestBody {
    body.map_err(|error| BrokenOff(error.to_string())).boxed_unsync()
}

pub(super) fn of_http2(mut body: RequestStream) -> RequestBody {
    let frames = stream::poll_fn(move |cx| {
        let piece = ready!(body.poll_piece(cx));
        Poll::Ready(piece.map(|piece| match piece {
            Ok(piece) => Ok(Frame::data(piece)),
            Err(_) => Err(BrokenOff("the client has reset the stream".to_owned())),
        }))
    });
    StreamBody::new(frames).boxed_unsync()
}

/// A request's body that sends its unread rest back when it is dropped.
struct Lent {
    body: Option<RequestBody>,
    back: Option<oneshot::Sender<RequestBody>>,
}

impl Body for Lent {
    type Data = Bytes;
    type Error = BrokenOff;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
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

impl Drop for Lent {
    fn drop(&mut self) {
        if let (Some(body), Some(back)) = (self.body.take(), self.back.take()) {
            // Fails if the receiver is gone.
            _ = back.send(body);
        }
    }
}

/// Receives the unread rest of a request's body.
pub(super) struct Rest(oneshot::Receiver<RequestBody>);

/// Splits `body` into the part for its reader and the receiver of its unread rest.
pub(super) fn lend(body: RequestBody) -> (RequestBody, Rest) {
    let (back, rest) = oneshot::channel();
    (Lent { body: Some(body), back: Some(back) }.boxed_unsync(), Rest(rest))
}

impl Rest {
    /// Discards the rest of the body, unless it is still being read. If the stream or connection
    /// ends before they have sent everything, curl reports an error and Java's client hangs.
    pub(super) async fn discard(mut self) {
        let Ok(Some(mut body)) = self.0.try_recv() else { return };
        let mut read = 0;
        let reading = async {
            while read < limits::REST_BYTES
                && let Ok(Some(Ok(frame))) = timeout(limits::REST_IDLE, body.frame()).await
            {
                read += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        _ = timeout(limits::REST_DEADLINE, reading).await;
    }
}

/// Sends `body` on an HTTP/2 stream as fast as the client reads. If the client leaves, it returns
/// early and drops the body.
pub(super) async fn send(stream: ResponseStream, body: ResponseBody) {
    let mut body = pin!(body);
    while let Some(piece) = poll_fn(|cx| next_piece(&stream, body.as_mut(), cx)).await {
        // Dropping the stream resets it.
        let Ok(piece) = piece else { return };
        if !poll_fn(|cx| stream.poll_ready(cx)).await {
            return;
        }
        stream.send_bytes(piece);
    }
    // Has no effect if the client is gone.
    stream.end(None);
}

/// The next piece; `None` at the end of the body, or if the client is gone.
fn next_piece(
    stream: &ResponseStream,
    body: Pin<&mut ResponseBody>,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Bytes, BrokenOff>>> {
    if stream.poll_gone(cx).is_ready() {
        return Poll::Ready(None);
    }
    let frame = ready!(body.poll_frame(cx));
    Poll::Ready(frame.map(|frame| frame.map(data)))
}

/// The data of a frame. Our bodies have no trailers.
fn data(frame: Frame<Bytes>) -> Bytes {
    frame.into_data().unwrap_or_default()
}
