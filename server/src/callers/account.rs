//! Per-caller accounting: held resources, the budget, and recent delays and rejections.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_api::console::{CallerId, CallerState};
use coracle_api::hidden::escape_hidden;
use coracle_core::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::budget::{Budget, Limit, LimitTotals, Resource};
use super::short_name;
use crate::scheduling::caller_id;

/// Maximum number of rate-limit warnings that are logged per statistics period.
const MAX_LOGGED_LINES: u64 = 20;
/// Maximum number of a caller's leases that one maintenance tick checks for existence.
const LEASES_PER_TICK: usize = 5_000;
/// A grant with an unknown outcome counts as failed if its lease does not exist after this time.
const PENDING_GRANT_TIMEOUT: Duration = Duration::from_secs(5);

/// What identifies a caller. A missing name is empty. Unlike in [`CallerId`], names are not
/// shortened.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct CallerIdentity {
    pub(super) user: String,
    pub(super) certificate: String,
    /// The client's IP address, or `None` for a unix socket.
    pub(super) address: Option<IpAddr>,
}

impl CallerIdentity {
    pub(super) fn to_console(&self) -> CallerId {
        CallerId {
            user: short_name(&self.user),
            certificate: short_name(&self.certificate),
            address: self.address.map_or_else(|| "unix socket".to_owned(), |it| it.to_string()),
        }
    }

    /// Whether every non-empty name in `filter` matches, either in full or in its shortened form.
    pub(super) fn matches(&self, filter: &CallerId) -> bool {
        let fits = |filter: &str, name: &str| {
            filter.is_empty()
                || filter == name
                || escape_hidden(filter) == escape_hidden(&short_name(name))
        };
        let has_address = match filter.address.parse::<IpAddr>() {
            Ok(address) => self.address == Some(address.to_canonical()),
            Err(_) => filter.address.is_empty() || filter.address == self.to_console().address,
        };
        has_address
            && fits(&filter.user, &self.user)
            && fits(&filter.certificate, &self.certificate)
    }
}

pub(super) struct Account {
    pub(super) identity: Arc<CallerIdentity>,
    pub(super) id: u64,
    /// Total costs of the caller's writes and logins that are queued or running.
    pub(super) write_cost: AtomicU64,
    pub(super) login_cost: AtomicU64,
    pub(super) waiting_calls: AtomicU64,
    /// Number of connections over the caller's limit. They do not count as held resources.
    pub(super) excess_connections: AtomicU64,
    pub(super) gateway_streams: OnceLock<Arc<Semaphore>>,
    /// Whether a rule applies to the caller. If not, its calls skip the `state` lock.
    has_budget: AtomicBool,
    state: Mutex<AccountState>,
    totals: Arc<LimitTotals>,
}

struct AccountState {
    budget: Option<Arc<Budget>>,
    /// Number of held resources of each kind. Leases include grants in flight.
    held: [u64; Resource::ALL.len()],
    leases: BTreeSet<i64>,
    /// The lease ID at which the next check resumes.
    lease_cursor: i64,
    pending_grants: Vec<PendingGrant>,
    previous: PeriodCounts,
    current: PeriodCounts,
}

/// A lease grant whose call finished with an unknown outcome.
struct PendingGrant {
    lease: i64,
    since: Instant,
}

#[derive(Clone, Copy)]
struct PeriodCounts {
    started_at: Instant,
    granted_leases: u64,
    delayed: u64,
    rejected: u64,
}

