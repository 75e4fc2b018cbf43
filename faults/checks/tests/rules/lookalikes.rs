//! Tests pairs of programs whose requests look alike, although only one of them has a bug.

use coracle_api::etcdserverpb::compare::CompareResult;
use coracle_api::etcdserverpb::range_request::SortTarget;
use coracle_api::etcdserverpb::{LeaseKeepAliveRequest, PutRequest, RangeRequest};
use coracle_checks::record::{CallOutcome, EventKind, Impairment, Target};
use coracle_checks::report::request_lines;
use coracle_checks::rules::is_any_copy_waiting;

use crate::properties::{NOT_RECOVERED, crash_member, hold, write_steadily};
use crate::script::{Script, bytes, prefix_request};
use crate::scripted::{NO_FINDINGS, run, run_with_lock};

/// Lets copy `winner` take the lock `key`, for which the other copy competes.
fn win(script: &mut Script, winner: usize, key: &str, lease: i64) {
    script.grant(winner, lease, true);
    for copy in [winner, 1 - winner] {
        script.put_if(copy, CompareResult::Equal, key, lease);
    }
}

#[test]
fn a_name_needs_no_successor_if_it_stands_for_one_job() {
    // Findings in one directory are merged into the earliest.
    for (names, has_faults, vacant) in [
        (&["job-1", "job-2"][..], true, &["job-2"][..]),
        (&["a", "b"], true, &["a", "b"]),
        (&["locks/leader", "locks/job-1"], true, &["locks/leader"]),
        (&["migration"], false, &[]),
    ] {
        let mut script = if has_faults { Script::new() } else { Script::before_faults() };
        for name in names.iter().map(ToString::to_string) {
            script.record(EventKind::Holds { copy: 0, name: name.clone(), names_process: false });
            script.record(EventKind::Releases { copy: 0, name });
        }
        crash_member(&mut script);
        let titles = Vec::from_iter(script.report(&[]).findings.into_iter().map(|it| it.title));
        let expected = vacant.iter().map(|name| format!("copy 1 had no successor for {name}"));
        assert_eq!(titles, Vec::from_iter(expected));
    }
}

#[test]
fn a_lock_may_stay_vacant_if_the_next_job_has_its_own() {
    for (lost, next, expected) in [
        ("claims/1", "claims/2", &NO_FINDINGS[..]),
        ("claims/1", "other/2", &NOT_RECOVERED),
        ("claims/leader", "claims/2", &NOT_RECOVERED),
    ] {
        let mut script = Script::new();
        win(&mut script, 0, lost, 1);
        script.change(lost, None, 0);
        win(&mut script, 0, next, 2);
        assert_eq!(script.findings(), expected, "{lost} {next}");
    }
}

#[test]
fn reading_the_oldest_key_makes_a_lock_only_of_keys_that_are_kept_alive() {
    for (key, is_renewed, limit, is_lock) in [
        ("q/job", false, 1, false),
        ("q/host", true, 0, false),
        ("q/host", true, 1, true),
        ("q/7", false, 0, true),
    ] {
        let mut script = Script::new();
        script.grant(0, 7, is_renewed);
        script.put(0, key, "", 7);
        let sort_target = SortTarget::Create.into();
        script.get(0, RangeRequest { sort_target, limit, ..prefix_request("q/") });
        assert_eq!(script.history.has_locks(), is_lock, "{key} {is_renewed} {limit}");
    }
}

#[test]
fn a_lease_for_each_shard_is_no_leak() {
    for (are_contested, expected) in [(true, &NO_FINDINGS[..]), (false, &["error[leak]"])] {
        let mut script = Script::before_faults();
        for lease in 1..=3 {
            let key = format!("shards/{lease}");
            if are_contested {
                win(&mut script, 0, &key, lease);
            } else {
                script.grant(0, lease, true);
                script.put(0, &key, "", lease);
            }
            script.wait(2);
            script.begin_fault();
        }
        script.wait(60);
        for id in 1..=3 {
            script.send(0, "LeaseKeepAlive", &LeaseKeepAliveRequest { id });
        }
        assert_eq!(script.findings_now(), expected);
    }
}

