//! Tests the rarer reasons why a starting member waits, and the fix that each one suggests.

use std::fs;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir, http_get, initial_cluster};
use coracle_tests::member::{DEFAULT_ELECTION_TIMEOUT, Member};
use coracle_tests::subprocess::free_address;
use coracle_tests::wait::eventually;

use crate::backup::{ctl, wait_for_backup};
use crate::joining::from_backup::{
    BACKUP_FLAGS, expect_restored, generation_dirs, member_after_disk_loss, mount_backup_dir,
    put_and_back_up,
};
use crate::joining::machines::{Machines, VOTER_LOG_LINE};

const NO_PEER_WAIT_FLAG: &str = "--former-peers-wait=0s";
const FORCE_NEW_CLUSTER: &str = "--force-new-cluster";

/// Creates `count` machines and starts the first `initial_members` as a cluster.
fn running_cluster(count: usize, initial_members: usize) -> Result<Machines> {
    let mut machines = Machines::new(count, initial_members, NO_PEER_WAIT_FLAG)?;
    let all = Vec::from_iter(0..initial_members);
    machines.start(&all)?;
    machines.expect_voters(&all)?;
    Ok(machines)
}

fn undo_last_flag(machines: &mut Machines, index: usize) -> Result<()> {
    machines.members[index].kill();
    machines.members[index].flags.pop();
    machines.start(&[index])
}

#[test]
fn replacement_member_suggests_removing_the_dead_one_not_forcing() -> Result<()> {
    let mut machines = running_cluster(5, 3)?;
    machines.wipe(&[2])?;
    let [first, second, _, new, _] = &machines.members[..] else { unreachable!() };
    let list = [first, second, new].map(|it| format!("{}={}", it.name, it.peer_url)).join(",");
    machines.restart_with(3, &format!("--initial-cluster={list}"))?;
    machines.run_suggested_command(3, "cannot add a member while n2", &[])?;
    machines.expect_voters(&[0, 1, 3])?;
    ensure!(!machines.has_logged(3, FORCE_NEW_CLUSTER) && !machines.has_logged(3, "a new cluster"));

    machines.wipe(&[3])?;
    machines.restart_with(4, "--name=n3")?;
    machines.run_suggested_command(4, "the cluster already has n3", &[])?;
    machines.wait_for_any_log(4, &[VOTER_LOG_LINE])
}

#[test]
fn a_joiner_reports_its_own_wrong_flags() -> Result<()> {
    let mut machines = running_cluster(3, 1)?;
    let elsewhere = format!("--listen-peer-urls=https://{}", free_address()?);
    machines.restart_with(1, &elsewhere)?;
    machines.wait_for_reason(1, "cannot reach itself")?;
    let url = machines.members[1].peer_url.clone();
    machines.ctl(&format!("member add n1 --learner --peer-urls={url}"))?;
    machines.wait_for_reason(1, "has not connected to this process")?;

    machines.restart_with(2, "--max-learners=2")?;
    ensure!(
        machines.run_suggested_command(2, "has not added this member", &[])?.contains("2 members")
    );
    machines.members[2].kill();
    undo_last_flag(&mut machines, 1)?;
    machines.expect_voters(&[0, 1])?;

    let other_ca = Machines::new(1, 1, "")?;
    let distrust = format!("--peer-trusted-ca-file={}", other_ca.path("ca.pem").display());
    machines.restart_with(2, &distrust)?;
    machines.wait_for_reason(2, "no member responds at its peer URL")?;
    undo_last_flag(&mut machines, 2)?;
    machines.expect_voters(&[0, 1, 2]).map(drop)
}

#[test]
fn a_leaderless_cluster_is_not_reported_as_lost() -> Result<()> {
    let mut machines = running_cluster(3, 2)?;
    machines.members[1].stop()?;
    machines.start(&[2])?;
    let reason = machines.wait_for_reason(2, "coracle ctl diagnose")?;
    ensure!(!reason.contains(FORCE_NEW_CLUSTER), "{reason}");
    machines.run_suggested_command(2, "coracle ctl diagnose", &[])?;
    machines.start(&[1])?;
    machines.expect_voters(&[0, 1, 2]).map(drop)
}

