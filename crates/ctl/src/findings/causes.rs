//! The findings from what members have recorded: links, processors, clients, and recent events.

use std::cmp::Reverse;

use coracle_api::console::{Load, Member, OccurrenceKind, Recent, Timing};

use super::STARVED_PERCENT;
use super::observation::Observation;
use super::warnings::{Details, Warning, contact, warning};
use super::words::{count, duration, list, millis, name, plural, size, subject, text};

/// From this mean duration of requests on, a busy processor or client counts as a cause.
const SLOW_MS: f64 = 50.0;
/// A processor is judged only after it was measured for this long.
const PROCESSOR_MS: u64 = 5_000;
/// A client's large lists cause a warning from this number and size together.
const LISTS_MIN: u64 = 3;
const LIST_BYTES_MIN: u64 = 10_000_000;
/// A client is named from these writes or bytes a second, if they are this share of all.
const BUSY_WRITES: f64 = 50.0;
const BUSY_BYTES: f64 = 100_000.0;
const BUSY_SHARE: f64 = 0.75;
/// A client writes too much if it would fill the whole quota in this time.
const FILL_SECONDS: f64 = 900.0;
/// This many elections in this time cause a warning. Restarting each of three members needs fewer.
const ELECTIONS_MIN: usize = 4;
const ELECTIONS_MS: u64 = 300_000;
/// Smaller deletions are only in the history.
const DELETED_MIN: u64 = 10;
/// This many long round trips in a minute cause a note.
const LONG_TRIPS_MIN: u64 = 3;
/// The most findings of one kind about clients.
pub(super) const CLIENTS_MAX: usize = 3;

pub(super) fn all(seen: &Observation) -> Vec<Warning> {
    let mut all = Vec::from_iter(slow_links(seen).or_else(|| uneven_link(seen)));
    all.extend(seen.recents().filter_map(|(member, recent)| busy_processor(member, recent)));
    let (listers, writers) = (loads(seen, |it| &it.listers), loads(seen, |it| &it.writers));
    all.extend(listers.iter().filter_map(|it| large_lists(seen, it)).take(CLIENTS_MAX));
    all.extend(writers.iter().filter_map(|it| heavy_writer(seen, it)).take(CLIENTS_MAX));
    all.extend([slow_watcher(seen), elections(seen), crashes(seen)].into_iter().flatten());
    all.extend(deletions(seen));
    all
}

fn slow_links(seen: &Observation) -> Option<Warning> {
    let (members, mut slow) = (&seen.cluster.members, Vec::new());
    let mut are_explained = true;
    for (place, one) in members.iter().enumerate() {
        for other in &members[place + 1..] {
            let trip = seen.round_trip(one, other).filter(|trip| seen.is_slow(trip));
            are_explained &= trip.is_none() || is_starved(one) || is_starved(other);
            let pair = format!("between {} and {}", name(one), name(other));
            slow.extend(trip.map(|trip| format!("{} {pair}", millis(trip.median_ms))));
        }
    }
    let title = match slow.len() {
        0 => return None,
        1 => format!("Slow link: a round trip takes {}", slow[0]),
        _ => format!("Slow links: a round trip takes {}", list(&slow)),
    };
    let remedy = match seen.is_demo() {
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
        write_time(seen)
    );
    Some(warning("slow-link", title, advice).note_if(are_explained).see(Details::Charts))
}

/// The link with most long round trips. A busy processor causes them too, so this is a note.
fn uneven_link(seen: &Observation) -> Option<Warning> {
    let all = seen.recents().flat_map(|(from, it)| it.round_trips.iter().map(move |it| (from, it)));
    let (from, trip) = all.max_by_key(|(_, trip)| trip.long.count)?;
    let title = format!(
        "{} of the last {} round trips between {} and {} took more than 150 ms",
        trip.long.count,
        trip.long.of,
        name(from),
        name(seen.member(trip.peer)?)
    );
    let advice =
        "If this continues, check for packet loss on the link and for high CPU load at either end.";
    let found = warning("uneven-link", title, advice).note_if(true).see(Details::Charts);
    (trip.long.count >= LONG_TRIPS_MIN).then_some(found)
}

fn is_starved(member: &Member) -> bool {
    let recent = member.report.as_ref().and_then(|report| report.recent.as_ref());
    recent.is_some_and(|Recent { sample, .. }| {
        sample.millis >= PROCESSOR_MS && sample.node_wait_us / 10 / sample.millis >= STARVED_PERCENT
    })
}

/// The member whose writes take longest, and their mean duration.
fn slowest_writes(seen: &Observation) -> Option<(&Member, f64)> {
    let all = seen.recents().map(|(member, recent)| (member, recent.sample.writes().mean_ms()));
    all.filter(|(_, took)| *took > 0.0).max_by(|a, b| a.1.total_cmp(&b.1))
}

