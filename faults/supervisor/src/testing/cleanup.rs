//! Terminates the processes and deletes the files that a `coracle test` run leaves behind.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use coracle_tools::supervision::{self, Process};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::warn;

/// The grace periods for leftover processes of the command, such as a `tee` of its output:
/// `FINISH_GRACE` before `SIGTERM`, and `TERMINATE_GRACE` after it.
const FINISH_GRACE: Duration = Duration::from_millis(100);
const TERMINATE_GRACE: Duration = Duration::from_secs(2);
/// How long to wait after `SIGKILL`. A process can survive it while it waits for a disk, or if it
/// belongs to another user.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How often deleting the directory is attempted, since a detached daemon may still be creating
/// files.
const DELETE_ATTEMPTS: usize = 5;

/// Makes this process a subreaper, which adopts its orphaned descendants, so that it can find them.
pub(super) fn adopt_orphans() {
    // Ignore a failure: at worst, an orphan outside the known process groups is left behind.
    _ = supervision::adopt_orphans();
}

/// The sessions in which a run starts processes. Whatever has left them is a daemon.
#[derive(Clone, Copy)]
pub(super) struct Sessions {
    pub(super) caller: i32,
    /// The supervisor's process ID, which is that of the session that it may start.
    pub(super) supervisor: i32,
}

/// Terminates all descendants, except daemons.
pub(super) async fn terminate_descendants(sessions: Sessions) {
    let stages = [
        (&[][..], FINISH_GRACE),
        (&[Signal::CONT, Signal::TERM], TERMINATE_GRACE),
        (&[Signal::KILL], KILL_TIMEOUT),
    ];
    for (signals, limit) in stages {
        let (deadline, mut signalled) = (Instant::now() + limit, Vec::new());
        while Instant::now() < deadline {
            let mut left = descendants(sessions);
            if left.is_empty() {
                return;
            }
            left.retain(|pid| !signalled.contains(pid));
            for (pid, signal) in left.iter().flat_map(|pid| signals.iter().map(move |it| (pid, it)))
            {
                // Ignore the error: the process may have exited.
                _ = kill_process(*pid, *signal);
            }
            signalled.extend(left);
            sleep(CHECK_INTERVAL).await;
        }
    }
    for pid in descendants(sessions) {
        warn(&format!("coracle test: cannot end process {}", pid.as_raw_pid()));
    }
}

fn descendants(Sessions { caller, supervisor }: Sessions) -> Vec<Pid> {
    let is_left = |it: &Process| !it.is_zombie && [caller, supervisor].contains(&it.session);
    supervision::descendants().into_iter().filter(is_left).map(|it| it.pid).collect()
}

/// Deletes the run's directory, if it exists, and warns if that fails.
pub(super) fn delete_run_directory(directory: &Path) {
    let mut deleted = Ok(());
    for _ in 0..DELETE_ATTEMPTS {
        deleted = fs::remove_dir_all(directory);
        if deleted.is_ok() || !directory.exists() {
            return;
        }
        // Ignore the error: the next attempt reports what is left.
        _ = make_writable(directory);
    }
    if let Err(error) = deleted {
        warn(&format!("coracle test: cannot delete {}: {error}", directory.display()));
    }
}

/// Makes a directory tree writable. Go's module cache, for example, has read-only directories.
fn make_writable(directory: &Path) -> io::Result<()> {
    fs::set_permissions(directory, fs::Permissions::from_mode(0o700))?;
    for entry in fs::read_dir(directory)?.flatten() {
        if entry.file_type()?.is_dir() {
            make_writable(&entry.path())?;
        }
    }
    Ok(())
}
