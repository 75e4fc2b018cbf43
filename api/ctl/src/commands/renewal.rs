//! Keeps a lease alive through any member, and tracks until when the lease is guaranteed to exist.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use coracle_api::error::Error;
use coracle_api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, MemberListRequest};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, LocalBoxStream};

use super::failover::{FailoverClient, HEDGE_DELAY, is_transient};
use crate::client::{BidiStream, Client, Reply, RpcError};
use crate::codes::UNAVAILABLE;
use crate::environment::Environment;

/// The number of keep-alives per TTL, as in etcd's client.
pub(super) const RENEWALS_PER_TTL: u32 = 3;
/// Delay before a failed keep-alive is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The period in which a lease cannot expire. It is measured from when the request was sent,
/// because the leader restarts the TTL at an unknown time between the request and the response.
#[derive(Clone, Copy)]
pub(super) struct LeaseValidity {
    /// When the last successful request was sent, as measured by [`Environment::now`].
    pub(super) sent_at: Duration,
    pub(super) ttl: Duration,
}

impl LeaseValidity {
    pub(super) fn new(sent_at: Duration, ttl_seconds: i64) -> LeaseValidity {
        LeaseValidity { sent_at, ttl: Duration::from_secs(ttl_seconds.unsigned_abs()) }
    }

    /// The time at which `percent` of the TTL has elapsed.
    pub(super) fn at_percent(self, percent: u32) -> Duration {
        self.sent_at.saturating_add((self.ttl / 100).saturating_mul(percent))
    }
}

/// A successful keep-alive.
pub(super) struct Renewal {
    pub(super) response: LeaseKeepAliveResponse,
    pub(super) validity: LeaseValidity,
}

/// A keep-alive stream, and the client that opened it.
struct KeepAliveStream {
    client: Rc<dyn Client>,
    stream: BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>,
}

/// Sends keep-alives for one lease.
pub(super) struct LeaseRenewer<'a> {
    cluster: &'a FailoverClient<'a>,
    id: i64,
    /// The stream that served the last keep-alive, kept for reuse.
    cached_stream: Rc<Cell<Option<KeepAliveStream>>>,
    /// `None` until the TTL is known.
    validity: Option<LeaseValidity>,
}

impl<'a> LeaseRenewer<'a> {
    pub(super) fn new(
        cluster: &'a FailoverClient<'a>,
        id: i64,
        validity: Option<LeaseValidity>,
    ) -> Self {
        LeaseRenewer { cluster, id, cached_stream: Rc::default(), validity }
    }

    /// Renews the lease now, and then `per_ttl` times per TTL. The stream ends only when the
    /// cluster reports that the lease no longer exists, and yields nothing during an outage.
    pub(super) fn renewals(self, per_ttl: u32) -> LocalBoxStream<'a, Renewal> {
        let next = move |(mut renewer, due): (LeaseRenewer<'a>, Option<Duration>)| async move {
            let environment = renewer.cluster.context.environment;
            if let Some(due) = due {
                sleep_until(environment, due).await;
            }
            let renewal = renewer.renew_with_retry().await?;
            let validity = renewal.validity;
            renewer.validity = Some(validity);
            // Cap the delay at 40% of the TTL after the last request, so that a slow response
            // leaves enough time for the next keep-alive.
            let due = (environment.now() + validity.ttl / per_ttl).min(validity.at_percent(40));
            Some((renewal, (renewer, Some(due))))
        };
        stream::unfold((self, None), next).fuse().boxed_local()
    }

    async fn renew_with_retry(&self) -> Option<Renewal> {
        let environment = self.cluster.context.environment;
        let delay = self.validity.map_or(HEDGE_DELAY, |it| HEDGE_DELAY.min(it.ttl / 10));
        loop {
            match self.cluster.hedge(delay, &|client| self.renew_once(client)).await {
                Ok(renewal) => return renewal,
                Err(error) => self.cluster.record_failure(&error),
            }
            environment.sleep(RETRY_DELAY).await;
        }
    }

    /// Sends one keep-alive to one member. The result is `None` if the lease no longer exists.
    pub(super) fn renew_once(&self, client: Rc<dyn Client>) -> Reply<'a, Option<Renewal>> {
        let (cluster, id, kept) = (self.cluster, self.id, self.cached_stream.clone());
        Box::pin(async move {
            let since = cluster.context.environment.now();
            let open = kept.take().filter(|open| Rc::ptr_eq(&open.client, &client));
            let mut open = open
                .unwrap_or_else(|| KeepAliveStream { stream: client.lease_keep_alive(), client });
            let mut response = open.keep_alive(id).await?;
            // A hedged request may reach a deposed leader, which does not know newer leases, or a
            // leader that has not applied the grant yet. etcd 3.5 then reports a live lease as
            // expired, so retry after a linearizable read.
            if response.is_none() {
                open.stream = open.client.lease_keep_alive();
                match open.client.member_list(MemberListRequest { linearizable: true }).await {
                    Err(error) if is_transient(&error) => return Err(error),
                    _ => response = open.keep_alive(id).await?,
                }
            }
            kept.set(Some(open));
            let renewal = |response: LeaseKeepAliveResponse| Renewal {
                validity: LeaseValidity::new(since, response.ttl),
                response,
            };
            Ok(response.map(renewal))
        })
    }
}

impl KeepAliveStream {
    async fn keep_alive(&mut self, id: i64) -> Result<Option<LeaseKeepAliveResponse>, RpcError> {
        // If the stream has ended, the next read returns the error.
        let _ = self.stream.requests.send(LeaseKeepAliveRequest { id });
        match self.stream.replies.next().await {
            Some(Ok(response)) => Ok(Some(response).filter(|response| response.ttl > 0)),
            Some(Err(error)) if error.is(Error::LeaseNotFound) => Ok(None),
            Some(Err(error)) => Err(error),
            None => Err(RpcError { code: UNAVAILABLE, message: "EOF".into() }),
        }
    }
}

pub(super) fn sleep_until(
    environment: &dyn Environment,
    time: Duration,
) -> LocalBoxFuture<'static, ()> {
    environment.sleep(time.saturating_sub(environment.now()))
}
