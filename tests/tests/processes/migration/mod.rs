//! Tests in-place migration of whole clusters from etcd to Coracle.

mod files;
mod load;

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::LeaseGrantRequest;
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::commands::{self, run};
use coracle_tests::http::HttpClient;
use coracle_tests::programs::EtcdctlRelease;
use coracle_tests::raw::{RawClient, leader_index};
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::wait::eventually;
use futures_util::future::try_join_all;
use http::Method;
use serde_json::json;

use crate::snapshots::{add_users, check_state, connect_member, etcdctl};
use crate::takeover::startup_failure;

/// With these flags, etcd does not flush its backend, so writes exist only in its WAL.
const NO_FLUSH_FLAGS: [&str; 2] = ["--backend-batch-interval=1h", "--backend-batch-limit=100000"];

fn command(cluster: &Cluster, index: usize, line: &str) -> Result<Command> {
    let mut command = commands::etcdctl(EtcdctlRelease::V35)?;
    command.args(["--endpoints", &cluster.endpoint(index)]).args(line.split_whitespace());
    Ok(command)
}

fn etcdctl_at(cluster: &Cluster, index: usize, line: &str) -> Result<String> {
    run(&mut command(cluster, index, line)?)
}

fn start_as(cluster: &mut Cluster, kind: ServerKind, indexes: &[usize]) -> Result<()> {
    for &index in indexes {
        cluster.replace_program(index, kind);
        cluster.restart(index)?;
    }
    Ok(())
}

fn kill_all(cluster: &mut Cluster) -> Result<()> {
    (0..cluster.size()).try_for_each(|index| cluster.kill(index))
}

/// Returns the indexes of the three members, starting with the leader.
async fn leader_first(cluster: &Cluster) -> Result<[usize; 3]> {
    let clients =
        try_join_all((0..3).map(|index| RawClient::connect(cluster.endpoint(index)))).await?;
    let leader = leader_index(&clients).await?;
    Ok([0, 1, 2].map(|offset| (leader + offset) % 3))
}

fn wait_for_log(cluster: &Cluster, index: usize, text: &str) -> Result<()> {
    eventually(text, || Ok(cluster.log(index).contains(text))).with_context(|| cluster.log_tails())
}

/// Returns the names and checksums of all files under `dir`.
fn dir_checksums(dir: &Path) -> Result<String> {
    run(Command::new("sh").args(["-c", "find . -type f -exec cksum {} + | sort"]).current_dir(dir))
}

/// Leaves an uncommitted entry in the leader's WAL: kills the followers, runs the command `line`,
/// waits until the WAL contains `text`, and kills the leader.
fn leave_uncommitted_entry(
    cluster: &mut Cluster,
    [leader, b, c]: [usize; 3],
    line: &str,
    text: &str,
) -> Result<()> {
    cluster.kill(b)?;
    cluster.kill(c)?;
    let _client = ChildGuard(command(cluster, leader, line)?.spawn()?);
    let log = cluster.data_dir(leader).join("member/wal");
    eventually("the entry", || Ok(run(Command::new("grep").args(["-rq", text]).arg(&log))))?;
    cluster.kill(leader)
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_ids_leases_and_learner_survive_with_one_member_down() -> Result<()> {
    for etcd in ServerKind::available_etcds() {
        let mut cluster = Cluster::start_with(
            etcd,
            3,
            &[NO_FLUSH_FLAGS[0], NO_FLUSH_FLAGS[1], "--strict-reconfig-check=false"],
        )?;
        let [a, b, down] = leader_first(&cluster).await?;
        cluster.kill(down)?;
        let mut client = connect_member(&cluster, a).await?;
        client.populate().await?;
        let mut add = command(&cluster, a, "member add n4 --learner --peer-urls")?;
        let learner = cluster.join(|url| run(add.arg(url)).map(drop))?;
        wait_for_log(&cluster, learner, "ready to serve client requests")?;
        let newest = client.put("only in the log", b"", 77).await?;
        let (expected, members) =
            (client.visible_state(&[newest]).await?, etcdctl_at(&cluster, a, "member list")?);
        eventually("the learner", || {
            Ok(!etcdctl_at(&cluster, learner, "get only --prefix --consistency=s")?.is_empty())
        })?;
        kill_all(&mut cluster)?;
        for indexes in [&[a, b][..], &[down]] {
            start_as(&mut cluster, ServerKind::Coracle, indexes)?;
            cluster.wait_healthy()?;
            for &index in indexes {
                ensure!(
                    connect_member(&cluster, index).await?.visible_state(&[newest]).await?
                        == expected,
                    "{etcd:?}: member {index}"
                );
                assert_eq!(etcdctl_at(&cluster, index, "member list")?, members, "{etcd:?}");
            }
        }
        start_as(&mut cluster, ServerKind::Coracle, &[learner])?;
        wait_for_log(&cluster, learner, "compared the hashes of all members")?;
        ensure!(
            etcdctl(&cluster, "alarm list")?.is_empty()
                && etcdctl(&cluster, "member list")? == members
        );
    }
    Ok(())
}

/// If the lagging member fetched the leader's state, the leader's corrupt value would gain a
/// majority.
#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_diverged_lagging_member_keeps_its_data_and_raises_an_alarm() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 3)?;
    let [leader, lagging, other] = leader_first(&cluster).await?;
    etcdctl_at(&cluster, lagging, "put a right-value")?;
    cluster.stop(lagging)?;
    etcdctl_at(&cluster, leader, "put b 1")?;
    cluster.kill(other)?;
    cluster.stop(leader)?;
    run(Command::new("sed")
        .args(["-i", "s/right-value/wrong-value/g"])
        .arg(cluster.data_dir(leader).join("member/snap/db")))?;
    start_as(&mut cluster, ServerKind::Coracle, &[leader, lagging])?;
    wait_for_log(&cluster, lagging, "this member refuses clients")?;
    let alarms = etcdctl_at(&cluster, lagging, "alarm list")?;
    ensure!(alarms.contains("CORRUPT"), "{alarms}");
    let files =
        run(Command::new("grep").args(["-rl", "wrong-value"]).arg(cluster.data_dir(lagging)));
    ensure!(files.is_err(), "{files:?}");
    Ok(())
}

