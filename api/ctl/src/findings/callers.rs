//! Findings about callers that hold too many connections, watchers or leases, or that are throttled
//! by limits.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use coracle_api::console::{
    CallerId, CallerState, Callers, Member, Report, WATCHER_LEAK_THRESHOLD,
};
use coracle_api::hidden::escape_hidden;

use super::causes::MAX_REPORTED_CLIENTS;
use super::display::{
    caller_subject, format_caller, format_count, member_name, member_names, plural,
};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{DetailsView, Warning, usable_endpoint, warning};

/// Warn when this percentage of a member's connection slots is in use.
const SLOT_USAGE_WARN_PERCENT: u64 = 80;
/// Warning thresholds for one caller, summed over all members. For comparison, Kubernetes' API
/// server has a connection and a watcher for each kind of resource, a few hundred in total.
const CONNECTIONS_THRESHOLD: u64 = 5_000;
const WATCHERS_THRESHOLD: u64 = 10_000;
const LEASES_THRESHOLD: u64 = 10_000;
/// If more than this percentage of a caller's watchers are on connections with a normal watcher
/// count, no disconnect command is suggested, because it would also disconnect healthy clients at
/// the same address.
const MAX_HEALTHY_WATCHERS_PERCENT: u64 = 10;
/// A lease storm is `STORM_GRANTS_PER_SECOND` grants per second by a caller that holds
/// `STORM_MIN_LEASES` leases. The second condition excludes callers that revoke their leases
/// promptly, for example after releasing a lock.
const STORM_GRANTS_PER_SECOND: u64 = 50;
const STORM_MIN_LEASES: u64 = 1_000;

pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let mut all = Vec::new();
    for (member, callers) in caller_lists(observation) {
        all.extend(check_connection_slots(observation, member, callers));
    }
    if all.is_empty() {
        all.extend(check_connection_counts(observation));
    }
    all.extend(check_watcher_counts(observation));
    all.extend(check_lease_usage(observation));
    all.extend(check_unattributed_leases(observation));
    for (member, callers) in caller_lists(observation) {
        all.extend(
            callers
                .callers
                .iter()
                .filter_map(|it| check_throttled_caller(member, it))
                .take(MAX_REPORTED_CLIENTS),
        );
        all.extend(check_limits_file(member, callers));
    }
    all.extend(check_unused_rules(observation));
    all
}

fn caller_lists(observation: &Observation) -> impl Iterator<Item = (&Member, &Callers)> {
    observation.reports().map(|(member, report)| (member, &report.callers))
}

/// Returns `metric`, or 0 if it is within a limit that the operator has configured.
/// [`check_throttled_caller`] reports a caller that reaches its limit.
fn zero_if_within_limit(metric: u64, limit: Option<u64>) -> u64 {
    if limit.is_some_and(|limit| metric <= limit) { 0 } else { metric }
}

/// Each caller's `metric`, summed over all members.
fn totals_by_caller(
    observation: &Observation,
    metric: fn(&CallerState) -> u64,
) -> BTreeMap<&CallerId, u64> {
    let mut totals_by_caller = BTreeMap::new();
    for state in caller_lists(observation).flat_map(|(_, list)| &list.callers) {
        *totals_by_caller.entry(&state.who).or_default() += metric(state);
    }
    totals_by_caller
}

/// The callers whose summed `metric` is at least `least`, largest first.
fn top_callers(
    observation: &Observation,
    least: u64,
    metric: fn(&CallerState) -> u64,
) -> impl Iterator<Item = (&CallerId, u64)> {
    let mut all = Vec::from_iter(totals_by_caller(observation, metric));
    all.retain(|(who, sum)| *sum >= least && **who != CallerId::default());
    all.sort_by_key(|(_, sum)| Reverse(*sum));
    all.into_iter().take(MAX_REPORTED_CLIENTS)
}

