//! The client of a long-running command, which fails over to another member when its current one
//! fails.
//!
//! A frozen member keeps its connections open and an isolated one still responds to pings, so
//! neither causes an error in time to save a lease. Requests that are safe to retry are therefore
//! hedged: if the current member is slow or fails, every endpoint gets the request on a new
//! connection, and the first member to respond becomes the current one.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use coracle_api::error::Error;
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;

use super::{Context, Failure, deadline_exceeded};
use crate::client::{Client, Reply, RpcError};
use crate::codes::{DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE};
use crate::environment::ConnectionConfig;

/// How long the current member may take before the request is hedged to the other members.
pub(super) const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// Maximum delay before a failed endpoint is retried.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Sends a request to one member.
pub(super) type Attempt<'a, 'r, T> = &'a dyn Fn(Rc<dyn Client>) -> Reply<'r, T>;

/// A response, and the client of the member that sent it.
struct HedgedResponse<T> {
    client: Rc<dyn Client>,
    response: T,
}

pub(super) struct FailoverClient<'a> {
    pub(super) context: &'a Context<'a>,
    connection: ConnectionConfig,
    current: RefCell<Rc<dyn Client>>,
    /// The most relevant error since the last success. An error from a member takes precedence over
    /// a network error.
    last_error: RefCell<Option<RpcError>>,
}

