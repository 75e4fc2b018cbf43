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
mod job;
mod signals;

use std::ffi::OsString;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use coracle_ctl::environment::{Job, JobDeadline, JobOutcome, Program};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::watch;

pub(super) use self::job::supervise;
use self::signals::{ReceivedSignal, Signals};
use crate::supervision::adopt_orphans;

/// The hidden command-line argument that starts the process as the supervisor. The descriptor of
/// its socket and the command follow it.
pub(super) const SUPERVISOR_ARG: &str = "__supervise-lock-command";

/// A message from `ctl` to the supervisor.
#[derive(Serialize, Deserialize)]
enum ControlMessage {
    /// When to send `SIGTERM` and `SIGKILL`. These are absolute times of [`monotonic_now`], so that
    /// a delayed message does not extend them.
    Deadline {
        terminate: Duration,
        kill: Duration,
    },
    Signal(ReceivedSignal),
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

/// Whether standard input is a terminal that this process may read.
fn is_in_foreground() -> bool {
    // SAFETY: the calls take only integers.
    unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) == libc::getpgrp() }
}

/// Starts the supervisor. `deadline` and its later updates are times of [`monotonic_now`].
pub(super) fn start(program: Program, deadline: JobDeadline) -> io::Result<Job> {
    let (ours, theirs) = UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    let socket = tokio::net::UnixStream::from_std(ours)?;
    fcntl_setfd(&theirs, FdFlags::empty())?;
    let signals = Signals::catch()?;
    // If the supervisor is killed, its orphans become children of this process.
    adopt_orphans()?;
    let mut supervisor = Command::new(own_executable()?)
        // With another name, it survives when `ctl` is killed by name.
        .arg0("lock-supervisor")
        .args(["ctl", SUPERVISOR_ARG, &theirs.as_raw_fd().to_string()])
        .args(program.words.into_iter().map(OsString::from_vec))
        .envs(program.variables.into_iter().map(|(name, it)| (name, OsString::from_vec(it))))
        // As with etcdctl, the command does not consume the input of a script that runs `lock`.
        .stdin(if is_in_foreground() { Stdio::inherit() } else { Stdio::null() })
        .spawn()?;
    let (sender, mut deadlines) = watch::channel(deadline);
    deadlines.mark_changed();
    let end = async move {
        let report = exchange(socket, deadlines, signals).await;
        if report.is_none() {
            _ = supervisor.kill();
        }
        _ = supervisor.wait();
        match report {
            Some(outcome) => outcome,
            None => match descendants::kill_all().await {
                Ok(()) => {
                    JobOutcome::Failed("the command was killed with its supervisor".to_owned())
                }
                Err(cause) => JobOutcome::Survived(cause),
            },
        }
    };
    let set_deadline = move |deadline| _ = sender.send_replace(deadline);
    Ok(Job { set_deadline: Box::new(set_deadline), outcome: Box::pin(end) })
}

/// Sends control messages until the exit report arrives. Returns `None` if the supervisor has died.
async fn exchange(
    socket: tokio::net::UnixStream,
    mut deadlines: watch::Receiver<JobDeadline>,
    signals: Signals,
) -> Option<JobOutcome> {
    let (reader, mut writer) = socket.into_split();
    let mut reports = BufReader::new(reader).lines();
    loop {
        let message = tokio::select! {
            biased;
            line = reports.next_line() => return serde_json::from_str(&line.ok()??).ok(),
            Ok(()) = deadlines.changed() => {
                let JobDeadline { terminate, kill } = *deadlines.borrow_and_update();
                ControlMessage::Deadline { terminate, kill }
            }
            Ok(signal) = signals.next() => ControlMessage::Signal(signal),
        };
        let line = serde_json::to_string(&message).ok()? + "\n";
        // Ignore write errors: if the supervisor has exited, the next read returns its exit report.
        _ = writer.write_all(line.as_bytes()).await;
    }
}

/// The path of this executable. On Linux, it works even if an upgrade replaced the file while
/// waiting for the lock.
fn own_executable() -> io::Result<PathBuf> {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() { Ok(link) } else { std::env::current_exe() }
}
