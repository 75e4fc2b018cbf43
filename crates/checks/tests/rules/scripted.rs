//! Correct programs that a naive rule would flag, each paired with the most similar buggy one.

use coracle_api::etcdserverpb::range_request::SortTarget;
use coracle_api::etcdserverpb::watch_create_request::FilterType;
use coracle_api::etcdserverpb::{LeaseKeepAliveRequest, RangeRequest, WatchCreateRequest};
use coracle_checks::history::MAX_BYTES;
use coracle_checks::keys::KeyRange;
use coracle_checks::record::{Blob, CallOutcome, EventKind, Impairment, Target};
use coracle_checks::report::Status;
use coracle_checks::rules::run_checks;

use crate::script::{Script, bytes, prefix};

const NONE: [&str; 0] = [];
const MISSED: [&str; 1] = ["error[missed-change]"];

/// A run in which `c/a` and `c/b` exist.
fn run(program: impl FnOnce(&mut Script)) -> Script {
    let mut script = Script::new();
    script.change("c/a", Some("1"), 0);
    script.change("c/b", Some("1"), 0);
    program(&mut script);
    script
}

/// The test rewrites a key, and the copy then watches from now.
fn watch_late(script: &mut Script) -> usize {
    script.rewrite("c/b");
    script.watch(0, "c/", 0)
}

#[test]
fn only_a_read_of_the_whole_range_makes_a_skipped_change_an_error() {
    let page = |from| RangeRequest { key: bytes(from), limit: 1, ..prefix("c/") };
    let oldest = RangeRequest { sort_target: SortTarget::Create.into(), limit: 5, ..prefix("c/") };
    for (reads, expected) in [
        (vec![prefix("c/")], &MISSED[..]),
        (vec![prefix("c")], &MISSED),
        (vec![page("c/"), page("c/a\0")], &MISSED),
        (vec![page("c/")], &NONE),
        (vec![oldest], &NONE),
        (vec![RangeRequest { count_only: true, ..prefix("c/") }], &NONE),
        (vec![RangeRequest { keys_only: true, ..prefix("c/") }], &NONE),
        (vec![], &NONE),
    ] {
        let script = run(|script| {
            reads.iter().for_each(|read| script.get(0, read.clone()));
            watch_late(script);
        });
        assert_eq!(script.findings(), expected, "{reads:?}");
    }
}

#[test]
fn a_copy_that_learns_of_the_change_in_another_way_is_not_flagged() {
    type FollowUp = fn(&mut Script, usize);
    let cases: [(&str, FollowUp, &[&str]); 7] = [
        ("a read follows", |it, _| it.get(0, prefix("c/")), &NONE),
        ("its own write", |it, _| it.put(0, "c/b", "2", 0), &NONE),
        ("another copy's read", |it, _| it.get(1, prefix("c/")), &MISSED),
        (
            "a later event",
            |it, watch| {
                let event = it.change("c/b", Some("2"), 0);
                it.deliver(watch, event);
            },
            &NONE,
        ),
        (
            "only the test's next rewrite",
            |it, watch| {
                let event = it.rewrite("c/b");
                it.deliver(watch, event);
            },
            &MISSED,
        ),
        (
            "it polls slowly",
            |it, _| {
                it.wait(30);
                it.get(0, prefix("c/"));
            },
            &NONE,
        ),
        (
            "a later fault forces a read",
            |it, watch| {
                it.wait(30);
                it.end(watch, CallOutcome::Severed);
                it.get(0, prefix("c/"));
            },
            &MISSED,
        ),
    ];
    for (case, follow_up, expected) in cases {
        let script = run(|script| {
            script.get(0, prefix("c/"));
            let watch = watch_late(script);
            follow_up(script, watch);
        });
        assert_eq!(script.findings(), expected, "{case}");
    }
}

#[test]
fn an_unobserved_rewrite_leaves_missed_changes_unchecked() {
    let script = run(|script| {
        script.get(0, prefix("c/"));
        let watch = watch_late(script);
        script.end(watch, CallOutcome::Cancelled);
    });
    assert_eq!(script.report(&[]).checks[0].status, Status::NotChecked);
}

