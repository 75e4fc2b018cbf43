//! Tests `coracle test` and `coracle fault`. The tests that use etcd's Go client are in
//! `tests/clients`.

mod commands_under_faults;
mod faults;
mod lifecycle;
mod schedule;
mod signals;

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::{commands, programs};
use serde_json::Value;
use tempfile::TempDir;

/// Builds a `coracle test` command that runs in `directory` and keeps its temporary files in
/// `directory/tmp`.
fn coracle_test(directory: &Path, arguments: &[&str]) -> Result<Command> {
    fs::create_dir_all(directory.join("tmp"))?;
    let mut command = commands::isolated(fs::canonicalize(programs::coracle()?)?);
    command.arg("test").args(arguments).current_dir(directory).env("TMPDIR", directory.join("tmp"));
    command.envs(commands::timeout_variables());
    Ok(command)
}

fn utf8_lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn stdout_on_success(output: Output) -> Result<String> {
    ensure!(
        output.status.success(),
        "{}{}",
        utf8_lossy(&output.stdout),
        utf8_lossy(&output.stderr)
    );
    Ok(utf8_lossy(&output.stdout))
}

/// The live processes whose working directory is `directory`.
fn processes_in(directory: &Path) -> Vec<u32> {
    let ids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = ids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| fs::read_link(format!("/proc/{id}/cwd")).is_ok_and(|cwd| cwd == directory))
        .collect()
}

fn is_cleaned_up(directory: &Path) -> Result<bool> {
    Ok(processes_in(directory).is_empty() && fs::read_dir(directory.join("tmp"))?.count() == 0)
}

/// A test cluster, started by running `coracle test` without a command.
struct TestCluster {
    running: ChildGuard,
    /// The JSON description of the cluster that `coracle test` printed.
    description: Value,
    directory: TempDir,
}

impl TestCluster {
    fn start(arguments: &[&str]) -> Result<TestCluster> {
        let directory = TempDir::new()?;
        let mut command = coracle_test(directory.path(), arguments)?;
        let mut running = ChildGuard(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let mut line = String::new();
        BufReader::new(running.0.stdout.take().context("no output")?).read_line(&mut line)?;
        Ok(TestCluster { running, description: serde_json::from_str(&line)?, directory })
    }

    /// The string at this JSON pointer in the description.
    fn field(&self, pointer: &str) -> &str {
        self.description.pointer(pointer).and_then(Value::as_str).expect(pointer)
    }

    fn fault_command(&self, line: &str) -> Result<Command> {
        let mut command = Command::new(programs::coracle()?);
        command.env("CORACLE_FAULT_URL", self.field("/url"));
        command.env("CORACLE_FAULT_TOKEN", self.field("/token"));
        command.arg("fault").args(line.split(' '));
        Ok(command)
    }

    fn fault(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&stdout_on_success(
            self.fault_command(line)?.arg("--json").output()?,
        )?)?)
    }

    /// Runs `coracle ctl` against the endpoint at this JSON pointer.
    fn ctl(&self, endpoint: &str, line: &str) -> Result<String> {
        let mut command = commands::coracle_ctl()?;
        command.arg("--endpoints").arg(self.field(endpoint)).args(line.split(' '));
        stdout_on_success(command.output()?)
    }

    /// Closes stdin, which must make `coracle test` clean up and exit.
    fn close(mut self) -> Result<()> {
        drop(self.running.0.stdin.take());
        ensure!(self.running.0.wait()?.success());
        ensure!(is_cleaned_up(self.directory.path())?, "something is left behind");
        Ok(())
    }
}