fn check_connection_slots(
    observation: &Observation,
    member: &Member,
    list: &Callers,
) -> Option<Warning> {
    let percent = list.connections.saturating_mul(100).checked_div(list.connection_places)?;
    if percent < SLOT_USAGE_WARN_PERCENT {
        return None;
    }
    let slots = format_count(list.connection_places);
    let mut title = match percent {
        100.. => format!("{} has reached its limit of {slots} connections", member_name(member)),
        _ => format!("{} is using {percent} % of its {slots} connections", member_name(member)),
    };
    let most = list.callers.iter().max_by_key(|it| it.connections);
    let holder = most.filter(|it| it.connections >= list.connections / 4);
    let remedy = match holder {
        Some(CallerState { who, connections, .. }) => {
            title += &format!(", and {} holds {}", format_caller(who), format_count(*connections));
            "Make that client reuse one connection, or limit its connections with --limits-file."
        }
        None => "Raise the member's open file limit, or spread the clients across the members.",
    };
    let advice = format!("When all are in use, only a few new clients can connect. {remedy}");
    let finding = warning(FindingKind::ClientConnections, title, advice);
    let finding = with_caller_commands(observation, finding, holder.map(|it| &it.who));
    Some(if percent >= 100 { finding.critical() } else { finding })
}

fn check_connection_counts(observation: &Observation) -> impl Iterator<Item = Warning> {
    let connections =
        |it: &CallerState| zero_if_within_limit(it.connections, it.allowed.connections);
    top_callers(observation, CONNECTIONS_THRESHOLD, connections).map(|(who, held)| {
        let title = format!("{} holds {} connections", caller_subject(who), format_count(held));
        let advice = "Each uses memory and a file descriptor. Unless the client is a proxy, make \
                      it reuse one connection, or limit its connections with --limits-file.";
        with_caller_commands(
            observation,
            warning(FindingKind::ClientConnections, title, advice),
            Some(who),
        )
    })
}

fn check_watcher_counts(observation: &Observation) -> impl Iterator<Item = Warning> {
    let all: u64 = observation.reports().map(|(_, Report { watchers, .. })| watchers).sum();
    let mut holders = BTreeMap::<CallerId, WatcherTotals>::new();
    let mut named = BTreeMap::<CallerId, WatcherTotals>::new();
    for state in caller_lists(observation).flat_map(|(_, list)| &list.callers) {
        if zero_if_within_limit(state.watchers, state.allowed.watchers) > 0 {
            holders.entry(state.who.clone()).or_default().add(state);
            let name = CallerId { address: String::new(), ..state.who.clone() };
            named.entry(name).or_default().add(state);
        }
    }
    let has_many = |who: &CallerId, it: &mut WatcherTotals| {
        it.watchers >= WATCHERS_THRESHOLD && *who != CallerId::default()
    };
    holders.retain(has_many);
    named.retain(has_many);
    if !holders.values().any(WatcherTotals::is_leak) {
        // Replicas of one program leak watchers from several addresses, so also group callers by
        // name, ignoring the address.
        holders.extend(named.into_iter().filter(|(_, totals)| totals.is_leak()));
    }
    let mut holders = Vec::from_iter(holders);
    holders.sort_by_key(|(_, totals)| Reverse((totals.suspected_leaked, totals.watchers)));
    let finding = move |(who, totals)| watchers_warning(observation, &who, &totals, all);
    holders.into_iter().take(MAX_REPORTED_CLIENTS).map(finding)
}

/// A caller's connections and watchers, summed over all members.
#[derive(Default)]
struct WatcherTotals {
    connections: u64,
    watchers: u64,
    /// The number of watchers on connections that have an unusually high watcher count.
    suspected_leaked: u64,
}

impl WatcherTotals {
    fn add(&mut self, state: &CallerState) {
        self.connections += state.connections;
        self.watchers += state.watchers;
        self.suspected_leaked += state.crowded_watchers;
    }

