//! Tests rolling upgrades and downgrades in mixed-release clusters: members are upgraded and
//! downgraded one at a time, while clients write. `cargo xtask test upgrade` builds the previous
//! release, and passes its path in `CORACLE_RELEASED_BIN`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use coracle_core::api::etcdserverpb::{
    AuthUserAddRequest, AuthUserListRequest, DefragmentRequest, MemberAddRequest,
    MemberListRequest, MemberRemoveRequest, MoveLeaderRequest, PutRequest, RangeRequest,
    StatusRequest,
};
use coracle_core::platform::{Disk, MemoryDisk};
use coracle_tests::chaos::{Load, LoadOptions};
use coracle_tests::check::check;
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::commands;
use coracle_tests::console::Console;
use coracle_tests::grpc::{AuthClient, ClusterClient, KvClient, MaintenanceClient};
use coracle_tests::next_release::{run_with_protocol, wait_for_newest_protocol};
use coracle_tests::scale::{is_long, seed};
use coracle_tests::subprocess::free_port;
use coracle_tests::visible_state::{Member, VisibleState};
use coracle_tests::wait::{eventually, eventually_async};
use tokio::runtime::Runtime;

/// Member flags. The log keeps so few entries that a member which misses [`MISSED_WRITES`] writes
/// needs a Raft snapshot, and members may be replaced as soon as they have started.
const FLAGS: [&str; 3] =
    ["--snapshot-count=100", "--snapshot-catchup-entries=10", "--strict-reconfig-check=false"];
const MISSED_WRITES: usize = 800;
/// The steps of an upgrade, as (member, release to switch to). One member is downgraded on the way,
/// which is possible until the last one is upgraded.
const UPGRADE_STEPS: [(usize, ServerKind); 5] = [
    (0, ServerKind::Coracle),
    (1, ServerKind::Coracle),
    (1, ServerKind::Released),
    (1, ServerKind::Coracle),
    (2, ServerKind::Coracle),
];

/// Keeps a cluster on the previous release's protocol, as a member that is not upgraded yet does.
fn hold_protocol(cluster: &Cluster) -> Result<()> {
    let url = format!("http://127.0.0.1:{}", free_port()?);
    crate::backup::ctl(cluster, &format!("member add unstarted --learner --peer-urls={url}"))
        .map(drop)
}

fn expect_no_divergence(cluster: &Cluster) -> Result<()> {
    let logs = cluster.logs();
    let found = logs.lines().find(|line| line.contains("of this member and of a peer differ"));
    found.map_or(Ok(()), |line| bail!("{line}"))
}

#[tokio::test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
async fn the_console_shows_members_of_the_released_version() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Released, 3)?;
    cluster.replace_program(0, ServerKind::Coracle);
    let console = Console::enable_on_member(&mut cluster, 0, &[])?;
    let shown =
        console.wait_for_cluster(|it| it.members.iter().all(|it| it.error.is_none())).await?;
    let reports: Vec<_> = shown.members.iter().map(|member| member.report.is_some()).collect();
    assert_eq!(reports, [true; 3]);
    cluster.wait_healthy()
}

#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn clients_are_not_disturbed_by_upgrades_and_downgrades() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Released, 3, &FLAGS)?;
    let seed = seed()?;
    let load = Load::start(&cluster, LoadOptions::new(seed, ServerKind::Coracle))?;
    let between = if is_long() { MISSED_WRITES } else { 200 };
    for (index, kind) in UPGRADE_STEPS {
        let step = || format!("member {index} becomes {kind:?}, seed {seed}");
        load.wait_for_operations(between).with_context(step)?;
        cluster.stop(index)?;
        load.record_member_exit(index);
        load.wait_for_write().with_context(step)?;
        load.wait_for_operations(MISSED_WRITES).with_context(step)?;
        cluster.replace_program(index, kind);
        cluster.restart(index)?;
        cluster.wait_healthy().with_context(|| format!("{}\n{}", step(), cluster.log_tails()))?;
    }
    wait_for_newest_protocol(&cluster)?;
    load.wait_for_operations(between)?;
    let (history, statistics) = load.finish().with_context(|| cluster.log_tails())?;
    println!("{statistics}");
    expect_no_divergence(&cluster)?;
    match check(&history) {
        Ok(report) => println!("{report}"),
        Err(violations) => {
            let texts: Vec<String> = violations.iter().map(ToString::to_string).collect();
            bail!("seed {seed}: {}\n{}", texts.join("\n"), cluster.log_tails());
        }
    }
    let unexpected = statistics.unexpected_failures();
    ensure!(unexpected.is_empty(), "calls failed in ways that no restart explains: {unexpected:?}");
    Ok(())
}

