//! Called as `coracle ctl`, the commands use that name.

use super::host::{RunResult, Script, run};
use crate::{Invocation, RELEASE};

fn coracle(line: &str) -> RunResult {
    run(line, Script { invocation: Invocation::Coracle, ..Script::default() })
}

#[test]
fn ctl_01_coracle_names_itself_and_prints_an_error_once() {
    assert_eq!(
        coracle("foo").stderr,
        "Error: unknown command \"foo\" for \"coracle ctl\"\nRun 'coracle ctl --help' for usage.\n"
    );
    let result = coracle("lease list --bogus");
    assert_eq!((result.code, result.stdout.as_str()), (1, ""));
    assert_eq!(
        result.stderr,
        "Error: unknown flag: --bogus\nRun 'coracle ctl lease list --help' for usage.\n"
    );
}

#[test]
fn ctl_01_no_help_of_coracle_tells_the_user_to_run_etcdctl() {
    let mut commands = vec![(String::new(), crate::outline())];
    while let Some((path, command)) = commands.pop() {
        let help = coracle(&format!("{path} --help")).stdout;
        assert!(help.contains(&format!("USAGE:\n\tcoracle ctl{path} ")), "{help}");
        assert!(!help.replace("the columns of etcdctl", "").contains("etcdctl "), "{help}");
        commands.extend(command.commands.into_iter().map(|it| (format!("{path} {}", it.name), it)));
    }
}

#[test]
fn ctl_01_version_prints_the_release_after_etcdctls_lines() {
    let etcds = run("version", Script::default()).stdout;
    assert_eq!(coracle("version").stdout, format!("{etcds}Coracle version: {RELEASE}\n"));
}

#[test]
fn ctl_01_only_coracle_warns_of_ignored_arguments() {
    for line in ["put k two words", "get a b words"] {
        let (result, etcds) = (coracle(line), run(line, Script::default()));
        assert!(
            result.stderr.starts_with("Warning: the arguments from \"words\" on"),
            "{result:?}"
        );
        assert_eq!((result.code, result.log, etcds.stderr), (0, etcds.log, String::new()));
    }
}
