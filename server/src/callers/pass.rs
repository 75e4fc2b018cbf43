//! The way of one call through its caller's limits and its lane.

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

use super::account::{Counted, Effect};
use super::budget::{Budget, Limit, Resource};
use super::demand::{HEALTH_KEY, Kind, LARGEST_HEALTH_CHECK};
use super::lane::{Ticket, Work};
use super::link::EXCESS_GRACE;
use super::{Callers, Demand, Session};

/// How long a call waits for its rates. It is below etcdctl's timeout of 5 seconds, so that the
/// client learns the reason.
const LONGEST_WAIT: Duration = Duration::from_secs(3);
/// The costs of the calls that may wait for one budget.
const WAITING_BYTES: u64 = 32 << 20;
/// A caller may have this many calls waiting even if others have filled the budget's queue.
const OWN_WAITING_CALLS: u64 = 4;

#[derive(Default)]
pub(crate) struct Pass {
    session: Option<Arc<Session>>,
    demand: Demand,
    ticket: Option<Ticket>,
    prepaid: Option<Prepaid>,
    /// The lease that it grants, which counts for its caller already.
    lease: Option<i64>,
    /// The member watches keys for a call that waits for a lock.
    watchers: Option<Watchers>,
    /// Whether it keeps a connection open that is beyond the limit.
    is_vital: bool,
    /// Whether it has passed all limits because the value of [`HEALTH_KEY`] was small.
    expects_small_answer: bool,
    /// The node's own timeout would begin only after the wait for a turn.
    deadline: Option<Instant>,
    /// When it began to wait for a rate, and when it stopped.
    delayed_at: Option<Instant>,
    resumed_at: Option<Instant>,
}

/// What was charged for a response before its size was known.
struct Prepaid {
    budget: Arc<Budget>,
    bytes: u64,
}

impl Pass {
    /// Waits until the call may go to the node. Without a `session` it may at once.
    pub(crate) async fn enter(
        &mut self,
        session: Option<Arc<Session>>,
        mut demand: Demand,
    ) -> Result<(), Error> {
        let Some(session) = session else { return Ok(()) };
        self.session = Some(session.clone());
        if let Kind::HealthKey { revision, has_value } = demand.kind {
            self.expects_small_answer = !has_value || !session.is_health_key_large(revision);
            demand.kind = if self.expects_small_answer { Kind::Monitoring } else { Kind::Read };
        }
        if demand.kind != Kind::Monitoring {
            session.count_call(demand.cost());
        }
        self.demand = demand;
        if let Some(budget) = session.account.budget()
            && !self.pay_at_once(&session, budget)?
        {
            // Boxed, so that the future of a call that does not wait stays small.
            let paid = session.unless_ended(self.pay(&session)).boxed().await;
            self.resumed_at = Some(Instant::now());
            paid?;
        }
        if let Kind::Grant { lease } = self.demand.kind {
            session.hold(Resource::Leases)?;
            self.lease = Some(lease);
        }
        if self.demand.kind == Kind::Lock {
            self.watchers.insert(Watchers::new(Some(session.clone()))).add()?;
        }
        let mut ticket = match self.demand.kind {
            Kind::Monitoring | Kind::Read | Kind::List | Kind::Other => return Ok(()),
            Kind::Login | Kind::Password => Ticket::take(session, Work::Login, self.demand.cost()),
            _ => Ticket::take(session, Work::Write, self.demand.cost()),
        };
        if ticket.must_wait() {
            let deadline = ticket.wait().boxed().await?;
            self.deadline = Some(deadline).filter(|_| self.demand.kind != Kind::Lock);
        }
        match self.demand.kind {
            Kind::Lock => ticket.abandon(),
            _ => self.ticket = Some(ticket),
        }
        Ok(())
    }

