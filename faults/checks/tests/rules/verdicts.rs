//! Tests when a run is inconclusive, and how the reports say so.

use coracle_checks::record::EventKind;
use coracle_checks::report::{Abort, Report, Setup, Verdict, request_lines};

use crate::script::{Script, prefix_request};
use crate::scripted::{run, run_with_lock};

#[test]
fn a_skipped_fault_is_an_obstacle_if_it_applies_or_was_named() {
    for (is_ineffective, selected, expected) in [
        (false, None, Verdict::Passed),
        (true, None, Verdict::Inconclusive),
        (false, Some("pause-holder"), Verdict::Inconclusive),
    ] {
        let mut script = run(|script| script.put(0, "c/a", "2", 0));
        script.record(EventKind::StepEnded {
            skipped: Some("no <lease>".to_owned()),
            is_ineffective,
        });
        let setup = Setup { selected_faults: selected.map(str::to_owned), ..Setup::default() };
        let report = Report::new(&script.history, &setup, None, Vec::new());
        assert_eq!(report.verdict, expected);
        let error = r#"<error message="pause-holder took no effect: no &lt;lease&gt;">"#;
        assert_eq!(report.junit().contains(error), expected == Verdict::Inconclusive);
    }
}

#[test]
fn what_cannot_be_checked_is_inconclusive_and_has_a_remedy() {
    let lock_without_writes = || {
        let mut script = run_with_lock();
        script.change("l/1", None, 0);
        script
    };
    let empty_watch = || run(|script| _ = script.watch(0, "empty/", 0));
    for (report, remedy) in [
        (lock_without_writes().report(&[]), "coracle: holds l"),
        (empty_watch().report(&[]), "create one with --setup"),
        (Script::new().report(&[]), "no request at all"),
    ] {
        let printed = report.terminal(None);
        assert!(printed.lines().last().unwrap().contains(remedy), "{printed}");
        assert_eq!(report.verdict, Verdict::Inconclusive);
    }
    assert!(lock_without_writes().report(&["two-holders"]).passed);
    assert!(empty_watch().report(&["missed-change:empty/"]).passed);
}

#[test]
fn an_interrupted_run_keeps_its_findings_and_never_passes() {
    for (start_revision, expected) in [(4, Verdict::Inconclusive), (0, Verdict::Failed)] {
        let mut script = run(|script| script.get(0, prefix_request("c/")));
        script.watch(0, "c/", start_revision);
        script.wait(20);
        let report =
            Report::new(&script.history, &Setup::default(), Some(Abort::Interrupted), Vec::new());
        assert_eq!(report.verdict, expected);
        assert_eq!(report.junit().contains("<failure "), expected == Verdict::Failed);
        assert!(request_lines(&script.history).next().unwrap().contains("get c/ --prefix"));
    }
}
