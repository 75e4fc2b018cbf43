//! Callers that hold too many connections, watchers or leases, and what the limits do to them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use coracle_api::console::{
    CROWDED_CONNECTION_WATCHERS, CallerState, Callers, Member, Report, Who,
};
use coracle_api::hidden::visible;

use super::causes::CLIENTS_MAX;
use super::observation::Observation;
use super::warnings::{Details, Warning, contact, warning};
use super::words::{caller, count, name, names, plural, subject};

/// The percentage of a member's places for connections from which a warning appears.
const CROWDED_PERCENT: u64 = 80;
/// One caller causes a warning with this many at all members together. Kubernetes' API server has
/// a connection and a watcher for each kind of resource, which are some hundreds.
const CONNECTIONS: u64 = 5_000;
const WATCHERS: u64 = 10_000;
const LEASES: u64 = 10_000;
/// If more of a caller's watchers are on ordinary connections, disconnecting it is not offered,
/// because that would also hit healthy clients at its address.
const BYSTANDERS_PERCENT: u64 = 10;
/// A storm is this many new leases a second, if the caller also has this many. One that revokes
/// its leases, as after a lock, has few.
const STORM_RATE: u64 = 50;
const STORM_LEASES: u64 = 1_000;

pub(super) fn all(seen: &Observation) -> Vec<Warning> {
    let mut all = Vec::new();
    for (member, callers) in lists(seen) {
        all.extend(crowded(seen, member, callers));
    }
    if all.is_empty() {
        all.extend(many_connections(seen));
    }
    all.extend(many_watchers(seen));
    all.extend(many_leases(seen));
    all.extend(unclaimed_leases(seen));
    for (member, callers) in lists(seen) {
        all.extend(callers.callers.iter().filter_map(|it| limited(member, it)).take(CLIENTS_MAX));
        all.extend(refused_file(member, callers));
    }
    all.extend(unused_rules(seen));
    all
}

fn lists(seen: &Observation) -> impl Iterator<Item = (&Member, &Callers)> {
    seen.reports().filter_map(|(member, report)| Some((member, report.callers.as_ref()?)))
}

/// `figure`, or 0 if the operator has planned for it with a higher limit. [`limited`] reports a
/// caller that reaches its limit.
fn unplanned(figure: u64, limit: Option<u64>) -> u64 {
    if limit.is_some_and(|limit| figure <= limit) { 0 } else { figure }
}

/// Each caller's figure at all members together.
fn sums(seen: &Observation, figure: fn(&CallerState) -> u64) -> BTreeMap<&Who, u64> {
    let mut sums = BTreeMap::new();
    for state in lists(seen).flat_map(|(_, list)| &list.callers) {
        *sums.entry(&state.who).or_default() += figure(state);
    }
    sums
}

/// The callers whose figure is at least `least`, the largest first.
fn largest(
    seen: &Observation,
    least: u64,
    figure: fn(&CallerState) -> u64,
) -> impl Iterator<Item = (&Who, u64)> {
    let mut all = Vec::from_iter(sums(seen, figure));
    all.retain(|(who, sum)| *sum >= least && **who != Who::default());
    all.sort_by_key(|(_, sum)| Reverse(*sum));
    all.into_iter().take(CLIENTS_MAX)
}

fn crowded(seen: &Observation, member: &Member, list: &Callers) -> Option<Warning> {
    let percent = list.connections.saturating_mul(100).checked_div(list.connection_places)?;
    if percent < CROWDED_PERCENT {
        return None;
    }
    let places = count(list.connection_places);
    let mut title = match percent {
        100.. => format!("{} has reached its limit of {places} connections", name(member)),
        _ => format!("{} is using {percent} % of its {places} connections", name(member)),
    };
    let most = list.callers.iter().max_by_key(|it| it.connections);
    let holder = most.filter(|it| it.connections >= list.connections / 4);
    let remedy = match holder {
        Some(CallerState { who, connections, .. }) => {
            title += &format!(", and {} holds {}", caller(who), count(*connections));
            "Make that client reuse one connection, or limit its connections with --limits-file."
        }
        None => "Raise the member's open file limit, or spread the clients across the members.",
    };
    let advice = format!("When all are in use, only a few new clients can connect. {remedy}");
    let found = warning("client-connections", title, advice);
    let found = with_commands(seen, found, holder.map(|it| &it.who));
    Some(if percent >= 100 { found.critical() } else { found })
}

