//! Backs up three members under load, while leaders are killed and the destination fails. A restore
//! to a random revision must match the cluster's state at that revision.

mod destinations;
mod image;
mod kubernetes;

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::scale::seed;
use coracle_tests::visible_state::Member;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Runtime;

use self::destinations::{CREDENTIALS, Destination, Fault, in_namespace};
use super::failover::IS_WRITER_METRIC;
use super::*;

const RESTORE_COUNT: usize = 50;

/// The revisions acknowledged to clients, each with the time of its acknowledgement.
type AcknowledgedRevisions = Arc<Mutex<Vec<(i64, Instant)>>>;

async fn write_forever(endpoint: String, acknowledged: AcknowledgedRevisions) {
    let write = async || -> Result<()> {
        let mut member = Member::connect(endpoint.clone()).await?;
        loop {
            let (key, value) = (
                rand::random::<u8>(),
                format!("{:0>1$}", rand::random::<u64>(), rand::random_range(0..3_000)),
            );
            let revision = member.put(&format!("load/{key}"), value.as_bytes(), 0).await?;
            acknowledged.lock().push((revision, Instant::now()));
        }
    };
    while write().await.is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the keys and their hash at `revision`, and the current leases, users and roles.
fn cluster_state(cluster: &Cluster, revision: i64) -> Result<(Value, Value, Vec<String>)> {
    let json = |line| {
        anyhow::Ok(serde_json::from_str::<Value>(&ctl(
            cluster,
            &format!("{line} --rev={revision} -w json"),
        )?)?)
    };
    let (keys, hash) = (
        json("get --prefix l")?["kvs"].take(),
        json("endpoint hashkv")?[0]["HashKV"]["hash"].take(),
    );
    ensure!(keys.is_array() && hash.is_number());
    let rest = ctl(cluster, "lease list; user list; role list; user get ann; role get reader")?;
    let mut rest: Vec<_> = rest.lines().map(str::to_owned).collect();
    rest.sort();
    Ok((keys, hash, rest))
}

/// Makes a random change (to users, roles, leases or keys, or a compaction) during the load, and
/// returns a revision after it.
fn random_change(cluster: &Cluster, random: &mut StdRng) -> Result<i64> {
    let (name, leases) = (random.random::<u32>(), ctl(cluster, "lease grant 9000; lease list")?);
    let lease = leases.lines().skip(2).choose(random).context("a lease")?;
    ctl(
        cluster,
        &match random.random_range(0..7) {
            0 => format!("user add u{name}:secret"),
            1 => format!("role add r{name}; user grant-role ann r{name}"),
            2 => format!("role grant-permission reader read k{name}"),
            3 => format!("put leased/{name} v --lease={lease}"),
            4 => format!("lease revoke {lease}"),
            5 => format!("compaction {}", revision(cluster)?),
            _ => "del --prefix load/1".to_owned(),
        },
    )?;
    ctl(cluster, "put last v").and_then(|_| revision(cluster))
}

fn check_backup_survives_faults(is_s3: bool) -> Result<()> {
    let (mut destination, mut random) = (Destination::new(is_s3)?, StdRng::seed_from_u64(seed()?));
    let mut cluster = destination.backup.start_cluster(
        3,
        &[DEFAULT_ELECTION_TIMEOUT, "--snapshot-count=1000", "--backup-snapshot-interval=15s"],
    )?;
    ctl(&cluster, "user add ann:a; role add reader")?;
    let (load, acknowledged, mut restore_points) =
        (Runtime::new()?, AcknowledgedRevisions::default(), Vec::new());
    // Make the snapshots large enough for multipart uploads.
    let mut member = load.block_on(Member::connect(cluster.endpoint(0)))?;
    (0..18).try_for_each(|it| {
        load.block_on(member.put(&format!("big/{it}"), &vec![it; 1 << 20], 0)).map(drop)
    })?;
    (0..3).for_each(|index| {
        _ = load.spawn(write_forever(cluster.endpoint(index), acknowledged.clone()))
    });
    for fault in [Fault::None, Fault::Stopped, Fault::Slow, Fault::Full, Fault::None] {
        destination.with_fault(fault, || {
            for role in ["etcd_server_is_leader", IS_WRITER_METRIC] {
                let victim = member_with_metric(&cluster, role)?;
                cluster.kill(victim)?;
                for _ in 0..10 {
                    let mut record = || {
                        random_change(&cluster, &mut random)
                            .and_then(|at| Ok((at, cluster_state(&cluster, at)?)))
                    };
                    restore_points.push(eventually("a leader", || Ok(record()))?);
                }
                cluster.restart(victim).and_then(|()| cluster.wait_healthy())?;
            }
            Ok(())
        })?;
        println!("{fault:?}: {} s behind", metric(&cluster, 0, "coracle_backup_lag_seconds")?);
        let last = revision(&cluster)? as f64;
        eventually("the backup", || Ok(metric(&cluster, 0, "coracle_backup_revision")? >= last))
            .with_context(|| cluster.log_tails())?;
    }
    let (logs, destroyed) = (cluster.logs(), Instant::now());
    drop((cluster, load));
    assert!(
        logs.contains("the backup has failed") && !CREDENTIALS.iter().any(|it| logs.contains(it))
    );
    let backup = &destination.backup;
    println!("{}{}", backup.utl("list")?, backup.utl("verify")?);
    let [[1, saved]] = backup.restorable_ranges()?[..] else {
        anyhow::bail!("the backup has a gap\n{logs}")
    };
    let lost = acknowledged.lock().iter().find(|(revision, _)| *revision > saved).copied();
    println!(
        "with all disks, {:?} of writes were lost",
        lost.map(|(_, at)| destroyed - at).unwrap_or_default()
    );
    for (number, (revision, expected)) in
        restore_points.iter().sample(&mut random, RESTORE_COUNT).into_iter().enumerate()
    {
        let kind = if number == 0 { ServerKind::Etcd } else { ServerKind::Coracle };
        let restored = backup
            .restore(kind, 1, &format!("--rev={revision} --keep-revisions"))?
            .start_and_wait()?;
        let found = cluster_state(&restored, 0)?;
        assert_eq!(
            (super::revision(&restored)?, &found.1, &found.2),
            (*revision, &expected.1, &expected.2),
            "{kind:?}"
        );
        assert!(found.0 == expected.0, "the keys of revision {revision} differ");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_directory_destination_survives_faults() -> Result<()> {
    in_namespace(|| check_backup_survives_faults(false))
}

#[test]
#[ignore = "needs etcd and SeaweedFS"]
fn a_bucket_survives_faults() -> Result<()> {
    in_namespace(|| check_backup_survives_faults(true))
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_member_starts_from_its_bucket_once_the_bucket_is_reachable() -> Result<()> {
    in_namespace(|| {
        let mut destination = Destination::new(true)?;
        let mut cluster = destination.backup.start_cluster(1, &["--start-from-backup"])?;
        ctl(&cluster, "put a 1")?;
        wait_for_backup(&cluster, 0)?;
        cluster.kill(0)?;
        fs::remove_dir_all(cluster.data_dir(0))?;
        destination.with_fault(Fault::Stopped, || {
            cluster.restart(0)?;
            eventually("the reason", || Ok(cluster.log(0).contains("cannot start from the backup")))
        })?;
        cluster.wait_healthy()?;
        ensure!(ctl(&cluster, "get a")?.lines().eq(["a", "1"]));
        Ok(())
    })
}
