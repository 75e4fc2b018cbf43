//! A test cluster that runs real backup writers in virtual time. Raft is mocked by a list of
//! commands that every member can append to.

use std::ops::Range;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use coracle_api::console::Backup;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::coraclepb::{BackupMark, Command};
use coracle_core::recovery::RevisionRaise;
use coracle_core::snapshot::ExportStep;
use coracle_core::sync::Mutex;
use prost::Message;
use tempfile::TempDir;

use crate::destination::Destination;
use crate::encoding::Encoding;
use crate::format::{EndMarker, KvHash, Position};
use crate::writer::uploader::Uploader;
use crate::writer::{
    BackupCounters, BackupSource, Export, LagWatchState, Options, PeerRetention, TICK_INTERVAL,
    Writer,
};

pub(super) const OPTIONS: Options = Options {
    max_lag: Duration::from_secs(10),
    snapshot_interval: Duration::from_secs(60),
    retention: Duration::ZERO,
};

/// The ID of every cluster that was bootstrapped rather than recovered.
pub(super) const CLUSTER_ID: u64 = 1;

/// The replicated state as a member has applied it: its position and the backup mark.
#[derive(Clone, Copy, Default)]
pub(super) struct AppliedState {
    pub(super) position: Position,
    pub(super) mark: Option<BackupMark>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Machine {
    /// The frozen state of an isolated member; `None` while it is connected.
    pub(super) frozen_state: Option<AppliedState>,
    /// The member's log is purged up to this index.
    pub(super) purged_index: u64,
    pub(super) clock_skew: Duration,
    pub(super) has_diverged: bool,
    /// The retention that the member reports to its peers; `None` while it is down.
    pub(super) retention: Option<PeerRetention>,
}

#[derive(Clone, Default)]
pub(super) struct SharedState {
    pub(super) now: Duration,
    pub(super) applied: AppliedState,
    /// The encoded commands, starting at log index 1.
    log: Vec<Bytes>,
    pub(super) machines: Vec<Machine>,
    /// Added to command IDs, so that different clusters have different IDs.
    pub(super) command_id_offset: u64,
    /// Added to revisions, to simulate the revision bump of a restore.
    pub(super) revision_offset: i64,
    pub(super) recovery: Option<RevisionRaise>,
    pub(super) is_recovering: bool,
    pub(super) cluster_id: u64,
    /// Simulates data written before 0.3.0: there is no position until the next command.
    pub(super) lacks_position: bool,
}

impl SharedState {
    pub(super) fn write(&mut self) {
        self.lacks_position = false;
        let index = self.log.len() as u64 + 1;
        let request = Some(Request::Put(Default::default()));
        self.log.push(
            Command { id: index + self.command_id_offset, request, ..Command::default() }
                .encode_to_vec()
                .into(),
        );
        let unix_millis = self.now.as_millis() as u64 + 1;
        self.applied.position = Position {
            index,
            command: index + self.command_id_offset,
            revision: index as i64 + self.revision_offset,
            unix_millis,
        };
    }
}

struct MockNode {
    shared: Arc<Mutex<SharedState>>,
    index: usize,
}

impl MockNode {
    fn applied(&self) -> AppliedState {
        let shared = self.shared.lock();
        shared.machines[self.index].frozen_state.unwrap_or(shared.applied)
    }

    fn lock_if_connected(&self) -> Result<MutexGuard<'_, SharedState>> {
        let shared = self.shared.lock();
        ensure!(shared.machines[self.index].frozen_state.is_none(), "no leader");
        Ok(shared)
    }
}

impl BackupSource for MockNode {
    fn member_id(&self) -> u64 {
        self.index as u64 + 1
    }

    fn is_leader(&self) -> bool {
        self.index == 0
    }

    fn has_peers(&self) -> bool {
        self.shared.lock().machines.len() > 1
    }

    fn may_have_diverged(&self) -> bool {
        self.shared.lock().machines[self.index].has_diverged
    }

    fn is_recovering(&self) -> bool {
        self.shared.lock().is_recovering
    }

    fn last_recovery(&self) -> Option<RevisionRaise> {
        self.shared.lock().recovery.clone()
    }

    fn monotonic_now(&self) -> Duration {
        self.shared.lock().now
    }

    /// Unlike a real node, the mock trusts every clock jump immediately.
    fn trusted_time(&self) -> Option<u64> {
        let shared = self.shared.lock();
        Some((shared.now + shared.machines[self.index].clock_skew).as_millis() as u64)
    }

    fn lag_from_revision_times(&self) -> Duration {
        Duration::ZERO
    }

    fn position(&self) -> Option<Position> {
        let position = self.applied().position;
        (!self.shared.lock().lacks_position).then_some(position)
    }

    fn mark(&self) -> Option<BackupMark> {
        self.applied().mark
    }

    fn propose(&self, mark: BackupMark) -> Result<()> {
        let current = &mut self.lock_if_connected()?.applied.mark;
        if mark.sequence > current.map_or(0, |it| it.sequence) {
            *current = Some(mark);
        }
        Ok(())
    }

    fn write_no_op(&self) -> Result<()> {
        self.lock_if_connected()?.write();
        Ok(())
    }

    fn commands(&self, range: Range<u64>) -> Vec<Bytes> {
        let end = range.end.min(self.applied().position.index + 1);
        let shared = self.shared.lock();
        let is_kept = range.start > shared.machines[self.index].purged_index;
        (range.start..end)
            .filter(|_| is_kept)
            .map(|it| shared.log[it as usize - 1].clone())
            .collect()
    }

