//! Runs the commands that `docs/operations.md` shows, in one shell and one folder, and checks the
//! metrics and log texts that the page names.
//!
//! The test only replaces the ports by free ones. It sets a small quota, so that the commands
//! against a lack of space have something to do.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use coracle_tests::commands;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::running::free_port;
use coracle_tests::wait::eventually;
use regex::Regex;
use rustix::process::{Pid, Signal, kill_process_group};

const PAGE: &str = "../docs/operations.md";
/// The section whose commands need a cluster without space.
const NO_SPACE: &str = "Make room when there is no space";

/// Ends the members with the script, and ignores the exit codes of stopped ones, as a user does.
const BEFORE: &str = "\
set -e
trap 'jobs -p | xargs --no-run-if-empty kill -9 || true' EXIT
wait() { builtin wait \"$@\" || true; }
export ETCD_QUOTA_BACKEND_BYTES=16000000
";
/// Overwrites a key until the quota is reached.
const FILL: &str = "\
head --bytes=1000000 /dev/zero | tr '\\0' x > filler
while coracle ctl put filler < filler; do :; done
coracle ctl alarm list | grep NOSPACE
";

/// The page's commands as one script.
fn script(page: &str) -> Result<String> {
    let parts = Regex::new(r"(?ms)^## (?<title>[^\n]+)$|^```sh\n(?<commands>.*?)^```$")?;
    let mut script = BEFORE.to_owned();
    for part in parts.captures_iter(page) {
        if let Some(commands) = part.name("commands") {
            script += commands.as_str();
        } else if &part["title"] == NO_SPACE {
            script += FILL;
        }
    }
    ensure!(script.contains(FILL), "the section {NO_SPACE:?} has another title");
    Ok(script)
}

/// Replaces the ports of the page (2379, 2380, 22379 …) by free ones.
fn with_free_ports(script: &str) -> Result<String> {
    let port = Regex::new(r"\b[23]?23(79|80)\b")?;
    let mut free = BTreeMap::new();
    for found in port.find_iter(script) {
        if !free.contains_key(found.as_str()) {
            free.insert(found.as_str(), free_port()?.to_string());
        }
    }
    Ok(port.replace_all(script, |found: &regex::Captures<'_>| free[&found[0]].clone()).into_owned())
}

/// Makes the programs available under the names that the page uses.
fn link_programs(folder: &Path) -> Result<()> {
    fs::create_dir(folder)?;
    for (name, program) in [
        ("coracle", programs::coracle()?),
        ("etcd", programs::etcd()?),
        ("etcdctl", programs::etcdctl(EtcdctlRelease::V35)?),
        ("etcdutl", programs::etcdutl()?),
    ] {
        symlink(fs::canonicalize(program)?, folder.join(name))?;
    }
    Ok(())
}

/// Runs the script with `bash` in `folder`. The error contains the end of its output, in which bash
/// shows each command.
fn run(script: &str, folder: &Path, programs: &Path) -> Result<()> {
    let log = folder.join("output");
    let output = File::create(&log)?;
    let mut bash = commands::isolated("bash");
    bash.envs(commands::timeout_variables());
    bash.args(["-x", "-c", script]).current_dir(folder).stdin(Stdio::null());
    let path = std::env::var("PATH").unwrap_or_default();
    bash.env("PATH", format!("{}:{path}", programs.display())).env("ETCDCTL_API", "3");
    // A group of its own, so that no member outlives the test.
    let mut bash = bash.stdout(output.try_clone()?).stderr(output).process_group(0).spawn()?;
    let status = eventually("the end of the script", || Ok(bash.try_wait()?));
    let group = Pid::from_raw(i32::try_from(bash.id())?).context("a process id")?;
    // Fails if all processes of the group have ended.
    let _ = kill_process_group(group, Signal::KILL);
    if !status.as_ref().is_ok_and(|status| status.success()) {
        let output = fs::read(&log)?;
        let output = String::from_utf8_lossy(&output);
        let lines: Vec<_> = output.lines().collect();
        bail!("{status:?}:\n{}", lines[lines.len().saturating_sub(40)..].join("\n"));
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_operations_page_work() -> Result<()> {
    let page = fs::read_to_string(PAGE)?;
    let folder = tempfile::tempdir()?;
    let (work, programs) = (folder.path().join("work"), folder.path().join("programs"));
    fs::create_dir(&work)?;
    link_programs(&programs)?;
    run(&with_free_ports(&script(&page)?)?, &work, &programs)?;
    let metrics = fs::read_to_string(work.join("metrics.txt"))?;
    let name = Regex::new(r"\b(etcd|process)_[a-z_]+\b")?;
    for metric in name.find_iter(&page) {
        let metric = metric.as_str();
        ensure!(metrics.contains(&format!("\n{metric}")), "{metric} is not in the metrics");
    }
    Ok(())
}

/// The page explains texts of the log; each must still be in the code.
#[test]
fn the_log_texts_of_the_operations_page_exist() -> Result<()> {
    let page = fs::read_to_string(PAGE)?;
    let (_, section) = page.split_once("## What the log says").context("the section of the log")?;
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    let texts: Vec<&str> = rows
        .filter_map(|row| row.split('|').nth(1))
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .collect();
    ensure!(texts.len() > 10, "the table has another form: {texts:?}");
    let mut sources = String::new();
    let mut folders =
        ["core", "server", "crates/api", "crates/native", "crates/net", "crates/tools"]
            .map(|it| Path::new("..").join(it).join("src"))
            .to_vec();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else {
                sources += &String::from_utf8_lossy(&fs::read(path)?);
            }
        }
    }
    for text in texts {
        ensure!(sources.contains(text), "no message contains {text:?}");
    }
    Ok(())
}
