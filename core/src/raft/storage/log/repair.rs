//! Detects corruption in the log, and aligns the log with a state that a repair has fetched.

use std::sync::Arc;

use super::check::{foreign_log_error, missing_log_explanation};
use super::end_file::{EndFile, WalEnd};
use super::metrics::LogCounters;
use super::record::LogBase;
use super::replay::{self, LogReplay};
use super::writer::{LogRequest, LogWriter};
use super::{LogOwner, LogStore};
use crate::api::coraclepb as pb;
use crate::error::{Corruption, Fatal};
use crate::platform::{Clock, Disk, run_on_worker};
use crate::quarantine::QuarantineSet;
use crate::raft::types::{LogId, NO_MEMBER, Vote};
use crate::wal::{self, Segments, Wal, WalOptions};

impl LogStore {
    /// Makes the log name the owner in its options, if it still has a former cluster ID.
    pub(crate) async fn adopt_owner(&self) -> Result<(), Fatal> {
        let owner = self.shared.options.owner;
        if std::mem::replace(&mut self.shared.state.lock().owner, owner) == owner {
            return Ok(());
        }
        self.shared.writer.lock().set_owner(owner);
        let rotated = self.submit_and_wait(|_| Ok(LogRequest::Rotate)).await;
        rotated.map_err(|source| Fatal::Io { action: "append to", file: "the log".into(), source })
    }

    /// Waits until the log's worker has nothing to do. A failed log rejects a flush, but may still
    /// be writing.
    pub(crate) async fn wait_until_idle(&self) {
        // A stopped worker counts as idle, so the error is ignored.
        let _ = run_on_worker(&self.shared.host.worker, || Ok(())).await;
    }

    pub(crate) fn segments(&self) -> Segments {
        self.shared.segments.clone()
    }

    /// Starts a new segment; returns the number of the previous one.
    pub(crate) async fn rotate(&self) -> Option<u64> {
        let former = self.shared.segments.newest();
        self.submit_and_wait(|_| Ok(LogRequest::Rotate)).await.ok().map(|()| former)
    }
}

/// The log of a member whose Raft is not running.
#[derive(Clone)]
pub(crate) struct StoppedLog {
    pub disk: Arc<dyn Disk>,
    pub options: WalOptions,
    pub owner: LogOwner,
}

#[derive(Clone, Copy)]
pub(crate) struct IntactLog {
    /// The applied index of the oldest state from which the log can continue.
    pub min_applied_index: u64,
    /// The last entry that is known to be committed.
    pub committed: Option<pb::LogId>,
}

impl StoppedLog {
    /// Makes startup fail until the log is [replaced](StoppedLog::replace).
    pub(crate) fn invalidate(&self) -> Result<(), Fatal> {
        self.end_file().invalidate_log()
    }

    /// Fails if all segments are gone from a directory that still has the log's end file.
    pub(crate) fn check_exists(&self) -> Result<(), Fatal> {
        if wal::exists_on(&*self.disk)? { Ok(()) } else { self.end_file().check(WalEnd::default()) }
    }

    /// Checks the log and returns its bounds; `None` if it is corrupt or lacks entries.
    pub(crate) fn check_intact(&self) -> Result<Option<IntactLog>, Fatal> {
        let opened = self.open().and_then(|(wal, replay)| {
            self.end_file().check(WalEnd::from_wal(&wal, &replay.base)).map(|()| replay.base)
        });
        let index = |id: Option<LogId>| id.map(|id| id.index);
        match opened {
            Ok(base) if base.owner.or(self.owner) != self.owner => {
                Err(foreign_log_error(&*self.disk))
            }
            Ok(base) if base.vote.is_none() || index(base.committed) > index(base.last) => Ok(None),
            Ok(base) => Ok(Some(IntactLog {
                min_applied_index: index(base.purged).unwrap_or(0),
                committed: base.committed.or(base.purged).map(Into::into),
            })),
            Err(fatal) if fatal.corruption() == Some(Corruption::Log) => Ok(None),
            Err(fatal) => Err(fatal),
        }
    }

    /// Prepares an intact log to continue from the state at `applied`. Returns false if the log has
    /// a different entry at that index, from a deposed leader.
    pub(crate) fn align_with_state(&self, applied: pb::LogId) -> Result<bool, Fatal> {
        let ((wal, LogReplay { base, index, max_index_by_segment, .. }), applied) =
            (self.open()?, LogId::from(applied));
        if base.last.is_some_and(|last| last.index >= applied.index) {
            return Ok(index.log_id(applied.index).or(base.purged) == Some(applied));
        }
        if base.vote.is_none_or(|vote| vote.leader_id.term < applied.leader_id.term) {
            let vote = [LogRequest::Vote(abstention_vote(applied))];
            LogWriter::new(wal, base, max_index_by_segment).write(
                vote.iter(),
                None,
                &Clock::stopped(),
                &LogCounters::default(),
            )?;
        }
        // At startup, openraft purges a log that ends before the state.
        Ok(base.last < Some(applied))
    }

    /// Replaces the log by an empty one after `applied`, once `install` has stored that state.
    /// After a crash in between, the next start finds the log corrupt again.
    pub(crate) fn replace(
        &self,
        applied: pb::LogId,
        quarantine: QuarantineSet,
        install: impl FnOnce() -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        self.invalidate()?;
        install()?;
        wal::quarantine(&*self.disk, quarantine)?;
        let (vote, last) = (Some(abstention_vote(applied.into())), Some(applied.into()));
        let base = LogBase { vote, purged: last, last, committed: last, owner: self.owner };
        let wal =
            Wal::open(self.disk.clone(), self.options.clone(), &base.encode(), &mut |_| Ok(()))?;
        self.end_file().record(WalEnd::from_wal(&wal, &base), true)
    }

    fn open(&self) -> Result<(Wal, LogReplay), Fatal> {
        self.check_exists()?;
        if !wal::exists_on(&*self.disk)? {
            return Err(Fatal::Incomplete(missing_log_explanation(&*self.disk).to_string()));
        }
        replay::open(self.disk.clone(), self.options.clone(), self.owner)
    }

    fn end_file(&self) -> EndFile {
        EndFile::new(self.disk.clone(), self.owner)
    }
}

/// Returns a vote for no member in the term of `applied`. It prevents a double vote, because the
/// member may already have voted in that term.
fn abstention_vote(applied: LogId) -> Vote {
    Vote::new(applied.leader_id.term, NO_MEMBER)
}
