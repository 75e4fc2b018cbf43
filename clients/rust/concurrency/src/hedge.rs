//! Hedged requests: resends idempotent requests without waiting for earlier attempts to fail.
//!
//! `etcd-client` sends each request to a random endpoint. A frozen member never responds and an
//! isolated one only after its own timeout, but the next attempt probably reaches another member.

use std::collections::VecDeque;
use std::time::Duration;

use etcd_client::{Client, GetOptions, GetResponse, Txn, TxnResponse};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::{Error, Result};

/// How long an attempt may take before the next one is sent.
pub(crate) const HEDGE_DELAY: Duration = Duration::from_millis(500);
/// Pause between a failure and the next attempt.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Retry deadline: once this time has passed, the next failure is returned.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of attempts in flight besides the first, which is kept in case the cluster is
/// just slow.
const MAX_EXTRA_ATTEMPTS: usize = 16;

/// The text of `etcd-client`'s error when a lease to be renewed does not exist.
const LEASE_NOT_FOUND: &str = "lease not found";
/// An overloaded server's rejection. etcd sends it with the code `Unknown`, and Coracle with
/// `ResourceExhausted`.
pub(crate) const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

/// The first response to a hedged request.
pub(crate) struct HedgedResponse<T> {
    pub(crate) response: T,
    /// When the attempt that got this response was sent.
    pub(crate) sent_at: Instant,
    /// Whether other attempts were sent. They may have been applied, or may be applied later.
    pub(crate) was_resent: bool,
}

/// Returns the first response, or the first non-retryable error.
pub(crate) async fn hedge<T, F>(
    client: &Client,
    delay: Duration,
    attempt: impl Fn(Client) -> F,
) -> Result<HedgedResponse<T>>
where
    T: Send + 'static,
    F: Future<Output = std::result::Result<T, etcd_client::Error>> + Send + 'static,
{
    let (started, mut attempts, mut later) = (Instant::now(), JoinSet::new(), VecDeque::new());
    let mut was_resent = false;
    loop {
        let (sent_at, request) = (Instant::now(), attempt(client.clone()));
        let handle = attempts.spawn(async move { (sent_at, request.await) });
        if was_resent {
            later.push_back(handle);
        }
        if later.len() > MAX_EXTRA_ATTEMPTS
            && let Some(oldest) = later.pop_front()
        {
            oldest.abort();
        }
        let mut next = sent_at + delay;
        while let Ok(Some(finished)) = timeout_at(next, attempts.join_next()).await {
            let Ok((sent_at, outcome)) = finished else { continue };
            match outcome.map_err(Error::Client) {
                Ok(response) => return Ok(HedgedResponse { response, sent_at, was_resent }),
                Err(error) if !is_transient(&error) || started.elapsed() > RETRY_TIMEOUT => {
                    return Err(error);
                }
                Err(_) => next = next.min(Instant::now() + RETRY_PAUSE),
            }
        }
        tokio::time::sleep_until(next).await;
        was_resent = true;
    }
}

pub(crate) async fn get(client: &Client, key: &[u8], options: &GetOptions) -> Result<GetResponse> {
    let attempt = |mut client: Client| {
        let (key, options) = (key.to_vec(), options.clone());
        async move { client.get(key, Some(options)).await }
    };
    Ok(hedge(client, HEDGE_DELAY, attempt).await?.response)
}

/// Sends a transaction with hedging. The transaction must be idempotent. It must also contain a
/// write, because etcd 3.5.0 to 3.5.6 crash if a read-only transaction is cancelled.
pub(crate) async fn txn(client: &Client, txn: &Txn) -> Result<HedgedResponse<TxnResponse>> {
    let attempt = |mut client: Client| {
        let txn = txn.clone();
        async move { client.txn(txn).await }
    };
    hedge(client, HEDGE_DELAY, attempt).await
}

/// Whether the error is retryable: another member, or the same one later, may serve the request.
pub(crate) fn is_transient(error: &Error) -> bool {
    use etcd_client::Error::{
        GRpcStatus, IoError, LeaseKeepAliveError, TransportError, WatchError,
    };
    // Cancelled, Unknown, DeadlineExceeded, Internal and Unavailable. tonic reports a broken
    // connection or its own timeout with any of these gRPC codes.
    const TRANSIENT_CODES: [i32; 5] = [1, 2, 4, 13, 14];
    match error {
        Error::Client(GRpcStatus(status)) => {
            TRANSIENT_CODES.contains(&status.code().into())
                || status.message() == TOO_MANY_REQUESTS
                || status.message() == "etcdserver: rpc not supported for learner"
        }
        Error::Client(IoError(_) | TransportError(_) | WatchError(_) | LeaseKeepAliveError(_)) => {
            !is_lease_not_found(error)
        }
        _ => false,
    }
}

pub(crate) fn is_lease_not_found(error: &Error) -> bool {
    match error {
        Error::Client(etcd_client::Error::LeaseKeepAliveError(text)) => text == LEASE_NOT_FOUND,
        Error::Client(etcd_client::Error::GRpcStatus(status)) => {
            status.message().ends_with(LEASE_NOT_FOUND)
        }
        _ => false,
    }
}
