//! Tests of what the console concludes from reports: health, figures and findings.

use coracle_api::console::{
    Backup, Certificate, Cluster, Disk, Entry, Link, Member, ProcessState, RecentActivity, Report,
    Sample, SlowRequest, Timing,
};
use coracle_core::trace::{Change, Role};
use coracle_ctl::findings::observation::{Observation, Observer};

use super::picture::picture;
use crate::overview::figures::{self, Figure};
use crate::overview::findings::{Group, all_findings, sorted};
use crate::words::health::health;
use crate::words::warnings::{AdviceLayout, Warning, warnings};

const NOW_MS: u64 = 1_800_000_000_000;

/// Healthy members `m1`, `m2` and so on. The first one leads, and has answered.
fn cluster(size: u64) -> Cluster {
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

fn report(cluster: &mut Cluster, id: usize) -> &mut Report {
    cluster.members[id - 1].report.as_mut().unwrap()
}

fn silence(cluster: &mut Cluster, id: usize) {
    let member = &mut cluster.members[id - 1];
    (member.report, member.error) = (None, Some("timed out".into()));
}

fn observe(cluster: &Cluster) -> Observation {
    Observer::default().observe(cluster.clone(), 0.0)
}

fn caption(cluster: &Cluster) -> String {
    let seen = observe(cluster);
    health(&seen, &picture(&seen).0).text()
}

fn kinds(seen: &Observation) -> Vec<&'static str> {
    warnings(seen).iter().map(|warning| warning.kind).collect()
}

fn only_warning(cluster: &Cluster) -> Warning {
    let [warning] = warnings(&observe(cluster)).try_into().unwrap();
    warning
}

#[test]
fn a_healthy_cluster_has_no_warnings() {
    for size in [1, 3, 5, 7] {
        assert_eq!(warnings(&observe(&cluster(size))), []);
        assert!(caption(&cluster(size)).starts_with("Writes work. m1 leads in term 2, and "));
    }
}

#[test]
fn a_silent_member_is_not_called_dead() {
    let mut cluster = cluster(3);
    silence(&mut cluster, 3);
    assert_eq!(
        caption(&cluster),
        "Writes work. m1 leads in term 2, and reaches 2 of 3 voting members, a majority. m3 does \
         not respond to m1."
    );
    assert_eq!(only_warning(&cluster).commands.len(), 1, "m2 may still reach it");
    report(&mut cluster, 2).unreachable = vec![3];
    assert_eq!(
        only_warning(&cluster).commands[1],
        "etcdctl --endpoints=http://m1:2379 member remove 3"
    );
    assert_eq!(only_warning(&cluster).irreversible, Some(1));
}

#[test]
fn the_error_of_a_silent_member_is_set_apart_from_the_advice() {
    let mut cluster = cluster(3);
    silence(&mut cluster, 3);
    let Warning { advice, layout, .. } = only_warning(&cluster);
    let AdviceLayout::Quote { before, label, error, after } = layout else { panic!("{layout:?}") };
    assert_eq!([&label, &error], ["The error for m3: ", "timed out"]);
    assert_eq!(format!("{before}{label}{error}. {after}"), advice);
}

#[test]
fn the_advice_for_a_slow_disk_begins_with_the_expected_time() {
    let (mut observer, mut cluster) = (Observer::default(), cluster(1));
    observer.observe(cluster.clone(), 0.0);
    report(&mut cluster, 1).disk = Disk { syncs: 10, sync_seconds: 0.5, ..Disk::default() };
    let found = warnings(&observer.observe(cluster, 500.0));
    let AdviceLayout::Brief(remedy) = &found[0].layout else { panic!("{found:?}") };
    assert!(remedy.starts_with("One should take less than 10 ms. Move "));
}

#[test]
fn a_minority_speaks_only_for_itself_and_learners_do_not_count() {
    let mut cluster = cluster(4);
    cluster.members[3].is_learner = true;
    silence(&mut cluster, 2);
    silence(&mut cluster, 3);
    assert_eq!(
        caption(&cluster),
        "Writes through m1 may fail. It reaches only 1 of 3 voting members, which is not a quorum, \
         and cannot tell whether the others still work. m2 and m3 do not respond to m1."
    );
    let found = warnings(&observe(&cluster));
    assert_eq!(found[0].title, "m1 cannot reach a majority");
    assert!(found.iter().flat_map(|it| &it.commands).all(|it| !it.contains("remove")));
}

#[test]
fn a_leader_that_does_not_answer_is_not_trusted() {
    let mut cluster = Cluster { viewpoint: 2, ..cluster(3) };
    silence(&mut cluster, 1);
    assert!(caption(&cluster).starts_with("Writes may fail. m1 was the last known leader"));
    [2, 3].into_iter().for_each(|id| report(&mut cluster, id).leader = None);
    assert!(
        caption(&cluster).starts_with("Writes wait for an election. No member reports a leader")
    );
}

