//! Tests `--join`, `--start-from-backup` and `--start-from-snapshot` with real members.

mod from_backup;
mod from_snapshot;
mod join_policy;
mod kills;
mod long;
mod machines;
pub(crate) mod restore;

use std::fs;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::member::Member;
use coracle_tests::subprocess::free_address;
use coracle_tests::wait::eventually;
use rustix::process::Signal;

use self::machines::Machines;

#[test]
fn first_member_rejoins_with_its_id_after_scale_up_and_wipe() -> Result<()> {
    let mut machines = Machines::new(3, 1, "")?;
    machines.start(&[1, 2])?;
    machines.expect_waiting(1, "no member with a majority responds")?;
    machines.start(&[0])?;
    let list = machines.expect_voters(&[0, 1, 2])?;
    ensure!(machines.ctl("auth status")?.contains("true"));
    machines.ctl("put a 1")?;
    // Paused members do not contact their peers, but their client ports still accept connections.
    machines.members[1..].iter().try_for_each(|member| member.signal(Signal::STOP))?;
    machines.wipe(&[0])?;
    machines.start(&[0])?;
    machines.expect_waiting(0, "no member with a majority responds")?;
    machines.members[1..].iter().try_for_each(|member| member.signal(Signal::CONT))?;
    ensure!(machines.expect_voters(&[0, 1, 2])? == list);
    ensure!(machines.has_logged(0, "replaced its log and database"));
    ensure!(machines.ctl("get a")? == "a\n1\n");

    // A member that has data starts even when all its peers are down.
    machines.members[2].stop()?;
    machines.members[..2].iter_mut().for_each(Member::kill);
    machines.start(&[2])?;
    machines.wait_for_any_log(2, &[machines::VOTER_LOG_LINE])
}

#[test]
fn two_wiped_members_do_not_bootstrap_while_the_third_has_data() -> Result<()> {
    let mut machines = Machines::new(3, 3, "")?;
    machines.start(&[0, 1, 2])?;
    machines.expect_voters(&[0, 1, 2])?;
    machines.ctl("put a 1")?;
    machines.members[2].wait_healthy()?;
    machines.members[2].stop()?;
    machines.wipe(&[0, 1])?;
    machines.start(&[0, 1])?;
    machines.expect_waiting(0, "has not confirmed that it is empty")?;
    machines.start(&[2])?;
    machines.expect_waiting(0, "--force-new-cluster")?;
    machines.expect_waiting(1, "restart n2 once with --force-new-cluster")?;

    machines.members[2].kill();
    machines.members[2].flags.push("--force-new-cluster".to_owned());
    machines.start(&[2])?;
    let list = machines.expect_voters(&[0, 1, 2])?;
    ensure!(machines.ctl("get a")? == "a\n1\n");

    // A leftover `--force-new-cluster` must not remove the other members again, even after a power
    // failure.
    machines.members.iter_mut().for_each(Member::kill);
    machines.start(&[2])?;
    machines.wait_for_any_log(2, &["ignoring --force-new-cluster"])?;
    machines.start(&[0, 1])?;
    ensure!(machines.expect_voters(&[0, 1, 2])? == list);

    // `--force-new-cluster` must not take effect again after a change of peer URL either.
    let moved = "--initial-advertise-peer-urls=https://127.0.0.1:1";
    machines.members[2].kill();
    machines.members[2].flags.push(moved.to_owned());
    machines.expect_start_failure(2, "has already acted on this data")
}