    /// Returns false if the call has to wait, and has then charged nothing.
    fn pay_at_once(&mut self, session: &Session, budget: Arc<Budget>) -> Result<bool, Error> {
        if session.always_passes(&self.demand.kind) {
            self.is_vital = self.demand.kind != Kind::Monitoring;
            session.vital_calls.fetch_add(u64::from(self.is_vital), Relaxed);
            return Ok(true);
        }
        session.check_connection()?;
        let is_report_only = budget.rule.is_report_only();
        let has_queue = budget.waiting_bytes.load(Relaxed) > 0;
        let longest = if is_report_only { LONGEST_WAIT.as_secs_f64() } else { 0.0 };
        let expected = self.expected(&budget).map_or(0, |bytes| bytes.load(Relaxed));
        let rates = || {
            let limits = self.limits().iter();
            limits.filter_map(|limit| Some((*limit, budget.rate(*limit)?)))
        };
        if has_queue {
            return Ok(rates().next().is_none());
        }
        let mut delayed_by = None;
        for (paid, (limit, rate)) in rates().enumerate() {
            let wait = rate.take_within(longest, self.amount(limit, expected));
            if wait > longest {
                rates().take(paid).for_each(|(it, rate)| rate.charge(-self.amount(it, expected)));
                if is_report_only {
                    session.account.note(Effect::Refused, limit);
                }
                return Ok(is_report_only);
            }
            delayed_by = delayed_by.or((wait > 0.0).then_some(limit));
        }
        delayed_by.into_iter().for_each(|limit| session.account.note(Effect::Delayed, limit));
        self.prepaid = Some(Prepaid { budget, bytes: expected });
        Ok(true)
    }

