//! One caller: what it holds, its budget, and what limits have lately done to it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_api::console::{CallerState, Who};
use coracle_api::hidden::visible;
use coracle_core::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::budget::{Budget, Limit, Resource, Totals};
use super::short_name;
use crate::scheduling::caller_id;

/// The most lines that limits write to the log between two rotations.
const LOGGED_LINES: u64 = 20;
/// Each tick checks this many of a caller's leases.
const LEASES_PER_TICK: usize = 5_000;
/// After this time, a grant without a result whose lease does not exist counts as failed.
const GRANT_DOUBT: Duration = Duration::from_secs(5);

/// A name is empty if the caller has none. Unlike in [`Who`], names are not shortened.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Names {
    pub(super) user: String,
    pub(super) certificate: String,
    /// `None` for a unix socket.
    pub(super) address: Option<IpAddr>,
}

impl Names {
    pub(super) fn who(&self) -> Who {
        Who {
            user: short_name(&self.user),
            certificate: short_name(&self.certificate),
            address: self.address.map_or_else(|| "unix socket".to_owned(), |it| it.to_string()),
        }
    }

    /// Whether it has those names of `wanted` that are not empty, whole or as they are listed.
    pub(super) fn matches(&self, wanted: &Who) -> bool {
        let fits = |wanted: &str, name: &str| {
            wanted.is_empty() || wanted == name || visible(wanted) == visible(&short_name(name))
        };
        let has_address = match wanted.address.parse::<IpAddr>() {
            Ok(address) => self.address == Some(address.to_canonical()),
            Err(_) => wanted.address.is_empty() || wanted.address == self.who().address,
        };
        has_address
            && fits(&wanted.user, &self.user)
            && fits(&wanted.certificate, &self.certificate)
    }
}

pub(super) struct Account {
    pub(super) names: Arc<Names>,
    pub(super) id: u64,
    /// The costs of its calls that wait or run in the lanes.
    pub(super) writing: AtomicU64,
    pub(super) logging_in: AtomicU64,
    pub(super) waiting: AtomicU64,
    /// Connections beyond its limit, which are not among what it holds.
    pub(super) excess_connections: AtomicU64,
    pub(super) gateway_streams: OnceLock<Arc<Semaphore>>,
    /// Lets the calls of a caller without a rule omit the lock.
    has_budget: AtomicBool,
    state: Mutex<State>,
    totals: Arc<Totals>,
}

struct State {
    budget: Option<Arc<Budget>>,
    /// The leases include those that are being granted.
    held: [u64; Resource::ALL.len()],
    leases: BTreeSet<i64>,
    /// The lease at which the next check begins.
    unchecked: i64,
    unanswered: Vec<Unanswered>,
    earlier: Period,
    current: Period,
}

/// A grant whose call has ended without a result.
struct Unanswered {
    lease: i64,
    since: Instant,
}

#[derive(Clone, Copy)]
struct Period {
    began: Instant,
    granted_leases: u64,
    delayed: u64,
    refused: u64,
}

