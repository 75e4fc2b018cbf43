//! Runs other programs and prints their command lines, and records the durations of steps.

use std::env;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::paths;

/// A cargo command at the repository's root, with the toolchain that runs this program.
pub(crate) fn cargo() -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(paths::root());
    command
}

/// A cargo command in `source`, another version of the workspace, that writes only to `target`. In
/// a shared build directory, Cargo would reuse the crates of one version for the other.
pub(crate) fn cargo_in_copy(source: &Path, target: &Path) -> Command {
    let mut command = cargo();
    command.current_dir(source).env("CARGO_TARGET_DIR", target);
    command.env("CARGO_BUILD_BUILD_DIR", target);
    command
}

/// Prints the command and runs it with this program's output; fails unless it succeeds.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    println!("    $ {}", command_line(command));
    let status = command.status().map_err(|error| spawn_error(command, error))?;
    check_status(command, status)
}

/// Runs the command and returns its stdout. On failure, the error includes stderr and stdout.
pub(crate) fn capture(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|error| spawn_error(command, error))?;
    let stdout = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        bail!("`{}` ended with {}: {stderr} {stdout}", command_line(command), output.status);
    }
    Ok(stdout)
}

/// Like [`run`], but kills the command after `timeout`.
pub(crate) fn run_with_timeout(command: &mut Command, timeout: Duration) -> Result<()> {
    println!("    $ {}", command_line(command));
    let mut child =
        command.stdin(Stdio::null()).spawn().map_err(|error| spawn_error(command, error))?;
    wait_or_kill(command, &mut child, timeout)
}

fn wait_or_kill(command: &Command, child: &mut Child, timeout: Duration) -> Result<()> {
    match wait_timeout(child, timeout)? {
        Some(status) => check_status(command, status),
        None => {
            kill_descendants(&child.id().to_string());
            child.kill().context("a program that hangs cannot be ended")?;
            child.wait()?;
            bail!("`{}` had not finished after {} s", command_line(command), timeout.as_secs())
        }
    }
}

/// Kills a process's descendants, such as members and browsers. They do not get their own process
/// group, because Ctrl-C would then not reach them.
fn kill_descendants(process: &str) {
    // `pgrep` fails if there are no children, and `kill` if one has exited in the meantime.
    for child in capture(Command::new("pgrep").args(["-P", process])).unwrap_or_default().lines() {
        kill_descendants(child);
        _ = capture(Command::new("kill").args(["-KILL", child]));
    }
}

/// Waits up to `timeout` for the child to exit; returns `None` if it is still running.
pub(crate) fn wait_timeout(child: &mut Child, timeout: Duration) -> Result<Option<ExitStatus>> {
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if start.elapsed() >= timeout {
            return Ok(None);
        }
        // Poll often at first, because most tests finish within milliseconds.
        thread::sleep(
            (start.elapsed() / 4).clamp(Duration::from_millis(1), Duration::from_millis(50)),
        );
    }
}

/// Returns a channel that receives each SIGINT, SIGTERM and SIGHUP.
pub(crate) fn watch_signals() -> Result<Receiver<i32>> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP]).context("cannot catch signals")?;
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || signals.forever().try_for_each(|signal| sender.send(signal)));
    Ok(receiver)
}

/// A child process whose output goes to a log file. Dropping it kills it and its descendants.
pub(crate) struct BackgroundProcess {
    command: Command,
    child: Child,
    log: PathBuf,
}

impl BackgroundProcess {
    pub(crate) fn start(mut command: Command, log: &Path) -> Result<BackgroundProcess> {
        let output = File::create(log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = command.spawn().map_err(|error| spawn_error(&command, error))?;
        Ok(BackgroundProcess { command, child, log: log.to_owned() })
    }

    /// Waits for the process to exit, and kills it after `timeout`.
    pub(crate) fn wait_or_kill(mut self, timeout: Duration) -> Result<()> {
        wait_or_kill(&self.command, &mut self.child, timeout)
    }

    /// Waits for the process to exit, and prints its output if it failed.
    pub(crate) fn wait(mut self) -> Result<()> {
        let status = self.child.wait()?;
        if !status.success() {
            println!("{}", fs::read_to_string(&self.log)?);
        }
        check_status(&self.command, status)
    }
}

impl Drop for BackgroundProcess {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            // Send SIGSTOP first, so that the process cannot spawn a child that `kill_descendants`
            // would miss.
            let process = self.child.id().to_string();
            _ = capture(Command::new("kill").args(["-STOP", &process]));
            kill_descendants(&process);
            _ = self.child.kill();
            _ = self.child.wait();
        }
    }
}