#[test]
fn initial_members_report_what_blocks_the_bootstrap() -> Result<()> {
    let mut machines =
        Machines::new(2, 2, &format!("{NO_PEER_WAIT_FLAG} --initial-cluster-state=existing"))?;
    machines.start(&[0])?;
    machines.wait_for_reason(0, "has not confirmed that it is empty")?;
    machines.restart_with(1, "--initial-cluster-token=other")?;
    machines.wait_for_reason(0, "has a different --initial-cluster")?;
    undo_last_flag(&mut machines, 1)?;
    machines.wait_for_reason(1, "bootstraps the cluster")?;
    machines.wait_for_reason(0, "forbids an empty cluster")?;

    // Make the second member remember a former cluster that the first does not know about.
    machines.members[1].kill();
    let evidence = machines.members[1].data_dir.join("member/former-cluster");
    let former_peer = format!(
        r#"{{"cluster_id":1,"own_id":2,"id":3,"name":"x","peer_urls":["https://{}"]}}"#,
        free_address()?
    );
    fs::write(evidence, format!(r#"{{"witnesses":[{former_peer}]}}"#))?;
    machines.start(&[1])?;
    machines.restart_with(0, "--initial-cluster-state=new")?;
    machines.wait_for_reason(0, "is waiting for x")?;
    machines.run_suggested_command(1, "forget-cluster", &[])?;
    machines.expect_voters(&[0, 1]).map(drop)
}

#[test]
fn a_member_reports_an_unusable_backup_or_snapshot() -> Result<()> {
    let saved = member_after_disk_loss("")?;
    let source = saved.path("backup").display().to_string();
    let mut machines =
        Machines::new(2, 2, &format!("{NO_PEER_WAIT_FLAG} {BACKUP_FLAGS} --start-from-snapshot"))?;
    mount_backup_dir(&machines)?;
    fs::create_dir(&machines.members[0].data_dir)?;
    fs::write(machines.members[0].data_dir.join("received-snapshot.db"), "truncated")?;
    machines.start(&[0])?;
    machines.restart_with(1, &format!("--backup-to={}", machines.path("missing").display()))?;
    machines.wait_for_reason(0, "n1 cannot read its backup destination")?;
    machines.wait_for_reason(1, "may not be mounted")?;
    undo_last_flag(&mut machines, 1)?;
    machines.run_suggested_command(0, "cannot start from the snapshot", &[("SOURCE", &source)])?;
    machines.expect_voters(&[0, 1])?;
    ensure!(machines.ctl("get a")? == "a\n1\n");
    Ok(())
}

#[test]
fn a_backup_with_a_corrupt_tail_is_restored_up_to_the_corruption() -> Result<()> {
    let mut machines = member_after_disk_loss("")?;
    let generation = generation_dirs(&machines.path("backup"))?.remove(0);
    machines.start(&[0])?;
    expect_restored(&mut machines)?;
    put_and_back_up(&machines, "b")?;
    put_and_back_up(&machines, "c")?;
    machines.wipe(&[0])?;
    fs::remove_dir_all(generation)?;
    let logs = generation_dirs(&machines.path("backup"))?[0].join("log");
    let last = fs::read_dir(logs)?.flatten().map(|it| it.path()).max();
    fs::write(last.unwrap_or_default(), "corrupt")?;
    machines.start(&[0])?;
    let reason = machines.wait_for_reason(0, "--index=N")?;
    let index = reason.split("which --index=").nth(1).and_then(|it| it.split(' ').next());
    machines.run_suggested_command(
        0,
        "--index=N",
        &[("=N", &format!("={}", index.unwrap_or_default()))],
    )?;
    expect_restored(&mut machines)
}

/// A member without TLS, so that it can also connect to a second cluster.
struct PlaintextMember(Member);

impl PlaintextMember {
    fn new(cluster: &Cluster, name: &str) -> Result<PlaintextMember> {
        let flags = [DEFAULT_ELECTION_TIMEOUT, NO_PEER_WAIT_FLAG];
        let mut member = Member::new(ServerKind::Coracle, cluster.dir(), name, &flags)?;
        member.health_address = free_address()?.to_string();
        member.flags.push(format!("--listen-metrics-urls=http://{}", member.health_address));
        Ok(PlaintextMember(member))
    }

    fn restart_with(&mut self, flags: &[&str]) -> Result<()> {
        self.0.kill();
        self.0.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        self.0.start()
    }

    fn expect_reason(&self, text: &str) -> Result<()> {
        let page = || http_get(&self.0.health_address, "/readyz").unwrap_or_default();
        eventually(text, || Ok(page().contains(text))).map_err(|it| it.context(self.0.log_tail()))
    }
}

#[test]
fn restore_rehearsal_waits_while_it_has_production_settings() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let backup_to = format!("--backup-to={}", dir.path().display());
    let mut production =
        Cluster::start_with(ServerKind::Coracle, 1, &[&backup_to, "--backup-max-lag=1s"])?;
    ctl(&production, "put a 1")?;
    wait_for_backup(&production, 0)?;
    let other = Cluster::start(ServerKind::Coracle, 1)?;
    let mut trial = PlaintextMember::new(&production, "trial")?;
    let list = format!("--initial-cluster={}", initial_cluster(std::slice::from_ref(&trial.0)));
    let both = format!("--join={},{}", production.endpoint(0), other.endpoint(0));
    trial.restart_with(&[&list, &both, &backup_to, "--start-from-backup"])?;
    trial.expect_reason("two clusters respond")?;
    trial.restart_with(&[&format!("--join={}", production.endpoint(0))])?;
    trial.expect_reason("which has no other member of --initial-cluster")?;
    trial.restart_with(&[&format!("--join={}", trial.0.client_url)])?;
    trial.expect_reason("is running. Stop it")?;
    ensure!(ctl(&production, "member list")?.lines().count() == 1);
    production.stop(0)?;
    trial.expect_reason("if it is gone for good, run `coracle restore")
}

#[test]
fn a_member_whose_peers_have_data_suggests_correcting_join() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &[DEFAULT_ELECTION_TIMEOUT])?;
    let mut second = PlaintextMember::new(&cluster, "second")?;
    ctl(&cluster, &format!("member add second --learner --peer-urls={}", second.0.peer_url))?;
    let list = format!("--initial-cluster=second={}", second.0.peer_url);
    let nowhere = format!("--join=http://{}", free_address()?);
    second.restart_with(&[&list, &nowhere, "--former-peers-wait=2s"])?;
    second.expect_reason("has data and is connecting to this member")?;
    second.restart_with(&[&format!("--join={}", cluster.endpoint(0))])?;
    second.0.wait_healthy()?;

    // This cluster advertises a client URL at which it cannot be reached.
    let closed = format!("--advertise-client-urls=http://{}", free_address()?);
    let hidden = Cluster::start_with(ServerKind::Coracle, 1, &[DEFAULT_ELECTION_TIMEOUT, &closed])?;
    let mut third = PlaintextMember::new(&hidden, "third")?;
    let list = format!("--initial-cluster={},third={}", hidden.initial_cluster(), third.0.peer_url);
    third.restart_with(&[&list, &nowhere])?;
    third.expect_reason("has data, but no majority of its cluster responds")?;
    third.restart_with(&[&format!("--join={}", hidden.endpoint(0))])?;
    third.0.wait_healthy()
}

