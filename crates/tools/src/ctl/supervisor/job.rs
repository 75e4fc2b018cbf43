//! The supervisor process: starts the command, and terminates it when its deadline expires.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::time::Duration;

use coracle_ctl::environment::JobOutcome;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::OwnedReadHalf;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::descendants::ProcessTree;
use super::{ControlMessage, forwarded_signals, monotonic_now};
use crate::ctl::process;
use crate::supervision::{ProcessScope, adopt_orphans, die_with_parent};

/// How often to check whether signalled processes have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long the command's children may outlive it, for example to compress its output.
const CHILD_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Runs `command`, with the socket to `ctl` as standard input.
pub(in crate::ctl) async fn supervise(command: Vec<String>) -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let (reader, mut writer) = tokio::net::UnixStream::from_std(socket)?.into_split();
    // A service manager such as systemd signals every process of a unit. Ignore direct signals, and
    // act only on those that `ctl` forwards.
    drop(forwarded_signals()?);
    let mut control = ControlChannel::new(reader);
    let report = match control.next().await {
        Some(ControlMessage::Deadline { .. }) if !control.is_past_deadline() => {
            run(&command, &mut control).await
        }
        _ => Ok(JobOutcome::Stopped),
    };
    let report = report.unwrap_or_else(JobOutcome::Failed);
    let line = serde_json::to_string(&report)? + "\n";
    // This fails if `ctl` was killed.
    _ = writer.write_all(line.as_bytes()).await;
    Ok(())
}

/// Receives the control messages from `ctl`, and tracks the current deadlines.
struct ControlChannel {
    /// The incoming messages, or `None` after `ctl` has exited.
    lines: Option<Lines<BufReader<OwnedReadHalf>>>,
    sigterm_at: Duration,
    sigkill_at: Duration,
    /// Whether a termination signal has been forwarded to the command.
    is_interrupted: bool,
}

impl ControlChannel {
    fn new(reader: OwnedReadHalf) -> ControlChannel {
        let lines = Some(BufReader::new(reader).lines());
        ControlChannel {
            lines,
            sigterm_at: Duration::ZERO,
            sigkill_at: Duration::ZERO,
            is_interrupted: false,
        }
    }

    /// Receives the next message. Returns `None` once, when `ctl` has exited; the command must then
    /// stop. Cancel safe.
    async fn next(&mut self) -> Option<ControlMessage> {
        let Some(lines) = &mut self.lines else { return std::future::pending().await };
        let line = lines.next_line().await.ok().flatten();
        let message = line.and_then(|line| serde_json::from_str(&line).ok());
        match message {
            Some(ControlMessage::Deadline { terminate, kill }) => {
                (self.sigterm_at, self.sigkill_at) = (terminate, kill);
            }
            Some(ControlMessage::Signal(number)) => {
                self.is_interrupted |= ![libc::SIGUSR1, libc::SIGUSR2].contains(&number);
            }
            None => {
                self.lines = None;
                self.sigterm_at = self.sigterm_at.min(monotonic_now());
            }
        }
        message
    }

    fn is_past_deadline(&self) -> bool {
        monotonic_now() >= self.sigterm_at
    }
}

async fn run(command: &[String], control: &mut ControlChannel) -> Result<JobOutcome, String> {
    let failed = |error: io::Error| format!("cannot supervise the command: {error}");
    adopt_orphans().map_err(failed)?;
    let mut exits = signal(SignalKind::child()).map_err(failed)?;
    let child = process::spawn(command, |command| {
        command.process_group(0);
        die_with_parent(command);
    })?;
    // With `stty tostop`, a warning would otherwise suspend this process.
    // SAFETY: the call takes plain numbers, and nothing else here handles this signal.
    unsafe { libc::signal(libc::SIGTTOU, libc::SIG_IGN) };
    let mut tree = ProcessTree::new(Pid::from_child(&child));
    let mut linger_end = None;
    let code = loop {
        // Check the deadline first: if the whole machine was paused, the command may have exited
        // after the lock was lost.
        if control.is_past_deadline() {
            break None;
        }
        let mut pause = control.sigterm_at.saturating_sub(monotonic_now());
        if let Some(code) = tree.reap() {
            if control.is_interrupted || !tree.is_running(ProcessScope::ExceptDaemons) {
                break Some(code);
            }
            if monotonic_now() >= *linger_end.get_or_insert(monotonic_now() + CHILD_GRACE_PERIOD) {
                warn("stopping the processes that the command has left behind");
                break Some(code);
            }
            pause = pause.min(POLL_INTERVAL * 10);
        }
        if std::mem::take(&mut tree.wants_terminal) {
            warn("the command is suspended, because --stop-on-loss keeps it from the terminal");
        }
        tokio::select! {
            _ = exits.recv() => {}
            () = sleep(pause) => {}
            message = control.next() => forward_signal(message, tree.leader),
        }
    };
    // The command's remaining child processes must not outlive the lock either. Daemons are exempt
    // if the command exited before the deadline, because it started them on purpose.
    let scope = if code.is_some() { ProcessScope::ExceptDaemons } else { ProcessScope::All };
    Ok(match stop(&mut tree, scope, control).await {
        Ok(()) => code.map_or(JobOutcome::Stopped, JobOutcome::Exited),
        Err(cause) => JobOutcome::Survived(cause),
    })
}

fn forward_signal(message: Option<ControlMessage>, group: Pid) {
    if let Some(ControlMessage::Signal(number)) = message
        && let Some(signal) = Signal::from_named_raw(number)
    {
        _ = kill_process_group(group, signal);
        // A suspended process handles no signal until it is resumed.
        _ = kill_process_group(group, Signal::CONT);
    }
}

/// Prints a warning from another thread, because a blocked standard error must not delay enforcing
/// the deadline. Only process exit waits for the warning to be written.
fn warn(text: &'static str) {
    tokio::task::spawn_blocking(move || writeln!(io::stderr(), "Warning: {text}"));
}

/// Sends `SIGTERM`, and `SIGKILL` to the processes that have not exited in time.
async fn stop(
    tree: &mut ProcessTree,
    scope: ProcessScope,
    control: &mut ControlChannel,
) -> Result<(), String> {
    let grace = control.sigkill_at.saturating_sub(control.sigterm_at);
    // Later keep-alives do not extend this deadline.
    let limit = control.sigkill_at.min(monotonic_now().saturating_add(grace));
    tree.signal(scope, Signal::TERM);
    tree.signal(scope, Signal::CONT);
    while monotonic_now() < limit.min(control.sigkill_at) && tree.is_running(scope) {
        tokio::select! {
            () = sleep(POLL_INTERVAL) => {}
            message = control.next() => forward_signal(message, tree.leader),
        }
    }
    tree.kill(scope).await
}
