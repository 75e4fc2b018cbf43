//! Lists callers for operators, and disconnects them on request.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use coracle_api::console::{self, CallerId, CallerState, DisconnectResult, WATCHER_LEAK_THRESHOLD};
use coracle_gateway::metrics::MetricsPage;

use super::budget::Limit;
use super::{Callers, ClientConnection};
use crate::system::descriptors;

/// The statistics by which callers are ranked for a listing.
const RANKING_STATS: [fn(&CallerState) -> u64; 7] = [
    |it| it.connections,
    |it| it.watchers,
    |it| it.leases,
    |it| it.waiting,
    |it| it.granted_leases,
    |it| it.delayed,
    |it| it.refused,
];

impl Callers {
    /// Lists the callers that match `who`: the top `limit` by each statistic.
    pub(crate) fn list(&self, who: &CallerId, limit: usize) -> console::Callers {
        let mut accounts = self.all_accounts();
        accounts.retain(|account| account.identity.matches(who));
        let states = Vec::from_iter(accounts.iter().map(|account| account.stats()));
        let mut chosen = BTreeSet::new();
        for stat in RANKING_STATS {
            let mut indices = Vec::from_iter((0..states.len()).filter(|it| stat(&states[*it]) > 0));
            if indices.len() > limit {
                indices.select_nth_unstable_by_key(limit, |it| Reverse(stat(&states[*it])));
            }
            chosen.extend(indices.into_iter().take(limit));
        }
        // `crowded_watchers` scans every connection, so call it only if some caller has enough
        // watchers to reach the threshold.
        let has_many = states.iter().any(|it| it.watchers >= WATCHER_LEAK_THRESHOLD);
        let crowded = if has_many { self.crowded_watchers() } else { BTreeMap::new() };
        let describe = |index: usize| {
            let budget = accounts[index].budget();
            CallerState {
                who: accounts[index].identity.to_console(),
                rule: budget.as_ref().map(|it| it.rule.title()).unwrap_or_default(),
                crowded_watchers: crowded.get(&accounts[index].id).copied().unwrap_or(0),
                allowed: budget.as_ref().map(|it| it.rule.allowed_limits()).unwrap_or_default(),
                is_report_only: budget.is_some_and(|it| it.rule.is_report_only()),
                ..states[index].clone()
            }
        };
        let active =
            states.iter().filter(|state| RANKING_STATS.iter().any(|it| it(state) > 0)).count();
        let mut callers = Vec::from_iter(chosen.into_iter().map(describe));
        callers.sort_by_key(|it| Reverse(it.connections + it.watchers + it.leases));
        console::Callers {
            omitted: (active - callers.len()) as u64,
            callers,
            connections: descriptors::client_connections(),
            connection_places: descriptors::client_slot_count(),
            limits: self.file.as_ref().map(|file| file.status(self.member().as_deref())),
        }
    }

    /// For each account ID, the number of its watchers on connections that have at least
    /// `WATCHER_LEAK_THRESHOLD` of them.
    fn crowded_watchers(&self) -> BTreeMap<u64, u64> {
        let mut sums = BTreeMap::new();
        for session in
            self.all_connections().iter().flat_map(|client_connection| client_connection.sessions())
        {
            let watchers = session.watchers.load(Relaxed);
            if watchers >= WATCHER_LEAK_THRESHOLD {
                *sums.entry(session.account.id).or_default() += watchers;
            }
        }
        sums
    }

    /// Closes the connections of the callers that match `who`, except that of the `requester`.
    pub(crate) fn disconnect(
        &self,
        who: &CallerId,
        requester: Option<&ClientConnection>,
    ) -> DisconnectResult {
        let mut ended = DisconnectResult::default();
        if *who == CallerId::default() {
            return ended;
        }
        for client_connection in self.all_connections() {
            let is_requester = requester
                .is_some_and(|requester| requester.control.id == client_connection.control.id);
            client_connection.disconnect(who, is_requester, &mut ended);
        }
        tracing::warn!(
            user = who.user,
            certificate = who.certificate,
            address = who.address,
            connections = ended.connections,
            watchers = ended.watchers,
            "an administrator has disconnected callers"
        );
        ended
    }

    pub(crate) fn metrics(&self, page: &mut MetricsPage) {
        let help = "Open client connections.";
        page.gauge("coracle_client_connections", descriptors::client_connections(), help);
        let help = "Maximum client connections under the open file limit.";
        page.gauge("coracle_client_connection_places", descriptors::client_slot_count(), help);
        let is_valid = self.file.as_ref().is_none_or(|file| file.is_valid());
        let help = "0 while --limits-file is invalid.";
        page.gauge("coracle_limits_file_valid", u64::from(is_valid), help);
        let totals = &self.totals;
        let help = "Calls delayed by a limit.";
        page.counter("coracle_limits_delayed_total", totals.enforced.delayed.load(Relaxed), help);
        let name = "coracle_limits_would_delay_total";
        let help = "Calls that a limit in report mode would have delayed.";
        page.counter(name, totals.reported.delayed.load(Relaxed), help);
        for (name, effects, help) in [
            (
                "coracle_limits_refused_total",
                &totals.enforced,
                "Calls, watchers and connections rejected by a limit.",
            ),
            (
                "coracle_limits_would_refuse_total",
                &totals.reported,
                "Rejections that a limit in report mode would have caused.",
            ),
        ] {
            page.family(name, "counter", help);
            for limit in Limit::ALL {
                let count = effects.rejected[limit as usize].load(Relaxed);
                page.sample(name, &[("limit", limit.name())], count);
            }
        }
    }
}
