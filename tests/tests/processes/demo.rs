//! Tests `coracle demo`: its processes, ports, data and faults. `tests/browser` clicks the faults.

use std::fs::{self, File};
use std::net::UdpSocket;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Instant;

use anyhow::{Context, Result};
use coracle_api::console::*;
use coracle_tests::cluster::{Kind, http_get};
use coracle_tests::console::{Console, data};
use coracle_tests::http::HttpClient;
use coracle_tests::member::{self, LONG_ELECTIONS};
use coracle_tests::programs;
use coracle_tests::running::Running;
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// The demo takes a port only with the UDP port of the same number, so these tests leave the usual
/// ones to others. Another process may hold them already.
///
/// Tests take turns through the locked file. Otherwise one could free the ports just before another
/// one starts its demo.
fn hold_usual_ports() -> Result<([Option<UdpSocket>; 2], File)> {
    let turn = File::create(programs::scratch()?.join("demo.lock"))?;
    turn.lock()?;
    Ok(([2379, 8080].map(|port| UdpSocket::bind(("127.0.0.1", port)).ok()), turn))
}

fn command(folder: &Path, arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(programs::coracle()?);
    command.current_dir(folder).arg("demo").args(arguments).env("TMPDIR", folder);
    // A variable for another etcd must not reach the members.
    command.env("ETCD_NAME", "other").env_remove("CORACLE_PAGE_DIR");
    Ok(command)
}

/// Starts `command`, and returns its output once that contains `last`.
fn start(mut command: Command, folder: &Path, last: &str) -> Result<(Running, String)> {
    let _ports = hold_usual_ports()?;
    let (path, mut output) = (folder.join("output"), String::new());
    let file = File::create(&path)?;
    let running = Running(command.stdout(file.try_clone()?).stderr(file).spawn()?);
    let started = eventually(last, || {
        output = fs::read_to_string(&path).unwrap_or_default();
        Ok(output.contains(last) && output.ends_with('\n'))
    });
    started.with_context(|| output.clone()).map(|()| (running, output))
}

struct Demo {
    running: Running,
    console: Console,
}

impl Demo {
    /// Starts a demo in `folder`, with a page of two files.
    fn start(folder: &Path, arguments: &[&str]) -> Result<Demo> {
        let page = folder.join("page");
        fs::create_dir_all(&page)?;
        for file in ["index.html", "coracle.wasm"] {
            fs::write(page.join(file), file)?;
        }
        let mut command = command(folder, arguments)?;
        command.env("CORACLE_PAGE_DIR", page);
        command.args(["--", LONG_ELECTIONS, "--strict-reconfig-check=false"]);
        let (running, output) = start(command, folder, "console: ")?;
        let url = output.lines().find_map(|line| line.strip_prefix("console: http://"));
        let (address, token) =
            url.and_then(|url| url.split_once("/?console#token=")).context("URL")?;
        Ok(Demo { running, console: Console::new(address).with(DEMO_TOKEN, token) })
    }

    async fn processes(&self) -> Result<Vec<u32>> {
        let members = self.console.cluster_when(|_| true).await?.members;
        let id = |member: Member| match member.process? {
            Process::Running(id) | Process::Paused(id) => Some(id),
            _ => None,
        };
        Ok(members.into_iter().filter_map(id).collect())
    }

    /// Waits until all `members` follow one of them; returns its number.
    async fn leader_of(&self, members: &[u8]) -> Result<u8> {
        let find = |cluster: &Cluster| {
            let member = |number: &u8| &cluster.members[usize::from(*number) - 1];
            let follows = |one, leader| member(one).report.as_ref().map(|it| it.leader) == leader;
            let leads =
                |it: &&u8| members.iter().all(|one| follows(one, Some(Some(member(it).id))));
            members.iter().find(leads).copied()
        };
        find(&self.console.cluster_when(|it| find(it).is_some()).await?).context("no leader")
    }

    fn through(&self, member: u8) -> Console {
        self.console.with(DEMO_MEMBER, &member.to_string())
    }

    fn end(mut self, signal: Signal) -> Result<bool> {
        kill_process(Pid::from_child(&self.running.0), signal)?;
        Ok(self.running.0.wait()?.success())
    }
}

fn create(key: &str) -> Edit {
    Edit { key: data(key), value: Some(data("v")), mod_revision: 0 }
}

