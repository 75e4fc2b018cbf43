//! Runs the commands of the operator's manual, and checks the metrics and log texts that it names.
//!
//! Each section of `docs/operations/practice.md` runs alone on that page's cluster. The test only
//! replaces the ports by free ones. It sets a small quota, so that the commands against a lack of
//! space have something to do. `machines.sh` runs the commands that are written for three machines.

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

const PAGE: &str = "../docs/operations/practice.md";
/// The section whose commands need a cluster without space.
const NO_SPACE: &str = "Make room when there is no space";

const SETUP: &str = "Start a cluster with TLS";

/// Ends the members with the script. Their election timeout is the long one of all tests, because
/// an election on a busy machine would fail the command that is under way.
const BEFORE: &str = "\
trap 'jobs -p | xargs --no-run-if-empty kill -9 || true' EXIT
export ETCD_QUOTA_BACKEND_BYTES=16000000 ETCD_ELECTION_TIMEOUT=5000
";
/// Overwrites a key until the quota is reached.
const FILL: &str = "\
head --bytes=1000000 /dev/zero | tr '\\0' x > filler
until coracle ctl alarm list | grep NOSPACE; do
  while coracle ctl put filler < filler; do :; done
done
";

/// The title and the commands of each section that has any. A block that fails ends the script.
fn sections(page: &str) -> Result<Vec<(&str, String)>> {
    let block = Regex::new(r"(?ms)^```sh\n(.*?)^```$")?;
    let all =
        page.split("\n## ").filter_map(|section| section.split_once('\n')).map(|(title, text)| {
            (
                title,
                String::from_iter(
                    block.captures_iter(text).map(|found| format!("{{\n{}}} || exit\n", &found[1])),
                ),
            )
        });
    Ok(all.filter(|(_, commands)| !commands.is_empty()).collect())
}

/// Runs `commands` on a new cluster, which must have three healthy members afterwards. Returns the
/// folder.
fn run_on_cluster(commands: &str) -> Result<tempfile::TempDir> {
    let (page, folder) = (fs::read_to_string(PAGE)?, tempfile::tempdir()?);
    let (_, setup) =
        sections(&page)?.into_iter().find(|(title, _)| *title == SETUP).context(SETUP)?;
    let programs = folder.path().join("programs");
    link_programs(&programs)?;
    run(&with_free_ports(&format!("{BEFORE}{setup}{commands}healthy"))?, folder.path(), &programs)?;
    Ok(folder)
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
fn the_commands_of_the_practice_page_work() -> Result<()> {
    let page = fs::read_to_string(PAGE)?;
    let (sections, mut metrics) = (sections(&page)?, String::new());
    ensure!(sections.iter().any(|(title, _)| *title == NO_SPACE), "{NO_SPACE:?} has another title");
    for (title, commands) in sections.iter().filter(|(title, _)| *title != SETUP) {
        let before = if *title == NO_SPACE { FILL } else { "" };
        let folder =
            run_on_cluster(&format!("{before}{commands}")).with_context(|| title.to_string())?;
        metrics += &fs::read_to_string(folder.path().join("metrics.txt")).unwrap_or_default();
    }
    let name = Regex::new(r"\b(etcd|process)_[a-z_]+\b")?;
    let mut pages = String::new();
    for entry in fs::read_dir("../docs/operations")? {
        pages += &fs::read_to_string(entry?.path())?;
    }
    ensure!(name.is_match(&pages), "the alerts have moved");
    for metric in name.find_iter(&pages) {
        let metric = metric.as_str();
        ensure!(metrics.contains(&format!("\n{metric}")), "{metric} is not in the metrics");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_restore_without_its_snapshot_leaves_the_cluster_running() -> Result<()> {
    let page = fs::read_to_string(PAGE)?;
    let (_, commands) = sections(&page)?
        .into_iter()
        .find(|(title, _)| *title == "Back up and restore")
        .context("the section")?;
    let commands = commands
        .replace("save backup.db", "save missing/backup.db")
        .replace("} || exit", "} && exit 1");
    run_on_cluster(&format!("{commands}coracle ctl get greeting | grep hello || exit\n")).map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_users_page_work() -> Result<()> {
    run_page("../docs/users.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_backups_page_work() -> Result<()> {
    run_on_machines("backups.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_install_page_work() -> Result<()> {
    run_on_machines("operations/install.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_monitor_page_work() -> Result<()> {
    run_on_machines("operations/monitor.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_members_page_work() -> Result<()> {
    run_on_machines("operations/members.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_snapshots_page_work() -> Result<()> {
    run_on_machines("operations/snapshots.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_recover_page_work() -> Result<()> {
    run_on_machines("operations/recover.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_damage_page_work() -> Result<()> {
    run_on_machines("operations/damage.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_space_page_work() -> Result<()> {
    run_on_machines("operations/space.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_upgrade_page_work() -> Result<()> {
    run_on_machines("operations/upgrade.md")
}

#[test]
#[ignore = "needs etcd"]
fn the_commands_of_the_move_page_work() -> Result<()> {
    run_on_machines("operations/move-from-etcd.md")
}

/// Runs the commands of `docs/deploy.md`, and then those of `page`, which is a path below `docs`.
fn run_on_machines(page: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let programs = folder.path().join("programs");
    link_programs(&programs)?;
    symlink(fs::canonicalize("../docs")?, folder.path().join("docs"))?;
    let arguments = format!("set -- docs {page} {} {}\n", free_port()?, free_port()?);
    run(&(arguments + include_str!("machines.sh")), folder.path(), &programs)
}

fn run_page(path: &str) -> Result<()> {
    let page = fs::read_to_string(path)?;
    run_on_cluster(&String::from_iter(sections(&page)?.into_iter().map(|(_, commands)| commands)))
        .map(drop)
}

/// The page explains texts of the log; each must still be in the code.
#[test]
fn the_log_texts_of_the_operations_page_exist() -> Result<()> {
    let page = fs::read_to_string("../docs/operations/log-messages.md")?;
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let texts: Vec<&str> = rows
        .filter_map(|row| row.split('|').nth(1))
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .collect();
    ensure!(texts.len() > 10, "the table has another form: {texts:?}");
    let mut sources = String::new();
    let mut folders = [
        "core",
        "server",
        "crates/api",
        "crates/backup",
        "crates/native",
        "crates/net",
        "crates/tools",
    ]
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
