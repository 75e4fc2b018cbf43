//! Finds this process's descendants and ties their lifetime to its own, for the commands that
//! supervise other programs. Only Linux supports this; elsewhere there seem to be no descendants.

use std::collections::HashMap;
use std::process::Command;
use std::{fs, io, mem, ptr};

use rustix::process::{Pid, Signal, getpid};

/// A process, as `/proc/PID/stat` describes it.
pub struct Process {
    pub pid: Pid,
    parent: i32,
    pub(crate) group: i32,
    pub session: i32,
    pub is_zombie: bool,
}

impl Process {
    /// Returns `None` if the process no longer exists.
    fn read(pid: Pid) -> Option<Process> {
        let stat = fs::read(format!("/proc/{}/stat", pid.as_raw_pid())).ok()?;
        // The second field is the program's name in parentheses, which may contain anything.
        let stat = String::from_utf8_lossy(&stat);
        let fields = Vec::from_iter(stat.rsplit_once(") ")?.1.split(' '));
        let number = |index: usize| fields.get(index)?.parse().ok();
        // The main thread can be a zombie while other threads are still running, so check the
        // thread count.
        let is_zombie = fields[0] == "Z" && number(17)? <= 1;
        Some(Process { pid, parent: number(1)?, group: number(2)?, session: number(3)?, is_zombie })
    }
}

/// This process's descendants, parents before their children.
pub fn descendants() -> Vec<Process> {
    let mut children: HashMap<i32, Vec<Process>> = HashMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let pid = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
        if let Some(process) = pid.and_then(Process::read) {
            children.entry(process.parent).or_default().push(process);
        }
    }
    let mut found = children.remove(&getpid().as_raw_pid()).unwrap_or_default();
    let mut next = 0;
    while let Some(process) = found.get(next) {
        found.extend(children.remove(&process.pid.as_raw_pid()).unwrap_or_default());
        next += 1;
    }
    found
}

/// The session of this process.
pub fn session() -> i32 {
    // SAFETY: the call takes only an integer. libc is used because rustix rejects session ID 0,
    // which is returned for a session in another PID namespace.
    unsafe { libc::getsid(0) }
}

/// Makes orphaned descendants children of this process, so that they can still be found.
pub fn adopt_orphans() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(getpid()))?;
    Ok(())
}

/// Makes the kernel kill the child when the thread that spawned it exits, even by `kill -9`.
#[cfg(target_os = "linux")]
pub fn die_with_parent(command: &mut Command) {
    use std::os::unix::process::CommandExt;

    let set_death_signal =
        || Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?);
    // SAFETY: the closure makes one system call, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(set_death_signal) };
}

#[cfg(not(target_os = "linux"))]
pub fn die_with_parent(_: &mut Command) {}

/// Whether this process ignores `signal`, as it does `SIGHUP` under `nohup`.
pub fn is_ignored(signal: Signal) -> bool {
    // SAFETY: zeroes are a valid `sigaction`, and without a new action the call only fills it.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(signal.as_raw(), ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
