//! Takes one call through its caller's rate limits and the admission queue.

use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use futures_util::FutureExt;
use prost::Message;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::account::{CounterGuard, LimitEffect};
use super::admission_queue::{QueueEntry, WorkKind};
use super::budget::{Budget, Limit, Resource};
use super::connection::EXCESS_GRACE;
use super::request_class::{HEALTH_KEY, MAX_HEALTH_CHECK_BYTES, RequestKind};
use super::{CallerSession, Callers, RequestClass};

/// Maximum delay under a rate limit. It is below etcdctl's 5-second timeout, so that the client
/// sees the reason for the rejection.
const MAX_RATE_LIMIT_DELAY: Duration = Duration::from_secs(3);
/// Maximum total cost of the calls waiting on one budget.
const MAX_WAITING_BYTES: u64 = 32 << 20;
/// A caller may have this many calls waiting even if other callers have filled the budget's queue.
const GUARANTEED_WAITING_CALLS: u64 = 4;

#[derive(Default)]
pub(crate) struct Permit {
    session: Option<Arc<CallerSession>>,
    class: RequestClass,
    entry: Option<QueueEntry>,
    upfront_charge: Option<UpfrontCharge>,
    /// The ID of the lease that the call grants, which already counts toward the caller's limit.
    lease: Option<i64>,
    /// A call that waits for a lock counts as a watcher, because the member watches keys for it.
    watchers: Option<WatcherPermits>,
    /// Whether the call keeps its connection open even if the connection is over its caller's
    /// limit.
    is_essential: bool,
    /// Whether the call bypassed all limits because the value of [`HEALTH_KEY`] was small.
    expects_small_response: bool,
    /// The deadline of a call that was queued. The node's own timeout would not include the time in
    /// the queue.
    deadline: Option<Instant>,
    /// When the call started and stopped waiting under a rate limit.
    delayed_at: Option<Instant>,
    resumed_at: Option<Instant>,
}

/// The amount charged up front for a response whose size is not known yet.
struct UpfrontCharge {
    budget: Arc<Budget>,
    bytes: u64,
}

impl Permit {
    /// Waits until the call may proceed to the node. Returns immediately if there is no `session`.
    pub(crate) async fn acquire(
        &mut self,
        session: Option<Arc<CallerSession>>,
        mut class: RequestClass,
    ) -> Result<(), Error> {
        let Some(session) = session else { return Ok(()) };
        self.session = Some(session.clone());
        if let RequestKind::HealthKey { revision, has_value } = class.kind {
            self.expects_small_response = !has_value || !session.is_health_key_large(revision);
            class.kind = if self.expects_small_response {
                RequestKind::Monitoring
            } else {
                RequestKind::Read
            };
        }
        if class.kind != RequestKind::Monitoring {
            session.count_call(class.cost());
        }
        self.class = class;
        if let Some(budget) = session.account.budget()
            && !self.try_charge(&session, budget)?
        {
            // Boxed, so that the future of a call that does not wait stays small.
            let paid = session.unless_disconnected(self.charge(&session)).boxed().await;
            self.resumed_at = Some(Instant::now());
            paid?;
        }
        if let RequestKind::Grant { lease } = self.class.kind {
            session.acquire(Resource::Leases)?;
            self.lease = Some(lease);
        }
        if self.class.kind == RequestKind::Lock {
            self.watchers.insert(WatcherPermits::new(Some(session.clone()))).add()?;
        }
        let mut entry = match self.class.kind {
            RequestKind::Monitoring
            | RequestKind::Read
            | RequestKind::List
            | RequestKind::Other => return Ok(()),
            RequestKind::Login | RequestKind::Password => {
                QueueEntry::enqueue(session, WorkKind::Login, self.class.cost())
            }
            _ => QueueEntry::enqueue(session, WorkKind::Write, self.class.cost()),
        };
        if entry.must_wait() {
            let deadline = entry.wait().boxed().await?;
            self.deadline = (self.class.kind != RequestKind::Lock).then_some(deadline);
        }
        match self.class.kind {
            RequestKind::Lock => entry.abandon(),
            _ => self.entry = Some(entry),
        }
        Ok(())
    }

