//! Runs the command of `lock --stop-on-loss` under a deadline.
//!
//! `ctl` starts a second copy of itself, the supervisor, which starts the command. The two exchange
//! JSON lines over a socket. `ctl` extends the deadline after each keep-alive. The supervisor
//! enforces the deadline independently, so it terminates the command in time even if `ctl` is
//! suspended, killed or blocked on its output.

mod descendants;
mod job;

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use coracle_ctl::environment::{Job, JobDeadline, JobOutcome};
use futures_util::StreamExt;
use futures_util::stream::{self, LocalBoxStream};
use rustix::process::Signal;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

pub(super) use self::job::supervise;
use crate::supervision::{adopt_orphans, is_ignored};

/// The hidden command-line argument that starts the process as the supervisor. The command follows
/// it.
pub(super) const SUPERVISOR_ARG: &str = "__supervise-lock-command";

/// The signals that `ctl` forwards. The command has its own process group, so signals from the
/// terminal do not reach it directly.
const FORWARDED_SIGNALS: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// A message from `ctl` to the supervisor.
#[derive(Serialize, Deserialize)]
enum ControlMessage {
    /// When to send `SIGTERM` and `SIGKILL`. These are absolute times of [`monotonic_now`], so that
    /// a delayed message does not extend them.
    Deadline {
        terminate: Duration,
        kill: Duration,
    },
    Signal(i32),
}

/// The current time of the system-wide monotonic clock, which is comparable across processes.
pub(super) fn monotonic_now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

/// Starts the supervisor. `deadline` and its later updates are times of [`monotonic_now`].
pub(super) fn start(
    command: &[String],
    variables: &[(String, String)],
    deadline: JobDeadline,
) -> io::Result<Job> {
    let (ours, theirs) = UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    let socket = tokio::net::UnixStream::from_std(ours)?;
    let signals = forwarded_signals()?;
    // If the supervisor is killed, its orphans become children of this process.
    adopt_orphans()?;
    let mut supervisor = Command::new(own_executable()?);
    // `argv[0]` makes the binary run as `ctl`. The supervisor gets its own process group, so that
    // it survives signals sent to this process's group.
    supervisor.arg0("etcdctl").arg(SUPERVISOR_ARG).args(command).envs(variables.iter().cloned());
    let mut supervisor = supervisor.stdin(OwnedFd::from(theirs)).process_group(0).spawn()?;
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
    mut signals: LocalBoxStream<'static, Signal>,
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
            Some(signal) = signals.next() => ControlMessage::Signal(signal.as_raw()),
        };
        let line = serde_json::to_string(&message).ok()? + "\n";
        // Ignore write errors: if the supervisor has exited, the next read returns its exit report.
        _ = writer.write_all(line.as_bytes()).await;
    }
}

/// Installs handlers for [`FORWARDED_SIGNALS`]. A signal that is already ignored, as under `nohup`,
/// stays ignored, so that the command inherits that disposition.
fn forwarded_signals() -> io::Result<LocalBoxStream<'static, Signal>> {
    let mut streams = Vec::new();
    for number in FORWARDED_SIGNALS.into_iter().filter(|number| !is_ignored(*number)) {
        let mut received = signal(SignalKind::from_raw(number.as_raw()))?;
        let next = move |context: &mut std::task::Context<'_>| received.poll_recv(context);
        streams.push(stream::poll_fn(next).map(move |()| number).boxed_local());
    }
    Ok(stream::select_all(streams).boxed_local())
}

/// The path of this executable. On Linux, it works even if an upgrade replaced the file while
/// waiting for the lock.
fn own_executable() -> io::Result<PathBuf> {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() { Ok(link) } else { std::env::current_exe() }
}
