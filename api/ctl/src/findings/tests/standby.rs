//! Tests of the findings about standbys and fences.

use coracle_api::standby::*;

use super::Severity::{Critical, Note};
use super::*;

const HOUR_MS: u64 = 3_600_000;
const FENCE: u64 = FENCE_TAG | 7;

/// The findings for a healthy standby of two members, after `change` has modified their reports.
/// The first member leads.
fn findings_of_members(change: impl Fn(u64, &mut Report)) -> Vec<Warning> {
    let member = |id, role| {
        let status = StandbyStatus {
            role: StandbyRole::Following.into(),
            endpoints: vec!["http://a:2379".into()],
            is_connected: true,
            verified: Some(Verification { unix_millis: NOW_MS, ..<_>::default() }),
            ..StandbyStatus::default()
        };
        let standby = Standby { status, verification_interval_ms: 24 * HOUR_MS, ..<_>::default() };
        let mut report = Report { role, leader: Some(1), standby: Some(standby), ..<_>::default() };
        change(id, &mut report);
        Member { id, name: format!("m{id}"), report: Some(report), ..Member::default() }
    };
    let members = vec![member(1, Role::Leader), member(2, Role::Follower)];
    let cluster = Cluster { viewpoint: 1, now_ms: NOW_MS, members, ..Cluster::default() };
    warnings(&Observer::default().observe(cluster, 0.0))
}

fn findings(change: impl Fn(&mut Standby)) -> Vec<Warning> {
    findings_of_members(|_, report| change(report.standby.as_mut().unwrap()))
}

fn after_promotion(promotion: Promotion) -> Vec<Warning> {
    findings(|Standby { status, .. }| {
        status.set_role(StandbyRole::Promoted);
        status.promotion = Some(Promotion { unix_millis: NOW_MS, ..promotion.clone() });
    })
}

fn kinds(findings: Vec<Warning>) -> Vec<(&'static str, Severity)> {
    findings.iter().map(|it| (it.kind, it.severity)).collect()
}

fn only(findings: Vec<Warning>) -> Warning {
    let [finding] = findings.try_into().unwrap();
    finding
}

#[test]
fn a_standby_that_does_not_follow_has_one_finding_with_its_problem() {
    assert_eq!(findings(|_| ()), []);
    for (role, kind) in [
        (StandbyRole::Joining, "standby-seeding"),
        (StandbyRole::Seeding, "standby-seeding"),
        (StandbyRole::Following, "standby-disconnected"),
        (StandbyRole::Stopped, "standby-stopped"),
    ] {
        let found = only(findings(|Standby { status, .. }| {
            (status.role, status.is_connected, status.lag_millis) = (role.into(), false, HOUR_MS);
            status.problem = "it is down".into();
        }));
        assert_eq!((found.kind, found.severity), (kind, Critical));
        assert!(found.advice.starts_with("It reports: it is down. "), "{found:?}");
    }
}

#[test]
fn lag_and_stale_passwords_warn_only_when_they_last() {
    assert_eq!(findings(|it| (it.status.lag_millis, it.stale_passwords_ms) = (900, 60_000)), []);
    let lag = only(findings(|it| (it.status.lag_millis, it.status.primary_revision) = (30_000, 9)));
    assert_eq!(lag.title, "The standby is 30 s and 9 revisions behind its primary");
    assert_eq!(only(findings(|it| it.stale_passwords_ms = HOUR_MS)).kind, "standby-passwords");
}

#[test]
fn a_verification_is_overdue_an_hour_after_its_interval() {
    let is_overdue = |age_hours: u64, interval_hours: u64| {
        let all = findings(|it| {
            it.status.verified.as_mut().unwrap().unix_millis -= age_hours * HOUR_MS;
            it.verification_interval_ms = interval_hours * HOUR_MS;
        });
        !all.is_empty()
    };
    assert_eq!([is_overdue(24, 24), is_overdue(25, 24), is_overdue(99, 0)], [false, true, false]);
    assert_eq!(findings(|it| it.status.verified = None), []);
    let never = only(findings(|it| (it.status.verified, it.unverified_ms) = (None, HOUR_MS)));
    assert_eq!(never.kind, "standby-unverified");
}

