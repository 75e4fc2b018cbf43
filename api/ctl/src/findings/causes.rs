//! Findings derived from members' recent activity: slow links, CPU load, heavy clients and recent
//! events.

use std::cmp::Reverse;

use coracle_api::console::{CallerLoad, Member, RecentActivity, TimelineEventKind, Timing};

use super::STARVED_PERCENT;
use super::display::{
    caller_subject, escape_bytes, format_count, format_millis, format_seconds, format_size,
    join_list, member_name, plural,
};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{DetailsView, Warning, usable_endpoint, warning};

/// The mean request latency above which CPU load or a busy client is reported as a cause of
/// slowness.
const SLOW_LATENCY_MS: f64 = 50.0;
/// The minimum sampling time before CPU load is evaluated.
const CPU_SAMPLE_MIN_MS: u64 = 5_000;
/// A client's large range reads (lists) cause a warning once they reach both this count and this
/// total size.
const MIN_LARGE_LIST_COUNT: u64 = 3;
const MIN_LARGE_LIST_BYTES: u64 = 10_000_000;
/// A client is reported as a heavy writer if it reaches this many writes or bytes per second, and
/// also this share of the cluster's total.
const BUSY_WRITES_PER_SECOND: f64 = 50.0;
const BUSY_BYTES_PER_SECOND: f64 = 100_000.0;
const BUSY_SHARE: f64 = 0.75;
/// A client writes too much if it would fill the whole quota within this time.
const QUOTA_FILL_SECONDS: f64 = 900.0;
/// This many elections within this time cause a warning. A rolling restart of three members causes
/// fewer.
const ELECTION_WARN_THRESHOLD: usize = 4;
const ELECTION_WINDOW_MS: u64 = 300_000;
/// The period that the events in a report cover.
const EVENT_PERIOD_SECS: u64 = 3_600;
/// The minimum number of deleted keys for a finding. Smaller deletions appear only in the activity
/// history.
const MIN_DELETED_KEYS: u64 = 10;
/// The number of slow round trips per minute at which a link is reported, with the severity `Note`.
const MIN_SLOW_ROUND_TRIPS: u64 = 3;
/// The maximum number of findings of one kind about clients.
pub(super) const MAX_REPORTED_CLIENTS: usize = 3;

pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let mut all =
        Vec::from_iter(check_slow_links(observation).or_else(|| check_link_jitter(observation)));
    all.extend(
        observation
            .recent_activities()
            .filter_map(|(member, recent)| check_cpu_load(member, recent)),
    );
    let (listers, writers) =
        (merged_loads(observation, |it| &it.listers), merged_loads(observation, |it| &it.writers));
    all.extend(
        listers
            .iter()
            .filter_map(|it| check_large_lists(observation, it))
            .take(MAX_REPORTED_CLIENTS),
    );
    all.extend(
        writers
            .iter()
            .filter_map(|it| check_heavy_writer(observation, it))
            .take(MAX_REPORTED_CLIENTS),
    );
    all.extend(
        [
            check_slow_watchers(observation),
            check_elections(observation),
            check_crashes(observation),
        ]
        .into_iter()
        .flatten(),
    );
    all.extend(check_bulk_deletions(observation));
    all
}