impl<'a> FailoverClient<'a> {
    /// Waits for a member as [`Context::wait_for_client`] does.
    pub(super) async fn wait_for_member(
        context: &'a Context<'a>,
    ) -> Result<FailoverClient<'a>, Failure> {
        let connection = context.connection().await?;
        let client = context.wait_for_client(connection.clone()).await?;
        Ok(FailoverClient::new(context, connection, client))
    }

    /// Connects, and fails if no member responds within `--command-timeout`.
    pub(super) async fn connect(context: &'a Context<'a>) -> Result<FailoverClient<'a>, Failure> {
        let connection = context.connection().await?;
        let client = context.client_for(connection.clone()).await?;
        Ok(FailoverClient::new(context, connection, client))
    }

    pub(super) fn new(
        context: &'a Context<'a>,
        connection: ConnectionConfig,
        mut client: Box<dyn Client>,
    ) -> FailoverClient<'a> {
        // Pin the client to one member. Otherwise a ping could reach a different member than the
        // stream whose health it checks.
        client.disable_failover();
        let current = RefCell::new(Rc::from(client));
        FailoverClient { context, connection, current, last_error: RefCell::default() }
    }

    pub(super) fn client(&self) -> Rc<dyn Client> {
        self.current.borrow().clone()
    }

    pub(super) fn is_current(&self, client: &Rc<dyn Client>) -> bool {
        Rc::ptr_eq(&self.current.borrow(), client)
    }

    /// Whether a stream could fail over to another endpoint.
    pub(super) fn has_alternatives(&self) -> bool {
        self.connection.endpoints.len() > 1
    }

    /// The most relevant error since the last success, or a deadline error if there was none.
    pub(super) fn last_error(&self) -> RpcError {
        self.last_error.borrow().clone().unwrap_or_else(deadline_exceeded)
    }

    pub(super) fn record_failure(&self, error: &RpcError) {
        let mut failure = self.last_error.borrow_mut();
        if error.is_from_store() || !failure.as_ref().is_some_and(RpcError::is_from_store) {
            *failure = Some(error.clone());
        }
    }

    /// Sends a hedged request, limited by `--command-timeout`.
    pub(super) async fn call<T>(&self, attempt: Attempt<'_, '_, T>) -> Result<T, RpcError> {
        let outcome =
            self.context.with_command_timeout(Box::pin(self.hedge(HEDGE_DELAY, attempt))).await;
        outcome.map_err(|error| match self.last_error() {
            failure if error.is_deadline_exceeded() && failure.is_from_store() => failure,
            _ => error,
        })
    }

    /// Sends a request, retrying it throughout an outage. The caller applies the timeout.
    pub(super) async fn call_with_retry<T>(
        &self,
        attempt: Attempt<'_, '_, T>,
    ) -> Result<T, RpcError> {
        self.hedge(HEDGE_DELAY, attempt).await
    }

    /// Switches to a member that responds and has a leader. The caller applies the timeout.
    pub(super) async fn find_member(&self, delay: Duration) -> Result<(), RpcError> {
        self.hedge(delay, &|client| Box::pin(async move { client.ping().await })).await
    }

    /// Sends a hedged request. Returns the first response, or the first non-retryable error. The
    /// caller applies the timeout.
    pub(super) async fn hedge<T>(
        &self,
        delay: Duration,
        attempt: Attempt<'_, '_, T>,
    ) -> Result<T, RpcError> {
        let client = self.client();
        let first = async {
            let response = attempt(client.clone()).await;
            let response = response.inspect_err(|error| self.record_failure(error))?;
            Ok(HedgedResponse { client: client.clone(), response })
        };
        let mut others = pin!(self.try_all_endpoints(delay, attempt));
        let outcome = match select(pin!(first), self.context.environment.sleep(delay)).await {
            Either::Left((outcome, _)) => Either::Left(outcome),
            // The first attempt stays in flight, so a slow cluster gets the caller's whole timeout.
            Either::Right((_, first)) => match select(first, &mut others).await {
                Either::Left((outcome, _)) => Either::Left(outcome),
                Either::Right((outcome, _)) => Either::Right(outcome),
            },
        };
        let served = match outcome {
            Either::Left(Err(error)) if may_succeed_elsewhere(&error) => others.await?,
            outcome => outcome.into_inner()?,
        };
        // A concurrent request may already have failed over to another member.
        if self.is_current(&client) {
            self.current.replace(served.client);
        }
        self.last_error.take();
        Ok(served.response)
    }

    async fn try_all_endpoints<T>(
        &self,
        delay: Duration,
        attempt: Attempt<'_, '_, T>,
    ) -> Result<HedgedResponse<T>, RpcError> {
        let endpoints = &self.connection.endpoints;
        let attempts = endpoints.iter().map(|endpoint| async move {
            let timeout = self.context.parsed.duration("command-timeout");
            let long_attempts =
                self.try_endpoint(endpoint, RetryTiming { delay, timeout }, attempt);
            // Also make attempts with a short timeout, because a request can hang although a retry
            // would succeed: etcd's follower keeps waiting for a frozen leader, and a load balancer
            // may have chosen a frozen member.
            let short_attempts = async {
                self.context.environment.sleep(delay).await;
                self.try_endpoint(endpoint, RetryTiming { delay, timeout: delay }, attempt).await
            };
            select(pin!(long_attempts), pin!(short_attempts)).await.factor_first().0
        });
        let mut attempts = FuturesUnordered::from_iter(attempts);
        while let Some(outcome) = attempts.next().await {
            match outcome {
                EndpointOutcome::Finished(outcome) => return outcome,
                EndpointOutcome::Unusable(error) if attempts.is_empty() => return Err(error),
                EndpointOutcome::Unusable(_) => {}
            }
        }
        Err(self.last_error())
    }

    /// Sends the request to one endpoint, retrying after transient errors.
    async fn try_endpoint<T>(
        &self,
        endpoint: &str,
        timing: RetryTiming,
        attempt: Attempt<'_, '_, T>,
    ) -> EndpointOutcome<T> {
        let context = self.context;
        let mut connected: Option<Rc<dyn Client>> = None;
        loop {
            let began = context.environment.now();
            let client = match connected.take() {
                Some(client) => Ok(client),
                None => {
                    let connecting =
                        context.environment.connect(self.connection.with_endpoint(endpoint));
                    context
                        .with_timeout(timing.timeout.saturating_mul(2), connecting)
                        .await
                        .map(Rc::from)
                }
            };
            let error = match client {
                Err(error) if is_transient(&error) => error,
                Err(error) => return EndpointOutcome::Unusable(error),
                Ok(client) => match context
                    .with_timeout(timing.timeout, attempt(client.clone()))
                    .await
                {
                    Ok(response) => {
                        return EndpointOutcome::Finished(Ok(HedgedResponse { client, response }));
                    }
                    Err(error) if is_transient(&error) => {
                        // An error from the member itself shows that the connection works, so reuse
                        // it.
                        connected = error.is_from_store().then_some(client);
                        error
                    }
                    Err(error) if may_succeed_elsewhere(&error) => {
                        return EndpointOutcome::Unusable(error);
                    }
                    Err(error) => return EndpointOutcome::Finished(Err(error)),
                },
            };
            self.record_failure(&error);
            let elapsed = context.environment.now() - began;
            context
                .environment
                .sleep(timing.delay.min(MAX_RETRY_DELAY).saturating_sub(elapsed))
                .await;
        }
    }
}

/// The retry timing of [`FailoverClient::try_endpoint`].
#[derive(Clone, Copy)]
struct RetryTiming {
    /// The hedge delay, which also caps the delay between attempts.
    delay: Duration,
    /// The timeout of one attempt.
    timeout: Duration,
}

/// The outcome of [`FailoverClient::try_endpoint`].
enum EndpointOutcome<T> {
    Finished(Result<HedgedResponse<T>, RpcError>),
    /// This endpoint will not serve the request, but another one may.
    Unusable(RpcError),
}

/// Whether a retry on the same member may succeed.
pub(super) fn is_transient(error: &RpcError) -> bool {
    // etcd sends its own timeout of a forwarded request with the code `Unknown`.
    let is_timeout = error.code == DEADLINE_EXCEEDED || error.is_deadline_exceeded();
    let is_unavailable = matches!(error.code, UNAVAILABLE | INTERNAL);
    // etcd sends this error with the code `Unknown`, so only its message identifies it.
    let is_overloaded = error.is(Error::RequestTooManyRequests);
    (is_timeout || is_unavailable || is_overloaded) && !error.is(Error::NotSupportedForLearner)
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
