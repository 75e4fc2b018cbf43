//! Cancels a gRPC call when its `grpc-timeout` expires (W-11).
//!
//! Clients usually reset such a call themselves, but cannot while they are paused or partitioned.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use coracle_core::error::Code;
use coracle_http2::{HeaderBlock, StreamKey};
use futures_util::future::BoxFuture;
use tokio::time::{sleep_until, timeout};

use super::call::Status;
use super::stream::SharedConnection;
use super::wire::{RESPONSE_HEADERS, with_status};

/// How long a client that has received part of a message gets to cancel the call itself. grpc-go
/// reports "unexpected EOF" if a stream ends or is reset mid-message, unless its own timer fires
/// first.
const CLIENT_TIMER_GRACE: Duration = Duration::from_millis(200);

/// The status of a call whose deadline has passed.
pub(crate) fn exceeded_status() -> Status {
    Status::new(Code::DeadlineExceeded, "context deadline exceeded")
}

/// Runs the `work` of a call, and aborts its stream at `deadline`. The work then stops as it would
/// after a reset by the client.
pub(super) async fn enforce(
    deadline: Instant,
    connection: SharedConnection,
    stream: StreamKey,
    mut work: BoxFuture<'static, ()>,
) {
    // The timer is registered on first poll, so a call that completes at once never pays for it.
    let mut timer = pin!(sleep_until(deadline.into()));
    let is_late = poll_fn(|cx| {
        // Check the clock first, because after a stall the work can be woken before the timer has
        // fired.
        if Instant::now() >= deadline {
            return Poll::Ready(true);
        }
        match work.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(false),
            Poll::Pending => timer.as_mut().poll(cx).map(|()| true),
        }
    });
    if is_late.await {
        if connection.lock().has_unsent_data(stream) {
            let gone = poll_fn(|cx| connection.lock().poll_closed(stream, cx));
            // Boxed, so that the future of a call that ends in time stays small.
            _ = Box::pin(timeout(CLIENT_TIMER_GRACE, gone)).await;
        }
        let head = with_status(RESPONSE_HEADERS.clone(), &exceeded_status());
        connection.lock().abort(
            stream,
            &head,
            &with_status(HeaderBlock::new(), &exceeded_status()),
        );
        work.await;
    }
}