    /// Waits for each rate in turn. If the caller's rule changes meanwhile, the new one applies.
    async fn pay(&mut self, session: &Session) -> Result<(), Error> {
        let account = &session.account;
        let own = Counted::add(&account.waiting, 1);
        let deadline = Instant::now() + LONGEST_WAIT;
        'rule: while let Some(budget) = account.budget().filter(|it| !it.rule.is_report_only()) {
            let queued = Counted::add(&budget.waiting_bytes, self.demand.cost());
            let estimate = self.expected(&budget);
            let mut expected = 0;
            let mut first = None;
            for &limit in self.limits() {
                let Some(rate) = budget.rate(limit) else { continue };
                let request = self.amount(limit, 0);
                let mut taken = std::pin::pin!(async {
                    // Grants that wait for their own rate do not hold up other requests.
                    if limit != Limit::LeaseRate && first.is_none() {
                        first = Some(session.first.lock().await);
                    }
                    if limit == Limit::ByteRate {
                        expected = estimate.map_or(0, |bytes| bytes.load(Relaxed));
                    }
                    rate.take(request + expected as f64, || session.has(&budget)).await
                });
                let taken = match taken.as_mut().now_or_never() {
                    Some(taken) => taken,
                    None if queued.before > WAITING_BYTES && own.before >= OWN_WAITING_CALLS => {
                        return Err(session.refuse(limit));
                    }
                    None => {
                        if self.delayed_at.replace(deadline - LONGEST_WAIT).is_none() {
                            account.note(Effect::Delayed, budget.scarcest(limit));
                        }
                        let waited = timeout_at(deadline, taken).await;
                        waited.map_err(|_| session.refuse(budget.scarcest(limit)))?
                    }
                };
                if !taken {
                    continue 'rule;
                }
            }
            self.prepaid = Some(Prepaid { budget: budget.clone(), bytes: expected });
            break;
        }
        Ok(())
    }

    fn limits(&self) -> &'static [Limit] {
        match self.demand.kind {
            Kind::Grant { .. } => &[Limit::LeaseRate, Limit::RequestRate, Limit::ByteRate],
            _ => &[Limit::RequestRate, Limit::ByteRate],
        }
    }

    fn amount(&self, limit: Limit, response_bytes: u64) -> f64 {
        if limit == Limit::ByteRate { (self.demand.bytes + response_bytes) as f64 } else { 1.0 }
    }

    fn expected<'a>(&self, budget: &'a Budget) -> Option<&'a AtomicU64> {
        match self.demand.kind {
            Kind::List => Some(&budget.list_bytes),
            Kind::Read => Some(&budget.read_bytes),
            _ => None,
        }
    }

    /// Runs the call's `work`. One that waits for a lock ends when its caller is disconnected.
    pub(crate) fn run<T>(
        &self,
        mut work: Pin<&mut impl Future<Output = Result<T, Error>>>,
    ) -> impl Future<Output = Result<T, Error>> {
        let session = self.session.as_ref().filter(|_| self.demand.kind == Kind::Lock);
        let mut ending = session.map(|session| Box::pin(session.ending.cancelled()));
        let mut timer = self.deadline.map(|deadline| Box::pin(sleep_until(deadline)));
        poll_fn(move |cx| {
            if ending.as_mut().is_some_and(|ending| ending.poll_unpin(cx).is_ready()) {
                return Poll::Ready(Err(disconnected()));
            }
            match (work.as_mut().poll(cx), &mut timer) {
                (Poll::Pending, Some(timer)) => timer.poll_unpin(cx).map(|()| Err(Error::Timeout)),
                (polled, _) => polled,
            }
        })
    }

    /// How long a limit has made the call wait.
    pub(crate) fn delay(&self) -> Duration {
        let until = || self.resumed_at.unwrap_or_else(Instant::now);
        self.delayed_at.map_or(Duration::ZERO, |since| until() - since)
    }

    pub(crate) fn failed(mut self, error: &Error) {
        // After a timeout, the write may still be applied.
        self.ticket.take_if(|_| error.code() != Code::Unavailable);
    }

    /// `size` returns that of the encoded answer.
    pub(crate) fn answered(mut self, size: &dyn Fn() -> usize) {
        self.ticket.take().iter_mut().for_each(|ticket| ticket.was_applied = true);
        // The value may have grown while the read waited for earlier writes.
        if self.expects_small_answer && size() > LARGEST_HEALTH_CHECK {
            let budget = self.session.as_ref().and_then(|session| session.account.budget());
            self.prepaid = budget.map(|budget| Prepaid { budget, bytes: 0 });
        }
        self.settle(size);
        let Some(session) = &self.session else { return };
        if let Kind::Revoke { lease } = self.demand.kind {
            session.account.revoked(lease);
        }
        if let Some(lease) = self.lease.take() {
            session.account.granted(lease);
        }
    }

    fn settle(&mut self, size: impl FnOnce() -> usize) {
        let Some(Prepaid { budget, bytes }) = self.prepaid.take() else { return };
        let Some(rate) = budget.rate(Limit::ByteRate) else { return };
        let size = size() as u64;
        rate.charge(size as f64 - bytes as f64);
        if let Some(expected) = self.expected(&budget).filter(|_| size > 0) {
            let least = if self.demand.kind == Kind::List { budget.least_list_bytes } else { 0 };
            expected.store(size.max(least).max(expected.load(Relaxed) / 2), Relaxed);
        }
    }
}

impl Callers {
    /// Waits for the turn of a login at the console, which no limit applies to. The turn ends when
    /// the result is dropped.
    pub(crate) async fn console_login(
        self: &Arc<Self>,
        address: Option<IpAddr>,
        bytes: usize,
    ) -> Result<impl Send + use<>, Error> {
        let cost = Demand { kind: Kind::Login, bytes: bytes as u64 }.cost();
        let mut ticket = Ticket::take(Session::uncounted(self, address), Work::Login, cost);
        ticket.wait().await.map(|_| ticket)
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        self.settle(|| 0);
        let Some(session) = &self.session else { return };
        match (self.lease, &self.ticket) {
            (Some(lease), Some(_)) => session.account.may_have_granted(lease),
            (Some(_), None) => session.account.release(Resource::Leases, 1),
            (None, _) => {}
        }
        self.ticket.take().into_iter().for_each(Ticket::abandon);
        if self.is_vital {
            session.keep_open_for(EXCESS_GRACE);
            session.vital_calls.fetch_sub(1, Relaxed);
        }
    }
}