    /// Charges the call to its rate limits without waiting. Returns false, having charged nothing,
    /// if the call must wait.
    fn try_charge(&mut self, session: &CallerSession, budget: Arc<Budget>) -> Result<bool, Error> {
        if session.is_exempt(&self.class.kind) {
            self.is_essential = self.class.kind != RequestKind::Monitoring;
            session.essential_calls.fetch_add(u64::from(self.is_essential), Relaxed);
            return Ok(true);
        }
        session.check_connection_limit()?;
        let is_report_only = budget.rule.is_report_only();
        let has_queue = budget.waiting_bytes.load(Relaxed) > 0;
        let longest = if is_report_only { MAX_RATE_LIMIT_DELAY.as_secs_f64() } else { 0.0 };
        let expected = self.response_estimate(&budget).map_or(0, |bytes| bytes.load(Relaxed));
        let rates = || {
            let limits = self.rate_limits().iter();
            limits.filter_map(|limit| Some((*limit, budget.bucket_for(*limit)?)))
        };
        if has_queue {
            return Ok(rates().next().is_none());
        }
        let mut delayed_by = None;
        for (paid, (limit, rate)) in rates().enumerate() {
            let wait = rate.take_within(longest, self.token_cost(limit, expected));
            if wait > longest {
                rates()
                    .take(paid)
                    .for_each(|(it, rate)| rate.charge(-self.token_cost(it, expected)));
                if is_report_only {
                    session.account.record_effect(LimitEffect::Rejected, limit);
                }
                return Ok(is_report_only);
            }
            delayed_by = delayed_by.or((wait > 0.0).then_some(limit));
        }
        delayed_by
            .into_iter()
            .for_each(|limit| session.account.record_effect(LimitEffect::Delayed, limit));
        self.upfront_charge = Some(UpfrontCharge { budget, bytes: expected });
        Ok(true)
    }

