//! Maintenance operations: hash, compact, defragment, save, restore, and add a member.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_api::etcdserverpb::{
    CompactionRequest, CompactionResponse, DefragmentRequest, DefragmentResponse, HashKvRequest,
    HashKvResponse, MemberAddRequest, MemberAddResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, SnapshotRequest, SnapshotResponse,
};
use prost::Message;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::objects::{PODS_PREFIX, pod_key, prefix_range};
use super::store::{Store, Target};
use crate::client::{CALL_TIMEOUT, Rpc, framed};
use crate::cluster::{self, SharedPids};
use crate::load::block_on;
use crate::meter::{self, Usage};

const PUT_INTERVAL: Duration = Duration::from_millis(20);
/// The interval and timeout for polling whether a new member has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
const JOIN_TIMEOUT: Duration = Duration::from_mins(30);

pub(super) fn hash(store: &Store) -> Result<()> {
    let response: HashKvResponse =
        store.target.unary(Rpc::HashKv, &HashKvRequest { revision: 0 })?;
    let revision = response.header.context("a hash without header")?.revision;
    ensure!(response.hash != 0 && revision >= store.revision, "the hash is not that of the store");
    Ok(())
}

/// Compacts up to the last write, and waits until the old versions are deleted.
pub(super) fn compact(store: &Store) -> Result<()> {
    let request = CompactionRequest { revision: store.revision, physical: true };
    store.target.unary::<CompactionResponse>(Rpc::Compact, &request)?;
    let old = RangeRequest { key: pod_key(0), revision: store.revision - 1, ..Default::default() };
    let rejection = store.target.unary::<RangeResponse>(Rpc::Range, &old).err();
    let is_compacted = rejection.is_some_and(|error| format!("{error:#}").contains("compacted"));
    ensure!(is_compacted, "a read before the compaction's revision was not rejected as compacted");
    Ok(())
}

pub(super) fn defragment(store: &Store) -> Result<()> {
    store.target.unary::<DefragmentResponse>(Rpc::Defragment, &DefragmentRequest {}).map(drop)
}

fn scratch_path(store: &Store, extension: &str) -> PathBuf {
    let name = format!("{:?}.{extension}", store.cluster.system()).to_lowercase();
    store.cluster.programs().dir().join(name)
}

/// Saves a snapshot for [`restore`], which verifies its checksum.
pub(super) fn save(store: &Store) -> Result<()> {
    let mut saved = File::create(scratch_path(store, "db"))?;
    let download = async {
        let mut rpc_client = store.target.connect().await?.unary_client(Rpc::Snapshot)?;
        let mut chunks = rpc_client.send(framed(&SnapshotRequest {})).await?;
        while let Some(chunk) = chunks.next().await? {
            saved.write_all(&SnapshotResponse::decode(chunk)?.blob)?;
        }
        Ok(())
    };
    block_on(async {
        tokio::time::timeout(CALL_TIMEOUT, download).await.context("the snapshot does not end")?
    })?;
    ensure!(saved.metadata()?.len() >= store.bytes(), "the snapshot is smaller than the values");
    Ok(())
}

/// Restores the saved snapshot with the system's utility; returns the utility's resource usage.
pub(super) fn restore(store: &Store) -> Result<Usage> {
    let (dir, log) = (scratch_path(store, "restored"), scratch_path(store, "restore.log"));
    let mut command = store.cluster.programs().utl_command(store.cluster.system());
    command
        .args(["snapshot", "restore"])
        .arg(scratch_path(store, "db"))
        .arg("--data-dir")
        .arg(&dir);
    let usage = run_utility(&mut command, &log)?;
    ensure!(cluster::disk_usage(&dir)? >= store.bytes(), "less than the values was restored");
    fs::remove_dir_all(&dir)?;
    Ok(usage)
}

pub(super) fn run_utility(
    command: &mut std::process::Command,
    log: &std::path::Path,
) -> Result<Usage> {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(log)?);
    let (pids, mut utility) = (SharedPids::default(), None);
    let usage = meter::measure(&pids, Duration::ZERO, || {
        let process = utility.insert(command.spawn().context("the utility does not start")?);
        pids.set(vec![process.id()]);
        // With NOWAIT, the process is not reaped, so its CPU clock stays readable until `wait`
        // below.
        let exited = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(Pid::from_child(process)), exited)?;
        Ok(())
    })?;
    let status = utility.context("the utility has not run")?.wait()?;
    ensure!(status.success(), "the restore ended with {status}; see {}", log.display());
    Ok(usage)
}

pub(super) fn delete_snapshot(store: &Store) -> Result<()> {
    Ok(fs::remove_file(scratch_path(store, "db"))?)
}

/// Adds a learner and waits until it has applied the last write of an object.
pub(super) fn join(store: &mut Store) -> Result<()> {
    let endpoint = store.cluster.add_member(|url| {
        let request = MemberAddRequest { peer_ur_ls: vec![url], is_learner: true };
        store.target.unary::<MemberAddResponse>(Rpc::MemberAdd, &request).map(drop)
    })?;
    let request = RangeRequest { key: "none".into(), serializable: true, ..Default::default() };
    let revision = async || {
        let connection = Target::plain(endpoint).connect().await.ok()?;
        Some(connection.unary::<RangeResponse>(Rpc::Range, &request).await.ok()?.header?.revision)
    };
    let start = Instant::now();
    block_on(async {
        loop {
            let response = tokio::time::timeout(POLL_TIMEOUT, revision()).await;
            if response.ok().flatten().is_some_and(|revision| revision >= store.revision) {
                return Ok(());
            }
            store.cluster.check_running()?;
            ensure!(start.elapsed() < JOIN_TIMEOUT, "the new member does not catch up");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
}

/// Checks that the member that joined last has every object.
pub(super) fn check_new_member(store: &Store) -> Result<()> {
    let new = Target::plain(*store.cluster.endpoints().last().context("no member")?);
    store
        .list_at(&new, RangeRequest { limit: 500, serializable: true, ..prefix_range(PODS_PREFIX) })
}

/// The maximum latency and the failures of a client that repeatedly put a small key.
#[derive(Clone, Copy, Default)]
pub(super) struct PutStats {
    pub(super) max_latency: Duration,
    pub(super) failed: usize,
}

/// Runs `work` while another client puts a small key at this member.
pub(super) fn during_puts(target: &Target, work: impl FnOnce() -> Result<()>) -> Result<PutStats> {
    let put = PutRequest { key: "/probe".into(), value: "x".into(), ..Default::default() };
    let client = |is_done: &AtomicBool| {
        block_on(async {
            let (connection, mut puts) = (target.connect().await?, PutStats::default());
            loop {
                let start = Instant::now();
                let outcome = connection.unary::<PutResponse>(Rpc::Put, &put).await;
                puts.failed += usize::from(outcome.is_err());
                puts.max_latency = puts.max_latency.max(start.elapsed());
                tokio::time::sleep_until((start + PUT_INTERVAL).into()).await;
                if is_done.load(Ordering::Relaxed) {
                    return Ok(puts);
                }
            }
        })
    };
    let (puts, outcome) = meter::with_background(client, work);
    outcome.and(puts)
}
