//! A lease that is kept alive as long as its owner lives, like Go's `concurrency.Session`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_client::Client;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::cleaner::KeyCleaner;
use super::hedge::{HEDGE_DELAY, RETRY_PAUSE, hedge, is_lease_not_found, is_transient};
use super::{Error, Result};

/// The default TTL of a session's lease, as in Go.
pub const DEFAULT_TTL: Duration = Duration::from_secs(60);

/// Maximum interval between two sweeps for keys that the session has abandoned.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Owns a lease and renews it three times per TTL until the session is closed, orphaned or dropped.
///
/// Dropping a session only stops the renewal: the lease and its keys expire after the TTL.
pub struct Session {
    client: Client,
    lease: i64,
    ended: watch::Receiver<bool>,
    renewal: JoinHandle<()>,
    pub(crate) cleaner: Arc<KeyCleaner>,
}

impl Session {
    /// Grants a lease of `ttl` (in whole seconds, at least one) and starts its keep-alive task.
    ///
    /// # Errors
    /// Fails if the lease cannot be granted.
    pub async fn new(client: &Client, ttl: Duration) -> Result<Self> {
        let seconds = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX).max(1);
        let grant = |mut client: Client| async move { client.lease_grant(seconds, None).await };
        let granted = hedge(client, HEDGE_DELAY, grant).await?;
        Ok(Self::start(client, granted.response.id(), granted.response.ttl(), granted.sent_at))
    }

    /// Takes over an existing lease.
    ///
    /// # Errors
    /// Fails if the lease cannot be renewed.
    pub async fn of_lease(client: &Client, lease: i64) -> Result<Self> {
        let time_to_live =
            |mut client: Client| async move { client.lease_time_to_live(lease, None).await };
        let seconds = hedge(client, HEDGE_DELAY, time_to_live).await?.response.granted_ttl();
        // This fails if the lease does not exist.
        let renewed = keep_alive(client, lease, HEDGE_DELAY).await?;
        Ok(Self::start(client, lease, seconds, renewed))
    }

    /// `renewed` is the send time of the last request that reset the lease to its full TTL.
    fn start(client: &Client, lease: i64, seconds: i64, renewed: Instant) -> Self {
        let ttl = Duration::from_secs(u64::try_from(seconds).unwrap_or(0).max(1));
        let (ending, ended) = watch::channel(false);
        let cleaner = KeyCleaner::new(client.clone(), lease, ended.clone());
        let (renewing, cleaning) = (client.clone(), cleaner.clone());
        let renewal = tokio::spawn(async move {
            tokio::select! {
                () = renew(&renewing, lease, ttl, renewed) => {}
                () = cleaning.sweep_periodically((ttl / 3).min(SWEEP_INTERVAL)) => {}
            }
            // The session may already have been dropped; then there is no receiver.
            ending.send_replace(true);
        });
        Self { client: client.clone(), lease, ended, renewal, cleaner }
    }

    /// The client that the session was made with.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The lease ID.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// Waits until the lease no longer exists or could not be renewed for a whole TTL.
    pub async fn ended(&self) {
        // An error means that the keep-alive task has exited, which also ends the session.
        _ = self.ended.clone().wait_for(|ended| *ended).await;
    }

    /// Whether [`Session::ended`] would return at once.
    pub fn is_over(&self) -> bool {
        *self.ended.borrow() || self.renewal.is_finished()
    }

    /// Stops the keep-alives, so that the lease expires after its TTL. Returns the lease ID.
    pub fn orphan(self) -> i64 {
        self.lease
    }

    /// Revokes the lease, which deletes the session's keys.
    ///
    /// # Errors
    /// Fails if the lease cannot be revoked; it then expires after its TTL.
    pub async fn close(self) -> Result<()> {
        self.renewal.abort();
        let (lease, attempts) = (self.lease, AtomicUsize::new(0));
        let revoke = |mut client: Client| {
            attempts.fetch_add(1, Ordering::Relaxed);
            async move { client.lease_revoke(lease).await }
        };
        match hedge(&self.client, HEDGE_DELAY, revoke).await {
            // Treat a missing lease as success after a retry, because an earlier attempt may have
            // revoked it.
            Err(error) if is_lease_not_found(&error) && attempts.into_inner() > 1 => Ok(()),
            outcome => outcome.map(drop),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// Sends a keep-alive and returns the send time of the successful attempt, which is a lower bound
/// on when the lease's TTL restarted. Each attempt has its own stream, so that it can reach another
/// member.
async fn keep_alive(client: &Client, lease: i64, delay: Duration) -> Result<Instant> {
    let send = |mut client: Client| async move { client.lease_keep_alive(lease).await.map(drop) };
    Ok(hedge(client, delay, send).await?.sent_at)
}

/// Renews the lease after each third of its TTL, until it no longer exists or may have expired.
async fn renew(client: &Client, lease: i64, ttl: Duration, mut renewed: Instant) {
    loop {
        sleep_until(renewed + ttl / 3).await;
        match timeout_at(renewed + ttl, keep_alive(client, lease, HEDGE_DELAY.min(ttl / 20))).await
        {
            Ok(Ok(sent)) => renewed = sent,
            Ok(Err(error)) if !is_lease_not_found(&error) && renewed.elapsed() < ttl => {
                sleep(HEDGE_DELAY).await;
            }
            _ => return,
        }
    }
}

/// Retries `work` through outages while the session lives; returns [`Error::SessionExpired`] if the
/// session expires first.
pub(crate) async fn retry_while_alive<T, F: Future<Output = Result<T>>>(
    session: &Session,
    work: impl Fn() -> F,
) -> Result<T> {
    let retries = async {
        loop {
            match work().await {
                Err(error) if is_transient(&error) => sleep(RETRY_PAUSE).await,
                outcome => return outcome,
            }
        }
    };
    tokio::select! {
        done = retries => done,
        () = session.ended() => Err(Error::SessionExpired),
    }
}
