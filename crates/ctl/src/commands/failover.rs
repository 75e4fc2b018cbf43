//! The connection of a long-running command, which moves to another member when its own fails.
//!
//! A frozen member keeps its connections open and an isolated one still answers pings, so neither
//! causes an error in time to save a lease. Requests that are safe to retry are therefore hedged:
//! if the current member is slow or fails, every endpoint gets the request on a new connection, and
//! the first member to respond becomes the current one.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use coracle_api::error::Error;
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;

use super::{Context, DEADLINE_EXCEEDED, Failure, INTERNAL, UNAVAILABLE, deadline_exceeded};
use crate::client::{Client, Reply, RpcError};
use crate::environment::Connection;

/// How long the current member may take before the others get a request too.
pub(super) const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The longest pause before an endpoint that has failed is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Sends a request to one member.
pub(super) type Attempt<'a, 'r, T> = &'a dyn Fn(Rc<dyn Client>) -> Reply<'r, T>;

/// A response, and the member that has sent it.
struct Served<T> {
    client: Rc<dyn Client>,
    response: T,
}

pub(super) struct Cluster<'a> {
    pub(super) context: &'a Context<'a>,
    connection: Connection,
    current: RefCell<Rc<dyn Client>>,
    /// Why attempts have failed since the last success. A member's error outranks the network's.
    failure: RefCell<Option<RpcError>>,
}

impl<'a> Cluster<'a> {
    /// Waits for a member as [`Context::patient_client`] does.
    pub(super) async fn wait_for(context: &'a Context<'a>) -> Result<Cluster<'a>, Failure> {
        let connection = context.connection().await?;
        let client = context.patient_client(connection.clone()).await?;
        Ok(Cluster::new(context, connection, client))
    }

    /// Fails if no member answers within `--command-timeout`.
    pub(super) async fn connect(context: &'a Context<'a>) -> Result<Cluster<'a>, Failure> {
        let connection = context.connection().await?;
        let client = context.client_of(connection.clone()).await?;
        Ok(Cluster::new(context, connection, client))
    }

    pub(super) fn new(
        context: &'a Context<'a>,
        connection: Connection,
        mut client: Box<dyn Client>,
    ) -> Cluster<'a> {
        // Otherwise a ping could reach another member than the stream that it checks.
        client.stay_on_member();
        let current = RefCell::new(Rc::from(client));
        Cluster { context, connection, current, failure: RefCell::default() }
    }

    pub(super) fn client(&self) -> Rc<dyn Client> {
        self.current.borrow().clone()
    }

    pub(super) fn is_current(&self, client: &Rc<dyn Client>) -> bool {
        Rc::ptr_eq(&self.current.borrow(), client)
    }

    pub(super) fn hedges(&self) -> bool {
        self.context.environment.hedges_requests()
    }

    /// Whether a stream could move to another endpoint.
    pub(super) fn has_alternatives(&self) -> bool {
        self.hedges() && self.connection.endpoints.len() > 1
    }

    /// Why no member is responding.
    pub(super) fn failure(&self) -> RpcError {
        self.failure.borrow().clone().unwrap_or_else(deadline_exceeded)
    }

    pub(super) fn note_failure(&self, error: &RpcError) {
        let mut failure = self.failure.borrow_mut();
        if error.is_from_store() || !failure.as_ref().is_some_and(RpcError::is_from_store) {
            *failure = Some(error.clone());
        }
    }

    /// A request that may take `--command-timeout`.
    pub(super) async fn call<T>(&self, attempt: Attempt<'_, '_, T>) -> Result<T, RpcError> {
        let outcome = self.context.within_timeout(Box::pin(self.hedge(HEDGE_DELAY, attempt))).await;
        outcome.map_err(|error| match self.failure() {
            failure if error.is_deadline() && failure.is_from_store() => failure,
            _ => error,
        })
    }

    /// A request that outlasts an outage, if the host hedges. The caller limits the time.
    pub(super) async fn persist<T>(&self, attempt: Attempt<'_, '_, T>) -> Result<T, RpcError> {
        match self.hedges() {
            true => self.hedge(HEDGE_DELAY, attempt).await,
            false => self.call(attempt).await,
        }
    }

    /// Makes a member that responds and has a leader the current one. The caller limits the time.
    pub(super) async fn find_member(&self, delay: Duration) -> Result<(), RpcError> {
        self.hedge(delay, &|client| Box::pin(async move { client.ping().await })).await
    }

    /// Returns the first response, or the first error that a retry would not change. The caller
    /// limits the time.
    pub(super) async fn hedge<T>(
        &self,
        delay: Duration,
        attempt: Attempt<'_, '_, T>,
    ) -> Result<T, RpcError> {
        let client = self.client();
        if !self.hedges() {
            return attempt(client).await;
        }
        let first = async {
            let response = attempt(client.clone()).await;
            let response = response.inspect_err(|error| self.note_failure(error))?;
            Ok(Served { client: client.clone(), response })
        };
        let mut others = pin!(self.ask_all(delay, attempt));
        let outcome = match select(pin!(first), self.context.environment.sleep(delay)).await {
            Either::Left((outcome, _)) => Either::Left(outcome),
            // The first attempt stays open, so a slow cluster has the caller's whole time limit.
            Either::Right((_, first)) => match select(first, &mut others).await {
                Either::Left((outcome, _)) => Either::Left(outcome),
                Either::Right((outcome, _)) => Either::Right(outcome),
            },
        };
        let served = match outcome {
            Either::Left(Err(error)) if may_succeed_elsewhere(&error) => others.await?,
            outcome => outcome.into_inner()?,
        };
        // A concurrent request may have moved to another member already.
        if self.is_current(&client) {
            self.current.replace(served.client);
        }
        self.failure.take();
        Ok(served.response)
    }

    async fn ask_all<T>(
        &self,
        delay: Duration,
        attempt: Attempt<'_, '_, T>,
    ) -> Result<Served<T>, RpcError> {
        let endpoints = &self.connection.endpoints;
        let attempts = endpoints.iter().map(|endpoint| async move {
            let timeout = self.context.parsed.duration("command-timeout");
            let patient = self.ask(endpoint, Pace { delay, limit: timeout }, attempt);
            // A request can hang although the next one would succeed: etcd's follower keeps waiting
            // for a frozen leader, and a load balancer may have chosen a frozen member.
            let impatient = async {
                self.context.environment.sleep(delay).await;
                self.ask(endpoint, Pace { delay, limit: delay }, attempt).await
            };
            select(pin!(patient), pin!(impatient)).await.factor_first().0
        });
        let mut attempts = FuturesUnordered::from_iter(attempts);
        while let Some(outcome) = attempts.next().await {
            match outcome {
                Asked::Finished(outcome) => return outcome,
                Asked::Unusable(error) if attempts.is_empty() => return Err(error),
                Asked::Unusable(_) => {}
            }
        }
        Err(self.failure())
    }

    /// Retries the request at one endpoint.
    async fn ask<T>(&self, endpoint: &str, pace: Pace, attempt: Attempt<'_, '_, T>) -> Asked<T> {
        let context = self.context;
        let mut connected: Option<Rc<dyn Client>> = None;
        loop {
            let began = context.environment.now();
            let client = match connected.take() {
                Some(client) => Ok(client),
                None => {
                    let connecting = context.environment.connect(self.connection.to(endpoint));
                    context.within(pace.limit.saturating_mul(2), connecting).await.map(Rc::from)
                }
            };
            let error = match client {
                Err(error) if is_transient(&error) => error,
                Err(error) => return Asked::Unusable(error),
                Ok(client) => match context.within(pace.limit, attempt(client.clone())).await {
                    Ok(response) => return Asked::Finished(Ok(Served { client, response })),
                    Err(error) if is_transient(&error) => {
                        // A member's own error shows that the connection works.
                        connected = error.is_from_store().then_some(client);
                        error
                    }
                    Err(error) if may_succeed_elsewhere(&error) => return Asked::Unusable(error),
                    Err(error) => return Asked::Finished(Err(error)),
                },
            };
            self.note_failure(&error);
            let elapsed = context.environment.now() - began;
            context.environment.sleep(pace.delay.min(RETRY_PAUSE).saturating_sub(elapsed)).await;
        }
    }
}