/// A rollback to etcd must also preserve the terms, or the deposed leader could win an election
/// afterwards.
#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_uncommitted_entries_of_a_deposed_leader_are_discarded() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 3, &NO_FLUSH_FLAGS)?;
    let [deposed, b, c] = leader_first(&cluster).await?;
    leave_uncommitted_entry(&mut cluster, [deposed, b, c], "put key-lost 1", "key-lost")?;
    start_as(&mut cluster, ServerKind::Etcd, &[b, c])?;
    cluster.wait_healthy()?;
    etcdctl_at(&cluster, b, "put key-kept 1")?;
    kill_all(&mut cluster)?;
    // Prevent an election before `b` is converted back to etcd.
    cluster.add_flags(&["--election-timeout=50000"]);
    start_as(&mut cluster, ServerKind::Coracle, &[b, c])?;
    wait_for_log(&cluster, b, "took over the state of etcd")?;
    kill_all(&mut cluster)?;
    cluster.convert_to_etcd(b)?;
    cluster.add_flags(&["--election-timeout=2000"]);
    for indexes in [&[deposed, b][..], &[c]] {
        start_as(&mut cluster, ServerKind::Coracle, indexes)?;
        cluster.wait_healthy()?;
        ensure!(etcdctl_at(&cluster, indexes[0], "get key --prefix")? == "key-kept\n1\n");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_a_member_that_is_migrated_alone_waits_and_can_roll_back() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 3)?;
    let [a, b, early] = leader_first(&cluster).await?;
    for round in 1..=2 {
        cluster.stop(early)?;
        let before = dir_checksums(&cluster.data_dir(early))?;
        start_as(&mut cluster, ServerKind::Coracle, &[early])?;
        let known = cluster.log(early).len();
        eventually("the reason", || {
            Ok(cluster.log(early)[known..].contains("it seems to run etcd"))
        })?;
        if round == 1 {
            cluster.stop(early)?;
            ensure!(dir_checksums(&cluster.data_dir(early))? == before);
        }
        // The kill leaves a prepared import behind, which must not be used later.
        cluster.kill(early)?;
        start_as(&mut cluster, ServerKind::Etcd, &[early])?;
        cluster.wait_healthy()?;
    }
    cluster.kill(b)?;
    etcdctl_at(&cluster, a, "put a 1")?;
    cluster.kill(early)?;
    start_as(&mut cluster, ServerKind::Coracle, &[early, b])?;
    ensure!(eventually("a leader", || Ok(etcdctl_at(&cluster, b, "get a")))? == "a\n1\n");
    cluster.kill(b)?;
    start_as(&mut cluster, ServerKind::Etcd, &[b])?;
    ensure!(!cluster.wait_for_exit(b)?.success());
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_a_pending_membership_change_blocks_the_migration() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 3, &["--strict-reconfig-check=false"])?;
    let roles @ [leader, ..] = leader_first(&cluster).await?;
    leave_uncommitted_entry(
        &mut cluster,
        roles,
        "member add new --peer-urls=http://127.0.0.77:1",
        "127.0.0.77",
    )?;
    let before = dir_checksums(&cluster.data_dir(leader))?;
    start_as(&mut cluster, ServerKind::Coracle, &[leader])?;
    ensure!(
        !cluster.wait_for_exit(leader)?.success()
            && dir_checksums(&cluster.data_dir(leader))? == before
    );
    wait_for_log(
        &cluster,
        leader,
        "a membership change is pending. Nothing was changed. Start etcd",
    )
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_wal_replay_gives_the_same_results_as_etcd() -> Result<()> {
    let mut cluster = Cluster::start_with(
        ServerKind::Etcd,
        1,
        &["--election-timeout=5000", "--heartbeat-interval=100"],
    )?;
    let (database, old) = (cluster.data_dir(0).join("member/snap/db"), cluster.dir().join("old"));
    cluster.stop(0)?;
    // Restoring this copy of the database later leaves all subsequent writes only in the WAL.
    std::fs::copy(&database, &old)?;
    cluster.migrate_to(ServerKind::Etcd)?;
    add_users(&cluster)?;
    for line in ["auth enable", "put /own 1", "put /own 2", "compact 3"] {
        etcdctl(&cluster, &format!("{line} --user=eve:password"))?;
    }
    ensure!(etcdctl(&cluster, "put /other 1 --user=eve:password").is_err());
    let mut client = connect_member(&cluster, 0).await?;
    let ttl = client.lease.lease_grant(LeaseGrantRequest { id: 7, ttl: 1 }).await?.into_inner().ttl;
    etcdctl(&cluster, "auth disable --user=root:secret")?;
    client.put("last", b"", 0).await?;
    let expected = client.visible_state(&[4]).await?;
    ensure!(ttl == 8 && expected.leases.contains_key(&7));
    cluster.kill(0)?;
    std::fs::copy(&old, &database)?;
    cluster.migrate_to(ServerKind::Coracle)?;
    check_state(&cluster, &expected).await?;
    crate::snapshots::check_users(&cluster)
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_version_dependent_wal_entry_must_be_applied_by_etcd_first() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 1, &NO_FLUSH_FLAGS)?;
    add_users(&cluster)?;
    etcdctl(&cluster, "auth enable")?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    let login = client
        .post("/v3/auth/authenticate", r#"{"name":"eve","password":"password"}"#)
        .await?
        .json();
    let inner = json!({ "success": [{ "requestPut": { "key": "YQ==" } }] });
    let nested = json!({ "success": [{ "requestTxn": inner }] });
    client
        .send(
            Method::POST,
            "/v3/kv/txn",
            &[("authorization", login["token"].as_str().context("a token")?)],
            nested.to_string(),
        )
        .await?;
    etcdctl(&cluster, "put /own 1 --user=eve:password")?;
    cluster.kill(0)?;
    let log = startup_failure(&mut cluster, ServerKind::Coracle)?.context("it starts")?;
    ensure!(log.contains("some etcd releases permit that request"), "{log}");
    cluster.migrate_to(ServerKind::Etcd)?;
    cluster.migrate_to(ServerKind::Coracle)?;
    ensure!(etcdctl(&cluster, "get a --user=root:secret")? == "a\n\n");
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn fs_01_check_takeover_lists_differences_and_problems() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 3, &["--enable-v2"])?;
    let check = |cluster: &Cluster| {
        let output = commands::coracle_ctl()?
            .args([
                "check",
                "takeover",
                "--command-timeout=10s",
                "--endpoints",
                &cluster.endpoint(0),
            ])
            .output()?;
        anyhow::Ok((output.status.success(), String::from_utf8(output.stdout)?))
    };
    let (passes, text) = check(&cluster)?;
    ensure!(
        passes && text.contains("DIFFERS: --enable-v2") && !text.contains("were not"),
        "{text}"
    );
    run(Command::new("curl").args([
        "-sfXPUT",
        "--noproxy",
        "*",
        &format!("{}/v2/keys/a", cluster.endpoint(0)),
    ]))?;
    ensure!(http_get(&cluster.client_address(0), "/v2/keys/a")?.contains("node"));
    cluster.stop(2)?;
    let (passes, text) = check(&cluster)?;
    ensure!(!passes && text.contains("PROBLEM: n3") && text.contains("v2 API keys"), "{text}");
    let (passes, text) =
        check(&Cluster::start_with(ServerKind::Etcd, 1, &["--client-cert-auth"])?)?;
    ensure!(
        !passes && text.contains("needs --trusted-ca-file") && text.contains("https"),
        "{text}"
    );
    Ok(())
}
