//! The requests, output and exit codes of the `standby` commands.

use coracle_api::standby::*;

use super::error;
use super::host::{RunResult, Script, run};
use crate::codes::UNIMPLEMENTED;

fn following() -> StandbyStatus {
    StandbyStatus {
        role: StandbyRole::Following.into(),
        revision: 40,
        endpoints: vec!["http://a:2379".into()],
        primary_cluster_id: u64::MAX,
        primary_version: "etcd 3.5.21".into(),
        primary_revision: 42,
        is_connected: true,
        verified: Some(Verification { revision: 7, unix_millis: 1_000, ..<_>::default() }),
        ..StandbyStatus::default()
    }
}

fn promoted(promotion: Promotion) -> StandbyStatus {
    let promotion = Some(Promotion { revision: 40, ..promotion });
    StandbyStatus { role: StandbyRole::Promoted.into(), promotion, ..following() }
}

fn run_with(line: &str, status: StandbyStatus) -> RunResult {
    let standby = StandbyControlResponse { status, ..<_>::default() };
    run(line, Script { standby, ..Script::default() })
}

#[test]
fn status_shows_the_primary_the_lag_and_the_verification() {
    let result = run_with("standby status", StandbyStatus { lag_millis: 2_000, ..following() });
    let expected = "\
        Role:           standby, following\n\
        Revision:       40\n\
        Primary:        http://a:2379 (cluster ffffffffffffffff, etcd 3.5.21)\n\
        Lag:            2 revisions, 2s\n\
        Verified:       revision 7, 1000\n";
    assert_eq!((result.code, result.stdout.as_str()), (0, expected));
}

#[test]
fn status_fails_while_a_standby_does_not_follow() {
    let lost = StandbyStatus { is_connected: false, problem: "it is down".into(), ..following() };
    let result = run_with("standby status", lost.clone());
    assert!(result.code == 1 && result.stdout.ends_with("Problem:        it is down\n"));
    assert_eq!(run_with("standby status -w json", lost).code, 1);
    assert_eq!(run_with("standby status", StandbyStatus::default()).code, 0);
}

#[test]
fn json_has_names_for_enums_and_strings_for_ids() {
    let result = run_with("standby status -w json", following());
    let json: serde_json::Value = serde_json::from_str(&result.stdout).unwrap();
    assert_eq!(json["role"], "following");
    assert_eq!(json["primary_cluster_id"], "ffffffffffffffff");
    assert_eq!(json["lag_revisions"], 2);
}

#[test]
fn status_describes_the_fence_after_a_promotion() {
    let fencing = Fencing::Fenced.into();
    let lifted = promoted(Promotion { fencing, lifts: 1, former_revision: 43, ..<_>::default() });
    let result = run_with("standby status", lifted);
    let fence = "raised; lifted and renewed 1 time; this cluster lacks its last 3 revisions\n";
    assert!(result.code == 0 && result.stdout.ends_with(fence), "{result:?}");
}

#[test]
fn a_switchover_lists_its_obstacles() {
    let obstacles = vec!["one".into(), "two".into()];
    let standby = StandbyControlResponse { obstacles, ..<_>::default() };
    let line = "standby switchover --dry-run --observe=2s";
    let result = run(line, Script { standby, ..Script::default() });
    assert!(
        result.stderr.ends_with("...\nError: cannot switch over:\n- one\n- two\n"),
        "{result:?}"
    );
    let request = StandbyControlRequest::new(StandbyAction::Switchover);
    let request = StandbyControlRequest { dry_run: true, observe_millis: 2_000, ..request };
    assert_eq!((result.code, result.log), (1, vec![format!("{request:?}")]));
}

#[test]
fn a_promotion_says_what_is_lost_and_what_to_do_next() {
    let result = run_with("standby switchover", promoted(Promotion::default()));
    assert!(result.stdout.contains("still answers reads. Stop it"), "{result:?}");
    let failover = Promotion { raised_revision: 900, former_revision: 42, ..<_>::default() };
    let result = run_with("standby failover --force", promoted(failover));
    assert!(result.stdout.starts_with("This cluster is the primary now, at revision 900."));
    assert!(result.stdout.contains("lost: at least up to revision 42."), "{result:?}");
}

#[test]
fn etcd_is_named_as_the_wrong_endpoint() {
    let errors = vec![("StandbyStatusRequest", error(UNIMPLEMENTED, "unknown service"))];
    let result = run("standby status", Script { errors, ..Script::default() });
    assert!(result.code == 1 && result.stderr.contains("is no standby"), "{result:?}");
}
