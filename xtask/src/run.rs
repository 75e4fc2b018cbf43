//! Runs other programs and prints their command lines, and records the durations of steps.

use std::env;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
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
    println!("    $ {}", line(command));
    let status = command.status().map_err(|error| cannot_start(command, error))?;
    finished(command, status)
}

/// Runs the command and returns its output; an error contains the command's error output.
pub(crate) fn capture(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|error| cannot_start(command, error))?;
    let stdout = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        bail!("`{}` ended with {}: {stderr} {stdout}", line(command), output.status);
    }
    Ok(stdout)
}

/// Like [`run`], but ends the command after `limit`.
pub(crate) fn run_within(command: &mut Command, limit: Duration) -> Result<()> {
    println!("    $ {}", line(command));
    let mut child =
        command.stdin(Stdio::null()).spawn().map_err(|error| cannot_start(command, error))?;
    finish_within(command, &mut child, limit)
}

fn finish_within(command: &Command, child: &mut Child, limit: Duration) -> Result<()> {
    match wait_within(child, limit)? {
        Some(status) => finished(command, status),
        None => {
            kill_descendants(&child.id().to_string());
            child.kill().context("a program that hangs cannot be ended")?;
            child.wait()?;
            bail!("`{}` had not finished after {} s", line(command), limit.as_secs())
        }
    }
}

/// Kills the members and browsers that a process has started. They are not in a process group of
/// their own, because Ctrl-C would not reach them there.
fn kill_descendants(process: &str) {
    // `pgrep` fails if there are none, and `kill` if one has ended meanwhile.
    for child in capture(Command::new("pgrep").args(["-P", process])).unwrap_or_default().lines() {
        kill_descendants(child);
        _ = capture(Command::new("kill").args(["-KILL", child]));
    }
}

/// Waits for the child, at most `limit`; returns `None` if it still runs.
pub(crate) fn wait_within(child: &mut Child, limit: Duration) -> Result<Option<ExitStatus>> {
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if start.elapsed() >= limit {
            return Ok(None);
        }
        // Most tests end within milliseconds.
        thread::sleep(
            (start.elapsed() / 4).clamp(Duration::from_millis(1), Duration::from_millis(50)),
        );
    }
}

/// Returns a channel that receives a message for each signal that asks the program to end.
pub(crate) fn watch_signals() -> Result<Receiver<i32>> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP]).context("cannot catch signals")?;
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for signal in signals.forever() {
            if sender.send(signal).is_err() {
                return;
            }
        }
    });
    Ok(receiver)
}

/// A command that runs beside others, and writes its output into a file.
pub(crate) struct Beside {
    command: Command,
    child: Child,
    log: PathBuf,
}

impl Beside {
    pub(crate) fn start(mut command: Command, log: &Path) -> Result<Beside> {
        let output = File::create(log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = command.spawn().map_err(|error| cannot_start(&command, error))?;
        Ok(Beside { command, child, log: log.to_owned() })
    }

    /// Waits until it ends, and ends it after `limit`.
    pub(crate) fn finish_within(mut self, limit: Duration) -> Result<()> {
        finish_within(&self.command, &mut self.child, limit)
    }

    /// Waits until it ends. Prints its output if it fails.
    pub(crate) fn finish(mut self) -> Result<()> {
        let status = self.child.wait()?;
        if !status.success() {
            println!("{}", fs::read_to_string(&self.log)?);
        }
        finished(&self.command, status)
    }
}

impl Drop for Beside {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            // While it is stopped, it cannot start a process that the search would miss.
            let process = self.child.id().to_string();
            _ = capture(Command::new("kill").args(["-STOP", &process]));
            kill_descendants(&process);
            _ = self.child.kill();
            _ = self.child.wait();
        }
    }
}

/// Runs `work`, and meanwhile `command` with the CPU time that `work` leaves idle. The command is
/// killed when `work` returns, because on a busy machine it would starve. It must therefore be
/// resumable, like a Cargo build, and the caller runs it again for its result and its errors.
pub(crate) fn with_idle_time<T>(command: &Command, log: &Path, work: impl FnOnce() -> T) -> T {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
    nice.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    nice.current_dir(command.get_current_dir().unwrap_or(Path::new(".")));
    let _background = Beside::start(nice, log);
    work()
}