/// The timing of [`Cluster::ask`].
#[derive(Clone, Copy)]
struct Pace {
    /// The hedge delay, which also limits the pause between attempts.
    delay: Duration,
    /// How long one attempt may take.
    limit: Duration,
}

/// The outcome of [`Cluster::ask`].
enum Asked<T> {
    Finished(Result<Served<T>, RpcError>),
    /// This endpoint will not serve the request, but another one may.
    Unusable(RpcError),
}

/// Whether the same member may serve the request later.
pub(super) fn is_transient(error: &RpcError) -> bool {
    // etcd sends its own timeout of a forwarded request with the code `Unknown`.
    let is_timeout = error.code == DEADLINE_EXCEEDED || error.is_deadline();
    let is_unavailable = matches!(error.code, UNAVAILABLE | INTERNAL);
    (is_timeout || is_unavailable) && !error.is(Error::NotSupportedForLearner)
}

fn may_succeed_elsewhere(error: &RpcError) -> bool {
    is_transient(error) || error.is(Error::NotSupportedForLearner)
}

/// An [`Attempt`] that sends a copy of `$request` with the client's `$method`.
macro_rules! attempt {
    ($method:ident, $request:expr) => {
        &|client: std::rc::Rc<dyn $crate::client::Client>| {
            let request = Clone::clone(&$request);
            Box::pin(async move { client.$method(request).await })
        }
    };
}
pub(super) use attempt;