fn check_slow_links(observation: &Observation) -> Option<Warning> {
    let (members, mut slow) = (&observation.cluster.members, Vec::new());
    let mut are_explained = true;
    for (index, one) in members.iter().enumerate() {
        for other in &members[index + 1..] {
            let trip =
                observation.round_trip(one, other).filter(|trip| observation.is_slow_link(trip));
            are_explained &= trip.is_none() || is_cpu_starved(one) || is_cpu_starved(other);
            let pair = format!("between {} and {}", member_name(one), member_name(other));
            slow.extend(trip.map(|trip| format!("{} {pair}", format_millis(trip.median_ms))));
        }
    }
    let title = match slow.len() {
        0 => return None,
        1 => format!("Slow link: a round trip takes {}", slow[0]),
        _ => format!("Slow links: a round trip takes {}", join_list(&slow)),
    };
    let remedy = match observation.is_demo() {
        _ if are_explained => "The likely cause is CPU load, not the network.",
        true => "Click the link and choose “Repair”.",
        false => {
            "Check the network between these members. If this latency is expected, set \
             --heartbeat-interval to more than two round trips, and --election-timeout to ten \
             times that."
        }
    };
    let advice = format!(
        "Each write waits for a round trip to the leader and another from the leader to a \
         majority. {}{remedy}",
        describe_write_latency(observation)
    );
    Some(
        warning(FindingKind::SlowLink, title, advice)
            .downgrade_to_note_if(are_explained)
            .with_details(DetailsView::Charts),
    )
}

/// Reports the link with the most latency spikes. High CPU load causes such spikes too, so the
/// severity is only `Note`.
fn check_link_jitter(observation: &Observation) -> Option<Warning> {
    let all = observation
        .recent_activities()
        .flat_map(|(from, it)| it.round_trips.iter().map(move |it| (from, it)));
    let (from, trip) = all.max_by_key(|(_, trip)| trip.long.count)?;
    let title = format!(
        "{} of the last {} round trips between {} and {} took more than 150 ms",
        trip.long.count,
        trip.long.of,
        member_name(from),
        member_name(observation.member(trip.peer)?)
    );
    let advice =
        "If this continues, check for packet loss on the link and for high CPU load at either end.";
    let finding = warning(FindingKind::UnevenLink, title, advice)
        .downgrade_to_note_if(true)
        .with_details(DetailsView::Charts);
    (trip.long.count >= MIN_SLOW_ROUND_TRIPS).then_some(finding)
}

fn is_cpu_starved(member: &Member) -> bool {
    let recent = member.report.as_ref().and_then(|report| report.recent.as_ref());
    recent.is_some_and(|RecentActivity { sample, .. }| {
        sample.millis >= CPU_SAMPLE_MIN_MS
            && sample.node_wait_us / 10 / sample.millis >= STARVED_PERCENT
    })
}

/// The member with the highest mean write latency, and that latency.
fn slowest_writes(observation: &Observation) -> Option<(&Member, f64)> {
    let all = observation
        .recent_activities()
        .map(|(member, recent)| (member, recent.sample.writes().mean_ms()));
    all.filter(|(_, took)| *took > 0.0).max_by(|a, b| a.1.total_cmp(&b.1))
}

fn describe_write_latency(observation: &Observation) -> String {
    let sentence = |(member, took)| {
        format!("Writes through {} take {}. ", member_name(member), format_millis(took))
    };
    slowest_writes(observation).map(sentence).unwrap_or_default()
}

fn check_cpu_load(
    member: &Member,
    RecentActivity { sample, cores, .. }: &RecentActivity,
) -> Option<Warning> {
    let requests: Timing = sample.reads.plus(sample.writes());
    if sample.millis < CPU_SAMPLE_MIN_MS
        || requests.mean_ms() < SLOW_LATENCY_MS && !is_cpu_starved(member)
    {
        return None;
    }
    let percent = |micros: u64| (micros / 10 / sample.millis).min(100);
    let [waiting, node, all] =
        [sample.node_wait_us, sample.node_cpu_us, sample.cpu_us / cores.max(&1)].map(percent);
    let evidence = match () {
        () if all >= 90 => format!("It is using {all} % of its {}", plural(*cores, "core")),
        () if node >= 90 => format!("Its Raft thread is busy {node} % of the time"),
        () if waiting >= 50 => format!("It waits for a free core {waiting} % of the time"),
        () => return None,
    };
    let effect = match requests.count {
        0 => String::new(),
        _ => format!(", and its requests take {}", format_millis(requests.mean_ms())),
    };
    let advice = format!(
        "{evidence}{effect}. Move other programs off its machine, raise its CPU limit, or reduce \
         the busiest clients' requests."
    );
    let title = format!("CPU load is high on {}", member_name(member));
    Some(warning(FindingKind::CpuStarvation, title, advice).with_details(DetailsView::Charts))
}

