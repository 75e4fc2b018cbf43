//! Tests of the findings derived from members' recent activity.

mod reports;
mod standby;

use coracle_api::console::*;
use coracle_api::raft::Role;

use super::observation::Observer;
use super::warnings::{Severity, Warning, warnings};

const NOW_MS: u64 = 1_800_000_000_000;

/// The findings for two members, after `change` modifies the activity of `a`, which by default
/// served 1,000 fast puts per second.
fn findings_with(change: impl FnOnce(&mut RecentActivity)) -> Vec<Warning> {
    let sample = Sample {
        millis: 10_000,
        puts: Timing { count: 10_000, micros: 20_000_000 },
        written_bytes: 3_000_000,
        ..Sample::default()
    };
    let mut recent = RecentActivity {
        sample,
        cores: 2,
        load_ms: 30_000,
        writes: 30_000,
        growth: 1,
        ..RecentActivity::default()
    };
    change(&mut recent);
    let other = RecentActivity {
        events: recent
            .events
            .iter()
            .filter(|it| it.kind == TimelineEventKind::Election)
            .cloned()
            .collect(),
        ..RecentActivity::default()
    };
    let member = |id, name: &str, role, recent| {
        let disk = Disk { quota: Some(2_000_000_000), ..Disk::default() };
        let report =
            Report { role, leader: Some(1), disk, recent: Some(recent), ..Report::default() };
        Member { id, name: name.into(), report: Some(report), ..Member::default() }
    };
    let members = vec![member(1, "a", Role::Leader, recent), member(2, "b", Role::Follower, other)];
    let cluster =
        Cluster { viewpoint: 1, now_ms: NOW_MS, heartbeat_ms: 100, members, ..Cluster::default() };
    warnings(&Observer::default().observe(cluster, 0.0))
}

fn only_finding_with(change: impl FnOnce(&mut RecentActivity)) -> Warning {
    let [warning] = findings_with(change).try_into().unwrap();
    warning
}

fn caller_load(counts: RequestCounts) -> Vec<CallerLoad> {
    let who = CallerId { user: "ada".into(), address: "::1".into(), ..CallerId::default() };
    vec![CallerLoad { who, prefix: Data(b"/jobs/".into()), counts }]
}

#[test]
fn a_link_is_slow_only_if_all_its_round_trips_are() {
    let trips = |least_ms| {
        vec![RoundTrip { peer: 2, count: 5, least_ms, median_ms: 200.0, ..<_>::default() }]
    };
    assert_eq!(findings_with(|it| it.round_trips = trips(1.0)), []);
    let title = only_finding_with(|it| it.round_trips = trips(190.0)).title;
    assert_eq!(title, "Slow link: a round trip takes 200 ms between a and b");
    let starved =
        findings_with(|it| (it.round_trips, it.sample.node_wait_us) = (trips(190.0), 9_800_000));
    let kinds: Vec<_> = starved.iter().map(|it| (it.kind, it.severity)).collect();
    assert_eq!(kinds, [("busy-processor", Severity::Warning), ("slow-link", Severity::Note)]);
}

#[test]
fn a_slow_disk_is_detected_from_a_single_report() {
    let title =
        only_finding_with(|it| it.sample.syncs = Timing { count: 10, micros: 800_000 }).title;
    assert_eq!(title, "The disk of a takes 80 ms per sync");
}

#[test]
fn high_cpu_load_is_reported_only_while_requests_are_slow() {
    assert_eq!(findings_with(|it| it.sample.node_wait_us = 7_000_000), []);
    let slow =
        only_finding_with(|it| (it.sample.node_wait_us, it.sample.puts.count) = (7_000_000, 100));
    assert!(slow.advice.starts_with("It waits for a free core 70 % of the time"), "{slow:?}");
}

#[test]
fn only_repeated_large_lists_cause_a_warning() {
    let lists = |lists| {
        caller_load(RequestCounts { lists, list_bytes: 90_000_000, ..RequestCounts::default() })
    };
    assert_eq!(findings_with(|it| it.listers = lists(1)), []);
    assert_eq!(
        only_finding_with(|it| it.listers = lists(9)).title,
        "User ada at ::1 keeps listing all keys below /jobs/"
    );
}

#[test]
fn a_heavy_writer_warns_only_if_it_delays_writes_or_fills_the_quota() {
    let writes = |writes, each| {
        caller_load(RequestCounts {
            writes,
            written_bytes: writes * each,
            ..RequestCounts::default()
        })
    };
    assert_eq!(findings_with(|it| it.writers = writes(10_000, 300)), []);
    assert_eq!(only_finding_with(|it| it.writers = writes(29_000, 300)).severity, Severity::Note);
    assert_eq!(only_finding_with(|it| it.writers = writes(80, 100_000)).severity, Severity::Note);
    let delaying =
        only_finding_with(|it| (it.writers, it.sample.puts.count) = (writes(29_000, 300), 100));
    assert_eq!(delaying.severity, Severity::Warning);
    let distant = only_finding_with(|it| {
        (it.writers, it.sample.puts.count) = (writes(29_000, 300), 300);
        it.round_trips = vec![RoundTrip {
            peer: 2,
            count: 5,
            least_ms: 30.0,
            median_ms: 30.0,
            ..<_>::default()
        }];
    });
    assert_eq!(distant.severity, Severity::Note);
    let filling = only_finding_with(|it| it.writers = writes(300, 1_000_000));
    assert_eq!(filling.severity, Severity::Warning);
    assert!(filling.advice.contains("will fill the quota in 3 min"), "{filling:?}");
}

