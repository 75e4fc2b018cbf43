//! Runs the user's shell commands: `--setup`, `--ready` and `--check`.
//!
//! They connect to the members directly, so their requests are not mistaken for the program's.

use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Result;
use coracle_tools::supervision::die_with_parent;
use rustix::process::Signal;
use tokio::time::timeout;

use super::copies::sanitize_line;
use super::program::{CopyEnvironment, SpawnError};
use crate::children::Children;

const HOOK_TIMEOUT: Duration = Duration::from_secs(300);
/// How much of the end of a command's output is kept.
const MAX_OUTPUT_BYTES: u64 = 2_000;

pub(super) struct HookResult {
    /// The exit status, unless the command succeeded.
    pub(super) failure: Option<String>,
    pub(super) output: Vec<String>,
}

pub(super) async fn run_hook(
    script: &str,
    environment: &CopyEnvironment,
    children: &Children,
) -> Result<HookResult> {
    let mut log = tempfile::tempfile()?;
    let mut command = environment.direct().command(&["sh", "-c", script].map(Into::into));
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
    die_with_parent(command.process_group(0));
    let child = children.spawn(&mut command).map_err(|cause| SpawnError::new(&command, cause))?;
    let failure = match timeout(HOOK_TIMEOUT, child.wait_for_exit()).await {
        Ok(status) => (!status.success()).then(|| status.to_string()),
        Err(_) => {
            child.signal_group(Signal::KILL);
            Some(format!("no result within {} s", HOOK_TIMEOUT.as_secs()))
        }
    };
    let mut end = Vec::new();
    log.seek(SeekFrom::Start(log.metadata()?.len().saturating_sub(MAX_OUTPUT_BYTES)))?;
    log.take(MAX_OUTPUT_BYTES).read_to_end(&mut end)?;
    let output = end.split_inclusive(|byte| *byte == b'\n').map(sanitize_line).collect();
    Ok(HookResult { failure, output })
}
