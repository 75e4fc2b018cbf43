//! The launcher of `coracle test`: forwards signals to the supervisor, and returns its exit code.

use std::collections::HashSet;
use std::ffi::OsString;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{self, Path, PathBuf};
use std::{env, fs, io};

use anyhow::{Context, Result, bail};
use coracle_tools::supervision::session;
use rustix::process::Signal;

use super::cleanup::Sessions;
use super::options::Options;
use super::sentinel::SignalSentinel;
use super::signals::{Signals, end_of_input, signal_exit_code};
use super::supervisor::STARTED_FILE;
use super::{DIRECTORY_VARIABLE, SUPERVISOR_COMMAND, cleanup, exit_code};
use crate::children::{Children, current_exe_command};

pub(super) const DIRECTORY_PREFIX: &str = "coracle-test-";

pub(super) async fn run(options: &Options, arguments: &[OsString]) -> Result<u8> {
    let (children, mut signals) = (Children::start_reaper()?, Signals::install()?);
    cleanup::adopt_orphans();
    let directory = new_directory_path()?;
    let shares_group = !options.command.is_empty() && options.steps.is_none();
    let mut sentinel = shares_group.then(|| SignalSentinel::start(&children)).transpose()?;
    let mut command = current_exe_command()?;
    // SAFETY: the call has no preconditions.
    let group = unsafe { libc::getpgrp() };
    command.arg(SUPERVISOR_COMMAND).arg(std::process::id().to_string()).arg(group.to_string());
    // In its own process group, the supervisor survives a signal that kills the caller's whole
    // group.
    command.arg(&directory).args(arguments).process_group(0);
    if options.command.is_empty() {
        // Only this process may read the terminal, so relay the end of input through a pipe.
        let ((reader, writer), end) = (io::pipe()?, end_of_input()?);
        command.stdin(reader);
        tokio::spawn(async move { drop((end.await, writer)) });
    }
    let supervisor = children.spawn(&mut command).context("cannot start the supervisor")?;
    let mut received = HashSet::new();
    let status = loop {
        let signal = tokio::select! {
            biased;
            signal = signals.next() => signal,
            status = supervisor.wait_for_exit() => break status,
        };
        received.insert(signal.as_raw());
        let is_in_group = is_command_in_group(&directory, group);
        let reached_group = match &mut sentinel {
            Some(sentinel) => sentinel.has_received(signal, &mut signals).await,
            None => false,
        };
        if !(reached_group && is_in_group) {
            supervisor.signal(signal);
        }
    };
    if let Some(sentinel) = sentinel {
        sentinel.stop().await;
    }
    if status.signal().is_some() || directory.exists() {
        let sessions = Sessions { caller: session(), supervisor: supervisor.id().cast_signed() };
        cleanup::terminate_descendants(sessions).await;
        cleanup::delete_run_directory(&directory);
    }
    if status.signal().is_some_and(|own| !received.contains(&own)) {
        bail!("the cluster's supervisor was killed ({status})");
    }
    // Re-raise `SIGINT`: a shell aborts its script after Ctrl-C only if its command was killed by
    // that signal.
    if received.contains(&libc::SIGINT) && exit_code(status) == signal_exit_code(Signal::INT) {
        coracle_tools::ctl::die_by_signal(libc::SIGINT);
    }
    Ok(exit_code(status))
}

/// Whether the command is running in `group`. Some commands, such as `timeout`, create their own.
fn is_command_in_group(directory: &Path, group: libc::pid_t) -> bool {
    let copies = fs::read_to_string(directory.join(STARTED_FILE)).unwrap_or_default();
    // SAFETY: the call has no preconditions.
    let is_in_group = |copy| unsafe { libc::getpgid(copy) } == group;
    copies.lines().flat_map(str::parse).any(is_in_group)
}

/// Chooses the path of the run's directory. The supervisor creates it, so that it never exists
/// without a process that will delete it.
fn new_directory_path() -> io::Result<PathBuf> {
    // In a nested run, use the outer run's directory as the parent, so that the files are deleted
    // even if the outer run kills both this launcher and its supervisor.
    let outer = env::var_os(DIRECTORY_VARIABLE).map(PathBuf::from).filter(|it| it.is_dir());
    let name = format!("{DIRECTORY_PREFIX}{:016x}", rand::random::<u64>());
    path::absolute(outer.unwrap_or_else(env::temp_dir).join(name))
}
