//! Reads a password from the terminal without showing it. If a signal ends the process meanwhile,
//! echo is switched on again first.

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
            let silence = EchoGuard::new(&terminal)?;
            BufReader::new(&terminal).read_line(&mut line)?;
            drop(silence);
            // The typed line break was not shown either.
            terminal.write_all(b"\n")?;
        }
        Err(_) => line = String::from_utf8(super::input::read_line()?).map_err(io::Error::other)?,
    }
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Signals that end the process while it asks for a password. The interrupt is not among them: it
/// ends the command, which then calls [`restore`].
const ENDING: [libc::c_int; 3] = [libc::SIGTERM, libc::SIGHUP, libc::SIGQUIT];

/// The terminal whose echo is off, with its former settings; null if there is none.
static SAVED_TERMINAL: AtomicPtr<SavedTerminal> = AtomicPtr::new(ptr::null_mut());

struct SavedTerminal {
    terminal: RawFd,
    before: libc::termios,
}

/// Switches echo on again, if it is off. Safe to call from a signal handler.
pub(super) fn restore() {
    // SAFETY: the pointer is null, or comes from a box that is never freed.
    let silenced = unsafe { SAVED_TERMINAL.load(Ordering::Acquire).as_ref() };
    if let Some(SavedTerminal { terminal, before }) = silenced {
        // `before` is a complete termios. If the terminal rejects its own settings, nothing more
        // can be done.
        _ = unsafe { libc::tcsetattr(*terminal, libc::TCSANOW, before) };
    }
}

/// Restores the terminal and raises the signal again, which then ends the process.
extern "C" fn end(signal: libc::c_int) {
    restore();
    // SAFETY: both calls take plain numbers, and signal handlers may make them.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

/// Installs [`end`] as the handler of `signal`, unless the signal is ignored; returns the former
/// handler.
fn handle(signal: libc::c_int) -> libc::sighandler_t {
    let handler: extern "C" fn(libc::c_int) = end;
    // SAFETY: the handler does only what a signal handler may do.
    let before = unsafe { libc::signal(signal, handler as libc::sighandler_t) };
    if before == libc::SIG_IGN {
        // A plain number. `nohup` ignores a signal, for example.
        unsafe { libc::signal(signal, before) };
    }
    before
}

/// Keeps the terminal's echo off until it is dropped.
struct EchoGuard {
    /// The former handlers of the signals in [`ENDING`].
    handlers: [libc::sighandler_t; ENDING.len()],
}

impl EchoGuard {
    fn new(terminal: &File) -> io::Result<EchoGuard> {
        let terminal = terminal.as_raw_fd();
        let mut settings = MaybeUninit::uninit();
        // SAFETY: the descriptor is open, and `settings` has room for what is written to it.
        if unsafe { libc::tcgetattr(terminal, settings.as_mut_ptr()) } != 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the call above succeeded, and so it has filled `settings`.
        let before = unsafe { settings.assume_init() };
        let mut silent = before;
        silent.c_lflag &= !libc::ECHO;
        // Never freed, because a signal handler may still read it; passwords are rarely asked for.
        SAVED_TERMINAL
            .store(Box::into_raw(Box::new(SavedTerminal { terminal, before })), Ordering::Release);
        let silence = EchoGuard { handlers: ENDING.map(handle) };
        // SAFETY: the descriptor is open, and `silent` is a whole termios.
        match unsafe { libc::tcsetattr(terminal, libc::TCSANOW, &silent) } {
            0 => Ok(silence),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        restore();
        SAVED_TERMINAL.store(ptr::null_mut(), Ordering::Release);
        for (signal, handler) in ENDING.into_iter().zip(self.handlers) {
            // SAFETY: the handler is the one that was there before.
            unsafe { libc::signal(signal, handler) };
        }
    }
}
