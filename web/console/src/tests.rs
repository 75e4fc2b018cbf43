//! Tests of what the console derives from members' reports: health, statistics and findings.

use coracle_api::console::{
    Backup, Certificate, Cluster, Disk, Entry, Link, Member, ProcessState, RecentActivity, Report,
    Sample, SlowRequest, Timing,
};
use coracle_core::trace::{Change, Role};
use coracle_ctl::findings::observation::{Observation, Observer};

use super::lab_state::to_lab_state;
use crate::overview::findings::{FindingGroup, all_findings, group_findings};
use crate::overview::stats::{self, Stat};
use crate::strings::health::health;
use crate::strings::warnings::{AdviceLayout, Warning, warnings};

const NOW_MS: u64 = 1_800_000_000_000;

/// A healthy cluster with members `m1`, `m2` and so on. `m1` is the leader and served the response.
fn healthy_cluster(size: u64) -> Cluster {
    let member = |id| {
        let report = Report {
            role: if id == 1 { Role::Leader } else { Role::Follower },
            term: 2,
            leader: Some(1),
            committed: 100,
            applied: 100,
            revision: 90,
            disk: Disk { size: 1_000, quota: Some(10_000), ..Disk::default() },
            ..Report::default()
        };
        let (name, client_urls) = (format!("m{id}"), vec![format!("http://m{id}:2379")]);
        Member { id, name, client_urls, report: Some(report), ..Member::default() }
    };
    Cluster {
        viewpoint: 1,
        now_ms: NOW_MS,
        heartbeat_ms: 100,
        election_ms: 1_000,
        members: (1..=size).map(member).collect(),
        ..Cluster::default()
    }
}

fn report_mut(cluster: &mut Cluster, id: usize) -> &mut Report {
    cluster.members[id - 1].report.as_mut().unwrap()
}

fn make_unresponsive(cluster: &mut Cluster, id: usize) {
    let member = &mut cluster.members[id - 1];
    (member.report, member.error) = (None, Some("timed out".into()));
}

fn observe(cluster: &Cluster) -> Observation {
    Observer::default().observe(cluster.clone(), 0.0)
}

fn health_text(cluster: &Cluster) -> String {
    let observation = observe(cluster);
    health(&observation, &to_lab_state(&observation).0).text()
}

fn warning_kinds(observation: &Observation) -> Vec<&'static str> {
    warnings(observation).iter().map(|warning| warning.kind).collect()
}

fn expect_single_warning(cluster: &Cluster) -> Warning {
    let [warning] = warnings(&observe(cluster)).try_into().unwrap();
    warning
}

#[test]
fn a_healthy_cluster_has_no_warnings() {
    for size in [1, 3, 5, 7] {
        assert_eq!(warnings(&observe(&healthy_cluster(size))), []);
        assert!(
            health_text(&healthy_cluster(size))
                .starts_with("Writes work. m1 leads in term 2, and ")
        );
    }
}

#[test]
fn an_unresponsive_member_is_not_reported_as_dead() {
    let mut cluster = healthy_cluster(3);
    make_unresponsive(&mut cluster, 3);
    assert_eq!(
        health_text(&cluster),
        "Writes work. m1 leads in term 2, and reaches 2 of 3 voting members, a majority. m3 does \
         not respond to m1."
    );
    assert_eq!(expect_single_warning(&cluster).commands.len(), 1, "m2 may still reach it");
    report_mut(&mut cluster, 2).unreachable = vec![3];
    assert_eq!(
        expect_single_warning(&cluster).commands[1],
        "etcdctl --endpoints=http://m1:2379 member remove 3"
    );
    assert_eq!(expect_single_warning(&cluster).irreversible, Some(1));
}

#[test]
fn unresponsive_members_error_is_quoted_separately_from_the_advice() {
    let mut cluster = healthy_cluster(3);
    make_unresponsive(&mut cluster, 3);
    let Warning { advice, layout, .. } = expect_single_warning(&cluster);
    let AdviceLayout::Quote { before, label, error, after } = layout else { panic!("{layout:?}") };
    assert_eq!([&label, &error], ["The error for m3: ", "timed out"]);
    assert_eq!(format!("{before}{label}{error}. {after}"), advice);
}

