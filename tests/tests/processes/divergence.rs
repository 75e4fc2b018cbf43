//! Makes real members diverge by wiping or rolling back their data, and then follows the operator's
//! recovery steps.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir, http_get};
use coracle_tests::commands::coracle_ctl;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::wait::eventually;

use crate::snapshots::coracle_utl;

/// Runs `command` and returns its stdout followed by its stderr.
fn combined_output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

fn ctl(cluster: &Cluster, member: usize, line: &str) -> Result<String> {
    let endpoint = format!("--endpoints={}", cluster.endpoint(member));
    combined_output(coracle_ctl()?.current_dir(cluster.dir()).arg(endpoint).args(line.split(' ')))
}

fn utl(cluster: &Cluster, line: &str) -> Result<String> {
    combined_output(coracle_utl()?.current_dir(cluster.dir()).args(line.split(' ')))
}

/// Retries the `ctl` command `line` until its output contains `text`; returns that output.
fn ctl_until(cluster: &Cluster, member: usize, line: &str, text: &str) -> Result<String> {
    let output = || Ok(Some(ctl(cluster, member, line)?).filter(|it| it.contains(text)));
    eventually(text, output).map_err(|error| error.context(cluster.log_tails()))
}

/// Retries the `utl` command `line` until its output contains `text`, because a member persists a
/// divergence only shortly after detecting it.
fn utl_until(cluster: &Cluster, line: &str, text: &str) -> Result<()> {
    eventually(text, || Ok(utl(cluster, line)?.contains(text)))
}

fn wait_for_http_text(cluster: &Cluster, member: usize, path: &str, text: &str) -> Result<()> {
    let page = || http_get(&cluster.client_address(member), path);
    eventually(text, || Ok(page().is_ok_and(|page| page.contains(text))))
}

/// Returns a cluster whose third member is stopped and has the only copy of the key `old`. The
/// other two were wiped, bootstrapped a new cluster with the same flags, and have the key `new`.
fn cluster_with_lone_survivor() -> Result<Cluster> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    ctl_until(&cluster, 2, "put old 1", "OK")?;
    // Stop cleanly: a killed member may not have persisted that the write is committed.
    cluster.stop(2)?;
    for member in [1, 0] {
        cluster.kill(member)?;
    }
    cluster.add_flags(&["--force-bootstrap"]);
    for member in [0, 1] {
        fs::remove_dir_all(cluster.data_dir(member))?;
        cluster.restart(member)?;
    }
    ctl_until(&cluster, 0, "put new 1", "OK")?;
    Ok(cluster)
}

#[test]
fn diverged_member_keeps_its_data_until_replace_data() -> Result<()> {
    let mut cluster = cluster_with_lone_survivor()?;
    cluster.restart(2)?;
    wait_for_http_text(&cluster, 2, "/metrics", "\ncoracle_member_differs 1\n")?;
    wait_for_http_text(&cluster, 0, "/metrics", "\ncoracle_differing_peers 1\n")?;
    wait_for_http_text(&cluster, 2, "/livez", "ok")?;
    wait_for_http_text(&cluster, 2, "/health", "DATA DIFFERS")?;
    ctl_until(&cluster, 2, "get old --consistency=s --command-timeout=1m", "data differs")?;
    ctl_until(&cluster, 2, "endpoint status -w json", "raftTerm")?;
    ctl_until(&cluster, 0, "diagnose", "n3 has diverged from n1 and n2")?;
    ctl_until(&cluster, 1, "put later 1", "OK")?;
    assert_eq!(ctl(&cluster, 0, "alarm list")?, "");

    cluster.stop(2)?;
    ctl_until(&cluster, 0, "snapshot save cluster.db", "Snapshot saved")?;
    let described = utl(&cluster, "inspect n3.data")?;
    ensure!(
        described.contains("their clusters were bootstrapped separately; no majority"),
        "{described}"
    );
    let listed = utl(&cluster, "diff n3.data cluster.db")?;
    ensure!(["old", "new", "later"].iter().all(|key| listed.contains(key)), "{listed}");

    utl_until(&cluster, "replace-data --data-dir=n1.data", "belongs to the majority")?;

    // The diverged member still rejects requests after a restart, and `replace-data` also works
    // while that member is running.
    cluster.restart(2)?;
    wait_for_http_text(&cluster, 2, "/metrics", "\ncoracle_member_differs 1\n")?;
    utl_until(&cluster, "replace-data --data-dir=n3.data", "Now the member fetches")?;
    ctl_until(&cluster, 2, "get later", "later")?;
    wait_for_http_text(&cluster, 0, "/metrics", "\ncoracle_differing_peers 0\n")?;
    let former = "n3.data/member/snap/damaged-db-0000000000000001";
    let listed = utl(&cluster, &format!("diff {former} cluster.db"))?;
    ensure!(listed.contains("old"), "{listed}");
    utl_until(&cluster, "replace-data --data-dir=n3.data", "stop it first")
}

