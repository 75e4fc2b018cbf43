//! The maintenance thread, which reloads the limits file and evicts expired leases and disconnected
//! callers.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use coracle_core::node::Node;
use tokio::time::Instant;

use super::account::{Account, LimitEffect};
use super::budget::Limit;
use super::{Callers, ClientTraffic};

const TICK_INTERVAL: Duration = Duration::from_millis(500);
const TICKS_PER_PERIOD: u64 = 60;
/// Maximum number of disconnected callers that are kept for their leases, rate limits and recent
/// counts.
pub(super) const MAX_DISCONNECTED_CALLERS: usize = 4_096;
/// Number of idle over-limit connections that are left open, because a client often reconnects as
/// soon as one is closed.
const SPARE_CONNECTIONS: usize = 4;

/// Latency and traffic of the other members. Empty with `--activity-history=false`.
#[derive(Default)]
pub(crate) struct PeerSummary {
    /// The minimum recent round-trip time to the farthest peer.
    pub(crate) max_round_trip: Option<Duration>,
    /// The client traffic that each connected peer last reported.
    pub(crate) traffic: Vec<ClientTraffic>,
}

/// A handle to the maintenance thread, which exits when the handle is dropped.
pub(crate) struct MaintenanceThread {
    _running: mpsc::Sender<()>,
}

impl MaintenanceThread {
    pub(crate) fn start(
        callers: Arc<Callers>,
        member: &Arc<Node>,
        peers: impl Fn() -> PeerSummary + Send + 'static,
    ) -> io::Result<MaintenanceThread> {
        _ = callers.member.set(Arc::downgrade(member));
        let (running, stopped) = mpsc::channel();
        let is_due = move |_: &u64| {
            stopped.recv_timeout(TICK_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout)
        };
        let run = move || {
            (1..=u64::MAX).take_while(is_due).for_each(|tick| {
                let PeerSummary { max_round_trip, traffic } = peers();
                callers.writes.update_window(|window| window.max_round_trip = max_round_trip);
                callers.update_contention(traffic);
                callers.tick(tick);
            })
        };
        thread::Builder::new().name("callers".to_owned()).spawn(run)?;
        Ok(MaintenanceThread { _running: running })
    }
}

impl Callers {
    pub(super) fn tick(&self, tick: u64) {
        if let Some(file) = self.file.as_ref().filter(|file| file.reload()) {
            self.apply_rules(&file.rules());
        }
        let ends_period = tick.is_multiple_of(TICKS_PER_PERIOD);
        if ends_period {
            self.totals.logged_warnings.store(0, Relaxed);
            // Rules are checked against the users here rather than at startup, because
            // authentication is often enabled just after startup.
            if let Some((file, member)) = self.file.as_ref().zip(self.member()) {
                file.log_unknown_user_warnings(&member);
            }
        }
        let mut has_excess = false;
        for account in self.all_accounts() {
            account.prune_leases(|id| self.member().is_none_or(|it| it.inspector().has_lease(id)));
            has_excess |= account.excess_connections.load(Relaxed) > 0;
            if ends_period {
                account.rotate();
            }
        }
        if has_excess {
            self.close_excess_connections(Instant::now());
        }
        self.evict_disconnected_callers();
    }

    /// Closes idle connections that are over their limit, except the newest few of each budget.
    pub(super) fn close_excess_connections(&self, now: Instant) {
        let mut by_budget = BTreeMap::new();
        for client_connection in self.all_connections().into_iter().rev() {
            let sessions = client_connection.sessions();
            if !client_connection.is_logging_in()
                && sessions.iter().all(|session| session.is_evictable(now))
            {
                let account = &sessions[0].account;
                let budget = account.budget().as_ref().map(Arc::as_ptr);
                let count = by_budget.entry(budget).or_insert(0);
                *count += 1;
                if *count > SPARE_CONNECTIONS {
                    account.record_effect(LimitEffect::Rejected, Limit::Connections);
                    client_connection.control.close_token.cancel();
                }
            }
        }
    }

    fn evict_disconnected_callers(&self) {
        let mut accounts = self.accounts.lock();
        // The reference counts are reliable, because sessions get their accounts under this lock.
        let absent = accounts.by_identity.values().filter(|it| Arc::strong_count(it) == 1);
        let mut absent =
            Vec::from_iter(absent.filter_map(|it| Some((eviction_cost(it)?, it.clone()))));
        absent.sort_unstable_by_key(|(worth, _)| std::cmp::Reverse(*worth));
        for (index, (worth, account)) in absent.iter().enumerate() {
            if *worth == 0 || index >= MAX_DISCONNECTED_CALLERS {
                accounts.by_identity.remove(&account.identity);
            }
        }
    }
}

/// How much state would be lost by evicting a disconnected caller. `None` if it must be kept
/// because its leases count toward a shared limit, which also bounds the number of such callers.
fn eviction_cost(account: &Account) -> Option<u64> {
    let stats = account.stats();
    let leases = account.held_leases();
    let mut eviction_cost = leases + stats.granted_leases + stats.delayed + stats.refused;
    if let Some(budget) = account.budget() {
        let rule = &budget.rule;
        if rule.is_per_caller() {
            eviction_cost += u64::from(!budget.is_replenished());
        } else if leases > 0 && rule.leases.is_some() && !rule.is_report_only() {
            return None;
        }
    }
    Some(eviction_cost)
}