#[test]
fn a_diverged_member_of_the_primary_is_named() {
    let found = findings(|it| it.status.verified.as_mut().unwrap().diverged_endpoint = "b".into());
    assert_eq!(only(found).title, "The primary's member at b has diverged");
}

#[test]
fn a_saved_copy_is_a_warning_only_with_lost_writes() {
    let copy = |has_lost_writes, unix_millis| {
        let copy = SavedCopy { has_lost_writes, unix_millis, ..<_>::default() };
        kinds(findings(|it| it.status.saved_copy = Some(copy.clone())))
    };
    assert_eq!(copy(false, NOW_MS), [("saved-copy", Note)]);
    assert_eq!(copy(true, NOW_MS), [("saved-copy", Severity::Warning)]);
    assert_eq!(copy(true, 0), []);
    let deleted = findings_of_members(|id, report| {
        let copy = SavedCopy { member: "m2".into(), unix_millis: NOW_MS, ..<_>::default() };
        report.standby.as_mut().unwrap().status.saved_copy = (id != 2).then_some(copy);
    });
    assert_eq!(deleted, []);
}

#[cfg(feature = "native")]
#[test]
fn a_member_of_an_earlier_release_counts_as_lacking_the_flag() {
    let found = only(findings_of_members(|id, report| {
        if id == 2 {
            *report = serde_json::from_str(r#"{"leader": 1}"#).unwrap();
        }
    }));
    assert!(found.advice.starts_with("It is unset on m2 and http://a:2379 on m1."), "{found:?}");
}

#[test]
fn a_full_standby_is_not_told_to_compact() {
    let found = only(findings_of_members(|_, report| {
        report.revision = 9;
        report.disk = Disk { size: 90, size_in_use: 90, quota: Some(100), ..Disk::default() };
    }));
    assert!(!found.advice.contains("--auto-compaction"), "{found:?}");
    assert_eq!(found.commands, ["etcdctl defrag --cluster"]);
}

#[test]
fn the_state_of_the_fence_is_reported_until_the_fencing_ends() {
    let fenced = Promotion { fencing: Fencing::Fenced.into(), ..Promotion::default() };
    let found = |promotion| kinds(after_promotion(promotion));
    assert_eq!(found(Promotion::default()), [("fence-pending", Severity::Warning)]);
    assert_eq!(found(fenced.clone()), []);
    let reading = Promotion { answers_reads: true, ..fenced.clone() };
    assert_eq!(found(reading), [("former-primary", Critical)]);
    let lost = Promotion { former_revision: 3, ..fenced };
    assert_eq!(found(lost.clone()), [("lost-revisions", Severity::Warning)]);
    let lifted = Promotion { lifts: 1, ..lost };
    assert_eq!(found(lifted.clone()), [("fence-lifted", Severity::Warning)]);
    let ended = Promotion { fencing: Fencing::Ended.into(), ..lifted };
    assert_eq!(found(ended), [("fence-lifted", Note)]);
}

#[test]
fn a_fence_is_not_corruption_and_no_command_lifts_it() {
    let with_alarms = |ids: &[u64]| {
        findings_of_members(|_, report| {
            report.standby = None;
            report.alarms = ids.iter().map(|id| (*id, "CORRUPT".to_owned())).collect();
        })
    };
    assert_eq!(kinds(with_alarms(&[FENCE])), [("fenced", Critical)]);
    let both = with_alarms(&[FENCE, 2]);
    assert!(both.iter().flat_map(|it| &it.commands).all(|it| !it.contains("disarm")));
    assert_eq!(kinds(both), [("corrupt", Critical), ("fenced", Critical)]);
}