#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn both_releases_reach_the_same_state_from_log_and_snapshots() -> Result<()> {
    let mut mixed = MixedCluster::start()?;
    // The first step and the join below send a snapshot in each direction.
    let steps = if is_long() { &UPGRADE_STEPS[..3] } else { &UPGRADE_STEPS[..1] };
    for &(index, kind) in steps {
        println!("member {index} becomes {kind:?}");
        mixed.cluster.stop(index)?;
        mixed.write(index, MISSED_WRITES)?;
        mixed.cluster.replace_program(index, kind);
        mixed.cluster.restart(index)?;
        mixed.expect_snapshot_and_agreement(index)?;
        // Transfer leadership to the member that was just restarted.
        mixed.make_leader(index)?;
        mixed.write(index, 10)?;
        mixed.expect_agreement()?;
    }
    // Members of the previous release can still join the cluster.
    mixed.remove(2)?;
    mixed.cluster.replace_program(2, ServerKind::Released);
    let joined = mixed.join()?;
    mixed.expect_snapshot_and_agreement(joined)
}

/// A stopping leader transfers leadership, so this also tests leadership transfer across releases.
#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn a_cluster_upgrades_and_downgrades_with_the_leader_first_or_last() -> Result<()> {
    const LEADER_FIRST: [usize; 3] = [0, 1, 2];
    const LEADER_LAST: [usize; 3] = [1, 2, 0];
    let mut mixed = MixedCluster::start()?;
    hold_protocol(&mixed.cluster)?;
    for order in [LEADER_FIRST, LEADER_LAST] {
        for kind in [ServerKind::Coracle, ServerKind::Released] {
            mixed.make_leader(0)?;
            for index in order {
                println!("member {index} becomes {kind:?}");
                mixed.cluster.stop(index)?;
                mixed.write(index, 40)?;
                mixed.cluster.replace_program(index, kind);
                mixed.cluster.restart(index)?;
                mixed.cluster.wait_healthy().with_context(|| mixed.cluster.log_tails())?;
            }
            mixed.expect_agreement()?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn upgraded_members_find_no_divergence_in_data_of_the_previous_release() -> Result<()> {
    use crate::backup::ctl;
    // An upgrade does not trigger a hash checkpoint, so set a short `--compare-interval`.
    let flags =
        ["--election-timeout=1000", "--compare-interval=2s", "--strict-reconfig-check=false"];
    let mut cluster = Cluster::start_with(ServerKind::Released, 3, &flags)?;
    ctl(&cluster, "put a 1; put a 2; compact 3; lease grant 600; role add r; user add u:p")?;
    hold_protocol(&cluster)?;
    cluster.migrate_to(ServerKind::Coracle)?;
    let hashes = |index| cluster.log(index).matches("hashed the stored data").count();
    let earlier = [0, 1, 2].map(hashes);
    eventually("a comparison", || Ok((0..3).all(|index| hashes(index) > earlier[index])))?;
    // The health check makes all members exchange messages, which carry the hashes.
    cluster.wait_healthy()?;
    // The new member replays the previous release's log from the first entry.
    let endpoint = format!("--endpoints={}", cluster.endpoint(0));
    cluster.join(|url| {
        let words = [&endpoint, "member", "add", "n4", "--peer-urls", url];
        eventually("a new member", || Ok(commands::coracle_ctl()?.args(words).status()?.success()))
    })?;
    cluster.wait_healthy()?;
    expect_no_divergence(&cluster)?;
    cluster.migrate_to(ServerKind::Released)?;
    assert_eq!(ctl(&cluster, "get a")?, "a\n2\n");
    Ok(())
}

#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn timestamps_and_backups_do_not_prevent_a_downgrade() -> Result<()> {
    use crate::backup::{Backup, ctl, wait_for_backup};
    let (backup, mut cluster) = (Backup::new()?, Cluster::start(ServerKind::Released, 1)?);
    hold_protocol(&cluster)?;
    backup.attach(&mut cluster);
    for (kind, key) in
        [(ServerKind::Coracle, "k2"), (ServerKind::Released, "k3"), (ServerKind::Coracle, "k4")]
    {
        ctl(&cluster, &format!("put {key} v"))?;
        // After a clean stop, the first backup must start even though no command is applied.
        match key {
            "k2" => cluster.stop(0).map(drop)?,
            _ => cluster.kill(0)?,
        }
        cluster.migrate_to(kind)?;
        if kind == ServerKind::Coracle {
            wait_for_backup(&cluster, 0)?;
        }
    }
    ctl(&cluster, "put k5 v; revision 5; revision 2; revision 4")?;
    let restored = backup.restore(ServerKind::Coracle, 1, "--rev=4")?.start_and_wait()?;
    assert_eq!(ctl(&restored, "get --prefix k")?, "k2\nv\nk3\nv\nk4\nv\n");
    backup.utl("verify").map(drop)
}

#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn both_releases_write_the_same_backup_generation_alternately() -> Result<()> {
    use crate::backup::{Backup, ctl, member_with_metric, metric, wait_for_backup};
    let backup = Backup::new()?;
    let kinds =
        [ServerKind::Released, ServerKind::Coracle, ServerKind::Released, ServerKind::Coracle];
    let mut cluster = Cluster::new(ServerKind::Released, 3, "http", &["--election-timeout=1000"])?;
    backup.attach(&mut cluster);
    let mut cluster = cluster.start_and_wait()?;
    let mut running = [ServerKind::Released; 3];
    for (round, kind) in kinds.into_iter().enumerate() {
        // Two members run this round's release, and the third one is stopped.
        for index in [0, 1].into_iter().filter(|index| running[*index] != kind) {
            cluster.stop(index)?;
            cluster.replace_program(index, kind);
            cluster.restart(index)?;
            cluster.wait_healthy()?;
        }
        running[..2].fill(kind);
        cluster.stop(2)?;
        eventually("a write", || ctl(&cluster, &format!("put k{round} v")).map(Some))?;
        wait_for_backup(&cluster, 0)?;
        let writer = member_with_metric(&cluster, "coracle_backup_is_writer")?;
        assert!(metric(&cluster, writer, "coracle_backup_written_bytes_total")? > 0.0);
        cluster.restart(2)?;
        cluster.wait_healthy()?;
    }
    drop(cluster);
    assert_eq!(backup.restorable_ranges()?.len(), 1);
    let restored = backup.restore(ServerKind::Coracle, 1, "")?.start_and_wait()?;
    assert_eq!(ctl(&restored, "get --prefix k")?, "k0\nv\nk1\nv\nk2\nv\nk3\nv\n");
    backup.utl("verify").map(drop)
}

