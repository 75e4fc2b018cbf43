//! Which process group owns the terminal on standard input.

use libc::{SIG_IGN, SIGTTOU, STDIN_FILENO};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process_group};

/// Whether standard input is a terminal that this process may read.
pub(super) fn is_ours() -> bool {
    // SAFETY: the calls take only integers.
    unsafe { libc::tcgetpgrp(STDIN_FILENO) == libc::getpgrp() }
}

/// Takes the terminal back if its owner is gone. An interactive shell that is killed cannot return
/// it, which would suspend the calling script at its next read.
pub(super) fn reclaim() {
    // SAFETY: the call takes only an integer.
    let owner = Pid::from_raw(unsafe { libc::tcgetpgrp(STDIN_FILENO) }.max(0));
    if owner.is_some_and(|owner| test_kill_process_group(owner) == Err(Errno::SRCH)) {
        // SAFETY: the calls take only integers, and `SIGTTOU` has no handler.
        unsafe {
            let former = libc::signal(SIGTTOU, SIG_IGN);
            libc::tcsetpgrp(STDIN_FILENO, libc::getpgrp());
            libc::signal(SIGTTOU, former);
        }
    }
}