/// A process whose parent has ended stays in the table until another one waits for it.
fn runs(process: u32) -> bool {
    fs::read_to_string(format!("/proc/{process}/stat")).is_ok_and(|it| !it.contains(") Z "))
}

#[tokio::test]
async fn faults_need_the_token_and_reach_real_processes_and_links() -> Result<()> {
    let folder = TempDir::new()?;
    let demo = Demo::start(folder.path(), &[])?;
    let (console, processes) = (&demo.console, demo.processes().await?);
    assert!(!console.address.ends_with(":8080"));
    assert_eq!(http_get(&console.address, "/")?, "index.html");
    for stranger in [Console::new(&console.address), console.with(DEMO_TOKEN, "0")] {
        assert!(stranger.refusal(&Fault::Crash(1)).await?.contains("token"));
        assert!(stranger.refusal(&ListKeys::default()).await?.contains("token"));
    }
    for invalid in [Fault::Crash(0), Fault::Isolate(4), Fault::Cut(1, 1), Fault::Slow(1, 2, 99_999)]
    {
        console.refusal(&invalid).await?;
    }

    let first = demo.leader_of(&[1, 2, 3]).await?;
    let others: Vec<u8> = (1..=3).filter(|number| *number != first).collect();
    console.ask(&Fault::Isolate(first)).await?;
    let second = demo.leader_of(&others).await?;
    demo.through(second).ask(&create("majority")).await?;
    demo.through(first).refusal(&create("minority")).await?;
    assert_eq!(demo.through(first).ask(&ListKeys::default()).await?.count, 0);

    console.ask(&Fault::Crash(second)).await?;
    assert!(!runs(processes[usize::from(second) - 1]));
    console.ask(&Fault::Pause(first)).await?;
    console.ask(&Fault::Heal).await?;
    let leader = demo.leader_of(&[1, 2, 3]).await?;
    let follower = leader % 3 + 1;
    console.ask(&Fault::Slow(leader, follower, MAX_DELAY_MS)).await?;
    let written = Instant::now();
    demo.through(leader).ask(&create("later")).await?;
    let later = GetKey { key: data("later"), revision: 0 };
    let found = demo.through(follower).ask(&later).await?;
    assert!(found.is_none() || written.elapsed().as_millis() >= MAX_DELAY_MS.into());
    console.ask(&Fault::Mend(follower, leader)).await?;
    let has_both = |member: &Member| member.report.as_ref().is_some_and(|it| it.keys >= 2);
    assert!(console.cluster_when(|it| it.members.iter().all(has_both)).await?.links.is_empty());

    console.ask(&Fault::Pause(1)).await?;
    let processes = demo.processes().await?;
    assert!(demo.end(Signal::INT)?);
    assert!(processes.len() == 3 && !processes.into_iter().any(runs));
    let mut left: Vec<_> =
        fs::read_dir(folder.path())?.flatten().map(|it| it.file_name()).collect();
    left.sort();
    assert_eq!(left, ["output", "page"]);
    Ok(())
}

#[tokio::test]
async fn data_stays_in_its_folder_and_no_member_outlives_a_killed_demo() -> Result<()> {
    let (folder, kept) = (TempDir::new()?, ["--data-dir", "kept", "--fresh"]);
    let demo = Demo::start(folder.path(), &kept[..2])?;
    demo.console.ask(&create("a")).await?;
    let second = command(folder.path(), &kept)?.output()?;
    assert!(error(&second).contains("another demo is using kept"), "{second:?}");
    demo.console.ask(&Fault::Pause(2)).await?;
    let processes = demo.processes().await?;
    demo.end(Signal::KILL)?;
    eventually("the end of the members", || Ok(!processes.iter().copied().any(runs)))?;

    for (arguments, keys) in [(&kept[..2], 1), (&kept[..], 0)] {
        let demo = Demo::start(folder.path(), arguments)?;
        assert_eq!(demo.console.ask(&ListKeys::default()).await?.count, keys);
        demo.console.ask(&Fault::Pause(2)).await?;
        let processes = demo.processes().await?;
        assert!(demo.end(Signal::TERM)? && !processes.into_iter().any(runs));
    }
    Ok(())
}

