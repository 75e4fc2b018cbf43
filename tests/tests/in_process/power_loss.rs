//! Tests power loss at every sync: the product's WAL and backend run on a simulated disk that may
//! keep any part of the data that was not synced.
//!
//! [`Member`] is a single member without Raft. It writes commands to the WAL, syncs, and applies
//! them to the key space. At random moments it flushes or defragments the backend, compacts
//! revisions, and purges the log. A script of such actions first runs on a disk without faults, to
//! count its syncs. Then it runs once for each of these syncs, with a power loss at that sync:
//!
//! ```text
//!   run ──► power loss at sync k ──► recover (maybe losing power again) ──► compare ──► continue
//! ```
//!
//! After each recovery, the following must hold:
//!
//! - the log is a prefix of the script's commands that contains every acknowledged one;
//! - the backend's state matches its stored applied index, so that after replaying the rest of the
//!   log it equals the model's: revision, compact revision, keys and hash;
//! - the member continues and reaches the same final state as one without faults.
//!
//! With `CORACLE_LONG=1`, 1,000 scripts run instead of 50; `POWER_LOSS_SEED` repeats the script of
//! a printed seed.

use std::collections::BTreeMap;
use std::env;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::{Buf, BufMut, Bytes};
use coracle_core::api::coraclepb::Command;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::apply::{self, ApplyContext, LeaseAttachments};
use coracle_core::backend::{Backend, BackendOptions, Bucket, DefragmentError};
use coracle_core::error::Fatal;
use coracle_core::limits::COMPACTION_BATCH;
use coracle_core::mvcc::Store;
use coracle_core::platform::{Disk, Fault, FaultyDisk, MemoryDisk, SplitMix64};
use coracle_core::wal::{Batch, RecordKind, Wal, WalOptions};
use prost::Message;

/// A small WAL segment size, so that two dozen commands fill several segments.
const SEGMENT_BYTES: u64 = 1024;
/// The number of commands in a script.
const COMMANDS_PER_SCRIPT: usize = 24;
const KEYS: u64 = 6;
/// The backend's key for the index of the last applied entry.
const APPLIED_INDEX_KEY: &[u8] = b"applied";
/// The maximum number of power losses in one run.
const MAX_POWER_LOSSES: usize = 4;

#[test]
fn power_loss_at_every_sync() -> Result<()> {
    for_each_script(|script| {
        let syncs = script.count_syncs()?;
        for sync in 0..syncs {
            let disk = FaultyDisk::default();
            disk.inject(Fault::PowerLoss, sync);
            run_script(script, disk, script.seed.wrapping_mul(1_000_003) + sync)
                .with_context(|| format!("power loss at sync {sync} of {syncs}"))?;
        }
        Ok(syncs)
    })
}

/// The member must stop at the first failed sync. The kernel may still return pages that never
/// reached the disk, and the next start must not rely on them.
#[test]
fn acknowledged_writes_survive_a_failed_sync_and_a_later_power_loss() -> Result<()> {
    for_each_script(|script| {
        let syncs = script.count_syncs()?;
        for sync in 0..syncs {
            let disk = FaultyDisk::default();
            disk.inject(Fault::SyncError, sync);
            run_script(script, disk, script.seed.wrapping_mul(1_000_003) + sync)
                .with_context(|| format!("failed sync {sync} of {syncs}"))?;
        }
        Ok(syncs)
    })
}

fn for_each_script(test: impl Fn(&Script) -> Result<u64>) -> Result<()> {
    let seeds = match env::var("POWER_LOSS_SEED") {
        Ok(seed) => {
            let seed = seed.parse().context("POWER_LOSS_SEED is a number")?;
            seed..seed + 1
        }
        Err(_) if env::var_os("CORACLE_LONG").is_some() => 0..1000,
        Err(_) => 0..50,
    };
    let mut faults = 0;
    for seed in seeds.clone() {
        let script = Script::new(seed)?;
        faults += test(&script).with_context(|| format!("POWER_LOSS_SEED={seed}"))?;
    }
    ensure!(faults > 0, "no script has a sync, so no fault was injected");
    println!("{} scripts, {faults} syncs that failed", seeds.end - seeds.start);
    Ok(())
}

