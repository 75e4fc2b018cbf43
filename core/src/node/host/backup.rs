//! The node's interface for a host that writes a continuous backup.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use coracle_api::backup::{EndBackupRequest, EndBackupResponse};
use prost::Message;

use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{BackupMark, Command, Position};
use crate::api::identity::Identity;
use crate::apply::ReplicatedState;
use crate::auth::Caller;
use crate::error::{Code, Error};
use crate::mvcc::staged_after;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::platform::{Platform, run_on_worker};
use crate::raft::storage::snapshot::view_position;
use crate::raft::{LogStore, StateMachineContext};
use crate::snapshot::Export;

/// Maximum size of one read from the log, which is locked while the entries are located.
const LOG_READ_BYTES: usize = 256 << 10;
/// Maximum attempts to propose the end of a backup. An attempt fails if the backup writer's next
/// backup mark is committed first.
const MAX_END_BACKUP_ATTEMPTS: usize = 8;

/// Provides applied commands and snapshots, and replicates the progress of the backup.
pub struct BackupSource {
    cluster_clock: Arc<ClusterClock>,
    read_index: Arc<ReadIndexBatcher>,
    proposer: Arc<Proposer>,
    authenticator: Arc<Authenticator>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    state: Arc<ReplicatedState>,
    log: LogStore,
    shared: Arc<StateMachineContext>,
    failure_policy: Arc<StorageFailurePolicy>,
}

impl BackupSource {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(BackupSource {
            cluster_clock: path.cluster_clock.clone(),
            read_index: path.read_index.clone(),
            proposer: path.proposer.clone(),
            authenticator: path.authenticator.clone(),
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            state: handles.state.clone(),
            log: handles.log.clone(),
            shared: handles.shared.clone(),
            failure_policy: handles.failure_policy.clone(),
        })
    }

    /// The position of the last applied command, which is the latest that can be backed up.
    pub fn position(&self) -> Option<Position> {
        self.state.timeline.position()
    }

    pub fn backup_mark(&self) -> Option<BackupMark> {
        self.state.timeline.backup_mark()
    }

    /// Replicates `mark`. It has taken effect if [`BackupSource::backup_mark`] then returns it.
    pub async fn propose_backup_mark(&self, mark: BackupMark) -> Result<(), Error> {
        let id = self.shared.command_ids.next();
        let command = Command {
            id,
            request: Some(no_op_request()),
            requester: Identity::Internal.to_requester(),
            backup_mark: mark.encode_to_vec().into(),
            ..Command::default()
        };
        let (encoded, rejected) = (command.encode_to_vec().into(), AtomicBool::new(false));
        self.proposer
            .await_outcome(self.proposer.propose_until_accepted(id, encoded, None, &rejected))
            .await
            .map(drop)
    }

    /// Records that the operator has ended the backup. Members stop warning about it, and those
    /// that still have a destination start a new generation.
    pub async fn end_backup(
        &self,
        by: &Caller,
        _: EndBackupRequest,
    ) -> Result<EndBackupResponse, Error> {
        self.authenticator.require_admin(by).await?;
        self.read_index.linearize().await?;
        for _ in 0..MAX_END_BACKUP_ATTEMPTS {
            let former = self.backup_mark();
            let ended = former.unwrap_or_default().end_generation(self.platform.random());
            self.propose_backup_mark(ended).await?;
            if self.backup_mark().map(|it| it.generation) != former.map(|it| it.generation) {
                let generation = former.filter(|it| !it.is_ended).map(|it| it.generation);
                return Ok(EndBackupResponse { generation });
            }
        }
        let text = "the backup's writer was faster each time; retry the command";
        Err(Error::Other(Code::Unavailable, text.to_owned()))
    }

    /// Returns the first applied entries in `range`, each as its encoded command, or as empty bytes
    /// if it has none. A rejected command with a value or a password hash is returned as a no-op.
    /// Returns nothing if the log lacks the first entry. Reads the disk on the calling thread.
    pub fn applied_commands(&self, range: Range<u64>) -> Vec<Bytes> {
        let last = self.position().map_or(0, |position| position.index);
        let commands =
            self.log.reader().commands(range.start..range.end.min(last + 1), LOG_READ_BYTES);
        let redacted = self.state.timeline.redact_rejected(range.start, commands);
        self.failure_policy.or_stop(redacted).unwrap_or_default()
    }

    /// Commits a command that changes nothing but the position.
    pub async fn write_no_op(&self) -> Result<(), Error> {
        self.proposer.propose(&Identity::Internal, no_op_request()).await.map(drop)
    }

    /// Starts a snapshot export, and returns it with the exact position of its content.
    pub async fn backup_snapshot(&self) -> Result<(Position, Export), Error> {
        // Apply a no-op first, because the state has no position if its last entry was applied
        // before 0.3.0.
        self.write_no_op().await?;
        let backend = self.state.backend.clone();
        let begin = move || {
            backend.flush()?;
            let view = backend.client_view();
            // An export omits staged changes, without which the later commands cannot be replayed.
            let position =
                view_position(&view)?.filter(|_| matches!(staged_after(&view), Ok(None)));
            Ok((position, Export::new(view)?))
        };
        let (position, export) =
            self.failure_policy.or_stop(run_on_worker(&self.shared.worker, begin).await)?;
        let mut position = position.ok_or(Error::LeaderChanged)?;
        // Without a trusted cluster time, the snapshot may contain writes made after its last
        // timestamp, so clear that timestamp.
        if self.cluster_clock.trusted_time().is_none() {
            position.unix_millis = 0;
        }
        Ok((position, export))
    }

    /// The first log index that the backup still needs, and the maximum bytes of log to retain for
    /// it.
    pub(in crate::node) fn backup_backlog(&self) -> Option<(u64, u64)> {
        let mark = self.backup_mark().filter(|_| self.config.backup_log_bytes > 0)?;
        let free = self.platform.disk().free_bytes(crate::raft::storage::log::LOG_END_FILE);
        Some((mark.keep_from, self.config.backup_log_bytes.min(free.unwrap_or(u64::MAX) / 2)))
    }
}

/// A request that changes nothing.
fn no_op_request() -> Request {
    Request::LeaseCheckpoint(Default::default())
}