impl Period {
    fn new() -> Period {
        Period { began: Instant::now(), granted_leases: 0, delayed: 0, refused: 0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Delayed,
    Refused,
}

impl State {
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

impl Drop for State {
    fn drop(&mut self) {
        self.set_budget(None);
    }
}

impl Account {
    pub(super) fn new(names: Names, totals: Arc<Totals>) -> Account {
        let state = State {
            budget: None,
            held: Default::default(),
            leases: BTreeSet::new(),
            unchecked: i64::MIN,
            unanswered: Vec::new(),
            earlier: Period::new(),
            current: Period::new(),
        };
        Account {
            id: caller_id(&names),
            names: Arc::new(names),
            writing: AtomicU64::new(0),
            logging_in: AtomicU64::new(0),
            waiting: AtomicU64::new(0),
            excess_connections: AtomicU64::new(0),
            gateway_streams: OnceLock::new(),
            has_budget: AtomicBool::new(false),
            state: Mutex::new(state),
            totals,
        }
    }

    /// Takes the budget of the first rule that matches.
    pub(super) fn choose_budget(&self, budgets: &[Arc<Budget>]) {
        let found = budgets.iter().find(|budget| budget.rule.matches(&self.names));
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

    /// Returns false if a limit forbids it. The caller then notes the refusal, if it makes one.
    pub(super) fn try_hold(&self, resource: Resource) -> bool {
        let mut state = self.state.lock();
        let exceeded = state.budget.clone().filter(|budget| !budget.try_add(resource));
        if exceeded.as_ref().is_some_and(|budget| !budget.rule.is_report_only()) {
            return false;
        }
        state.held[resource as usize] += 1;
        if let Some(budget) = exceeded {
            budget.add(resource, 1);
            drop(state);
            self.note(Effect::Refused, resource.limit());
        }
        true
    }

    pub(super) fn release(&self, resource: Resource, count: u64) {
        self.state.lock().release(resource, count);
    }

    /// Records the lease for which [`Account::try_hold`] was called.
    pub(super) fn granted(&self, lease: i64) {
        let mut state = self.state.lock();
        state.current.granted_leases += 1;
        if !state.leases.insert(lease) {
            state.release(Resource::Leases, 1);
        }
    }

    pub(super) fn may_have_granted(&self, lease: i64) {
        self.state.lock().unanswered.push(Unanswered { lease, since: Instant::now() });
    }

    pub(super) fn held_leases(&self) -> u64 {
        self.state.lock().held[Resource::Leases as usize]
    }

    pub(super) fn revoked(&self, lease: i64) {
        let mut state = self.state.lock();
        if state.leases.remove(&lease) {
            state.release(Resource::Leases, 1);
        }
    }

    /// Forgets leases that have expired, or that another caller or member has revoked.
    pub(super) fn check_leases(&self, exists: impl Fn(i64) -> bool) {
        let unanswered = std::mem::take(&mut self.state.lock().unanswered);
        for grant in unanswered {
            if exists(grant.lease) {
                self.granted(grant.lease);
            } else if grant.since.elapsed() < GRANT_DOUBT {
                self.state.lock().unanswered.push(grant);
            } else {
                self.release(Resource::Leases, 1);
            }
        }
        let leases = {
            let State { leases, unchecked, .. } = &mut *self.state.lock();
            let mut rest = leases.range(*unchecked..).copied();
            let checked = Vec::from_iter(rest.by_ref().take(LEASES_PER_TICK));
            *unchecked = rest.next().unwrap_or(i64::MIN);
            checked
        };
        leases.into_iter().filter(|id| !exists(*id)).for_each(|id| self.revoked(id));
    }

    /// Counts what `limit` has done, and logs the first such effect of each period.
    pub(super) fn note(&self, effect: Effect, limit: Limit) {
        let mut state = self.state.lock();
        let Some(rule) = state.budget.as_ref().map(|budget| budget.rule.clone()) else { return };
        let totals = &self.totals;
        let effects = if rule.is_report_only() { &totals.reported } else { &totals.enforced };
        let (total, own) = match effect {
            Effect::Delayed => (&effects.delayed, &mut state.current.delayed),
            Effect::Refused => (&effects.refused[limit as usize], &mut state.current.refused),
        };
        total.fetch_add(1, Relaxed);
        *own += 1;
        if *own > 1 || totals.logged.fetch_add(1, Relaxed) >= LOGGED_LINES {
            return;
        }
        drop(state);
        let text = match (effect, rule.is_report_only()) {
            (Effect::Delayed, false) => "a limit delays a caller",
            (Effect::Refused, false) => "a limit refuses a caller",
            (Effect::Delayed, true) => "a limit would delay a caller",
            (Effect::Refused, true) => "a limit would refuse a caller",
        };
        let Who { user, certificate, address } = self.names.who();
        let rule = rule.title();
        tracing::warn!(user, certificate, address, rule, limit = limit.name(), "{text}");
    }

    /// Begins a new period of the recent counts.
    pub(super) fn rotate(&self) {
        let mut state = self.state.lock();
        state.earlier = std::mem::replace(&mut state.current, Period::new());
    }

    /// Its figures, without the texts.
    pub(super) fn figures(&self) -> CallerState {
        let state = self.state.lock();
        let connections = state.held[Resource::Connections as usize];
        CallerState {
            connections: connections + self.excess_connections.load(Relaxed),
            watchers: state.held[Resource::Watchers as usize],
            leases: state.leases.len() as u64,
            waiting: self.waiting.load(Relaxed),
            recent_ms: state.earlier.began.elapsed().as_millis() as u64,
            granted_leases: state.earlier.granted_leases + state.current.granted_leases,
            delayed: state.earlier.delayed + state.current.delayed,
            refused: state.earlier.refused + state.current.refused,
            ..CallerState::default()
        }
    }
}

/// Adds to a counter for as long as it exists.
pub(super) struct Counted<'a> {
    counter: &'a AtomicU64,
    amount: u64,
    /// The counter's value without this amount.
    pub(super) before: u64,
}

impl Counted<'_> {
    pub(super) fn add(counter: &AtomicU64, amount: u64) -> Counted<'_> {
        Counted { counter, amount, before: counter.fetch_add(amount, Relaxed) }
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.counter.fetch_sub(self.amount, Relaxed);
    }
}
