//! Child processes, whose stops and exits can be awaited.
//!
//! One task waits for all children, so that it also reaps the orphans that a subreaper adopts. A
//! process that uses this module must not wait for a child in any other way.

use std::collections::HashMap;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::sync::Arc;

use coracle_core::sync::Mutex;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChildState {
    Running,
    Stopped,
    Exited(ExitStatus),
}

/// The children that have not been reaped. Reaping takes the lock, so a signal sent while holding
/// the lock cannot reach another process that has reused the PID.
#[derive(Clone, Default)]
pub(crate) struct Children(Arc<Mutex<HashMap<Pid, watch::Sender<ChildState>>>>);

impl Children {
    /// Starts the reaper task on the current runtime.
    pub(crate) fn start_reaper() -> io::Result<Children> {
        let (children, mut changes) = (Children::default(), signal(SignalKind::child())?);
        let reaper = children.clone();
        tokio::spawn(async move {
            while changes.recv().await.is_some() {
                reaper.reap();
            }
        });
        Ok(children)
    }

    pub(crate) fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        let mut children = self.0.lock();
        let pid = Pid::from_child(&command.spawn()?);
        let (sender, state) = watch::channel(ChildState::Running);
        children.insert(pid, sender);
        Ok(Child { pid, state, children: self.clone() })
    }

    fn reap(&self) {
        let mut children = self.0.lock();
        let options = WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED;
        while let Ok(Some((pid, status))) = wait(options) {
            let Some(child) = children.get(&pid) else { continue };
            if status.stopped() {
                child.send_replace(ChildState::Stopped);
            } else if status.continued() {
                child.send_replace(ChildState::Running);
            } else {
                child.send_replace(ChildState::Exited(ExitStatus::from_raw(status.as_raw())));
                children.remove(&pid);
            }
        }
    }
}

#[derive(Clone)]
pub(crate) struct Child {
    pid: Pid,
    state: watch::Receiver<ChildState>,
    children: Children,
}

impl Child {
    pub(crate) fn id(&self) -> u32 {
        self.pid.as_raw_pid().unsigned_abs()
    }

    pub(crate) fn state(&self) -> ChildState {
        *self.state.borrow()
    }

    /// Sends `signal` to the child. Does nothing once the child has exited.
    pub(crate) fn signal(&self, signal: Signal) {
        let _unreaped = self.children.0.lock();
        if !matches!(self.state(), ChildState::Exited(_)) {
            _ = kill_process(self.pid, signal);
        }
    }

    /// Signals the process group that the child leads. The kernel reserves the group's ID while it
    /// has a process, so this may also be called right after the child's exit.
    pub(crate) fn signal_group(&self, signal: Signal) {
        _ = kill_process_group(self.pid, signal);
    }

    /// Waits until the child is in the `target` state, or has exited.
    pub(crate) async fn wait_for_state(&self, target: ChildState) {
        let is_reached =
            |state: &ChildState| *state == target || matches!(state, ChildState::Exited(_));
        // Ignore the error: the sender is dropped only after the child has exited.
        _ = self.state.clone().wait_for(is_reached).await;
    }

    pub(crate) async fn wait_for_exit(&self) -> ExitStatus {
        let mut state = self.state.clone();
        loop {
            if let ChildState::Exited(status) = *state.borrow_and_update() {
                return status;
            }
            _ = state.changed().await;
        }
    }
}

/// A command that runs the current executable.
pub(crate) fn current_exe_command() -> io::Result<Command> {
    let mut command = Command::new(current_exe_path()?);
    command.arg0("coracle");
    Ok(command)
}

pub(crate) fn current_exe_path() -> io::Result<std::path::PathBuf> {
    // `current_exe` fails if `/proc` is not mounted. Fall back to `argv[0]`, which is looked up as
    // a shell would.
    let path = std::env::current_exe().ok().or_else(|| std::env::args_os().next().map(Into::into));
    path.ok_or_else(|| io::Error::other("cannot find this program's executable"))
}