/// A recovery cannot wait for negotiation, so the previous release must reject its state at once.
#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn data_of_the_previous_release_is_forced_with_a_raised_revision() -> Result<()> {
    use crate::backup::ctl;
    let mut cluster = Cluster::start(ServerKind::Released, 3)?;
    ctl(&cluster, "put a 1")?;
    cluster.stop(0)?;
    cluster.replace_program(0, ServerKind::Coracle);
    cluster.add_flags(&["--force-new-cluster"]);
    cluster.restart(0)?;
    cluster.wait_for_exit(0)?;
    ensure!(cluster.log(0).contains("is running an earlier release"), "{}", cluster.log_tails());

    (0..3).try_for_each(|index| cluster.kill(index))?;
    cluster.restart(0)?;
    cluster.wait_healthy()?;
    assert_eq!(ctl(&cluster, "get a")?, "a\n1\n");
    ensure!(ctl(&cluster, "get a --rev=2").is_err(), "the history is not compacted");
    cluster.stop(0)?;
    let log = released_binary_log(&cluster.data_dir(0))?;
    ensure!(log.contains("newer release of Coracle"), "{log}");
    Ok(())
}

/// In-process nodes switch to the newer protocol. The released binary must stop at the log
/// entry that introduces the protocol, and must not open data that was written after it.
#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn the_released_version_does_not_misread_a_newer_protocol() -> Result<()> {
    let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
    let [before, after] = dirs.each_ref().map(|dir| dir.path());
    let disk = MemoryDisk::default();
    run_with_protocol(&disk, 1)?;
    copy_files(&disk, "db-", &before.join("member/snap"))?;
    run_with_protocol(&disk, 2)?;
    copy_files(&disk, "wal-", &before.join("member/wal"))?;
    copy_files(&disk, "wal-", &after.join("member/wal"))?;
    copy_files(&disk, "db-", &after.join("member/snap"))?;
    for (dir, format) in [(before, 2), (after, 3)] {
        let expected = format!("newer release of Coracle (format {format}; this one knows ");
        let log = released_binary_log(dir)?;
        ensure!(log.contains(&expected), "no {expected:?}:\n{log}");
    }
    Ok(())
}

