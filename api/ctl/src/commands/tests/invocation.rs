//! Tests help, errors and version output when the program is invoked as `coracle ctl`.

use super::host::{RunResult, Script, run};
use crate::{Invocation, RELEASE};

fn run_as_coracle(line: &str) -> RunResult {
    run(line, Script { invocation: Invocation::Coracle, ..Script::default() })
}

#[test]
fn ctl_01_errors_mention_coracle_ctl_and_are_printed_once() {
    assert_eq!(
        run_as_coracle("foo").stderr,
        "Error: unknown command \"foo\" for \"coracle ctl\"\nRun 'coracle ctl --help' for usage.\n"
    );
    let result = run_as_coracle("lease list --bogus");
    assert_eq!((result.code, result.stdout.as_str()), (1, ""));
    assert_eq!(
        result.stderr,
        "Error: unknown flag: --bogus\nRun 'coracle ctl lease list --help' for usage.\n"
    );
}

#[test]
fn ctl_01_coracle_help_never_suggests_running_etcdctl() {
    let mut commands = vec![(String::new(), crate::outline())];
    while let Some((path, command)) = commands.pop() {
        let help = run_as_coracle(&format!("{path} --help")).stdout;
        assert!(help.contains(&format!("USAGE:\n\tcoracle ctl{path} ")), "{help}");
        assert!(!help.replace("the columns of etcdctl", "").contains("etcdctl "), "{help}");
        commands.extend(command.commands.into_iter().map(|it| (format!("{path} {}", it.name), it)));
    }
}

#[test]
fn ctl_01_version_prints_the_release_after_etcdctls_lines() {
    let etcds = run("version", Script::default()).stdout;
    assert_eq!(run_as_coracle("version").stdout, format!("{etcds}Coracle version: {RELEASE}\n"));
}
