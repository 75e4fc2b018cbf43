//! Handles the signals that end a run.

use std::io;

use coracle_tools::supervision::is_ignored;
use futures_util::FutureExt;
use futures_util::future::select_all;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::oneshot;

pub(super) const TERMINATION_SIGNALS: [Signal; 4] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT];

pub(super) struct Signals(Vec<SignalStream>);

struct SignalStream {
    signal: Signal,
    stream: unix::Signal,
}

impl Signals {
    /// Installs the signal handlers. A signal that the parent ignores, as under `nohup`, stays
    /// ignored, in the command too.
    pub(super) fn install() -> io::Result<Signals> {
        let all = TERMINATION_SIGNALS.into_iter();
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

    /// Consumes `signal` if it has arrived, and returns whether it had.
    pub(super) async fn take_pending(&mut self, signal: Signal) -> bool {
        // Let the runtime dispatch the signals that its handler has recorded.
        tokio::task::yield_now().await;
        let watched = self.0.iter_mut().find(|watched| watched.signal == signal);
        watched.is_some_and(|watched| watched.stream.recv().now_or_never().is_some())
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
