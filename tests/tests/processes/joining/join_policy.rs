//! Tests the join policy: real members join only their own cluster, and the recovery steps in their
//! logs work.

use std::fs;
use std::io::copy;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir, initial_cluster};
use coracle_tests::commands::{coracle_ctl, run};
use coracle_tests::http::HttpClient;
use coracle_tests::member::{DEFAULT_ELECTION_TIMEOUT, Member};
use coracle_tests::wait::eventually;
use tokio::runtime::Runtime;

use super::machines::Machines;

const FORMER_CLUSTER_FILE: &str = "member/former-cluster";

fn ctl(member: &Member, line: &str) -> Result<String> {
    let endpoint = format!("--endpoints={}", member.client_url);
    eventually(line, || Ok(run(coracle_ctl()?.arg(&endpoint).args(line.split(' ')))))
        .map_err(|error| error.context(member.log_tail()))
}

fn expect_logged(member: &mut Member, text: &str) -> Result<()> {
    let logged = eventually(text, || member.ensure_running().map(|()| member.log().contains(text)));
    logged.map_err(|error| error.context(member.log_tail()))
}

/// Creates a member in the directory of `cluster`, without starting it.
fn new_member(cluster: &Cluster, name: &str, flags: &[&str]) -> Result<Member> {
    Member::new(
        ServerKind::Coracle,
        cluster.dir(),
        name,
        &[&[DEFAULT_ELECTION_TIMEOUT], flags].concat(),
    )
}

/// Returns a cluster that n0 bootstrapped alone, in which n0 and n1 have lost their disks. n2 has
/// contacted both since, is now stopped, and has the only copy of the data.
fn cluster_with_stopped_survivor() -> Result<Machines> {
    let mut machines = Machines::new(3, 1, "--former-peers-wait=0s")?;
    machines.start(&[0, 1, 2])?;
    machines.expect_voters(&[0, 1, 2])?;
    machines.ctl("put a 1")?;
    machines.members[2].wait_healthy()?;
    machines.wipe(&[0, 1])?;
    machines.start(&[0, 1])?;
    eventually("the evidence", || {
        Ok(machines.members[0].data_dir.join(FORMER_CLUSTER_FILE).exists())
    })?;
    machines.members[2].stop()?;
    machines.members[0].kill();
    machines.start(&[0])?;
    machines.expect_waiting(0, "may still have its data")?;
    Ok(machines)
}

#[test]
fn a_wiped_member_waits_for_the_stopped_survivor_even_after_a_restart() -> Result<()> {
    let mut machines = cluster_with_stopped_survivor()?;
    machines.members[2].flags.push("--force-new-cluster".to_owned());
    machines.start(&[2])?;
    machines.expect_voters(&[0, 1, 2])?;
    ensure!(machines.ctl("get a")? == "a\n1\n");
    ensure!(!machines.members[0].data_dir.join(FORMER_CLUSTER_FILE).exists());
    Ok(())
}

#[test]
fn wiped_member_stops_waiting_when_the_survivor_is_wiped_too() -> Result<()> {
    let mut machines = cluster_with_stopped_survivor()?;
    machines.wipe(&[2])?;
    machines.start(&[2])?;
    machines.expect_voters(&[0, 1, 2]).map(drop)
}

#[test]
fn wiped_member_stops_waiting_after_forget_cluster() -> Result<()> {
    let mut machines = cluster_with_stopped_survivor()?;
    machines.members[1].kill();
    machines.run_suggested_command(0, "forget-cluster", &[])?;
    machines.expect_voters(&[0]).map(drop)
}

#[test]
fn without_join_a_wiped_member_waits_until_all_its_former_peers_are_wiped() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    cluster.kill(0)?;
    fs::remove_dir_all(cluster.data_dir(0))?;
    cluster.restart(0)?;
    ensure!(!cluster.wait_for_exit(0)?.success());
    (0..3).try_for_each(|member| cluster.kill(member))?;
    cluster.restart(0)?;
    fs::remove_dir_all(cluster.data_dir(1))?;
    cluster.restart(1)?;
    let awaited = format!("may still have its data: {} (", cluster.name(2));
    eventually("the reason", || Ok(cluster.log(0).contains(&awaited)))?;
    fs::remove_dir_all(cluster.data_dir(2))?;
    cluster.restart(2)?;
    cluster.wait_healthy()
}