impl PeriodCounts {
    fn new() -> PeriodCounts {
        PeriodCounts { started_at: Instant::now(), granted_leases: 0, delayed: 0, rejected: 0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LimitEffect {
    Delayed,
    Rejected,
}

impl AccountState {
    fn release(&mut self, resource: Resource, count: u64) {
        self.held[resource as usize] -= count;
        self.budget.iter().for_each(|budget| budget.remove(resource, count));
    }

    fn set_budget(&mut self, budget: Option<Arc<Budget>>) {
        for resource in Resource::ALL {
            let held = self.held[resource as usize];
            self.budget.iter().for_each(|former| former.remove(resource, held));
            budget.iter().for_each(|budget| budget.add(resource, held));
        }
        self.budget = budget;
    }
}

impl Drop for AccountState {
    fn drop(&mut self) {
        self.set_budget(None);
    }
}

impl Account {
    pub(super) fn new(identity: CallerIdentity, totals: Arc<LimitTotals>) -> Account {
        let state = AccountState {
            budget: None,
            held: Default::default(),
            leases: BTreeSet::new(),
            lease_cursor: i64::MIN,
            pending_grants: Vec::new(),
            previous: PeriodCounts::new(),
            current: PeriodCounts::new(),
        };
        Account {
            id: caller_id(&identity),
            identity: Arc::new(identity),
            write_cost: AtomicU64::new(0),
            login_cost: AtomicU64::new(0),
            waiting_calls: AtomicU64::new(0),
            excess_connections: AtomicU64::new(0),
            gateway_streams: OnceLock::new(),
            has_budget: AtomicBool::new(false),
            state: Mutex::new(state),
            totals,
        }
    }

    /// Selects the budget of the first rule that matches the caller.
    pub(super) fn choose_budget(&self, budgets: &[Arc<Budget>]) {
        let found = budgets.iter().find(|budget| budget.rule.matches(&self.identity));
        let mut state = self.state.lock();
        if state.budget.as_ref().map(|it| &it.rule) == found.map(|it| &it.rule) {
            return;
        }
        state.set_budget(found.map(|budget| match budget.rule.is_per_caller() {
            true => Arc::new(Budget::new(budget.rule.clone())),
            false => budget.clone(),
        }));
        self.has_budget.store(found.is_some(), Relaxed);
    }

    pub(super) fn budget(&self) -> Option<Arc<Budget>> {
        self.has_budget.load(Relaxed).then(|| self.state.lock().budget.clone())?
    }

    /// Acquires one unit of `resource`, or returns false if that would exceed a limit. Does not
    /// record a rejection; that is left to the code that rejects the request.
    pub(super) fn try_acquire(&self, resource: Resource) -> bool {
        let mut state = self.state.lock();
        let exceeded = state.budget.clone().filter(|budget| !budget.try_add(resource));
        if exceeded.as_ref().is_some_and(|budget| !budget.rule.is_report_only()) {
            return false;
        }
        state.held[resource as usize] += 1;
        if let Some(budget) = exceeded {
            budget.add(resource, 1);
            drop(state);
            self.record_effect(LimitEffect::Rejected, resource.limit());
        }
        true
    }

    pub(super) fn release(&self, resource: Resource, count: u64) {
        self.state.lock().release(resource, count);
    }

    /// Records a granted lease, for which [`Account::try_acquire`] has already been called.
    pub(super) fn record_grant(&self, lease: i64) {
        let mut state = self.state.lock();
        state.current.granted_leases += 1;
        if !state.leases.insert(lease) {
            state.release(Resource::Leases, 1);
        }
    }

    pub(super) fn record_pending_grant(&self, lease: i64) {
        self.state.lock().pending_grants.push(PendingGrant { lease, since: Instant::now() });
    }

    pub(super) fn held_leases(&self) -> u64 {
        self.state.lock().held[Resource::Leases as usize]
    }

    pub(super) fn record_revocation(&self, lease: i64) {
        let mut state = self.state.lock();
        if state.leases.remove(&lease) {
            state.release(Resource::Leases, 1);
        }
    }

    /// Removes leases that have expired, or that another caller or member has revoked.
    pub(super) fn prune_leases(&self, exists: impl Fn(i64) -> bool) {
        let pending_grants = std::mem::take(&mut self.state.lock().pending_grants);
        for grant in pending_grants {
            if exists(grant.lease) {
                self.record_grant(grant.lease);
            } else if grant.since.elapsed() < PENDING_GRANT_TIMEOUT {
                self.state.lock().pending_grants.push(grant);
            } else {
                self.release(Resource::Leases, 1);
            }
        }
        let leases = {
            let AccountState { leases, lease_cursor, .. } = &mut *self.state.lock();
            let mut rest = leases.range(*lease_cursor..).copied();
            let checked = Vec::from_iter(rest.by_ref().take(LEASES_PER_TICK));
            *lease_cursor = rest.next().unwrap_or(i64::MIN);
            checked
        };
        leases.into_iter().filter(|id| !exists(*id)).for_each(|id| self.record_revocation(id));
    }

    /// Counts a delay or rejection caused by `limit`. Logs the caller's first delay and first
    /// rejection in each statistics period.
    pub(super) fn record_effect(&self, effect: LimitEffect, limit: Limit) {
        let mut state = self.state.lock();
        let Some(rule) = state.budget.as_ref().map(|budget| budget.rule.clone()) else { return };
        let totals = &self.totals;
        let effects = if rule.is_report_only() { &totals.reported } else { &totals.enforced };
        let (total, own) = match effect {
            LimitEffect::Delayed => (&effects.delayed, &mut state.current.delayed),
            LimitEffect::Rejected => {
                (&effects.rejected[limit as usize], &mut state.current.rejected)
            }
        };
        total.fetch_add(1, Relaxed);
        *own += 1;
        if *own > 1 || totals.logged_warnings.fetch_add(1, Relaxed) >= MAX_LOGGED_LINES {
            return;
        }
        drop(state);
        let text = match (effect, rule.is_report_only()) {
            (LimitEffect::Delayed, false) => "a limit delays a caller",
            (LimitEffect::Rejected, false) => "a limit refuses a caller",
            (LimitEffect::Delayed, true) => "a limit would delay a caller",
            (LimitEffect::Rejected, true) => "a limit would refuse a caller",
        };
        let CallerId { user, certificate, address } = self.identity.to_console();
        let rule = rule.title();
        tracing::warn!(user, certificate, address, rule, limit = limit.name(), "{text}");
    }

    /// Starts a new statistics period; the current counts become the previous ones.
    pub(super) fn rotate(&self) {
        let mut state = self.state.lock();
        state.previous = std::mem::replace(&mut state.current, PeriodCounts::new());
    }

    /// The caller's statistics, with the descriptive fields left empty.
    pub(super) fn stats(&self) -> CallerState {
        let state = self.state.lock();
        let connections = state.held[Resource::Connections as usize];
        CallerState {
            connections: connections + self.excess_connections.load(Relaxed),
            watchers: state.held[Resource::Watchers as usize],
            leases: state.leases.len() as u64,
            waiting: self.waiting_calls.load(Relaxed),
            recent_ms: state.previous.started_at.elapsed().as_millis() as u64,
            granted_leases: state.previous.granted_leases + state.current.granted_leases,
            delayed: state.previous.delayed + state.current.delayed,
            refused: state.previous.rejected + state.current.rejected,
            ..CallerState::default()
        }
    }
}

/// A guard that adds an amount to a counter, and subtracts it when dropped.
pub(super) struct CounterGuard<'a> {
    counter: &'a AtomicU64,
    amount: u64,
    /// The counter's value before the amount was added.
    pub(super) previous_value: u64,
}

impl CounterGuard<'_> {
    pub(super) fn add(counter: &AtomicU64, amount: u64) -> CounterGuard<'_> {
        CounterGuard { counter, amount, previous_value: counter.fetch_add(amount, Relaxed) }
    }
}

impl Drop for CounterGuard<'_> {
    fn drop(&mut self) {
        self.counter.fetch_sub(self.amount, Relaxed);
    }
}
