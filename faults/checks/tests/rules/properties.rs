//! Tests the rules about progress, repeated and stale writes, holders and leaks, each on a wrong
//! program and on similar correct ones.

use coracle_api::etcdserverpb::{LeaseKeepAliveRequest, RangeRequest};
use coracle_checks::record::{CallOutcome, EventKind, Impairment, Target};
use coracle_checks::rules::run_checks;

use crate::script::{Script, bytes, prefix_request};
use crate::scripted::{NO_FINDINGS, run, run_with_lock};

pub(crate) const NOT_RECOVERED: [&str; 1] = ["error[not-recovered]"];

pub(crate) fn crash_member(script: &mut Script) {
    script.outage(Target::Member(0), Impairment::Down, 3);
}

pub(crate) fn write_steadily(script: &mut Script, copies: &[usize]) {
    for round in 0..4 {
        script.wait(1);
        copies
            .iter()
            .for_each(|copy| script.put(*copy, &format!("status/{copy}"), &round.to_string(), 0));
    }
}

#[test]
fn steady_work_must_resume_in_each_copy_unless_it_had_finished() {
    for (pause, resumed, expected) in [
        (0, &[0, 1][..], &NO_FINDINGS[..]),
        (0, &[1], &NOT_RECOVERED),
        (0, &[], &NOT_RECOVERED),
        (5, &[], &NO_FINDINGS),
    ] {
        let mut script = Script::before_faults();
        write_steadily(&mut script, &[0, 1]);
        script.wait(pause);
        crash_member(&mut script);
        write_steadily(&mut script, resumed);
        assert_eq!(script.findings(), expected, "{pause} {resumed:?}");
    }
}

#[test]
fn another_copy_may_take_the_work_over() {
    let mut script = Script::before_faults();
    write_steadily(&mut script, &[0]);
    crash_member(&mut script);
    write_steadily(&mut script, &[1]);
    assert_eq!(script.findings(), NO_FINDINGS);
}

#[test]
fn an_election_must_find_a_new_leader() {
    let mut script = run_with_lock();
    ["l/2", "l/1"].into_iter().for_each(|key| _ = script.change(key, None, 0));
    assert_eq!(script.findings(), NOT_RECOVERED);
}

