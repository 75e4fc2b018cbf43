//! Handles the signals that end a run, and detects whether the command has received them directly.

use std::process::Stdio;
use std::time::Duration;
use std::{io, mem, ptr};

use futures_util::future::select_all;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::SENTINEL_COMMAND;
use crate::system::children::{Child, Children, current_exe_command};

/// How long the sentinel may take to exit after a signal.
const SENTINEL_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) struct Signals(Vec<SignalStream>);

struct SignalStream {
    signal: Signal,
    stream: unix::Signal,
}

impl Signals {
    /// Installs the signal handlers. A signal that the parent ignores, as under `nohup`, stays
    /// ignored, in the command too.
    pub(super) fn install() -> io::Result<Signals> {
        let all = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT].into_iter();
        let watch = |signal: Signal| {
            Ok(SignalStream {
                signal,
                stream: unix::signal(SignalKind::from_raw(signal.as_raw()))?,
            })
        };
        all.filter(|signal| !is_ignored(*signal)).map(watch).collect::<io::Result<_>>().map(Signals)
    }

    pub(super) async fn next(&mut self) -> Signal {
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        let streams = self.0.iter_mut().map(|watched| Box::pin(watched.stream.recv()));
        let index = select_all(streams).await.1;
        self.0[index].signal
    }
}

fn is_ignored(signal: Signal) -> bool {
    // SAFETY: zeroes are a valid `sigaction`, and without a new action the call only fills it.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(signal.as_raw(), ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// A process in the launcher's group that exits on any signal, and so reveals whether a signal went
/// to the whole group or to the launcher alone. A group signal, such as Ctrl-C, has reached the
/// command too. It must not be forwarded, because many programs skip their cleanup on a second
/// signal.
pub(super) struct SignalSentinel {
    child: Child,
    /// The sentinel's standard input. It also exits when this pipe closes.
    _input: io::PipeWriter,
}

impl SignalSentinel {
    pub(super) fn start(children: &Children) -> io::Result<SignalSentinel> {
        let (reader, _input) = io::pipe()?;
        let mut command = current_exe_command()?;
        command.arg(SENTINEL_COMMAND).stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(SignalSentinel { child: children.spawn(&mut command)?, _input })
    }

    /// Whether the sentinel has also received the signal that this process has just received.
    pub(super) async fn was_signalled(&self) -> bool {
        timeout(SENTINEL_TIMEOUT, self.child.wait_for_exit()).await.is_ok()
    }

    pub(super) async fn stop(self) {
        self.child.signal(Signal::KILL);
        self.child.wait_for_exit().await;
    }

    /// The main function of the sentinel process.
    pub(super) async fn run() -> anyhow::Result<u8> {
        let mut signals = Signals::install()?;
        tokio::select! {
            _ = signals.next() => Ok(0),
            _ = end_of_input()? => Ok(0),
        }
    }
}

/// Reads and discards standard input; the returned receiver completes at end of file.
pub(super) fn end_of_input() -> io::Result<oneshot::Receiver<()>> {
    let (closed, end) = oneshot::channel();
    std::thread::Builder::new().spawn(move || {
        // Treat a read error as end of file.
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        _ = closed.send(());
    })?;
    Ok(end)
}

/// The code that a shell reports for a process that `signal` has killed.
pub(super) fn signal_exit_code(signal: Signal) -> u8 {
    128 + signal.as_raw() as u8
}
