//! Tests `coracle demo`: its processes, ports, data and faults. `tests/browser` injects the faults
//! through the web UI.

use std::fs::{self, File};
use std::net::UdpSocket;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Instant;

use anyhow::{Context, Result};
use coracle_api::console::*;
use coracle_tests::cluster::{ServerKind, http_get};
use coracle_tests::console::{Console, data};
use coracle_tests::http::HttpClient;
use coracle_tests::member::{self, LONG_ELECTION_TIMEOUT};
use coracle_tests::programs;
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// Keeps the demo off its default ports, so that they stay free for other programs. The demo uses a
/// TCP port only if it can also bind the UDP port of the same number, so this function binds those
/// UDP ports. A bind failure is ignored: another process then holds the port.
///
/// The returned file lock serializes the tests. Otherwise one test could release the ports just
/// before another starts its demo.
fn reserve_default_ports() -> Result<([Option<UdpSocket>; 2], File)> {
    let lock_file = File::create(programs::scratch_dir()?.join("demo.lock"))?;
    lock_file.lock()?;
    Ok(([2379, 8080].map(|port| UdpSocket::bind(("127.0.0.1", port)).ok()), lock_file))
}

fn command(dir: &Path, arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(programs::coracle()?);
    command.current_dir(dir).arg("demo").args(arguments).env("TMPDIR", dir);
    // The demo must not pass `ETCD_*` variables on to its members: they may be meant for an
    // unrelated etcd.
    command.env("ETCD_NAME", "other").env_remove("CORACLE_PAGE_DIR");
    Ok(command)
}

/// Starts `command`, and returns its output once the output contains `last`.
fn start(mut command: Command, dir: &Path, last: &str) -> Result<(ChildGuard, String)> {
    let _ports = reserve_default_ports()?;
    let (path, mut output) = (dir.join("output"), String::new());
    let file = File::create(&path)?;
    let running = ChildGuard(command.stdout(file.try_clone()?).stderr(file).spawn()?);
    let started = eventually(last, || {
        output = fs::read_to_string(&path).unwrap_or_default();
        Ok(output.contains(last) && output.ends_with('\n'))
    });
    started.with_context(|| output.clone()).map(|()| (running, output))
}

struct Demo {
    running: ChildGuard,
    console: Console,
}

impl Demo {
    /// Starts a demo in `dir`, with a stub web UI of two files.
    fn start(dir: &Path, arguments: &[&str]) -> Result<Demo> {
        let page = dir.join("page");
        fs::create_dir_all(&page)?;
        for file in ["index.html", "coracle.wasm"] {
            fs::write(page.join(file), file)?;
        }
        let mut command = command(dir, arguments)?;
        command.env("CORACLE_PAGE_DIR", page);
        command.args(["--", LONG_ELECTION_TIMEOUT, "--strict-reconfig-check=false"]);
        let (running, output) = start(command, dir, "console: ")?;
        let url = output.lines().find_map(|line| line.strip_prefix("console: http://"));
        let (address, token) =
            url.and_then(|url| url.split_once("/?console#token=")).context("URL")?;
        Ok(Demo { running, console: Console::new(address).with_header(DEMO_TOKEN_HEADER, token) })
    }

    async fn process_ids(&self) -> Result<Vec<u32>> {
        let members = self.console.wait_for_cluster(|_| true).await?.members;
        let id = |member: Member| match member.process? {
            ProcessState::Running(id) | ProcessState::Paused(id) => Some(id),
            _ => None,
        };
        Ok(members.into_iter().filter_map(id).collect())
    }

    /// Waits until all `members` agree that one of them is the leader; returns the leader's number.
    async fn wait_for_leader(&self, members: &[u8]) -> Result<u8> {
        let find = |cluster: &Cluster| {
            let member = |number: &u8| &cluster.members[usize::from(*number) - 1];
            let follows = |one, leader| member(one).report.as_ref().map(|it| it.leader) == leader;
            let leads =
                |it: &&u8| members.iter().all(|one| follows(one, Some(Some(member(it).id))));
            members.iter().find(leads).copied()
        };
        find(&self.console.wait_for_cluster(|it| find(it).is_some()).await?).context("no leader")
    }

