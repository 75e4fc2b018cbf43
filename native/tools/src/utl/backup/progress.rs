//! Reports the progress of long operations on standard error, and cancels them cleanly on a signal.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use coracle_api::humanize::humanize_bytes;
use coracle_backup::destination::RetryContext;

use crate::utl::print_error;

const REPORT_INTERVAL: Duration = Duration::from_secs(2);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);
static IS_MEMBER_PROCESS: AtomicBool = AtomicBool::new(false);

/// Sends progress reports to the log instead of standard error, because this process is a member. A
/// member also handles its own signals.
pub(super) fn report_to_log() {
    IS_MEMBER_PROCESS.store(true, Ordering::Relaxed);
}

fn is_member_process() -> bool {
    IS_MEMBER_PROCESS.load(Ordering::Relaxed)
}

pub(in crate::utl) fn warn(text: &str) {
    if is_member_process() {
        tracing::warn!("{text}")
    } else {
        print_error(&format!("Warning: {text}"))
    }
}

/// Makes the first Ctrl-C or SIGTERM fail the next report, so that the temporary files, which are
/// large and contain secrets, are removed. A second signal terminates the process.
pub(in crate::utl) fn catch_signals() {
    extern "C" fn on_signal(signal: libc::c_int) {
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
        // SAFETY: `signal` is async-signal-safe, and takes only integers.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    if is_member_process() {
        return;
    }
    for signal in [libc::SIGINT, libc::SIGTERM] {
        // SAFETY: the handler neither allocates nor takes a lock.
        unsafe {
            libc::signal(signal, on_signal as extern "C" fn(libc::c_int) as libc::sighandler_t)
        };
    }
}

pub(super) fn is_interrupted() -> bool {
    IS_INTERRUPTED.load(Ordering::Relaxed)
}

/// The retry context that lets a command wait out an outage of the destination.
pub(super) struct CliRetryContext;

impl RetryContext for CliRetryContext {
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
    reported_at: Instant,
    bytes: u64,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        Progress { reported_at: Instant::now(), bytes: 0 }
    }

    pub(crate) fn report(&mut self, text: impl FnOnce() -> String) -> Result<()> {
        ensure!(!is_interrupted(), "interrupted");
        if self.reported_at.elapsed() >= REPORT_INTERVAL {
            self.reported_at = Instant::now();
            if is_member_process() { tracing::info!("{}", text()) } else { print_error(&text()) }
        }
        Ok(())
    }

    /// Adds `bytes` to the progress towards about `total` bytes, and reports it if due.
    pub(in crate::utl) fn add(&mut self, action: &str, bytes: usize, total: u64) -> Result<()> {
        self.bytes += bytes as u64;
        let done = self.bytes;
        self.report(|| format!("{action}: {} of {}", humanize_bytes(done), humanize_bytes(total)))
    }
}
