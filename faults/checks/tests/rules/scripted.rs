//! Tests correct programs that a naive rule would flag, each against a similar buggy one.

use coracle_api::etcdserverpb::range_request::SortTarget;
use coracle_api::etcdserverpb::watch_create_request::FilterType;
use coracle_api::etcdserverpb::{LeaseKeepAliveRequest, RangeRequest, WatchCreateRequest};
use coracle_checks::history::MAX_BYTES;
use coracle_checks::keys::KeyRange;
use coracle_checks::record::{Blob, CallOutcome, EventKind, Impairment, Target};
use coracle_checks::report::Status;
use coracle_checks::rules::run_checks;

use crate::script::{Script, bytes, prefix_request};

pub(crate) const NO_FINDINGS: [&str; 0] = [];
const MISSED_CHANGE_ERROR: [&str; 1] = ["error[missed-change]"];

/// Runs `program` on a script whose store contains `c/a` and `c/b`.
pub(crate) fn run(program: impl FnOnce(&mut Script)) -> Script {
    let mut script = Script::new();
    script.change("c/a", Some("1"), 0);
    script.change("c/b", Some("1"), 0);
    program(&mut script);
    script
}

/// Rewrites a key as the supervisor does, and then opens a watch without a start revision, which
/// misses that change.
fn watch_late(script: &mut Script) -> usize {
    script.rewrite("c/b");
    script.watch(0, "c/", 0)
}

#[test]
fn missed_change_requires_a_read_that_returns_all_keys() {
    let page = |from| RangeRequest { key: bytes(from), limit: 1, ..prefix_request("c/") };
    let oldest =
        RangeRequest { sort_target: SortTarget::Create.into(), limit: 5, ..prefix_request("c/") };
    for (reads, expected) in [
        (vec![prefix_request("c/")], &MISSED_CHANGE_ERROR[..]),
        (vec![prefix_request("c")], &MISSED_CHANGE_ERROR),
        (vec![page("c/"), page("c/a\0")], &MISSED_CHANGE_ERROR),
        (vec![page("c/")], &NO_FINDINGS),
        (vec![oldest.clone()], &MISSED_CHANGE_ERROR),
        (vec![RangeRequest { limit: 1, ..oldest }], &NO_FINDINGS),
        (vec![RangeRequest { count_only: true, ..prefix_request("c/") }], &MISSED_CHANGE_ERROR),
        (vec![RangeRequest { keys_only: true, ..prefix_request("c/") }], &MISSED_CHANGE_ERROR),
        (vec![], &NO_FINDINGS),
    ] {
        let script = run(|script| {
            reads.iter().for_each(|read| script.get(0, read.clone()));
            watch_late(script);
        });
        assert_eq!(script.findings(), expected, "{reads:?}");
    }
}

#[test]
fn only_a_read_closes_the_gap_before_a_watch() {
    type FollowUp = fn(&mut Script, usize);
    let cases: [(&str, FollowUp, &[&str]); 7] = [
        ("a read follows", |it, _| it.get(0, prefix_request("c/")), &NO_FINDINGS),
        ("its own write", |it, _| it.put(0, "c/b", "2", 0), &MISSED_CHANGE_ERROR),
        ("another copy's read", |it, _| it.get(1, prefix_request("c/")), &MISSED_CHANGE_ERROR),
        (
            "a later event",
            |it, watch| {
                let event = it.change("c/b", Some("2"), 0);
                it.deliver(watch, event);
            },
            &MISSED_CHANGE_ERROR,
        ),
        (
            "only the test's next rewrite",
            |it, watch| {
                let event = it.rewrite("c/b");
                it.deliver(watch, event);
            },
            &MISSED_CHANGE_ERROR,
        ),
        (
            "it polls slowly",
            |it, _| {
                it.wait(30);
                it.get(0, prefix_request("c/"));
            },
            &NO_FINDINGS,
        ),
        (
            "a later fault forces a read",
            |it, watch| {
                it.wait(30);
                it.end(watch, CallOutcome::Severed);
                it.get(0, prefix_request("c/"));
                it.watch(0, "c/", it.revision + 1);
            },
            &MISSED_CHANGE_ERROR,
        ),
    ];
    for (case, follow_up, expected) in cases {
        let script = run(|script| {
            script.get(0, prefix_request("c/"));
            let watch = watch_late(script);
            follow_up(script, watch);
        });
        assert_eq!(script.findings(), expected, "{case}");
    }
}

#[test]
fn missed_change_check_is_skipped_if_watch_is_cancelled_early() {
    let script = run(|script| {
        script.get(0, prefix_request("c/"));
        let watch = watch_late(script);
        script.end(watch, CallOutcome::Cancelled);
    });
    assert_eq!(script.report(&[]).checks[0].status, Status::NotChecked);
}

#[test]
fn filtered_and_transient_changes_are_not_missed() {
    let script = run(|script| {
        script.get(0, prefix_request("c/"));
        script.change("c/new", Some("1"), 0);
        script.change("c/new", None, 0);
        script.rewrite("c/a");
        let (RangeRequest { key, range_end, .. }, filters) =
            (prefix_request("c/"), vec![FilterType::Noput.into()]);
        let start_revision = script.revision + 1;
        script.create_watch(
            0,
            WatchCreateRequest { key, range_end, filters, start_revision, ..<_>::default() },
        );
    });
    assert_eq!(script.findings(), NO_FINDINGS);
}