/// Runs `script` to its end on a disk with an injected fault. After each failure, recovers the
/// member and compares it with the model.
fn run_script(script: &Script, disk: FaultyDisk, seed: u64) -> Result<()> {
    let mut random = SplitMix64(seed);
    let mut disk = disk;
    let mut progress = Progress::default();
    for loss in 0..=MAX_POWER_LOSSES {
        let end = Member::open(&disk).map_err(anyhow::Error::from).and_then(|mut member| {
            member.compare(script, &progress)?;
            progress.written = member.applied;
            member.run_script(script, &mut progress, &mut random)?;
            member.compare(script, &progress)
        });
        match end {
            Ok(()) => {
                ensure!(progress.acknowledged == script.commands.len(), "the script did not end");
                return Ok(());
            }
            Err(error) if error.downcast_ref::<Fatal>().is_none() => return Err(error),
            // The member stopped because of the injected fault. Later failures must also come from
            // injected faults.
            Err(error) => ensure!(
                loss < MAX_POWER_LOSSES && is_injected(&error),
                "the member stopped without a fault: {error:#}"
            ),
        }
        // Sometimes only the process crashes, and the kernel keeps what was written.
        if !random.chance(20) || disk.list().is_err() {
            disk = disk.crash(random.next_u64());
        }
        if loss + 1 < MAX_POWER_LOSSES && random.chance(50) {
            disk.inject(Fault::PowerLoss, random.next_below(12));
        }
    }
    Err(anyhow!("the member failed after the last injected fault"))
}

/// Whether the error contains the text of an injected fault.
fn is_injected(error: &anyhow::Error) -> bool {
    let text = format!("{error:#}");
    ["lost its power", "has no power", "injected sync error"].iter().any(|word| text.contains(word))
}

/// The script's progress, counted in commands.
#[derive(Debug, Default)]
struct Progress {
    /// The number of commands written to the WAL; these may survive a power loss.
    written: usize,
    /// The number of commands synced and acknowledged; these must survive a power loss.
    acknowledged: usize,
}

/// An action of the member.
#[derive(Clone, Copy, Debug)]
enum Action {
    /// Writes this many commands as one batch, syncs, and applies them.
    Commands(usize),
    Flush,
    Defragment,
    /// Removes a limited number of compacted revisions.
    CompactStep,
    /// Deletes log entries that are durable in the backend.
    Purge,
}

/// The state of the key space, for comparison with the model after the same number of commands.
#[derive(PartialEq)]
struct StoreState {
    revision: i64,
    compact_revision: i64,
    hash: u32,
    kvs: Vec<KeyValue>,
}

struct Script {
    seed: u64,
    commands: Vec<Command>,
    actions: Vec<Action>,
    /// The state after each command; the first is the empty store.
    expected: Vec<StoreState>,
}

impl Script {
    /// Generates commands and runs them on a store without faults, which is the model.
    fn new(seed: u64) -> Result<Script> {
        let mut random = SplitMix64(seed);
        let backend = Arc::new(Backend::open(Arc::new(MemoryDisk::default()), options())?);
        let (store, _) = Store::open(backend)?;
        let mut script = Script {
            seed,
            commands: Vec::new(),
            actions: Vec::new(),
            expected: vec![StoreState::read(&store)?],
        };
        while script.commands.len() < COMMANDS_PER_SCRIPT {
            let count = 1 + random.next_below(4) as usize;
            for _ in 0..count {
                let command = random_command(&mut random, script.commands.len() as u64, &store);
                apply_command(&store, &command)?;
                script.commands.push(command);
                script.expected.push(StoreState::read(&store)?);
            }
            script.actions.push(Action::Commands(count));
            script.actions.push(match random.next_below(10) {
                0..=2 => Action::Flush,
                3 => Action::Defragment,
                4..=5 => Action::CompactStep,
                6..=7 => Action::Purge,
                _ => continue,
            });
        }
        Ok(script)
    }

    /// The number of syncs in a run without faults.
    fn count_syncs(&self) -> Result<u64> {
        let disk = FaultyDisk::default();
        let mut progress = Progress::default();
        let mut member = Member::open(&disk)?;
        member.run_script(self, &mut progress, &mut SplitMix64(self.seed))?;
        member.compare(self, &progress)?;
        drop(member);
        Ok(disk.sync_count())
    }
}

impl StoreState {
    fn read(store: &Store) -> Result<StoreState> {
        let all = RangeRequest {
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            ..Default::default()
        };
        Ok(StoreState {
            revision: store.current_revision(),
            compact_revision: store.compact_revision(),
            hash: store.hash_kv(0)??.hash,
            kvs: store.range(&all)??.kvs,
        })
    }

    /// The whole state, with the lengths of the values instead of the values.
    fn summary(&self) -> String {
        let StoreState { revision, compact_revision, hash, kvs } = self;
        let kvs = kvs.iter();
        let kvs = kvs.map(|kv| format!("{:?}@{}/{}", kv.key, kv.mod_revision, kv.value.len()));
        let kvs = kvs.collect::<Vec<_>>().join(" ");
        format!("revision {revision}, compacted {compact_revision}, hash {hash:08x}: {kvs}")
    }
}

/// A stub for the store's lease interface, because this test uses no leases.
struct NoLeases;