#[test]
fn filtered_and_transient_changes_are_not_missed() {
    let script = run(|script| {
        script.get(0, prefix("c/"));
        script.change("c/new", Some("1"), 0);
        script.change("c/new", None, 0);
        script.rewrite("c/a");
        let (RangeRequest { key, range_end, .. }, filters) =
            (prefix("c/"), vec![FilterType::Noput.into()]);
        script.create(0, WatchCreateRequest { key, range_end, filters, ..<_>::default() });
    });
    assert_eq!(script.findings(), NONE);
}

#[test]
fn a_watch_without_a_read_is_warned_of_only_if_it_resumes_beyond_a_change() {
    for (outcome, resumes_in_place, expected) in [
        (CallOutcome::Severed, false, &["warning[missed-change]"][..]),
        (CallOutcome::Severed, true, &NONE),
        (CallOutcome::Cancelled, false, &NONE),
    ] {
        let script = run(|script| {
            let watch = script.watch(0, "c/", 0);
            script.end(watch, outcome.clone());
            script.rewrite("c/a");
            script.watch(0, "c/", if resumes_in_place { script.revision } else { 0 });
        });
        assert_eq!(script.findings(), expected, "{outcome:?}");
    }
}

/// Copy 1 holds the lock `l`, and copy 2 waits for it.
fn run_with_lock() -> Script {
    run(|script| {
        for (copy, key) in ["l/1", "l/2"].into_iter().enumerate() {
            script.grant(copy, copy as i64 + 1, true);
            script.put(copy, key, "", copy as i64 + 1);
            script.get(
                copy,
                RangeRequest { sort_target: SortTarget::Create.into(), limit: 1, ..prefix("l/") },
            );
        }
    })
}

#[test]
fn a_late_write_is_judged_by_what_it_replaces_and_what_its_copy_knew() {
    let key = || RangeRequest { key: bytes("c/a"), ..RangeRequest::default() };
    for (case, expected) in [
        ("lost update", &["error[unguarded-write]"][..]),
        ("no read", &["warning[unguarded-write]"]),
        ("a list of everything", &["error[unguarded-write]"]),
        ("a list for its cache", &["warning[unguarded-write]"]),
        ("the value that it read", &NONE),
        ("a heartbeat that it reads", &NONE),
        ("same value", &NONE),
        ("no successor's write", &NONE),
        ("heartbeat", &NONE),
    ] {
        let mut script = run_with_lock();
        match case {
            "no read" => {}
            "a list for its cache" => {
                script.watch(0, "c/", 1);
                script.get(0, RangeRequest { range_end: bytes("\0"), ..key() });
            }
            "a heartbeat that it reads" => {
                (0..2).for_each(|_| script.put(1, "c/a", "alive", 0));
                script.get(0, key());
            }
            "a list of everything" => {
                script.get(0, RangeRequest { range_end: bytes("\0"), ..key() })
            }
            "heartbeat" => (0..2).for_each(|_| script.put(1, "c/a", "alive", 0)),
            _ => script.get(0, key()),
        }
        let late = script.send_put(0, "c/a", "2", 0);
        script.change("l/1", None, 0);
        match case {
            "no successor's write" => {}
            "same value" => script.put(1, "c/a", "2", 0),
            "the value that it read" => script.put(1, "c/a", "1", 0),
            _ => script.put(1, "c/a", "3", 0),
        }
        late(&mut script);
        assert_eq!(script.findings(), expected, "{case}");
    }
}

#[test]
fn a_former_holder_that_has_seen_its_successors_write_loses_no_update() {
    let mut script = run_with_lock();
    script.get(0, prefix("c/"));
    script.change("l/1", None, 0);
    script.put(1, "c/a", "3", 0);
    script.get(0, prefix("c/"));
    script.put(0, "c/a", "4", 0);
    assert_eq!(script.findings(), NONE);
}