#[test]
fn wiped_member_rejoins_its_own_cluster_and_reports_a_foreign_one() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    let mut other = new_member(&cluster, "other", &[])?;
    other.start()?;
    other.wait_healthy()?;
    let join = format!("--join={},{}", other.client_url, cluster.endpoints());
    let mut joiner = new_member(&cluster, "joiner", &[&join])?;
    joiner.start()?;
    expect_logged(&mut joiner, "two clusters respond")?;

    cluster.add_flags(&[&join]);
    cluster.kill(2)?;
    fs::remove_dir_all(cluster.data_dir(2))?;
    cluster.restart(2)?;
    cluster.wait_healthy()?;
    eventually("the warning", || Ok(cluster.log(2).contains("--join leads to another cluster")))?;
    ensure!(ctl(&other, "member list")?.lines().count() == 1);
    Ok(())
}

#[test]
fn diagnose_reports_a_clone_that_ignores_join() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let mut clone = new_member(&cluster, "clone", &[&format!("--join={}", cluster.endpoint(0))])?;
    cluster.stop(0)?;
    copy_dir(&cluster.data_dir(0), &clone.data_dir)?;
    // The original member does not have to be running when the clone starts.
    clone.start()?;
    clone.wait_healthy()?;
    cluster.restart(0)?;
    expect_logged(&mut clone, "--join leads to another cluster")?;
    let diagnosed = coracle_ctl()?.args(["diagnose", "--endpoints", &clone.client_url]).output()?;
    let report = String::from_utf8(diagnosed.stdout)?;
    ensure!(report.contains("--join on clone points to another cluster"), "{report}");
    Ok(())
}

#[test]
fn joining_member_restores_quorum_after_member_add() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let mut second = new_member(&cluster, "second", &[&format!("--join={}", cluster.endpoint(0))])?;
    let add = ["member", "add", "second", "--peer-urls", &second.peer_url];
    run(coracle_ctl()?.args(["--endpoints", &cluster.endpoint(0)]).args(add))?;
    second.start()?;
    ctl(&second, "put a 1").map(drop)
}

/// Starts a proxy for `url` that, like a service mesh's sidecar, connects upstream only after a
/// connection's first bytes. Returns the proxy's URL.
fn start_sidecar_proxy(url: &str) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let own = format!("http://{}", listener.local_addr()?);
    let address = url.trim_start_matches("http://").to_owned();
    let pipe = |mut from: &TcpStream, mut to: &TcpStream| {
        _ = copy(&mut from, &mut to);
        _ = to.shutdown(Shutdown::Both);
    };
    let relay = move |caller: TcpStream, address: String| {
        if let Ok(member) = caller.peek(&mut [0]).and_then(|_| TcpStream::connect(address)) {
            thread::scope(|scope| {
                scope.spawn(|| pipe(&member, &caller));
                pipe(&caller, &member);
            });
        }
    };
    thread::spawn(move || {
        for caller in listener.incoming().flatten() {
            let address = address.clone();
            thread::spawn(move || relay(caller, address));
        }
    });
    Ok(own)
}

#[test]
fn a_cluster_bootstraps_behind_sidecars_unless_a_join_url_is_unknown() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--former-peers-wait=0s"];
    let new = |name| Member::new(ServerKind::Coracle, dir.path(), name, &flags);
    let mut members = [new("a")?, new("b")?];
    let list = format!("--initial-cluster={}", initial_cluster(&members));
    let urls = [
        start_sidecar_proxy(&members[0].client_url)?,
        start_sidecar_proxy(&members[1].client_url)?,
    ];
    for (member, url) in members.iter_mut().zip(&urls) {
        let join = format!("--join={}", urls.join(","));
        member.flags.extend([list.clone(), join, format!("--advertise-client-urls={url}")]);
        member.is_only_member = false;
    }
    let unknown = start_sidecar_proxy(&new("c")?.client_url)?;
    members[0].flags.push(format!("--join={},{unknown}", urls.join(",")));
    members.iter_mut().try_for_each(Member::start)?;
    expect_logged(&mut members[0], "if it has no member, remove it")?;
    members[0].kill();
    members[0].flags.pop();
    members[0].start()?;
    ctl(&members[1], "put a 1").map(drop)
}

#[test]
fn the_documented_steps_replace_a_corrupt_member() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    let alarm = r#"{"action":"ACTIVATE","alarm":"CORRUPT","memberID":"1"}"#;
    let mut client = HttpClient::new(&cluster.client_address(0));
    Runtime::new()?.block_on(client.post("/v3/maintenance/alarm", alarm))?;
    cluster.stop(2)?;
    fs::remove_dir_all(cluster.data_dir(2))?;
    cluster.add_flags(&[&format!("--join={}", cluster.endpoints())]);
    cluster.restart(2)?;
    eventually("the way out", || Ok(cluster.log(2).contains("coracle ctl alarm disarm")))?;
    let disarm = ["alarm", "disarm", "--endpoints", &cluster.endpoint(0)];
    eventually("the alarm's end", || Ok(run(coracle_ctl()?.args(disarm))))?;
    cluster.wait_healthy()
}
