//! Runs the rules on recordings of real programs. `tests/clients/findings` contains the programs
//! and writes the recordings.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

use coracle_checks::history::History;
use coracle_checks::report::{Report, Setup, Status};
use coracle_checks::rules::{FindingKind, Severity};
use flate2::read::GzDecoder;

const RECORDINGS_DIR: &str = "tests/recorded";

fn load_history(path: &Path) -> History {
    let mut history = History::default();
    for line in BufReader::new(GzDecoder::new(File::open(path).unwrap())).lines() {
        history.apply(serde_json::from_str(&line.unwrap()).unwrap());
    }
    history
}

struct Program {
    name: String,
    kind: FindingKind,
    history: History,
}

/// Loads the recordings whose file names end in `suffix`. A name begins with the kind of finding.
fn load_programs(suffix: &str) -> Vec<Program> {
    let programs = fs::read_dir(RECORDINGS_DIR).unwrap().flatten().filter_map(|entry| {
        let name = entry.file_name().to_str()?.strip_suffix(suffix)?.to_owned();
        let kind = FindingKind::ALL.into_iter().find(|kind| name.starts_with(kind.name())).unwrap();
        Some(Program { name, kind, history: load_history(&entry.path()) })
    });
    let programs = Vec::from_iter(programs);
    let recorded = |kind: &FindingKind| {
        !matches!(
            kind,
            FindingKind::NoHolder
                | FindingKind::Check
                | FindingKind::StaleRead
                | FindingKind::LockLease
        )
    };
    for kind in FindingKind::ALL.into_iter().filter(recorded) {
        assert!(programs.iter().any(|it| it.kind == kind), "{kind:?}");
    }
    programs
}

fn report(history: &History, is_strict: bool, ignores: &[&str]) -> Report {
    let ignores = ignores.iter().map(|text| text.parse().unwrap()).collect();
    let setup = Setup { copies: 3, members: 3, is_strict, ignores, ..Setup::default() };
    Report::new(history, &setup, None, Vec::new())
}

#[test]
fn buggy_programs_are_flagged_and_warnings_fail_only_if_strict() {
    for Program { name, kind, history } in load_programs("-wrong.jsonl.gz") {
        let lenient = report(&history, false, &[]);
        let printed = format!("{name}\n{}", lenient.terminal(None));
        let is_error =
            kind != FindingKind::BadMember || lenient.findings[0].severity == Severity::Error;
        let severity = if is_error { Severity::Error } else { Severity::Warning };
        let found = lenient.findings.iter().find(|it| (it.kind, it.severity) == (kind, severity));
        let has_proof = found.expect(&printed).evidence.iter().any(|row| row.is_proof);
        assert!(has_proof || kind == FindingKind::Exit, "{printed}");
        assert_eq!(lenient.passed, !is_error, "{printed}");
        assert!(!report(&history, true, &[]).passed, "{printed}");
        let ignored = report(&history, true, &[kind.name()]);
        assert!(ignored.findings.iter().all(|it| it.kind != kind), "{printed}");
        assert!(ignored.checks.iter().any(|it| (it.kind, it.status) == (kind, Status::Ignored)));
    }
}

#[test]
fn fixed_programs_pass_without_findings() {
    for Program { name, kind, history } in load_programs("-right.jsonl.gz") {
        let report = report(&history, true, &[]);
        let is_checked =
            report.checks.iter().any(|it| (it.kind, it.status) == (kind, Status::Passed));
        assert!(report.passed && is_checked, "{name}\n{}", report.terminal(None));
    }
}

/// Patroni's leader writes `status` without a guard, and lists all keys after it reconnects.
/// vip-manager watches again after a compaction without reading its key.
#[test]
fn real_applications_produce_the_expected_findings() {
    for (name, expected) in [
        ("patroni-4.1.5", (FindingKind::UnguardedWrite, Severity::Error)),
        ("vip-manager-3.0.0", (FindingKind::MissedChange, Severity::Error)),
    ] {
        let report =
            report(&load_history(format!("{RECORDINGS_DIR}/{name}.jsonl.gz").as_ref()), false, &[]);
        let found = Vec::from_iter(report.findings.iter().map(|it| (it.kind, it.severity)));
        assert_eq!(found, [expected], "{}", report.terminal(None));
    }
}