/// Each caller's load, summed over all members because a client may use several, largest first.
fn merged_loads(
    observation: &Observation,
    select: fn(&RecentActivity) -> &Vec<CallerLoad>,
) -> Vec<CallerLoad> {
    let mut all: Vec<CallerLoad> = Vec::new();
    for load in observation.recent_activities().flat_map(|(_, recent)| select(recent)) {
        match all.iter_mut().find(|it| it.who == load.who && it.prefix == load.prefix) {
            None => all.push(load.clone()),
            Some(CallerLoad { counts, .. }) => {
                counts.writes += load.counts.writes;
                counts.written_bytes += load.counts.written_bytes;
                counts.lists += load.counts.lists;
                counts.list_bytes += load.counts.list_bytes;
            }
        }
    }
    all.sort_by_key(|load| Reverse(load.counts.list_bytes + load.counts.written_bytes));
    all
}

/// The length of the window over which caller loads were measured. It is at least 10 s, so that a
/// short burst after startup does not count as a high rate.
fn load_window_seconds(observation: &Observation) -> f64 {
    observation.recent_activities().map(|(_, recent)| recent.load_ms).fold(10_000, u64::max) as f64
        / 1e3
}

fn check_large_lists(
    observation: &Observation,
    CallerLoad { who, prefix, counts }: &CallerLoad,
) -> Option<Warning> {
    if counts.lists < MIN_LARGE_LIST_COUNT || counts.list_bytes < MIN_LARGE_LIST_BYTES {
        return None;
    }
    let title = format!("{} keeps listing all keys{}", caller_subject(who), prefix_clause(prefix));
    let advice = format!(
        "It has read {} lists of {} each in the last {:.0} s{}. These compete with other requests \
         for CPU time and memory. Have it paginate (--limit), or list once and then watch.",
        format_count(counts.lists),
        format_size(counts.list_bytes / counts.lists),
        load_window_seconds(observation),
        port_clause(counts.port)
    );
    Some(warning(FindingKind::LargeLists, title, advice).with_details(DetailsView::Clients))
}

/// Reports a client that writes heavily. A high rate alone is only a note; it is a warning if it
/// fills the quota or slows down other writes.
fn check_heavy_writer(
    observation: &Observation,
    CallerLoad { who, prefix, counts }: &CallerLoad,
) -> Option<Warning> {
    let [rate, bytes] = [counts.writes, counts.written_bytes]
        .map(|it| it as f64 / load_window_seconds(observation));
    let all = observation
        .recent_activities()
        .map(|(_, recent)| recent.writes)
        .sum::<u64>()
        .max(counts.writes);
    let share = counts.writes as f64 / all as f64;
    let disk = &observation.newest_report()?.disk;
    let grows = observation.recent_activities().any(|(_, recent)| recent.growth > 0);
    let filled = disk.quota.filter(|quota| grows && bytes * QUOTA_FILL_SECONDS >= *quota as f64);
    let byte_rate = |it: &RecentActivity| it.sample.written_bytes * 1_000 / it.sample.millis.max(1);
    let all_bytes =
        observation.recent_activities().map(|(_, recent)| byte_rate(recent)).sum::<u64>() as f64;
    let is_busiest = rate >= BUSY_WRITES_PER_SECOND && share >= BUSY_SHARE
        || bytes >= BUSY_BYTES_PER_SECOND.max(all_bytes * BUSY_SHARE);
    if filled.is_none() && !is_busiest {
        return None;
    }
    // Even on an idle cluster, a write through a follower takes at least twice the follower's
    // minimum round-trip time, so add that to the threshold.
    let nearest =
        |it: &RecentActivity| it.round_trips.iter().map(|trip| trip.least_ms).reduce(f64::min);
    let distance =
        observation.recent_activities().filter_map(|(_, it)| nearest(it)).fold(0.0, f64::max);
    let slow_ms = SLOW_LATENCY_MS + 2.0 * distance;
    let delays =
        all > counts.writes && slowest_writes(observation).is_some_and(|it| it.1 >= slow_ms);
    let mut advice = format!(
        "It makes {} per second{}, {:.0} % of the total. ",
        plural(rate.ceil() as u64, "write"),
        port_clause(counts.port),
        share * 100.0
    );
    if let Some(quota) = filled {
        let left = format_seconds((quota.saturating_sub(disk.size_in_use) as f64 / bytes) as u64);
        advice += &format!("Without compaction, it will fill the quota in {left}. ");
    }
    let is_harmless = filled.is_none() && !delays;
    advice += &describe_write_latency(observation);
    if !is_harmless {
        advice += "Check whether it is writing in a loop, and rate-limit it with --limits-file.";
    }
    let title = format!(
        "{} writes {} per second{}",
        caller_subject(who),
        format_size(bytes as u64),
        prefix_clause(prefix)
    );
    Some(
        warning(FindingKind::HeavyWriter, title, advice.trim_end())
            .downgrade_to_note_if(is_harmless)
            .with_details(DetailsView::Clients),
    )
}