    fn snapshot(&self) -> Result<(Position, Export)> {
        let mut shared = self.lock_if_connected()?;
        if shared.lacks_position {
            shared.write();
        }
        let position = shared.applied.position;
        let content = ExportStep::Bytes { bytes: "a secret".into(), remaining: 0 };
        let mut chunks = [content, ExportStep::Checksum("sum".into())].into_iter();
        Ok((position, Box::new(move || Ok(chunks.next().unwrap()))))
    }

    fn hash(&self, revision: i64) -> Result<KvHash> {
        Ok(KvHash { value: 0, revision, compact_revision: 0 })
    }

    fn peer_retentions(&self) -> Vec<PeerRetention> {
        let machines = self.shared.lock().machines.clone();
        let is_isolated = machines[self.index].frozen_state.is_some();
        let others = machines.iter().enumerate().filter(|(number, _)| *number != self.index);
        let reported = others
            .map(|(_, it)| it.retention.filter(|_| it.frozen_state.is_none() && !is_isolated));
        reported.map(|reported| reported.unwrap_or(PeerRetention::Unreachable)).collect()
    }

    fn fill_end_marker(&self, end: &mut EndMarker) {
        end.cluster_id = self.shared.lock().cluster_id;
    }

    fn record_in_journal(&self, _: String) {}
}

struct Process {
    writer: Arc<Writer>,
    uploader: Uploader,
    watch: LagWatchState,
}

pub(super) struct Member {
    /// Changes to the destination, options and encoding take effect at the next start.
    pub(super) destination: Arc<dyn Destination>,
    pub(super) options: Options,
    pub(super) encoding: Encoding,
    pub(super) is_paused: bool,
    process: Option<Process>,
    dir: TempDir,
}

pub(super) struct Cluster {
    shared: Arc<Mutex<SharedState>>,
    pub(super) members: Vec<Member>,
}

impl Cluster {
    /// Starts one member for each destination, and writes until the backup has begun.
    pub(super) fn new(destinations: Vec<Arc<dyn Destination>>, options: Options) -> Cluster {
        let machines = vec![Machine::default(); destinations.len()];
        Cluster::with_state(
            SharedState { machines, cluster_id: CLUSTER_ID, ..SharedState::default() },
            destinations,
            options,
        )
    }

    /// As [`Cluster::new`], with the state of a copied or restored cluster.
    pub(super) fn with_state(
        mut shared: SharedState,
        destinations: Vec<Arc<dyn Destination>>,
        options: Options,
    ) -> Cluster {
        shared.write();
        let member = |destination| Member {
            destination,
            options,
            encoding: Encoding::default(),
            is_paused: false,
            process: None,
            dir: TempDir::new().unwrap(),
        };
        let members = Vec::from_iter(destinations.into_iter().map(member));
        let mut cluster = Cluster { shared: Arc::new(Mutex::new(shared)), members };
        (0..cluster.members.len()).for_each(|number| cluster.start(number));
        cluster.write_for(10);
        cluster
    }

    pub(super) fn shared(&self) -> MutexGuard<'_, SharedState> {
        self.shared.lock()
    }

    /// Starts a member, or kills it and starts it again.
    pub(super) fn start(&mut self, index: usize) {
        let source = Box::new(MockNode { shared: self.shared.clone(), index });
        let Member { destination, options, encoding, dir, process, .. } = &mut self.members[index];
        let retention = PeerRetention::Millis(options.retention_millis());
        self.shared.lock().machines[index].retention = Some(retention);
        let dir = Arc::new(coracle_native::directory::Directory::open(dir.path()).unwrap());
        let writer =
            Arc::new(Writer::new(source, destination.clone(), *options, encoding.clone(), dir));
        let uploader = Uploader::new(writer.clone());
        *process = Some(Process { writer, uploader, watch: LagWatchState::default() });
    }

    pub(super) fn kill(&mut self, number: usize) {
        self.members[number].process = None;
        self.shared().machines[number].retention = None;
    }

    /// Stops a member gracefully; it can no longer propose while stopping. Returns the result of
    /// its final flush.
    pub(super) fn stop(&mut self, number: usize) -> Result<()> {
        let applied = self.shared().applied;
        self.shared().machines[number].frozen_state.get_or_insert(applied);
        let flushed = self.members[number].process.as_mut().unwrap().uploader.flush();
        self.shared().machines[number].frozen_state = None;
        self.kill(number);
        flushed
    }

    pub(super) fn mark(&self) -> BackupMark {
        self.shared().applied.mark.unwrap_or_default()
    }

    /// The index of the member that the backup mark names as the writer.
    pub(super) fn writer(&self) -> usize {
        self.mark().member as usize - 1
    }

    pub(super) fn status(&self, number: usize) -> (Backup, BackupCounters) {
        self.members[number].process.as_ref().unwrap().writer.status()
    }

    /// Advances virtual time by `seconds`, with one write per second.
    pub(super) fn write_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.shared().write();
            self.idle_for(1);
        }
    }

    pub(super) fn idle_for(&mut self, seconds: u64) {
        for _ in 0..u128::from(seconds) * 1_000 / TICK_INTERVAL.as_millis() {
            self.shared().now += TICK_INTERVAL;
            let running = self.members.iter_mut().filter(|member| !member.is_paused);
            for process in running.filter_map(|member| member.process.as_mut()) {
                process.uploader.tick();
                while process.uploader.maintenance.is_job_running() {
                    std::thread::yield_now();
                }
                process.writer.check_lag(&mut process.watch);
            }
        }
    }
}