#[test]
fn the_advice_for_a_slow_disk_starts_with_the_expected_latency() {
    let (mut observer, mut cluster) = (Observer::default(), healthy_cluster(1));
    observer.observe(cluster.clone(), 0.0);
    report_mut(&mut cluster, 1).disk = Disk { syncs: 10, sync_seconds: 0.5, ..Disk::default() };
    let found = warnings(&observer.observe(cluster, 500.0));
    let AdviceLayout::Brief(remedy) = &found[0].layout else { panic!("{found:?}") };
    assert!(remedy.starts_with("One should take less than 10 ms. Move "));
}

#[test]
fn minority_reports_only_its_own_view_and_quorum_excludes_learners() {
    let mut cluster = healthy_cluster(4);
    cluster.members[3].is_learner = true;
    make_unresponsive(&mut cluster, 2);
    make_unresponsive(&mut cluster, 3);
    assert_eq!(
        health_text(&cluster),
        "Writes through m1 may fail. It reaches only 1 of 3 voting members, which is not a quorum, \
         and cannot tell whether the others still work. m2 and m3 do not respond to m1."
    );
    let found = warnings(&observe(&cluster));
    assert_eq!(found[0].title, "m1 cannot reach a majority");
    assert!(found.iter().flat_map(|it| &it.commands).all(|it| !it.contains("remove")));
}

#[test]
fn writes_may_fail_if_the_leader_is_unresponsive() {
    let mut cluster = Cluster { viewpoint: 2, ..healthy_cluster(3) };
    make_unresponsive(&mut cluster, 1);
    assert!(health_text(&cluster).starts_with("Writes may fail. m1 was the last known leader"));
    [2, 3].into_iter().for_each(|id| report_mut(&mut cluster, id).leader = None);
    assert!(
        health_text(&cluster)
            .starts_with("Writes wait for an election. No member reports a leader")
    );
}

#[test]
fn a_member_that_responds_without_a_report_counts_as_healthy() {
    let mut cluster = Cluster { viewpoint: 2, ..healthy_cluster(3) };
    cluster.members[0].report = None;
    let expected = "Writes work. m1 leads in term 2, and reaches all 3 voting members.";
    assert_eq!(health_text(&cluster), expected);
    assert_eq!(expect_single_warning(&cluster).kind, "release");
}

#[test]
fn the_demo_names_an_isolated_member() {
    let mut cluster = Cluster { viewpoint: 0, ..healthy_cluster(3) };
    cluster.members.iter_mut().for_each(|member| member.process = Some(ProcessState::Running(9)));
    cluster.links = [1, 2].map(|a| Link { a, b: 3, is_cut: true, delay_ms: 0 }).into();
    report_mut(&mut cluster, 3).unreachable = vec![1, 2];
    let end = "m3 is isolated: writes through it fail.";
    assert!(health_text(&cluster).starts_with("Writes work through m1 and m2."));
    assert!(health_text(&cluster).ends_with(end), "{}", health_text(&cluster));
    assert_eq!(expect_single_warning(&cluster).title, "m3 has no connection to m1 and m2");
}

#[test]
fn differing_applied_indexes_under_load_are_not_reported_as_lag() {
    let (mut observer, mut cluster) = (Observer::default(), healthy_cluster(3));
    for round in 1..30 {
        for id in 1..=3 {
            let report = report_mut(&mut cluster, id);
            // The third member stops applying after round 20.
            report.applied = if id == 3 { round.min(20) } else { round } * 5_000 - 300 * id as u64;
            report.committed = report.applied;
        }
        let observation = observer.observe(cluster.clone(), round as f64 * 500.0);
        assert_eq!(
            warning_kinds(&observation),
            if round < 22 { vec![] } else { vec!["lag"] },
            "{round}"
        );
    }
}

