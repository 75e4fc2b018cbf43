//! Tests what `coracle test` passes to its command, which exit code it returns, and that it leaves
//! nothing behind.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use coracle_tests::programs;
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;

use super::{coracle_test, is_cleaned_up, processes_in, stdout_on_success, utf8_lossy};

/// A script that leaves behind a read-only directory, a frozen member, and an orphan process that
/// has no environment and ignores `SIGTERM`.
const LEFTOVERS_SCRIPT: &str = r#"mkdir -p {dir}/a/b; chmod 500 {dir}/a
    coracle fault freeze member-1 --no-wait
    (env -i /bin/sh -c 'trap "" TERM; exec sleep 999' >/dev/null 2>&1 &)"#;

#[test]
fn endpoints_stdin_and_exit_code_are_passed_through() -> Result<()> {
    let directory = TempDir::new()?;
    let script = r#"read key; coracle ctl put "$key" "$0"
        coracle ctl --endpoints={hosts} get "$key"
        test {endpoints} = "$ETCD_ENDPOINTS" && coracle ctl member list | wc -l; exit 42"#;
    fs::write(directory.path().join("input"), "greeting\n")?;
    let mut command = coracle_test(directory.path(), &["--members=5", "--", "sh", "-c", script])?;
    command.arg("{{copy}} is {copy}").stdin(fs::File::open(directory.path().join("input"))?);
    let output = command.output()?;
    assert_eq!(utf8_lossy(&output.stdout), "OK\ngreeting\n{copy} is 1\n5\n", "{output:?}");
    assert_eq!((output.status.code(), &*utf8_lossy(&output.stderr)), (Some(42), ""));
    assert!(is_cleaned_up(directory.path())?);
    Ok(())
}

#[test]
fn failures_use_shell_exit_code_conventions() -> Result<()> {
    let directory = TempDir::new()?;
    for (arguments, code, error) in [
        (&["--", "sh", "-c", "kill -9 $$"][..], 137, ""),
        (&["--", "./missing"], 127, "cannot run \"./missing\""),
        (&["--", "/"], 126, "cannot run \"/\""),
        (&["--member-flag=--unheard-of", "--", "true"], 125, "not defined: -unheard-of"),
        (&["--copies=3", "--", "sh", "-c", "exit $((CORACLE_COPY / 2 * 7))"], 7, ""),
        (&["--", "coracle", "fault", "lose-response"], 0, "lose-response has not fired"),
        (&["true"], 2, "put `--` before the command"),
    ] {
        let output = coracle_test(directory.path(), &["--members=1"])?.args(arguments).output()?;
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(utf8_lossy(&output.stderr).contains(error), "{output:?}");
        assert!(is_cleaned_up(directory.path())?, "{arguments:?}");
    }
    Ok(())
}

#[test]
fn leftovers_of_a_command_are_removed_except_daemons() -> Result<()> {
    let directory = TempDir::new()?;
    let daemon = "setsid sh -c 'echo $$ >daemon; exec sleep 999' >/dev/null 2>&1 &";
    let script = format!("{LEFTOVERS_SCRIPT}\n{daemon}\nuntil test -s daemon; do sleep 0.01; done");
    let arguments = ["--members=1", "--", "sh", "-c", &script];
    stdout_on_success(coracle_test(directory.path(), &arguments)?.output()?)?;
    let daemon: u32 = fs::read_to_string(directory.path().join("daemon"))?.trim().parse()?;
    let left = processes_in(directory.path());
    kill_process(Pid::from_raw(daemon as i32).context("no ID")?, Signal::KILL)?;
    assert_eq!(left, [daemon]);
    assert_eq!(fs::read_dir(directory.path().join("tmp"))?.count(), 0);
    Ok(())
}

