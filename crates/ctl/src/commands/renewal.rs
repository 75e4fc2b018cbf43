//! Keeps a lease alive through any member, and knows until when the lease is certain to exist.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use coracle_api::error::Error;
use coracle_api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, MemberListRequest};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, LocalBoxStream};

use super::UNAVAILABLE;
use super::failover::{Cluster, HEDGE_DELAY, is_transient};
use crate::client::{Client, Duplex, Reply, RpcError};
use crate::environment::Environment;

/// The keep-alives in each TTL, as in etcd's client.
pub(super) const PER_TTL: u32 = 3;
/// Pause before a keep-alive that has failed is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The time in which a lease cannot expire. It counts from the request, because the leader starts
/// its own timer at some point before the response arrives.
#[derive(Clone, Copy)]
pub(super) struct Validity {
    /// When the last successful request was sent, by [`Environment::now`].
    pub(super) since: Duration,
    pub(super) ttl: Duration,
}

impl Validity {
    pub(super) fn new(since: Duration, ttl_seconds: i64) -> Validity {
        Validity { since, ttl: Duration::from_secs(ttl_seconds.unsigned_abs()) }
    }

    /// When this share of the TTL has passed.
    pub(super) fn at_percent(self, percent: u32) -> Duration {
        self.since.saturating_add((self.ttl / 100).saturating_mul(percent))
    }
}

/// A successful keep-alive.
pub(super) struct Renewal {
    pub(super) response: LeaseKeepAliveResponse,
    pub(super) validity: Validity,
}

/// A keep-alive stream, and the member that it leads to.
struct Open {
    client: Rc<dyn Client>,
    stream: Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse>,
}

/// Sends keep-alives for one lease.
pub(super) struct Renewer<'a> {
    cluster: &'a Cluster<'a>,
    id: i64,
    /// The stream that has served the last keep-alive.
    open: Rc<Cell<Option<Open>>>,
    /// `None` until the TTL is known.
    validity: Option<Validity>,
}

impl<'a> Renewer<'a> {
    pub(super) fn new(cluster: &'a Cluster<'a>, id: i64, validity: Option<Validity>) -> Self {
        Renewer { cluster, id, open: Rc::default(), validity }
    }

    /// Renews the lease now, and then `per_ttl` times in each TTL. The stream ends only when
    /// the cluster reports that the lease is gone, and is silent during an outage.
    pub(super) fn renewals(self, per_ttl: u32) -> LocalBoxStream<'a, Renewal> {
        let next = move |(mut renewer, due): (Renewer<'a>, Option<Duration>)| async move {
            let environment = renewer.cluster.context.environment;
            if let Some(due) = due {
                sleep_until(environment, due).await;
            }
            let renewal = renewer.renew_eventually().await?;
            let validity = renewal.validity;
            renewer.validity = Some(validity);
            // A slow response must not use up the time for the next keep-alive.
            let due = (environment.now() + validity.ttl / per_ttl).min(validity.at_percent(40));
            Some((renewal, (renewer, Some(due))))
        };
        stream::unfold((self, None), next).fuse().boxed_local()
    }

    async fn renew_eventually(&self) -> Option<Renewal> {
        let environment = self.cluster.context.environment;
        let delay = self.validity.map_or(HEDGE_DELAY, |it| HEDGE_DELAY.min(it.ttl / 10));
        loop {
            match self.cluster.hedge(delay, &|client| self.attempt(client)).await {
                Ok(renewal) => return renewal,
                Err(error) => self.cluster.note_failure(&error),
            }
            environment.sleep(RETRY_PAUSE).await;
        }
    }

    /// One keep-alive at one member. The result is `None` if the lease is gone.
    pub(super) fn attempt(&self, client: Rc<dyn Client>) -> Reply<'a, Option<Renewal>> {
        let (cluster, id, kept) = (self.cluster, self.id, self.open.clone());
        Box::pin(async move {
            let since = cluster.context.environment.now();
            let open = kept.take().filter(|open| Rc::ptr_eq(&open.client, &client));
            let mut open =
                open.unwrap_or_else(|| Open { stream: client.lease_keep_alive(), client });
            let mut response = open.ask(id).await?;
            // A hedged request may reach a deposed leader, which does not know newer leases, or one
            // that has not applied the grant yet. etcd 3.5 then reports a live lease as gone.
            if response.is_none() && cluster.hedges() {
                open.stream = open.client.lease_keep_alive();
                match open.client.member_list(MemberListRequest { linearizable: true }).await {
                    Err(error) if is_transient(&error) => return Err(error),
                    _ => response = open.ask(id).await?,
                }
            }
            kept.set(Some(open));
            // Saved experiments replay with etcdctl's timing, which counts from the response.
            let since = if cluster.hedges() { since } else { cluster.context.environment.now() };
            let renewal = |response: LeaseKeepAliveResponse| Renewal {
                validity: Validity::new(since, response.ttl),
                response,
            };
            Ok(response.map(renewal))
        })
    }
}

impl Open {
    async fn ask(&mut self, id: i64) -> Result<Option<LeaseKeepAliveResponse>, RpcError> {
        // If the stream has ended, the next read tells why.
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