/// Runs `work` while `command` runs in the background at the lowest CPU priority. The command is
/// killed when `work` returns, because it would starve on a busy machine. It must therefore be
/// resumable, like a Cargo build, and the caller runs it again to get its result and its errors.
pub(crate) fn with_background_job<T>(command: &Command, log: &Path, work: impl FnOnce() -> T) -> T {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
    nice.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    nice.current_dir(command.get_current_dir().unwrap_or(Path::new(".")));
    let _background = BackgroundProcess::start(nice, log);
    work()
}

fn check_status(command: &Command, status: ExitStatus) -> Result<()> {
    ensure!(status.success(), "`{}` ended with {status}", command_line(command));
    Ok(())
}

fn spawn_error(command: &Command, error: std::io::Error) -> anyhow::Error {
    if error.kind() == ErrorKind::NotFound {
        anyhow!("the program `{}` is not installed", command.get_program().to_string_lossy())
    } else {
        anyhow!("`{}` does not start: {error}", command_line(command))
    }
}

/// The command line as typed at the repository's root.
fn command_line(command: &Command) -> String {
    let program = command.get_program();
    let is_cargo = env::var_os("CARGO").is_some_and(|cargo| cargo == program);
    let name = if is_cargo { "cargo".to_owned() } else { paths::display(program.as_ref()) };
    let arguments = command.get_args().map(|argument| paths::display(argument.as_ref()));
    [name].into_iter().chain(arguments).collect::<Vec<_>>().join(" ")
}

/// The steps of a command in order, each with its duration.
#[derive(Default)]
pub(crate) struct Steps {
    durations: Vec<(String, Duration)>,
}

impl Steps {
    /// Prints the step's name, runs it and records its duration. An error names the step.
    pub(crate) fn step<T>(
        &mut self,
        name: &str,
        purpose: &str,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        println!("\n==> {name}: {purpose}");
        let start = Instant::now();
        let result = work();
        self.durations.push((name.to_owned(), start.elapsed()));
        result.with_context(|| format!("step `{name}` failed"))
    }

    /// Prints the summary.
    pub(crate) fn print(&self) {
        println!("\nSteps:");
        let total: Duration = self.durations.iter().map(|(_, duration)| *duration).sum();
        for (name, duration) in &self.durations {
            println!("  {:>7.1} s  {name}", duration.as_secs_f64());
        }
        println!("  {:>7.1} s  in all", total.as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn a_hung_program_is_killed() {
        let error =
            run_with_timeout(Command::new("sleep").arg("100000"), Duration::from_millis(50));
        assert!(error.unwrap_err().to_string().contains("had not finished"));
    }

    #[test]
    fn wait_reports_the_failure_of_a_background_process() {
        let directory = env::temp_dir().join(format!("coracle-xtask-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let log = directory.join("log");
        let start = |program| BackgroundProcess::start(Command::new(program), &log).unwrap();
        start("true").wait().unwrap();
        assert!(start("false").wait().unwrap_err().to_string().starts_with("`false` ended"));
        // Dropping it must kill the process; otherwise this test would block for 1000 s.
        let mut sleep = Command::new("sleep");
        sleep.arg("1000");
        drop(BackgroundProcess::start(sleep, &log).unwrap());
        fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn a_background_job_has_low_priority_and_is_killed_with_its_children() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        capture(Command::new("mkfifo").arg(&pipe)).unwrap();
        let mut command = Command::new("sh");
        command.current_dir(directory.path()).env("PIPE", "pipe");
        command.args(["-c", "(nice; exec sleep 100000) > $PIPE; exit"]);
        let mut lines = with_background_job(&command, &directory.path().join("log"), || {
            let mut lines = BufReader::new(File::open(&pipe).unwrap()).lines();
            assert_eq!(lines.next().unwrap().unwrap(), "19");
            lines
        });
        assert!(lines.next().is_none(), "the pipe closes when `sleep` exits");
    }

    #[test]
    fn the_error_names_a_missing_program() {
        let error = run(&mut Command::new("no-such-program")).unwrap_err();
        assert_eq!(error.to_string(), "the program `no-such-program` is not installed");
    }

    #[test]
    fn the_error_names_the_failed_step() {
        let mut steps = Steps::default();
        let error = steps.step("lint", "because", || run(&mut Command::new("false"))).unwrap_err();
        assert_eq!(error.to_string(), "step `lint` failed");
        assert_eq!(steps.durations.len(), 1);
    }
}