#[test]
fn operator_can_recover_from_the_minoritys_data() -> Result<()> {
    let mut cluster = cluster_with_lone_survivor()?;
    cluster.restart(2)?;
    wait_for_http_text(&cluster, 2, "/metrics", "\ncoracle_member_differs 1\n")?;
    for member in 0..3 {
        cluster.stop(member)?;
    }
    cluster.add_flags(&["--force-new-cluster"]);
    cluster.restart(2)?;
    assert_eq!(ctl_until(&cluster, 2, "get --from-key a", "old")?, "old\n1\n");
    ctl_until(&cluster, 2, "put later 1", "OK").map(drop)
}

#[test]
fn a_wiped_member_is_repaired_and_keeps_its_id() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    ctl_until(&cluster, 0, "put old 1", "OK")?;
    let members = ctl(&cluster, 0, "member list")?;
    cluster.kill(2)?;
    cluster.restart_with_empty_data_dir(2)?;
    ctl_until(&cluster, 2, "get old", "old\n1\n")?;
    assert_eq!(ctl(&cluster, 2, "member list")?, members);
    ensure!(cluster.log(2).contains("replaced its log and database"), "{}", cluster.log(2));
    Ok(())
}

/// Returns a cluster that was scaled up from one member, as kubeadm does. The directory `alone`
/// holds a copy of the first member's data from before the others joined.
fn scaled_up_cluster() -> Result<Cluster> {
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--strict-reconfig-check=false"];
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    ctl_until(&cluster, 0, "put first 1", "OK")?;
    cluster.stop(0)?;
    copy_dir(&cluster.data_dir(0), &cluster.dir().join("alone"))?;
    cluster.restart(0)?;
    let endpoint = format!("--endpoints={}", cluster.endpoint(0));
    for name in ["n2", "n3"] {
        cluster.wait_healthy()?;
        cluster.join(|url| {
            let words = [&endpoint, "member", "add", name, "--peer-urls", url];
            let response = combined_output(coracle_ctl()?.args(words))?;
            ensure!(response.contains("added to cluster"), "{response}");
            Ok(())
        })?;
    }
    cluster.wait_healthy()?;
    ctl_until(&cluster, 0, "put second 1", "OK")?;
    Ok(cluster)
}

#[test]
fn wiped_first_member_does_not_bootstrap_again_after_scale_up() -> Result<()> {
    let mut cluster = scaled_up_cluster()?;
    cluster.kill(0)?;
    fs::remove_dir_all(cluster.data_dir(0))?;
    // On a busy machine, the peers may take longer to connect than the default wait.
    cluster.add_flags(&["--former-peers-wait=1m"]);
    cluster.restart(0)?;
    ensure!(!cluster.wait_for_exit(0)?.success());
    ensure!(cluster.log(0).contains("of its cluster is connecting to it"), "{}", cluster.log(0));

    // Apply the fix that the error message suggests.
    cluster.kill(0)?;
    let peers =
        (0..3).map(|it| format!("{}=http://{}", cluster.name(it), cluster.peer_address(it)));
    let all = format!("--initial-cluster={}", peers.collect::<Vec<_>>().join(","));
    cluster.add_flags(&[&all, "--initial-cluster-state=existing"]);
    cluster.restart(0)?;
    ctl_until(&cluster, 0, "get second", "second\n1\n").map(drop)
}

#[test]
fn a_stale_single_member_copy_stops_serving_when_a_peer_connects() -> Result<()> {
    let mut cluster = scaled_up_cluster()?;
    for member in 0..3 {
        cluster.kill(member)?;
    }
    fs::remove_dir_all(cluster.data_dir(0))?;
    fs::rename(cluster.dir().join("alone"), cluster.data_dir(0))?;
    cluster.restart(0)?;
    ctl_until(&cluster, 0, "put stray 1", "OK")?;
    cluster.restart(1)?;
    cluster.restart(2)?;
    wait_for_http_text(&cluster, 0, "/metrics", "\ncoracle_member_differs 1\n")?;
    ctl_until(&cluster, 1, "put third 1", "OK")?;
    // The diverged member lists only itself and rejects requests, so the tools try the next
    // endpoint.
    let all = format!("--endpoints={}", cluster.endpoints());
    let ctl_at_all = |line: &str| combined_output(coracle_ctl()?.arg(&all).args(line.split(' ')));
    assert_eq!(ctl_at_all("member list")?.lines().count(), 3);
    assert_eq!(ctl_at_all("put third 1")?, "OK\n");
    utl_until(&cluster, "replace-data --data-dir=n1.data", "Now the member fetches")?;
    let keys = ctl_until(&cluster, 0, "get --from-key a", "third")?;
    assert_eq!(keys, "first\n1\nsecond\n1\nthird\n1\n");
    Ok(())
}