#[test]
fn a_key_that_only_the_leader_has_is_no_registration() {
    for (has_each_copy_one, expected) in [(false, &NO_FINDINGS[..]), (true, &NOT_RECOVERED)] {
        let mut script = run_with_lock();
        script.put(0, "active/0", "", 1);
        if has_each_copy_one {
            script.put(1, "active/1", "", 2);
        }
        ["l/1", "active/0"].into_iter().for_each(|key| _ = script.change(key, None, 0));
        script.put(1, "active/1", "", 2);
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn work_has_finished_if_a_round_was_overdue_or_other_work_had_begun() {
    let mut script = Script::before_faults();
    write_steadily(&mut script, &[0]);
    script.wait(2);
    crash_member(&mut script);
    assert_eq!(script.findings(), NO_FINDINGS);

    for (has_failed, expected) in [(false, &NO_FINDINGS[..]), (true, &NOT_RECOVERED)] {
        let mut script = Script::before_faults();
        write_steadily(&mut script, &[0]);
        script.begin_fault();
        if has_failed {
            let put = PutRequest { key: bytes("status/0"), ..<_>::default() };
            let call = script.send(0, "Put", &put);
            script.end(call, CallOutcome::Severed);
        }
        crash_member(&mut script);
        script.get(0, prefix_request("next/"));
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn a_slow_writer_must_not_fall_silent_after_an_error() {
    for (continues, expected) in [(true, &NO_FINDINGS[..]), (false, &NOT_RECOVERED)] {
        let mut script = Script::new();
        script.put(0, "status", "1", 0);
        script.wait(7);
        let call = script.send(0, "Put", &PutRequest { key: bytes("status"), ..<_>::default() });
        script.end(call, CallOutcome::Failed("etcdserver: no leader".to_owned()));
        if continues {
            script.wait(7);
            script.put(0, "status", "2", 0);
        }
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn a_key_that_only_one_copy_claims_gives_it_no_role() {
    let mut script = Script::before_faults();
    script.grant(0, 1, true);
    script.put_if(0, CompareResult::Equal, "own/0", 1);
    write_steadily(&mut script, &[0, 1]);
    crash_member(&mut script);
    write_steadily(&mut script, &[1]);
    assert_eq!(script.findings(), NOT_RECOVERED);
}

#[test]
fn holders_that_take_short_turns_do_not_overlap() {
    for (interleaves, is_overlap) in [(false, false), (true, true)] {
        let mut script = Script::new();
        for _ in 0..3 {
            (0..3).for_each(|_| hold(&mut script, 0));
            for _ in 0..2 {
                script.wait(1);
                hold(&mut script, 1);
                if interleaves {
                    hold(&mut script, 0);
                }
            }
        }
        let findings = script.findings();
        assert_eq!(findings.contains(&"error[two-holders]".to_owned()), is_overlap, "{findings:?}");
    }
}

#[test]
fn long_polls_from_now_leave_gaps_unless_each_follows_a_read() {
    for (reads_again, expected) in [(true, &NO_FINDINGS[..]), (false, &["error[missed-change]"])] {
        let mut script = run(|script| script.get(0, prefix_request("c/")));
        for _ in 0..4 {
            let watch = script.watch(0, "c/", 0);
            script.wait(5);
            script.end(watch, CallOutcome::Cancelled);
            if reads_again {
                script.get(0, prefix_request("c/"));
            }
        }
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn checking_that_a_lock_exists_does_not_prove_whose_it_is() {
    for (result, outcome, expected) in [
        (CompareResult::Equal, "the comparison failed", &NO_FINDINGS[..]),
        (CompareResult::Greater, "ok", &["error[stolen-lock]"]),
    ] {
        let mut script = Script::new();
        win(&mut script, 0, "lock", 1);
        script.grant(1, 2, true);
        script.put_if(1, result, "lock", 2);
        assert!(request_lines(&script.history).last().unwrap().contains(outcome));
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn a_member_stays_frozen_while_it_silences_a_copy() {
    for fails_over in [false, true] {
        let mut script = Script::new();
        let (target, impairment) = (Target::Member(2), Impairment::Frozen);
        script.record(EventKind::Impaired { target, impairment });
        script.record(EventKind::MajorityServes);
        script.record(EventKind::Sent { copy: 0 });
        if fails_over {
            script.get(0, prefix_request("c/"));
        }
        script.wait(18);
        assert_eq!(is_any_copy_waiting(&script.history), !fails_over);
    }
}

#[test]
fn a_failed_assertion_is_not_blamed_on_a_skipped_fault() {
    let mut script = Script::new();
    let [name, verb, object] = ["expire-lease", "", ""].map(str::to_owned);
    script.record(EventKind::StepBegan { name, verb, object });
    let output = vec!["\u{fffe}\u{ffff}".to_owned()];
    script.record(EventKind::Asserted { failure: Some("exit status: 1".to_owned()), output });
    script.record(EventKind::StepEnded { skipped: Some("none".to_owned()), is_ineffective: false });
    let report = script.report(&[]);
    assert_eq!(report.findings[0].fault, "pause-holder");
    assert!(!report.junit().contains(['\u{fffe}', '\u{ffff}']), "XML forbids them");
}
