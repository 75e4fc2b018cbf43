//! Applies the commands of a backup to an imported snapshot. No node runs, so no lease expires.

use std::sync::Arc;

use super::import::with_choice;
use crate::api::coraclepb::Command;
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::standby_command::Step;
use crate::apply::ReplicatedState;
use crate::backend::{Backend, BackendOptions, Bucket, Contents};
use crate::cluster::{MemberIdentity, Members, restored_cluster_id};
use crate::error::Fatal;
use crate::limits::COMPACTION_BATCH;
use crate::mvcc::Store;
use crate::platform::Disk;
use crate::quota::Quota;
use crate::raft::storage::snapshot::{first_term_record, load_first_term};
use crate::recovery::{RecoveryMark, RevisionRaise};
use crate::standby::assembler::revision_of;
use crate::watch::WatchOptions;

/// The number of applied but unflushed bytes that triggers a flush.
const FLUSH_BYTES: usize = 8 << 20;
/// A compaction advances by one step after this many commands. Finishing each compaction
/// immediately would read the whole store as often as the cluster was compacted.
const COMMANDS_PER_COMPACTION_STEP: u64 = 64;

pub struct BackupReplay {
    state: ReplicatedState,
    command_count: u64,
}

impl BackupReplay {
    /// Opens the state that an [`Import`](super::Import) has left on `disk`.
    pub fn open(disk: Arc<dyn Disk>) -> Result<BackupReplay, Fatal> {
        let options =
            BackendOptions { cache_bytes: 16 << 20, write_cache_bytes: 0, ..<_>::default() };
        let backend = Arc::new(Backend::open(disk, options)?);
        let members = Arc::new(Members::open(backend.clone())?);
        let watch = WatchOptions { ring_revisions: 1, ..WatchOptions::default() };
        Ok(BackupReplay {
            state: ReplicatedState::open(backend, members, Quota::new(-1), watch)?,
            command_count: 0,
        })
    }

    pub fn store(&self) -> &Store {
        &self.state.store
    }

    pub fn apply(&mut self, index: u64, command: Command) -> Result<(), Fatal> {
        use Request::*;
        // Skip membership and version changes, because the restored cluster has its own members and
        // version.
        if let Some(
            MemberAdd(_) | MemberRemove(_) | MemberUpdate(_) | MemberPromote(_) | MemberPublish(_)
            | ClusterVersionSet(_) | DowngradeInfoSet(_),
        ) = command.request
        {
            return Ok(());
        }
        // Ignore the outcome: a command that fails here also failed in the original cluster.
        _ = self.state.apply_unawaited(index, command)?;
        self.command_count += 1;
        let is_full = self.state.backend.pending_bytes() >= FLUSH_BYTES;
        if is_full || self.command_count.is_multiple_of(COMMANDS_PER_COMPACTION_STEP) {
            self.state.store.compact_step(COMPACTION_BATCH)?;
        }
        if is_full { self.state.backend.flush() } else { Ok(()) }
    }

    /// Removes the revisions after `revision` from a standby's `command`, which holds many.
    pub fn truncate(command: &mut Command, revision: i64) {
        if let Some(Request::Standby(standby)) = &mut command.request
            && let Some(Step::Replicate(revisions)) = &mut standby.step
        {
            revisions.events.retain(|event| revision_of(event) <= revision);
        }
    }

    /// A checksum of the leases, users and roles, which the hash of the keys does not cover.
    pub fn hash_of_leases_and_users(&self) -> Result<u32, Fatal> {
        let mut hash = 0;
        for bucket in [Bucket::Lease, Bucket::Auth, Bucket::AuthUsers, Bucket::AuthRoles] {
            self.state.backend.visit(bucket, &mut |key, value| {
                hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value);
                Ok(())
            })?;
        }
        Ok(hash)
    }

    /// Completes the recovery that `mark` describes, as the first leader would. This is for a file
    /// that etcd will restore, because etcd knows no marks.
    pub fn raise_revision(&mut self, mark: RecoveryMark, unix_millis: u64) -> Result<(), Fatal> {
        self.state.leave_standby_role()?;
        let store = &self.state.store;
        if let Some(raise) =
            RevisionRaise::for_marks(&[mark], store.current_revision(), unix_millis)
        {
            self.state.raise_revision(raise)?;
        }
        // etcd takes its revision from a compaction only if that is finished.
        while store.compact_step(COMPACTION_BATCH)? {
            if self.state.backend.pending_bytes() >= FLUSH_BYTES {
                self.state.backend.flush()?;
            }
        }
        Ok(())
    }

    /// Turns the state into that of a new cluster without alarms, which has the recovery `mark`,
    /// and starts in `term` or later. The cluster's ID depends on `origin`, which must identify the
    /// recovery point: members that were restored to different points in time then reject each
    /// other.
    pub fn finish(
        self,
        origin: u64,
        mark: Option<RecoveryMark>,
        term: u64,
    ) -> Result<Arc<Backend>, Fatal> {
        let origin = with_choice(origin, mark.and_then(|mark| mark.choice));
        let cluster_id = restored_cluster_id(&self.state.members.list(), origin);
        let ReplicatedState { backend, timeline, .. } = self.state;
        timeline.write();
        for (key, _) in backend.all_entries(Bucket::Alarm)? {
            backend.delete(Bucket::Alarm, key);
        }
        let records = mark.map(|mark| RecoveryMark { id: cluster_id, ..mark }.records());
        for (bucket, key, value) in records.into_iter().flatten() {
            backend.put(bucket, key, value);
        }
        if let Some(own) = MemberIdentity::load(&backend)? {
            MemberIdentity { cluster_id, ..own }.store(&backend);
        }
        let (key, record) = first_term_record(term.max(load_first_term(&backend)?));
        backend.put(Bucket::Meta, key, record);
        backend.flush().map(|()| backend)
    }
}
