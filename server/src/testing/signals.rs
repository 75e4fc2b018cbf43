//! The signals that end a run, and whether the command has received one itself.

use std::process::Stdio;
use std::time::Duration;
use std::{io, mem, ptr};

use futures_util::future::select_all;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::WITNESS_COMMAND;
use crate::system::children::{Child, Children, own_command};

/// How long a witness may take to exit after a signal.
const WITNESS_LIMIT: Duration = Duration::from_millis(200);

pub(super) struct Signals(Vec<Watched>);

struct Watched {
    signal: Signal,
    stream: unix::Signal,
}

impl Signals {
    /// A signal that the caller ignores, as under `nohup`, stays ignored, also in the command.
    pub(super) fn watch() -> io::Result<Signals> {
        let all = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT].into_iter();
        let watch = |signal: Signal| {
            Ok(Watched { signal, stream: unix::signal(SignalKind::from_raw(signal.as_raw()))? })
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

/// A process in the launcher's group that exits at a signal. A signal does not say whether it was
/// sent to one process or to the group. In the second case, as after Ctrl-C, the command has it
/// too, and many programs would skip their cleanup at a second one.
pub(super) struct Witness {
    child: Child,
    /// The witness also exits when this closes.
    _input: io::PipeWriter,
}

impl Witness {
    pub(super) fn start(children: &Children) -> io::Result<Witness> {
        let (reader, _input) = io::pipe()?;
        let mut command = own_command()?;
        command.arg(WITNESS_COMMAND).stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Witness { child: children.spawn(&mut command)?, _input })
    }

    /// Whether it has received the signal that this process has just received.
    pub(super) async fn confirms(&self) -> bool {
        timeout(WITNESS_LIMIT, self.child.exit()).await.is_ok()
    }

    pub(super) async fn stop(self) {
        self.child.signal(Signal::KILL);
        self.child.exit().await;
    }

    /// The work of that process.
    pub(super) async fn run() -> anyhow::Result<u8> {
        let mut signals = Signals::watch()?;
        tokio::select! {
            _ = signals.next() => Ok(0),
            _ = end_of_input()? => Ok(0),
        }
    }
}

/// Reads and discards standard input; the result completes at its end.
pub(super) fn end_of_input() -> io::Result<oneshot::Receiver<()>> {
    let (closed, end) = oneshot::channel();
    std::thread::Builder::new().spawn(move || {
        // An error also means that no more input comes.
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        _ = closed.send(());
    })?;
    Ok(end)
}

/// The code that a shell reports for a process that `signal` has killed.
pub(super) fn killed_by(signal: Signal) -> u8 {
    128 + signal.as_raw() as u8
}
