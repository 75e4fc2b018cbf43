//! Detects whether a signal went to the launcher's whole process group, or to the launcher alone.
//!
//! A group signal, such as Ctrl-C, has reached the command too. It must not be forwarded, because
//! many programs skip their cleanup on a second signal.
//!
//! The sentinel is a process in that group that blocks the termination signals, so the kernel keeps
//! each one pending. The launcher sends it a signal's number as one byte. It replies with 1 if that
//! signal was pending, and consumes it, or with 0. So a late reply is still correct, and one signal
//! cannot be mistaken for another.

use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::Duration;
use std::{mem, ptr};

use libc::c_int;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::SENTINEL_COMMAND;
use super::signals::{Signals, TERMINATION_SIGNALS};
use crate::children::{Child, Children, current_exe_command};

/// How long the sender may take to signal the rest of the group. `timeout` and systemd signal their
/// main process first.
const GROUP_SIGNAL_GRACE: Duration = Duration::from_millis(200);
/// How long to wait for a sentinel that does not reply, for example because it is stopped.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct SignalSentinel {
    child: Child,
    /// The sentinel's standard input and output, until a query fails. The sentinel exits when this
    /// socket closes.
    socket: Option<UnixStream>,
}

impl SignalSentinel {
    pub(super) fn start(children: &Children) -> io::Result<SignalSentinel> {
        let (socket, other_end) = std::os::unix::net::UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let other_end = OwnedFd::from(other_end);
        let mut command = current_exe_command()?;
        command.arg(SENTINEL_COMMAND).stderr(Stdio::null());
        command.stdin(other_end.try_clone()?).stdout(other_end);
        // Block the signals before `exec`, so that none can kill the sentinel while it starts.
        let blocked = signal_set(&TERMINATION_SIGNALS.map(Signal::as_raw));
        // SAFETY: the closure makes one async-signal-safe call, on an initialised set.
        unsafe {
            command.pre_exec(move || {
                match libc::sigprocmask(libc::SIG_BLOCK, &blocked, ptr::null_mut()) {
                    0 => Ok(()),
                    _ => Err(io::Error::last_os_error()),
                }
            })
        };
        let socket = Some(UnixStream::from_std(socket)?);
        Ok(SignalSentinel { child: children.spawn(&mut command)?, socket })
    }

    /// Whether the sentinel has also received `signal`, which `signals` has just returned. If the
    /// sentinel has failed, returns false, so that the signal is repeated rather than lost.
    pub(super) async fn has_received(&mut self, signal: Signal, signals: &mut Signals) -> bool {
        if !self.query(signal).await {
            sleep(GROUP_SIGNAL_GRACE).await;
            if !self.query(signal).await {
                return false;
            }
        }
        // The reply also covers the signals of this kind that have arrived meanwhile. Query again
        // after each, in case it arrived just after the reply.
        while signals.take_pending(signal).await {
            self.query(signal).await;
        }
        true
    }

    async fn query(&mut self, signal: Signal) -> bool {
        // A failure closes the socket, because a late reply would answer the next query.
        let Some(mut socket) = self.socket.take() else { return false };
        let reply = async {
            socket.write_u8(signal.as_raw() as u8).await?;
            socket.read_u8().await
        };
        let Ok(Ok(reply)) = timeout(REPLY_TIMEOUT, reply).await else { return false };
        self.socket = Some(socket);
        reply == 1
    }

    pub(super) async fn stop(self) {
        self.child.signal(Signal::KILL);
        self.child.wait_for_exit().await;
    }
}

/// The main function of the sentinel process: answers queries until the launcher exits.
pub(super) fn run() -> io::Result<()> {
    let mut output = io::stdout().lock();
    for number in io::stdin().lock().bytes() {
        output.write_all(&[take_pending(number?.into()).into()])?;
        output.flush()?;
    }
    Ok(())
}

/// Consumes a blocked signal if it is pending, and returns whether it was.
fn take_pending(signal: c_int) -> bool {
    let mut pending = signal_set(&[]);
    // SAFETY: the sets are initialised, and the pointers are valid during the calls.
    unsafe {
        libc::sigpending(&mut pending) == 0
            && libc::sigismember(&pending, signal) == 1
            && libc::sigwait(&signal_set(&[signal]), &mut 0) == 0
    }
}

fn signal_set(signals: &[c_int]) -> libc::sigset_t {
    // SAFETY: zeroes are a valid `sigset_t`, and the calls write only to the set.
    unsafe {
        let mut set = mem::zeroed();
        libc::sigemptyset(&mut set);
        for signal in signals {
            libc::sigaddset(&mut set, *signal);
        }
        set
    }
}