fn finished(command: &Command, status: ExitStatus) -> Result<()> {
    if !status.success() {
        bail!("`{}` ended with {status}", line(command));
    }
    Ok(())
}

fn cannot_start(command: &Command, error: std::io::Error) -> anyhow::Error {
    if error.kind() == ErrorKind::NotFound {
        anyhow!("the program `{}` is not installed", command.get_program().to_string_lossy())
    } else {
        anyhow!("`{}` does not start: {error}", line(command))
    }
}

/// The command line as typed at the repository's root.
fn line(command: &Command) -> String {
    let program = command.get_program();
    let ours = env::var_os("CARGO").is_some_and(|cargo| cargo == program);
    let name = if ours { "cargo".to_owned() } else { paths::shown(program.as_ref()) };
    let arguments = command.get_args().map(|argument| paths::shown(argument.as_ref()));
    [name].into_iter().chain(arguments).collect::<Vec<_>>().join(" ")
}

/// The steps of a command in order, each with its duration.
#[derive(Default)]
pub(crate) struct Steps {
    done: Vec<(String, Duration)>,
}

impl Steps {
    /// Prints the step's name, carries it out and records its duration. An error names the step.
    pub(crate) fn step<T>(
        &mut self,
        name: &str,
        purpose: &str,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        println!("\n==> {name}: {purpose}");
        let start = Instant::now();
        let result = work();
        self.done.push((name.to_owned(), start.elapsed()));
        result.with_context(|| format!("step `{name}` failed"))
    }

    /// Prints the summary.
    pub(crate) fn print(&self) {
        println!("\nSteps:");
        let total: Duration = self.done.iter().map(|(_, duration)| *duration).sum();
        for (name, duration) in &self.done {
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
    fn a_program_that_hangs_is_ended() {
        let error = run_within(Command::new("sleep").arg("100000"), Duration::from_millis(50));
        assert!(error.unwrap_err().to_string().contains("had not finished"));
    }

    #[test]
    fn a_command_beside_others_fails_when_it_is_waited_for() {
        let folder = env::temp_dir().join(format!("coracle-xtask-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let log = folder.join("log");
        let start = |program| Beside::start(Command::new(program), &log).unwrap();
        start("true").finish().unwrap();
        assert!(start("false").finish().unwrap_err().to_string().starts_with("`false` ended"));
        // Dropping it ends the program: otherwise the folder's removal would come 1000 s later.
        let mut sleep = Command::new("sleep");
        sleep.arg("1000");
        drop(Beside::start(sleep, &log).unwrap());
        fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn a_command_in_idle_time_has_a_low_priority_and_ends_with_its_children() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        capture(Command::new("mkfifo").arg(&pipe)).unwrap();
        let mut command = Command::new("sh");
        command.current_dir(directory.path()).env("PIPE", "pipe");
        command.args(["-c", "(nice; exec sleep 100000) > $PIPE; exit"]);
        let mut lines = with_idle_time(&command, &directory.path().join("log"), || {
            let mut lines = BufReader::new(File::open(&pipe).unwrap()).lines();
            assert_eq!(lines.next().unwrap().unwrap(), "19");
            lines
        });
        assert!(lines.next().is_none(), "the pipe closes when `sleep` exits");
    }

    #[test]
    fn a_missing_program_is_named() {
        let error = run(&mut Command::new("no-such-program")).unwrap_err();
        assert_eq!(error.to_string(), "the program `no-such-program` is not installed");
    }

    #[test]
    fn the_error_of_a_step_names_it() {
        let mut steps = Steps::default();
        let error = steps.step("lint", "because", || run(&mut Command::new("false"))).unwrap_err();
        assert_eq!(error.to_string(), "step `lint` failed");
        assert_eq!(steps.done.len(), 1);
    }
}
