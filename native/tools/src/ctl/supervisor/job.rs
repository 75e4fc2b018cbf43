//! The supervisor process: starts the command, and terminates it when its deadline expires.

use std::ffi::OsString;
use std::io;
use std::os::fd::FromRawFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use coracle_ctl::environment::{JobDeadline, JobOutcome};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, setsid};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::OwnedReadHalf;
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::time::sleep;

use super::descendants::{ProcessScope, ProcessTree};
use super::signals::Signals;
use super::{ControlMessage, monotonic_now};
use crate::ctl::process;
use crate::supervision::{adopt_orphans, die_with_parent};

/// How often to check the deadline, because timers do not advance while the host is suspended.
const CLOCK_INTERVAL: Duration = Duration::from_millis(250);
/// The time between `SIGTERM` and `SIGKILL` once `ctl` has exited. It is short because nothing
/// watches the lock's key any more.
const GRACE_WITHOUT_CTL: Duration = Duration::from_secs(1);
/// A shell exits with a higher code if a signal has killed its command.
const SHELL_SIGNAL_OFFSET: i32 = 128;

/// Runs a command. `arguments` are the descriptor of the socket to `ctl`, and the command.
pub(in crate::ctl) async fn supervise(arguments: &[OsString]) -> io::Result<()> {
    let (descriptor, command) = arguments.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let descriptor = descriptor.to_string_lossy().parse::<u16>().map_err(io::Error::other)?;
    // SAFETY: `ctl` has left this descriptor open for the supervisor, and nothing else uses it.
    let socket = unsafe { UnixStream::from_raw_fd(descriptor.into()) };
    fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
    socket.set_nonblocking(true)?;
    let (reader, mut writer) = tokio::net::UnixStream::from_std(socket)?.into_split();
    // A service manager such as systemd signals every process of a unit. Once the command runs,
    // ignore direct signals, and act only on those that `ctl` forwards.
    let signals = Signals::catch()?;
    let mut control = ControlChannel::new(reader);
    let report = match control.next().await {
        Some(ControlMessage::Deadline { .. }) if !control.is_past_deadline() => {
            run(command, &mut control, &signals).await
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
    /// Whether a termination signal has reached `ctl`.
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

    /// Receives the next message. Returns `None` once, when `ctl` has exited; a command with a
    /// deadline must then stop. Cancel safe.
    async fn next(&mut self) -> Option<ControlMessage> {
        let Some(lines) = &mut self.lines else { return std::future::pending().await };
        let line = lines.next_line().await.ok().flatten();
        let message = line.and_then(|line| serde_json::from_str(&line).ok());
        match message {
            Some(ControlMessage::Deadline { terminate, kill }) => {
                (self.sigterm_at, self.sigkill_at) = (terminate, kill);
            }
            Some(ControlMessage::Interrupted) => self.is_interrupted = true,
            Some(ControlMessage::Signal { .. }) => {}
            None if !self.has_deadline() => self.lines = None,
            None => {
                self.lines = None;
                self.sigterm_at = self.sigterm_at.min(monotonic_now());
                self.sigkill_at = self.sigkill_at.min(monotonic_now() + GRACE_WITHOUT_CTL);
            }
        }
        message
    }

    fn has_deadline(&self) -> bool {
        self.sigterm_at != JobDeadline::NEVER.terminate
    }

    fn is_past_deadline(&self) -> bool {
        monotonic_now() >= self.sigterm_at
    }
}

async fn run(
    command: &[OsString],
    control: &mut ControlChannel,
    signals: &Signals,
) -> Result<JobOutcome, String> {
    let failed = |error: io::Error| format!("cannot supervise the command: {error}");
    adopt_orphans().map_err(failed)?;
    let mut exits = signal(SignalKind::child()).map_err(failed)?;
    let child = process::spawn(command, die_with_parent)?;
    let mut tree = ProcessTree::new(Pid::from_child(&child));
    // Escape Ctrl-Z and other signals to the job. A new process group would do that too, but the
    // kernel would then hang up the job's group when the command exits while `ctl` is suspended.
    setsid().map_err(|error| failed(error.into()))?;
    // These may have reached the group before the command was in it.
    while let Some(signal) = signals.try_next() {
        tree.forward(signal.number, false);
    }
    let code = loop {
        // Check the deadline first: if the whole machine was paused, the command may have exited
        // after the lock was lost.
        if control.is_past_deadline() {
            break None;
        }
        if let Some(code) = tree.reap() {
            break Some(code);
        }
        let pause = control.sigterm_at.saturating_sub(monotonic_now()).min(CLOCK_INTERVAL);
        tokio::select! {
            biased;
            message = control.next() => forward_signal(message, &mut tree),
            _ = exits.recv() => {}
            () = sleep(pause) => {}
        }
    };
    let scope = match code {
        None => ProcessScope::All,
        Some(code) if !control.has_deadline() => return Ok(JobOutcome::Exited(code)),
        // `SIGKILL` may have hit the whole job, including `ctl`.
        Some(code) if code == -libc::SIGKILL => ProcessScope::All,
        // The children of an interrupted command would go on with its work after the unlock. It
        // has started its daemons on purpose.
        Some(code)
            if !(0..=SHELL_SIGNAL_OFFSET).contains(&code)
                || code != 0 && control.is_interrupted =>
        {
            ProcessScope::ExceptDaemons
        }
        Some(code) => return Ok(JobOutcome::Exited(code)),
    };
    Ok(match stop(&mut tree, scope, control, exits).await {
        Ok(()) => code.map_or(JobOutcome::Stopped, JobOutcome::Exited),
        Err(cause) => JobOutcome::Survived(cause),
    })
}

fn forward_signal(message: Option<ControlMessage>, tree: &mut ProcessTree) {
    if let Some(ControlMessage::Signal { number, has_reached_group }) = message {
        tree.forward(number, has_reached_group);
    }
}

/// Sends `SIGTERM`, and `SIGKILL` to the processes that have not exited in time.
async fn stop(
    tree: &mut ProcessTree,
    scope: ProcessScope,
    control: &mut ControlChannel,
    mut exits: unix::Signal,
) -> Result<(), String> {
    let grace = control.sigkill_at.saturating_sub(control.sigterm_at);
    // Later keep-alives do not extend this deadline.
    let limit = control.sigkill_at.min(monotonic_now().saturating_add(grace));
    tree.signal(scope, Signal::TERM);
    while monotonic_now() < limit.min(control.sigkill_at) && tree.is_running(scope) {
        let pause = limit.min(control.sigkill_at).saturating_sub(monotonic_now());
        tokio::select! {
            _ = exits.recv() => {}
            () = sleep(pause.min(CLOCK_INTERVAL)) => {}
            message = control.next() => forward_signal(message, tree),
        }
    }
    tree.kill(scope).await
}