/// A member can be downgraded after storing large values, and after a defragmentation.
#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn large_values_and_defragmentation_do_not_prevent_a_downgrade() -> Result<()> {
    let (mut cluster, runtime) = (Cluster::start(ServerKind::Released, 1)?, Runtime::new()?);
    hold_protocol(&cluster)?;
    let mut stored = Vec::new();
    let mut add_value = |cluster: &Cluster, defragments: bool| {
        runtime.block_on(async {
            let mut kv = KvClient::connect(cluster.endpoint(0)).await?;
            let (key, value) = (format!("k{}", stored.len()), vec![stored.len() as u8; 33_000]);
            stored.push(value.clone());
            kv.put(PutRequest { key: key.into(), value: value.into(), ..<_>::default() }).await?;
            if defragments {
                let mut maintenance = MaintenanceClient::connect(cluster.endpoint(0)).await?;
                maintenance.defragment(DefragmentRequest {}).await?;
            }
            let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..<_>::default() };
            let found = kv.range(all).await?.into_inner().kvs;
            ensure!(found.iter().map(|kv| &kv.value).eq(&stored), "a value differs");
            Ok(())
        })
    };
    add_value(&cluster, false)?;
    for (kind, defragments) in [
        (ServerKind::Coracle, false),
        (ServerKind::Released, false),
        (ServerKind::Coracle, true),
        (ServerKind::Released, false),
        (ServerKind::Coracle, false),
    ] {
        cluster.stop(0)?;
        cluster.replace_program(0, kind);
        cluster.restart(0)?;
        cluster.wait_healthy()?;
        add_value(&cluster, defragments)?;
    }
    Ok(())
}

/// Copies node 1's files whose names start with `prefix` into `dir`.
fn copy_files(disk: &MemoryDisk, prefix: &str, dir: &Path) -> Result<()> {
    fs::create_dir_all(dir)?;
    for name in disk.list()?.into_iter().filter(|name| name.starts_with(prefix)) {
        let file = disk.open(&name, false)?;
        let mut bytes = vec![0; usize::try_from(file.len()?)?];
        file.read_exact_at(0, &mut bytes)?;
        fs::write(dir.join(name), bytes)?;
    }
    Ok(())
}

/// Runs the released version on `data_dir` until it exits; returns its log.
fn released_binary_log(data_dir: &Path) -> Result<String> {
    let mut member = coracle_tests::member::Member::new(ServerKind::Released, data_dir, "n1", &[])?;
    member.data_dir = data_dir.to_owned();
    member.start()?;
    member.wait_for_exit()?;
    Ok(member.log())
}

/// A mixed-release cluster, populated with keys, leases, users and other data.
struct MixedCluster {
    cluster: Cluster,
    runtime: Runtime,
}

