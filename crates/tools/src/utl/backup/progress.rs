//! Reports long work on standard error, and ends it cleanly after a signal.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use coracle_api::humanize::humanize_bytes;
use coracle_backup::destination::Waiter;

use crate::utl::print_error;

const PAUSE: Duration = Duration::from_secs(2);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);
static IS_MEMBER: AtomicBool = AtomicBool::new(false);

/// Says that this process is a member, which has a log and handles its signals itself.
pub(super) fn report_to_log() {
    IS_MEMBER.store(true, Ordering::Relaxed);
}

fn is_member() -> bool {
    IS_MEMBER.load(Ordering::Relaxed)
}

pub(in crate::utl) fn warn(text: &str) {
    if is_member() { tracing::warn!("{text}") } else { print_error(&format!("Warning: {text}")) }
}

/// Makes the first Ctrl-C or SIGTERM fail the next report, so that the temporary files, which are
/// large and contain secrets, are removed. A second signal ends the process.
pub(in crate::utl) fn catch_signals() {
    extern "C" fn note(signal: libc::c_int) {
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
        // SAFETY: this call is allowed in a handler, and takes plain numbers.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    if is_member() {
        return;
    }
    for signal in [libc::SIGINT, libc::SIGTERM] {
        // SAFETY: the handler neither allocates nor takes a lock.
        unsafe { libc::signal(signal, note as extern "C" fn(libc::c_int) as libc::sighandler_t) };
    }
}

pub(super) fn is_interrupted() -> bool {
    IS_INTERRUPTED.load(Ordering::Relaxed)
}

/// Waits out an outage of the destination for a user at the command line.
pub(super) struct Terminal;

impl Waiter for Terminal {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&self, pause: Duration) -> Result<()> {
        std::thread::sleep(pause);
        ensure!(!is_interrupted(), "interrupted");
        Ok(())
    }

    fn warn(&self, text: &str) {
        warn(text);
    }
}

pub(crate) struct Progress {
    reported: Instant,
    bytes: u64,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        Progress { reported: Instant::now(), bytes: 0 }
    }

    pub(crate) fn report(&mut self, text: impl FnOnce() -> String) -> Result<()> {
        ensure!(!is_interrupted(), "interrupted");
        if self.reported.elapsed() >= PAUSE {
            self.reported = Instant::now();
            if is_member() { tracing::info!("{}", text()) } else { print_error(&text()) }
        }
        Ok(())
    }

    /// Counts `bytes` more of about `total`.
    pub(in crate::utl) fn add(&mut self, action: &str, bytes: usize, total: u64) -> Result<()> {
        self.bytes += bytes as u64;
        let done = self.bytes;
        self.report(|| format!("{action}: {} of {}", humanize_bytes(done), humanize_bytes(total)))
    }
}