#[test]
fn disk_latency_is_computed_from_recent_syncs() {
    let (mut observer, mut cluster) = (Observer::default(), healthy_cluster(1));
    let mut after = |at_ms, syncs, sync_seconds| {
        report_mut(&mut cluster, 1).disk = Disk { syncs, sync_seconds, ..Disk::default() };
        let observation = observer.observe(cluster.clone(), at_ms);
        (observation.trends[0].sync_ms, warning_kinds(&observation))
    };
    assert_eq!(after(0.0, 1_000_000, 1_000.0), (0.0, vec![]));
    assert_eq!(after(500.0, 1_000_010, 1_000.5), (50.0, vec!["slow-disk"]));
    assert_eq!(after(1_000.0, 4, 0.25), (0.0, vec![]), "it has restarted");
    assert_eq!(after(1_500.0, 254, 0.5), (1.0, vec![]));
}

#[test]
fn a_quota_warning_includes_the_commands_that_free_space() {
    let mut cluster = healthy_cluster(1);
    report_mut(&mut cluster, 1).disk.size = 8_500;
    assert_eq!(expect_single_warning(&cluster).title, "m1 is using 85 % of its quota");
    report_mut(&mut cluster, 1).alarms = vec![(1, "NOSPACE".into())];
    cluster.members[0].client_urls = vec!["http://m1/$(id)".into()];
    let commands = ["compact --physical 90", "defrag --cluster", "alarm disarm"];
    assert_eq!(
        expect_single_warning(&cluster).commands,
        commands.map(|it| format!("etcdctl {it}"))
    );
    assert_eq!(all_findings(&observe(&cluster))[0].commands[2], "coracle ctl alarm disarm");
    assert!(health_text(&cluster).starts_with("Puts are rejected."));
}

#[test]
fn critical_warnings_come_first() {
    let mut cluster = healthy_cluster(3);
    let certificate = |days: i64| Certificate {
        flag: "--cert-file".into(),
        expires: (NOW_MS / 1_000) as i64 + days * 86_400,
        begins: 0,
    };
    let slow = |age_ms| SlowRequest { at_ms: NOW_MS - age_ms, ..SlowRequest::default() };
    report_mut(&mut cluster, 1).certificates = vec![certificate(12), certificate(300)];
    report_mut(&mut cluster, 1).slow_requests = vec![slow(5_000), slow(600_000)];
    report_mut(&mut cluster, 2).disk.free = Some(1_000_000);
    report_mut(&mut cluster, 3).disk.stalled_ms = 3_000;
    let observation = observe(&cluster);
    assert_eq!(
        warning_kinds(&observation),
        ["stalled", "free-space", "certificate", "slow-requests"]
    );
    assert_eq!(
        warnings(&observation)[2].title,
        "The certificate in --cert-file of m1 expires in 12 days"
    );
    assert!(warnings(&observation)[3].title.starts_with("At least 1 slow request "));
}

#[test]
fn removed_demo_member_is_excluded_from_health() {
    let mut cluster = Cluster { viewpoint: 0, ..healthy_cluster(3) };
    cluster.members.iter_mut().for_each(|member| member.process = Some(ProcessState::Running(9)));
    (cluster.members[1].process, cluster.members[1].report) = (Some(ProcessState::Removed), None);
    assert!(health_text(&cluster).contains("reaches all 2 members"), "{}", health_text(&cluster));
    assert_eq!(warnings(&observe(&cluster)), []);
}

#[test]
fn keys_may_be_stale_if_the_responding_member_has_no_leader() {
    let mut cluster = healthy_cluster(3);
    report_mut(&mut cluster, 2).leader = None;
    assert!(!observe(&cluster).may_be_stale());
    assert!(observe(&Cluster { viewpoint: 2, ..cluster }).may_be_stale());
}

#[test]
fn an_empty_lease_checkpoint_is_labelled_as_a_progress_mark() {
    let mut cluster = healthy_cluster(1);
    let entry = |leases| Entry {
        index: leases,
        term: 2,
        change: Change::LeaseCheckpoint { leases },
        first_write: None,
    };
    report_mut(&mut cluster, 1).tail = vec![entry(0), entry(1)];
    assert_eq!(
        to_lab_state(&observe(&cluster)).0.nodes[0].tail,
        ["progress mark", "lease checkpoint"]
    );
}

