//! Tests that members recover automatically from file corruption under load and from a full quota.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::*;
use coracle_core::platform::SplitMix64;
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::raw::RawClient;
use coracle_tests::scale::seed;
use coracle_tests::wait::{eventually, eventually_async};

use crate::large_data::call;

const WAL_PREFIX: &str = "wal/wal-";
const DATABASE_PREFIX: &str = "snap/db-";
const VALUE_FILE_PREFIX: &str = "snap/values-";
const SMALL_FILES: [&str; 2] = ["snap/members", "wal/log-end"];

/// The put request for key `number`. Each key is written once, and its number determines its value.
/// Every fourth value is large.
fn put_request(number: usize) -> PutRequest {
    let value = format!("<{number:07}>").repeat(if number.is_multiple_of(4) { 200 } else { 5 });
    PutRequest { key: format!("k{number:07}").into(), value: value.into(), ..<_>::default() }
}

/// Reads key `number`. Returns false if the read fails, and an error if it returns a wrong value.
async fn has_key(client: &RawClient, number: usize) -> Result<bool> {
    let PutRequest { key, value, .. } = put_request(number);
    let Ok(RangeResponse { kvs, .. }) =
        call(client, "KV/Range", RangeRequest { key, ..<_>::default() }).await
    else {
        return Ok(false);
    };
    ensure!(kvs.first().is_some_and(|kv| kv.value == value), "key {number} is {kvs:?}");
    Ok(true)
}

async fn connect(cluster: &Cluster) -> Result<Vec<RawClient>> {
    futures_util::future::try_join_all((0..3).map(|it| RawClient::connect(cluster.endpoint(it))))
        .await
}

/// Starts three members and writes the first 100 keys.
async fn start_populated(flags: &[&str]) -> Result<Cluster> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 3, flags)?;
    let client = RawClient::connect(cluster.endpoint(0)).await?;
    for number in 0..100 {
        eventually_async("a put", async || {
            Ok(call::<PutResponse>(&client, "KV/Put", put_request(number)).await)
        })
        .await?;
    }
    Ok(cluster)
}

