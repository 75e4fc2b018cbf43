//! Shows the callers to operators, and disconnects them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use coracle_api::console::{self, CROWDED_CONNECTION_WATCHERS, CallerState, Disconnected, Who};
use coracle_gateway::metrics::Page;

use super::budget::Limit;
use super::{Callers, Link};
use crate::system::descriptors;

/// The figures by which callers are chosen for a list.
const FIGURES: [fn(&CallerState) -> u64; 7] = [
    |it| it.connections,
    |it| it.watchers,
    |it| it.leases,
    |it| it.waiting,
    |it| it.granted_leases,
    |it| it.delayed,
    |it| it.refused,
];

impl Callers {
    /// Of the callers that match `who`, the `most` largest by each figure.
    pub(crate) fn list(&self, who: &Who, most: usize) -> console::Callers {
        let mut accounts = self.all_accounts();
        accounts.retain(|account| account.names.matches(who));
        let states = Vec::from_iter(accounts.iter().map(|account| account.figures()));
        let mut chosen = BTreeSet::new();
        for figure in FIGURES {
            let mut places =
                Vec::from_iter((0..states.len()).filter(|it| figure(&states[*it]) > 0));
            if places.len() > most {
                places.select_nth_unstable_by_key(most, |it| Reverse(figure(&states[*it])));
            }
            chosen.extend(places.into_iter().take(most));
        }
        // This looks at every connection, which is rarely needed.
        let has_many = states.iter().any(|it| it.watchers >= CROWDED_CONNECTION_WATCHERS);
        let crowded = if has_many { self.crowded_watchers() } else { BTreeMap::new() };
        let describe = |place: usize| {
            let budget = accounts[place].budget();
            CallerState {
                who: accounts[place].names.who(),
                rule: budget.as_ref().map(|it| it.rule.title()).unwrap_or_default(),
                crowded_watchers: Some(crowded.get(&accounts[place].id).copied().unwrap_or(0)),
                allowed: budget.as_ref().map(|it| it.rule.allowed()).unwrap_or_default(),
                is_report_only: budget.is_some_and(|it| it.rule.is_report_only()),
                ..states[place].clone()
            }
        };
        let active = states.iter().filter(|state| FIGURES.iter().any(|it| it(state) > 0)).count();
        let mut callers = Vec::from_iter(chosen.into_iter().map(describe));
        callers.sort_by_key(|it| Reverse(it.connections + it.watchers + it.leases));
        console::Callers {
            omitted: (active - callers.len()) as u64,
            callers,
            connections: descriptors::client_connections(),
            connection_places: descriptors::client_places(),
            limits: self.file.as_ref().map(|file| file.status(self.member().as_deref())),
        }
    }

    /// By the ID of each account, its watchers on connections that have unusually many.
    fn crowded_watchers(&self) -> BTreeMap<u64, u64> {
        let mut sums = BTreeMap::new();
        for session in self.all_links().iter().flat_map(|link| link.sessions()) {
            let watchers = session.watchers.load(Relaxed);
            if watchers >= CROWDED_CONNECTION_WATCHERS {
                *sums.entry(session.account.id).or_default() += watchers;
            }
        }
        sums
    }

    /// Ends the connections of the callers that match `who`, except the `asking` one.
    pub(crate) fn disconnect(&self, who: &Who, asking: Option<&Link>) -> Disconnected {
        let mut ended = Disconnected::default();
        if *who == Who::default() {
            return ended;
        }
        for link in self.all_links() {
            let has_asked = asking.is_some_and(|asking| asking.control.id == link.control.id);
            link.disconnect(who, has_asked, &mut ended);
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

    pub(crate) fn metrics(&self, page: &mut Page) {
        let help = "Open client connections.";
        page.gauge("coracle_client_connections", descriptors::client_connections(), help);
        let help = "Maximum client connections under the open file limit.";
        page.gauge("coracle_client_connection_places", descriptors::client_places(), help);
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
                let count = effects.refused[limit as usize].load(Relaxed);
                page.sample(name, &[("limit", limit.name())], count);
            }
        }
    }
}
