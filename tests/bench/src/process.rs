//! The CPU time and memory that a server process has used, and the bytes it has written (Linux).

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// CPU time that these processes have used so far, in user and system mode, over all threads,
/// including those that have exited. The CPU clock of an exited process stays readable until the
/// process is reaped.
pub(crate) fn cpu(processes: &[u32]) -> Result<Duration> {
    let mut sum = Duration::ZERO;
    for process in processes {
        let id = libc::pid_t::try_from(*process)?;
        let (mut clock, mut time) = (0, libc::timespec::default());
        // SAFETY: each call writes only to the local variable that it is given.
        let is_read = unsafe {
            libc::clock_getcpuclockid(id, &mut clock) == 0
                && libc::clock_gettime(clock, &mut time) == 0
        };
        ensure!(is_read, "process {process} is gone");
        sum += Duration::new(time.tv_sec.try_into()?, time.tv_nsec.try_into()?);
    }
    Ok(sum)
}

/// Resident memory of these processes together, in bytes, including the resident pages of mapped
/// files.
pub(crate) fn memory(processes: &[u32]) -> Result<u64> {
    processes.iter().map(|process| Ok(proc_field(*process, "status", "VmRSS:")? * 1024)).sum()
}

/// Resident memory without mapped files, in bytes. etcd maps its database, and the kernel can
/// reclaim those pages at any time.
pub(crate) fn anonymous_memory(process: u32) -> Result<u64> {
    Ok(proc_field(process, "status", "RssAnon:")? * 1024)
}

/// The bytes that these processes have passed to `write` and its variants, for files and sockets.
pub(crate) fn bytes_written(processes: &[u32]) -> Result<u64> {
    processes.iter().map(|process| proc_field(*process, "io", "wchar:")).sum()
}

/// The bytes that these processes have caused to be sent to storage.
pub(crate) fn bytes_stored(processes: &[u32]) -> Result<u64> {
    processes.iter().map(|process| proc_field(*process, "io", "write_bytes:")).sum()
}

/// The number after `label` in a file of `/proc/PID`.
fn proc_field(process: u32, file: &str, label: &str) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{process}/{file}"))
        .with_context(|| format!("process {process} is gone"))?;
    let number = text.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next());
    Ok(number.with_context(|| format!("no {label} in /proc/{process}/{file}"))?.parse()?)
}
