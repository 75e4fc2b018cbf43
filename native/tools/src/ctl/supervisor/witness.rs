//! Tells whether a signal was sent to `ctl` alone, or to its whole process group or service.
//!
//! The kernel does not say. So an idle process in the same group blocks all signals, and those that
//! it receives stay pending. It is `cat` rather than this program, so that it is not hit when `ctl`
//! is signalled by name. Without `cat` or Linux's `/proc`, it seems to receive no signals.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::{fs, mem, ptr};

pub(super) struct Witness(Option<Child>);

impl Witness {
    /// The process exits with this one, which holds the other end of its input.
    pub(super) fn start() -> Witness {
        let mut command = Command::new("cat");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let block_signals = || {
            // SAFETY: `sigfillset` initialises the set.
            unsafe {
                let mut all = mem::zeroed();
                libc::sigfillset(&mut all);
                libc::sigprocmask(libc::SIG_BLOCK, &all, ptr::null_mut());
            }
            Ok(())
        };
        // SAFETY: the closure neither allocates nor takes a lock.
        unsafe { command.pre_exec(block_signals) };
        Witness(command.spawn().ok())
    }

    pub(super) fn has_received(&self, signal: i32) -> bool {
        self.pending_signals().is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
    }

    fn pending_signals(&self) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.0.as_ref()?.id())).ok()?;
        let mask = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"))?;
        u64::from_str_radix(mask.trim(), 16).ok()
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        if let Some(process) = &mut self.0 {
            _ = process.kill();
            _ = process.wait();
        }
    }
}
