//! Hedged requests: resends a request whose response may be slow or lost.

use std::time::Duration;

use futures_util::future::{BoxFuture, select_all};

use crate::platform::Runtime;

/// Returns the first response to `send`, which is called again after `delay`, and then with
/// exponential backoff up to `max_delay`, until a response arrives. Earlier requests stay in
/// flight: on a slow connection the first one completes first, and if messages are lost, a later
/// one does.
///
/// If each request has a timeout, this returns at the latest when the first one times out.
/// Otherwise it may never return.
pub(crate) async fn hedged_request<'a, T>(
    runtime: Runtime,
    mut delay: Duration,
    max_delay: Duration,
    mut send: impl FnMut() -> BoxFuture<'a, T>,
) -> T {
    let mut in_flight = Vec::new();
    loop {
        in_flight.push(send());
        if let Ok((response, ..)) = runtime.timeout(delay, select_all(in_flight.iter_mut())).await {
            return response;
        }
        delay = delay.saturating_mul(2).min(max_delay.max(delay));
    }
}