fn many_connections(seen: &Observation) -> impl Iterator<Item = Warning> {
    let connections = |it: &CallerState| unplanned(it.connections, it.allowed.connections);
    largest(seen, CONNECTIONS, connections).map(|(who, held)| {
        let title = format!("{} holds {} connections", subject(who), count(held));
        let advice = "Each uses memory and a file descriptor. Unless the client is a proxy, make \
                      it reuse one connection, or limit its connections with --limits-file.";
        with_commands(seen, warning("client-connections", title, advice), Some(who))
    })
}

fn many_watchers(seen: &Observation) -> impl Iterator<Item = Warning> {
    let all: u64 = seen.reports().map(|(_, Report { watchers, .. })| watchers).sum();
    let mut holders = BTreeMap::<Who, Watching>::new();
    let mut named = BTreeMap::<Who, Watching>::new();
    for state in lists(seen).flat_map(|(_, list)| &list.callers) {
        if unplanned(state.watchers, state.allowed.watchers) > 0 {
            holders.entry(state.who.clone()).or_default().add(state);
            let name = Who { address: String::new(), ..state.who.clone() };
            named.entry(name).or_default().add(state);
        }
    }
    let has_many = |who: &Who, it: &mut Watching| it.watchers >= WATCHERS && *who != Who::default();
    holders.retain(has_many);
    named.retain(has_many);
    if !holders.values().any(Watching::is_leak) {
        // The replicas of a program leak alike, from several addresses.
        holders.extend(named.into_iter().filter(|(_, watching)| watching.is_leak()));
    }
    let mut holders = Vec::from_iter(holders);
    holders.sort_by_key(|(_, watching)| Reverse((watching.crowded, watching.watchers)));
    let finding = move |(who, watching)| watchers_of(seen, &who, &watching, all);
    holders.into_iter().take(CLIENTS_MAX).map(finding)
}

/// What a caller holds at all members together.
#[derive(Default)]
struct Watching {
    connections: u64,
    watchers: u64,
    /// The watchers on connections that have unusually many.
    crowded: u64,
}

impl Watching {
    fn add(&mut self, state: &CallerState) {
        // A member of 0.4.0 reports only the totals.
        let average = state.watchers / state.connections.max(1);
        let estimate = if average >= CROWDED_CONNECTION_WATCHERS { state.watchers } else { 0 };
        self.connections += state.connections;
        self.watchers += state.watchers;
        self.crowded += state.crowded_watchers.unwrap_or(estimate);
    }

    /// All clients behind a load balancer are one caller, so the total alone shows no leak.
    fn is_leak(&self) -> bool {
        self.crowded >= WATCHERS
    }
}

/// `all` is the number of watchers in the cluster.
fn watchers_of(seen: &Observation, who: &Who, watching: &Watching, all: u64) -> Warning {
    let held = watching.watchers;
    // A report lists only the largest callers.
    let least = if who.address.is_empty() { "at least " } else { "" };
    let title = format!("{} holds {least}{} watchers", subject(who), count(held));
    if !watching.is_leak() {
        let advice = format!(
            "They are spread across {}, which is typical of many clients behind a load balancer. \
             If this is expected, allow this caller enough watchers in --limits-file.",
            plural(watching.connections, "connection")
        );
        return with_commands(seen, warning("many-watchers", title, advice).note_if(true), None);
    }
    let is_shared = (held - watching.crowded.min(held)) * 100 > held * BYSTANDERS_PERCENT;
    let share = if is_shared {
        let least = count(CROWDED_CONNECTION_WATCHERS);
        format!("{} of them are on connections with {least} or more", count(watching.crowded))
    } else {
        format!("That is {} % of all", held * 100 / all.max(held))
    };
    let advice = format!(
        "{share}, and each uses memory. Check that it cancels watches it no longer needs, have it \
         watch a prefix, or limit its watchers with --limits-file."
    );
    with_commands(seen, warning("many-watchers", title, advice), (!is_shared).then_some(who))
}