#[test]
fn a_joiner_that_finds_only_a_diverged_member_suggests_diagnose() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    let earlier = cluster.dir().join("earlier");
    (0..3).try_for_each(|member| cluster.stop(member).map(drop))?;
    copy_dir(&cluster.data_dir(2), &earlier)?;
    (0..3).try_for_each(|member| fs::remove_dir_all(cluster.data_dir(member)))?;
    (0..3).try_for_each(|member| cluster.restart(member))?;
    cluster.wait_healthy()?;
    cluster.stop(2)?;
    fs::remove_dir_all(cluster.data_dir(2))?;
    fs::rename(earlier, cluster.data_dir(2))?;
    cluster.restart(2)?;
    let mut joiner = PlaintextMember::new(&cluster, "joiner")?;
    eventually("the refusal", || Ok(cluster.log(2).contains("this member refuses clients")))?;
    (0..2).try_for_each(|member| cluster.stop(member).map(drop))?;
    joiner.restart_with(&[&format!("--join={}", cluster.endpoint(2))])?;
    joiner.expect_reason(&format!(
        "Run `coracle ctl diagnose --endpoints={}`",
        cluster.endpoint(2)
    ))?;
    let mut diagnose = coracle_tests::commands::coracle_ctl()?;
    let report = diagnose.args(["diagnose", "--endpoints", &cluster.endpoint(2)]).output()?.stdout;
    ensure!(String::from_utf8(report)?.contains("is rejecting clients"));
    Ok(())
}