#[test]
fn a_compacted_watch_must_be_replaced_after_a_read() {
    type Reaction = fn(&mut Script);
    let retry: Reaction = |script| {
        for _ in 0..3 {
            let watch = script.watch(0, "c/", 4);
            script.reject_as_compacted(watch);
        }
    };
    let skip: Reaction = |script| _ = script.watch(0, "c/", script.revision);
    let list: Reaction = |script| {
        script.get(0, prefix_request("c/"));
        script.watch(0, "c/", script.revision + 1);
    };
    for (react, expected) in
        [(retry, &NOT_RECOVERED[..]), (skip, &["error[missed-change]"]), (list, &NO_FINDINGS)]
    {
        let script = run(|script| {
            script.get(0, prefix_request("c/"));
            (0..2).for_each(|_| _ = script.change("other", Some("1"), 0));
            let watch = script.watch(0, "c/", 4);
            script.reject_as_compacted(watch);
            react(script);
        });
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn a_read_that_finds_an_empty_range_proves_that_its_keys_are_gone() {
    for (keys_only, count_only) in [(true, false), (false, true)] {
        let script = run(|script| {
            script.get(0, prefix_request("c/"));
            ["c/a", "c/b"].into_iter().for_each(|key| _ = script.change(key, None, 0));
            script.get(0, RangeRequest { keys_only, count_only, ..prefix_request("c/") });
            script.watch(0, "c/", script.revision + 1);
        });
        assert_eq!(script.findings(), NO_FINDINGS);
    }
}

#[test]
fn a_key_without_renewals_must_stay_only_if_it_names_a_service() {
    for (key, value, expected) in [
        ("services/api/1", "up", &NOT_RECOVERED[..]),
        ("api/1", "10.0.0.1:80", &NOT_RECOVERED),
        ("api/1", "host-1:8080", &NOT_RECOVERED),
        ("cache/1", "at 12:30", &NO_FINDINGS),
        ("cache/1", "user:1234", &NO_FINDINGS),
        ("/registry/events/1", "started", &NO_FINDINGS),
    ] {
        let mut script = Script::before_faults();
        script.grant(0, 7, false);
        script.put(0, key, value, 7);
        script.change(key, None, 0);
        assert_eq!(script.findings(), expected, "{key}");
    }
}

#[test]
fn a_registration_may_return_with_another_id_in_any_segment() {
    let mut script = Script::new();
    script.grant(0, 7, true);
    script.put(0, "s/first/address", "v", 7);
    script.change("s/first/address", None, 0);
    script.grant(0, 8, true);
    script.put(0, "s/second/address", "v", 8);
    assert_eq!(script.findings(), NO_FINDINGS);
}

#[test]
fn a_retry_is_a_duplicate_if_its_effect_is_otherwise_unique() {
    let duplicate = &["error[duplicate-write]"][..];
    for (keys, values, expected) in [
        (["o/1", "o/2", "o/3", "o/4"], ["a", "b", "c", "c"], duplicate),
        (["o/1", "o/2", "o/3", "o/3"], ["a", "b", "c", "c"], &NO_FINDINGS),
        (["o/1", "o/2", "o/3", "o/4"], ["a", "a", "a", "a"], &NO_FINDINGS),
        (["o/1", "o/2", "o/3", "o/4"], ["a 10:01", "b 10:02", "c 10:03", "c 10:04"], duplicate),
        (["o/1", "o/2", "o/3", "o/4"], ["a 10:01", "a 10:02", "a 10:03", "a 10:04"], &NO_FINDINGS),
        (["list"; 4], ["a", "a,b", "a,b,c", "a,b,c,c"], duplicate),
        (["sum"; 4], ["1", "3", "10", "17"], duplicate),
        (["count"; 4], ["1", "2", "3", "4"], &NO_FINDINGS),
    ] {
        let mut script = Script::new();
        script.put(0, keys[0], values[0], 0);
        script.put(0, keys[1], values[1], 0);
        script.put_and_lose_response(0, keys[2], values[2]);
        script.put(0, keys[3], values[3], 0);
        assert_eq!(script.findings(), expected, "{keys:?} {values:?}");
    }
}

#[test]
fn a_race_loses_an_update_only_if_the_values_build_on_each_other() {
    let key = || RangeRequest { key: bytes("shared"), ..RangeRequest::default() };
    for (values, expected) in [
        (["1", "2", "3", "4", "5", "5"], &["error[lost-update]"][..]),
        (["a", "a,b", "a,b,c", "a,b,c,d", "a,b,c,d,e", "a,b,c,d,f"], &["error[lost-update]"]),
        (["one", "two", "one", "two", "one", "two"], &NO_FINDINGS),
    ] {
        let mut script = Script::new();
        for (index, value) in values[..4].iter().enumerate() {
            script.get(index % 2, key());
            script.put(index % 2, "shared", value, 0);
        }
        (0..2).for_each(|copy| script.get(copy, key()));
        (0..2).for_each(|copy| script.put(copy, "shared", values[4 + copy], 0));
        assert_eq!(script.findings(), expected, "{values:?}");
    }
}

#[test]
fn only_its_holder_may_delete_a_lock() {
    for (copy, expected) in [(0, &NO_FINDINGS[..]), (1, &["error[stolen-lock]"])] {
        let mut script = run_with_lock();
        script.delete(copy, "l/1");
        assert_eq!(script.findings(), expected);
    }
}

pub(crate) fn hold(script: &mut Script, copy: usize) {
    script.record(EventKind::Holds { copy, name: "job".to_owned(), names_process: false });
}

fn release(script: &mut Script, copy: usize) {
    script.record(EventKind::Releases { copy, name: "job".to_owned() });
}

#[test]
fn a_paused_holder_is_judged_from_shortly_after_it_resumes() {
    let two = &["error[two-holders]"][..];
    for (impairment, delay, expected) in [
        (Impairment::Paused, 1, &NO_FINDINGS[..]),
        (Impairment::Paused, 3, two),
        (Impairment::CutOff, 0, two),
    ] {
        let mut script = Script::new();
        hold(&mut script, 0);
        script.record(EventKind::Impaired { target: Target::Copy(0), impairment });
        script.wait(10);
        hold(&mut script, 1);
        script.wait(2);
        script.record(EventKind::Healed);
        script.wait(delay);
        release(&mut script, 0);
        let report = script.report(&[]);
        assert_eq!(report.html(&[]).contains("two holders of job"), !expected.is_empty());
        assert_eq!(report.findings.len(), expected.len(), "{}", report.terminal(None));
    }
}

#[test]
fn heartbeats_end_a_hold_and_a_name_must_not_stay_vacant() {
    let mut script = Script::new();
    for copy in [0, 0, 0, 1, 1, 1] {
        hold(&mut script, copy);
        script.wait(1);
    }
    assert_eq!(script.findings(), ["error[no-holder]"]);
}

#[test]
fn watchers_must_not_multiply() {
    for (counts, expected) in
        [([1, 2, 3], &["error[leak]"][..]), ([3, 3, 3], &NO_FINDINGS), ([1, 3, 1], &NO_FINDINGS)]
    {
        let (mut script, mut open) = (Script::before_faults(), Vec::new());
        for count in counts {
            open.drain(..).for_each(|watch| script.end(watch, CallOutcome::Severed));
            open.extend((0..count).map(|_| script.watch(0, "c/", 1)));
            script.wait(2);
            script.begin_fault();
        }
        assert_eq!(script.findings(), expected, "{counts:?}");
    }
}

#[test]
fn a_failing_request_must_not_be_retried_at_once() {
    for (pause, expected) in [(0, &["error[retry-storm]"][..]), (1, &NO_FINDINGS)] {
        let mut script = Script::new();
        for _ in 0..300 {
            let call = script.send(0, "Range", &prefix_request("c/"));
            script.end(call, CallOutcome::Failed("etcdserver: no leader".to_owned()));
            script.wait(pause);
        }
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn a_stall_stays_a_finding_if_a_later_fault_ends_it() {
    for (stall, expected) in [(10, &NO_FINDINGS[..]), (30, &NOT_RECOVERED)] {
        let mut script = Script::before_faults();
        write_steadily(&mut script, &[0]);
        crash_member(&mut script);
        script.wait(stall);
        crash_member(&mut script);
        write_steadily(&mut script, &[0]);
        assert_eq!(script.findings(), expected, "{stall}");
    }
}

#[test]
fn a_failing_request_beside_steady_work_does_not_keep_the_verdict_open() {
    let mut script = Script::new();
    write_steadily(&mut script, &[0]);
    let call = script.send(0, "Range", &prefix_request("c/"));
    script.end(call, CallOutcome::Failed("etcdserver: permission denied".to_owned()));
    assert!(run_checks(&script.history).iter().all(|check| !check.is_pending));
}

#[test]
fn a_release_ends_a_hold_with_heartbeats() {
    let mut script = Script::new();
    (0..3).for_each(|_| hold(&mut script, 0));
    hold(&mut script, 1);
    script.wait(1);
    (0..2).for_each(|copy| release(&mut script, copy));
    assert!(script.findings().contains(&"error[two-holders]".to_owned()));
}

#[test]
fn a_lock_key_must_keep_its_lease() {
    for (lease, expected) in [(1, &NO_FINDINGS[..]), (0, &["error[lock-lease]"])] {
        let mut script = run_with_lock();
        script.put(0, "l/1", "again", lease);
        script.send(0, "LeaseKeepAlive", &LeaseKeepAliveRequest { id: 1 });
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn a_lock_that_is_usually_released_must_not_expire_without_a_fault() {
    for (is_released, has_faults, expected) in [
        (true, false, &["error[lock-lease]"][..]),
        (true, true, &NO_FINDINGS),
        (false, false, &NO_FINDINGS),
    ] {
        let mut script = run_with_lock();
        for key in ["l/1", "l/2"] {
            if has_faults {
                crash_member(&mut script);
            }
            script.change(key, None, 0);
        }
        script.grant(0, 3, true);
        script.put(0, "l/3", "", 3);
        if is_released {
            script.delete(0, "l/3");
        }
        assert_eq!(script.findings(), expected, "{is_released} {has_faults}");
    }
}

#[test]
fn a_stale_read_is_an_error_if_the_copy_knew_better() {
    for (writer, age, expected) in
        [(0, 3, &["error[stale-read]"][..]), (1, 3, &["warning[stale-read]"]), (0, 1, &NO_FINDINGS)]
    {
        let script = run(|script| {
            script.put(writer, "c/a", "2", 0);
            script.wait(age);
            script.revision -= 1;
            script.get(0, RangeRequest { serializable: true, ..prefix_request("c/") });
            script.revision += 1;
        });
        assert_eq!(script.findings(), expected);
    }
}
