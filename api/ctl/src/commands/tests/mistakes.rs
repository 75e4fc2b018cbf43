//! No argument is silently dropped or reinterpreted.

use std::time::Duration;

use coracle_api::etcdserverpb::RangeResponse;

use super::error;
use super::host::{RunResult, Script, run, stdin_from};
use crate::Invocation;

fn run_as(invocation: Invocation, line: &str, input: &str) -> RunResult {
    let interrupt_at = Some(Duration::from_secs(10));
    run(line, Script { invocation, stdin: stdin_from(input), interrupt_at, ..Script::default() })
}

fn assert_rejected(result: &RunResult, fix: &str) {
    assert!(result.stderr.starts_with("Error: ") && result.stderr.contains(fix), "{result:?}");
    assert!(result.code == 128 && result.log.is_empty(), "{result:?}");
}

#[test]
fn ctl_01_arguments_that_would_write_something_else_are_rejected_under_both_names() {
    for (line, input, fix) in [
        ("put k two words", "", "\"words\"; quote a key or value"),
        ("role grant-permission r read a b c", "", "\"c\"; give one key"),
        ("role revoke-permission r a b c", "", "\"c\"; give one key"),
        ("role grant-permission r read '' z", "", "write \"\" --prefix"),
        ("role revoke-permission r '' z", "", "write \"\" --prefix"),
        ("user add u --no-password --new-user-password=p", "", "only one of them"),
        ("user passwd u --interactive=false", "two words\n", "only the first word"),
        ("del a --all", "", "omit it or the key"),
        #[cfg(feature = "native")]
        ("check perf --prefix=", "", "give a prefix"),
    ] {
        for invocation in [Invocation::Coracle, Invocation::Etcd] {
            assert_rejected(&run_as(invocation, line, input), fix);
        }
    }
}

#[test]
fn ctl_01_coracle_rejects_ineffective_arguments_and_etcdctl_warns() {
    for (line, input, fix) in [
        ("get a b c", "", "\"c\"; give one key"),
        ("get a ''", "", "omit it for one key"),
        ("get a --rev=-1", "", "--rev is negative"),
        ("get a --keys-only --print-value-only", "", "only one of them"),
        ("get a --password=p", "", "without --user"),
        ("get a --endpoints=a:1 --discovery-srv=x.org", "", "only one of them"),
        ("del a --range", "", "del --range KEY END"),
        ("del a ''", "", "omit it for one key"),
        ("del a z", "", "--range"),
        ("del '' --prefix", "", "--all"),
        ("del '' --from-key", "", "--all"),
        ("txn", "\ndel a z\n\n\n", "--range"),
        ("txn", "\n\ndel --prefix ''\n\n", "--all"),
        ("txn", "\nget a --print-value-only\n\n\n", "no effect in a transaction"),
        ("watch a b c", "", "write -- before a command"),
        ("watch -i a", "watch a\n", "type `watch KEY`"),
        ("watch -i --prefix", "watch a\n", "type it in each"),
        ("defrag node1:2379", "", "--endpoints"),
        ("endpoint status node1:2379", "", "--endpoints"),
        ("member list learners", "", "it takes none"),
        ("lease list 1f", "", "it takes none"),
        ("lock job curl --user=a:b", "", "NAME -- COMMAND"),
        ("lock job git checkout -- main", "", "NAME -- COMMAND"),
        ("lock job --", "", "no command follows"),
        ("del --range c a", "", "its start before its end"),
        ("lease grant 0", "", "give a positive number"),
        ("lease grant -- -5", "", "give a positive number"),
        ("user add u:p --no-password", "", "user add [flags] -- NAME"),
        ("user add u:p --new-user-password=q", "", "user add [flags] -- NAME"),
        ("user add u:p --new-user-password=", "", "give a password"),
        ("lock ''", "", "give a name"),
        ("lock job --ttl=0", "", "give a positive number"),
    ] {
        assert_rejected(&run_as(Invocation::Coracle, line, input), fix);
        let result = run_as(Invocation::Etcd, line, input);
        assert!(
            result.stderr.starts_with("Warning: ") && result.stderr.contains(fix),
            "{result:?}"
        );
        assert!(!result.log.is_empty(), "{result:?}");
    }
    let grant = run_as(Invocation::Coracle, "role grant-permission r read ''", "");
    assert_rejected(&grant, "write \"\" --prefix");
}

#[test]
fn ctl_01_a_user_name_may_contain_a_colon_after_two_dashes() {
    for flag in ["--no-password", "--new-user-password=p"] {
        let warned = run_as(Invocation::Etcd, &format!("user add system:node {flag}"), "");
        assert!(warned.log[0].contains("name: \"system:node\""), "{warned:?}");
        for invocation in [Invocation::Coracle, Invocation::Etcd] {
            let result = run_as(invocation, &format!("user add {flag} -- system:node"), "");
            assert_eq!((&result.log, &*result.stderr), (&warned.log, ""));
        }
    }
}

#[test]
fn ctl_01_a_misspelt_subcommand_fails() {
    let result = run_as(Invocation::Coracle, "member remvoe 1f", "");
    assert!(result.code == 1 && result.stderr.contains("Did you mean this?\n\tremove\n"));
    let result = run_as(Invocation::Etcd, "member remvoe 1f", "");
    assert_eq!((result.code, &*result.stderr), (0, "Warning: unknown command \"remvoe\"\n"));
}

#[test]
fn ctl_06_an_interactive_watch_skips_a_line_that_it_would_misread() {
    let result = run_as(Invocation::Coracle, "watch -i", "watch a b c\nwatch \"a b\nprogress a\n");
    assert_eq!(result.stderr.matches("Invalid command").count(), 3, "{result:?}");
    assert!(result.log.is_empty(), "{result:?}");
}

#[test]
fn ctl_05_etcdctl_pauses_before_a_range_deletion_that_no_flag_confirms() {
    for (line, confirmed) in [("del a z", "del a z --range"), ("del '' --prefix", "del --all")] {
        let result = run_as(Invocation::Etcd, line, "");
        assert_eq!((result.code, result.elapsed), (0, Duration::from_secs(2)));
        for invocation in [Invocation::Coracle, Invocation::Etcd] {
            let at_once = run_as(invocation, confirmed, "");
            assert_eq!((&at_once.log, &*at_once.stderr), (&result.log, ""));
            assert!(at_once.elapsed.is_zero());
        }
    }
    let script = Script { interrupt_at: Some(Duration::from_secs(1)), ..Script::default() };
    let result = run("del a z", script);
    assert_eq!(
        result.stderr,
        "Warning: Keys between \"a\" and \"z\" will be deleted. Please interrupt the command \
         within next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.\n"
    );
    assert!(result.code == 130 && result.log.is_empty(), "{result:?}");
}

#[test]
fn ctl_05_etcdctl_does_not_take_existing_keys_of_two_directories_as_a_range() {
    let full = || {
        let range = RangeResponse { kvs: vec![Default::default()], ..Default::default() };
        Script { range, ..Script::default() }
    };
    let deletes = |line, script| run(line, script).log.iter().any(|it| it.starts_with("Delete"));
    assert!(!deletes("del app/old tmp/old", full()));
    assert!(deletes("del app/old tmp/old --range", full()));
    assert!(deletes("del app/1 app/5", full()));
    assert!(deletes("del app/ app0", Script::default()));
    let errors = vec![("RangeRequest", error(7, "etcdserver: permission denied"))];
    assert!(deletes("del app/ app0", Script { errors, ..full() }));
}