/// Writes and reads through all members; returns the acknowledged keys.
async fn run_workload(clients: Vec<RawClient>, stop_flag: Arc<AtomicBool>) -> Result<Vec<usize>> {
    let mut written = Vec::from_iter(0..100);
    for number in (100..).take_while(|_| !stop_flag.load(Ordering::Relaxed)) {
        if call::<PutResponse>(&clients[number % 3], "KV/Put", put_request(number)).await.is_ok() {
            written.push(number);
        }
        for place in [written.len() - 1, number * number % 100_003 % written.len()] {
            has_key(&clients[number / 3 % 3], written[place]).await?;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(written)
}

/// Opens the member's file whose path under `member/` starts with `kind`; returns it with its
/// content.
fn open_member_file(cluster: &Cluster, index: usize, kind: &str) -> Result<(File, Vec<u8>)> {
    let (dir, prefix) = kind.split_once('/').context("a directory")?;
    let mut entries = fs::read_dir(cluster.data_dir(index).join("member").join(dir))?.flatten();
    let is_wanted = |name: &str| name.starts_with(prefix) && !name.contains('.');
    let path =
        entries.find(|it| is_wanted(&it.file_name().to_string_lossy())).context("no file")?.path();
    Ok((File::options().write(true).open(&path)?, fs::read(&path)?))
}

fn scrub_count(cluster: &Cluster, index: usize) -> Option<u64> {
    let page = http_get(&cluster.client_address(index), "/metrics").ok()?;
    page.lines().find_map(|it| {
        it.strip_prefix("coracle_self_healing_total{action=\"scrub\"} ")?.parse().ok()
    })
}

/// Waits until a full scrub has completed without finding corruption.
fn wait_for_clean_scrub(cluster: &mut Cluster, index: usize) -> Result<()> {
    let mut first = None;
    eventually("a scrub without damage", || {
        ensure!(!cluster.has_exited(index)?, "the member has ended");
        Ok(scrub_count(cluster, index)
            .is_some_and(|count| count >= *first.get_or_insert(count) + 2))
    })?;
    cluster.wait_healthy()
}

async fn check_members(cluster: &Cluster, written: &[usize]) -> Result<()> {
    let clients = connect(cluster).await?;
    for number in written {
        eventually_async("an answer", async || has_key(&clients[number % 3], *number).await)
            .await?;
    }
    let status: StatusResponse = call(&clients[0], "Maintenance/Status", ()).await?;
    let (revision, mut hashes) = (status.header.context("a header")?.revision, BTreeSet::new());
    for client in &clients {
        let hash = async || {
            Ok(call::<HashKvResponse>(client, "Maintenance/HashKV", HashKvRequest { revision })
                .await)
        };
        hashes.insert(eventually_async("a hash", hash).await?.hash);
    }
    ensure!(hashes.len() == 1, "{hashes:?}");
    Ok(())
}

/// Corrupts each kind of file in `kinds` `times` times, by a bit flip or truncation, in a running
/// or a stopped member.
async fn run_corruption_soak(kinds: &[&str], times: usize) -> Result<()> {
    let mut cluster =
        start_populated(&[DEFAULT_ELECTION_TIMEOUT, "--scrub-interval=200ms"]).await?;
    let (mut random, stop_flag) = (SplitMix64(seed()?), Arc::new(AtomicBool::new(false)));
    let loading = tokio::spawn(run_workload(connect(&cluster).await?, stop_flag.clone()));
    (0..3).try_for_each(|index| {
        eventually("a flush", || {
            Ok(open_member_file(&cluster, index, VALUE_FILE_PREFIX)
                .is_ok_and(|it| !it.1.is_empty()))
        })
    })?;
    for (round, kind) in (0..times).flat_map(|round| kinds.iter().map(move |kind| (round, kind))) {
        let (index, cuts, runs) = (random.next_below(3) as usize, round % 2 == 1, round % 4 < 2);
        if !runs {
            if random.chance(50) { cluster.kill(index)? } else { _ = cluster.stop(index)? }
        }
        let (file, bytes) = open_member_file(&cluster, index, kind)?;
        // Skip zero bytes, most of which are unused space.
        let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        let Some(&at) = used.get(random.next_below(used.len().max(1) as u64) as usize) else {
            anyhow::bail!("{kind} is empty")
        };
        match cuts {
            true => file.set_len(at as u64)?,
            false => file.write_all_at(&[bytes[at] ^ (1 << random.next_below(8))], at as u64)?,
        }
        if !runs {
            cluster.restart(index)?;
        }
        wait_for_clean_scrub(&mut cluster, index).with_context(|| {
            format!("round {round}, {kind} of member {index} at {at}\n{}", cluster.log_tails())
        })?;
    }
    stop_flag.store(true, Ordering::Relaxed);
    let written = loading.await??;
    println!(
        "{kinds:?}: {} repairs, {} writes",
        cluster.logs().matches("\"repair_").count(),
        written.len()
    );
    check_members(&cluster, &written).await
}

#[tokio::test(flavor = "multi_thread")]
async fn members_repair_each_kind_of_corruption() -> Result<()> {
    run_corruption_soak(
        &[WAL_PREFIX, DATABASE_PREFIX, VALUE_FILE_PREFIX, SMALL_FILES[0], SMALL_FILES[1]],
        4,
    )
    .await
}

#[tokio::test]
async fn three_members_repair_three_different_corrupt_values() -> Result<()> {
    let mut cluster = start_populated(&[]).await?;
    (0..3).try_for_each(|index| cluster.stop(index).map(drop))?;
    for index in 0..3 {
        let ((file, bytes), value) =
            (open_member_file(&cluster, index, VALUE_FILE_PREFIX)?, put_request(4 * index).value);
        let at = bytes.windows(value.len()).position(|it| it == value).context("no value")?;
        file.write_all_at(b"=", at as u64)?;
        cluster.restart(index)?;
    }
    cluster.wait_healthy()?;
    ensure!(
        (0..3).all(|index| cluster.log(index).contains("\"repair_")),
        "{}",
        cluster.log_tails()
    );
    check_members(&cluster, &Vec::from_iter(0..100)).await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs --long"]
    async fn corrupt_logs_are_repaired() -> Result<()> {
        run_corruption_soak(&[WAL_PREFIX], 200).await
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs --long"]
    async fn corrupt_databases_are_repaired() -> Result<()> {
        run_corruption_soak(&[DATABASE_PREFIX], 200).await
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs --long"]
    async fn corrupt_value_files_are_repaired() -> Result<()> {
        run_corruption_soak(&[VALUE_FILE_PREFIX], 200).await
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs --long"]
    async fn corrupt_small_files_are_repaired() -> Result<()> {
        run_corruption_soak(&SMALL_FILES, 200).await
    }

    #[tokio::test]
    #[ignore = "needs --long"]
    async fn space_compaction_allows_writing_fifty_times_the_quota() -> Result<()> {
        let flags = [
            "--quota-backend-bytes=64000000",
            "--auto-compaction-mode=space",
            "--auto-compaction-retention=500ms",
        ];
        let cluster = Cluster::start_with(ServerKind::Coracle, 3, &flags)?;
        let clients = connect(&cluster).await?;
        for number in 0..50 * 640 {
            let put = PutRequest {
                value: vec![number as u8; 100_000].into(),
                ..put_request(number % 100)
            };
            call::<PutResponse>(&clients[number % 3], "KV/Put", put)
                .await
                .with_context(|| cluster.log_tails())?;
        }
        Ok(())
    }
}
