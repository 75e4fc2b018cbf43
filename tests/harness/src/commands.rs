//! Builds `etcdctl` and `coracle ctl` commands that are unaffected by environment variables and by
//! the load on the machine.

use std::env;
use std::ffi::OsStr;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::programs::{self, EtcdctlRelease};
use crate::wait::DEADLINE;

/// A command for `program` without the environment variables from which etcd and its tools read
/// flags.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in env::vars_os() {
        if variable.to_string_lossy().starts_with("ETCD") {
            command.env_remove(variable);
        }
    }
    command
}

/// `etcdctl` with [`DEADLINE`] as its timeouts. Later flags can override them.
pub fn etcdctl(release: EtcdctlRelease) -> Result<Command> {
    let mut command = isolated(programs::etcdctl(release)?);
    command.env("ETCDCTL_API", "3").args(timeout_flags());
    Ok(command)
}

/// `coracle ctl`, with the same timeouts as [`etcdctl`].
pub fn coracle_ctl() -> Result<Command> {
    let mut command = isolated(programs::coracle()?);
    command.arg("ctl").args(timeout_flags());
    Ok(command)
}

fn timeout_flags() -> [String; 2] {
    ["dial", "command"].map(|name| format!("--{name}-timeout={}s", DEADLINE.as_secs()))
}

/// The same timeouts as environment variables, for command lines that must stay unchanged. etcdctl
/// rejects a setting that is both a flag and a variable.
pub fn timeout_variables() -> [(&'static str, String); 2] {
    ["ETCDCTL_DIAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"]
        .map(|name| (name, format!("{}s", DEADLINE.as_secs())))
}

/// Runs `command`, which must succeed, and returns its standard output.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