    /// Whether the caller seems to leak watchers. All clients behind a load balancer are one
    /// caller, so the total alone does not show a leak.
    fn is_leak(&self) -> bool {
        self.suspected_leaked >= WATCHERS_THRESHOLD
    }
}

/// The finding for a caller with many watchers. `all` is the number of watchers in the cluster.
fn watchers_warning(
    observation: &Observation,
    who: &CallerId,
    totals: &WatcherTotals,
    all: u64,
) -> Warning {
    let held = totals.watchers;
    // A total over several addresses is a lower bound, because a report lists only the largest
    // callers.
    let least = if who.address.is_empty() { "at least " } else { "" };
    let title = format!("{} holds {least}{} watchers", caller_subject(who), format_count(held));
    if !totals.is_leak() {
        let advice = format!(
            "They are spread across {}, which is typical of many clients behind a load balancer. \
             If this is expected, allow this caller enough watchers in --limits-file.",
            plural(totals.connections, "connection")
        );
        return with_caller_commands(
            observation,
            warning(FindingKind::ManyWatchers, title, advice).downgrade_to_note_if(true),
            None,
        );
    }
    let is_shared =
        (held - totals.suspected_leaked.min(held)) * 100 > held * MAX_HEALTHY_WATCHERS_PERCENT;
    let share = if is_shared {
        let least = format_count(WATCHER_LEAK_THRESHOLD);
        format!(
            "{} of them are on connections with {least} or more",
            format_count(totals.suspected_leaked)
        )
    } else {
        format!("That is {} % of all", held * 100 / all.max(held))
    };
    let advice = format!(
        "{share}, and each uses memory. Check that it cancels watches it no longer needs, have it \
         watch a prefix, or limit its watchers with --limits-file."
    );
    with_caller_commands(
        observation,
        warning(FindingKind::ManyWatchers, title, advice),
        (!is_shared).then_some(who),
    )
}

fn check_lease_usage(observation: &Observation) -> impl Iterator<Item = Warning> {
    let rates = totals_by_caller(observation, |it| {
        let rate = it.granted_leases * 1_000 / it.recent_ms.max(10_000);
        // Allow a 10% margin, because a burst can push the measured rate slightly above an enforced
        // limit.
        zero_if_within_limit(
            rate,
            it.allowed.leases_per_second.map(|limit| limit + limit.div_ceil(10)),
        )
    });
    let held = totals_by_caller(observation, |it| it.leases);
    let excess =
        totals_by_caller(observation, |it| zero_if_within_limit(it.leases, it.allowed.leases));
    let suspects =
        top_callers(observation, STORM_MIN_LEASES, |it| it.leases.max(it.granted_leases));
    suspects.filter_map(move |(who, _)| {
        let leases = format_count(held[who]);
        let title = match rates[who] {
            rate @ STORM_GRANTS_PER_SECOND.. => {
                format!(
                    "{} grants {} leases per second and holds {leases}",
                    caller_subject(who),
                    format_count(rate)
                )
            }
            _ if excess[who] >= LEASES_THRESHOLD => {
                format!("{} holds {leases} leases", caller_subject(who))
            }
            _ => return None,
        };
        let advice = "Every grant and expiry is a write. Have the client attach many keys to one \
                      lease and keep it alive, or limit its lease grants with --limits-file.";
        let finding = warning(FindingKind::ManyLeases, title, advice)
            .downgrade_to_note_if(held[who] < STORM_MIN_LEASES);
        Some(with_caller_commands(observation, finding, None))
    })
}

/// The finding for many leases without a known owner. Only a note, because many callers may
/// legitimately hold one each.
fn check_unattributed_leases(observation: &Observation) -> Option<Warning> {
    let all = observation.newest_report()?.leases;
    let known: u64 = totals_by_caller(observation, |it| it.leases).values().sum();
    let title = format!("The cluster has {} leases", format_count(all));
    let advice = "They belong to many callers or predate the members' last restart. If you expect \
                  fewer, inspect their keys.";
    (all.saturating_sub(known) >= LEASES_THRESHOLD)
        .then(|| warning(FindingKind::ManyLeases, title, advice).downgrade_to_note_if(true))
}

