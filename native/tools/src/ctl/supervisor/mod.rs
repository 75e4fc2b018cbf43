//! Runs the command of `lock` under a deadline.
//!
//! `ctl` starts a second copy of itself, the supervisor, which starts the command. The two exchange
//! JSON lines over a socket. `ctl` extends the deadline after each keep-alive. The supervisor
//! enforces the deadline independently, so it terminates the command in time even if `ctl` is
//! suspended, killed or blocked on its output.
//!
//! The command stays in the process group of `ctl`, so the terminal and the shell's job control
//! treat the two as one job. Only the supervisor moves to another session.

mod descendants;
mod foreground;
mod job;
mod signals;
mod witness;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{iter, mem};

use coracle_ctl::Invocation;
use coracle_ctl::environment::{Job, JobDeadline, JobOutcome, Program};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};

pub(super) use self::job::supervise;
use self::signals::Signals;
use self::witness::Witness;
use crate::supervision::adopt_orphans;

/// The hidden command-line argument that starts the process as the supervisor. The descriptor of
/// its socket and the command follow it.
pub(super) const SUPERVISOR_ARG: &str = "__supervise-lock-command";

/// How long a signal to `ctl` waits for the same signal to its group. `timeout` and systemd send
/// the two separately.
const GROUP_SIGNAL_DELAY: Duration = Duration::from_millis(100);

/// A message from `ctl` to the supervisor.
#[derive(Serialize, Deserialize)]
enum ControlMessage {
    /// When to send `SIGTERM` and `SIGKILL`. These are absolute times of [`monotonic_now`], so that
    /// a delayed message does not extend them.
    Deadline { terminate: Duration, kill: Duration },
    /// A termination signal has reached `ctl`.
    Interrupted,
    /// A signal to forward, unless the command has received it as a member of `ctl`'s group.
    Signal { number: i32, has_reached_group: bool },
}

impl ControlMessage {
    /// Writes the message at once, because `ctl` may block on its output next. That fails only if
    /// the supervisor has exited, or has been suspended until long after its deadline.
    fn send(&self, mut socket: &UnixStream) {
        if let Ok(line) = serde_json::to_string(self) {
            _ = socket.write_all((line + "\n").as_bytes());
        }
    }
}

/// The current time of a system-wide monotonic clock, which is comparable across processes. On
/// Linux it includes the time for which the host was suspended, during which leases expire too.
pub(super) fn monotonic_now() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// Starts the supervisor. `deadline` and its later updates are times of [`monotonic_now`].
pub(super) fn start(
    program: Program,
    deadline: JobDeadline,
    invocation: Invocation,
) -> io::Result<Job> {
    let (ours, theirs) = UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    let reports = tokio::net::UnixStream::from_std(ours.try_clone()?)?;
    let deadlines = ours.try_clone()?;
    let set_deadline = move |JobDeadline { terminate, kill }| {
        ControlMessage::Deadline { terminate, kill }.send(&deadlines);
    };
    set_deadline(deadline);
    fcntl_setfd(&theirs, FdFlags::empty())?;
    let signals = Signals::catch()?;
    // If the supervisor is killed, its orphans become children of this process.
    adopt_orphans()?;
    let has_terminal = foreground::is_ours();
    // Scripts for etcdctl rely on the command not consuming their input.
    let has_input = has_terminal || invocation == Invocation::Coracle;
    let mut supervisor = Command::new(own_executable()?)
        // With another name, it survives when `ctl` is killed by name.
        .arg0("lock-supervisor")
        .args(["ctl", SUPERVISOR_ARG, &theirs.as_raw_fd().to_string()])
        .args(program.words.into_iter().map(OsString::from_vec))
        .envs(program.variables.into_iter().map(|(name, it)| (name, OsString::from_vec(it))))
        .stdin(if has_input { Stdio::inherit() } else { Stdio::null() })
        .spawn()?;
    drop(theirs);
    // These may have arrived before the supervisor existed.
    while let Some(signal) = signals.try_next() {
        ControlMessage::Signal { number: signal.number, has_reached_group: false }.send(&ours);
    }
    let witness = Witness::start();
    let end = async move {
        let mut reports = BufReader::new(reports).lines();
        let line = tokio::select! {
            biased;
            line = reports.next_line() => line.ok().flatten(),
            () = forward_signals(&signals, witness, &ours) => None,
        };
        let report = line.and_then(|line| serde_json::from_str(&line).ok());
        if report.is_none() {
            _ = supervisor.kill();
        }
        let fatal_signal = supervisor.wait().ok().and_then(|status| status.signal());
        let outcome = match (report, fatal_signal) {
            (Some(outcome), _) => outcome,
            // The supervisor catches these before it starts the command.
            (None, Some(number)) if signals::is_forwarded(number) => JobOutcome::Exited(-number),
            (None, _) => match descendants::kill_all().await {
                Ok(()) => {
                    JobOutcome::Failed("the command was killed with its supervisor".to_owned())
                }
                Err(cause) => JobOutcome::Survived(cause),
            },
        };
        if has_terminal {
            foreground::reclaim();
        }
        outcome
    };
    Ok(Job { set_deadline: Box::new(set_deadline), outcome: Box::pin(end) })
}

/// Passes this process's signals to the supervisor. Never returns.
async fn forward_signals(signals: &Signals, mut witness: Witness, socket: &UnixStream) {
    while let Ok(first) = signals.next().await {
        if first.is_termination() {
            ControlMessage::Interrupted.send(socket);
        }
        tokio::time::sleep(GROUP_SIGNAL_DELAY).await;
        let mut received = vec![first];
        received.extend(iter::from_fn(|| signals.try_next()));
        received.dedup();
        let former = mem::replace(&mut witness, Witness::start());
        for signal in received {
            if signal.is_termination() {
                ControlMessage::Interrupted.send(socket);
            }
            let has_reached_group = signal.is_from_keyboard || former.has_received(signal.number);
            ControlMessage::Signal { number: signal.number, has_reached_group }.send(socket);
        }
    }
    std::future::pending().await
}

/// The path of this executable. On Linux, it works even if an upgrade replaced the file while
/// waiting for the lock.
fn own_executable() -> io::Result<PathBuf> {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() { Ok(link) } else { std::env::current_exe() }
}