fn write_time(seen: &Observation) -> String {
    let sentence =
        |(member, took)| format!("Writes through {} take {}. ", name(member), millis(took));
    slowest_writes(seen).map(sentence).unwrap_or_default()
}

fn busy_processor(member: &Member, Recent { sample, cores, .. }: &Recent) -> Option<Warning> {
    let requests: Timing = sample.reads.plus(sample.writes());
    if sample.millis < PROCESSOR_MS || requests.mean_ms() < SLOW_MS && !is_starved(member) {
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
        _ => format!(", and its requests take {}", millis(requests.mean_ms())),
    };
    let advice = format!(
        "{evidence}{effect}. Move other programs off its machine, raise its CPU limit, or reduce \
         the busiest clients' requests."
    );
    let title = format!("CPU load is high on {}", name(member));
    Some(warning("busy-processor", title, advice).see(Details::Charts))
}

/// The loads of all members, the largest first. A client may use several members.
fn loads(seen: &Observation, of: fn(&Recent) -> &Vec<Load>) -> Vec<Load> {
    let mut all: Vec<Load> = Vec::new();
    for load in seen.recents().flat_map(|(_, recent)| of(recent)) {
        match all.iter_mut().find(|it| it.who == load.who && it.prefix == load.prefix) {
            None => all.push(load.clone()),
            Some(Load { counts, .. }) => {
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

/// The period of the loads. A short burst after a start does not count as a high rate.
fn load_seconds(seen: &Observation) -> f64 {
    seen.recents().map(|(_, recent)| recent.load_ms).fold(10_000, u64::max) as f64 / 1e3
}

fn large_lists(seen: &Observation, Load { who, prefix, counts }: &Load) -> Option<Warning> {
    if counts.lists < LISTS_MIN || counts.list_bytes < LIST_BYTES_MIN {
        return None;
    }
    let title = format!("{} keeps listing all keys{}", subject(who), below(prefix));
    let advice = format!(
        "It has read {} lists of {} each in the last {:.0} s{}. These compete with other requests \
         for CPU time and memory. Have it paginate (--limit), or list once and then watch.",
        count(counts.lists),
        size(counts.list_bytes / counts.lists),
        load_seconds(seen),
        from_port(counts.port)
    );
    Some(warning("large-lists", title, advice).see(Details::Clients))
}

/// Many writes alone are only a note. They are too many if they fill the quota, or if other writes
/// are slow beside them.
fn heavy_writer(seen: &Observation, Load { who, prefix, counts }: &Load) -> Option<Warning> {
    let [rate, bytes] =
        [counts.writes, counts.written_bytes].map(|it| it as f64 / load_seconds(seen));
    let all = seen.recents().map(|(_, recent)| recent.writes).sum::<u64>().max(counts.writes);
    let share = counts.writes as f64 / all as f64;
    let disk = &seen.newest()?.disk;
    let grows = seen.recents().any(|(_, recent)| recent.growth > 0);
    let filled = disk.quota.filter(|quota| grows && bytes * FILL_SECONDS >= *quota as f64);
    let byte_rate = |it: &Recent| it.sample.written_bytes * 1_000 / it.sample.millis.max(1);
    let all_bytes = seen.recents().map(|(_, recent)| byte_rate(recent)).sum::<u64>() as f64;
    let is_busiest = rate >= BUSY_WRITES && share >= BUSY_SHARE
        || bytes >= BUSY_BYTES.max(all_bytes * BUSY_SHARE);
    if filled.is_none() && !is_busiest {
        return None;
    }
    // Without any load, a write through a follower takes at least two of its shortest round trips.
    let nearest = |it: &Recent| it.round_trips.iter().map(|trip| trip.least_ms).reduce(f64::min);
    let distance = seen.recents().filter_map(|(_, it)| nearest(it)).fold(0.0, f64::max);
    let slow_ms = SLOW_MS + 2.0 * distance;
    let delays = all > counts.writes && slowest_writes(seen).is_some_and(|it| it.1 >= slow_ms);
    let mut advice = format!(
        "It makes {} per second{}, {:.0} % of the total. ",
        plural(rate.ceil() as u64, "write"),
        from_port(counts.port),
        share * 100.0
    );
    if let Some(quota) = filled {
        let left = duration((quota.saturating_sub(disk.size_in_use) as f64 / bytes) as u64);
        advice += &format!("Without compaction, it will fill the quota in {left}. ");
    }
    let is_harmless = filled.is_none() && !delays;
    advice += &write_time(seen);
    if !is_harmless {
        advice += "Check whether it is writing in a loop, and rate-limit it with --limits-file.";
    }
    let title =
        format!("{} writes {} per second{}", subject(who), size(bytes as u64), below(prefix));
    Some(
        warning("heavy-writer", title, advice.trim_end())
            .note_if(is_harmless)
            .see(Details::Clients),
    )
}

fn slow_watcher(seen: &Observation) -> Option<Warning> {
    let all =
        seen.recents().flat_map(|(member, it)| it.slow_watches.iter().map(move |it| (member, it)));
    let (member, watch) = all.max_by_key(|(_, watch)| watch.behind_seconds)?;
    let keys = if watch.key.is_empty() { "all keys".into() } else { text(&watch.key) };
    let title = format!("{} is consuming its watch on {keys} too slowly", subject(&watch.who));
    let advice = format!(
        "Its stream on {}{} has been behind for {}. It sees changes late, and a compaction can \
         cancel the watch. Check that client and its network, or have it watch fewer keys.",
        name(member),
        from_port(watch.port),
        duration(watch.behind_seconds)
    );
    Some(warning("slow-watcher", title, advice).see(Details::Clients))
}

fn elections(seen: &Observation) -> Option<Warning> {
    let events = seen.recents().flat_map(|(_, recent)| &recent.events);
    let mut all: Vec<_> = events.filter(|event| event.kind == OccurrenceKind::Election).collect();
    all.sort_by_key(|event| (&event.text, event.at_ms));
    all.dedup_by_key(|event| &event.text);
    let ages = || all.iter().map(|event| seen.cluster.now_ms.saturating_sub(event.at_ms));
    let title = format!(
        "{} in the last hour, the latest {} ago",
        plural(all.len() as u64, "election"),
        duration(ages().min()? / 1_000)
    );
    let advice = "Writes stall during an election. Check for a restart, a slow disk, a slow link \
                  or high CPU load at that time.";
    let are_few = ages().filter(|age| *age < ELECTIONS_MS).count() < ELECTIONS_MIN;
    Some(warning("elections", title, advice).note_if(are_few).see(Details::Charts))
}

/// A report has the event of a start only if it followed a crash.
fn crashes(seen: &Observation) -> Option<Warning> {
    let started = |(member, recent): (&Member, &Recent)| {
        let at_ms = recent.events.iter().find(|event| event.kind == OccurrenceKind::Start)?.at_ms;
        let age = duration(seen.cluster.now_ms.saturating_sub(at_ms) / 1_000);
        Some(format!("{} {age} ago", name(member)))
    };
    let all: Vec<_> = seen.recents().filter_map(started).collect();
    let title = format!("Restarted after a crash or a kill: {}", list(&all));
    let advice = "Read the member's log leading up to that time, and check whether its machine \
                  rebooted or ran out of memory.";
    (!all.is_empty()).then(|| warning("crash", title, advice).note_if(true).see(Details::Charts))
}

fn deletions(seen: &Observation) -> Vec<Warning> {
    let events = seen.recents().flat_map(|(_, recent)| &recent.events);
    let mut all: Vec<_> = events.filter_map(|it| Some((it.at_ms, it.deletion.as_ref()?))).collect();
    all.retain(|(_, deletion)| deletion.keys >= DELETED_MIN);
    all.sort_by_key(|(_, deletion)| Reverse(deletion.keys));
    let mut found = Vec::new();
    for (at_ms, it) in all.into_iter().take(CLIENTS_MAX) {
        let age = duration(seen.cluster.now_ms.saturating_sub(at_ms) / 1_000);
        let title = format!(
            "{} deleted {} keys{} {age} ago",
            subject(&it.who),
            count(it.keys),
            below(&it.prefix)
        );
        let before = it.revision - 1;
        let is_kept = seen.newest().is_some_and(|report| report.compact_revision <= before);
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
        // Without a shared prefix, a `get` would read the whole store, and an undo would take back
        // every later change in it.
        let can_undo = is_kept && !matches!(&it.prefix.0[..], [] | [b'/']);
        let view =
            if can_undo { Details::Undo(it.prefix.clone(), before) } else { Details::Charts };
        let mut note = warning("deletion", title, advice).note_if(true).see(view);
        // The operator pastes the command into a shell.
        if can_undo && it.prefix.iter().all(|it| it.is_ascii_alphanumeric() || b"/._-".contains(it))
        {
            let keys = format!("--prefix --rev={before} -- '{}'", text(&it.prefix));
            note.advice += " If they are still missing, the second command previews an undo.";
            note = note.command(&contact(seen), &format!("get {keys}"));
            note = note.command_of("coracle ctl", &contact(seen), &format!("undo {keys}"));
        } else if can_undo {
            note.advice += " If they are still missing, recover them with coracle ctl undo.";
        } else if is_kept {
            note.advice += " The command lists them and all later changes until you interrupt it.";
            let watch = format!("watch --prefix --rev={} '{}'", it.revision, text(&it.prefix));
            note = note.command(&contact(seen), &watch);
        }
        found.push(note);
    }
    found
}

fn below(prefix: &[u8]) -> String {
    if prefix.is_empty() { String::new() } else { format!(" below {}", text(prefix)) }
}

fn from_port(port: u16) -> String {
    if port == 0 { String::new() } else { format!(" (from port {port})") }
}
