//! Ends a gRPC call when its `grpc-timeout` has passed (W-11).
//!
//! Clients usually reset such a call themselves, but not while they are paused or cut off.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use coracle_core::error::Code;
use coracle_http2::{Block, StreamKey};
use futures_util::future::BoxFuture;
use tokio::time::{sleep_until, timeout};

use super::call::Status;
use super::stream::Shared;
use super::wire::{HEAD, with_status};

/// How long a client that has a part of a message gets to end the call itself. grpc-go reports
/// "unexpected EOF" for any end inside a message, also a reset, unless its own timer fires first.
const CLIENT_TIMER_GRACE: Duration = Duration::from_millis(200);

/// The status of a call whose deadline has passed.
pub(crate) fn exceeded() -> Status {
    Status::new(Code::DeadlineExceeded, "context deadline exceeded")
}

/// Runs the `work` of a call, and ends its stream at `deadline`. The work then stops as after a
/// reset by the client.
pub(super) async fn enforce(
    deadline: Instant,
    connection: Shared,
    stream: StreamKey,
    mut work: BoxFuture<'static, ()>,
) {
    // Registered at its first poll, so not for a call that is answered at once.
    let mut timer = pin!(sleep_until(deadline.into()));
    let is_late = poll_fn(|cx| {
        // After a stall, the work can be woken before the timer has fired.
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
            let gone = poll_fn(|cx| connection.lock().poll_gone(stream, cx));
            // Boxed, so that the future of a call that ends in time stays small.
            _ = Box::pin(timeout(CLIENT_TIMER_GRACE, gone)).await;
        }
        let head = with_status(HEAD.clone(), &exceeded());
        connection.lock().abort(stream, &head, &with_status(Block::new(), &exceeded()));
        work.await;
    }
}