#[test]
fn watch_without_read_fails_only_if_resuming_skips_a_change() {
    for (outcome, resumes_in_place, expected) in [
        (CallOutcome::Severed, false, &["error[missed-change]"][..]),
        (CallOutcome::Severed, true, &NO_FINDINGS),
        (CallOutcome::Cancelled, false, &NO_FINDINGS),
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

/// Builds a run in which the first program copy holds the lock `l`, and the second waits for it.
pub(crate) fn run_with_lock() -> Script {
    run(|script| {
        for (copy, key) in ["l/1", "l/2"].into_iter().enumerate() {
            script.grant(copy, copy as i64 + 1, true);
            script.put(copy, key, "", copy as i64 + 1);
            script.get(
                copy,
                RangeRequest {
                    sort_target: SortTarget::Create.into(),
                    limit: 1,
                    ..prefix_request("l/")
                },
            );
        }
    })
}

#[test]
fn unguarded_write_depends_on_reads_and_values() {
    let key = || RangeRequest { key: bytes("c/a"), ..RangeRequest::default() };
    for (case, expected) in [
        ("lost update", &["error[unguarded-write]"][..]),
        ("no read", &["error[unguarded-write]"]),
        ("a list of everything", &["error[unguarded-write]"]),
        ("a list for its cache", &["error[unguarded-write]"]),
        ("the value that it read", &NO_FINDINGS),
        ("a heartbeat that it reads", &NO_FINDINGS),
        ("same value", &NO_FINDINGS),
        ("no successor's write", &NO_FINDINGS),
        ("heartbeat", &NO_FINDINGS),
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
fn overwrite_after_reading_successors_write_is_not_flagged() {
    let mut script = run_with_lock();
    script.get(0, prefix_request("c/"));
    script.change("l/1", None, 0);
    script.put(1, "c/a", "3", 0);
    script.get(0, prefix_request("c/"));
    script.put(0, "c/a", "4", 0);
    assert_eq!(script.findings(), NO_FINDINGS);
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
        [(CallOutcome::Cancelled, &NO_FINDINGS[..]), (CallOutcome::Severed, &MISSED_CHANGE_ERROR)]
    {
        let script = run(|script| {
            script.get(0, prefix_request("c/"));
            let watch = watch_late(script);
            script.wait(15);
            script.end(watch, outcome);
            script.get(0, prefix_request("c/"));
            watch_late(script);
        });
        assert_eq!(script.findings(), expected);
    }
}

#[test]
fn check_stays_pending_just_after_a_watch_is_resumed() {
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
    for (silence, expected) in [(1, &["error[not-recovered]"][..]), (3, &NO_FINDINGS)] {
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
        (true, None, &["error[not-recovered]"][..]),
        (true, Some("other/8"), &["error[not-recovered]"]),
        (true, Some("s/8/address"), &NO_FINDINGS),
        (false, None, &NO_FINDINGS),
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
        ("c/", CallOutcome::Severed, &["error[not-recovered]"][..]),
        ("c/", CallOutcome::Cancelled, &NO_FINDINGS),
        ("l/", CallOutcome::Severed, &NO_FINDINGS),
    ] {
        let mut script = run_with_lock();
        let watch = script.watch(1, range, 0);
        script.end(watch, outcome.clone());
        assert_eq!(script.findings(), expected, "{range} {outcome:?}");
    }
}

#[test]
fn client_must_fail_over_within_fifteen_seconds() {
    for (leaves_after, expected) in [(14, &NO_FINDINGS[..]), (16, &["warning[bad-member]"])] {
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
fn retries_on_frozen_member_are_flagged_but_pings_are_not() {
    for (works_elsewhere, expected) in [(false, &["warning[bad-member]"][..]), (true, &NO_FINDINGS)]
    {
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

fn run_with_missed_change() -> Script {
    run(|script| {
        script.get(0, prefix_request("c/"));
        watch_late(script);
    })
}

#[test]
fn findings_are_ignored_by_kind_and_prefix() {
    for (ignore, passes) in
        [("missed-change:c/", true), ("missed-change:d/", false), ("exit", false)]
    {
        assert_eq!(run_with_missed_change().report(&[ignore]).passed, passes, "{ignore}");
    }
}

#[test]
fn an_incomplete_or_oversized_record_is_inconclusive() {
    let (mut gap, mut large) = (run_with_missed_change(), run_with_missed_change());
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
        assert!(report.terminal(None).contains("INCONCLUSIVE: the record "));
    }
}

#[test]
fn report_lists_skipped_checks_without_watches_or_locks() {
    let report = run(|script| script.put(0, "c/a", "2", 0)).report(&[]);
    let passed = report.checks.iter().filter(|check| check.status == Status::Passed);
    assert_eq!(Vec::from_iter(passed.map(|check| check.subject)), ["exits"]);
    assert!(report.terminal(None).contains("PASSED: no findings under 1 fault; checked exits"));
    assert!(report.terminal(None).contains("nothing to check:  missed changes (no copy opened"));
}

#[test]
fn keys_and_output_are_escaped_in_every_report_format() {
    const KEY: &str = "k/</td><script>\u{202e}\x1b]0;\n";
    let mut script = run(|script| {
        script.change(KEY, Some("\"><img src=x>"), 0);
        script.get(0, prefix_request("k/"));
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