    fn console_via_member(&self, member: u8) -> Console {
        self.console.with_header(DEMO_MEMBER_HEADER, &member.to_string())
    }

    fn stop_with(mut self, signal: Signal) -> Result<bool> {
        kill_process(Pid::from_child(&self.running.0), signal)?;
        Ok(self.running.0.wait()?.success())
    }
}

fn create_edit(key: &str) -> Edit {
    Edit { key: data(key), value: Some(data("v")), ..Edit::default() }
}

/// Whether the process is running. Zombies do not count: an orphan stays in the process table until
/// it is reaped.
fn is_running(process: u32) -> bool {
    fs::read_to_string(format!("/proc/{process}/stat")).is_ok_and(|it| !it.contains(") Z "))
}

#[tokio::test]
async fn faults_require_the_token_and_affect_processes_and_links() -> Result<()> {
    let dir = TempDir::new()?;
    let demo = Demo::start(dir.path(), &[])?;
    let (console, processes) = (&demo.console, demo.process_ids().await?);
    assert!(!console.address.ends_with(":8080"));
    assert_eq!(http_get(&console.address, "/")?, "index.html");
    for unauthorized in
        [Console::new(&console.address), console.with_header(DEMO_TOKEN_HEADER, "0")]
    {
        assert!(unauthorized.expect_error(&Fault::Crash(1)).await?.contains("token"));
        assert!(unauthorized.expect_error(&ListKeys::default()).await?.contains("token"));
    }
    for invalid in [Fault::Crash(0), Fault::Isolate(4), Fault::Cut(1, 1), Fault::Slow(1, 2, 99_999)]
    {
        console.expect_error(&invalid).await?;
    }

    let first = demo.wait_for_leader(&[1, 2, 3]).await?;
    let others: Vec<u8> = (1..=3).filter(|number| *number != first).collect();
    console.call(&Fault::Isolate(first)).await?;
    let second = demo.wait_for_leader(&others).await?;
    demo.console_via_member(second).call(&create_edit("majority")).await?;
    demo.console_via_member(first).expect_error(&create_edit("minority")).await?;
    assert_eq!(demo.console_via_member(first).call(&ListKeys::default()).await?.count, 0);

    console.call(&Fault::Crash(second)).await?;
    assert!(!is_running(processes[usize::from(second) - 1]));
    console.call(&Fault::Pause(first)).await?;
    console.call(&Fault::Heal).await?;
    let leader = demo.wait_for_leader(&[1, 2, 3]).await?;
    let follower = leader % 3 + 1;
    console.call(&Fault::Slow(leader, follower, MAX_DELAY_MS)).await?;
    let written = Instant::now();
    demo.console_via_member(leader).call(&create_edit("later")).await?;
    let later = GetKey { key: data("later"), revision: 0 };
    let found = demo.console_via_member(follower).call(&later).await?;
    assert!(found.is_none() || written.elapsed().as_millis() >= MAX_DELAY_MS.into());
    console.call(&Fault::Mend(follower, leader)).await?;
    let has_both = |member: &Member| member.report.as_ref().is_some_and(|it| it.keys >= 2);
    assert!(console.wait_for_cluster(|it| it.members.iter().all(has_both)).await?.links.is_empty());

    console.call(&Fault::Pause(1)).await?;
    let processes = demo.process_ids().await?;
    assert!(demo.stop_with(Signal::INT)?);
    assert!(processes.len() == 3 && !processes.into_iter().any(is_running));
    let mut left: Vec<_> = fs::read_dir(dir.path())?.flatten().map(|it| it.file_name()).collect();
    left.sort();
    assert_eq!(left, ["output", "page"]);
    Ok(())
}