#[test]
fn a_member_of_an_older_release_counts_as_working() {
    let mut cluster = Cluster { viewpoint: 2, ..cluster(3) };
    cluster.members[0].report = None;
    let wanted = "Writes work. m1 leads in term 2, and reaches all 3 voting members.";
    assert_eq!(caption(&cluster), wanted);
    assert_eq!(only_warning(&cluster).kind, "release");
}

#[test]
fn the_demo_names_a_member_that_is_cut_off() {
    let mut cluster = Cluster { viewpoint: 0, ..cluster(3) };
    cluster.members.iter_mut().for_each(|member| member.process = Some(ProcessState::Running(9)));
    cluster.links = [1, 2].map(|a| Link { a, b: 3, is_cut: true, delay_ms: 0 }).into();
    report(&mut cluster, 3).unreachable = vec![1, 2];
    let end = "m3 is isolated: writes through it fail.";
    assert!(caption(&cluster).starts_with("Writes work through m1 and m2."));
    assert!(caption(&cluster).ends_with(end), "{}", caption(&cluster));
    assert_eq!(only_warning(&cluster).title, "m3 has no connection to m1 and m2");
}

#[test]
fn different_indexes_under_load_are_no_lag() {
    let (mut observer, mut cluster) = (Observer::default(), cluster(3));
    for round in 1..30 {
        for id in 1..=3 {
            let report = report(&mut cluster, id);
            // The third member stops in round 20.
            report.applied = if id == 3 { round.min(20) } else { round } * 5_000 - 300 * id as u64;
            report.committed = report.applied;
        }
        let seen = observer.observe(cluster.clone(), round as f64 * 500.0);
        assert_eq!(kinds(&seen), if round < 22 { vec![] } else { vec!["lag"] }, "{round}");
    }
}

#[test]
fn the_speed_of_a_disk_is_that_of_its_recent_syncs() {
    let (mut observer, mut cluster) = (Observer::default(), cluster(1));
    let mut after = |at_ms, syncs, sync_seconds| {
        report(&mut cluster, 1).disk = Disk { syncs, sync_seconds, ..Disk::default() };
        let seen = observer.observe(cluster.clone(), at_ms);
        (seen.trends[0].sync_ms, kinds(&seen))
    };
    assert_eq!(after(0.0, 1_000_000, 1_000.0), (0.0, vec![]));
    assert_eq!(after(500.0, 1_000_010, 1_000.5), (50.0, vec!["slow-disk"]));
    assert_eq!(after(1_000.0, 4, 0.25), (0.0, vec![]), "it has restarted");
    assert_eq!(after(1_500.0, 254, 0.5), (1.0, vec![]));
}

#[test]
fn a_full_quota_comes_with_the_commands_that_free_it() {
    let mut cluster = cluster(1);
    report(&mut cluster, 1).disk.size = 8_500;
    assert_eq!(only_warning(&cluster).title, "m1 is using 85 % of its quota");
    report(&mut cluster, 1).alarms = vec![(1, "NOSPACE".into())];
    cluster.members[0].client_urls = vec!["http://m1/$(id)".into()];
    let commands = ["compact --physical 90", "defrag --cluster", "alarm disarm"];
    assert_eq!(only_warning(&cluster).commands, commands.map(|it| format!("etcdctl {it}")));
    assert_eq!(all_findings(&observe(&cluster))[0].commands[2], "coracle ctl alarm disarm");
    assert!(caption(&cluster).starts_with("Puts are rejected."));
}

#[test]
fn critical_warnings_come_first() {
    let mut cluster = cluster(3);
    let certificate = |days: i64| Certificate {
        flag: "--cert-file".into(),
        expires: (NOW_MS / 1_000) as i64 + days * 86_400,
        begins: 0,
    };
    let slow = |age_ms| SlowRequest { at_ms: NOW_MS - age_ms, ..SlowRequest::default() };
    report(&mut cluster, 1).certificates = vec![certificate(12), certificate(300)];
    report(&mut cluster, 1).slow_requests = vec![slow(5_000), slow(600_000)];
    report(&mut cluster, 2).disk.free = Some(1_000_000);
    report(&mut cluster, 3).disk.stalled_ms = 3_000;
    let seen = observe(&cluster);
    assert_eq!(kinds(&seen), ["stalled", "free-space", "certificate", "slow-requests"]);
    assert_eq!(warnings(&seen)[2].title, "The certificate in --cert-file of m1 expires in 12 days");
    assert!(warnings(&seen)[3].title.starts_with("At least 1 slow request "));
}