fn disconnected() -> Error {
    Error::Other(Code::Unavailable, "an administrator has disconnected this caller".to_owned())
}

impl Session {
    /// Runs `work` until the caller is disconnected.
    pub(crate) async fn unless_ended<E: From<Error>>(
        &self,
        work: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        tokio::select! {
            biased;
            () = self.ending.cancelled() => Err(disconnected().into()),
            ended = work => ended,
        }
    }

    /// Waits until a snapshot or a streamed range may send `bytes` more. It is never refused.
    pub(crate) async fn pace(&self, bytes: impl FnOnce() -> usize) {
        let Some(budget) = self.account.budget() else { return };
        let Some(rate) = budget.rate(Limit::ByteRate) else { return };
        if !budget.rule.is_report_only() {
            rate.take(bytes() as f64, || self.has(&budget)).await;
        } else if rate.take_within(0.0, bytes() as f64) > 0.0 {
            self.account.note(Effect::Delayed, Limit::ByteRate);
        }
    }

    fn has(&self, budget: &Arc<Budget>) -> bool {
        self.account.budget().is_some_and(|own| Arc::ptr_eq(&own, budget))
    }

    fn always_passes(&self, kind: &Kind) -> bool {
        match kind {
            Kind::Monitoring | Kind::Login | Kind::Revoke { .. } | Kind::Unlock => true,
            Kind::Deletion { key } => self.lease_of(key).is_some_and(|lease| lease != 0),
            Kind::Read
            | Kind::HealthKey { .. }
            | Kind::List
            | Kind::Password
            | Kind::Write
            | Kind::Grant { .. }
            | Kind::Lock
            | Kind::Other => false,
        }
    }

    fn is_health_key_large(&self, revision: i64) -> bool {
        let request = RangeRequest { key: HEALTH_KEY.into(), revision, ..Default::default() };
        let found =
            self.callers.member().and_then(|member| member.inspector().look_at_keys(&request).ok());
        found.is_some_and(|(answer, _)| answer.encoded_len() > LARGEST_HEALTH_CHECK)
    }

    fn lease_of(&self, key: &Bytes) -> Option<i64> {
        let request = RangeRequest { key: key.clone(), serializable: true, ..Default::default() };
        let found = self.callers.member()?.range(&Caller::Internal, request).now_or_never()?;
        Some(found.ok()?.kvs.first()?.lease)
    }

    fn check_connection(&self) -> Result<(), Error> {
        if self.is_within_limit() { Ok(()) } else { Err(self.refuse(Limit::Connections)) }
    }

    fn hold(&self, resource: Resource) -> Result<(), Error> {
        if self.account.try_hold(resource) { Ok(()) } else { Err(self.refuse(resource.limit())) }
    }

    fn refuse(&self, limit: Limit) -> Error {
        self.account.note(Effect::Refused, limit);
        Error::RequestTooManyRequests
    }
}

/// The watchers of one stream, which count for its caller until this is dropped.
pub(crate) struct Watchers {
    session: Option<Arc<Session>>,
    count: u64,
}

impl Watchers {
    pub(crate) fn new(session: Option<Arc<Session>>) -> Watchers {
        Watchers { session, count: 0 }
    }

    pub(crate) fn add(&mut self) -> Result<(), Error> {
        let Some(session) = &self.session else { return Ok(()) };
        session.check_connection()?;
        session.hold(Resource::Watchers)?;
        session.watchers.fetch_add(1, Relaxed);
        self.count += 1;
        Ok(())
    }

    /// Gives back those that have ended, or that the node has not created.
    pub(crate) fn reduce_to(&mut self, count: usize) {
        let ended = self.count.saturating_sub(count as u64);
        if let Some(session) = self.session.as_ref().filter(|_| ended > 0) {
            session.account.release(Resource::Watchers, ended);
            session.watchers.fetch_sub(ended, Relaxed);
            self.count -= ended;
        }
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        self.reduce_to(0);
    }
}
