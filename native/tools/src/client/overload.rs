//! Retries a call that an overloaded server has rejected.

use std::time::Duration;

use bytes::Bytes;
use coracle_api::error::Error;
use coracle_ctl::client::RpcError;
use tokio::time::{Instant, sleep};

/// Shorter than the default `--command-timeout`, so that the user sees the rejection, which says
/// that nothing was written, instead of a timeout.
const RETRY_TIMEOUT: Duration = Duration::from_secs(4);
const FIRST_DELAY: Duration = Duration::from_millis(25);
const DELAY_MAX: Duration = Duration::from_millis(500);

/// Retries `call` after `too many requests`, which is safe for writes too. Only the message
/// identifies that error, because etcd sends it with the code `Unknown`.
pub(super) async fn retry<F>(call: impl Fn() -> F) -> Result<Bytes, RpcError>
where
    F: Future<Output = Result<Bytes, RpcError>>,
{
    let (deadline, mut delay) = (Instant::now() + RETRY_TIMEOUT, FIRST_DELAY);
    loop {
        let sent_at = Instant::now();
        let response = call().await;
        // A member may queue a call for seconds before it rejects it.
        let has_time = Instant::now() + delay + sent_at.elapsed() < deadline;
        match response {
            Err(error) if error.is(Error::RequestTooManyRequests) && has_time => sleep(delay).await,
            response => return response,
        }
        delay = DELAY_MAX.min(delay * 2);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn only_an_overloaded_server_is_retried_whatever_its_code() {
        let error = |code, message: &str| Err(RpcError { code, message: message.to_owned() });
        let busy = |code| error(code, "etcdserver: too many requests");
        for last in [Ok(Bytes::new()), error(8, "etcdserver: mvcc: database space exceeded")] {
            let responses = RefCell::new(vec![last.clone(), busy(8), busy(2)]);
            let call = || ready(responses.borrow_mut().pop().unwrap());
            assert_eq!(retry(call).await, last);
        }
    }
}