impl MixedCluster {
    fn start() -> Result<MixedCluster> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let cluster = Cluster::start_with(ServerKind::Released, 3, &FLAGS)?;
        runtime.block_on(async {
            Member::connect(cluster.endpoint(0)).await?.populate().await?;
            let (name, password) = ("ann".to_owned(), "secret".to_owned());
            let ann = AuthUserAddRequest { name, password, ..Default::default() };
            AuthClient::connect(cluster.endpoint(0)).await?.user_add(ann).await?;
            anyhow::Ok(())
        })?;
        Ok(MixedCluster { cluster, runtime })
    }

    /// Puts `count` keys through member `(index + 1) % 3`.
    fn write(&self, index: usize, count: usize) -> Result<()> {
        let endpoint = self.cluster.endpoint((index + 1) % 3);
        self.runtime.block_on(async {
            let mut member = Member::connect(endpoint).await?;
            for number in 0..count {
                member.put(&format!("/more/{}", number % 50), &[number as u8; 100], 0).await?;
            }
            Ok(())
        })
    }

    /// Makes member `index` the leader.
    fn make_leader(&self, index: usize) -> Result<()> {
        self.runtime.block_on(async {
            let mut target = MaintenanceClient::connect(self.cluster.endpoint(index)).await?;
            eventually_async("the transfer of the leadership", async || {
                let status = target.status(StatusRequest {}).await?.into_inner();
                let target_id = status.header.context("a status has a header")?.member_id;
                if status.leader == target_id {
                    return Ok(true);
                }
                for other in
                    (0..3).filter(|it| *it != index && self.cluster.process_id(*it).is_some())
                {
                    let endpoint = self.cluster.endpoint(other);
                    let mut other = MaintenanceClient::connect(endpoint).await?;
                    // Only the leader accepts `MoveLeader`. After an error, the loop retries.
                    let _ = other.move_leader(MoveLeaderRequest { target_id }).await;
                }
                Ok(false)
            })
            .await
        })
    }

    /// Removes member `index` and waits until it exits.
    fn remove(&mut self, index: usize) -> Result<()> {
        let endpoint = self.cluster.endpoint(0);
        let name = self.cluster.name(index).to_owned();
        self.runtime.block_on(async {
            let mut client = ClusterClient::connect(endpoint).await?;
            let list = client.member_list(MemberListRequest::default()).await?.into_inner();
            let member = list.members.into_iter().find(|member| member.name == name);
            let id = member.context("it is in the list")?.id;
            client.member_remove(MemberRemoveRequest { id }).await?;
            anyhow::Ok(())
        })?;
        self.cluster.wait_for_exit(index).map(drop)
    }

    fn join(&mut self) -> Result<usize> {
        let endpoint = self.cluster.endpoint(0);
        let runtime = &self.runtime;
        self.cluster.join(|url| {
            let request = MemberAddRequest { peer_ur_ls: vec![url.to_owned()], is_learner: false };
            runtime.block_on(async {
                ClusterClient::connect(endpoint).await?.member_add(request).await?;
                Ok(())
            })
        })
    }

    /// Expects that member `index` received a Raft snapshot and has the same data as the others.
    fn expect_snapshot_and_agreement(&mut self, index: usize) -> Result<()> {
        self.cluster.wait_healthy().with_context(|| self.cluster.log_tails())?;
        let address = self.cluster.client_address(index);
        eventually(&format!("a raft snapshot for member {index}"), || {
            let metrics = http_get(&address, "/metrics").unwrap_or_default();
            let mut received = metrics
                .lines()
                .filter(|line| line.starts_with("etcd_network_snapshot_receive_success{"));
            Ok(received.any(|line| !line.ends_with(" 0")))
        })?;
        self.expect_agreement()
    }

    /// Expects the same data on all running members: keys, earlier revisions, hashes, leases and
    /// users.
    fn expect_agreement(&self) -> Result<()> {
        let running = (0..self.cluster.size()).filter(|it| self.cluster.process_id(*it).is_some());
        let states = running.map(|index| self.member_state(index)).collect::<Result<Vec<_>>>()?;
        for (index, picture) in states.iter().enumerate() {
            ensure!(
                *picture == states[0],
                "members 0 and {index} differ\n{}",
                self.cluster.log_tails()
            );
        }
        expect_no_divergence(&self.cluster)
    }

    fn member_state(&self, index: usize) -> Result<(VisibleState, Vec<String>)> {
        let endpoint = self.cluster.endpoint(index);
        self.runtime.block_on(async {
            let mut member = Member::connect(endpoint.clone()).await?;
            let now = member.range_all(0).await?.header.context("a range has a header")?.revision;
            let picture = member.visible_state(&[now - 100, now - 1, now]).await?;
            let mut auth = AuthClient::connect(endpoint).await?;
            let users = auth.user_list(AuthUserListRequest {}).await?.into_inner().users;
            Ok((picture, users))
        })
    }
}

/// Long-running: this test populates two more clusters.
mod long {
    use super::*;

    /// One of three members is upgraded. Then, under a leader of either release, a member is
    /// replaced by one of the other release. The new member must be a voter, which the test checks
    /// by killing the former leader.
    #[test]
    #[ignore = "needs --long and a released binary"]
    fn a_member_is_replaced_in_the_middle_of_an_upgrade() -> Result<()> {
        for (leader, joins) in [(0, ServerKind::Released), (1, ServerKind::Coracle)] {
            let mut mixed = MixedCluster::start()?;
            mixed.cluster.stop(0)?;
            mixed.write(0, MISSED_WRITES / 2)?;
            mixed.cluster.replace_program(0, ServerKind::Coracle);
            mixed.cluster.restart(0)?;
            mixed.cluster.wait_healthy()?;
            mixed.make_leader(leader)?;
            mixed.remove(2)?;
            mixed.cluster.replace_program(2, joins);
            let joined = mixed.join()?;
            mixed.expect_snapshot_and_agreement(joined)?;
            // Only a voter can become the leader, so this waits for the promotion.
            mixed.make_leader(joined)?;
            mixed.cluster.kill(leader)?;
            mixed.cluster.wait_healthy().with_context(|| mixed.cluster.log_tails())?;
            mixed.expect_agreement()?;
        }
        Ok(())
    }
}