#[test]
fn elections_are_deduplicated_and_old_ones_are_only_a_note() {
    let ago = |age_ms: u64| {
        let event = |term: u8| TimelineEvent {
            at_ms: NOW_MS - age_ms,
            kind: TimelineEventKind::Election,
            text: term.to_string().into(),
            ..TimelineEvent::default()
        };
        only_finding_with(|it| it.events = (2..6).map(event).collect())
    };
    assert_eq!([ago(0).severity, ago(600_000).severity], [Severity::Warning, Severity::Note]);
    assert_eq!(ago(600_000).title, "4 elections in the last hour, the latest 10 min ago");
}

#[test]
fn a_crash_is_reported_with_note_severity() {
    let start =
        TimelineEvent { at_ms: NOW_MS - 600_000, kind: TimelineEventKind::Start, ..<_>::default() };
    let Warning { severity, title, .. } = only_finding_with(|it| it.events = vec![start]);
    assert_eq!(title, "Restarted after a crash or a kill: a 10 min ago");
    assert_eq!(severity, Severity::Note);
}

#[test]
fn a_deleted_prefix_appears_in_a_command_only_if_it_is_shell_safe() {
    let commands = |prefix: &[u8]| {
        let deletion =
            Some(Deletion { prefix: prefix.into(), keys: 50, revision: 8, ..Deletion::default() });
        only_finding_with(|it| {
            it.events = vec![TimelineEvent { deletion, ..TimelineEvent::default() }]
        })
        .commands
    };
    assert_eq!(
        commands(b"/a/"),
        ["etcdctl get --prefix --rev=7 -- '/a/'", "coracle ctl undo --prefix --rev=7 -- '/a/'"]
    );
    assert_eq!(commands(b"/"), ["etcdctl watch --prefix --rev=8 '/'"]);
    assert_eq!(commands(b""), ["etcdctl watch --prefix --rev=8 ''"]);
    assert!(commands(b"/a'$(id)").is_empty());
}

#[test]
fn failed_calls_warn_above_one_percent_and_only_while_they_continue() {
    let failing = |of, failed_now| {
        findings_with(|it| {
            let share = Fraction { count: 20, of };
            it.minute.failed_calls =
                vec![FailedCalls { method: "Put".into(), code: "Unavailable".into(), share }];
            it.sample.failed = failed_now;
        })
    };
    assert_eq!(failing(10_000, 1), []);
    assert_eq!(failing(100, 1)[0].title, "20 of 100 Put requests on a failed in the last minute");
    assert_eq!(
        [1, 0].map(|now| failing(100, now)[0].severity),
        [Severity::Warning, Severity::Note]
    );
}

#[test]
fn retries_of_a_joining_member_are_only_a_note() {
    let severity = |code: &'static str| {
        let findings = findings_with(|it| {
            let share = Fraction { count: 27, of: 29 };
            it.minute.failed_calls =
                vec![FailedCalls { method: "MemberAdd".into(), code: code.into(), share }];
            it.sample.failed = 1;
        });
        findings[0].severity
    };
    assert_eq!(severity("Unavailable"), Severity::Note);
    assert_eq!(severity("Internal"), Severity::Warning);
}

#[test]
fn tail_latencies_and_failures_are_reported() {
    let long = Fraction { count: 5, of: 60 };
    assert_eq!(only_finding_with(|it| it.minute.long_syncs = long).kind, "slow-disk");
    assert_eq!(only_finding_with(|it| it.minute.long_commits = long).kind, "slow-commits");
    assert_eq!(only_finding_with(|it| it.minute.failed_proposals = 9).kind, "failed-proposals");
    let trip = RoundTrip { peer: 2, long, ..RoundTrip::default() };
    assert_eq!(only_finding_with(|it| it.round_trips = vec![trip]).kind, "uneven-link");
    let slow = only_finding_with(|it| {
        it.sample.longest_us = 200_000;
        it.sample.durations.record(200_000);
    });
    assert_eq!(slow.title, "Slow requests on a: p99 latency is 200 ms");
}

#[test]
fn only_sustained_growth_is_a_warning() {
    let growing = |seconds, bytes_per_second| {
        let all =
            findings_with(|it| it.steady_growth = Some(GrowthRate { seconds, bytes_per_second }));
        all.first().map(|it| it.severity)
    };
    assert_eq!(growing(3_600, 10_000), None);
    assert_eq!(growing(60, 500_000), Some(Severity::Note));
    assert_eq!(growing(3_600, 500_000), Some(Severity::Warning));
}
