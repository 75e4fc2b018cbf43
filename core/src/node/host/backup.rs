//! What a host needs from its node to write a continuous backup.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use coracle_api::backup::{EndBackupRequest, EndBackupResponse};
use prost::Message;

use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{BackupMark, Command, Position};
use crate::apply::Applier;
use crate::auth::{Caller, Identity};
use crate::error::{Code, Error};
use crate::node::config::NodeConfig;
use crate::node::failure::storage::Healing;
use crate::node::handles::Handles;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::Reader;
use crate::platform::{Platform, on_worker};
use crate::raft::storage::snapshot::view_position;
use crate::raft::{LogStore, StateMachineShared};
use crate::snapshot::Export;

/// The bytes of one read from the log, which is locked while it finds the entries.
const READ_BYTES: usize = 256 << 10;
/// How often the end of a backup is proposed. It fails if the writer's next mark comes first.
const END_ATTEMPTS: usize = 8;

/// Provides applied commands and snapshots, and replicates the progress of the backup.
pub struct BackupSource {
    cluster_clock: Arc<ClusterClock>,
    reader: Arc<Reader>,
    proposer: Arc<Proposer>,
    authenticator: Arc<Authenticator>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    state: Arc<Applier>,
    log: LogStore,
    shared: Arc<StateMachineShared>,
    healing: Arc<Healing>,
}

impl BackupSource {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(BackupSource {
            cluster_clock: path.cluster_clock.clone(),
            reader: path.reader.clone(),
            proposer: path.proposer.clone(),
            authenticator: path.authenticator.clone(),
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            state: handles.state.clone(),
            log: handles.log.clone(),
            shared: handles.shared.clone(),
            healing: handles.healing.clone(),
        })
    }

    /// The last applied command that a backup contains.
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
            request: Some(no_change()),
            asker: Identity::Internal.to_asker(),
            backup_mark: mark.encode_to_vec().into(),
            ..Command::default()
        };
        let (encoded, refused) = (command.encode_to_vec().into(), AtomicBool::new(false));
        self.proposer
            .await_outcome(self.proposer.propose_until_accepted(id, encoded, None, &refused))
            .await
            .map(drop)
    }

    /// Records that the operator has ended the backup. Members stop warning about it, and those
    /// that still have a destination begin a new history.
    pub async fn end_backup(
        &self,
        by: &Caller,
        _: EndBackupRequest,
    ) -> Result<EndBackupResponse, Error> {
        self.authenticator.require_admin(by).await?;
        self.reader.linearize().await?;
        for _ in 0..END_ATTEMPTS {
            let former = self.backup_mark();
            let ended = former.unwrap_or_default().ended(self.platform.random());
            self.propose_backup_mark(ended).await?;
            if self.backup_mark().map(|it| it.history) != former.map(|it| it.history) {
                let history = former.filter(|it| !it.is_ended).map(|it| it.history);
                return Ok(EndBackupResponse { history });
            }
        }
        let text = "the backup's writer was faster each time; retry the command";
        Err(Error::Other(Code::Unavailable, text.to_owned()))
    }

    /// The first entries in `range` that are applied: a command, or no bytes, for each. Empty if
    /// the log lacks the first one. Reads the disk on the calling thread.
    pub fn applied_commands(&self, range: Range<u64>) -> Vec<Bytes> {
        let last = self.position().map_or(0, |position| position.index);
        self.log.commands(range.start..range.end.min(last + 1), READ_BYTES)
    }

    /// Begins a snapshot, and returns the position of exactly its content.
    pub async fn backup_snapshot(&self) -> Result<(Position, Export), Error> {
        // The state has no position if an older release has applied its last entry.
        self.proposer.propose(&Identity::Internal, no_change()).await?;
        let backend = self.state.backend.clone();
        let begin = move || {
            backend.flush()?;
            let view = backend.client_view();
            Ok((view_position(&view)?, Export::new(view)?))
        };
        let (position, export) =
            self.healing.or_stop(on_worker(&self.shared.worker, begin).await)?;
        let mut position = position.ok_or(Error::LeaderChanged)?;
        // The snapshot may contain writes without a time, which are later than its last time.
        if self.cluster_clock.trusted_time().is_none() {
            position.unix_millis = 0;
        }
        Ok((position, export))
    }

    /// The first entry that the backup needs, and the bytes that the log may take for it.
    pub(in crate::node) fn backup_backlog(&self) -> Option<(u64, u64)> {
        let mark = self.backup_mark().filter(|_| self.config.backup_log_bytes > 0)?;
        let free = self.platform.disk().free_bytes(crate::raft::storage::log::LOG_END_FILE);
        Some((mark.keep_from, self.config.backup_log_bytes.min(free.unwrap_or(u64::MAX) / 2)))
    }
}

impl BackupMark {
    /// The cluster's last history, also if that is ended; 0 if it is unknown.
    pub fn last_history(self) -> u64 {
        if self.is_ended { self.ended_history } else { self.history }
    }

    /// The mark that ends this one's history. 0.3.0 does not know `is_ended`, and writes the
    /// history that the mark names, so that must be a `random` one.
    pub fn ended(self, random: u64) -> BackupMark {
        BackupMark {
            sequence: self.sequence + 1,
            history: random,
            is_ended: true,
            keys: self.keys,
            ended_history: self.last_history(),
            ..BackupMark::default()
        }
    }
}

/// A request that every release applies without any effect.
fn no_change() -> Request {
    Request::LeaseCheckpoint(Default::default())
}