#[tokio::test]
async fn data_persists_and_no_member_outlives_a_killed_demo() -> Result<()> {
    let (dir, kept) = (TempDir::new()?, ["--data-dir", "kept", "--fresh"]);
    let demo = Demo::start(dir.path(), &kept[..2])?;
    demo.console.call(&create_edit("a")).await?;
    let second = command(dir.path(), &kept)?.output()?;
    assert!(failure_stderr(&second).contains("another demo is using kept"), "{second:?}");
    demo.console.call(&Fault::Pause(2)).await?;
    let processes = demo.process_ids().await?;
    demo.stop_with(Signal::KILL)?;
    eventually("the end of the members", || Ok(!processes.iter().copied().any(is_running)))?;

    for (arguments, keys) in [(&kept[..2], 1), (&kept[..], 0)] {
        let demo = Demo::start(dir.path(), arguments)?;
        assert_eq!(demo.console.call(&ListKeys::default()).await?.count, keys);
        demo.console.call(&Fault::Pause(2)).await?;
        let processes = demo.process_ids().await?;
        assert!(demo.stop_with(Signal::TERM)? && !processes.into_iter().any(is_running));
    }
    Ok(())
}

#[tokio::test]
async fn console_lists_removed_and_added_members_in_stable_order() -> Result<()> {
    let dir = TempDir::new()?;
    let demo = Demo::start(dir.path(), &[])?;
    let leader = usize::from(demo.wait_for_leader(&[1, 2, 3]).await?) - 1;
    let (members, removed) =
        (demo.console.wait_for_cluster(|_| true).await?.members, (leader + 1) % 3);
    let request = format!(r#"{{"ID": "{}"}}"#, members[removed].id);
    let mut client = HttpClient::new(members[leader].client_urls[0].trim_start_matches("http://"));
    let reply = client.post("/v3/cluster/member/remove", &request).await?;
    assert!(reply.status.is_success(), "{}", reply.text());
    let is_removed = |it: &Cluster| it.members[removed].process == Some(ProcessState::Removed);
    let members = demo.console.wait_for_cluster(is_removed).await?.members;
    assert_eq!((members.len(), members.iter().filter(|it| it.is_voter()).count()), (3, 2));

    let flags = ["--initial-cluster-state=existing"];
    let mut added = member::Member::new(ServerKind::Coracle, dir.path(), "added", &flags)?;
    let peer = &added.peer_url;
    let request = format!(r#"{{"peerURLs": ["{peer}"], "isLearner": true}}"#);
    let reply = client.post("/v3/cluster/member/add", &request).await?;
    assert!(reply.status.is_success(), "{}", reply.text());
    let voters = members.iter().filter(|it| it.is_voter());
    let initial: String = voters.map(|it| format!("{}={},", it.name, it.peer_urls[0])).collect();
    added.flags.push(format!("--initial-cluster={initial}added={peer}"));
    added.start()?;
    demo.console
        .wait_for_cluster(|it| it.members.get(3).is_some_and(|it| it.report.is_some()))
        .await?;
    Ok(())
}

#[tokio::test]
async fn coracle_fault_supports_only_member_faults() -> Result<()> {
    let dir = TempDir::new()?;
    let demo = Demo::start(dir.path(), &[])?;
    let output = fs::read_to_string(dir.path().join("output"))?;
    let url = output.lines().find_map(|line| line.strip_prefix("console: ")).context("no URL")?;
    let fault = |arguments: &[&str]| {
        anyhow::Ok(Command::new(programs::coracle()?).arg("fault").args(arguments).output()?)
    };
    let printed = output.lines().find_map(|line| line.split_once(" fault ")).context("no hint")?.1;
    let isolated = fault(&Vec::from_iter(printed.split(' ').chain(["--no-wait"])))?;
    assert!(isolated.stdout.starts_with(b"isolated member-"), "{isolated:?}");
    assert_eq!(demo.console.wait_for_cluster(|_| true).await?.links.len(), 2);
    assert!(fault(&["--url", url, "heal"])?.status.success());
    assert!(fault(&["--url", url, "crash", "follower"])?.status.success());
    assert_eq!(demo.process_ids().await?.len(), 2);
    for verb in ["reset", "disconnect", "compact"] {
        assert!(
            failure_stderr(&fault(&["--url", url, verb])?).contains("only the members' faults")
        );
    }
    Ok(())
}

#[test]
fn under_nohup_the_demo_survives_a_hangup_on_its_given_ports_with_private_files() -> Result<()> {
    let dir = TempDir::new()?;
    let [a, b, c, console] = [free_port()?, free_port()?, free_port()?, free_port()?];
    let ports = [format!("--client-ports={a},{b},{c}"), format!("--console-port={console}")];
    let mut nohup = Command::new("nohup");
    nohup.arg(programs::coracle()?).args(["demo", "--data-dir=kept"]).args(&ports);
    nohup.current_dir(&dir).env_remove("CORACLE_PAGE_DIR");
    let (running, output) = start(nohup, dir.path(), "endpoints: ")?;
    assert!(output.contains(&format!("endpoints: 127.0.0.1:{a},127.0.0.1:{b},127.0.0.1:{c}\n")));
    assert!(output.contains(&format!("--url 127.0.0.1:{console} ")), "{output}");

    let members = output.lines().filter_map(|line| line.split_once(", process ")?.1.parse().ok());
    let processes = Vec::from_iter(members.chain([running.0.id()]));
    assert_eq!(processes.len(), 4);
    for process in processes {
        // The lowest bit of the mask is SIGHUP.
        let status = fs::read_to_string(format!("/proc/{process}/status"))?;
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:\t"));
        assert_eq!(u64::from_str_radix(ignored.context("no mask")?, 16)? & 1, 1);
    }

    for (flag, port) in ports.iter().zip([a, console]) {
        let second = command(dir.path(), &[flag])?.output()?;
        assert!(failure_stderr(&second).contains(&format!("cannot listen on port {port}")));
    }
    let kept = dir.path().join("kept");
    for path in fs::read_dir(&kept)?.flatten().map(|entry| entry.path()).chain([kept]) {
        assert_eq!(fs::metadata(&path)?.mode() & 0o077, 0, "{}", path.display());
    }
    Ok(())
}

fn failure_stderr(output: &Output) -> String {
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_binary_without_the_web_ui_starts_the_members_and_prints_a_hint() -> Result<()> {
    let dir = TempDir::new()?;
    let (_running, output) = start(command(dir.path(), &[])?, dir.path(), "cargo xtask www")?;
    let endpoints = output.lines().find_map(|line| line.strip_prefix("endpoints: ")).unwrap();
    for endpoint in endpoints.split(',') {
        assert!(!endpoint.ends_with(":2379") && http_get(endpoint, "/version")?.contains("etcd"));
    }
    Ok(())
}

#[test]
fn help_is_short_and_argument_errors_suggest_a_fix() -> Result<()> {
    let dir = TempDir::new()?;
    let help = Command::new(programs::coracle()?).arg("--help").output()?;
    let help = String::from_utf8(help.stdout)?;
    assert!(help.lines().count() < 20 && help.contains("  demo "), "{help}");
    let _ports = reserve_default_ports()?;
    fs::create_dir_all(dir.path().join("own/member-2"))?;
    for (arguments, text) in [
        (&["--quota-backend-bytes=1"][..], "put member flags after `--`"),
        (&["--data-dir=own", "--fresh"], "own/member-2 was not created by a demo"),
        (&["--data-dir"], "--data-dir needs a directory"),
        (&["--client-ports=1,2"], "--client-ports needs three different ports"),
        (&["--client-ports", "1,2,1"], "--client-ports needs three different ports"),
        (&["--console-port=0"], "--console-port needs a port"),
        (&["--", "--unheard-of"], "flag provided but not defined: -unheard-of"),
    ] {
        let error = failure_stderr(&command(dir.path(), arguments)?.output()?);
        assert!(error.contains(text), "{error}");
    }
    Ok(())
}
