//! Tests of the history file, and of the size bounds on tallies and the history.

use std::sync::Arc;
use std::time::Duration;

use coracle_api::console::{
    CallerId, Deletion, GetClients, GetTimeline, RequestCounts, Sample, TimelineEvent,
    TimelineEventKind, Timing,
};
use coracle_core::sync::Mutex;

use super::file::HistoryFile;
use super::history::{DAY_MS, History, MAX_EVENTS_PER_KIND};
use super::operations::shared_prefix;
use super::periods::PeriodTallies;
use super::phases::apportion;
use super::tally::{MAX_ROWS, PrefixAndCaller, Tally};
use crate::callers::short_name;

fn write_row(address: &str, prefix: &str) -> (PrefixAndCaller, RequestCounts) {
    let who = Arc::new(CallerId { address: address.into(), ..CallerId::default() });
    ((prefix.as_bytes().into(), who), RequestCounts { writes: 1, ..RequestCounts::default() })
}

fn deletion(at_ms: u64, keys: u64) -> TimelineEvent {
    let deletion = Some(Deletion { keys, ..Deletion::default() });
    TimelineEvent { at_ms, kind: TimelineEventKind::Deletion, deletion, ..TimelineEvent::default() }
}

const FULL_DAY: GetTimeline = GetTimeline { seconds: u64::MAX, until_ms: None };

#[test]
fn totals_and_top_caller_stay_exact_with_thousands_of_callers() {
    let (mut tally, mut periods) = (Tally::default(), PeriodTallies::default());
    for number in 0..10_000 {
        tally.extend([write_row(&format!("fd00::{number}"), &format!("/nodes/{number}/a/"))]);
        tally.extend((number % 10 == 0).then(|| write_row("busy", "/a/b/c/")));
        assert!(tally.pairs.len().max(tally.callers.len()).max(tally.prefixes.len()) <= MAX_ROWS);
    }
    periods.add(0, 1_000, &tally);
    periods.add(10_000, 11_000, &Tally::default());
    let found = periods.clients(&GetClients { seconds: 60, ..GetClients::default() }, 11_000);
    assert!(found.is_estimate && found.callers.len() <= 100);
    assert_eq!(found.callers.iter().map(|it| it.1.writes).sum::<u64>(), 11_000);
    let prefixes: Vec<_> = found.prefixes.iter().map(|it| (&it.0[..], it.1.writes)).collect();
    assert_eq!(prefixes, [(&b"/a/"[..], 1_000), (b"/nodes/", 10_000)]);
    let first = periods.caller_loads().writers.remove(0);
    assert_eq!(
        (&*first.who.address, &*first.prefix, first.counts.writes),
        ("busy", &b"/a/b/c/"[..], 1_000)
    );
}

#[test]
fn a_callers_many_prefixes_are_merged_into_their_parent() {
    let (mut tally, mut periods) = (Tally::default(), PeriodTallies::default());
    tally.extend(
        (0..6_000).map(|it| write_row(["a", "b"][it % 2], &format!("/app/users/{it}/mail/"))),
    );
    periods.add(0, 1_000, &tally);
    let query =
        GetClients { seconds: 60, prefix: b"/app/users/"[..].into(), ..GetClients::default() };
    let found = periods.clients(&query, 1_000);
    let callers: Vec<_> = found.callers.iter().map(|it| (&*it.0.address, it.1.writes)).collect();
    assert_eq!((callers, found.is_estimate), (vec![("a", 3_000), ("b", 3_000)], true));
}

#[test]
fn query_for_past_period_lists_only_its_callers() {
    let mut periods = PeriodTallies::default();
    for minute in 0..3_000 {
        let mut tally = Tally::default();
        tally.extend([write_row(&format!("hour {}", minute / 60), "")]);
        periods.add(minute * 60_000, (minute + 1) * 60_000, &tally);
    }
    let before = |hour: u64| {
        let query =
            GetClients { seconds: 60, until_ms: Some(hour * 3_600_000), ..GetClients::default() };
        let callers = periods.clients(&query, 50 * 3_600_000).callers;
        callers.into_iter().map(|(who, it)| (who.address, it.writes)).collect::<Vec<_>>()
    };
    assert_eq!(before(50), [("hour 49".into(), 1)]);
    assert_eq!(before(30), [("hour 29".into(), 60)]);
    assert_eq!(before(20), []);
}

#[test]
fn history_and_its_file_retain_one_day() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history");
    let (history, mut file) =
        (Mutex::new(History::default()), HistoryFile::new(open_parent_dir(&path), 1, 2));
    history.lock().add_event(deletion(0, 5));
    for at_ms in (0..2 * DAY_MS).step_by(5_000) {
        history.lock().add_sample(&Sample {
            at_ms,
            puts: Timing { count: 1, micros: 7 },
            ..Sample::default()
        });
    }
    file.save(&history, false);
    history.lock().finish_sample();
    history.lock().add_event(deletion(DAY_MS + 1, 6));
    file.save(&history, false);
    let day = history.lock().timeline(&FULL_DAY, 2 * DAY_MS);
    assert_eq!((day.samples.len(), &day.events[..]), (360, &[deletion(DAY_MS + 1, 6)][..]));
    assert!(day.samples.iter().all(|sample| sample.puts == Timing { count: 48, micros: 48 * 7 }));

    let written = std::fs::read(&path).unwrap();
    assert!(written.len() < 1_000_000);
    let corrupt = b"\xff\0\n{\"sample\":{\"at_ms\":9000000000}}\n{\"sample\":{\"at";
    std::fs::write(&path, [&written[..], &corrupt[..]].concat()).unwrap();
    let loaded = |member| {
        let history = Mutex::default();
        HistoryFile::new(open_parent_dir(&path), 1, member).load(&history);
        history.lock().timeline(&FULL_DAY, 2 * DAY_MS)
    };
    assert_eq!(loaded(2), day);
    assert_eq!(loaded(3).samples, []);
}