fn many_leases(seen: &Observation) -> impl Iterator<Item = Warning> {
    let rates = sums(seen, |it| {
        let rate = it.granted_leases * 1_000 / it.recent_ms.max(10_000);
        // A burst lifts the measured rate a little above an enforced limit.
        unplanned(rate, it.allowed.leases_per_second.map(|limit| limit + limit.div_ceil(10)))
    });
    let held = sums(seen, |it| it.leases);
    let excess = sums(seen, |it| unplanned(it.leases, it.allowed.leases));
    let suspects = largest(seen, STORM_LEASES, |it| it.leases.max(it.granted_leases));
    suspects.filter_map(move |(who, _)| {
        let leases = count(held[who]);
        let title = match rates[who] {
            rate @ STORM_RATE.. => {
                format!(
                    "{} grants {} leases per second and holds {leases}",
                    subject(who),
                    count(rate)
                )
            }
            _ if excess[who] >= LEASES => format!("{} holds {leases} leases", subject(who)),
            _ => return None,
        };
        let advice = "Every grant and expiry is a write. Have the client attach many keys to one \
                      lease and keep it alive, or limit its lease grants with --limits-file.";
        let found = warning("many-leases", title, advice).note_if(held[who] < STORM_LEASES);
        Some(with_commands(seen, found, None))
    })
}

/// Only a note, because many callers may rightly hold one each.
fn unclaimed_leases(seen: &Observation) -> Option<Warning> {
    let all = seen.newest()?.leases;
    let known: u64 = sums(seen, |it| it.leases).values().sum();
    let title = format!("The cluster has {} leases", count(all));
    let advice = "They belong to many callers or predate the members' last restart. If you expect \
                  fewer, inspect their keys.";
    (all.saturating_sub(known) >= LEASES)
        .then(|| warning("many-leases", title, advice).note_if(true))
}

/// A limit that only delays does what it was set for.
fn limited(member: &Member, state: &CallerState) -> Option<Warning> {
    let verb = match (state.refused, state.is_report_only) {
        (0, _) if state.delayed == 0 => return None,
        (0, false) => "delays",
        (0, true) => "would delay",
        (_, false) => "refuses",
        (_, true) => "would reject",
    };
    let title = format!("A limit on {} {verb} calls from {}", name(member), caller(&state.who));
    let advice = format!(
        "In the last {} s, the rule “{}” {} {} and rejected {}. Fix that client or raise the limit \
         in --limits-file.",
        state.recent_ms.div_ceil(1_000),
        state.rule,
        if state.is_report_only { "would have delayed" } else { "delayed" },
        count(state.delayed),
        count(state.refused)
    );
    let is_harmless = state.refused == 0 || state.is_report_only;
    Some(warning("limit", title, advice).note_if(is_harmless).see(Details::Clients))
}

fn refused_file(member: &Member, list: &Callers) -> Option<Warning> {
    let error = list.limits.as_ref()?.error.as_ref()?;
    let advice = format!(
        "The last valid rules remain in effect. Fix the file before the member restarts. The \
         error: {error}"
    );
    Some(warning("limits-file", format!("{} has rejected its --limits-file", name(member)), advice))
}

/// One finding for all members whose files have the same faults.
fn unused_rules(seen: &Observation) -> impl Iterator<Item = Warning> {
    let mut by_faults = BTreeMap::<&[String], Vec<&Member>>::new();
    for (member, list) in lists(seen) {
        if let Some(file) = list.limits.as_ref().filter(|file| !file.unused_rules.is_empty()) {
            by_faults.entry(&file.unused_rules).or_default().push(member);
        }
    }
    by_faults.into_iter().map(|(faults, members)| {
        let members = names(&members);
        let title = format!("A rule in the --limits-file of {members} matches no caller");
        warning("limits-file", title, visible(&faults.join(" ")))
    })
}

/// Adds the command that lists the callers, and the one that disconnects `holder`.
fn with_commands(seen: &Observation, found: Warning, holder: Option<&Who>) -> Warning {
    let contact = contact(seen);
    let found = found.see(Details::Clients).command_of("coracle ctl", &contact, "caller list");
    let Some(Who { user, certificate, address }) = holder else { return found };
    // A name that the holder lacks would match every caller.
    let is_hit_too = |other: &Who| {
        other.address == *address
            && (user.is_empty() || other.user == *user)
            && (certificate.is_empty() || other.certificate == *certificate)
            && Some(other) != holder
    };
    if lists(seen).flat_map(|(_, list)| &list.callers).any(|it| is_hit_too(&it.who)) {
        return found;
    }
    let mut line = "caller disconnect".to_owned();
    for (flag, name) in [("name", user), ("certificate", certificate), ("address", address)] {
        // Clients choose their names, and the operator pastes the command into a shell.
        if !name.chars().all(|it| it.is_ascii_alphanumeric() || ":/._-@".contains(it)) {
            return found;
        }
        if !name.is_empty() {
            line += &format!(" --{flag}={name}");
        }
    }
    found.command_of("coracle ctl", &contact, &line)
}
