//! Reads a password from the terminal without echo. If a signal terminates the process meanwhile,
//! echo is restored first.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, RawFd};
use std::ptr;
use std::sync::atomic::{AtomicPtr, Ordering};

/// Prompts on the controlling terminal and reads a line without echo. Without a terminal, reads a
/// line of standard input.
pub(super) fn read_password(prompt: &str) -> io::Result<String> {
    let mut line = String::new();
    match OpenOptions::new().read(true).write(true).open("/dev/tty") {
        Ok(mut terminal) => {
            terminal.write_all(prompt.as_bytes())?;
            let echo_guard = EchoGuard::new(&terminal)?;
            BufReader::new(&terminal).read_line(&mut line)?;
            drop(echo_guard);
            // The user's newline was not echoed either.
            terminal.write_all(b"\n")?;
        }
        Err(_) => line = String::from_utf8(super::input::read_line()?).map_err(io::Error::other)?,
    }
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Signals that terminate the process during a password prompt. `SIGINT` is not among them: it
/// cancels the command, which then calls [`restore`].
const TERMINATING_SIGNALS: [libc::c_int; 3] = [libc::SIGTERM, libc::SIGHUP, libc::SIGQUIT];

/// The terminal whose echo is off, with its former settings; null if there is none.
static SAVED_TERMINAL: AtomicPtr<SavedTerminal> = AtomicPtr::new(ptr::null_mut());

struct SavedTerminal {
    terminal: RawFd,
    original: libc::termios,
}

/// Re-enables echo, if it is disabled. Safe to call from a signal handler.
pub(super) fn restore() {
    // SAFETY: the pointer is null, or comes from a box that is never freed.
    let silenced = unsafe { SAVED_TERMINAL.load(Ordering::Acquire).as_ref() };
    if let Some(SavedTerminal { terminal, original }) = silenced {
        // `original` is a complete termios. Errors are ignored, because there is no other way to
        // restore the terminal.
        _ = unsafe { libc::tcsetattr(*terminal, libc::TCSANOW, original) };
    }
}

/// Restores the terminal and raises the signal again, which then terminates the process.
extern "C" fn restore_and_reraise(signal: libc::c_int) {
    restore();
    super::die_by_signal(signal);
}

/// Installs [`restore_and_reraise`] as the handler of `signal`, unless the signal is ignored;
/// returns the former handler.
fn install_handler(signal: libc::c_int) -> libc::sighandler_t {
    let handler: extern "C" fn(libc::c_int) = restore_and_reraise;
    // SAFETY: the handler calls only async-signal-safe functions.
    let before = unsafe { libc::signal(signal, handler as libc::sighandler_t) };
    if before == libc::SIG_IGN {
        // Keep ignoring a signal that was ignored, as under `nohup`. The call takes only integers.
        unsafe { libc::signal(signal, before) };
    }
    before
}

/// Keeps the terminal's echo off until it is dropped.
struct EchoGuard {
    /// The former handlers of the signals in [`TERMINATING_SIGNALS`].
    handlers: [libc::sighandler_t; TERMINATING_SIGNALS.len()],
}

impl EchoGuard {
    fn new(terminal: &File) -> io::Result<EchoGuard> {
        let terminal = terminal.as_raw_fd();
        let mut settings = MaybeUninit::uninit();
        // SAFETY: the descriptor is open, and `settings` is large enough for a termios.
        if unsafe { libc::tcgetattr(terminal, settings.as_mut_ptr()) } != 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the call above succeeded, and so it has filled `settings`.
        let original = unsafe { settings.assume_init() };
        let mut silent = original;
        silent.c_lflag &= !libc::ECHO;
        // Deliberately leaked, because a signal handler may still read it. Password prompts are
        // rare, so the leak is negligible.
        SAVED_TERMINAL.store(
            Box::into_raw(Box::new(SavedTerminal { terminal, original })),
            Ordering::Release,
        );
        let echo_guard = EchoGuard { handlers: TERMINATING_SIGNALS.map(install_handler) };
        // SAFETY: the descriptor is open, and `silent` is a whole termios.
        match unsafe { libc::tcsetattr(terminal, libc::TCSANOW, &silent) } {
            0 => Ok(echo_guard),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        restore();
        SAVED_TERMINAL.store(ptr::null_mut(), Ordering::Release);
        for (signal, handler) in TERMINATING_SIGNALS.into_iter().zip(self.handlers) {
            // SAFETY: this restores the previously installed handler.
            unsafe { libc::signal(signal, handler) };
        }
    }
}