#[test]
fn findings_are_grouped_by_kind_and_critical_ones_are_never_collapsed() {
    let mut cluster = healthy_cluster(5);
    (3..=5).for_each(|id| report_mut(&mut cluster, id).disk.free = Some(1_000_000));
    let warning_kinds = |group: &FindingGroup| {
        [group.first].iter().chain(&group.others).map(|it| it.kind).collect::<Vec<_>>().join(" ")
    };
    let groups = |cluster: &Cluster| {
        let all = warnings(&observe(cluster));
        let found = group_findings(&all);
        (
            found.visible.as_ref().map(warning_kinds),
            found.collapsed.iter().map(warning_kinds).collect::<Vec<_>>(),
        )
    };
    let full_disks = "free-space free-space free-space".to_owned();
    assert_eq!(groups(&cluster), (Some(full_disks.clone()), vec![]));
    (2..=3).for_each(|id| report_mut(&mut cluster, id).disk.stalled_ms = 3_000);
    report_mut(&mut cluster, 1).certificates = vec![Certificate::default()];
    assert_eq!(groups(&cluster), (Some("stalled stalled certificate".into()), vec![full_disks]));
}

/// Gives a member a ten-second sample with 100 reads. `micros` is their latency.
fn record_reads(cluster: &mut Cluster, id: usize, micros: u64) {
    let reads = Timing { count: 100, micros: 0 };
    let mut sample = Sample { millis: 10_000, reads, ..Sample::default() };
    sample.durations.record(micros);
    sample.longest_us = micros;
    report_mut(cluster, id).recent = Some(RecentActivity { sample, ..RecentActivity::default() });
}

fn format_stat(compute: fn(&Observation) -> Stat, cluster: &Cluster) -> String {
    let Stat { value, note, .. } = compute(&observe(cluster));
    format!("{} | {note}", value.as_deref().unwrap_or("no value"))
}

#[test]
fn stats_flag_missing_or_partial_data() {
    let mut cluster = healthy_cluster(3);
    assert_eq!(format_stat(stats::request_rate_stat, &cluster), "no value | Not recorded");
    assert_eq!(format_stat(stats::request_latency_stat, &cluster), "no value | Not recorded");
    record_reads(&mut cluster, 1, 5_000);
    record_reads(&mut cluster, 2, 82_000);
    assert_eq!(format_stat(stats::request_latency_stat, &cluster), "82 ms | only 2 of 3 members");
    record_reads(&mut cluster, 3, 5_000);
    assert_eq!(format_stat(stats::request_rate_stat, &cluster), "30 | none failed");
    assert_eq!(format_stat(stats::request_latency_stat, &cluster), "82 ms | on m2, the slowest");
    assert_eq!(format_stat(stats::backup_lag_stat, &cluster), "no value | No backup");
    make_unresponsive(&mut cluster, 3);
    assert_eq!(format_stat(stats::request_rate_stat, &cluster), "20 | only 2 of 3 members");
    assert_eq!(format_stat(stats::backup_lag_stat, &cluster), "no value | No backup reported");
}

#[test]
fn the_stats_use_the_fullest_member_and_the_newest_backup_report() {
    let mut cluster = healthy_cluster(2);
    report_mut(&mut cluster, 2).disk.size = 4_000;
    assert_eq!(format_stat(stats::db_size_stat, &cluster), "4.0 kB | 40 % of the quota");
    let backup = |revision, lag_ms| Some(Backup { revision, lag_ms, ..Backup::default() });
    report_mut(&mut cluster, 1).backup = backup(88, 3_000);
    report_mut(&mut cluster, 2).backup = backup(20, 600_000);
    assert_eq!(format_stat(stats::backup_lag_stat, &cluster), "3.0 s | saved to revision 88");
}
