//! The thread that reads the limits file, and forgets ended leases and callers that have left.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use coracle_core::node::Node;
use tokio::time::Instant;

use super::account::{Account, Effect};
use super::budget::Limit;
use super::{Callers, Traffic};

const TICK: Duration = Duration::from_millis(500);
const TICKS_PER_PERIOD: u64 = 60;
/// The callers without a connection that are remembered for their leases, rates and recent counts.
pub(super) const ABSENT_CALLERS: usize = 4_096;
/// The idle connections beyond a limit that stay open. A closed one would often come back at once.
const SPARE_CONNECTIONS: usize = 4;

/// What is known about the other members; nothing with `--activity-history=false`.
#[derive(Default)]
pub(crate) struct Peers {
    /// The shortest recent round trip to the farthest one.
    pub(crate) distance: Option<Duration>,
    /// What the connected ones have last reported about their clients.
    pub(crate) traffic: Vec<Traffic>,
}

/// The thread ends after this is dropped.
pub(crate) struct Upkeep {
    _running: mpsc::Sender<()>,
}

impl Upkeep {
    pub(crate) fn start(
        callers: Arc<Callers>,
        member: &Arc<Node>,
        peers: impl Fn() -> Peers + Send + 'static,
    ) -> io::Result<Upkeep> {
        _ = callers.member.set(Arc::downgrade(member));
        let (running, stopped) = mpsc::channel();
        let is_due =
            move |_: &u64| stopped.recv_timeout(TICK) == Err(mpsc::RecvTimeoutError::Timeout);
        let run = move || {
            (1..=u64::MAX).take_while(is_due).for_each(|tick| {
                let Peers { distance, traffic } = peers();
                callers.writes.change_window(|window| window.distance = distance);
                callers.judge_competition(traffic);
                callers.tick(tick);
            })
        };
        thread::Builder::new().name("callers".to_owned()).spawn(run)?;
        Ok(Upkeep { _running: running })
    }
}

impl Callers {
    pub(super) fn tick(&self, tick: u64) {
        if let Some(file) = self.file.as_ref().filter(|file| file.reload()) {
            self.apply(&file.rules());
        }
        let ends_period = tick.is_multiple_of(TICKS_PER_PERIOD);
        if ends_period {
            self.totals.logged.store(0, Relaxed);
            // Not at the start, because authentication is often enabled just after it.
            if let Some((file, member)) = self.file.as_ref().zip(self.member()) {
                file.log_rules_without_users(&member);
            }
        }
        let mut has_excess = false;
        for account in self.all_accounts() {
            account.check_leases(|id| self.member().is_none_or(|it| it.inspector().has_lease(id)));
            has_excess |= account.excess_connections.load(Relaxed) > 0;
            if ends_period {
                account.rotate();
            }
        }
        if has_excess {
            self.close_excess_connections(Instant::now());
        }
        self.forget_absent_callers();
    }

    /// The newest connections of each budget stay.
    pub(super) fn close_excess_connections(&self, now: Instant) {
        let mut by_budget = BTreeMap::new();
        for link in self.all_links().into_iter().rev() {
            let sessions = link.sessions();
            if !link.is_logging_in() && sessions.iter().all(|session| session.is_dispensable(now)) {
                let account = &sessions[0].account;
                let budget = account.budget().as_ref().map(Arc::as_ptr);
                let count = by_budget.entry(budget).or_insert(0);
                *count += 1;
                if *count > SPARE_CONNECTIONS {
                    account.note(Effect::Refused, Limit::Connections);
                    link.control.closing.cancel();
                }
            }
        }
    }

    fn forget_absent_callers(&self) {
        let mut accounts = self.accounts.lock();
        // Sessions get their accounts under this lock.
        let absent = accounts.by_names.values().filter(|it| Arc::strong_count(it) == 1);
        let mut absent = Vec::from_iter(absent.filter_map(|it| Some((worth(it)?, it.clone()))));
        absent.sort_unstable_by_key(|(worth, _)| std::cmp::Reverse(*worth));
        for (place, (worth, account)) in absent.iter().enumerate() {
            if *worth == 0 || place >= ABSENT_CALLERS {
                accounts.by_names.remove(&account.names);
            }
        }
    }
}

/// How much is lost if an absent caller is forgotten. `None` if its leases count toward a shared
/// limit, which also bounds the number of such callers.
fn worth(account: &Account) -> Option<u64> {
    let figures = account.figures();
    let leases = account.held_leases();
    let mut worth = leases + figures.granted_leases + figures.delayed + figures.refused;
    if let Some(budget) = account.budget() {
        let rule = &budget.rule;
        if rule.is_per_caller() {
            worth += u64::from(!budget.is_rested());
        } else if leases > 0 && rule.leases.is_some() && !rule.is_report_only() {
            return None;
        }
    }
    Some(worth)
}