/// The finding for a throttled caller. It is only a note if the limit merely delays calls, as
/// intended.
fn check_throttled_caller(member: &Member, state: &CallerState) -> Option<Warning> {
    let verb = match (state.refused, state.is_report_only) {
        (0, _) if state.delayed == 0 => return None,
        (0, false) => "delays",
        (0, true) => "would delay",
        (_, false) => "refuses",
        (_, true) => "would reject",
    };
    let title = format!(
        "A limit on {} {verb} calls from {}",
        member_name(member),
        format_caller(&state.who)
    );
    let advice = format!(
        "In the last {} s, the rule “{}” {} {} and rejected {}. Fix that client or raise the limit \
         in --limits-file.",
        state.recent_ms.div_ceil(1_000),
        state.rule,
        if state.is_report_only { "would have delayed" } else { "delayed" },
        format_count(state.delayed),
        format_count(state.refused)
    );
    let is_harmless = state.refused == 0 || state.is_report_only;
    Some(
        warning(FindingKind::Limit, title, advice)
            .downgrade_to_note_if(is_harmless)
            .with_details(DetailsView::Clients),
    )
}

fn check_limits_file(member: &Member, list: &Callers) -> Option<Warning> {
    let error = list.limits.as_ref()?.error.as_ref()?;
    let advice = format!(
        "The last valid rules remain in effect. Fix the file before the member restarts. The \
         error: {error}"
    );
    Some(warning(
        FindingKind::LimitsFile,
        format!("{} has rejected its --limits-file", member_name(member)),
        advice,
    ))
}

/// Reports rules in the limits file that match no caller. Members with the same unused rules share
/// one finding.
fn check_unused_rules(observation: &Observation) -> impl Iterator<Item = Warning> {
    let mut by_faults = BTreeMap::<&[String], Vec<&Member>>::new();
    for (member, list) in caller_lists(observation) {
        if let Some(file) = list.limits.as_ref().filter(|file| !file.unused_rules.is_empty()) {
            by_faults.entry(&file.unused_rules).or_default().push(member);
        }
    }
    by_faults.into_iter().map(|(faults, members)| {
        let members = member_names(&members);
        let title = format!("A rule in the --limits-file of {members} matches no caller");
        warning(FindingKind::LimitsFile, title, escape_hidden(&faults.join(" ")))
    })
}

/// Adds suggested commands to the finding: one that lists the callers, and one that disconnects
/// `holder`.
fn with_caller_commands(
    observation: &Observation,
    finding: Warning,
    holder: Option<&CallerId>,
) -> Warning {
    let contact = usable_endpoint(observation);
    let finding = finding.with_details(DetailsView::Clients).with_tool_command(
        "coracle ctl",
        &contact,
        "caller list",
    );
    let Some(CallerId { user, certificate, address }) = holder else { return finding };
    // The disconnect command does not filter on empty fields of `holder`, so omit it if it would
    // also match other callers.
    let also_matches = |other: &CallerId| {
        other.address == *address
            && (user.is_empty() || other.user == *user)
            && (certificate.is_empty() || other.certificate == *certificate)
            && Some(other) != holder
    };
    if caller_lists(observation).flat_map(|(_, list)| &list.callers).any(|it| also_matches(&it.who))
    {
        return finding;
    }
    let mut line = "caller disconnect".to_owned();
    for (flag, name) in [("name", user), ("certificate", certificate), ("address", address)] {
        // Prevent shell injection: clients choose their names, and the operator pastes the command
        // into a shell.
        if !name.chars().all(|it| it.is_ascii_alphanumeric() || ":/._-@".contains(it)) {
            return finding;
        }
        if !name.is_empty() {
            line += &format!(" --{flag}={name}");
        }
    }
    finding.with_tool_command("coracle ctl", &contact, &line)
}