#[test]
fn small_deletions_do_not_displace_a_large_one() {
    let mut history = History::default();
    history.add_event(deletion(0, 900));
    (1..1_000).for_each(|at_ms| history.add_event(deletion(at_ms, 2)));
    assert_eq!(history.events_of_kind(&TimelineEventKind::Deletion).len(), MAX_EVENTS_PER_KIND);
    assert_eq!(history.notable_events(1_000)[..2], [deletion(0, 900), deletion(999, 2)]);
}

#[test]
fn range_is_attributed_to_common_prefix_of_its_keys() {
    for (key, end, prefix) in [
        ("/a/b", "", "/a/b"),
        ("/a/", "/a0", "/a/"),
        ("/a/page/2", "/a0", "/a/"),
        ("/a/b", "/a/x", "/a/"),
        ("\0", "\0", ""),
        ("/a", "\0", ""),
        ("", "a", ""),
    ] {
        assert_eq!(shared_prefix(key.as_bytes(), end.as_bytes()), prefix.as_bytes(), "{key}");
    }
}

#[test]
fn phases_never_exceed_the_request_duration() {
    let parts = [("a", 1), ("b", 99), ("c", 900), ("d", 50)]
        .map(|(name, it)| (name, Duration::from_millis(it)));
    assert_eq!(
        apportion(Duration::from_millis(400), &parts),
        [("c".into(), 300), ("b".into(), 99)]
    );
}

#[test]
fn shortened_names_stay_distinct() {
    let [one, other] = ["a", "b"].map(|end| short_name(&("€".repeat(500) + end)));
    assert!(one != other && one.len() < 150);
}

#[test]
fn record_format_is_compatible_across_releases() {
    assert_eq!(serde_json::to_string(&Timing { count: 2, micros: 9 }).unwrap(), "[2,9]");
    let unknown = TimelineEventKind::Other("eclipse".into());
    for (name, kind) in [("start", TimelineEventKind::Start), ("eclipse", unknown)] {
        let stored = format!(r#"{{"at_ms":1,"kind":"{name}","text":"","deletion":null}}"#);
        let event: TimelineEvent = serde_json::from_str(&stored).unwrap();
        assert_eq!(event.kind, kind);
        assert_eq!(serde_json::to_string(&event).unwrap(), stored);
    }
    let query: GetClients = serde_json::from_str(r#"{"group":"planet"}"#).unwrap();
    assert_eq!(serde_json::to_value(query).unwrap()["group"], "");
}

#[test]
fn a_history_of_format_1_is_read_and_saved_as_format_2() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history");
    std::fs::copy("../tests/data/released/history-format-1.txt", &path).unwrap();
    let open = || {
        let history = Mutex::<History>::default();
        let mut file =
            HistoryFile::new(open_parent_dir(&path), 0xcdf818194e3a8c32, 0x8e9e05c52164694d);
        file.load(&history);
        file.save(&history, true);
        let history = history.lock();
        history.timeline(&FULL_DAY, history.last_sample_ms().unwrap() + 5_000)
    };
    let day = open();
    assert_eq!(day.samples.iter().map(|it| it.puts.count).sum::<u64>(), 3);
    assert!(day.events.iter().any(|event| event.deletion.is_some()));
    assert!(day.samples.iter().all(|it| it.leases.is_none() && it.p99_ms().is_none()));
    assert_eq!(std::fs::read_to_string(&path).unwrap().lines().nth(1), Some(r#"{"format":2}"#));
    assert_eq!(open(), day);
}

#[test]
fn crashes_and_causes_are_read_from_a_history_of_0_5_0() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history");
    std::fs::copy("../tests/data/released/history-repair.txt", &path).unwrap();
    let history = Mutex::<History>::default();
    HistoryFile::new(open_parent_dir(&path), 0xcdf818194e3a8c32, 0x8e9e05c52164694d).load(&history);
    let history = history.lock();
    let starts = history.events_of_kind(&TimelineEventKind::Start);
    assert_eq!(Vec::from_iter(starts.iter().map(|it| it.follows_crash)), [false, true]);
    assert_eq!(history.notable_events(starts[1].at_ms), starts[1..]);
    let mut repair =
        history.events_of_kind(&TimelineEventKind::Other("repair_log".into()))[0].text.clone();
    assert!(repair.to_string().contains(" because wal-0000000000000001 "), "{repair}");
    repair.redact();
    assert_eq!(repair.to_string(), "default began a new log");
}

#[test]
fn a_single_import_is_not_steady_growth() {
    let rate = |size: fn(u64) -> u64| {
        let mut history = History::default();
        for at_ms in (0..600_000).step_by(5_000) {
            history.add_sample(&Sample { at_ms, size: size(at_ms), ..Sample::default() });
        }
        history.steady_growth(600_000).map(|growth| growth.bytes_per_second)
    };
    assert_eq!(rate(|at_ms| at_ms.max(400_000)), Some(1_000));
    assert_eq!(rate(|at_ms| if at_ms < 400_000 { 1 } else { 1 << 30 }), None);
}

fn open_parent_dir(history: &std::path::Path) -> Arc<coracle_native::directory::Directory> {
    coracle_native::directory::Directory::open(history.parent().unwrap()).unwrap().into()
}