#[test]
fn wrong_flags_leave_the_cluster_unchanged() -> Result<()> {
    let mut machines = Machines::new(2, 1, "--former-peers-wait=0s")?;
    machines.start(&[0])?;
    let list = machines.expect_voters(&[0])?;
    machines.ctl("user add alice:secret")?;
    let Member { peer_url, client_url, .. } = &machines.members[0];
    for (flag, reason) in [
        (format!("--initial-advertise-peer-urls={peer_url}"), "another process is the member"),
        (format!("--listen-client-urls={client_url}"), "address already in use"),
        ("--join-user=root:wrong".to_owned(), "authentication failed"),
        ("--join-user=alice:secret".to_owned(), "needs a user with the root role"),
        ("--force-new-cluster".to_owned(), "needs data"),
        ("--join=".to_owned(), "--join is empty"),
    ] {
        machines.members[1].flags.push(flag);
        machines.expect_start_failure(1, reason)?;
        machines.members[1].flags.pop();
    }
    for (flag, reason) in [
        (format!("--listen-peer-urls=https://{}", free_address()?), "cannot reach itself"),
        ("--name=n0".to_owned(), "the cluster already has n0"),
    ] {
        machines.members[1].flags.push(flag);
        machines.start(&[1])?;
        machines.expect_waiting(1, reason)?;
        machines.members[1].stop()?;
        machines.members[1].flags.pop();
    }
    machines.members[1].flags.retain(|flag| !flag.starts_with("--join"));
    machines.members[1].wrapper = vec!["env".to_owned(), "ETCD_JOIN=".to_owned()];
    machines.expect_start_failure(1, "--join is empty")?;
    ensure!(machines.ctl("member list")? == list);
    Ok(())
}

/// A joining member leaves a dead learner in the member list if it is killed before it gets the
/// response to `member add`.
#[test]
fn a_dead_learner_is_reported_and_later_resumes_its_join() -> Result<()> {
    let mut machines = Machines::new(3, 1, "--former-peers-wait=0s")?;
    machines.start(&[0])?;
    machines.expect_voters(&[0])?;
    let url = &machines.members[1].peer_url;
    let added = machines.ctl(&format!("member add n1 --learner --peer-urls={url}"))?;
    let id = added.split_whitespace().nth(1).unwrap_or_default();
    machines.start(&[2])?;
    machines.expect_waiting(2, &format!("member remove {id}"))?;
    machines.start(&[1])?;
    ensure!(machines.expect_voters(&[0, 1, 2])?.contains(&format!("{id}, started, n1")));
    Ok(())
}

#[test]
fn a_member_with_only_its_wal_and_a_partial_file_rejoins() -> Result<()> {
    let mut machines = Machines::new(3, 3, "--former-peers-wait=0s")?;
    let log = machines.path("log");
    machines.members[2].flags.push(format!("--wal-dir={}", log.display()));
    machines.start(&[0, 1, 2])?;
    let list = machines.expect_voters(&[0, 1, 2])?;
    machines.wipe(&[2])?;
    let snap = machines.members[2].data_dir.join("member/snap");
    fs::create_dir_all(&snap)?;
    fs::write(snap.join("members"), "")?;
    machines.start(&[2])?;
    ensure!(machines.expect_voters(&[0, 1, 2])? == list);
    ensure!(log.join("damaged-wal-0000000000000001").exists());
    Ok(())
}

#[test]
fn health_probes_are_served_during_a_repair() -> Result<()> {
    let mut machines = Machines::new(3, 3, "--former-peers-wait=0s")?;
    machines.start(&[0, 1, 2])?;
    machines.expect_voters(&[0, 1, 2])?;
    machines.members[0].stop()?;
    machines.members[1].kill();
    fs::write(machines.members[0].data_dir.join("member/snap/replace-data"), "")?;
    machines.start(&[0])?;
    machines.expect_waiting(0, "asks the other members for a copy")
}

#[test]
#[ignore = "needs etcd"]
fn join_adds_no_learner_to_an_etcd_cluster() -> Result<()> {
    let etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let join = format!("--join={}", etcd.endpoint(0));
    let mut member = Member::new(ServerKind::Coracle, etcd.dir(), "joiner", &[&join])?;
    member.start()?;
    eventually("the reason", || Ok(member.log().contains("cannot join an etcd cluster")))?;
    ensure!(!etcd.log(0).contains(&member.peer_url));
    Ok(())
}