impl LeaseAttachments for NoLeases {
    fn exists(&self, _: i64) -> bool {
        false
    }
    fn attach(&self, _: i64, _: Bytes) {}
    fn detach(&self, _: i64, _: &[u8]) {}
    fn first_key_from(&self, _: i64, _: &[u8]) -> Option<Bytes> {
        None
    }
}

fn random_command(random: &mut SplitMix64, id: u64, store: &Store) -> Command {
    let put = |random: &mut SplitMix64| PutRequest {
        key: key(random.next_below(KEYS)),
        value: format!("{id:0width$}", width = random.next_below(200) as usize).into(),
        ..Default::default()
    };
    let request = match random.next_below(10) {
        0..=4 => Request::Put(put(random)),
        5..=6 => Request::DeleteRange(DeleteRangeRequest {
            key: key(random.next_below(KEYS)),
            range_end: key(random.next_below(KEYS + 1)),
            ..Default::default()
        }),
        7..=8 => {
            let first = PutRequest { key: Bytes::from_static(b"first"), ..put(random) };
            let success = [Op::RequestPut(first), Op::RequestPut(put(random))]
                .map(|request| RequestOp { request: Some(request) });
            Request::Txn(TxnRequest { success: success.into(), ..Default::default() })
        }
        _ => {
            // The chosen revision may already be compacted. The compaction is then rejected, but it
            // is still a log entry.
            let revision = 1 + random.next_below(store.current_revision() as u64) as i64;
            Request::Compaction(CompactionRequest { revision, physical: false })
        }
    };
    Command { id, request: Some(request), ..Command::default() }
}

fn key(number: u64) -> Bytes {
    format!("key{number}").into()
}

/// Applies a command. A rejected command is a normal result.
fn apply_command(store: &Store, command: &Command) -> Result<(), Fatal> {
    let context = ApplyContext { store, leases: &NoLeases, is_awaited: true };
    match &command.request {
        Some(Request::Put(request)) => apply::put(&context, request)?.map(drop).ok(),
        Some(Request::DeleteRange(request)) => {
            apply::delete_range(&context, request)?.map(drop).ok()
        }
        Some(Request::Txn(request)) => apply::txn(&context, request)?.map(drop).ok(),
        Some(Request::Compaction(request)) => apply::compact(&context, request).map(drop).ok(),
        other => return Err(Fatal::Invariant(format!("the script has no {other:?}"))),
    };
    Ok(())
}

fn options() -> BackendOptions {
    BackendOptions {
        cache_bytes: 1 << 20,
        write_cache_bytes: 4 << 10,
        large_value_bytes: 64,
        ..BackendOptions::DEFAULT
    }
}

/// A member without Raft: a WAL, a backend and a key space on one disk.
struct Member {
    wal: Wal,
    backend: Arc<Backend>,
    store: Store,
    /// The number of applied entries; entry n is the script's command n - 1.
    applied: usize,
    /// The WAL segment of each entry in the log.
    segments: BTreeMap<usize, u64>,
    /// The entries up to this index were deleted from the log.
    purged: usize,
}

impl Member {
    /// Recovers from the disk: opens the backend and applies the newer entries of the log.
    fn open(disk: &FaultyDisk) -> Result<Member, Fatal> {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let backend = Arc::new(Backend::open(disk.clone(), options())?);
        let (store, _) = Store::open(backend.clone())?;
        let applied = match backend.get(Bucket::Meta, APPLIED_INDEX_KEY)? {
            Some(bytes) => decode_index(&bytes)?,
            None => 0,
        };
        let mut entries = BTreeMap::new();
        let mut segments = BTreeMap::new();
        let mut purged = 0;
        let wal_options = WalOptions { segment_bytes: SEGMENT_BYTES, preallocate_bytes: 512 };
        let wal = Wal::open(disk, wal_options, &encode_index(0), &mut |record| {
            let mut payload = record.payload;
            let index = decode_index(payload).map_err(|fatal| fatal.to_string())?;
            payload.advance(8);
            match record.kind {
                RecordKind::Entry => {
                    let command = Command::decode(payload).map_err(|error| error.to_string())?;
                    entries.insert(index, command);
                    segments.insert(index, record.position.segment);
                }
                RecordKind::Start | RecordKind::Purge => purged = purged.max(index),
                other => return Err(format!("an unexpected {other:?} in the log")),
            }
            Ok(())
        })?;
        let mut member = Member { wal, backend, store, applied, segments, purged };
        if purged > applied {
            let detail = format!("purged to {purged}, but the backend is at {applied}");
            return Err(Fatal::Invariant(detail));
        }
        let backend_batch = member.backend.batch();
        for (index, command) in entries.range(applied + 1..) {
            if *index != member.applied + 1 {
                return Err(Fatal::Invariant(format!("no entry {}", member.applied + 1)));
            }
            apply_command(&member.store, command)?;
            member.applied = *index;
        }
        let applied = encode_index(member.applied);
        member.backend.put(Bucket::Meta, Bytes::from_static(APPLIED_INDEX_KEY), applied.into());
        backend_batch.end();
        Ok(member)
    }