#[tokio::test]
async fn a_removed_member_keeps_its_number_and_an_added_one_is_shown() -> Result<()> {
    let folder = TempDir::new()?;
    let demo = Demo::start(folder.path(), &[])?;
    let leader = usize::from(demo.leader_of(&[1, 2, 3]).await?) - 1;
    let (members, removed) = (demo.console.cluster_when(|_| true).await?.members, (leader + 1) % 3);
    let request = format!(r#"{{"ID": "{}"}}"#, members[removed].id);
    let mut client = HttpClient::new(members[leader].client_urls[0].trim_start_matches("http://"));
    let reply = client.post("/v3/cluster/member/remove", &request).await?;
    assert!(reply.status.is_success(), "{}", reply.text());
    let is_removed = |it: &Cluster| it.members[removed].process == Some(Process::Removed);
    let members = demo.console.cluster_when(is_removed).await?.members;
    assert_eq!((members.len(), members.iter().filter(|it| it.is_voter()).count()), (3, 2));

    let flags = ["--initial-cluster-state=existing"];
    let mut added = member::Member::new(Kind::Coracle, folder.path(), "added", &flags)?;
    let peer = &added.peer_url;
    let request = format!(r#"{{"peerURLs": ["{peer}"], "isLearner": true}}"#);
    let reply = client.post("/v3/cluster/member/add", &request).await?;
    assert!(reply.status.is_success(), "{}", reply.text());
    let voters = members.iter().filter(|it| it.is_voter());
    let initial: String = voters.map(|it| format!("{}={},", it.name, it.peer_urls[0])).collect();
    added.flags.push(format!("--initial-cluster={initial}added={peer}"));
    added.start()?;
    demo.console.cluster_when(|it| it.members.get(3).is_some_and(|it| it.report.is_some())).await?;
    Ok(())
}

#[tokio::test]
async fn coracle_fault_injects_only_the_members_faults() -> Result<()> {
    let folder = TempDir::new()?;
    let demo = Demo::start(folder.path(), &[])?;
    let output = fs::read_to_string(folder.path().join("output"))?;
    let url = output.lines().find_map(|line| line.strip_prefix("console: ")).context("no URL")?;
    let fault = |arguments: &[&str]| {
        anyhow::Ok(Command::new(programs::coracle()?).arg("fault").args(arguments).output()?)
    };
    let printed = output.lines().find_map(|line| line.split_once(" fault ")).context("no hint")?.1;
    let isolated = fault(&Vec::from_iter(printed.split(' ').chain(["--no-wait"])))?;
    assert!(isolated.stdout.starts_with(b"isolated member-"), "{isolated:?}");
    assert_eq!(demo.console.cluster_when(|_| true).await?.links.len(), 2);
    assert!(fault(&["--url", url, "heal"])?.status.success());
    assert!(fault(&["--url", url, "crash", "follower"])?.status.success());
    assert_eq!(demo.processes().await?.len(), 2);
    for verb in ["reset", "disconnect", "compact"] {
        assert!(error(&fault(&["--url", url, verb])?).contains("only the members' faults"));
    }
    Ok(())
}

fn error(output: &Output) -> String {
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_binary_without_the_page_starts_the_members_and_says_how_to_get_it() -> Result<()> {
    let folder = TempDir::new()?;
    let (_running, output) = start(command(folder.path(), &[])?, folder.path(), "cargo xtask www")?;
    let endpoints = output.lines().find_map(|line| line.strip_prefix("endpoints: ")).unwrap();
    for endpoint in endpoints.split(',') {
        assert!(!endpoint.ends_with(":2379") && http_get(endpoint, "/version")?.contains("etcd"));
    }
    Ok(())
}

#[test]
fn help_and_wrong_arguments_are_short_and_name_the_way_out() -> Result<()> {
    let folder = TempDir::new()?;
    let help = Command::new(programs::coracle()?).arg("--help").output()?;
    let help = String::from_utf8(help.stdout)?;
    assert!(help.lines().count() < 20 && help.contains("  demo "), "{help}");
    let _ports = hold_usual_ports()?;
    fs::create_dir_all(folder.path().join("own/member-2"))?;
    for (arguments, text) in [
        (&["--quota-backend-bytes=1"][..], "put member flags after `--`"),
        (&["--data-dir=own", "--fresh"], "own/member-2 was not created by a demo"),
        (&["--data-dir"], "--data-dir needs a directory"),
        (&["--", "--unheard-of"], "flag provided but not defined: -unheard-of"),
    ] {
        let error = error(&command(folder.path(), arguments)?.output()?);
        assert!(error.contains(text), "{error}");
    }
    Ok(())
}
