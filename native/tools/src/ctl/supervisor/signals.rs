//! Receives the signals that `ctl` forwards to its command.

use std::io;
use std::os::unix::net::UnixDatagram;

use rustix::process::Signal;

use crate::supervision::is_ignored;

const FORWARDED: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

pub(super) fn is_forwarded(number: i32) -> bool {
    FORWARDED.iter().any(|signal| signal.as_raw() == number)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ReceivedSignal {
    pub(super) number: i32,
    /// Whether it came from Ctrl-C or Ctrl-\, and so has reached the command too.
    pub(super) is_from_keyboard: bool,
}

impl ReceivedSignal {
    fn decode([number, is_from_keyboard]: [u8; 2]) -> ReceivedSignal {
        ReceivedSignal { number: number.into(), is_from_keyboard: is_from_keyboard != 0 }
    }

    pub(super) fn is_termination(self) -> bool {
        ![libc::SIGUSR1, libc::SIGUSR2].contains(&self.number)
    }
}

/// The signals of [`FORWARDED`]. They stay caught when this is dropped.
pub(super) struct Signals(tokio::net::UnixDatagram);

impl Signals {
    /// Installs the handlers; tokio's would not tell who sent a signal. One that is ignored, as
    /// under `nohup`, stays ignored, so that the command inherits that disposition.
    pub(super) fn catch() -> io::Result<Signals> {
        let (sender, receiver) = UnixDatagram::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        for signal in FORWARDED.into_iter().filter(|signal| !is_ignored(*signal)) {
            let (sender, number) = (sender.try_clone()?, signal.as_raw());
            let handler = move |info: &libc::siginfo_t| {
                // Only the kernel's signals have a positive code.
                let is_from_keyboard =
                    info.si_code > 0 && [libc::SIGINT, libc::SIGQUIT].contains(&number);
                // If the socket is full, enough signals are pending.
                _ = sender.send(&[number as u8, is_from_keyboard.into()]);
            };
            // SAFETY: the handler makes one system call, and neither allocates nor takes a lock.
            unsafe { signal_hook_registry::register_sigaction(number, handler) }?;
        }
        Ok(Signals(tokio::net::UnixDatagram::from_std(receiver)?))
    }

    /// Cancel safe.
    pub(super) async fn next(&self) -> io::Result<ReceivedSignal> {
        let mut message = [0; 2];
        self.0.recv(&mut message).await?;
        Ok(ReceivedSignal::decode(message))
    }

    /// A signal that has already arrived, even if the runtime has not noticed it yet.
    pub(super) fn try_next(&self) -> Option<ReceivedSignal> {
        let mut message = [0; 2];
        rustix::io::read(&self.0, &mut message).ok()?;
        Some(ReceivedSignal::decode(message))
    }
}
