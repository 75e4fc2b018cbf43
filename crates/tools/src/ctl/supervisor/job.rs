//! The supervisor's process: it starts the command, and stops it at its deadline.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::OwnedReadHalf;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::descendants::{self, Family, Scope};
use super::{Order, Report, forwarded_signals, monotonic_now};
use crate::ctl::process;

/// How often processes that were told to stop are counted.
const POLL_PAUSE: Duration = Duration::from_millis(10);
/// How long the command's children may outlive it, for example to compress its output.
const LINGER: Duration = Duration::from_secs(10);

/// Runs `command`, with the socket to `ctl` as standard input.
pub(in crate::ctl) async fn supervise(command: Vec<String>) -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let (reader, mut writer) = tokio::net::UnixStream::from_std(socket)?.into_split();
    // A service manager signals every process of a unit. Only those that `ctl` forwards count.
    drop(forwarded_signals()?);
    let mut orders = Orders::new(reader);
    let report = match orders.next().await {
        Some(Order::Deadline { .. }) if !orders.is_due() => run(&command, &mut orders).await,
        _ => Ok(Report::Stopped),
    };
    let report = report.unwrap_or_else(Report::Failed);
    let line = serde_json::to_string(&report)? + "\n";
    // This fails if `ctl` was killed.
    _ = writer.write_all(line.as_bytes()).await;
    Ok(())
}

/// What `ctl` has ordered so far.
struct Orders {
    /// `None` after `ctl` has exited.
    lines: Option<Lines<BufReader<OwnedReadHalf>>>,
    terminate: Duration,
    kill: Duration,
    /// Whether a signal has asked the command to exit.
    is_interrupted: bool,
}

impl Orders {
    fn new(reader: OwnedReadHalf) -> Orders {
        let lines = Some(BufReader::new(reader).lines());
        Orders { lines, terminate: Duration::ZERO, kill: Duration::ZERO, is_interrupted: false }
    }

    /// Returns `None` once, when `ctl` has exited; the command must then stop. It is cancel safe.
    async fn next(&mut self) -> Option<Order> {
        let Some(lines) = &mut self.lines else { return std::future::pending().await };
        let line = lines.next_line().await.ok().flatten();
        let order = line.and_then(|line| serde_json::from_str(&line).ok());
        match order {
            Some(Order::Deadline { terminate, kill }) => {
                (self.terminate, self.kill) = (terminate, kill);
            }
            Some(Order::Signal(number)) => {
                self.is_interrupted |= ![libc::SIGUSR1, libc::SIGUSR2].contains(&number);
            }
            None => {
                self.lines = None;
                self.terminate = self.terminate.min(monotonic_now());
            }
        }
        order
    }

    fn is_due(&self) -> bool {
        monotonic_now() >= self.terminate
    }
}

async fn run(command: &[String], orders: &mut Orders) -> Result<Report, String> {
    let failed = |error: io::Error| format!("cannot supervise the command: {error}");
    descendants::adopt_orphans().map_err(failed)?;
    let mut exits = signal(SignalKind::child()).map_err(failed)?;
    let child = process::spawn(command, |command| {
        command.process_group(0);
        descendants::die_with_parent(command);
    })?;
    // With `stty tostop`, a warning would otherwise suspend this process.
    // SAFETY: the call takes plain numbers, and nothing else here handles this signal.
    unsafe { libc::signal(libc::SIGTTOU, libc::SIG_IGN) };
    let mut family = Family::new(Pid::from_child(&child));
    let mut linger_end = None;
    let code = loop {
        // After a pause of the whole machine, an exit may have happened without the lock.
        if orders.is_due() {
            break None;
        }
        let mut pause = orders.terminate.saturating_sub(monotonic_now());
        if let Some(code) = family.reap() {
            if orders.is_interrupted || !family.is_running(Scope::ExceptDaemons) {
                break Some(code);
            }
            if monotonic_now() >= *linger_end.get_or_insert(monotonic_now() + LINGER) {
                warn("stopping the processes that the command has left behind");
                break Some(code);
            }
            pause = pause.min(POLL_PAUSE * 10);
        }
        if std::mem::take(&mut family.wants_terminal) {
            warn("the command is suspended, because --stop-on-loss keeps it from the terminal");
        }
        tokio::select! {
            _ = exits.recv() => {}
            () = sleep(pause) => {}
            order = orders.next() => forward(order, family.leader),
        }
    };
    // What the command leaves behind must not outlive the lock either, apart from daemons that it
    // has started on purpose.
    let scope = if code.is_some() { Scope::ExceptDaemons } else { Scope::All };
    Ok(match stop(&mut family, scope, orders).await {
        Ok(()) => code.map_or(Report::Stopped, Report::Exited),
        Err(cause) => Report::Survived(cause),
    })
}

fn forward(order: Option<Order>, group: Pid) {
    if let Some(Order::Signal(number)) = order
        && let Some(signal) = Signal::from_named_raw(number)
    {
        _ = kill_process_group(group, signal);
        // A suspended process handles no signal.
        _ = kill_process_group(group, Signal::CONT);
    }
}

/// Standard error may block, and the deadline must not wait for it. Only the exit does.
fn warn(text: &'static str) {
    tokio::task::spawn_blocking(move || writeln!(io::stderr(), "Warning: {text}"));
}

/// Sends `SIGTERM`, and `SIGKILL` to the processes that have not exited in time.
async fn stop(family: &mut Family, scope: Scope, orders: &mut Orders) -> Result<(), String> {
    let grace = orders.kill.saturating_sub(orders.terminate);
    // Later keep-alives do not extend this.
    let limit = orders.kill.min(monotonic_now().saturating_add(grace));
    family.signal(scope, Signal::TERM);
    family.signal(scope, Signal::CONT);
    while monotonic_now() < limit.min(orders.kill) && family.is_running(scope) {
        tokio::select! {
            () = sleep(POLL_PAUSE) => {}
            order = orders.next() => forward(order, family.leader),
        }
    }
    family.kill(scope).await
}