fn check_slow_watchers(observation: &Observation) -> Option<Warning> {
    let all = observation
        .recent_activities()
        .flat_map(|(member, it)| it.slow_watches.iter().map(move |it| (member, it)));
    let (member, watch) = all.max_by_key(|(_, watch)| watch.behind_seconds)?;
    let keys = if watch.key.is_empty() { "all keys".into() } else { escape_bytes(&watch.key) };
    let title =
        format!("{} is consuming its watch on {keys} too slowly", caller_subject(&watch.who));
    let advice = format!(
        "Its stream on {}{} has been behind for {}. It sees changes late, and a compaction can \
         cancel the watch. Check that client and its network, or have it watch fewer keys.",
        member_name(member),
        port_clause(watch.port),
        format_seconds(watch.behind_seconds)
    );
    Some(warning(FindingKind::SlowWatcher, title, advice).with_details(DetailsView::Clients))
}

fn check_elections(observation: &Observation) -> Option<Warning> {
    let events = observation.recent_activities().flat_map(|(_, recent)| &recent.events);
    let mut all: Vec<_> =
        events.filter(|event| event.kind == TimelineEventKind::Election).collect();
    all.sort_by_key(|event| (&event.text, event.at_ms));
    all.dedup_by_key(|event| &event.text);
    let ages = || all.iter().map(|event| observation.cluster.now_ms.saturating_sub(event.at_ms));
    let title = format!(
        "{} in the last hour, the latest {} ago",
        plural(all.len() as u64, "election"),
        format_seconds(ages().min()? / 1_000)
    );
    let advice = "Writes stall during an election. Check for a restart, a slow disk, a slow link \
                  or high CPU load at that time.";
    let are_few = ages().filter(|age| *age < ELECTION_WINDOW_MS).count() < ELECTION_WARN_THRESHOLD;
    Some(
        warning(FindingKind::Elections, title, advice)
            .downgrade_to_note_if(are_few)
            .with_period(EVENT_PERIOD_SECS)
            .with_details(DetailsView::Charts),
    )
}