    /// Waits on each rate limit in sequence. If the caller's rule changes meanwhile, the new rule
    /// applies.
    async fn charge(&mut self, session: &CallerSession) -> Result<(), Error> {
        let account = &session.account;
        let own = CounterGuard::add(&account.waiting_calls, 1);
        let deadline = Instant::now() + MAX_RATE_LIMIT_DELAY;
        'rule: while let Some(budget) = account.budget().filter(|it| !it.rule.is_report_only()) {
            let queued = CounterGuard::add(&budget.waiting_bytes, self.class.cost());
            let estimate = self.response_estimate(&budget);
            let mut expected = 0;
            let mut first = None;
            for &limit in self.rate_limits() {
                let Some(rate) = budget.bucket_for(limit) else { continue };
                let request = self.token_cost(limit, 0);
                let mut taken = std::pin::pin!(async {
                    // Lease grants skip this lock while they wait on the lease rate limit, so that
                    // they do not block the session's other requests.
                    if limit != Limit::LeaseRate && first.is_none() {
                        first = Some(session.rate_wait_lock.lock().await);
                    }
                    if limit == Limit::ByteRate {
                        expected = estimate.map_or(0, |bytes| bytes.load(Relaxed));
                    }
                    rate.take(request + expected as f64, || session.uses_budget(&budget)).await
                });
                let taken = match taken.as_mut().now_or_never() {
                    Some(taken) => taken,
                    None if queued.previous_value > MAX_WAITING_BYTES
                        && own.previous_value >= GUARANTEED_WAITING_CALLS =>
                    {
                        return Err(session.reject(limit));
                    }
                    None => {
                        if self.delayed_at.replace(deadline - MAX_RATE_LIMIT_DELAY).is_none() {
                            account.record_effect(LimitEffect::Delayed, budget.bottleneck(limit));
                        }
                        let waited = timeout_at(deadline, taken).await;
                        waited.map_err(|_| session.reject(budget.bottleneck(limit)))?
                    }
                };
                if !taken {
                    continue 'rule;
                }
            }
            self.upfront_charge = Some(UpfrontCharge { budget: budget.clone(), bytes: expected });
            break;
        }
        Ok(())
    }

    fn rate_limits(&self) -> &'static [Limit] {
        match self.class.kind {
            RequestKind::Grant { .. } => &[Limit::LeaseRate, Limit::RequestRate, Limit::ByteRate],
            _ => &[Limit::RequestRate, Limit::ByteRate],
        }
    }

    fn token_cost(&self, limit: Limit, response_bytes: u64) -> f64 {
        if limit == Limit::ByteRate { (self.class.bytes + response_bytes) as f64 } else { 1.0 }
    }

    fn response_estimate<'a>(&self, budget: &'a Budget) -> Option<&'a AtomicU64> {
        match self.class.kind {
            RequestKind::List => Some(&budget.list_bytes_estimate),
            RequestKind::Read => Some(&budget.read_bytes_estimate),
            _ => None,
        }
    }

    /// Runs the call's `work` under its deadline. A call that waits for a lock is cancelled when
    /// its caller is disconnected.
    pub(crate) fn run<T>(
        &self,
        mut work: Pin<&mut impl Future<Output = Result<T, Error>>>,
    ) -> impl Future<Output = Result<T, Error>> {
        let session = self.session.as_ref().filter(|_| self.class.kind == RequestKind::Lock);
        let mut cancelled = session.map(|session| Box::pin(session.cancellation.cancelled()));
        let mut timer = self.deadline.map(|deadline| Box::pin(sleep_until(deadline)));
        poll_fn(move |cx| {
            if cancelled.as_mut().is_some_and(|cancelled| cancelled.poll_unpin(cx).is_ready()) {
                return Poll::Ready(Err(disconnected_error()));
            }
            match (work.as_mut().poll(cx), &mut timer) {
                (Poll::Pending, Some(timer)) => timer.poll_unpin(cx).map(|()| Err(Error::Timeout)),
                (polled, _) => polled,
            }
        })
    }

    /// How long rate limits have delayed the call.
    pub(crate) fn delay(&self) -> Duration {
        let until = || self.resumed_at.unwrap_or_else(Instant::now);
        self.delayed_at.map_or(Duration::ZERO, |since| until() - since)
    }

    pub(crate) fn record_failure(mut self, error: &Error) {
        // After a timeout, the write may still be applied.
        self.entry.take_if(|_| error.code() != Code::Unavailable);
    }

    /// Completes a successful call. `size` returns the size of the encoded response.
    pub(crate) fn record_success(mut self, size: &dyn Fn() -> usize) {
        self.entry.take().iter_mut().for_each(|entry| entry.was_applied = true);
        // The value of the health key may have grown while the read waited for earlier writes. If
        // so, charge for the response.
        if self.expects_small_response && size() > MAX_HEALTH_CHECK_BYTES {
            let budget = self.session.as_ref().and_then(|session| session.account.budget());
            self.upfront_charge = budget.map(|budget| UpfrontCharge { budget, bytes: 0 });
        }
        self.settle_upfront_charge(size);
        let Some(session) = &self.session else { return };
        if let RequestKind::Revoke { lease } = self.class.kind {
            session.account.record_revocation(lease);
        }
        if let Some(lease) = self.lease.take() {
            session.account.record_grant(lease);
        }
    }

    fn settle_upfront_charge(&mut self, size: impl FnOnce() -> usize) {
        let Some(UpfrontCharge { budget, bytes }) = self.upfront_charge.take() else { return };
        let Some(rate) = budget.bucket_for(Limit::ByteRate) else { return };
        let size = size() as u64;
        rate.charge(size as f64 - bytes as f64);
        if let Some(expected) = self.response_estimate(&budget).filter(|_| size > 0) {
            let least =
                if self.class.kind == RequestKind::List { budget.min_list_bytes } else { 0 };
            expected.store(size.max(least).max(expected.load(Relaxed) / 2), Relaxed);
        }
    }
}

impl Callers {
    /// Waits for admission of a console login, which is exempt from limits. Dropping the result
    /// releases its queue slot.
    pub(crate) async fn admit_console_login(
        self: &Arc<Self>,
        address: Option<IpAddr>,
        bytes: usize,
    ) -> Result<impl Send + use<>, Error> {
        let cost = RequestClass { kind: RequestKind::Login, bytes: bytes as u64 }.cost();
        let mut entry =
            QueueEntry::enqueue(CallerSession::uncounted(self, address), WorkKind::Login, cost);
        entry.wait().await.map(|_| entry)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.settle_upfront_charge(|| 0);
        let Some(session) = &self.session else { return };
        match (self.lease, &self.entry) {
            (Some(lease), Some(_)) => session.account.record_pending_grant(lease),
            (Some(_), None) => session.account.release(Resource::Leases, 1),
            (None, _) => {}
        }
        self.entry.take().into_iter().for_each(QueueEntry::abandon);
        if self.is_essential {
            session.keep_open_for(EXCESS_GRACE);
            session.essential_calls.fetch_sub(1, Relaxed);
        }
    }
}