    /// Compares the state with the model's after the same number of commands.
    fn compare(&self, script: &Script, progress: &Progress) -> Result<()> {
        let applied = self.applied;
        ensure!(applied >= progress.acknowledged, "{progress:?}, but {applied} survived");
        ensure!(applied <= progress.written, "{progress:?}, but {applied} were recovered");
        let found = StoreState::read(&self.store)?;
        let expected = &script.expected[applied];
        ensure!(
            found == *expected,
            "after {applied} commands\n{}\nis not\n{}",
            found.summary(),
            expected.summary()
        );
        Ok(())
    }

    /// Runs the remaining actions of the script.
    fn run_script(
        &mut self,
        script: &Script,
        progress: &mut Progress,
        random: &mut SplitMix64,
    ) -> Result<(), Fatal> {
        // Commands that were recovered from the log count as acknowledged, because reads return
        // them.
        progress.acknowledged = self.applied;
        let mut actions = script.actions.clone();
        let done = actions.iter().scan(0, |sum, action| {
            if let Action::Commands(count) = action {
                *sum += count;
            }
            Some(*sum)
        });
        let skipped = done.take_while(|sum| *sum <= self.applied).count();
        actions.drain(..skipped);
        for action in actions {
            match action {
                Action::Commands(count) => {
                    let end = (self.applied + count).min(script.commands.len());
                    self.write_and_apply(script, end, progress)?;
                }
                Action::Flush => self.backend.flush()?,
                Action::Defragment => {
                    self.backend.defragment().map_err(DefragmentError::into_cause)?
                }
                Action::CompactStep => drop(self.store.compact_step(COMPACTION_BATCH)),
                Action::Purge => self.purge(random)?,
            }
        }
        self.write_and_apply(script, script.commands.len(), progress)
    }

    fn write_and_apply(
        &mut self,
        script: &Script,
        end: usize,
        progress: &mut Progress,
    ) -> Result<(), Fatal> {
        if end == self.applied {
            return Ok(());
        }
        let mut batch = Batch::default();
        for (index, command) in (self.applied + 1..).zip(&script.commands[self.applied..end]) {
            batch.push(RecordKind::Entry, |buffer| {
                buffer.put_u64_le(index as u64);
                buffer.extend(command.encode_to_vec());
            });
        }
        progress.written = end;
        let purged = self.purged;
        self.wal.write(&mut batch, || encode_index(purged))?;
        let indices = self.applied + 1..;
        let positions = indices.zip(batch.positions());
        self.segments.extend(positions.map(|(index, (_, position))| (index, position.segment)));
        self.wal.sync()?;
        let backend_batch = self.backend.batch();
        for command in &script.commands[self.applied..end] {
            apply_command(&self.store, command)?;
        }
        self.applied = end;
        progress.acknowledged = end;
        self.backend.put(
            Bucket::Meta,
            Bytes::from_static(APPLIED_INDEX_KEY),
            encode_index(end).into(),
        );
        backend_batch.end();
        Ok(())
    }

    /// Flushes the backend and deletes log entries up to the last applied one, or slightly fewer.
    fn purge(&mut self, random: &mut SplitMix64) -> Result<(), Fatal> {
        self.backend.flush()?;
        let purged = self.applied.saturating_sub(random.next_below(4) as usize).max(self.purged);
        let mut batch = Batch::default();
        batch.push(RecordKind::Purge, |buffer| buffer.put_u64_le(purged as u64));
        let before = self.purged;
        self.wal.write(&mut batch, || encode_index(before))?;
        self.wal.sync()?;
        self.purged = purged;
        let purge_segment = batch.positions().map(|(_, position)| position.segment).next();
        let oldest_needed = self.segments.range(purged + 1..).map(|(_, segment)| *segment).next();
        if let Some(segment) = oldest_needed.or(purge_segment) {
            self.wal.remove_before(segment)?;
        }
        Ok(())
    }
}

fn encode_index(index: usize) -> Vec<u8> {
    (index as u64).to_le_bytes().to_vec()
}

fn decode_index(bytes: &[u8]) -> Result<usize, Fatal> {
    match bytes.first_chunk() {
        Some(bytes) => Ok(u64::from_le_bytes(*bytes) as usize),
        None => Err(Fatal::Invariant(format!("an index of {} bytes", bytes.len()))),
    }
}