#[test]
fn a_member_that_was_removed_from_the_demo_does_not_count() {
    let mut cluster = Cluster { viewpoint: 0, ..cluster(3) };
    cluster.members.iter_mut().for_each(|member| member.process = Some(ProcessState::Running(9)));
    (cluster.members[1].process, cluster.members[1].report) = (Some(ProcessState::Removed), None);
    assert!(caption(&cluster).contains("reaches all 2 members"), "{}", caption(&cluster));
    assert_eq!(warnings(&observe(&cluster)), []);
}

#[test]
fn keys_may_be_stale_if_the_answering_member_has_no_leader() {
    let mut cluster = cluster(3);
    report(&mut cluster, 2).leader = None;
    assert!(!observe(&cluster).may_be_stale());
    assert!(observe(&Cluster { viewpoint: 2, ..cluster }).may_be_stale());
}

#[test]
fn a_mark_in_the_log_is_not_called_a_lease_checkpoint() {
    let mut cluster = cluster(1);
    let entry = |leases| Entry {
        index: leases,
        term: 2,
        change: Change::LeaseCheckpoint { leases },
        first_write: None,
    };
    report(&mut cluster, 1).tail = vec![entry(0), entry(1)];
    assert_eq!(picture(&observe(&cluster)).0.nodes[0].tail, ["progress mark", "lease checkpoint"]);
}

#[test]
fn findings_of_one_kind_form_a_group_and_no_critical_one_is_folded() {
    let mut cluster = cluster(5);
    (3..=5).for_each(|id| report(&mut cluster, id).disk.free = Some(1_000_000));
    let kinds = |group: &Group| {
        [group.first].iter().chain(&group.others).map(|it| it.kind).collect::<Vec<_>>().join(" ")
    };
    let groups = |cluster: &Cluster| {
        let all = warnings(&observe(cluster));
        let found = sorted(&all);
        (found.shown.as_ref().map(kinds), found.folded.iter().map(kinds).collect::<Vec<_>>())
    };
    let full_disks = "free-space free-space free-space".to_owned();
    assert_eq!(groups(&cluster), (Some(full_disks.clone()), vec![]));
    (2..=3).for_each(|id| report(&mut cluster, id).disk.stalled_ms = 3_000);
    report(&mut cluster, 1).certificates = vec![Certificate::default()];
    assert_eq!(groups(&cluster), (Some("stalled stalled certificate".into()), vec![full_disks]));
}

/// Gives a member ten seconds with 100 reads. A release before 0.4.0 has no `micros` for them.
fn record(cluster: &mut Cluster, id: usize, micros: Option<u64>) {
    let reads = Timing { count: 100, micros: 0 };
    let mut sample = Sample { millis: 10_000, reads, ..Sample::default() };
    if let Some(micros) = micros {
        sample.durations.record(micros);
        sample.longest_us = micros;
    }
    report(cluster, id).recent = Some(RecentActivity { sample, ..RecentActivity::default() });
}

fn figure(compute: fn(&Observation) -> Figure, cluster: &Cluster) -> String {
    let Figure { value, note, .. } = compute(&observe(cluster));
    format!("{} | {note}", value.as_deref().unwrap_or("no value"))
}

#[test]
fn a_figure_says_what_is_absent_or_partial() {
    let mut cluster = cluster(3);
    assert_eq!(figure(figures::requests, &cluster), "no value | Not recorded");
    (1..=3).for_each(|id| record(&mut cluster, id, None));
    assert_eq!(figure(figures::requests, &cluster), "30 | none failed");
    assert_eq!(figure(figures::request_time, &cluster), "no value | Not recorded");
    record(&mut cluster, 1, Some(5_000));
    record(&mut cluster, 2, Some(82_000));
    assert_eq!(figure(figures::request_time, &cluster), "82 ms | only 2 of 3 members");
    record(&mut cluster, 3, Some(5_000));
    assert_eq!(figure(figures::request_time, &cluster), "82 ms | on m2, the slowest");
    assert_eq!(figure(figures::backup, &cluster), "no value | No backup");
    silence(&mut cluster, 3);
    assert_eq!(figure(figures::requests, &cluster), "20 | only 2 of 3 members");
    assert_eq!(figure(figures::backup, &cluster), "no value | No backup reported");
}

#[test]
fn the_size_is_that_of_the_fullest_member_and_the_backup_that_of_the_best_informed_one() {
    let mut cluster = cluster(2);
    report(&mut cluster, 2).disk.size = 4_000;
    assert_eq!(figure(figures::size, &cluster), "4.0 kB | 40 % of the quota");
    let backup = |revision, lag_ms| Some(Backup { revision, lag_ms, ..Backup::default() });
    report(&mut cluster, 1).backup = backup(88, 3_000);
    report(&mut cluster, 2).backup = backup(20, 600_000);
    assert_eq!(figure(figures::backup, &cluster), "3.0 s | saved to revision 88");
}