#[test]
fn the_next_race_targets_a_key_that_two_holders_write() {
    let mut script = run_with_lock();
    ["own/1", "c/a", "c/b"].into_iter().for_each(|key| script.put(0, key, "2", 0));
    assert_eq!(script.history.next_race_key(), None);
    script.change("l/1", None, 0);
    script.get(1, RangeRequest { key: bytes("c/b"), ..RangeRequest::default() });
    ["own/2", "c/a", "c/b"].into_iter().for_each(|key| script.put(1, key, "3", 0));
    assert_eq!(script.history.next_race_key(), Some(bytes("c/b")));
}

#[test]
fn the_key_of_a_lock_is_never_rewritten() {
    assert_eq!(run_with_lock().history.least_active_key(&KeyRange::prefix(b"l/")), None);
}

#[test]
fn a_long_poll_is_not_flagged_for_its_last_watch() {
    for (outcome, expected) in
        [(CallOutcome::Cancelled, &NONE[..]), (CallOutcome::Severed, &MISSED)]
    {
        let script = run(|script| {
            script.get(0, prefix("c/"));
            let watch = watch_late(script);
            script.wait(15);
            script.end(watch, outcome);
            script.get(0, prefix("c/"));
            watch_late(script);
        });
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn the_verdict_waits_for_the_compaction_error_of_a_resumed_watch() {
    let is_pending = |script: &Script| run_checks(&script.history).iter().any(|it| it.is_pending);
    let mut script = run(|script| {
        let watch = script.watch(0, "c/", 1);
        script.end(watch, CallOutcome::Severed);
        script.watch(0, "c/", 1);
    });
    assert!(is_pending(&script));
    script.wait(1);
    assert!(!is_pending(&script));
}

#[test]
fn a_lease_abandoned_before_the_first_fault_may_expire() {
    for (silence, expected) in [(1, &["warning[not-recovered]"][..]), (3, &NONE)] {
        let mut script = Script::before_faults();
        script.grant(0, 7, true);
        script.put(0, "busy", "", 7);
        script.wait(1);
        script.send(0, "LeaseKeepAlive", &LeaseKeepAliveRequest { id: 7 });
        script.wait(silence);
        script.begin_fault();
        script.change("busy", None, 0);
        assert_eq!(script.findings(), expected, "{silence}");
    }
}

#[test]
fn only_a_renewed_non_lock_key_must_be_registered_again() {
    for (is_renewed, returns_as, expected) in [
        (true, None, &["warning[not-recovered]"][..]),
        (true, Some("other/8"), &["warning[not-recovered]"]),
        (true, Some("s/8/address"), &NONE),
        (false, None, &NONE),
    ] {
        let mut script = run_with_lock();
        script.grant(0, 7, is_renewed);
        script.put(0, "s/7/address", "v", 7);
        script.change("s/7/address", None, 0);
        script.change("l/2", None, 0);
        script.grant(0, 8, true);
        returns_as.into_iter().for_each(|key| script.put(0, key, "v", 8));
        assert_eq!(script.findings(), expected, "{is_renewed} {returns_as:?}");
    }
}

#[test]
fn only_a_watch_ended_by_a_fault_must_be_restored() {
    for (range, outcome, expected) in [
        ("c/", CallOutcome::Severed, &["warning[not-recovered]"][..]),
        ("c/", CallOutcome::Cancelled, &NONE),
        ("l/", CallOutcome::Severed, &NONE),
    ] {
        let mut script = run_with_lock();
        let watch = script.watch(1, range, 0);
        script.end(watch, outcome.clone());
        assert_eq!(script.findings(), expected, "{range} {outcome:?}");
    }
}

#[test]
fn a_copy_has_fifteen_seconds_to_leave_a_bad_member() {
    for (leaves_after, expected) in [(14, &NONE[..]), (16, &["warning[bad-member]"])] {
        let script = run(|script| {
            script.watch(0, "c/", 1);
            script.record(EventKind::Impaired {
                target: Target::Member(0),
                impairment: Impairment::Frozen,
            });
            script.record(EventKind::MajorityServes);
            script.wait(leaves_after);
            script.member = 1;
            script.watch(0, "c/", 1);
            script.wait(18 - leaves_after);
            script.record(EventKind::Healed);
        });
        assert_eq!(script.findings(), expected, "{leaves_after}");
    }
}

#[test]
fn retries_on_a_frozen_member_count_but_pings_of_a_client_that_works_elsewhere_do_not() {
    for (works_elsewhere, expected) in [(false, &["warning[bad-member]"][..]), (true, &NONE)] {
        let script = run(|script| {
            let abandoned = script.watch(0, "c/", 1);
            script.member = usize::from(works_elsewhere);
            let other = script.watch(0, "d/", 1);
            script.record(EventKind::Impaired {
                target: Target::Member(0),
                impairment: Impairment::Frozen,
            });
            script.record(EventKind::MajorityServes);
            for _ in 0..6 {
                script.record(EventKind::Sent { copy: 0 });
                script.wait(3);
            }
            script.record(EventKind::Healed);
            [abandoned, other]
                .into_iter()
                .for_each(|call| script.end(call, CallOutcome::Cancelled));
        });
        assert_eq!(script.findings(), expected, "{works_elsewhere}");
    }
}

fn missing_a_change() -> Script {
    run(|script| {
        script.get(0, prefix("c/"));
        watch_late(script);
    })
}

#[test]
fn findings_are_ignored_by_kind_and_prefix() {
    for (ignore, passes) in
        [("missed-change:c/", true), ("missed-change:d/", false), ("exit", false)]
    {
        assert_eq!(missing_a_change().report(&[ignore]).passed, passes, "{ignore}");
    }
}

#[test]
fn an_incomplete_or_oversized_record_is_not_checked_and_fails() {
    let (mut gap, mut large) = (missing_a_change(), missing_a_change());
    gap.revision += 1;
    gap.change("x", Some("1"), 0);
    // A protobuf field with a number that no message uses, and a length of 2^20.
    let message = Blob([&[0x7a, 0x80, 0x80, 0x40][..], &[0; 1 << 20]].concat().into());
    for _ in 0..MAX_BYTES >> 20 {
        large.record(EventKind::Changes { message: message.clone() });
    }
    for report in [gap.report(&[]), large.report(&[])] {
        assert!(!report.passed && report.findings.is_empty());
        assert_eq!(report.checks[0].status, Status::NotChecked);
        assert!(report.terminal(None).contains("FAILED: not checked: the record "));
    }
}

#[test]
fn a_run_without_watches_and_locks_says_what_it_has_not_checked() {
    let report = run(|script| script.put(0, "c/a", "2", 0)).report(&[]);
    let passed = report.checks.iter().filter(|check| check.status == Status::Passed);
    assert_eq!(Vec::from_iter(passed.map(|check| check.subject)), ["exits"]);
    assert!(report.terminal(None).contains("nothing to check:  missed changes (no copy opened"));
}

#[test]
fn keys_and_output_are_escaped_in_every_report_format() {
    const KEY: &str = "k/</td><script>\u{202e}\x1b]0;\n";
    let mut script = run(|script| {
        script.change(KEY, Some("\"><img src=x>"), 0);
        script.get(0, prefix("k/"));
        script.rewrite(KEY);
        script.watch(0, "k/", 0);
    });
    let (status, output) = ("exit status: 1".to_owned(), vec!["<img src=x>\x1b[2J".to_owned()]);
    script.record(EventKind::Exited { copy: 1, status, output });
    let report = script.report(&[]);
    let (html, terminal) = (report.html(&[]), report.terminal(None));
    assert!(html.contains("&lt;/td&gt;&lt;script&gt;") && terminal.contains("</td><script>"));
    assert!(!html.contains("<script") && !html.contains("<img"));
    for text in [&html, &terminal, &report.json()] {
        assert!(!text.contains(['\x1b', '\u{202e}']), "{text}");
    }
    let json: serde_json::Value = serde_json::from_str(&report.json()).unwrap();
    assert_eq!(json["findings"][0]["evidence"][1]["is_injected"], true);
    assert_eq!(json["rewrites"][0]["revision"], json["findings"][0]["evidence"][1]["revision"]);
}