#[test]
fn signal_to_launcher_group_or_supervisor_cleans_up_everything() -> Result<()> {
    enum Target {
        Launcher,
        Group,
        Supervisor,
    }
    let run = |(faults, target, signal, code): (&[&str], Target, Signal, Option<i32>)| {
        let directory = TempDir::new()?;
        let script = format!("{LEFTOVERS_SCRIPT}\necho $PPID >supervisor; sleep 999");
        let mut command = coracle_test(directory.path(), &["--members=1"])?;
        command.args(faults).args(["--", "sh", "-c", &script]).stdout(Stdio::null());
        let mut running = ChildGuard(command.process_group(0).spawn()?);
        let supervisor = eventually("the command's start", || {
            let id = fs::read_to_string(directory.path().join("supervisor")).unwrap_or_default();
            Ok(id.trim().parse().ok().and_then(Pid::from_raw))
        })?;
        match target {
            Target::Launcher => kill_process(Pid::from_child(&running.0), signal)?,
            Target::Group => kill_process_group(Pid::from_child(&running.0), signal)?,
            Target::Supervisor => kill_process(supervisor, signal)?,
        }
        assert_eq!(running.0.wait()?.code(), code);
        eventually("the cleanup", || is_cleaned_up(directory.path()))
    };
    let cases = [
        (&[][..], Target::Launcher, Signal::KILL, None),
        (&[], Target::Launcher, Signal::TERM, Some(143)),
        (&[], Target::Group, Signal::KILL, None),
        (&[], Target::Supervisor, Signal::KILL, Some(125)),
        (&["--faults"], Target::Launcher, Signal::KILL, None),
        (&["--faults"], Target::Group, Signal::TERM, Some(143)),
    ];
    std::thread::scope(|scope| {
        let runs = cases.map(|case| scope.spawn(move || run(case)));
        runs.into_iter().try_for_each(|run| run.join().expect("no panic"))
    })
}

#[test]
fn cluster_description_is_printed_even_if_stdin_is_closed() -> Result<()> {
    let directory = TempDir::new()?;
    let mut command = coracle_test(directory.path(), &["--members=1"])?;
    let printed = stdout_on_success(command.stdin(Stdio::null()).output()?)?;
    assert!(printed.starts_with('{') && printed.lines().count() == 1, "{printed}");
    assert!(is_cleaned_up(directory.path())?);
    Ok(())
}

#[test]
fn command_inherits_the_fd_limit_and_ignored_signals() -> Result<()> {
    let directory = TempDir::new()?;
    let script = r#"ulimit -Sn 500; trap "" HUP
        "$0" test --members=1 -- sh -c 'ulimit -Sn; kill -HUP 0 $PPID; coracle ctl put a 1'"#;
    let mut command = Command::new("sh");
    command.args(["-c", script]).arg(programs::coracle()?).env("TMPDIR", directory.path());
    assert_eq!(stdout_on_success(command.process_group(0).output()?)?, "500\nOK\n");
    Ok(())
}

#[test]
fn a_nested_run_uses_a_subdirectory_of_the_outer_run() -> Result<()> {
    let directory = TempDir::new()?;
    let script = r#"echo {dir}; coracle test --members=1 -- printenv CORACLE_COPY_DIR"#;
    let mut command = coracle_test(directory.path(), &["--members=1", "--", "sh", "-c", script])?;
    let printed = stdout_on_success(command.output()?)?;
    let (outer, inner) = printed.split_once('\n').context("one line")?;
    assert!(inner.starts_with(&format!("{outer}/")), "{printed}");
    Ok(())
}

#[test]
fn twenty_parallel_runs_have_their_own_clusters() -> Result<()> {
    let directory = TempDir::new()?;
    let script = "coracle ctl put run-$0 v && coracle ctl get run- --prefix --keys-only";
    let start = |number: usize| {
        let mut command = coracle_test(directory.path(), &["--", "sh", "-c", script])?;
        Ok(command.arg(number.to_string()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
    };
    for (number, run) in (0..20).map(start).collect::<Result<Vec<_>>>()?.into_iter().enumerate() {
        assert_eq!(stdout_on_success(run.wait_with_output()?)?, format!("OK\nrun-{number}\n\n"));
    }
    assert!(is_cleaned_up(directory.path())?);
    Ok(())
}