/// Reports restarts after a crash. A report contains a start event only if the start followed a
/// crash.
fn check_crashes(observation: &Observation) -> Option<Warning> {
    let started = |(member, recent): (&Member, &RecentActivity)| {
        let at_ms =
            recent.events.iter().find(|event| event.kind == TimelineEventKind::Start)?.at_ms;
        let age = format_seconds(observation.cluster.now_ms.saturating_sub(at_ms) / 1_000);
        Some(format!("{} {age} ago", member_name(member)))
    };
    let all: Vec<_> = observation.recent_activities().filter_map(started).collect();
    let title = format!("Restarted after a crash or a kill: {}", join_list(&all));
    let advice = "Read the member's log leading up to that time, and check whether its machine \
                  rebooted or ran out of memory.";
    (!all.is_empty()).then(|| {
        warning(FindingKind::Crash, title, advice)
            .with_period(EVENT_PERIOD_SECS)
            .downgrade_to_note_if(true)
            .with_details(DetailsView::Charts)
    })
}

fn check_bulk_deletions(observation: &Observation) -> Vec<Warning> {
    let events = observation.recent_activities().flat_map(|(_, recent)| &recent.events);
    let mut all: Vec<_> = events.filter_map(|it| Some((it.at_ms, it.deletion.as_ref()?))).collect();
    all.retain(|(_, deletion)| deletion.keys >= MIN_DELETED_KEYS);
    all.sort_by_key(|(_, deletion)| Reverse(deletion.keys));
    let mut finding = Vec::new();
    for (at_ms, it) in all.into_iter().take(MAX_REPORTED_CLIENTS) {
        let age = format_seconds(observation.cluster.now_ms.saturating_sub(at_ms) / 1_000);
        let title = format!(
            "{} deleted {} keys{} {age} ago",
            caller_subject(&it.who),
            format_count(it.keys),
            prefix_clause(&it.prefix)
        );
        let before = it.revision - 1;
        let is_kept =
            observation.newest_report().is_some_and(|report| report.compact_revision <= before);
        let advice = match is_kept {
            true => format!("They remain readable at revision {before} until it is compacted."),
            false if before < 0 => {
                "They remain readable at earlier revisions until those are compacted.".into()
            }
            false => format!(
                "Revision {before} had them but has been compacted. If they are still missing and \
                 you have a backup, recover them with coracle ctl undo --from-backup."
            ),
        };
        // If the deleted keys have no common prefix, a `get` would read the whole store, and an
        // undo would revert all later changes to every key.
        let can_undo = is_kept && !matches!(&it.prefix.0[..], [] | [b'/']);
        let view = if can_undo {
            DetailsView::Undo(it.prefix.clone(), before)
        } else {
            DetailsView::Charts
        };
        let mut note = warning(FindingKind::Deletion, title, advice)
            .with_period(EVENT_PERIOD_SECS)
            .downgrade_to_note_if(true)
            .with_details(view);
        // Allow only shell-safe prefixes, because the operator pastes the command into a shell.
        if can_undo && it.prefix.iter().all(|it| it.is_ascii_alphanumeric() || b"/._-".contains(it))
        {
            let keys = format!("--prefix --rev={before} -- '{}'", escape_bytes(&it.prefix));
            note.advice += " If they are still missing, the second command previews an undo.";
            note = note.with_command(&usable_endpoint(observation), &format!("get {keys}"));
            note = note.with_tool_command(
                "coracle ctl",
                &usable_endpoint(observation),
                &format!("undo {keys}"),
            );
        } else if can_undo {
            note.advice += " If they are still missing, recover them with coracle ctl undo.";
        } else if is_kept {
            note.advice += " The command lists them and all later changes until you interrupt it.";
            let watch =
                format!("watch --prefix --rev={} '{}'", it.revision, escape_bytes(&it.prefix));
            note = note.with_command(&usable_endpoint(observation), &watch);
        }
        finding.push(note);
    }
    finding
}

fn prefix_clause(prefix: &[u8]) -> String {
    if prefix.is_empty() { String::new() } else { format!(" below {}", escape_bytes(prefix)) }
}

fn port_clause(port: u16) -> String {
    if port == 0 { String::new() } else { format!(" (from port {port})") }
}