fn disconnected_error() -> Error {
    Error::Other(Code::Unavailable, "an administrator has disconnected this caller".to_owned())
}

impl CallerSession {
    /// Runs `work`, cancelling it if the caller is disconnected.
    pub(crate) async fn unless_disconnected<E: From<Error>>(
        &self,
        work: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        tokio::select! {
            biased;
            () = self.cancellation.cancelled() => Err(disconnected_error().into()),
            ended = work => ended,
        }
    }

    /// Throttles a snapshot or a streamed range until it may send `bytes` more. Never rejects.
    pub(crate) async fn throttle(&self, bytes: impl FnOnce() -> usize) {
        let Some(budget) = self.account.budget() else { return };
        let Some(rate) = budget.bucket_for(Limit::ByteRate) else { return };
        if !budget.rule.is_report_only() {
            rate.take(bytes() as f64, || self.uses_budget(&budget)).await;
        } else if rate.take_within(0.0, bytes() as f64) > 0.0 {
            self.account.record_effect(LimitEffect::Delayed, Limit::ByteRate);
        }
    }

    fn uses_budget(&self, budget: &Arc<Budget>) -> bool {
        self.account.budget().is_some_and(|own| Arc::ptr_eq(&own, budget))
    }

    fn is_exempt(&self, kind: &RequestKind) -> bool {
        match kind {
            RequestKind::Monitoring
            | RequestKind::Login
            | RequestKind::Revoke { .. }
            | RequestKind::Unlock => true,
            RequestKind::Deletion { key } => self.lease_of_key(key).is_some_and(|lease| lease != 0),
            RequestKind::Read
            | RequestKind::HealthKey { .. }
            | RequestKind::List
            | RequestKind::Password
            | RequestKind::Write
            | RequestKind::Grant { .. }
            | RequestKind::Lock
            | RequestKind::Other => false,
        }
    }

    fn is_health_key_large(&self, revision: i64) -> bool {
        let request = RangeRequest { key: HEALTH_KEY.into(), revision, ..Default::default() };
        let found =
            self.callers.member().and_then(|member| member.inspector().peek_keys(&request).ok());
        found.is_some_and(|(response, _)| response.encoded_len() > MAX_HEALTH_CHECK_BYTES)
    }

    fn lease_of_key(&self, key: &Bytes) -> Option<i64> {
        let request = RangeRequest { key: key.clone(), serializable: true, ..Default::default() };
        let found = self.callers.member()?.range(&Caller::Internal, request).now_or_never()?;
        Some(found.ok()?.kvs.first()?.lease)
    }

    fn check_connection_limit(&self) -> Result<(), Error> {
        if self.is_within_limit() { Ok(()) } else { Err(self.reject(Limit::Connections)) }
    }

    fn acquire(&self, resource: Resource) -> Result<(), Error> {
        if self.account.try_acquire(resource) { Ok(()) } else { Err(self.reject(resource.limit())) }
    }

    fn reject(&self, limit: Limit) -> Error {
        self.account.record_effect(LimitEffect::Rejected, limit);
        Error::RequestTooManyRequests
    }
}

/// Counts one stream's watchers toward its caller's limit until dropped.
pub(crate) struct WatcherPermits {
    session: Option<Arc<CallerSession>>,
    count: u64,
}

impl WatcherPermits {
    pub(crate) fn new(session: Option<Arc<CallerSession>>) -> WatcherPermits {
        WatcherPermits { session, count: 0 }
    }

    pub(crate) fn add(&mut self) -> Result<(), Error> {
        let Some(session) = &self.session else { return Ok(()) };
        session.check_connection_limit()?;
        session.acquire(Resource::Watchers)?;
        session.watchers.fetch_add(1, Relaxed);
        self.count += 1;
        Ok(())
    }

    /// Lowers the count to `count`, releasing watchers that were cancelled or that the node did not
    /// create.
    pub(crate) fn reduce_to(&mut self, count: usize) {
        let ended = self.count.saturating_sub(count as u64);
        if let Some(session) = self.session.as_ref().filter(|_| ended > 0) {
            session.account.release(Resource::Watchers, ended);
            session.watchers.fetch_sub(ended, Relaxed);
            self.count -= ended;
        }
    }
}

impl Drop for WatcherPermits {
    fn drop(&mut self) {
        self.reduce_to(0);
    }
}
