//! Tests that the command of `coracle test` receives each signal once, whether it was sent to the
//! launcher or to the launcher's process group.

use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result};
use coracle_tests::programs;
use coracle_tests::subprocess::{ChildGuard, restore_keyboard_signals};
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;

use super::{coracle_test, processes_in};

/// Appends one byte to `terms` for each `SIGTERM`, and runs until another signal kills it.
const SCRIPT: &str = "trap 'echo >>terms' TERM; : >terms; while :; do sleep 0.05 & wait; done";
/// Longer than the launcher waits for the rest of its group to be signalled before it forwards a
/// signal. If a busy machine needs longer, a test may miss a bug, but does not fail.
const FORWARDING_DELAY: Duration = Duration::from_millis(500);

/// A `coracle test` that runs [`SCRIPT`]. The launcher leads its process group.
struct Run {
    running: ChildGuard,
    launcher: Pid,
    directory: TempDir,
}

impl Run {
    fn start() -> Result<Run> {
        Run::start_with_wrapper(&[])
    }

    fn start_with_wrapper(wrapper: &[&str]) -> Result<Run> {
        let directory = TempDir::new()?;
        let mut command = coracle_test(directory.path(), &["--members=1", "--"])?;
        command.args(wrapper).args(["sh", "-c", SCRIPT]);
        let running = ChildGuard(restore_keyboard_signals(&mut command).process_group(0).spawn()?);
        let run = Run { launcher: Pid::from_child(&running.0), running, directory };
        run.wait_for_sigterms(0)?;
        eventually("the command's start", || {
            let mut runs = fs::read_dir(run.directory.path().join("tmp"))?.flatten();
            Ok(runs.any(|run| fs::read(run.path().join("started")).is_ok_and(|it| !it.is_empty())))
        })?;
        Ok(run)
    }

    fn sigterms(&self) -> Option<usize> {
        fs::read(self.directory.path().join("terms")).ok().map(|terms| terms.len())
    }

    fn wait_for_sigterms(&self, count: usize) -> Result<()> {
        eventually("a signal", || Ok(self.sigterms() >= Some(count)))
    }

    fn sentinel(&self) -> Result<Pid> {
        let is_sentinel = |id: &u32| {
            fs::read(format!("/proc/{id}/cmdline")).is_ok_and(|it| it.ends_with(b"test-witness\0"))
        };
        let id = processes_in(self.directory.path()).into_iter().find(is_sentinel);
        id.and_then(|id| Pid::from_raw(id as i32)).context("no sentinel is running")
    }

    /// Checks that the launcher is killed by `SIGINT`, and returns the command's `SIGTERM` count.
    fn wait_for_interrupt(mut self) -> Result<Option<usize>> {
        let status = eventually("the launcher's exit", || Ok(self.running.0.try_wait()?))?;
        assert_eq!(status.signal(), Some(Signal::INT.as_raw()), "{status}");
        Ok(self.sigterms())
    }
}

/// Stops a process, to simulate that a busy machine does not schedule it.
fn pause(process: Pid) -> Result<()> {
    kill_process(process, Signal::STOP)?;
    let stat = format!("/proc/{}/stat", process.as_raw_pid());
    eventually("the process to stop", || Ok(fs::read_to_string(&stat)?.contains(") T ")))
}

#[test]
fn sigterm_is_forwarded_once_and_sigint_kills_the_launcher() -> Result<()> {
    let run = Run::start()?;
    kill_process(run.launcher, Signal::TERM)?;
    run.wait_for_sigterms(1)?;
    kill_process_group(run.launcher, Signal::TERM)?;
    run.wait_for_sigterms(2)?;
    kill_process(run.launcher, Signal::INT)?;
    assert_eq!(run.wait_for_interrupt()?, Some(2));
    Ok(())
}

#[test]
fn a_slow_launcher_tells_a_group_signal_from_a_later_direct_one() -> Result<()> {
    let run = Run::start()?;
    pause(run.launcher)?;
    kill_process_group(run.launcher, Signal::TERM)?;
    run.wait_for_sigterms(1)?;
    kill_process(run.launcher, Signal::INT)?;
    kill_process(run.launcher, Signal::CONT)?;
    assert_eq!(run.wait_for_interrupt()?, Some(1));
    Ok(())
}

#[test]
fn a_slow_sentinel_neither_repeats_nor_drops_a_signal() -> Result<()> {
    let run = Run::start()?;
    let sentinel = run.sentinel()?;
    pause(sentinel)?;
    kill_process_group(run.launcher, Signal::TERM)?;
    run.wait_for_sigterms(1)?;
    thread::sleep(FORWARDING_DELAY);
    kill_process(sentinel, Signal::CONT)?;
    kill_process(run.launcher, Signal::INT)?;
    assert_eq!(run.wait_for_interrupt()?, Some(1));
    Ok(())
}

/// This is the order in which `timeout` sends its signals.
#[test]
fn a_signal_to_the_launcher_and_then_its_group_arrives_once() -> Result<()> {
    let run = Run::start()?;
    let sentinel = run.sentinel()?;
    // The launcher waits for the sentinel's reply, and so cannot forward the first signal early.
    pause(sentinel)?;
    kill_process(run.launcher, Signal::TERM)?;
    thread::sleep(Duration::from_millis(100));
    kill_process_group(run.launcher, Signal::TERM)?;
    run.wait_for_sigterms(1)?;
    kill_process(sentinel, Signal::CONT)?;
    thread::sleep(FORWARDING_DELAY);
    kill_process(run.launcher, Signal::INT)?;
    assert_eq!(run.wait_for_interrupt()?, Some(1));
    Ok(())
}

#[test]
fn a_group_signal_reaches_a_command_that_has_left_the_group() -> Result<()> {
    let run = Run::start_with_wrapper(&["timeout", "999"])?;
    kill_process_group(run.launcher, Signal::INT)?;
    assert_eq!(run.wait_for_interrupt()?, Some(0));
    Ok(())
}

#[test]
fn signals_are_forwarded_if_the_sentinel_is_killed_or_stays_stopped() -> Result<()> {
    for signal in [Signal::KILL, Signal::STOP] {
        let run = Run::start()?;
        kill_process(run.sentinel()?, signal)?;
        kill_process(run.launcher, Signal::TERM)?;
        run.wait_for_sigterms(1)?;
        kill_process(run.launcher, Signal::INT)?;
        assert_eq!(run.wait_for_interrupt()?, Some(1), "{signal:?}");
    }
    Ok(())
}

#[test]
fn ctrl_z_does_not_stop_a_command_that_no_shell_could_resume() -> Result<()> {
    let directory = TempDir::new()?;
    // `setsid` makes the process group an orphan, for which the kernel discards `SIGTSTP`.
    let inner = "while [ $(ps -o sid= -p $PPID) = $(ps -o sid= -p $$) ]; do sleep 0.1; done
        kill -TSTP 0; touch alive";
    let script = r#"exec setsid -w "$0" test --members=1 -- sh -c "$1""#;
    let mut command = Command::new("sh");
    command.args(["-c", script]).arg(fs::canonicalize(programs::coracle()?)?).arg(inner);
    let mut running = ChildGuard(command.current_dir(directory.path()).spawn()?);
    eventually("the command's end", || Ok(directory.path().join("alive").exists()))?;
    assert!(running.0.wait()?.success());
    Ok(())
}
